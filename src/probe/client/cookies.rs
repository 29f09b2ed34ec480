//! The cookies of one probe (RFC 6265, section 5). There is no list of public suffixes: a cookie
//! is only refused for a whole top-level domain.

use std::net::IpAddr;

use quorate_system::clock::{MONTHS, parse_http_date};

use super::ClientError;
use crate::settings::url::Url;

/// Most cookies that are kept, and the largest name and value. Section 6.1 asks for at least 50.
const COOKIES_MAX: usize = 180;
const COOKIE_BYTES_MAX: usize = 4096;

/// The cookies, oldest first.
#[derive(Default)]
pub struct CookieJar {
    cookies: Vec<Cookie>,
    has_overflowed: bool,
}

struct Cookie {
    name: String,
    value: String,
    domain: String,
    has_subdomains: bool,
    path: String,
    is_secure: bool,
    /// In seconds since 1970.
    expiry: u64,
}

impl CookieJar {
    /// Applies a `Set-Cookie` of the response from `url`. `now` is in seconds since 1970.
    pub fn store(&mut self, url: &Url, header: &str, now: u64) {
        let Some(new) = Cookie::parse(url, header, now) else { return };
        let is_same = |it: &&mut Cookie| {
            it.name == new.name && it.domain == new.domain && it.path == new.path
        };
        match self.cookies.iter_mut().find(is_same) {
            Some(old) => *old = new,
            None => self.cookies.push(new),
        }
        self.cookies.retain(|it| it.expiry > now);
        if self.cookies.len() > COOKIES_MAX {
            self.cookies.remove(0);
            self.has_overflowed = true;
        }
    }

    /// The error in place of a refusal by the server, which may miss a cookie that was dropped.
    pub(crate) fn overflow(&self) -> Option<ClientError> {
        self.has_overflowed.then(|| {
            let what =
                format!("the redirects set more than the {COOKIES_MAX} cookies that quorate keeps");
            ClientError::limit(what, "probe the final URL")
        })
    }

    /// The `Cookie` header for `url`, if any cookie is for it. It includes those pairs of the
    /// `configured` header that the server has not replaced.
    pub fn header(&self, url: &Url, configured: &str, now: u64) -> Option<String> {
        let mut cookies: Vec<&Cookie> = Vec::new();
        for cookie in self.cookies.iter().filter(|it| it.expiry > now && it.is_for(url)) {
            let at = cookies.partition_point(|it| it.path.len() >= cookie.path.len());
            cookies.insert(at, cookie);
        }
        cookies.first()?;
        let mut pairs = Vec::new();
        for pair in configured.split(';').map(str::trim).filter(|pair| !pair.is_empty()) {
            if !cookies.iter().any(|it| pair.split('=').next() == Some(&it.name)) {
                pairs.push(pair.to_owned());
            }
        }
        pairs.extend(cookies.iter().map(|it| format!("{}={}", it.name, it.value)));
        Some(pairs.join("; "))
    }

    pub fn values(&self) -> impl Iterator<Item = &str> {
        self.cookies.iter().map(|it| it.value.as_str())
    }
}

impl Cookie {
    /// Sections 5.2 and 5.3.
    fn parse(url: &Url, header: &str, now: u64) -> Option<Self> {
        let mut parts = header.split(';');
        let pair = parts.next().filter(|it| it.len() <= COOKIE_BYTES_MAX + "=".len())?;
        if pair.contains(char::is_control) {
            return None;
        }
        let (name, value) = pair.split_once('=')?;
        let name = Some(name.trim()).filter(|name| !name.is_empty())?;
        let mut domain = None;
        let mut path = None;
        let mut is_secure = false;
        let mut expires = None;
        let mut max_age = None;
        for part in parts {
            let (key, value) = part.split_once('=').unwrap_or((part, ""));
            let value = value.trim();
            match key.trim().to_ascii_lowercase().as_str() {
                "domain" if !value.is_empty() => {
                    domain = Some(value.strip_prefix('.').unwrap_or(value).to_ascii_lowercase());
                }
                "path" => path = Some(value).filter(|path| path.starts_with('/')),
                "secure" => is_secure = true,
                "expires" => expires = date(value).or(expires),
                "max-age" => max_age = value.parse().ok().or(max_age),
                _ => {}
            }
        }
        let is_allowed = |it: &str| it == url.host || it.contains('.') && is_below(&url.host, it);
        domain.as_deref().is_none_or(is_allowed).then_some(())?;
        let folder = url.path_only().rsplit_once('/').map(|it| it.0).filter(|it| !it.is_empty());
        let expiry = max_age.map(|seconds| now.saturating_add_signed(seconds)).or(expires);
        Some(Self {
            name: name.to_owned(),
            value: value.trim().to_owned(),
            has_subdomains: domain.as_ref().is_some_and(|it| it.contains('.')),
            domain: domain.unwrap_or_else(|| url.host.clone()),
            path: path.or(folder).unwrap_or("/").to_owned(),
            is_secure,
            expiry: expiry.unwrap_or(u64::MAX),
        })
    }

    /// Section 5.4.
    fn is_for(&self, url: &Url) -> bool {
        let is_boundary =
            |rest: &str| rest.is_empty() || rest.starts_with('/') || self.path.ends_with('/');
        (url.host == self.domain || self.has_subdomains && is_below(&url.host, &self.domain))
            && url.path_only().strip_prefix(&self.path).is_some_and(is_boundary)
            && (url.is_https || !self.is_secure)
    }
}

fn is_below(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain).is_some_and(|it| it.ends_with('.')) && host.parse::<IpAddr>().is_err()
}

/// A date in any order and with any separators (section 5.1.1), in seconds since 1970.
fn date(text: &str) -> Option<u64> {
    let number = |text: &str, least, most| {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        if (least..=most).contains(&digits) { text[..digits].parse::<u16>().ok() } else { None }
    };
    let clock = |token: &str| {
        let mut parts = token.split(':').map(|part| number(part, 1, 2));
        Some([parts.next()??, parts.next()??, parts.next()??])
    };
    let mut time = None;
    let mut day = None;
    let mut month = None;
    let mut year = None;
    for token in text.split(|it: char| !it.is_alphanumeric() && it != ':') {
        let start = token.get(..3).unwrap_or_default();
        let named = MONTHS.iter().find(|month| month.eq_ignore_ascii_case(start));
        if time.is_none() && clock(token).is_some() {
            time = clock(token);
        } else if day.is_none() && number(token, 1, 2).is_some() {
            day = number(token, 1, 2);
        } else if month.is_none() && named.is_some() {
            month = named;
        } else {
            year = year.or(number(token, 2, 4));
        }
    }
    let [hour, minute, second] = time?;
    let day = day?;
    let month = month?;
    let year = match year? {
        year @ ..70 => year + 2000,
        year @ 70..100 => year + 1900,
        100..1601 => return None,
        1601..1970 => return Some(0),
        year => year,
    };
    parse_http_date(&format!("Day, {day:02} {month} {year} {hour:02}:{minute:02}:{second:02} GMT"))
}
