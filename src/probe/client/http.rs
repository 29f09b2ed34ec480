//! An HTTP/1.1 client that sends one request per connection (RFC 9112). Its error messages never
//! quote the request or the response, which may contain secrets.

use std::time::Duration;

use quorate_system::clock::Stopwatch;
use quorate_system::poll::Deadline;

use super::body::{self, BodyNeed};
use super::proxy::{self, Proxy};
use super::stream::{ConnectionTrace, Stream};
use super::{Client, ClientError, LargeBodyPermit, tls_offer};
use crate::settings::url::Url;

/// The maximum size of a response head, which is the status line and the headers.
pub(super) const HEAD_BYTES_MAX: usize = 256 << 10;
/// The maximum number of interim (1xx) responses before the final one. The limit makes the probe
/// blame a server that sends them endlessly. Reading them until the timeout would keep the CPU
/// busy, and the probe would take that for an overload of this node.
const INTERIM_MAX: usize = 1000;

/// An HTTP request to send.
#[derive(Clone, Copy)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    /// The URL to which the request is sent.
    pub url: &'a Url,
    /// The request headers, without `Content-Length`. Each replaces the default header of the same
    /// name.
    pub headers: &'a [(String, String)],
    pub body: &'a [u8],
}

/// An HTTP response, with the time that its parts took to arrive.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HttpResponse {
    pub status: u16,
    /// The digit after `HTTP/1.`.
    pub minor_version: u8,
    pub headers: Vec<(String, String)>,
    /// The decompressed body.
    pub body: Vec<u8>,
    /// The error that cut the body short, if any. The status is valid nevertheless. This is usually
    /// a failure of the server or the network. It has `is_limit` only if the headers were too long
    /// (see `status_only`), and `headers` and `body` are then empty.
    pub body_error: Option<ClientError>,
    /// The reason why this client has not read or decoded the whole body, if any. Unlike
    /// `body_error`, this is not held against the server.
    pub unread: Option<ClientError>,
    /// The time from sending the request until the head of the response has arrived.
    pub processing: Duration,
    /// The time that reading the body took.
    pub transfer: Duration,
    /// The part of `transfer` that was spent waiting for a `LargeBodyPermit`.
    pub queued: Duration,
}

impl HttpResponse {
    /// Returns the value of the first header called `name`.
    pub fn header(&self, name: &str) -> Option<&str> {
        find(&self.headers, name)
    }

    /// Returns the values of all headers called `name`.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.headers.iter().filter(|(other, _)| other.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }

    /// Returns the `Content-Type` in lower case, or an empty string. If there are several, the last
    /// one counts, as in browsers.
    pub fn media_type(&self) -> String {
        self.all("content-type").last().unwrap_or_default().to_ascii_lowercase()
    }

    /// Returns the comma-separated items of all headers called `name`, in lower case.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let items = self.all(name).flat_map(|value| value.split(',')).map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_ascii_lowercase).collect()
    }
}

/// Returns the value of the first of `headers` that is called `name`.
pub fn find<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers.iter().find(|(it, _)| it.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
}

/// Sends a request, and reads the response with the beginning of its body. Redirects are not
/// followed.
///
/// `client.deadline` applies to connecting, including the TLS handshake. `end` applies to the
/// request and the response.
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

/// Connects to the server of `url`, through `proxy` if there is one, and starts TLS for HTTPS.
/// Fills in `trace` even if the handshake fails.
fn connect<'a>(
    client: Client<'a>,
    url: &Url,
    proxy: Option<Proxy>,
    trace: &mut ConnectionTrace,
) -> Result<Stream<'a>, ClientError> {
    let open = |client| match &proxy {
        Some(proxy) if url.is_https => proxy.tunnel(client, &url.host, url.port),
        // For plain HTTP, send the request to the proxy, which forwards it. A tunnel is not used,
        // because proxies usually refuse one to port 80.
        Some(proxy) => proxy.connect(client),
        None => Stream::direct(client, &url.host, url.port),
    };

    let mut stream = open(client)?;
    let secured =
        if url.is_https { stream.start_tls_for(&url.host, &["http/1.1"]) } else { Ok(()) };
    *trace = std::mem::take(&mut stream.trace);

    match secured {
        Ok(()) => Ok(stream),
        Err(error) => {
            drop(stream);
            // The handshake has failed. `diagnose_handshake_failure` opens another connection to
            // find out whether the server needs a TLS feature that quorate lacks.
            Err(tls_offer::diagnose_handshake_failure(error, client, &url.host, &open))
        }
    }
}

/// An HTTP exchange in which the head of the response has been read, but not yet the body.
pub struct Exchange<'a> {
    pub response: HttpResponse,
    client: Client<'a>,
    stream: Stream<'a>,
    /// Whether the request method is HEAD.
    is_head: bool,
    /// The permit for a large body. It is held for as long as `response` holds that body.
    permit: Option<LargeBodyPermit<'a>>,
}

impl<'a> Exchange<'a> {
    /// Like [`send`], but stops after the head of the response. Fills in `trace` even if it fails.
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

    /// Reads the body into `self.response`, if the response has one.
    pub(crate) fn read_body(&mut self, need: BodyNeed<'_>) {
        let watch = Stopwatch::start();

        // Responses with the statuses 101, 204 and 304 never have a body. The body is also skipped
        // if the headers were too long to read (`body_error` is set), because it is then unknown
        // where the body starts.
        let has_no_body = matches!(self.response.status, 101 | 204 | 304);
        if self.is_head {
            let why = "the response to HEAD has no body to judge; remove `method`";
            self.response.unread = Some(ClientError::local(why));
        } else if self.response.body_error.is_none() && !has_no_body {
            self.permit = body::read(self.client, &mut self.stream, &mut self.response, need);
        }

        self.response.transfer = watch.elapsed();
    }
}

/// Serializes `request` with its default headers.
fn encode(request: &HttpRequest<'_>, proxy: Option<&Proxy>) -> Result<Vec<u8>, ClientError> {
    let HttpRequest { method, url, headers, body } = *request;
    // A proxy reads and forwards only plain HTTP requests. An HTTPS request passes through a tunnel
    // to the server, so it must not carry the proxy's credentials.
    let forwarding_proxy = if url.is_https { None } else { proxy };
    let target = if forwarding_proxy.is_some() { url.to_string() } else { url.path.clone() };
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

    // Copy the configured headers. If a proxy is used, hold back `Proxy-Authorization`. With HTTPS,
    // that header would pass through the tunnel and leak to the target. For plain HTTP, it is added
    // below.
    for (name, value) in headers {
        if proxy.is_none() || !name.eq_ignore_ascii_case(proxy::AUTHORIZATION) {
            head += &header_line(name, value)?;
        }
    }
    if let Some(value) = forwarding_proxy.and_then(|proxy| proxy.authorization.as_ref()) {
        head += &header_line(proxy::AUTHORIZATION, value)?;
    }

    if !body.is_empty() || matches!(method, "POST" | "PUT" | "PATCH") {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    Ok([head.as_bytes(), b"\r\n", body].concat())
}

/// Formats one header line. Rejects a value that could inject further headers.
pub(super) fn header_line(name: &str, value: &str) -> Result<String, ClientError> {
    if value.contains(['\r', '\n', '\0']) {
        let message = format!("the header {name} has several lines; correct its value or file");
        return Err(ClientError::local(message));
    }
    Ok(format!("{name}: {value}\r\n"))
}

/// Reads response heads, and returns the first one that is not an interim response such as 103
/// Early Hints.
pub(super) fn final_head(stream: &mut Stream<'_>) -> Result<HttpResponse, ClientError> {
    for _ in 0..=INTERIM_MAX {
        let response = head(stream)?;
        // 101 Switching Protocols is the only 1xx status that is final.
        if !matches!(response.status, 100 | 102..200) {
            return Ok(response);
        }
    }
    Err(malformed("its interim responses do not end"))
}

/// Reads one response head, up to the empty line that ends it.
fn head(stream: &mut Stream<'_>) -> Result<HttpResponse, ClientError> {
    expect_version(stream)?;

    // Collect the lines, each ended by a plain `\n`.
    let mut text = stream.read_raw_line()?;
    text.push(b'\n');
    let status_line_length = text.len();

    while !text.ends_with(b"\n\n") {
        match stream.read_raw_line() {
            Ok(line) if text.len() + line.len() < HEAD_BYTES_MAX => text.extend(line),
            Err(error) if !error.is_limit => return Err(error),
            // The head as a whole, or one of its lines, is too long.
            Ok(_) | Err(_) => return status_only(&text[..status_line_length]),
        }
        text.push(b'\n');
    }

    parse_head(&text)
}

/// Builds a response from the status line alone, for use when the headers are too long. Fails for
/// an interim (1xx) response or a redirect, because such a status is not the final result.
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

    // Accept the same deviations as browsers do, so that they are not reported as an outage.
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
        headers: parsed.headers.iter().map(decode_header).collect(),
        ..HttpResponse::default()
    })
}

/// Waits until the stream starts with `HTTP/1.`. Like browsers, it skips up to four bytes of
/// leading whitespace, which is two empty lines.
fn expect_version(stream: &mut Stream<'_>) -> Result<(), ClientError> {
    const VERSION: &[u8] = b"HTTP/1.";
    for _ in 0..4 {
        if stream.peek(1)?[0].is_ascii_whitespace() {
            stream.read_exact(1)?;
        }
    }

    // Compare after every byte. A server that speaks another protocol is then recognized even if it
    // sends fewer bytes than `VERSION` has.
    for count in 1..=VERSION.len() {
        match stream.peek(count)? {
            start if start.starts_with(&VERSION[..count]) => {}
            // This is an HTTP/2 SETTINGS or GOAWAY frame (RFC 9113, section 4.1).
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

/// Returns the name of a header, and its value without line breaks. Bytes that are not UTF-8 are
/// read as Latin-1. In a `Location` header, such bytes are percent-encoded instead, so that the
/// redirected request preserves them.
fn decode_header(header: &httparse::Header<'_>) -> (String, String) {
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
