//! Servers on loopback that record what they receive.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread::Builder;

use serde_json::Value;

/// In place of a response: nothing, until the client leaves.
pub(crate) const SILENCE: &str = "silence";

pub(crate) struct Mock<T> {
    pub(crate) address: String,
    received: Receiver<T>,
    is_over: Arc<AtomicBool>,
}

impl<T: Send + 'static> Mock<T> {
    /// Serves one connection after the other.
    pub(crate) fn start(
        serve: impl Fn(&TcpStream, &mpsc::Sender<T>) -> Option<()> + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let ((record, received), is_over) = (mpsc::channel(), Arc::new(AtomicBool::new(false)));
        let ends = Arc::clone(&is_over);
        let accept = move || {
            for stream in listener.incoming().take_while(|_| !ends.load(Ordering::SeqCst)) {
                serve(&stream.unwrap(), &record);
            }
        };
        Builder::new().name("mock".to_owned()).spawn(accept).unwrap();
        Self { address, received, is_over }
    }

    /// What has arrived since the last call.
    pub(crate) fn all(&self) -> Vec<T> {
        self.received.try_iter().collect()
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

impl<T> Drop for Mock<T> {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::SeqCst);
        TcpStream::connect(&self.address).ok();
    }
}

/// An HTTP request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Request {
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

/// A server that answers with the bytes that `answer` returns.
pub(crate) fn http(answer: impl Fn(&Request) -> String + Send + 'static) -> Mock<Request> {
    Mock::start(move |mut stream, record| {
        let mut reader = BufReader::new(stream);
        let mut request = Request { head: String::new(), body: String::new() };
        while !request.head.ends_with("\r\n\r\n") {
            reader.read_line(&mut request.head).ok().filter(|count| *count > 0)?;
        }
        let mut body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut body).ok()?;
        request.body = String::from_utf8(body).unwrap();
        record.send(request.clone()).ok()?;
        match answer(&request).as_str() {
            SILENCE => reader.read_to_end(&mut Vec::new()).ok().map(drop),
            bytes => stream.write_all(bytes.as_bytes()).ok(),
        }
    })
}

pub(crate) fn accepting() -> Mock<Request> {
    http(|_| response(200, "", "ok"))
}

pub(crate) fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} Status\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}
