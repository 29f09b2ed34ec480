//! A web server for the commands of monitoring: a target that can fail, and a receiver of messages.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use quorate::system::thread::spawn;

use crate::support::time_scale::PATIENCE;

/// GET answers 200, or 503 during an outage. POST is recorded; to `/refuse`, it answers 403.
pub(crate) struct StubSite {
    pub(crate) address: String,
    state: Arc<State>,
    listener: TcpListener,
}

#[derive(Default)]
struct State {
    is_down: AtomicBool,
    posted: Mutex<Vec<String>>,
}

impl StubSite {
    pub(crate) fn start() -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    pub(crate) fn on(listener: TcpListener) -> Self {
        let address = listener.local_addr().unwrap().to_string();
        let site = Self { address, state: Arc::default(), listener: listener.try_clone().unwrap() };
        let state = Arc::downgrade(&site.state);
        let serve = move || {
            while let (Ok((stream, _)), Some(state)) = (listener.accept(), state.upgrade()) {
                // A daemon may be killed within a request.
                answer(&stream, &state).ok();
            }
        };
        spawn("site", serve).unwrap();
        site
    }

    pub(crate) fn fail(&self) {
        self.state.is_down.store(true, SeqCst);
    }

    pub(crate) fn recover(&self) {
        self.state.is_down.store(false, SeqCst);
    }

    /// How many recorded requests contain all of `words`.
    pub(crate) fn received(&self, words: &[&str]) -> usize {
        let posted = self.state.posted.lock().unwrap();
        posted.iter().filter(|text| words.iter().all(|word| text.contains(word))).count()
    }
}

impl Drop for StubSite {
    fn drop(&mut self) {
        self.state = Arc::default();
        // This ends the thread's `accept`.
        rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both).unwrap();
    }
}

fn answer(mut stream: &TcpStream, state: &State) -> io::Result<()> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let (mut reader, mut request) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut request)? > "\r\n".len() {}
    let head = request.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut request)?;
    let (status, body) = if request.starts_with("POST /refuse") {
        ("403 Forbidden", "no")
    } else if request.starts_with("POST") {
        state.posted.lock().unwrap().push(request);
        ("200 OK", r#"{"id":"1","event":"message"}"#)
    } else if state.is_down.load(SeqCst) {
        ("503 Service Unavailable", "database is not reachable\n\x1b[2J")
    } else {
        ("200 OK", "ok")
    };
    let length = body.len();
    stream.write_all(
        format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}").as_bytes(),
    )
}
