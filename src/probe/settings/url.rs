//! HTTP and HTTPS URLs, parsed as browsers parse them (WHATWG URL Standard). Error messages never
//! include the URL, because it may contain a token.

use std::fmt;

use quorate_settings::address::Address;
use quorate_settings::error::ConfigError;
use quorate_settings::masks;
use quorate_settings::reader::Field;
use url::Host;

/// The maximum length of a URL, in bytes.
pub(crate) const URL_BYTES_MAX: usize = 16 << 10;
const NO_SCHEME: &str = "it does not begin with http:// or https://";

/// A valid URL, without its fragment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Url {
    /// Whether the scheme is `https`.
    pub is_https: bool,
    /// A host name in lower-case ASCII, or an IP address without brackets.
    pub host: String,
    pub port: u16,
    /// The path and the query, in printable ASCII; it begins with a slash.
    pub path: String,
}

impl Url {
    /// Parses an absolute URL.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parsed = absolute(text)?;
        if login(&parsed).is_some() {
            return Err("it contains a user name; use the keys for authentication".into());
        }

        let url = Self::of(&parsed)?;
        if url.is_too_long() {
            return Err(format!("it is longer than {URL_BYTES_MAX} bytes"));
        }
        Ok(url)
    }

    /// Returns whether the URL exceeds `URL_BYTES_MAX`. `parse` rejects URLs that are too long, but
    /// [`Self::join`] can still produce one.
    pub(crate) fn is_too_long(&self) -> bool {
        self.host.len() + self.path.len() > URL_BYTES_MAX
    }

    /// Converts a URL of the `url` crate, and drops its user name and password.
    fn of(url: &url::Url) -> Result<Self, String> {
        if !["http", "https"].contains(&url.scheme()) {
            return Err(NO_SCHEME.into());
        }

        let host = match url.host() {
            Some(Host::Ipv6(ip)) => ip.to_string(),
            Some(host @ (Host::Domain(_) | Host::Ipv4(_))) => host.to_string(),
            None => return Err(NO_SCHEME.into()),
        };
        let port = url.port_or_known_default().filter(|port| *port > 0).ok_or("its port is 0")?;
        let path = url[url::Position::BeforePath..url::Position::AfterQuery].to_owned();

        Ok(Self { is_https: url.scheme() == "https", host, port, path })
    }

    /// Parses the URL in a field of the configuration.
    pub fn read(field: &Field<'_>) -> Result<Self, ConfigError> {
        let text = field.text()?;
        Self::parse(text).map_err(|why| {
            field
                .problem(format!("{} is not a valid URL: {why}", field.name()))
                .hint("write one like \"https://shop.example.net/health\"")
        })
    }

    /// Returns the host, followed by the port unless that is the default port of the scheme.
    pub fn authority(&self) -> String {
        let full = Address { host: &self.host, port: self.port }.for_others();
        full.trim_suffix(&format!(":{}", usual_port(self.is_https))).to_owned()
    }

    /// Returns the scheme and the authority, such as `https://example.net:8443`.
    pub fn origin(&self) -> String {
        format!("{}://{}", self.scheme(), self.authority())
    }

    /// Returns the URL in a form that is safe to show in messages. The query is omitted, because it
    /// may contain a token, and so is each segment of the path that looks like a key.
    ///
    /// Text that may be a misparsed password is omitted too. For example, `http://admin:12/34@db/`
    /// is parsed as the host `admin`, the port 12 and the path `/34@db/`, although `12/34` is meant
    /// as a password.
    pub fn without_query(&self) -> String {
        let url = self.origin() + self.path_only();
        match masks::misread_login_end(&url) {
            Some(at) => format!("{}://…{}", self.scheme(), masks::without_keys(&url[at..])),
            None => self.origin() + &masks::without_keys(self.path_only()),
        }
    }

    /// Returns the path without the query.
    pub(crate) fn path_only(&self) -> &str {
        self.path.split('?').next().unwrap_or_default()
    }

    /// Resolves `reference`, such as the `Location` of a redirect, relative to this URL. A user
    /// name and password in `reference` are dropped.
    pub fn join(&self, reference: &str) -> Result<Self, String> {
        let joined = url::Url::parse(&self.to_string()).and_then(|base| base.join(reference));
        Self::of(&joined.map_err(|error| error.to_string())?)
    }

    fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin(), self.path)
    }
}

fn usual_port(is_https: bool) -> u16 {
    if is_https { 443 } else { 80 }
}

/// The URL of an HTTP proxy.
pub(crate) struct ProxyUrl {
    pub host: String,
    pub port: u16,
    /// `USER:PASSWORD`, percent-encoded.
    pub login: Option<String>,
}

impl ProxyUrl {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let parsed = absolute(text)?;
        match Url::of(&parsed)? {
            Url { is_https: false, host, port, path } if path == "/" => {
                Ok(Self { host, port, login: login(&parsed) })
            }
            Url { .. } => Err("it has https:// or a path".into()),
        }
    }
}

/// Parses an absolute HTTP or HTTPS URL more strictly than browsers do.
///
/// Browsers repair `http:host` and ignore line breaks. In a configuration file these are mistakes,
/// and they would prevent the masking code from finding the secrets in the URL.
fn absolute(text: &str) -> Result<url::Url, String> {
    let (scheme, rest) = text.trim().split_once("://").unwrap_or_default();
    if !["http", "https"].iter().any(|known| known.eq_ignore_ascii_case(scheme)) {
        return Err(NO_SCHEME.into());
    }
    if rest.starts_with(['/', '\\']) {
        return Err("it has no host".into());
    }
    if rest.contains(|it: char| it.is_ascii_control()) {
        return Err("it contains a control character".into());
    }

    url::Url::parse(text.trim()).map_err(|error| error.to_string())
}

/// Returns `USER:PASSWORD` from `url`, or `None` if it has neither.
fn login(url: &url::Url) -> Option<String> {
    let login = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    if login == ":" { None } else { Some(login) }
}
