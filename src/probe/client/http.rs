//! One HTTP/1.1 request on a connection of its own (RFC 9112). Errors quote nothing of the request
//! or the response.

use std::time::Duration;

use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;

use super::body::{self, BodyNeed};
use super::proxy::{self, Proxy};
use super::stream::{ConnectionTrace, Stream};
use super::{Client, ClientError, LargeBodyPermit, tls_offer};
use crate::settings::url::Url;

/// Largest head of a response.
pub(super) const HEAD_BYTES_MAX: usize = 256 << 10;
/// More interim responses than this are a loop, which must not pass for an overload of this node.
const INTERIM_MAX: usize = 1000;

#[derive(Clone, Copy)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    /// Where it goes.
    pub url: &'a Url,
    /// Its headers, without `Content-Length`. They replace default ones of the same name.
    pub headers: &'a [(String, String)],
    pub body: &'a [u8],
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HttpResponse {
    pub status: u16,
    /// The digit after `HTTP/1.`.
    pub minor_version: u8,
    pub headers: Vec<(String, String)>,
    /// Its body, decompressed.
    pub body: Vec<u8>,
    /// Why the body is incomplete, if it is. The status stands nevertheless.
    pub body_error: Option<ClientError>,
    /// Why this client has not read or decoded all of the body, if so.
    pub unread: Option<ClientError>,
    /// The time from the request to the head of the response.
    pub processing: Duration,
    /// The time for the body.
    pub transfer: Duration,
    /// The part of that time in which it waited for the large bodies of other requests.
    pub queued: Duration,
}

impl HttpResponse {
    /// The first header of that name.
    pub fn header(&self, name: &str) -> Option<&str> {
        find(&self.headers, name)
    }

    /// All headers of that name.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.headers.iter().filter(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1.as_str())
    }

    /// Its `Content-Type` in lower case, which may be empty. The last one counts, as in browsers.
    pub fn media_type(&self) -> String {
        self.all("content-type").last().unwrap_or_default().to_ascii_lowercase()
    }

    /// The items of a list, which may be spread over several headers, in lower case.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let items = self.all(name).flat_map(|value| value.split(',')).map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_ascii_lowercase).collect()
    }
}

/// The first of `headers` with that name.
pub fn find<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers.iter().find(|(it, _)| it.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
}

/// Sends a request. It follows no redirect. The client's deadline is that for the connection,
/// including TLS, and `end` that for the exchange.
pub fn send(
    client: Client<'_>,
    request: &HttpRequest<'_>,
    end: Deadline,
) -> Result<HttpResponse, ClientError> {
    let mut exchange = Exchange::begin(client, request, end, &mut ConnectionTrace::default())?;
    exchange.read_body(BodyNeed::Start);
    Ok(exchange.response)
}

/// Opens the connection that `request` would use, and closes it again.
pub fn reach(client: Client<'_>, request: &HttpRequest<'_>) -> Result<(), ClientError> {
    let proxy = Proxy::of(client, request.headers)?;
    connect(client, request.url, proxy, &mut ConnectionTrace::default()).map(drop)
}

fn connect<'a>(
    client: Client<'a>,
    url: &Url,
    proxy: Option<Proxy>,
    trace: &mut ConnectionTrace,
) -> Result<Stream<'a>, ClientError> {
    let open = |client| match &proxy {
        Some(proxy) if url.is_https => proxy.tunnel(client, &url.host, url.port),
        // Proxies usually refuse a tunnel to port 80.
        Some(proxy) => proxy.connect(client),
        None => Stream::direct(client, &url.host, url.port),
    };
    let mut stream = open(client)?;
    let secured =
        if url.is_https { stream.start_tls_for(&url.host, &["http/1.1"]) } else { Ok(()) };
    *trace = std::mem::take(&mut stream.trace);
    secured.map(|()| stream).map_err(|error| tls_offer::attribute(error, client, &url.host, &open))
}

/// A request whose response has begun.
pub struct Exchange<'a> {
    pub response: HttpResponse,
    client: Client<'a>,
    stream: Stream<'a>,
    is_head: bool,
    permit: Option<LargeBodyPermit<'a>>,
}

impl<'a> Exchange<'a> {
    /// Like [`send`], up to the head of the response. It fills in `trace` as far as it gets.
    pub fn begin(
        client: Client<'a>,
        request: &HttpRequest<'_>,
        end: Deadline,
        trace: &mut ConnectionTrace,
    ) -> Result<Self, ClientError> {
        let proxy = Proxy::of(client, request.headers)?;
        let bytes = encode(request, proxy.as_ref())?;
        let mut stream = connect(client, request.url, proxy, trace)?;
        stream.set_deadline(end);
        let watch = Stopwatch::start();
        stream.write_all(&bytes)?;
        let mut response =
            final_head(&mut stream).map_err(|it| ClientError { was_sent: true, ..it })?;
        response.processing = watch.elapsed();
        let client = Client { deadline: end, ..client };
        let is_head = request.method == "HEAD";
        Ok(Self { response, client, stream, is_head, permit: None })
    }

    /// Adds the body to the response.
    pub(crate) fn read_body(&mut self, need: BodyNeed<'_>) {
        let watch = Stopwatch::start();
        if self.is_head {
            let why = "the response to HEAD has no body to judge; remove `method`";
            self.response.unread = Some(ClientError::local(why));
        } else if self.response.body_error.is_none()
            && !matches!(self.response.status, 101 | 204 | 304)
        {
            self.permit = body::read(self.client, &mut self.stream, &mut self.response, need);
        }
        self.response.transfer = watch.elapsed();
    }
}

fn encode(request: &HttpRequest<'_>, proxy: Option<&Proxy>) -> Result<Vec<u8>, ClientError> {
    let HttpRequest { method, url, headers, body } = *request;
    let forwarding = if url.is_https { None } else { proxy };
    let target = if forwarding.is_some() { url.to_string() } else { url.path.clone() };
    let mut head = format!("{method} {target} HTTP/1.1\r\n");
    let defaults = [
        ("Host", &*url.authority()),
        ("User-Agent", concat!("quorate/", env!("CARGO_PKG_VERSION"))),
        ("Accept", "*/*"),
        ("Accept-Encoding", "identity"),
        ("Connection", "close"),
    ];
    for (name, value) in defaults.iter().filter(|(name, _)| find(headers, name).is_none()) {
        head += &format!("{name}: {value}\r\n");
    }
    for (name, value) in headers {
        if proxy.is_none() || !name.eq_ignore_ascii_case(proxy::AUTHORIZATION) {
            head += &header_line(name, value)?;
        }
    }
    if let Some(value) = forwarding.and_then(|proxy| proxy.authorization.as_ref()) {
        head += &header_line(proxy::AUTHORIZATION, value)?;
    }
    if !body.is_empty() || matches!(method, "POST" | "PUT" | "PATCH") {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    Ok([head.as_bytes(), b"\r\n", body].concat())
}

pub(super) fn header_line(name: &str, value: &str) -> Result<String, ClientError> {
    if value.contains(['\r', '\n', '\0']) {
        let message = format!("the header {name} has several lines; correct its value or file");
        return Err(ClientError::local(message));
    }
    Ok(format!("{name}: {value}\r\n"))
}

/// The first head that is not an interim one, such as 103 Early Hints.
pub(super) fn final_head(stream: &mut Stream<'_>) -> Result<HttpResponse, ClientError> {
    for _ in 0..=INTERIM_MAX {
        let response = head(stream)?;
        if !matches!(response.status, 100 | 102..200) {
            return Ok(response);
        }
    }
    Err(malformed("its interim responses do not end"))
}

fn head(stream: &mut Stream<'_>) -> Result<HttpResponse, ClientError> {
    expect_version(stream)?;
    let mut text = stream.read_raw_line()?;
    text.push(b'\n');
    let status_bytes = text.len();
    while !text.ends_with(b"\n\n") {
        match stream.read_raw_line() {
            Ok(line) if text.len() + line.len() < HEAD_BYTES_MAX => text.extend(line),
            Err(error) if !error.is_limit => return Err(error),
            Ok(_) | Err(_) => return status_only(&text[..status_bytes]),
        }
        text.push(b'\n');
    }
    parse_head(&text)
}

/// A response whose headers are too long. Its status stands, unless another response would follow.
fn status_only(line: &[u8]) -> Result<HttpResponse, ClientError> {
    let limit = ClientError::limit(
        format!("the headers are longer than the {} KiB that quorate reads", HEAD_BYTES_MAX >> 10),
        "probe another page",
    );
    match parse_head(&[line, b"\n"].concat())? {
        HttpResponse { status: ..200 | 300..400, .. } => Err(limit),
        response => Ok(HttpResponse { body_error: Some(limit), ..response }),
    }
}

fn parse_head(text: &[u8]) -> Result<HttpResponse, ClientError> {
    let lines = text.split(|byte| *byte == b'\n').count();
    let mut headers = vec![httparse::EMPTY_HEADER; lines];
    let mut parsed = httparse::Response::new(&mut headers);
    // What browsers tolerate is not an outage.
    httparse::ParserConfig::default()
        .allow_spaces_after_header_name_in_responses(true)
        .allow_multiple_spaces_in_response_status_delimiters(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .ignore_invalid_headers_in_responses(true)
        .parse_response(&mut parsed, text)
        .map_err(|error| malformed(&error.to_string()))?;
    Ok(HttpResponse {
        status: parsed.code.ok_or_else(|| malformed("it has no status"))?,
        minor_version: parsed.version.unwrap_or(1),
        headers: parsed.headers.iter().map(owned).collect(),
        ..HttpResponse::default()
    })
}

/// Waits for the start of a status line. Like browsers, it skips a few empty lines.
fn expect_version(stream: &mut Stream<'_>) -> Result<(), ClientError> {
    const VERSION: &[u8] = b"HTTP/1.";
    for _ in 0..4 {
        if stream.peek(1)?[0].is_ascii_whitespace() {
            stream.read_exact(1)?;
        }
    }
    for count in 1..=VERSION.len() {
        match stream.peek(count)? {
            start if start.starts_with(&VERSION[..count]) => {}
            // A SETTINGS or GOAWAY frame (RFC 9113, section 4.1).
            [0, 0, _, 4 | 7, 0, 0, 0, 0, 0, ..] => {
                return Err(ClientError::limit(
                    "the server speaks only HTTP/2, which quorate does not",
                    "use a `tcp` or `tls` check",
                ));
            }
            _ => return Err(ClientError::remote("the server does not speak HTTP/1 on this port")),
        }
    }
    Ok(())
}

/// A header on one line. In a `Location`, bytes that are not UTF-8 are percent-encoded, so that
/// the server gets them back.
fn owned(header: &httparse::Header<'_>) -> (String, String) {
    let mut value = String::new();
    for chunk in header.value.utf8_chunks() {
        value += chunk.valid();
        for byte in chunk.invalid() {
            if header.name.eq_ignore_ascii_case("location") {
                value += &format!("%{byte:02X}");
            } else {
                value.push(char::from(*byte));
            }
        }
    }
    (header.name.to_owned(), value.replace('\n', ""))
}

pub(super) fn malformed(why: &str) -> ClientError {
    ClientError::remote(format!("the HTTP response is malformed: {why}"))
}
