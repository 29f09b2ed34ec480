//! The event loop of one service, at all its addresses: reads the requests of all clients on one
//! thread, and answers there whatever needs no waiting. All other requests get a thread.
//!
//! A load balancer's probe is answered however many others are connected. A client costs one
//! descriptor and no thread until its request is complete. When there are too many, the oldest
//! connection of the address with the most connections is closed (H48, H56).

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::http::{self, HttpError, HttpRequest, HttpResponse, Method};
use quorate_system::clock::{self, pause};
use quorate_system::epoll::{Epoll, Wants};
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::spawn;
use rustix::process::{Resource, getrlimit};
use rustls::{ServerConfig, ServerConnection};

use crate::http::sockets::{
    GOODBYE_BYTES_MAX, GOODBYE_LIMIT, Outgoing, close_gracefully, read_body, write_all,
};
use crate::http::stream::ClientStream;
use crate::network::handshake_limit::HandshakeSlots;
use crate::network::listen_sockets::ListenSockets;
use crate::network::socket::canonical;
use crate::rate_limit::LogThrottle;

/// The longest time for one connection: request, answer and close.
const CALL_LIMIT: Duration = Duration::from_secs(5);
/// The most clients that are connected and have no thread; never more than a quarter of the files
/// that this process may open.
const CALLERS_MAX: u64 = 512;
/// The most threads for one address: half of all, so that one program cannot keep others out.
const SOURCE_MAX: usize = 32;
/// How many connections are accepted before the existing ones are served again.
const ACCEPTED_AT_ONCE: usize = 32;
/// The pause after a failed accept.
const BACKOFF: Duration = Duration::from_millis(100);
/// The number of all listening sockets; clients have the numbers after it.
const LISTENER: u64 = 0;
/// The number of the waker.
const WAKER: u64 = u64::MAX;

/// Answers requests.
pub trait Handler: Send + Sync + 'static {
    /// The answer, if it is available without waiting.
    fn answer_at_once(&self, request: &HttpRequest<'_>, source: IpAddr) -> Option<HttpResponse>;

    /// The answer to a client at `source`, however long it takes. Of a beat, `body` is the end.
    fn answer(&self, request: &HttpRequest<'_>, source: IpAddr, body: &[u8]) -> HttpResponse;
}

/// What the socket serves.
pub enum Service {
    /// Answers to requests.
    Answer(Arc<dyn Handler>),
    /// One line for every client, whatever it sends.
    Announce(Box<dyn Fn() -> String + Send>),
}

/// The listening sockets and their clients.
pub struct EventLoop {
    sockets: ListenSockets,
    name: &'static str,
    /// The service, for the log.
    what: &'static str,
    service: Service,
    tls: Option<Arc<ServerConfig>>,
    epoll: Epoll,
    callers_max: usize,
    callers: BTreeMap<u64, Caller>,
    /// The last number that was assigned.
    newest: u64,
    slots: Arc<HandshakeSlots>,
    lines: LogThrottle<IpAddr>,
}

struct Caller {
    stream: ClientStream,
    source: IpAddr,
    until: Deadline,
    stage: Stage,
}

/// The state of a connection.
enum Stage {
    /// This part of the request has been read.
    Asking(Vec<u8>),
    /// The socket has not yet taken all of the answer.
    Answering(Outgoing),
    /// The answer is sent; this many more bytes are read and discarded until the client closes.
    Leaving(usize),
}

/// The result of reading.
enum ReadOutcome {
    /// No more data yet.
    Nothing,
    /// The client closed the connection, or sent enough after its answer.
    End,
    /// A complete request head of this length.
    Request(usize),
    /// An invalid request.
    Invalid(HttpError),
}

impl EventLoop {
    /// Serves all clients of `sockets`; `name` is the name of the threads, and `what` describes the
    /// service in the log.
    ///
    /// # Errors
    /// The system has no file descriptor left.
    pub fn new(
        sockets: ListenSockets,
        name: &'static str,
        what: &'static str,
        service: Service,
    ) -> io::Result<Self> {
        let epoll = Epoll::new()?;
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let callers_max = usize::try_from(CALLERS_MAX.min(files / 4)).unwrap_or(usize::MAX);
        let callers = Self {
            sockets,
            name,
            what,
            service,
            tls: None,
            epoll,
            callers_max,
            callers: BTreeMap::default(),
            newest: LISTENER,
            slots: Arc::new(HandshakeSlots::of(SOURCE_MAX)),
            lines: LogThrottle::about_strangers(),
        };
        callers.listen()?;
        Ok(callers)
    }

    /// The same for clients that speak TLS, if there is a configuration.
    pub fn with_tls(self, tls: Option<Arc<ServerConfig>>) -> Self {
        Self { tls, ..self }
    }

    /// Waits for clients at all open sockets.
    fn listen(&self) -> io::Result<()> {
        for listener in self.sockets.listeners() {
            self.epoll.forget(listener);
            self.epoll.add(listener, LISTENER, Wants::READING)?;
        }
        if self.sockets.is_open() {
            log::info!("{} at {}", self.what, self.sockets);
        }
        Ok(())
    }

    /// Runs the loop; never returns.
    pub(super) fn run(mut self) {
        loop {
            self.step();
        }
    }

    /// Runs the loop while it `is_wanted`. That is asked at the start, when `waker` was set, and
    /// when the listening sockets have changed.
    pub fn run_while(
        mut self,
        waker: &Waker,
        is_wanted: &dyn Fn(&ListenSockets) -> bool,
    ) -> io::Result<()> {
        self.epoll.add(waker, WAKER, Wants::READING)?;
        while is_wanted(&self.sockets) {
            while !self.step() {}
            waker.clear_wakeups();
        }
        Ok(())
    }

    /// Waits once, and serves what is ready. Returns whether the waker is set or the listening
    /// sockets have changed.
    fn step(&mut self) -> bool {
        let next = self.callers.values().map(|caller| caller.until);
        let ready = self.epoll.wait(next.chain(self.sockets.next_check()).min());
        let ready = ready.inspect_err(|error| self.back_off(error)).unwrap_or_default();
        for number in &ready {
            if *number == LISTENER { self.accept() } else { self.on_ready(*number) }
        }
        self.close_overdue();
        let has_changed = self.sockets.check();
        if has_changed && let Err(error) = self.listen() {
            self.back_off(&error);
        }
        has_changed || ready.contains(&WAKER)
    }

    /// Accepts those who wait at any address.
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
            if let Err(error) = self.take_in(socket, address.ip()) {
                log::debug!("{}: dropped {address}: {error}", self.name);
            }
        }
        if let Some(error) = failure {
            self.back_off(&error);
        }
    }

    fn take_in(&mut self, socket: TcpStream, source: IpAddr) -> io::Result<()> {
        if self.callers.len() >= self.callers_max {
            self.evict();
        }
        socket.set_nonblocking(true)?;
        self.newest += 1;
        self.epoll.add(&socket, self.newest, Wants::READING)?;
        let until = Deadline::after(CALL_LIMIT - GOODBYE_LIMIT);
        let stage = Stage::Asking(Vec::new());
        let tls =
            self.tls.clone().map(ServerConnection::new).transpose().map_err(io::Error::other)?;
        let stream = ClientStream::new(socket, tls);
        self.callers.insert(self.newest, Caller { stream, source, until, stage });
        if let Service::Announce(line) = &self.service {
            let line = line();
            self.respond(self.newest, Outgoing::new((line, "".into())));
        }
        Ok(())
    }

    /// Closes the oldest connection of the address that has the most.
    fn evict(&mut self) {
        let mut crowds: BTreeMap<IpAddr, usize> = BTreeMap::default();
        for caller in self.callers.values() {
            *crowds.entry(caller.source).or_default() += 1;
        }
        let largest = crowds.iter().max_by_key(|(_, count)| **count).map(|(source, _)| *source);
        let oldest = self.callers.iter().find(|(_, caller)| Some(caller.source) == largest);
        if let Some(number) = oldest.map(|(number, _)| *number) {
            self.callers.remove(&number);
        }
    }

    fn on_ready(&mut self, number: u64) {
        // It may have been closed since it became ready.
        let Some(caller) = self.callers.get_mut(&number) else { return };
        if matches!(caller.stage, Stage::Answering(_)) {
            return self.send(number);
        }
        let was_blocked = caller.stream.has_unsent();
        let outcome = caller.read().and_then(|outcome| {
            // A handshake goes on when its records are sent.
            let wants = Wants { reading: true, writing: caller.stream.has_unsent() };
            if wants.writing != was_blocked {
                self.epoll.change(&*caller.stream.socket, number, wants)?;
            }
            Ok(outcome)
        });
        match outcome {
            Ok(ReadOutcome::Nothing) => {}
            Ok(ReadOutcome::End) | Err(_) => drop(self.callers.remove(&number)),
            Ok(ReadOutcome::Invalid(refusal)) => {
                self.respond(number, encoded(&refusal.answer(), None))
            }
            Ok(ReadOutcome::Request(end)) => self.serve(number, end),
        }
    }

    /// Answers the complete request, or passes it to a thread.
    fn serve(&mut self, number: u64, end: usize) {
        let Some(caller) = self.callers.get(&number) else { return };
        let Service::Answer(handler) = &self.service else { return };
        let Stage::Asking(bytes) = &caller.stage else { return };
        let answer = match http::request(&bytes[..end]) {
            Ok(request) => {
                let answer = handler.answer_at_once(&request, caller.source);
                answer.map(|answer| encoded(&answer, Some(request.method)))
            }
            Err(refusal) => Some(encoded(&refusal.answer(), None)),
        };
        match answer {
            Some(answer) => self.respond(number, answer),
            None => self.hand_over(number, end),
        }
    }

    /// Starts to send the last data to a client.
    fn respond(&mut self, number: u64, answer: Outgoing) {
        let Some(caller) = self.callers.get_mut(&number) else { return };
        caller.stage = Stage::Answering(answer);
        self.send(number);
    }

    /// Sends as much of its answer as the socket of a client takes.
    fn send(&mut self, number: u64) {
        let Some(Caller { stream, stage, until, .. }) = self.callers.get_mut(&number) else {
            return;
        };
        let Stage::Answering(answer) = stage else { return };
        let sent = answer.send(stream).and_then(|is_complete| {
            let socket = &*stream.socket;
            if !is_complete {
                return self.epoll.change(socket, number, Wants::WRITING);
            }
            (*stage, *until) = (Stage::Leaving(GOODBYE_BYTES_MAX), Deadline::after(GOODBYE_LIMIT));
            socket.shutdown(Shutdown::Write)?;
            self.epoll.change(socket, number, Wants::READING)
        });
        if sent.is_err() {
            self.callers.remove(&number);
        }
    }

    /// Passes a client to a thread, if one is available.
    fn hand_over(&mut self, number: u64, end: usize) {
        let Some(Caller { mut stream, source, stage: Stage::Asking(bytes), .. }) =
            self.callers.remove(&number)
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
            let (head, rest) = bytes.split_at(end);
            if let Err(error) = serve_request(&mut stream, source, head, rest, &*handler) {
                log::debug!("{name}: dropped {source}: {error}");
            }
            drop(slot);
        });
        if let Err(error) = spawned {
            self.log_failure(&error);
        }
    }

    fn close_overdue(&mut self) {
        let now = Deadline::now();
        let late = self.callers.iter().filter(|(_, caller)| caller.until <= now);
        for number in late.map(|(number, _)| *number).collect::<Vec<_>>() {
            match self.callers.get(&number).map(|caller| &caller.stage) {
                Some(Stage::Asking(bytes)) if !bytes.is_empty() => {
                    self.respond(number, encoded(&HttpError::TooSlow.answer(), None));
                }
                Some(Stage::Asking(_) | Stage::Answering(_) | Stage::Leaving(_)) | None => {
                    self.callers.remove(&number);
                }
            }
        }
    }

    /// Pauses after a failure, mostly for lack of file descriptors: a client that leaves frees one.
    fn back_off(&mut self, error: &io::Error) {
        self.log_failure(error);
        self.evict();
        pause(BACKOFF);
    }

    /// Logs one line for many failures.
    fn log_failure(&self, error: &io::Error) {
        if let Some(suppressed) = self.lines.admit(IpAddr::from([0; 4])) {
            let name = self.name;
            log::warn!(
                "{name} cannot accept a connection: {error}; {suppressed} similar failures suppressed"
            );
        }
    }
}

impl Caller {
    /// Reads the available data.
    fn read(&mut self) -> io::Result<ReadOutcome> {
        if self.stream.lacks_tls() {
            return Ok(ReadOutcome::Invalid(HttpError::NoTls));
        }
        let mut buffer = [0; 1024];
        loop {
            let room = match &self.stage {
                Stage::Asking(bytes) => (http::HEAD_BYTES_MAX - bytes.len()).min(buffer.len()),
                Stage::Answering(_) => return Ok(ReadOutcome::Nothing),
                Stage::Leaving(rest) => buffer.len().min(*rest),
            };
            let read = match &self.stage {
                Stage::Asking(_) | Stage::Answering(_) => self.stream.read(&mut buffer[..room]),
                Stage::Leaving(_) => (&*self.stream.socket).read(&mut buffer[..room]),
            };
            let count = match read {
                Ok(0) => return Ok(ReadOutcome::End),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(ReadOutcome::Nothing);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            match &mut self.stage {
                Stage::Asking(bytes) => {
                    let known = bytes.len();
                    bytes.extend_from_slice(&buffer[..count]);
                    match http::head_end(bytes, known) {
                        Ok(None) => {}
                        Ok(Some(end)) => return Ok(ReadOutcome::Request(end)),
                        Err(refusal) => return Ok(ReadOutcome::Invalid(refusal)),
                    }
                }
                Stage::Answering(_) => {}
                Stage::Leaving(rest) => *rest -= count,
            }
        }
    }
}

/// The answer to a request with that method, as of now.
fn encoded(answer: &HttpResponse, method: Option<Method>) -> Outgoing {
    Outgoing::new(answer.parts(method, &clock::http_date()))
}

/// Answers the request in `head`, however long that takes, and closes the connection. `rest` has
/// been read after the head.
fn serve_request(
    stream: &mut ClientStream,
    source: IpAddr,
    head: &[u8],
    rest: &[u8],
    handler: &dyn Handler,
) -> io::Result<()> {
    let answer = match http::request(head) {
        Ok(request) => {
            let body = read_body(stream, Deadline::after(CALL_LIMIT), &request, rest)?;
            encoded(&handler.answer(&request, source, &body), Some(request.method))
        }
        Err(refusal) => encoded(&refusal.answer(), None),
    };
    let deadline = Deadline::after(CALL_LIMIT);
    write_all(stream, deadline, answer)?;
    close_gracefully(&stream.socket, deadline)
}

/// Sends a refusal, if the socket accepts it at once: a refused client is not waited for.
fn refuse_client(stream: &mut ClientStream) {
    let lines = "Retry-After: 1\r\n".to_owned();
    let answer =
        HttpResponse { status: 503, lines, ..HttpResponse::text("too many connections\n") };
    // A client that cannot accept one line is gone.
    encoded(&answer, None).send(stream).ok();
}
