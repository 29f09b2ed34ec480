//! A stub TCP server for tests. It responds as the test specifies, and records what it receives.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread::Builder;

use serde_json::Value;

/// A special response that makes the server send nothing, and keep the connection open until the
/// client closes it.
pub(crate) const SILENCE: &str = "silence";

/// A server that handles each connection on its own thread. It refuses new connections once it is
/// dropped. `T` is the type of the requests that it records.
pub(crate) struct StubServer<T = Request> {
    pub(crate) address: String,
    listener: TcpListener,
    received: Mutex<Receiver<T>>,
}

impl StubServer {
    /// Answers each HTTP request with the bytes that `answer` returns, and closes the connection.
    pub(crate) fn http<B: AsRef<[u8]>>(
        answer: impl Fn(&Request) -> B + Send + Sync + 'static,
    ) -> Self {
        Self::http_on(loopback(), answer)
    }

    /// Like `http`, but accepts connections on `listener`.
    pub(crate) fn http_on<B: AsRef<[u8]>>(
        listener: TcpListener,
        answer: impl Fn(&Request) -> B + Send + Sync + 'static,
    ) -> Self {
        Self::on(listener, move |mut stream, record| {
            let request = Request::read(stream)?;
            record.send(request.clone()).ok()?;
            match answer(&request).as_ref() {
                bytes if bytes == SILENCE.as_bytes() => {
                    // Discard all input until the client disconnects.
                    io::copy(&mut stream, &mut io::sink()).ok().map(drop)
                }
                bytes => stream.write_all(bytes).ok(),
            }
        })
    }

    /// Answers each HTTP request with status 200.
    pub(crate) fn accepting() -> Self {
        Self::http(|_| response(200, "", "ok"))
    }
}

impl<T: Send + 'static> StubServer<T> {
    /// Starts a server for any protocol on a loopback port. `serve` handles one connection, and
    /// records requests by sending them to the channel. It returns `None` if the client has
    /// disconnected.
    pub(crate) fn start(
        serve: impl Fn(&TcpStream, &Sender<T>) -> Option<()> + Send + Sync + 'static,
    ) -> Self {
        Self::on(loopback(), serve)
    }

    /// Like `start`, but accepts connections on `listener`.
    pub(crate) fn on(
        listener: TcpListener,
        serve: impl Fn(&TcpStream, &Sender<T>) -> Option<()> + Send + Sync + 'static,
    ) -> Self {
        let (record, received) = mpsc::channel();
        let serve = Arc::new(serve);

        let thread_listener = listener.try_clone().unwrap();
        let accept = move || {
            for stream in thread_listener.incoming().map_while(Result::ok) {
                let serve = Arc::clone(&serve);
                let record = record.clone();
                Builder::new().spawn(move || serve(&stream, &record)).unwrap();
            }
        };
        Builder::new().name("stub server".to_owned()).spawn(accept).unwrap();

        let address = listener.local_addr().unwrap().to_string();
        Self { address, listener, received: Mutex::new(received) }
    }

    /// Returns the requests recorded since the last call.
    pub(crate) fn all(&self) -> Vec<T> {
        self.received.lock().unwrap().try_iter().collect()
    }

    /// Asserts that exactly one request was recorded since the last call, and returns it.
    #[track_caller]
    pub(crate) fn only(&self) -> T {
        let mut all = self.all();
        assert_eq!(all.len(), 1);
        all.remove(0)
    }

    /// Returns `text` with `URL` replaced by the HTTP URL of this server.
    pub(crate) fn at(&self, text: &str) -> String {
        text.replace("URL", &format!("http://{}", self.address))
    }
}

impl<T> Drop for StubServer<T> {
    fn drop(&mut self) {
        // Shutting down the listener makes `accept` fail, which ends the accepting thread.
        rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both).unwrap();
    }
}

fn loopback() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

/// An HTTP request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The request line and the headers.
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Request {
    /// Reads one request from `stream`. Returns `None` if the client disconnects before the request
    /// is complete.
    pub(crate) fn read(stream: impl Read) -> Option<Self> {
        let mut reader = BufReader::new(stream);
        let mut request = Self { head: String::new(), body: String::new() };
        while !request.head.ends_with("\r\n\r\n") {
            let count = reader.read_line(&mut request.head).ok()?;
            if count == 0 {
                return None;
            }
        }

        let mut body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut body).ok()?;
        request.body = String::from_utf8(body).unwrap();
        Some(request)
    }

    /// Returns the method and the path from the request line, such as `POST /hook`.
    pub(crate) fn line(&self) -> &str {
        self.head.split(" HTTP/").next().unwrap()
    }

    /// Returns the value of the header `name`, or an empty string if the request has no such
    /// header.
    pub(crate) fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(own, _)| own.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }

    /// Asserts that the body has the JSON content type, and parses it.
    pub(crate) fn json(&self) -> Value {
        assert_eq!(self.header("content-type"), "application/json");
        serde_json::from_str(&self.body).unwrap()
    }

    /// Returns the string at the JSON Pointer `pointer` in the body, or an empty string if there is
    /// none.
    pub(crate) fn text(&self, pointer: &str) -> String {
        self.json().pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    /// Returns the percent-decoded value of the field `name` in a URL-encoded form body.
    pub(crate) fn field(&self, name: &str) -> String {
        assert_eq!(self.header("content-type"), "application/x-www-form-urlencoded");
        let value = self.body.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));

        // Every part but the first begins with the two hexadecimal digits of an escape.
        let mut parts = value.unwrap_or_default().split('%');
        let mut bytes = Vec::from(parts.next().unwrap());
        for part in parts {
            bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
            bytes.extend(part[2..].bytes());
        }
        String::from_utf8(bytes).unwrap()
    }
}

/// Formats an HTTP response. Each line of `headers` must end with CRLF.
pub(crate) fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} Status\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}
