//! A TCP server for tests: it answers as the test says, and records what it receives.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread::Builder;

use serde_json::Value;

/// In place of a response: nothing, until the client leaves.
pub(crate) const SILENCE: &str = "silence";

/// Serves each connection on its own thread, and refuses new ones once it is dropped. `T` is what
/// it records.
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

    pub(crate) fn http_on<B: AsRef<[u8]>>(
        listener: TcpListener,
        answer: impl Fn(&Request) -> B + Send + Sync + 'static,
    ) -> Self {
        Self::on(listener, move |mut stream, record| {
            let request = Request::read(stream)?;
            record.send(request.clone()).ok()?;
            match answer(&request).as_ref() {
                bytes if bytes == SILENCE.as_bytes() => {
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
    /// Speaks any protocol on loopback. `serve` returns `None` if the client has left.
    pub(crate) fn start(
        serve: impl Fn(&TcpStream, &Sender<T>) -> Option<()> + Send + Sync + 'static,
    ) -> Self {
        Self::on(loopback(), serve)
    }

    pub(crate) fn on(
        listener: TcpListener,
        serve: impl Fn(&TcpStream, &Sender<T>) -> Option<()> + Send + Sync + 'static,
    ) -> Self {
        let ((record, received), serve) = (mpsc::channel(), Arc::new(serve));
        let accepting = listener.try_clone().unwrap();
        let accept = move || {
            for stream in accepting.incoming().map_while(Result::ok) {
                let (serve, record) = (Arc::clone(&serve), record.clone());
                Builder::new().spawn(move || serve(&stream, &record)).unwrap();
            }
        };
        Builder::new().name("stub server".to_owned()).spawn(accept).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        Self { address, listener, received: Mutex::new(received) }
    }

    /// What has arrived since the last call.
    pub(crate) fn all(&self) -> Vec<T> {
        self.received.lock().unwrap().try_iter().collect()
    }

    #[track_caller]
    pub(crate) fn only(&self) -> T {
        let mut all = self.all();
        assert_eq!(all.len(), 1);
        all.remove(0)
    }

    /// `text` with this server in place of `URL`.
    pub(crate) fn at(&self, text: &str) -> String {
        text.replace("URL", &format!("http://{}", self.address))
    }
}

impl<T> Drop for StubServer<T> {
    fn drop(&mut self) {
        // This ends the thread's `accept`.
        rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both).unwrap();
    }
}

fn loopback() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

/// An HTTP request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Request {
    /// `None` if the client leaves before its request is complete.
    pub(crate) fn read(stream: impl Read) -> Option<Self> {
        let mut reader = BufReader::new(stream);
        let mut request = Self { head: String::new(), body: String::new() };
        while !request.head.ends_with("\r\n\r\n") {
            reader.read_line(&mut request.head).ok().filter(|count| *count > 0)?;
        }
        let mut body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut body).ok()?;
        request.body = String::from_utf8(body).unwrap();
        Some(request)
    }

    /// The method and the path.
    pub(crate) fn line(&self) -> &str {
        self.head.split(" HTTP/").next().unwrap()
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(own, _)| own.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }

    pub(crate) fn json(&self) -> Value {
        assert_eq!(self.header("content-type"), "application/json");
        serde_json::from_str(&self.body).unwrap()
    }

    /// The text at a JSON pointer.
    pub(crate) fn text(&self, pointer: &str) -> String {
        self.json().pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    /// The value of a field of a form.
    pub(crate) fn field(&self, name: &str) -> String {
        assert_eq!(self.header("content-type"), "application/x-www-form-urlencoded");
        let value = self.body.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        let mut parts = value.unwrap_or_default().split('%');
        let mut bytes = Vec::from(parts.next().unwrap());
        for part in parts {
            bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
            bytes.extend(part[2..].bytes());
        }
        String::from_utf8(bytes).unwrap()
    }
}

/// An HTTP response. Each line of `headers` ends with CRLF.
pub(crate) fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} Status\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}
