//! A web site for the commands of monitoring: a target that can fail, and a receiver of messages.

use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use crate::support::stub_server::{Request, StubServer, response};

/// GET answers 200, or 503 during an outage. POST is recorded; to `/refuse`, it answers 403.
pub(crate) struct StubSite {
    pub(crate) address: String,
    state: Arc<State>,
    _server: StubServer,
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
        let state = Arc::<State>::default();
        let shared = Arc::clone(&state);
        let server = StubServer::http_on(listener, move |request| shared.answer(request));
        Self { address: server.address.clone(), state, _server: server }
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

impl State {
    fn answer(&self, request: &Request) -> String {
        if request.line().starts_with("POST /refuse") {
            response(403, "", "no")
        } else if request.line().starts_with("POST") {
            self.posted.lock().unwrap().push(format!("{}{}", request.head, request.body));
            response(200, "", r#"{"id":"1","event":"message"}"#)
        } else if self.is_down.load(SeqCst) {
            response(503, "", "database is not reachable\n\x1b[2J")
        } else {
            response(200, "", "ok")
        }
    }
}
