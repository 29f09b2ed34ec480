//! A stub web site for tests of the monitoring commands. It is both a check target that can fail
//! and a receiver of alert messages.

use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use crate::support::stub_server::{Request, StubServer, response};

/// An HTTP server that answers GET with 200, or with 503 after `fail`. It records POST requests,
/// except those to `/refuse`, which it rejects with 403.
pub(crate) struct StubSite {
    pub(crate) address: String,
    state: Arc<State>,
    _server: StubServer,
}

#[derive(Default)]
struct State {
    is_down: AtomicBool,
    /// The head and body of each recorded POST request.
    posted: Mutex<Vec<String>>,
}

impl StubSite {
    pub(crate) fn start() -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    pub(crate) fn on(listener: TcpListener) -> Self {
        let state = Arc::<State>::default();
        let shared = Arc::clone(&state);
        let server = StubServer::http_on(listener, move |request| shared.answer(request));
        Self { address: server.address.clone(), state, _server: server }
    }

    /// Makes the site answer GET requests with 503, until `recover` is called.
    pub(crate) fn fail(&self) {
        self.state.is_down.store(true, SeqCst);
    }

    pub(crate) fn recover(&self) {
        self.state.is_down.store(false, SeqCst);
    }

    /// Returns how many recorded POST requests contain all of `words`.
    pub(crate) fn received(&self, words: &[&str]) -> usize {
        let posted = self.state.posted.lock().unwrap();
        posted.iter().filter(|text| words.iter().all(|word| text.contains(word))).count()
    }
}

impl State {
    fn answer(&self, request: &Request) -> String {
        if request.line().starts_with("POST /refuse") {
            response(403, "", "no")
        } else if request.line().starts_with("POST") {
            self.posted.lock().unwrap().push(format!("{}{}", request.head, request.body));
            // The body imitates the reply of a notification service.
            response(200, "", r#"{"id":"1","event":"message"}"#)
        } else if self.is_down.load(SeqCst) {
            // The body ends with a terminal escape sequence, as untrusted text might.
            response(503, "", "database is not reachable\n\x1b[2J")
        } else {
            response(200, "", "ok")
        }
    }
}
