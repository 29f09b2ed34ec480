//! HTTP/1 requests and responses: one request per connection, without keep-alive. Only a beat and a
//! call of the web interface may have a body. It has no clock: the caller provides the date.

use std::borrow::Cow;

/// Longest head of a request, in bytes (H49). nginx passes on as much, and the cookies of a
/// sign-on proxy can need it.
pub const HEAD_BYTES_MAX: usize = 32 << 10;
/// Most header fields in a request.
pub(crate) const HEADERS_MAX: usize = 64;

/// The paths that take beats, and with them POST and PUT.
pub const BEAT_PREFIX: &str = "/beat/";
/// The paths of the web interface's API, which take POST too.
pub const API_PREFIX: &str = "/api/";
/// Longest body of a call of that API, in bytes.
pub(crate) const API_BODY_BYTES_MAX: usize = 256 << 10;

/// Supported methods, for the `Allow` header.
const ALLOWED: &str = "GET, HEAD, OPTIONS";

/// Method of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// The whole response.
    Get,
    /// The response without its body.
    Head,
    /// The status only, as some load balancers request it.
    Options,
    /// A beat, or a call of the API.
    Post,
}

/// A valid request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpRequest<'a> {
    pub method: Method,
    /// Its path, without the query. Characters that need no encoding are decoded.
    pub path: Cow<'a, str>,
    /// The host without the port, from the target or else from the `Host` header; missing in
    /// HTTP/1.0 only.
    pub host: Option<&'a str>,
    /// Its query, still encoded.
    pub query: &'a str,
    /// The length of the body that follows the head.
    pub body_bytes: usize,
    /// Whether the body of a beat follows in chunks instead.
    pub is_chunked: bool,
    headers: Vec<httparse::Header<'a>>,
}

impl<'a> HttpRequest<'a> {
    /// The value of the first header field of that name; empty if it is not UTF-8.
    pub fn header(&self, name: &str) -> Option<&'a str> {
        self.headers(name).next()
    }

    /// The same for all fields of that name.
    pub fn headers(&self, name: &str) -> impl DoubleEndedIterator<Item = &'a str> {
        let fields = self.headers.iter().filter(move |it| it.name.eq_ignore_ascii_case(name));
        fields.map(|it| core::str::from_utf8(it.value).unwrap_or_default())
    }

    /// The decoded value of the first parameter of that name in the query.
    pub fn parameter(&self, name: &str) -> Option<String> {
        self.raw_parameter(name).map(|value| percent_decoded(&value.replace('+', " ")))
    }

    /// The same, still encoded.
    pub fn raw_parameter(&self, name: &str) -> Option<&'a str> {
        self.query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    /// Whether it may come from a client other than the connection's peer: through a proxy that
    /// says so, or from a page in a browser.
    ///
    /// `Sec-Fetch-Site: none` means that the user asked for the address. Browsers send that header
    /// only to HTTPS and localhost (W3C Fetch Metadata); elsewhere their `User-Agent` shows them.
    pub fn is_indirect(&self) -> bool {
        let marks = ["origin", "referer", "forwarded", "via", "x-forwarded-for", "x-real-ip"];
        let is_browser = self.header("user-agent").is_some_and(|it| it.starts_with("Mozilla/"));
        marks.iter().any(|name| self.header(name).is_some())
            || self.header("sec-fetch-site").map_or(is_browser, |site| site != "none")
    }
}

/// `text` with all its percent-encoding decoded. Invalid sequences stay as they are.
pub fn percent_decoded(text: &str) -> String {
    decoded(text, |_| true)
}

/// Why a request is refused. The connection is closed, because the next request cannot be located.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HttpError {
    /// It is not strictly valid HTTP.
    Malformed,
    /// It announces a body, or its length is ambiguous (H50).
    Body,
    /// The length of a beat's body is ambiguous.
    BeatBody,
    /// The body of a call of the API is too long, or its length is not announced.
    ApiBody,
    /// It is plain HTTP on a port for HTTPS.
    NoTls,
    /// Unsupported version of HTTP.
    Version,
    /// The head is too long, or has too many fields.
    TooLarge,
    /// It did not arrive in time (H48).
    TooSlow,
    /// Unsupported method (H52).
    Method,
    /// The `Host` header is not a known name of this node (H54).
    Host,
}

impl HttpError {
    /// Status and message.
    fn words(self) -> (u16, &'static str) {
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
                 `http_hosts` in node.yaml",
            ),
        }
    }

    /// The response for this error. It reveals nothing about the node.
    pub fn answer(self) -> HttpResponse {
        let (status, words) = self.words();
        HttpResponse::line(status, words)
    }
}

/// End of the head in `bytes`, if it is complete. The first `known` bytes were checked before, so
/// that a request in single bytes costs no more than one in a single piece.
pub fn head_end(bytes: &[u8], known: usize) -> Result<Option<usize>, HttpError> {
    if !starts_well(bytes) {
        return Err(HttpError::Malformed);
    }
    for at in known..bytes.len() {
        let line_end = at.checked_sub(1).is_some_and(|before| bytes[before] == b'\r');
        match bytes[at] {
            // Other parsers treat a lone CR or LF as a line end, which allows request smuggling.
            b'\n' if !line_end => return Err(HttpError::Malformed),
            b'\n' if bytes[..=at].ends_with(b"\r\n\r\n") => return Ok(Some(at + 1)),
            b'\n' => {}
            _ if line_end => return Err(HttpError::Malformed),
            _ => {}
        }
    }
    if bytes.len() >= HEAD_BYTES_MAX { Err(HttpError::TooLarge) } else { Ok(None) }
}

/// Whether a method begins. One empty line before it is ignored (RFC 9112, 2.2).
fn starts_well(bytes: &[u8]) -> bool {
    let line = bytes.strip_prefix(b"\r\n").unwrap_or(bytes);
    bytes == b"\r" || line.first().is_none_or(u8::is_ascii_uppercase)
}

/// Parses a complete head.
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
    let host = host_of(parsed.headers)?;
    if host.is_none() && parsed.version != Some(0) {
        return Err(HttpError::Malformed);
    }
    let (authority, target) = split_target(parsed.path.unwrap_or_default())?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = normalized(if authority.is_some() && path.is_empty() { "/" } else { path });
    let method = match parsed.method {
        Some("GET") => Method::Get,
        Some("HEAD") => Method::Head,
        Some("OPTIONS") => Method::Options,
        Some("POST") if path.starts_with(BEAT_PREFIX) || path.starts_with(API_PREFIX) => {
            Method::Post
        }
        Some("PUT") if path.starts_with(BEAT_PREFIX) => Method::Post,
        Some(_) | None => return Err(HttpError::Method),
    };
    let is_chunked = path.starts_with(BEAT_PREFIX) && is_chunked(parsed.headers);
    let body_bytes = match body_length(parsed.headers) {
        Some(0) => 0,
        _ if is_chunked => 0,
        length if path.starts_with(BEAT_PREFIX) => length.ok_or(HttpError::BeatBody)?,
        _ if method != Method::Post => return Err(HttpError::Body),
        length => length.filter(|it| *it <= API_BODY_BYTES_MAX).ok_or(HttpError::ApiBody)?,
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

/// The host and the path of a target. Proxies send both, and the host in it takes precedence over
/// the `Host` header (RFC 9112, 3.2.2). So it is the one that is checked.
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

/// `path` with the characters decoded that need no encoding: both forms mean the same (RFC 3986,
/// 6.2.2.2).
fn normalized(path: &str) -> Cow<'_, str> {
    if !path.contains('%') {
        return Cow::Borrowed(path);
    }
    // The unreserved characters (RFC 3986, 2.3).
    Cow::Owned(decoded(path, |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)))
}

/// `text` with those percent-encoded bytes decoded that `is_wanted`.
fn decoded(text: &str, is_wanted: fn(u8) -> bool) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let digits = part.get(..2).filter(|it| it.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let byte =
            digits.and_then(|it| u8::from_str_radix(it, 16).ok()).filter(|it| is_wanted(*it));
        bytes.push(byte.unwrap_or(b'%'));
        bytes.extend_from_slice(&part.as_bytes()[if byte.is_some() { 2 } else { 0 }..]);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The length of the body; none unless it is unambiguous.
fn body_length(headers: &[httparse::Header<'_>]) -> Option<usize> {
    let mut length = None;
    for header in headers {
        if header.name.eq_ignore_ascii_case("transfer-encoding") {
            return None;
        }
        if header.name.eq_ignore_ascii_case("content-length") {
            let number: u64 = core::str::from_utf8(header.value).ok()?.parse().ok()?;
            if length.replace(number).is_some() || number.to_string().as_bytes() != header.value {
                return None;
            }
        }
    }
    Some(usize::try_from(length.unwrap_or(0)).unwrap_or(usize::MAX))
}

/// Whether chunks, and nothing else, delimit the body (H50).
fn is_chunked(headers: &[httparse::Header<'_>]) -> bool {
    let is = |header: &httparse::Header<'_>, name| header.name.eq_ignore_ascii_case(name);
    let mut all =
        headers.iter().filter(|it| is(it, "transfer-encoding") || is(it, "content-length"));
    let first = all.next().filter(|it| is(it, "transfer-encoding"));
    first.is_some_and(|it| it.value.eq_ignore_ascii_case(b"chunked")) && all.next().is_none()
}

/// The `Host` header, if there is one.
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

/// The host without the port, and without the brackets of an IPv6 address.
fn without_port(host: &str) -> Option<&str> {
    let (name, port) = match host.strip_prefix('[') {
        Some(rest) => {
            let (name, port) = rest.split_once(']')?;
            (name, port.strip_prefix(':').or(port.is_empty().then_some(""))?)
        }
        None => host.split_once(':').unwrap_or((host, "")),
    };
    let is_port = port.len() <= 5 && port.bytes().all(|byte| byte.is_ascii_digit());
    let is_named = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b':'));
    (is_port && is_named && !name.is_empty()).then_some(name)
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// Content type of the body.
    pub kind: &'static str,
    /// Further header lines, each with its line end.
    pub lines: String,
    /// Whether caches may keep it for a few seconds, and other sites may read it.
    pub is_public: bool,
    pub body: std::sync::Arc<str>,
}

impl HttpResponse {
    /// A response in plain text.
    pub fn text(body: &str) -> Self {
        Self {
            status: 200,
            kind: "text/plain; charset=utf-8",
            lines: String::new(),
            is_public: false,
            body: body.into(),
        }
    }

    /// A response of one line of plain text.
    pub fn line(status: u16, words: &str) -> Self {
        Self { status, ..Self::text(&format!("{words}\n")) }
    }

    /// A response in JSON.
    pub fn json(status: u16, body: impl Into<std::sync::Arc<str>>) -> Self {
        Self { status, kind: "application/json", body: body.into(), ..Self::text("") }
    }

    /// Encodes the response to `method`; without one, to a request that could not be parsed. `date`
    /// is the time now, as HTTP writes it.
    pub fn bytes(&self, method: Option<Method>, date: &str) -> Vec<u8> {
        let (head, body) = self.parts(method, date);
        (head + &body).into_bytes()
    }

    /// The same as head and body, without a copy of the body.
    pub fn parts(&self, method: Option<Method>, date: &str) -> (String, std::sync::Arc<str>) {
        let Self { status, kind, lines, is_public, body } = self;
        let is_options = method == Some(Method::Options);
        let length = if is_options { 0 } else { body.len() };
        let body =
            if is_options || method == Some(Method::Head) { "".into() } else { body.clone() };
        let (cache, readers) = if *is_public {
            ("public, max-age=5", "cross-origin\r\nAccess-Control-Allow-Origin: *")
        } else {
            ("no-store", "same-origin")
        };
        let has_own_cache = lines.contains("Cache-Control:");
        let cache =
            if has_own_cache { String::new() } else { format!("Cache-Control: {cache}\r\n") };
        let mut text = String::with_capacity(512);
        let phrase = phrase(*status);
        text.push_str(&format!(
            "HTTP/1.1 {status} {phrase}\r\nDate: {date}\r\nContent-Type: {kind}\r\n\
             Content-Length: {length}\r\n\
             Connection: close\r\n{cache}X-Content-Type-Options: nosniff\r\n\
             Referrer-Policy: no-referrer\r\nCross-Origin-Resource-Policy: {readers}\r\n"
        ));
        if is_options || *status == 405 {
            text.push_str(&format!("Allow: {ALLOWED}\r\n"));
        }
        text.push_str(lines);
        text.push_str("\r\n");
        (text, body)
    }
}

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
