//! The cookie jar of one HTTP probe (RFC 6265, section 5).
//!
//! There is no public suffix list. A cookie for a top-level domain such as `uk` is rejected, but a
//! cookie for `co.uk` is accepted.

use std::net::IpAddr;

use super::ClientError;
use crate::settings::url::Url;

/// The maximum number of cookies that are kept. RFC 6265, section 6.1, requires at least 50.
const COOKIES_MAX: usize = 180;
/// The maximum size of a cookie's name and value together.
const COOKIE_BYTES_MAX: usize = 4096;

/// The cookies that a probe has received while following redirects, oldest first.
#[derive(Default)]
pub struct CookieJar {
    cookies: Vec<Cookie>,
    /// Whether a cookie was dropped because the jar was full.
    has_overflowed: bool,
}

struct Cookie {
    name: String,
    value: String,
    domain: String,
    /// Whether the cookie is also sent to the subdomains of `domain`.
    has_subdomains: bool,
    path: String,
    /// Whether the cookie is sent only over HTTPS.
    is_secure: bool,
    /// The expiry time, in seconds since 1970. It is `u64::MAX` for a cookie without one.
    expiry: u64,
}

impl CookieJar {
    /// Applies one `Set-Cookie` header of the response from `url`. `now` is in seconds since 1970.
    pub fn store(&mut self, url: &Url, header: &str, now: u64) {
        let Some(new) = Cookie::parse(url, header, now) else { return };
        let is_same = |cookie: &&mut Cookie| {
            cookie.name == new.name && cookie.domain == new.domain && cookie.path == new.path
        };
        match self.cookies.iter_mut().find(is_same) {
            Some(old) => *old = new,
            None => self.cookies.push(new),
        }

        // Remove the expired cookies. That includes the new cookie if its expiry is in the past,
        // which is how a server deletes a cookie.
        self.cookies.retain(|it| it.expiry > now);
        if self.cookies.len() > COOKIES_MAX {
            self.cookies.remove(0);
            self.has_overflowed = true;
        }
    }

    /// Returns an error if a cookie was dropped because the jar was full. The missing cookie may
    /// make a request fail. In that case, the caller reports this error instead of blaming the
    /// server.
    pub(crate) fn overflow(&self) -> Option<ClientError> {
        self.has_overflowed.then(|| {
            let what =
                format!("the redirects set more than the {COOKIES_MAX} cookies that quorate keeps");
            ClientError::limit(what, "probe the final URL")
        })
    }

    /// Returns the `Cookie` header for `url`, or `None` if no stored cookie applies. The stored
    /// cookies are merged with `configured`, which is the `Cookie` header from the check's
    /// settings. If both have a cookie of the same name, the stored one wins.
    pub fn header(&self, url: &Url, configured: &str, now: u64) -> Option<String> {
        // Cookies with longer paths come first.
        let mut cookies: Vec<&Cookie> = Vec::new();
        for cookie in self.cookies.iter().filter(|it| it.expiry > now && it.is_for(url)) {
            let at = cookies.partition_point(|it| it.path.len() >= cookie.path.len());
            cookies.insert(at, cookie);
        }
        if cookies.is_empty() {
            return None;
        }

        let mut pairs = Vec::new();
        for pair in configured.split(';').map(str::trim).filter(|pair| !pair.is_empty()) {
            let name = pair.split('=').next().unwrap_or_default();
            let is_replaced = cookies.iter().any(|cookie| cookie.name == name);
            if !is_replaced {
                pairs.push(pair.to_owned());
            }
        }
        pairs.extend(cookies.iter().map(|cookie| format!("{}={}", cookie.name, cookie.value)));
        Some(pairs.join("; "))
    }

    /// Returns the values of all cookies, so that the caller can redact them from its report.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        self.cookies.iter().map(|it| it.value.as_str())
    }
}

impl Cookie {
    /// Parses a `Set-Cookie` header from `url` (RFC 6265, sections 5.2 and 5.3).
    fn parse(url: &Url, header: &str, now: u64) -> Option<Self> {
        let pair = header.split(';').next()?;
        if pair.len() > COOKIE_BYTES_MAX + "=".len() || pair.contains(char::is_control) {
            return None;
        }
        let parsed = cookie::Cookie::parse(header).ok()?;
        let domain = parsed.domain().map(str::to_ascii_lowercase);
        let path = parsed.path().filter(|path| path.starts_with('/'));

        // A host may set a cookie for itself or for a parent domain, but not for a top-level domain
        // such as `com`.
        if let Some(domain) = &domain {
            let is_parent = domain.contains('.') && is_below(&url.host, domain);
            if *domain != url.host && !is_parent {
                return None;
            }
        }

        // Without a `Path`, the cookie applies to the folder of the URL, such as `/a` for `/a/b`.
        let folder = url.path_only().rsplit_once('/').map(|(folder, _)| folder);
        let folder = folder.filter(|folder| !folder.is_empty());

        // `Max-Age` takes precedence over `Expires`. A date before 1970 is as expired as 1970.
        let max_age = parsed.max_age().map(|age| now.saturating_add_signed(age.whole_seconds()));
        let expires =
            parsed.expires_datetime().map(|at| at.unix_timestamp().try_into().unwrap_or(0));
        Some(Self {
            name: parsed.name().to_owned(),
            value: parsed.value().to_owned(),
            has_subdomains: domain.as_ref().is_some_and(|it| it.contains('.')),
            domain: domain.unwrap_or_else(|| url.host.clone()),
            path: path.or(folder).unwrap_or("/").to_owned(),
            is_secure: parsed.secure() == Some(true),
            expiry: max_age.or(expires).unwrap_or(u64::MAX),
        })
    }

    /// Returns whether the cookie is to be sent to `url` (RFC 6265, section 5.4).
    fn is_for(&self, url: &Url) -> bool {
        let matches_host =
            url.host == self.domain || (self.has_subdomains && is_below(&url.host, &self.domain));

        // The cookie's path must end at a boundary: `/a` matches `/a` and `/a/b`, but not `/ab`.
        let is_boundary =
            |rest: &str| rest.is_empty() || rest.starts_with('/') || self.path.ends_with('/');
        let matches_path = url.path_only().strip_prefix(&self.path).is_some_and(is_boundary);

        let matches_scheme = url.is_https || !self.is_secure;
        matches_host && matches_path && matches_scheme
    }
}

/// Returns whether `host` is a subdomain of `domain`. An IP address is never a subdomain.
fn is_below(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain).is_some_and(|it| it.ends_with('.')) && host.parse::<IpAddr>().is_err()
}
