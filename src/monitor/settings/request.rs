//! Types that describe an HTTP request to a contact's provider, and the expected response. This
//! module does no I/O; `crate::contact` sends the requests.

use quorate_probe::settings::secret::{Login, SECRET, Secret};
use quorate_probe::settings::url::Url;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Secrecy, Spelling, Type, keys, text};
use quorate_settings::reader::{Field, Table};
use serde_json::Value;

/// The maximum size of a response that is parsed as JSON. The response of a genuine provider is
/// always smaller, because it contains little more than a copy of the message.
const JSON_BYTES_MAX: usize = 64 << 10;

/// The address of a provider's server.
pub(super) const SERVER: Type<HttpReceiver> =
    text("a URL", receiver).spelled(Spelling::Url).secrecy(Secrecy::Public);
/// A URL whose path may be a credential.
pub(super) const SECRET_URL: Type<HttpReceiver> = text("a URL, as a secret", receiver)
    .spelled(Spelling::Url)
    .secrecy(Secrecy::UnguessableUrlPath);

/// The configuration key `token`, for bearer authentication. [`HttpReceiver::authenticated`] parses
/// it, together with [`Login::KEYS`].
pub(super) const BEARER: &[Key] = Bearer::KEYS;

keys! {
    struct Bearer {
        /// The token for bearer authentication.
        #[label = "Bearer token"]
        token: Option<Secret> = SECRET,
    }
}

/// A URL, and the credentials for requests to it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpReceiver {
    pub url: Secret,
    pub token: Option<Secret>,
    pub login: Option<Login>,
}

impl HttpReceiver {
    /// Adds the credentials from `table`: either `token`, or `user` and `password`.
    pub(super) fn authenticated(self, table: &Table<'_>) -> Result<Self, ConfigError> {
        let token = Bearer::read(table)?.token;
        let login = Login::read(table)?;
        if token.is_some() && login.is_some() {
            return Err(table.problem("`token` and `user` exclude each other").hint("keep one"));
        }
        Ok(Self { token, login, ..self })
    }
}

/// Parses a URL, which is either written inline or stored in a secret file. Only an inline URL can
/// be validated here.
fn receiver(field: &Field<'_>) -> Result<HttpReceiver, ConfigError> {
    let url = Secret::read(field)?;
    if let Secret::Value(text) = &url {
        Url::parse(text).map_err(|why| {
            let problem = field.problem(format!("{} is not a valid URL: {why}", field.name()));
            problem.hint("write the whole URL, such as https://ntfy.sh/TOPIC")
        })?;
    }
    Ok(HttpReceiver { url, token: None, login: None })
}

/// The URL and the headers of a request.
pub struct RequestHead {
    pub url: Url,
    pub headers: Vec<(String, String)>,
    /// The minimum pause that the provider requires after a temporary failure on its side.
    pub retry_min_ms: Option<u64>,
}

impl RequestHead {
    /// Appends the path `api` to the URL, unless the URL's path already ends with it. Any query is
    /// kept.
    pub fn at(mut self, api: &str) -> Self {
        let path = &self.url.path;
        let (base, query) = path.split_at(path.find('?').unwrap_or(path.len()));
        let base = base.trim_end_matches('/');
        self.url.path = format!("{}{api}{query}", base.trim_suffix(api));
        self
    }

    /// Adds a header, unless the request already has a header with that name.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        if self.header(name).is_none() {
            self.headers.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(own, _)| own.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

/// A complete HTTP request to a provider, and how to recognize its success.
pub struct ProviderRequest {
    pub method: &'static str,
    pub head: RequestHead,
    /// The request body. It is JSON unless `head` sets another `Content-Type`.
    pub body: String,
    pub confirmation: Confirmation,
}

/// What a response must contain to confirm that the message was delivered. A 2xx status is not
/// enough, because it may come from a login page, a captive portal or another service at a wrong
/// URL (N15).
pub enum Confirmation {
    /// The response must contain `expect`, and must not contain `absent`.
    Text { expect: Option<String>, absent: Option<String> },
    /// The response must be JSON that satisfies this predicate.
    Json(fn(&Value) -> bool),
    /// Like `Json`, but also accepts an empty response, `{}` or `ok`, which is all that some
    /// API-compatible servers return.
    JsonOrBare(fn(&Value) -> bool),
}

impl Confirmation {
    /// Returns whether the response `body` contains this confirmation.
    pub fn is_in(&self, body: &str) -> bool {
        let body = body.trim();
        let is_bare = ["", "ok", "{}"].iter().any(|bare| body.eq_ignore_ascii_case(bare));

        match self {
            Self::Text { expect, absent } => {
                expect.as_ref().is_none_or(|text| has_expected(body, text))
                    && absent.as_ref().is_none_or(|text| text.is_empty() || !body.contains(text))
            }
            Self::Json(test) => test(&parse_json(body)),
            Self::JsonOrBare(test) => is_bare || test(&parse_json(body)),
        }
    }
}

/// Parses a response as JSON. Returns `Value::Null` if it is invalid or too large.
pub(super) fn parse_json(body: &str) -> Value {
    if body.len() > JSON_BYTES_MAX {
        return Value::Null;
    }
    serde_json::from_str(body).unwrap_or(Value::Null)
}

/// Returns whether the response `body` contains the expected `text`.
///
/// A match inside an HTML page normally counts, because some SMS gateways confirm delivery with a
/// web page. It does not count if `text` looks like JSON, because the page's scripts may contain
/// the same JSON by chance.
fn has_expected(body: &str, text: &str) -> bool {
    let is_page = || {
        let body = body.trim_start_matches('\u{feff}').trim_start().to_ascii_lowercase();
        body.starts_with('<')
            && ["<!doctype html", "<html", "<script"].iter().any(|tag| body.contains(tag))
    };
    let looks_like_json = text.starts_with(['[', '{', '"']);
    body.contains(text) && !(looks_like_json && is_page())
}
