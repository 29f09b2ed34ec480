//! Parser for HTTP/1 requests and encoder for responses. Each connection carries one request; there
//! is no keep-alive.
//!
//! Only two kinds of request may have a body: a call to the web interface's API, and a beat (the
//! request with which a monitored job reports that it has run). This module reads no clock, so the
//! caller provides the date of a response.

use std::borrow::Cow;

use quorate_settings::percent_encoding::{partly_decoded, percent_decoded};

/// The maximum size of a request head, in bytes (H49). nginx forwards heads of this size, and the
/// cookies of a single sign-on proxy can make a head that large.
pub const HEAD_BYTES_MAX: usize = 32 << 10;
/// The maximum number of header fields in a request.
pub(crate) const HEADERS_MAX: usize = 64;

/// The prefix of the paths at which monitored jobs report that they have run (a "beat"). These
/// paths also accept POST and PUT.
pub const BEAT_PREFIX: &str = "/beat/";
/// The prefix of the web interface's API paths. These paths also accept POST.
pub const API_PREFIX: &str = "/api/";
/// The maximum size of the body of an API request, in bytes.
pub(crate) const API_BODY_BYTES_MAX: usize = 256 << 10;

/// Supported methods, for the `Allow` header.
const ALLOWED: &str = "GET, HEAD, OPTIONS";

/// Method of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// Requests the whole response.
    Get,
    /// Requests the response without its body.
    Head,
    /// Requests only the status code. Some load balancers use this method for health checks.
    Options,
    /// A POST to the web API, or a POST or PUT by which a monitored job reports that it has run.
    Post,
}

/// A valid request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpRequest<'a> {
    pub method: Method,
    /// The path, without the query. Only unreserved characters, such as letters and digits, are
    /// percent-decoded.
    pub path: Cow<'a, str>,
    /// The host without the port. It is taken from the request target if that is an absolute URL,
    /// and otherwise from the `Host` header. Only an HTTP/1.0 request may have no host.
    pub host: Option<&'a str>,
    /// The query string, still percent-encoded.
    pub query: &'a str,
    /// The length of the body that follows the head.
    pub body_bytes: usize,
    /// Whether the body uses chunked transfer encoding, in which case `body_bytes` is 0. Only
    /// requests below `BEAT_PREFIX` may be chunked.
    pub is_chunked: bool,
    headers: Vec<httparse::Header<'a>>,
}

impl<'a> HttpRequest<'a> {
    /// Returns the value of the first header field called `name`. A value that is not UTF-8 is
    /// returned as an empty string.
    pub fn header(&self, name: &str) -> Option<&'a str> {
        self.headers(name).next()
    }

    /// Returns the values of all header fields called `name`. A value that is not UTF-8 is returned
    /// as an empty string.
    pub fn headers(&self, name: &str) -> impl DoubleEndedIterator<Item = &'a str> {
        let fields = self.headers.iter().filter(move |field| field.name.eq_ignore_ascii_case(name));
        fields.map(|field| core::str::from_utf8(field.value).unwrap_or_default())
    }

    /// Returns the decoded value of the first query parameter called `name`.
    pub fn parameter(&self, name: &str) -> Option<String> {
        self.raw_parameter(name).map(|value| percent_decoded(&value.replace('+', " ")))
    }

    /// Returns the value of the first query parameter called `name`, without decoding it.
    pub fn raw_parameter(&self, name: &str) -> Option<&'a str> {
        self.query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    /// Whether the request has a header that a reverse proxy adds.
    pub fn is_forwarded(&self) -> bool {
        self.headers.iter().map(|field| field.name.to_ascii_lowercase()).any(|name| {
            name.starts_with("x-forwarded-") || ["forwarded", "via", "x-real-ip"].contains(&&*name)
        })
    }

    /// Whether the request may have been sent on behalf of a third party: by a proxy, or by a
    /// browser at the prompting of a web page.
    ///
    /// A request from a browser counts as direct only if it has `Sec-Fetch-Site: none`, which means
    /// that the user opened the address directly. Browsers send that header only to HTTPS sites and
    /// localhost (W3C Fetch Metadata), so elsewhere all their requests count as indirect.
    pub fn is_indirect(&self) -> bool {
        let indirect_headers =
            ["origin", "referer", "forwarded", "via", "x-forwarded-for", "x-real-ip"];
        if indirect_headers.iter().any(|name| self.header(name).is_some()) {
            return true;
        }

        match self.header("sec-fetch-site") {
            Some(site) => site != "none",
            None => self.header("user-agent").is_some_and(|agent| agent.starts_with("Mozilla/")),
        }
    }
}

/// The reason why a request is rejected. The connection is then closed, because the start of the
/// next request cannot be located.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HttpError {
    /// The request is not strictly valid HTTP.
    Malformed,
    /// The request announces a body where none is allowed, or the length of the body is ambiguous
    /// (H50).
    Body,
    /// A request to a path below `BEAT_PREFIX` has a body whose length is ambiguous.
    BeatBody,
    /// The body of an API request is too long, or its length is not announced.
    ApiBody,
    /// The client sent plain HTTP to an HTTPS port.
    NoTls,
    /// Unsupported version of HTTP.
    Version,
    /// The head is too long, or has too many fields.
    TooLarge,
    /// The request did not arrive within the timeout (H48).
    TooSlow,
    /// Unsupported method (H52).
    Method,
    /// The `Host` header is not a known name of this node (H54).
    Host,
}

impl HttpError {
    /// Returns the HTTP status code and the error message.
    fn status_and_message(self) -> (u16, &'static str) {
        match self {
            Self::Malformed => (400, "malformed HTTP/1.1 request (RFC 9112)"),
            Self::Body => (400, "a request must not have a body"),
            Self::BeatBody => (400, "the body of a beat needs either one Content-Length or chunks"),
            Self::ApiBody => (413, "the body needs a Content-Length of at most 256 KiB"),
            Self::NoTls => (400, "this port serves HTTPS: begin the address with https://"),
            Self::Version => (505, "only HTTP/1.0 and HTTP/1.1 are supported, without TLS"),
            Self::TooLarge => (431, "the head of the request is too long"),
            Self::TooSlow => (408, "the request did not arrive in time"),
            Self::Method => {
                (405, "only GET, HEAD and OPTIONS are supported; beats also take POST and PUT")
            }
            Self::Host => (
                403,
                "unknown name in the Host header: use this node's address, or add the name to \
                 `http_hosts` in node.yaml or to QUORATE_HTTP_HOSTS",
            ),
        }
    }

    /// Returns the response for this error. The response reveals nothing about the node.
    pub fn answer(self) -> HttpResponse {
        let (status, message) = self.status_and_message();
        HttpResponse::line(status, message)
    }
}

/// Returns the offset just past the request head in `bytes`, or `None` if the head is incomplete.
///
/// The first `scanned` bytes were checked by an earlier call and are skipped. A request that
/// arrives byte by byte therefore costs no more than one that arrives at once.
pub fn head_end(bytes: &[u8], scanned: usize) -> Result<Option<usize>, HttpError> {
    if !may_start_with_method(bytes) {
        return Err(HttpError::Malformed);
    }

    for at in scanned..bytes.len() {
        let follows_cr = at.checked_sub(1).is_some_and(|before| bytes[before] == b'\r');
        match bytes[at] {
            // Reject a lone CR or LF. Other parsers treat it as a line end, and such a disagreement
            // allows request smuggling.
            b'\n' if !follows_cr => return Err(HttpError::Malformed),
            b'\n' if bytes[..=at].ends_with(b"\r\n\r\n") => return Ok(Some(at + 1)),
            b'\n' => {}
            _ if follows_cr => return Err(HttpError::Malformed),
            _ => {}
        }
    }

    if bytes.len() >= HEAD_BYTES_MAX { Err(HttpError::TooLarge) } else { Ok(None) }
}

/// Whether `bytes` could be the start of a request method. One empty line (CRLF) before the method
/// is ignored (RFC 9112, 2.2). A lone CR is accepted too, because its LF may not have arrived yet.
fn may_start_with_method(bytes: &[u8]) -> bool {
    let line = bytes.trim_prefix(b"\r\n");
    bytes == b"\r" || line.first().is_none_or(u8::is_ascii_uppercase)
}

/// Parses a complete request head.
pub fn request(head: &[u8]) -> Result<HttpRequest<'_>, HttpError> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Request::new(&mut headers);
    match parsed.parse(head) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) => return Err(HttpError::Malformed),
        Err(httparse::Error::TooManyHeaders) => return Err(HttpError::TooLarge),
        Err(httparse::Error::Version) => return Err(HttpError::Version),
        Err(_) => return Err(HttpError::Malformed),
    }

    // Only HTTP/1.0 may omit the `Host` header. `parsed.version` is the minor version.
    let host = host_of(parsed.headers)?;
    if host.is_none() && parsed.version != Some(0) {
        return Err(HttpError::Malformed);
    }

    let (authority, target) = split_target(parsed.path.unwrap_or_default())?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    // An absolute URL without a path, such as `http://host`, refers to the root.
    let path = normalized(if authority.is_some() && path.is_empty() { "/" } else { path });
    let is_beat = path.starts_with(BEAT_PREFIX);

    let method = match parsed.method {
        Some("GET") => Method::Get,
        Some("HEAD") => Method::Head,
        Some("OPTIONS") => Method::Options,
        Some("POST") if is_beat || path.starts_with(API_PREFIX) => Method::Post,
        Some("PUT") if is_beat => Method::Post,
        Some(_) | None => return Err(HttpError::Method),
    };

    // A beat (a monitored job's report that it has run) may have a body of any length. A POST to
    // the API may have a body of limited length. No other request may have a body.
    let is_chunked = is_beat && is_chunked(parsed.headers);
    let length = body_length(parsed.headers);
    let body_bytes = if is_chunked || length == Some(0) {
        0
    } else if is_beat {
        length.ok_or(HttpError::BeatBody)?
    } else if method == Method::Post {
        length.filter(|bytes| *bytes <= API_BODY_BYTES_MAX).ok_or(HttpError::ApiBody)?
    } else {
        return Err(HttpError::Body);
    };

    let headers = parsed.headers.to_vec();
    Ok(HttpRequest {
        method,
        path,
        host: authority.or(host),
        query,
        body_bytes,
        is_chunked,
        headers,
    })
}

/// Splits a request target into its host, if it has one, and its path with the query.
///
/// Proxies send an absolute URL as the target. The host in that URL takes precedence over the
/// `Host` header (RFC 9112, 3.2.2), so it is the host that must be checked.
fn split_target(target: &str) -> Result<(Option<&str>, &str), HttpError> {
    const SCHEME: &str = "http://";
    let scheme = target.get(..SCHEME.len());
    if !scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(SCHEME)) {
        return Ok((None, target));
    }

    let rest = &target[SCHEME.len()..];
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    Ok((Some(without_port(authority).ok_or(HttpError::Malformed)?), path))
}

/// Decodes the percent-encoded characters in `path` that do not need encoding, such as `%41` for
/// `A`. Both spellings denote the same path (RFC 3986, 6.2.2.2).
fn normalized(path: &str) -> Cow<'_, str> {
    if !path.contains('%') {
        return Cow::Borrowed(path);
    }
    // Decode only the unreserved characters (RFC 3986, 2.3).
    Cow::Owned(partly_decoded(path, |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)))
}

/// Returns the length of the body according to `Content-Length`, or 0 without that header. Returns
/// `None` if the header is repeated or is not a canonical number, or if the request has a
/// `Transfer-Encoding`.
fn body_length(headers: &[httparse::Header<'_>]) -> Option<usize> {
    let mut length = None;
    for header in headers {
        if header.name.eq_ignore_ascii_case("transfer-encoding") {
            return None;
        }
        if header.name.eq_ignore_ascii_case("content-length") {
            let number: u64 = core::str::from_utf8(header.value).ok()?.parse().ok()?;
            // This rejects spellings such as `+5` and `05`, which `parse` accepts.
            let is_canonical = number.to_string().as_bytes() == header.value;
            if length.is_some() || !is_canonical {
                return None;
            }
            length = Some(number);
        }
    }

    Some(usize::try_from(length.unwrap_or(0)).unwrap_or(usize::MAX))
}

/// Whether `Transfer-Encoding: chunked` is the only header that determines the length of the body
/// (H50).
fn is_chunked(headers: &[httparse::Header<'_>]) -> bool {
    let mut length_headers = headers.iter().filter(|header| {
        header.name.eq_ignore_ascii_case("transfer-encoding")
            || header.name.eq_ignore_ascii_case("content-length")
    });
    let Some(first) = length_headers.next() else { return false };

    first.name.eq_ignore_ascii_case("transfer-encoding")
        && first.value.eq_ignore_ascii_case(b"chunked")
        && length_headers.next().is_none()
}

/// Returns the host in the `Host` header, if there is one. A repeated or invalid header is an
/// error.
fn host_of<'a>(headers: &[httparse::Header<'a>]) -> Result<Option<&'a str>, HttpError> {
    let mut host = None;
    for header in headers {
        if header.name.eq_ignore_ascii_case("host") {
            let name = core::str::from_utf8(header.value).ok().and_then(without_port);
            if host.is_some() || name.is_none() {
                return Err(HttpError::Malformed);
            }
            host = name;
        }
    }

    Ok(host)
}

/// Strips the port, and the brackets of an IPv6 address, from `host`. Returns `None` if `host` is
/// malformed.
fn without_port(host: &str) -> Option<&str> {
    let (name, port) = match host.strip_prefix('[') {
        Some(rest) => {
            let (name, suffix) = rest.split_once(']')?;
            let port = if suffix.is_empty() { "" } else { suffix.strip_prefix(':')? };
            (name, port)
        }
        None => host.split_once(':').unwrap_or((host, "")),
    };

    let is_port = port.len() <= 5 && port.bytes().all(|byte| byte.is_ascii_digit());
    let is_valid_name = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b':'));
    (is_port && is_valid_name && !name.is_empty()).then_some(name)
}

/// A response that has not been encoded yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// Content type of the body.
    pub kind: &'static str,
    /// Additional header lines, each terminated by CRLF.
    pub lines: String,
    /// Whether caches may store the response for a few seconds, and pages of other origins may read
    /// it.
    pub is_public: bool,
    pub body: std::sync::Arc<str>,
}

impl HttpResponse {
    /// Creates a plain-text response with status 200.
    pub fn text(body: &str) -> Self {
        Self {
            status: 200,
            kind: "text/plain; charset=utf-8",
            lines: String::new(),
            is_public: false,
            body: body.into(),
        }
    }

    /// Creates a response that consists of one line of plain text.
    pub fn line(status: u16, message: &str) -> Self {
        Self { status, ..Self::text(&format!("{message}\n")) }
    }

    /// Creates a JSON response.
    pub fn json(status: u16, body: impl Into<std::sync::Arc<str>>) -> Self {
        Self { status, kind: "application/json", body: body.into(), ..Self::text("") }
    }

    /// Encodes the response for sending. `method` is the method of the request, or `None` if the
    /// request could not be parsed. `date` is the current time in the format of the `Date` header.
    pub fn bytes(&self, method: Option<Method>, date: &str) -> Vec<u8> {
        let (head, body) = self.parts(method, date);
        (head + &body).into_bytes()
    }

    /// Like `bytes`, but returns the head and the body separately, which avoids copying the body.
    pub fn parts(&self, method: Option<Method>, date: &str) -> (String, std::sync::Arc<str>) {
        let Self { status, kind, lines, is_public, body } = self;

        // A response to HEAD announces the length of the body but omits the body. A response to
        // OPTIONS has no body at all.
        let is_options = method == Some(Method::Options);
        let length = if is_options { 0 } else { body.len() };
        let body =
            if is_options || method == Some(Method::Head) { "".into() } else { body.clone() };

        // The values of the headers `Cache-Control` and `Cross-Origin-Resource-Policy`. For a
        // public response, the second string ends with an extra header line that allows CORS.
        let (cache, resource_policy) = if *is_public {
            ("public, max-age=5", "cross-origin\r\nAccess-Control-Allow-Origin: *")
        } else {
            ("no-store", "same-origin")
        };
        // A `Cache-Control` header in `lines` replaces the default one.
        let has_own_cache = lines.contains("Cache-Control:");
        let cache =
            if has_own_cache { String::new() } else { format!("Cache-Control: {cache}\r\n") };

        let mut text = String::with_capacity(512);
        let phrase = phrase(*status);
        text.push_str(&format!(
            "HTTP/1.1 {status} {phrase}\r\nDate: {date}\r\nContent-Type: {kind}\r\n\
             Content-Length: {length}\r\n\
             Connection: close\r\n{cache}X-Content-Type-Options: nosniff\r\n\
             Referrer-Policy: no-referrer\r\nCross-Origin-Resource-Policy: {resource_policy}\r\n"
        ));
        if is_options || *status == 405 {
            text.push_str(&format!("Allow: {ALLOWED}\r\n"));
        }

        text.push_str(lines);
        text.push_str("\r\n");
        (text, body)
    }
}

/// Returns the reason phrase for an HTTP status code. The fallback for all other codes is "Service
/// Unavailable", the phrase of 503.
fn phrase(status: u16) -> &'static str {
    match status {
        200 => "OK",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        413 => "Content Too Large",
        422 => "Unprocessable Content",
        429 => "Too Many Requests",
        431 => "Request Header Fields Too Large",
        505 => "HTTP Version Not Supported",
        _ => "Service Unavailable",
    }
}
