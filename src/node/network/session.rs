//! A TLS session over one socket, driven by its own thread under absolute deadlines. Every loop
//! reads, writes or waits. A peer that closes at a bad moment therefore ends the session instead of
//! making it spin (H04), and a peer that sends single bytes runs into a deadline (H02).

pub(crate) mod patches;

use std::fmt;
use std::io::{self, IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::callback::Ticket;
use quorate_config::wire::cluster_query::{self, ClusterAnswer, ClusterQuery};
use quorate_config::wire::codec::{self, ConfigParser, WireError};
use quorate_config::wire::delta::DeltaBase;
use quorate_config::wire::findings::SelfReport;
use quorate_config::wire::frame::{self, Class, Frame, FrameError, Frames};
use quorate_config::wire::hello::{Hello, HelloError};
use quorate_config::wire::join::{self, JoinAnswer, JoinRequest};
use quorate_config::wire::operator::{self, Greeting};
use quorate_config::wire::patch::Holdings;
use quorate_config::wire::peer_link;
use quorate_config::wire::proof::{EXPORT_LABEL, SessionNumber};
use quorate_protocol::message::Message;
use quorate_protocol::types::NodeId;
use quorate_system::poll::{Deadline, Interest, wait, wait_for_either};
use quorate_system::thread::lock;
use rustix::net::sockopt;
use rustls::pki_types::CertificateDer;
use rustls::server::Acceptor;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};

use crate::network::document_parser::{DocumentParser, QuickConfig};
use crate::network::state::NetworkState;
use crate::network::tls::Listening;
use crate::network::{socket, tls};

/// From the first byte to the end of both hellos (H01, H02).
pub(crate) const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// From a frame's first byte to its last (H15, H25).
pub(crate) const FRAME_LIMIT: Duration = Duration::from_secs(5);
/// Bytes that may wait for a socket, beyond the current frame.
const BUFFER_MAX: usize = 32 << 10;
/// More requests for callbacks than a correct peer sends between two reads.
const TICKETS_MAX: usize = 512;

/// How often an idle operator session checks that it is still allowed.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The time between keepalive probes on an idle connection.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// The connection ends if data or probes are not acknowledged for this long (tcp(7)).
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The most bytes that are relayed at once.
const CHUNK: usize = 4 << 10;

/// Why a session ended.
#[derive(Debug)]
pub enum SessionError {
    /// The socket failed, or one side closed it.
    Socket(io::Error),
    /// The other side closed it.
    Closed,
    /// TLS failed.
    Tls(rustls::Error),
    /// A deadline passed before this was done.
    Late(&'static str),
    /// The data is not a valid frame.
    Frame(FrameError),
    /// A frame of this class is not permitted here.
    Unexpected(Class),
    /// The hello was not accepted.
    Hello(HelloError),
    /// The frame is not a valid message.
    Message(WireError),
}

impl fmt::Display for SessionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(error) => f.write_str(&socket::in_words(error)),
            Self::Closed => f.write_str("closed by the other side"),
            Self::Tls(error) => f.write_str(&tls::in_words(error)),
            Self::Late(what) => write!(f, "{what} took too long"),
            Self::Frame(error) => error.fmt(f),
            Self::Unexpected(class) => write!(f, "unexpected {class:?} frame"),
            Self::Hello(error) => error.fmt(f),
            Self::Message(error) => write!(f, "it sent {error}"),
        }
    }
}

impl From<io::Error> for SessionError {
    fn from(error: io::Error) -> Self {
        Self::Socket(error)
    }
}

impl From<FrameError> for SessionError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Ended => Self::Closed,
            FrameError::Io(error) => Self::Socket(error),
            FrameError::CutShort
            | FrameError::UnknownClass(_)
            | FrameError::Empty
            | FrameError::TooLong { .. } => Self::Frame(error),
        }
    }
}

/// The content of a frame.
pub(crate) enum Received {
    Message(Box<Message>),
    /// An encoded message whose document is for [`Session::parse_apart`].
    Unparsed(Vec<u8>),
    /// A message of this kind from a later release; it counts as lost.
    Unknown(String),
    /// The document that the other side has.
    Holdings(Holdings),
    /// The findings of the other side about itself.
    Findings(Box<SelfReport>),
    /// A part of a patch that is not complete yet.
    Part,
}

/// A session. Dropping it closes the socket, unless something else holds it too.
pub struct Session {
    socket: Arc<TcpStream>,
    tls: Connection,
    frames: Frames,
    /// Whether the other side knows a version of the protocol that this release does not.
    is_newer: bool,
    /// The last number of our writes that was sent; none if the other side does not accept it.
    told: Option<u64>,
    /// The number of its writes that the other side sent since the last message.
    progress: Option<u64>,
    /// The last periodic message that was received.
    delta_base: DeltaBase,
    takes_deltas: bool,
    takes_findings: bool,
    /// The findings that were sent last.
    told_findings: Option<OutgoingFrame>,
    /// None if the other side does not accept patches.
    patches: Option<patches::Patches>,
    parser: DocumentParser,
}

/// An encoded message, which can be sent to many peers.
pub(crate) type OutgoingFrame = Arc<[u8]>;

/// The frame of `message`. A message that is too large is dropped and logged, since its receiver
/// would end the session.
pub(crate) fn outgoing_frame(message: &Message) -> Option<OutgoingFrame> {
    let class = if codec::carries_document(message) { Class::Document } else { Class::Message };
    frame_of(class, &codec::encode(message))
}

/// The same for a message that is already encoded.
pub(crate) fn frame_of(class: Class, payload: &[u8]) -> Option<OutgoingFrame> {
    match frame::header(class, payload) {
        Ok(header) => Some([&header[..], payload].concat().into()),
        Err(error) => {
            log::error!("a message was not sent: {error}");
            None
        }
    }
}

/// The part of a frame that is not yet written.
#[derive(Debug, Default)]
pub(crate) struct PartialWrite {
    outgoing_frame: Option<OutgoingFrame>,
    at: usize,
}

impl PartialWrite {
    /// The complete frame.
    pub(crate) fn whole(outgoing_frame: OutgoingFrame) -> Self {
        Self { outgoing_frame: Some(outgoing_frame), at: 0 }
    }

    fn unwritten(&self) -> &[u8] {
        self.outgoing_frame.as_deref().map_or(&[], |outgoing_frame| &outgoing_frame[self.at..])
    }
}

/// The reply to a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    Answer(ClusterAnswer),
    /// A hello: the other side's release knows no such queries, and took the caller for a member.
    Greeting,
}

impl SessionError {
    /// Whether the other side proved its key and refused ours.
    pub(crate) fn is_refusal_of_our_key(&self) -> bool {
        matches!(self, Self::Tls(error) if tls::is_refusal_of_our_key(error))
    }

    /// Whether the other side presented a key other than the expected one.
    pub(crate) fn is_wrong_key(&self) -> bool {
        matches!(self, Self::Tls(rustls::Error::InvalidCertificate(_)))
    }
}

impl Session {
    // ---- handshake and blocking I/O -----------------------------------------------------------

    /// The side that connected. The socket already has its options.
    pub(crate) fn calling(
        socket: Arc<TcpStream>,
        config: Arc<ClientConfig>,
    ) -> Result<Self, SessionError> {
        let tls = ClientConnection::new(config, tls::server_name()).map_err(SessionError::Tls)?;
        Ok(Self::over(socket, tls.into()))
    }

    /// The side that accepted, once the caller's first message has arrived. The socket already has
    /// its options.
    pub(crate) fn called(
        socket: Arc<TcpStream>,
        listening: &Listening,
        deadline: Deadline,
    ) -> Result<Self, SessionError> {
        let tls = choose_config(&socket, listening, deadline)?;
        let mut session = Self::over(socket, tls.into());
        // More data may have arrived with it.
        session.digest()?;
        Ok(session)
    }

    fn over(socket: Arc<TcpStream>, mut tls: Connection) -> Self {
        tls.set_buffer_limit(Some(BUFFER_MAX));
        let frames = Frames::default();
        Self {
            socket,
            tls,
            frames,
            is_newer: false,
            told: None,
            progress: None,
            delta_base: DeltaBase::default(),
            parser: DocumentParser::default(),
            takes_deltas: false,
            takes_findings: false,
            told_findings: None,
            patches: None,
        }
    }

    /// Both sides prove their keys. Returns the other side's certificate.
    pub(crate) fn handshake(
        &mut self,
        deadline: Deadline,
    ) -> Result<CertificateDer<'static>, SessionError> {
        const WHAT: &str = "the handshake";
        while self.tls.is_handshaking() {
            self.flush(deadline, WHAT)?;
            if self.tls.is_handshaking() {
                self.fill(deadline, WHAT)?;
            }
        }
        self.flush(deadline, WHAT)?;
        let certificates = self.tls.peer_certificates().unwrap_or_default();
        let leaf = certificates.first().cloned();
        leaf.ok_or(SessionError::Tls(rustls::Error::NoCertificatesPresented))
    }

    /// The caller's hellos: receives the other's, which proves trust in our key, then sends ours.
    pub(crate) fn exchange_hellos_as_caller(
        &mut self,
        ours: &Hello,
        proved: &NodeId,
        deadline: Deadline,
    ) -> Result<Hello, SessionError> {
        let theirs = self.read_hello(ours, proved, deadline)?;
        self.send(Class::Hello, &ours.encode(), deadline)?;
        Ok(theirs)
    }

    /// The accepting side's part of the hellos: it sends first.
    pub(crate) fn exchange_hellos_as_acceptor(
        &mut self,
        ours: &Hello,
        proved: &NodeId,
        deadline: Deadline,
    ) -> Result<Hello, SessionError> {
        self.send(Class::Hello, &ours.encode(), deadline)?;
        self.read_hello(ours, proved, deadline)
    }

    fn read_hello(
        &mut self,
        ours: &Hello,
        proved: &NodeId,
        deadline: Deadline,
    ) -> Result<Hello, SessionError> {
        let frame = self.receive(deadline, Some(deadline))?;
        if frame.class != Class::Hello {
            return Err(SessionError::Unexpected(frame.class));
        }
        let theirs = Hello::decode(&frame.payload).map_err(SessionError::Hello)?;
        theirs.fits(ours, proved).map_err(SessionError::Hello)?;
        (self.is_newer, self.takes_deltas) = (theirs.is_newer(), theirs.deltas);
        self.takes_findings = theirs.findings;
        self.patches = theirs.patches.then(patches::Patches::default);
        self.told = theirs.hears_progress.then_some(ours.sequence);
        Ok(theirs)
    }

    /// The socket, for code that ends the session from outside.
    pub(crate) fn socket(&self) -> Arc<TcpStream> {
        Arc::clone(&self.socket)
    }

    /// Whether the caller wants to join, and both sides support it.
    pub(crate) fn is_for_joining(&self) -> bool {
        self.tls.alpn_protocol() == Some(join::PROTOCOL)
    }

    /// A number that only the two ends of this session know.
    pub(crate) fn number(&self) -> Result<SessionNumber, SessionError> {
        let number = SessionNumber::default();
        self.tls.export_keying_material(number, EXPORT_LABEL, None).map_err(SessionError::Tls)
    }

    /// Receives the request of a caller that wants to join. Any other frame ends the session before
    /// it is read in full.
    pub(crate) fn read_request(&mut self, deadline: Deadline) -> Result<JoinRequest, SessionError> {
        let frame = self.receive_only(Class::Join, deadline)?;
        JoinRequest::decode(&frame.payload).map_err(SessionError::Message)
    }

    /// Sends a join request, and receives the answer.
    pub(crate) fn ask_to_join(
        &mut self,
        request: &JoinRequest,
        deadline: Deadline,
        parse_config: ConfigParser<'_>,
    ) -> Result<JoinAnswer, SessionError> {
        self.send(Class::Join, &request.encode(), deadline)?;
        let frame = self.receive_only(Class::Welcome, deadline)?;
        JoinAnswer::decode(&frame.payload, parse_config).map_err(SessionError::Message)
    }

    /// Answers a caller that wants to join.
    pub(crate) fn answer_request(&mut self, answer: &JoinAnswer) -> Result<(), SessionError> {
        self.send(Class::Welcome, &answer.encode(), Deadline::after(FRAME_LIMIT))
    }

    /// The next frame, complete by `deadline`, if it is of that class.
    fn receive_only(&mut self, class: Class, deadline: Deadline) -> Result<Frame, SessionError> {
        loop {
            if let Some(frame) = self.frames.read(&mut self.tls.reader())? {
                return if frame.class == class { Ok(frame) } else { unexpected(frame.class) };
            }
            if let Some(other) = self.frames.announced().filter(|other| *other != class) {
                return unexpected(other);
            }
            self.flush(deadline, "the request")?;
            self.fill(deadline, "the request")?;
        }
    }

    /// Whether the other side accepts `Delta` frames.
    pub(crate) fn takes_deltas(&self) -> bool {
        self.takes_deltas
    }

    /// Reads everything that is there. Any frame but a request for a callback ends the session.
    pub(crate) fn receive_tickets(&mut self) -> Result<Vec<Ticket>, SessionError> {
        let mut tickets = Vec::new();
        loop {
            while let Some(Frame { class, payload }) = self.frames.read(&mut self.tls.reader())? {
                if class != Class::Callback || tickets.len() >= TICKETS_MAX {
                    return Err(SessionError::Unexpected(class));
                }
                let ticket = payload.try_into().map_err(|_| SessionError::Unexpected(class))?;
                tickets.push(Ticket(ticket));
            }
            if !self.take_some()? {
                return Ok(tickets);
            }
        }
    }

    /// Queues a request for a callback.
    pub(crate) fn queue_ticket(&mut self, ticket: Ticket) -> Result<(), SessionError> {
        let header = frame::header(Class::Callback, &ticket.0)?;
        Ok(self.tls.writer().write_all(&[&header[..], &ticket.0].concat())?)
    }

    /// Reads everything that is there; a frame in it ends the session.
    pub fn check_silent(&mut self) -> Result<(), SessionError> {
        self.reject_frames()?;
        while self.take_some()? {
            self.reject_frames()?;
        }
        Ok(())
    }

    /// Any received frame ends the session.
    fn reject_frames(&mut self) -> Result<(), SessionError> {
        match self.frames.read(&mut self.tls.reader())? {
            Some(frame) => Err(SessionError::Unexpected(frame.class)),
            None => Ok(()),
        }
    }

    /// Waits until `deadline` without reading; true if the socket ended meanwhile.
    pub(crate) fn pause(&self, deadline: Deadline) -> io::Result<bool> {
        wait(&*self.socket, Interest::Ending, deadline)
    }

    /// Announces the end of the stream, as far as the socket accepts data.
    pub(crate) fn send_close_notify(&mut self) {
        self.tls.send_close_notify();
        self.write_alert();
    }

    /// The next frame. It must begin before `idle` and be complete in time: `FRAME_LIMIT` after its
    /// first byte if no other deadline is given.
    fn receive(
        &mut self,
        idle: Deadline,
        mut complete_by: Option<Deadline>,
    ) -> Result<Frame, SessionError> {
        loop {
            if let Some(frame) = self.frames.read(&mut self.tls.reader())? {
                return Ok(frame);
            }
            let (deadline, what) = if self.frames.is_inside() {
                let limit = *complete_by.get_or_insert_with(|| Deadline::after(FRAME_LIMIT));
                (limit, "the rest of a frame")
            } else {
                (idle, "the next frame")
            };
            self.flush(deadline, what)?;
            self.fill(deadline, what)?;
        }
    }

    fn send(
        &mut self,
        class: Class,
        payload: &[u8],
        deadline: Deadline,
    ) -> Result<(), SessionError> {
        let header = frame::header(class, payload)?;
        let mut slices = [IoSlice::new(&header), IoSlice::new(payload)];
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            let taken = self.tls.writer().write_vectored(rest)?;
            IoSlice::advance_slices(&mut rest, taken);
            self.flush(deadline, "sending")?;
        }
        Ok(())
    }

    /// Writes all pending TLS data.
    fn flush(&mut self, deadline: Deadline, what: &'static str) -> Result<(), SessionError> {
        while !self.write_some()? {
            if !wait(&*self.socket, Interest::Writing, deadline)? {
                return Err(SessionError::Late(what));
            }
        }
        Ok(())
    }

    /// Writes as much of it as the socket accepts; true once that is all.
    pub(crate) fn write_some(&mut self) -> Result<bool, SessionError> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut &*self.socket) {
                Ok(0) => return Err(SessionError::Closed),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    /// Reads at least one byte and passes it to TLS.
    fn fill(&mut self, deadline: Deadline, what: &'static str) -> Result<(), SessionError> {
        loop {
            if deadline.has_passed() {
                return Err(SessionError::Late(what));
            }
            if wait(&*self.socket, Interest::Reading, deadline)? && self.take_some()? {
                return Ok(());
            }
        }
    }

    /// Reads what is there, once; false if there is nothing.
    pub(crate) fn take_some(&mut self) -> Result<bool, SessionError> {
        match self.tls.read_tls(&mut &*self.socket) {
            Ok(0) => return Err(SessionError::Closed),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        self.digest().map(|()| true)
    }

    /// Lets TLS process what was read.
    fn digest(&mut self) -> Result<(), SessionError> {
        match self.tls.process_new_packets() {
            Ok(state) if state.peer_has_closed() && self.tls.is_handshaking() => {
                Err(SessionError::Closed)
            }
            Ok(_) => Ok(()),
            Err(error) => {
                self.write_alert();
                Err(SessionError::Tls(error))
            }
        }
    }

    /// A last write, for an alert; then no more.
    fn write_alert(&mut self) {
        // If the other side does not get the alert, it still notices the end of the stream.
        let _ = self.tls.write_tls(&mut &*self.socket);
        let _ = self.socket.shutdown(Shutdown::Write);
    }

    // ---- non-blocking steps, for a thread that keeps the deadlines itself ---------------------

    /// The next message, if it has already arrived, with its size.
    pub(crate) fn buffered_message(
        &mut self,
        shared: &NetworkState,
    ) -> Result<Option<(Received, usize)>, SessionError> {
        while let Some(frame) = self.frames.read(&mut self.tls.reader())? {
            // There is at most one progress frame before each message.
            if frame.class != Class::Progress || self.progress.is_some() {
                return self.decode_frame(&frame, shared).map(Some);
            }
            self.note_progress(&frame)?;
        }
        Ok(None)
    }

    /// Queues what the other side has to know before the next message: the record on which that
    /// message relies was on disk before it was posted.
    pub(crate) fn queue_preamble(&mut self, shared: &NetworkState) -> Result<(), SessionError> {
        self.queue_holdings(&shared.recent_documents)?;
        self.queue_findings(shared)?;
        self.queue_progress(shared.identity_checks.written())
    }

    /// Queues this node's findings, if the other side does not know them yet; true if it did. Only
    /// when everything has been written: then there is room for them.
    pub(crate) fn queue_findings(&mut self, shared: &NetworkState) -> Result<bool, SessionError> {
        if !self.takes_findings {
            return Ok(false);
        }
        let own = lock(&shared.own_findings).clone();
        let is_news = |it: &OutgoingFrame| {
            self.told_findings.as_ref().is_none_or(|told| !Arc::ptr_eq(told, it))
        };
        let Some(frame) = own.filter(is_news) else { return Ok(false) };
        self.tls.writer().write_all(self.told_findings.insert(frame))?;
        Ok(true)
    }

    /// Whether a frame has begun and is not complete; then its deadline applies.
    pub(crate) fn is_inside_frame(&self) -> bool {
        self.frames.is_inside()
    }

    /// Whether TLS has data that the socket has not accepted yet.
    pub(crate) fn has_to_write(&self) -> bool {
        self.tls.wants_write()
    }

    /// Writes as much of `partial_write` as the socket accepts; true once that is all.
    pub(crate) fn write_frame(
        &mut self,
        partial_write: &mut PartialWrite,
    ) -> Result<bool, SessionError> {
        while self.write_some()? {
            let rest = partial_write.unwritten();
            if rest.is_empty() {
                partial_write.outgoing_frame = None;
                return Ok(true);
            }
            partial_write.at += self.tls.writer().write(rest)?;
        }
        Ok(false)
    }

    /// Writes all the rest of it, by `deadline`.
    pub(crate) fn write_frame_by(
        &mut self,
        partial_write: &mut PartialWrite,
        deadline: Deadline,
    ) -> Result<(), SessionError> {
        while !self.write_frame(partial_write)? {
            self.flush(deadline, "sending")?;
        }
        Ok(())
    }

    // ---- decoding -----------------------------------------------------------------------------

    /// Delivers the message in `payload` from another thread.
    pub(crate) fn parse_apart(&mut self, payload: Vec<u8>, peer: &NodeId, shared: &NetworkState) {
        self.parser.submit(payload, peer, Arc::clone(&self.socket), shared);
    }

    /// The message in `frame`, and its size.
    fn decode_frame(
        &mut self,
        frame: &Frame,
        shared: &NetworkState,
    ) -> Result<(Received, usize), SessionError> {
        let size = frame.payload.len();
        let patched;
        let (payload, is_large) = match frame.class {
            Class::Delta => {
                let message = self.delta_base.decode(&frame.payload);
                let message = message.ok_or(SessionError::Unexpected(frame.class))?;
                return Ok((Received::Message(Box::new(message)), size));
            }
            Class::Holdings => {
                let holdings = Holdings::decode(&frame.payload);
                let holdings = holdings.ok_or(SessionError::Unexpected(frame.class))?;
                return Ok((Received::Holdings(holdings), size));
            }
            Class::Findings => {
                let report = SelfReport::decode(&frame.payload);
                let malformed =
                    |error| SessionError::Message(WireError::Malformed(codec::quoted(&error)));
                return Ok((Received::Findings(Box::new(report.map_err(malformed)?)), size));
            }
            Class::Part => {
                self.collect_part(frame.class, &frame.payload)?;
                return Ok((Received::Part, size));
            }
            Class::LastPart => {
                self.collect_part(frame.class, &frame.payload)?;
                let applied = self.apply_patch(&shared.recent_documents);
                patched = applied.map_err(SessionError::Message)?;
                (&patched, true)
            }
            Class::Message => (&frame.payload, false),
            Class::Document => (&frame.payload, true),
            Class::Hello | Class::Join | Class::Welcome | Class::Progress | Class::Callback => {
                return Err(SessionError::Unexpected(frame.class));
            }
        };
        // A small patch can cause the work of a large document, and the rate limit counts that.
        let size = payload.len();
        let is_unparsed = std::cell::Cell::new(false);
        let config_of = |body: &str| match QuickConfig::of(body, shared) {
            QuickConfig::Parsed(config) => config,
            QuickConfig::Placeholder(config) => {
                is_unparsed.set(true);
                Ok(config)
            }
        };
        match codec::decode(payload, &config_of) {
            Ok(message) if codec::carries_document(&message) == is_large => {
                self.delta_base.note(&message);
                // A patch needs only the text of its base.
                self.note_document(&message);
                if is_unparsed.get() {
                    return Ok((Received::Unparsed(payload.to_vec()), size));
                }
                Ok((Received::Message(Box::new(message)), size))
            }
            Ok(_) => Err(SessionError::Unexpected(frame.class)),
            Err(WireError::Unknown { kind, .. }) if self.is_newer => {
                Ok((Received::Unknown(kind), size))
            }
            Err(error) => Err(SessionError::Message(error)),
        }
    }

    // ---- disk progress (R54), exchanged before messages ---------------------------------------

    /// The number as text, if the other side does not know it yet; it then counts as sent.
    fn unsent_progress(&mut self, written: u64) -> Option<String> {
        if self.told.is_none_or(|told| told >= written) {
            return None;
        }
        self.told = Some(written);
        Some(written.to_string())
    }

    /// The number that the other side sent before the last message.
    pub(crate) fn take_progress(&mut self) -> Option<u64> {
        self.progress.take()
    }

    fn note_progress(&mut self, frame: &Frame) -> Result<(), SessionError> {
        let digits = std::str::from_utf8(&frame.payload).ok();
        let number = digits.and_then(|digits| digits.parse().ok());
        self.progress = Some(number.ok_or(SessionError::Unexpected(frame.class))?);
        Ok(())
    }

    /// Queues this node's number before the next message, if the other side does not know it yet.
    /// Only when everything has been written: then there is room for it.
    pub(crate) fn queue_progress(&mut self, written: u64) -> Result<(), SessionError> {
        let Some(digits) = self.unsent_progress(written) else { return Ok(()) };
        let header = frame::header(Class::Progress, digits.as_bytes())?;
        let mut writer = self.tls.writer();
        writer.write_all(&header)?;
        Ok(writer.write_all(digits.as_bytes())?)
    }

    // ---- cluster queries ----------------------------------------------------------------------

    /// Whether the caller wants to send such a query, and both sides support it.
    pub(crate) fn is_for_asking(&self) -> bool {
        self.tls.alpn_protocol() == Some(cluster_query::PROTOCOL)
    }

    /// Sends the query that `query` builds for this session, and receives the answer. An alert that
    /// refuses our key arrives only now: with TLS 1.3, our handshake ends before the other side
    /// checks the key.
    pub(crate) fn ask_for_cluster(
        &mut self,
        query: &ClusterQuery,
        deadline: Deadline,
    ) -> Result<Reply, SessionError> {
        if !self.is_for_asking() {
            let frame = self.receive(deadline, Some(deadline))?;
            let is_hello = frame.class == Class::Hello;
            return if is_hello {
                Ok(Reply::Greeting)
            } else {
                Err(SessionError::Unexpected(frame.class))
            };
        }
        self.send(Class::Join, &cluster_query::encode(query), deadline)?;
        let frame = self.receive_only(Class::Welcome, deadline)?;
        cluster_query::decode(&frame.payload).map(Reply::Answer).map_err(SessionError::Message)
    }

    /// Receives the query.
    pub(crate) fn receive_cluster_query(
        &mut self,
        deadline: Deadline,
    ) -> Result<ClusterQuery, SessionError> {
        let frame = self.receive_only(Class::Join, deadline)?;
        cluster_query::decode(&frame.payload).map_err(SessionError::Message)
    }

    /// Sends the answer.
    pub(crate) fn answer_cluster_query(
        &mut self,
        answer: &ClusterAnswer,
        deadline: Deadline,
    ) -> Result<(), SessionError> {
        self.send(Class::Welcome, &cluster_query::encode(answer), deadline)
    }

    // ---- monitoring ---------------------------------------------------------------------------

    /// Whether the caller wants such a session, and both sides support it.
    pub(crate) fn is_peer_link(&self) -> bool {
        self.tls.alpn_protocol() == Some(peer_link::PROTOCOL)
    }

    /// Sends one frame.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> Result<(), SessionError> {
        self.send(Class::Document, bytes, Deadline::after(FRAME_LIMIT))
    }

    /// Receives one frame, complete by `deadline`.
    pub fn receive_bytes(&mut self, deadline: Deadline) -> Result<Vec<u8>, SessionError> {
        self.receive_only(Class::Document, deadline).map(|frame| frame.payload)
    }

    // ---- remote operators ---------------------------------------------------------------------

    /// Whether the caller is an operator by its own account, and both sides support that.
    pub(crate) fn is_for_operator(&self) -> bool {
        self.tls.alpn_protocol() == Some(operator::PROTOCOL)
    }

    pub(crate) fn send_greeting(&mut self, greeting: Greeting) -> Result<(), SessionError> {
        self.send(Class::Welcome, &[greeting as u8], Deadline::after(FRAME_LIMIT))
    }

    pub(crate) fn receive_greeting(
        &mut self,
        deadline: Deadline,
    ) -> Result<Greeting, SessionError> {
        let frame = self.receive_only(Class::Welcome, deadline)?;
        Greeting::decode(&frame.payload).ok_or(SessionError::Unexpected(frame.class))
    }

    /// Copies in both directions until one side ends, or `is_allowed` is false.
    pub(crate) fn relay(
        &mut self,
        mut local: &UnixStream,
        is_allowed: &dyn Fn() -> bool,
    ) -> Result<(), SessionError> {
        self.enable_keepalive()?;
        let mut chunk = [0; CHUNK];
        loop {
            match self.tls.reader().read(&mut chunk) {
                Ok(0) => break,
                Ok(count) => {
                    local.write_all(&chunk[..count])?;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error.into()),
            }
            let both = [self.socket.as_fd(), local.as_fd()];
            let [from_peer, from_local] = wait_for_either(both, Deadline::after(CHECK_EVERY))?;
            if !is_allowed() {
                break;
            }
            if from_local {
                match local.read(&mut chunk)? {
                    0 => break,
                    count => self.tls.writer().write_all(&chunk[..count])?,
                }
            }
            if from_peer {
                self.take_some()?;
            }
            self.flush(Deadline::after(FRAME_LIMIT), "sending")?;
        }
        self.send_close_notify();
        Ok(())
    }

    /// A client that follows events sends nothing, and may vanish without closing its connection.
    fn enable_keepalive(&self) -> io::Result<()> {
        sockopt::set_socket_keepalive(&*self.socket, true)?;
        sockopt::set_tcp_keepidle(&*self.socket, PROBE_EVERY)?;
        sockopt::set_tcp_keepintvl(&*self.socket, PROBE_EVERY)?;
        socket::set_user_timeout(&self.socket, SILENCE_MAX)
    }
}

fn unexpected(class: Class) -> Result<Frame, SessionError> {
    Err(SessionError::Unexpected(class))
}

/// Reads until the caller's first message says what it wants, and configures TLS for that.
fn choose_config(
    socket: &TcpStream,
    listening: &Listening,
    deadline: Deadline,
) -> Result<ServerConnection, SessionError> {
    let mut acceptor = Acceptor::default();
    let (error, mut alert) = loop {
        match acceptor.accept() {
            Ok(Some(accepted)) => {
                let config = listening.answering(&accepted.client_hello());
                match accepted.into_connection(config) {
                    Ok(connection) => return Ok(connection),
                    Err(refused) => break refused,
                }
            }
            Ok(None) => {}
            Err(refused) => break refused,
        }
        if deadline.has_passed() {
            return Err(SessionError::Late("the handshake"));
        }
        match acceptor.read_tls(&mut &*socket) {
            Ok(0) => return Err(SessionError::Closed),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                wait(socket, Interest::Reading, deadline)?;
            }
            Err(error) => return Err(error.into()),
        }
    };
    // If the other side does not get the alert, it still notices the end of the stream.
    let _ = alert.write(&mut &*socket);
    let _ = socket.shutdown(Shutdown::Write);
    Err(SessionError::Tls(error))
}
