//! The event loop of an HTTP service, which serves all of the service's listening addresses.
//!
//! One thread reads the requests of all clients, and answers those that need no waiting. Every
//! other request is passed to a worker thread of its own.
//!
//! Slow clients must never keep a load balancer's probe from being answered (H48, H56). A client
//! therefore gets no thread until its request is complete. If there are too many connections, the
//! loop finds the source address that has the most, and closes its oldest connection.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_network::handshake_limit::HandshakeSlots;
use quorate_network::listen_sockets::ListenSockets;
use quorate_network::socket::canonical;
use quorate_system::clock::{self, pause};
use quorate_system::epoll::{Epoll, Wants};
use quorate_system::log_throttle::LogThrottle;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::spawn;
use quorate_wire::http::{self, HttpError, HttpRequest, HttpResponse, Method};
use rustix::process::{Resource, getrlimit};
use rustls::{ServerConfig, ServerConnection};

use crate::http::sockets::{
    GOODBYE_BYTES_MAX, GOODBYE_LIMIT, Outgoing, close_gracefully, read_body, write_all,
};
use crate::http::stream::ClientStream;

/// The time limit for one connection, including the request, the response and the close.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of connections in the event loop, not counting those on worker threads. The
/// effective limit is at most a quarter of the process's file descriptor limit.
const CLIENTS_MAX: u64 = 512;
/// The maximum number of worker threads for one source address. It is half of the total, so that
/// one client cannot lock the others out.
const WORKERS_PER_SOURCE_MAX: usize = 32;
/// The maximum number of connections that are accepted from one socket before the existing clients
/// are served again.
const ACCEPTED_AT_ONCE: usize = 32;
/// The pause after a failed accept.
const BACKOFF: Duration = Duration::from_millis(100);
/// The epoll token of all listening sockets. Clients get the tokens that follow it.
const LISTENER: u64 = 0;
/// The epoll token of the waker.
const WAKER: u64 = u64::MAX;

/// Produces the responses to HTTP requests.
pub trait Handler: Send + Sync + 'static {
    /// Returns the response if it can be produced without blocking. This runs on the event loop's
    /// thread.
    fn answer_at_once(&self, request: &HttpRequest<'_>, source: IpAddr) -> Option<HttpResponse>;

    /// Returns the response for the client at `source`. This runs on a worker thread, and may
    /// block.
    ///
    /// For a job's report (a *beat*), `body` may be only an excerpt of a long body.
    fn answer(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> HttpResponse;
}

/// The kind of service that the listening sockets provide.
pub enum Service {
    /// Answers HTTP requests.
    Answer(Arc<dyn Handler>),
    /// Sends one line to every client that connects, regardless of what the client sends.
    Announce(Box<dyn Fn() -> String + Send>),
}

/// The listening sockets of one service, and their connected clients.
pub struct EventLoop {
    sockets: ListenSockets,
    /// The name of the worker threads.
    name: &'static str,
    /// A description of the service for the log.
    what: &'static str,
    service: Service,
    tls: Option<Arc<ServerConfig>>,
    epoll: Epoll,
    /// The maximum number of entries in `clients`.
    clients_max: usize,
    /// The connected clients, by epoll token. A lower token means an older connection.
    clients: BTreeMap<u64, Client>,
    /// The epoll token of the most recent client.
    last_token: u64,
    /// Limits the number of worker threads.
    slots: Arc<HandshakeSlots>,
    log_throttle: LogThrottle<IpAddr>,
}

/// A connection that the event loop serves.
struct Client {
    stream: ClientStream,
    source: IpAddr,
    /// The time at which the connection times out. `add_client` sets it for the stages `Reading`
    /// and `Writing` together, and `send_response` sets it anew for `Closing`.
    until: Deadline,
    stage: Stage,
}

/// The state of a connection. A connection passes through these stages in order.
enum Stage {
    /// The request is being read. Holds the bytes that have arrived so far.
    Reading(Vec<u8>),
    /// The response is being sent.
    Writing(Outgoing),
    /// The response has been sent, and further input is discarded until the client closes the
    /// connection. The value is how many more bytes may be discarded.
    Closing(usize),
}

/// The result of reading from a client.
enum ReadOutcome {
    /// The client has to send more data.
    Pending,
    /// The connection is to be closed. Either the client has closed its side, or it has kept
    /// sending after the response, beyond the limit on discarded input.
    Close,
    /// The request head is complete, and has this length in bytes.
    Request(usize),
    /// An invalid request.
    Invalid(HttpError),
}

impl EventLoop {
    /// Creates an event loop for `sockets`. `name` is the name of the worker threads, and `what`
    /// describes the service in the log.
    ///
    /// # Errors
    /// Fails if the system has no file descriptor left.
    pub fn new(
        sockets: ListenSockets,
        name: &'static str,
        what: &'static str,
        service: Service,
    ) -> io::Result<Self> {
        let epoll = Epoll::new()?;
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let clients_max = usize::try_from(CLIENTS_MAX.min(files / 4)).unwrap_or(usize::MAX);

        let event_loop = Self {
            sockets,
            name,
            what,
            service,
            tls: None,
            epoll,
            clients_max,
            clients: BTreeMap::default(),
            last_token: LISTENER,
            slots: Arc::new(HandshakeSlots::of(WORKERS_PER_SOURCE_MAX)),
            log_throttle: LogThrottle::about_strangers(),
        };
        event_loop.listen()?;
        Ok(event_loop)
    }

    /// Makes the loop serve clients over TLS, if `tls` is set.
    pub fn with_tls(self, tls: Option<Arc<ServerConfig>>) -> Self {
        Self { tls, ..self }
    }

    /// Registers all open listening sockets with epoll.
    fn listen(&self) -> io::Result<()> {
        for listener in self.sockets.listeners() {
            // Remove any earlier registration first, because a socket cannot be added twice.
            self.epoll.forget(listener);
            self.epoll.add(listener, LISTENER, Wants::READING)?;
        }

        if self.sockets.is_open() {
            log::info!("{} at {}", self.what, self.sockets);
        }
        Ok(())
    }

    /// Runs the loop. Never returns.
    pub(super) fn run(mut self) {
        loop {
            self.step();
        }
    }

    /// Runs the loop until `is_wanted` returns false. That function is called at the start,
    /// whenever `waker` is woken, and whenever the listening sockets change.
    pub fn run_while(
        mut self,
        waker: &Waker,
        is_wanted: &dyn Fn(&ListenSockets) -> bool,
    ) -> io::Result<()> {
        self.epoll.add(waker, WAKER, Wants::READING)?;
        while is_wanted(&self.sockets) {
            let mut should_ask_again = false;
            while !should_ask_again {
                should_ask_again = self.step();
            }
            waker.clear_wakeups();
        }
        Ok(())
    }

    /// Waits for socket events once, and handles them. Returns whether the waker was woken or the
    /// listening sockets have changed.
    fn step(&mut self) -> bool {
        // Wait for events, but only until the next client timeout or check of the sockets.
        let deadlines = self.clients.values().map(|client| client.until);
        let deadline = deadlines.chain(self.sockets.next_check()).min();
        let ready_tokens = match self.epoll.wait(deadline) {
            Ok(tokens) => tokens,
            Err(error) => {
                self.back_off(&error);
                Vec::new()
            }
        };

        // A ready token stands for the listening sockets, for a client, or for the waker. The
        // waker's token matches no client, so `on_ready` ignores it.
        for token in &ready_tokens {
            if *token == LISTENER { self.accept() } else { self.on_ready(*token) }
        }
        self.close_overdue();

        // Listen on any configured address that has become available.
        let have_sockets_changed = self.sockets.check();
        if have_sockets_changed && let Err(error) = self.listen() {
            self.back_off(&error);
        }

        have_sockets_changed || ready_tokens.contains(&WAKER)
    }

    /// Accepts the pending connections on all listening sockets.
    fn accept(&mut self) {
        let mut accepted = Vec::new();
        let mut failure = None;
        for listener in self.sockets.listeners() {
            for _ in 0..ACCEPTED_AT_ONCE {
                match listener.accept() {
                    Ok((socket, address)) => accepted.push((socket, canonical(address))),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => {
                        failure = Some(error);
                        break;
                    }
                }
            }
        }

        for (socket, address) in accepted {
            if let Err(error) = self.add_client(socket, address.ip()) {
                log::debug!("{}: dropped {address}: {error}", self.name);
            }
        }

        if let Some(error) = failure {
            self.back_off(&error);
        }
    }

    /// Adds a new connection to the loop. If the loop is full, closes another connection first.
    fn add_client(&mut self, socket: TcpStream, source: IpAddr) -> io::Result<()> {
        if self.clients.len() >= self.clients_max {
            self.evict();
        }

        socket.set_nonblocking(true)?;
        self.last_token += 1;
        self.epoll.add(&socket, self.last_token, Wants::READING)?;

        // Reserve part of the time limit for closing the connection gracefully.
        let until = Deadline::after(CONNECTION_TIMEOUT - GOODBYE_LIMIT);
        let stage = Stage::Reading(Vec::new());
        let tls = match &self.tls {
            Some(config) => {
                Some(ServerConnection::new(Arc::clone(config)).map_err(io::Error::other)?)
            }
            None => None,
        };
        let stream = ClientStream::new(socket, tls);
        self.clients.insert(self.last_token, Client { stream, source, until, stage });

        // A `Service::Announce`, such as the HAProxy agent, sends one line at once, without waiting
        // for a request. The line is not HTTP, but `Outgoing` expects a head and a body, so pass
        // the line as the head.
        if let Service::Announce(line) = &self.service {
            let line = line();
            self.respond(self.last_token, Outgoing::new((line, "".into())));
        }
        Ok(())
    }

    /// Closes the oldest connection of the source address that has the most connections.
    fn evict(&mut self) {
        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::default();
        for client in self.clients.values() {
            *counts.entry(client.source).or_default() += 1;
        }

        let busiest_source =
            counts.iter().max_by_key(|(_, count)| **count).map(|(source, _)| *source);
        let oldest = self.clients.iter().find(|(_, client)| Some(client.source) == busiest_source);
        if let Some(token) = oldest.map(|(token, _)| *token) {
            self.clients.remove(&token);
        }
    }

    /// Handles an epoll event for the client `token`.
    fn on_ready(&mut self, token: u64) {
        // The connection may have been closed since epoll reported it.
        let Some(client) = self.clients.get_mut(&token) else { return };
        if matches!(client.stage, Stage::Writing(_)) {
            return self.send(token);
        }

        match client.read_and_update_epoll(&self.epoll, token) {
            Ok(ReadOutcome::Pending) => {}
            Ok(ReadOutcome::Close) | Err(_) => drop(self.clients.remove(&token)),
            Ok(ReadOutcome::Invalid(refusal)) => {
                self.respond(token, encoded(&refusal.answer(), None))
            }
            Ok(ReadOutcome::Request(head_len)) => self.serve(token, head_len),
        }
    }

    /// Answers a client whose request head is complete, or passes the client to a worker thread.
    /// `head_len` is the length of the head in bytes.
    fn serve(&mut self, token: u64, head_len: usize) {
        let Some(client) = self.clients.get(&token) else { return };
        let Service::Answer(handler) = &self.service else { return };
        let Stage::Reading(bytes) = &client.stage else { return };

        // The answer is `None` if producing it may block.
        let answer = match http::request(&bytes[..head_len]) {
            Ok(request) => {
                let answer = handler.answer_at_once(&request, client.source);
                answer.map(|answer| encoded(&answer, Some(request.method)))
            }
            Err(refusal) => Some(encoded(&refusal.answer(), None)),
        };

        match answer {
            Some(answer) => self.respond(token, answer),
            None => self.pass_to_worker(token, head_len),
        }
    }

    /// Starts sending `answer` to a client. The connection is closed afterwards.
    fn respond(&mut self, token: u64, answer: Outgoing) {
        let Some(client) = self.clients.get_mut(&token) else { return };
        client.stage = Stage::Writing(answer);
        self.send(token);
    }

    /// Sends as much of a client's response as its socket accepts. Once all is sent, starts closing
    /// the connection.
    fn send(&mut self, token: u64) {
        let Some(client) = self.clients.get_mut(&token) else { return };
        if client.send_response(&self.epoll, token).is_err() {
            self.clients.remove(&token);
        }
    }

    /// Passes a client to a new worker thread, or responds with 503 if the limit on threads is
    /// reached.
    fn pass_to_worker(&mut self, token: u64, head_len: usize) {
        // Take the connection out of the event loop.
        let Some(Client { mut stream, source, stage: Stage::Reading(bytes), .. }) =
            self.clients.remove(&token)
        else {
            return;
        };
        let Service::Answer(handler) = &self.service else { return };
        self.epoll.forget(&*stream.socket);

        let handler = Arc::clone(handler);
        let name = self.name;
        let Some(slot) = self.slots.admit(source, &stream.socket) else {
            return refuse_client(&mut stream);
        };

        let spawned = spawn(name, move || {
            let (head, rest) = bytes.split_at(head_len);
            if let Err(error) = serve_request(&mut stream, source, head, rest, &*handler) {
                log::debug!("{name}: dropped {source}: {error}");
            }
            // Release the worker's slot only after the request is done.
            drop(slot);
        });
        if let Err(error) = spawned {
            self.log_failure(&error);
        }
    }

    /// Closes the connections that have timed out. A client that has sent part of a request gets an
    /// error response first.
    fn close_overdue(&mut self) {
        let now = Deadline::now();
        let overdue = self.clients.iter().filter(|(_, client)| client.until <= now);
        let overdue_tokens: Vec<u64> = overdue.map(|(token, _)| *token).collect();

        for token in overdue_tokens {
            match self.clients.get(&token).map(|client| &client.stage) {
                Some(Stage::Reading(bytes)) if !bytes.is_empty() => {
                    self.respond(token, encoded(&HttpError::TooSlow.answer(), None));
                }
                Some(Stage::Reading(_) | Stage::Writing(_) | Stage::Closing(_)) | None => {
                    self.clients.remove(&token);
                }
            }
        }
    }

    /// Logs `error`, closes one connection and sleeps briefly. The usual cause is a lack of file
    /// descriptors, and closing a connection frees one.
    fn back_off(&mut self, error: &io::Error) {
        self.log_failure(error);
        self.evict();
        pause(BACKOFF);
    }

    /// Logs a failure to accept a connection. The message is rate-limited.
    fn log_failure(&self, error: &io::Error) {
        // The log throttle is keyed by client address. A failed accept has no client address, so
        // use 0.0.0.0 as the key.
        if let Some(suppressed) = self.log_throttle.admit(IpAddr::from([0; 4])) {
            let name = self.name;
            log::warn!(
                "{name} cannot accept a connection: {error}; {suppressed} similar failures suppressed"
            );
        }
    }
}

impl Client {
    /// Reads what the client has sent, and updates the events that epoll reports for `token`.
    fn read_and_update_epoll(&mut self, epoll: &Epoll, token: u64) -> io::Result<ReadOutcome> {
        let had_unsent = self.stream.has_unsent();
        let outcome = self.read()?;

        // A TLS handshake continues only after its pending records are sent. While there are any,
        // also wait for the socket to become writable.
        let wants = Wants { reading: true, writing: self.stream.has_unsent() };
        if wants.writing != had_unsent {
            epoll.change(&*self.stream.socket, token, wants)?;
        }
        Ok(outcome)
    }

    /// Sends as much of the response as the socket accepts. Once all is sent, moves on to
    /// `Stage::Closing`.
    fn send_response(&mut self, epoll: &Epoll, token: u64) -> io::Result<()> {
        let Stage::Writing(answer) = &mut self.stage else { return Ok(()) };
        let is_complete = answer.send(&mut self.stream)?;

        let socket = &*self.stream.socket;
        if !is_complete {
            return epoll.change(socket, token, Wants::WRITING);
        }

        self.stage = Stage::Closing(GOODBYE_BYTES_MAX);
        self.until = Deadline::after(GOODBYE_LIMIT);
        socket.shutdown(Shutdown::Write)?;
        epoll.change(socket, token, Wants::READING)
    }

    /// Reads the data that the client has sent, without blocking.
    fn read(&mut self) -> io::Result<ReadOutcome> {
        if self.stream.lacks_tls() {
            return Ok(ReadOutcome::Invalid(HttpError::NoTls));
        }

        let mut buffer = [0; 1024];
        loop {
            // Limit the size of the read. A request head may total `HEAD_BYTES_MAX`, and a closing
            // connection may send `bytes_left` more bytes. If no room is left, the read returns
            // zero bytes, which is treated as if the client had closed the connection.
            let room = match &self.stage {
                Stage::Reading(bytes) => (http::HEAD_BYTES_MAX - bytes.len()).min(buffer.len()),
                Stage::Writing(_) => return Ok(ReadOutcome::Pending),
                Stage::Closing(bytes_left) => buffer.len().min(*bytes_left),
            };

            // Input after the response is only discarded, so it bypasses TLS.
            let read = match &self.stage {
                Stage::Reading(_) | Stage::Writing(_) => self.stream.read(&mut buffer[..room]),
                Stage::Closing(_) => (&*self.stream.socket).read(&mut buffer[..room]),
            };

            let count = match read {
                Ok(0) => return Ok(ReadOutcome::Close),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(ReadOutcome::Pending);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };

            match &mut self.stage {
                Stage::Reading(bytes) => {
                    let previous_len = bytes.len();
                    bytes.extend_from_slice(&buffer[..count]);
                    match http::head_end(bytes, previous_len) {
                        Ok(None) => {}
                        Ok(Some(end)) => return Ok(ReadOutcome::Request(end)),
                        Err(refusal) => return Ok(ReadOutcome::Invalid(refusal)),
                    }
                }
                Stage::Writing(_) => {}
                Stage::Closing(bytes_left) => *bytes_left -= count,
            }
        }
    }
}

/// Encodes `answer` for sending, with the current date. `method` is the request's method, if the
/// request could be parsed.
fn encoded(answer: &HttpResponse, method: Option<Method>) -> Outgoing {
    Outgoing::new(answer.parts(method, &clock::http_date()))
}

/// Answers one request on a worker thread, and closes the connection. `head` is the request head,
/// and `body_start` is the part of the body that has already been read.
fn serve_request(
    stream: &mut ClientStream,
    source: IpAddr,
    head: &[u8],
    body_start: &[u8],
    handler: &dyn Handler,
) -> io::Result<()> {
    let answer = match http::request(head) {
        Ok(request) => {
            let body =
                read_body(stream, Deadline::after(CONNECTION_TIMEOUT), &request, body_start)?;
            encoded(&handler.answer(&request, source, &body), Some(request.method))
        }
        Err(refusal) => encoded(&refusal.answer(), None),
    };

    let deadline = Deadline::after(CONNECTION_TIMEOUT);
    write_all(stream, deadline, answer)?;
    close_gracefully(&stream.socket, deadline)
}

/// Sends a 503 response to a client for which no worker thread is available. This does not wait for
/// the socket to become writable.
fn refuse_client(stream: &mut ClientStream) {
    let headers = "Retry-After: 1\r\n".to_owned();
    let answer = HttpResponse {
        status: 503,
        lines: headers,
        ..HttpResponse::text("too many connections\n")
    };
    // Ignore errors: if the socket cannot take such a short response, the client is gone.
    encoded(&answer, None).send(stream).ok();
}
