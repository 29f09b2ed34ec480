//! A TLS session over one non-blocking socket, which sends and receives frames.
//!
//! This file has the TLS handshake and the basic I/O. The client selects one of several protocols
//! by ALPN, and the child modules implement them:
//!
//! - `member`: *hellos*, in which two members describe themselves, and then election messages;
//! - `patches`: the transfer of cluster.yaml between members, as a patch;
//! - `requests`: join requests, roll calls, cluster queries, and monitoring requests;
//! - `remote_operator`: remote administration.
//!
//! Data passes through three layers: the socket, rustls, and `Frames`. The methods that move it
//! are:
//!
//! | | without blocking | blocking until a deadline |
//! |---|---|---|
//! | from the socket to rustls | `read_some` | `fill` |
//! | from rustls to the socket | `write_some` | `flush` |
//! | a frame from the other side | `buffered_message` | `receive`, `receive_only` |
//! | a frame to the other side | `write_frame` | `send`, `write_frame_by` |
//!
//! Every iteration of a loop in this module reads, writes or waits, so a peer that disconnects at a
//! bad moment cannot make the loop spin (H04). All deadlines are absolute, so a peer cannot keep a
//! session alive by sending one byte at a time (H02).

mod member;
pub(crate) mod patches;
mod remote_operator;
mod requests;

use std::fmt;
use std::io::{self, IoSlice, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::message::Message;
use quorate_system::connect::in_words;
use quorate_system::poll::{Deadline, Interest, wait};
use quorate_wire::codec::{self, WireError};
use quorate_wire::delta::DeltaBase;
use quorate_wire::frame::{self, Class, Frame, FrameError, Frames};
use quorate_wire::hello::HelloError;
use quorate_wire::proof::{EXPORT_LABEL, SessionNumber};
use rustls::pki_types::CertificateDer;
use rustls::server::{Accepted, AcceptedAlert, Acceptor};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};

pub(crate) use self::member::Received;
use crate::document_parser::DocumentParser;
use crate::tls;
use crate::tls::Listening;

/// The time limit for the TLS handshake and the exchange of hellos together (H01, H02).
pub const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// The time limit for transferring one frame, from its first byte to its last (H15, H25).
pub(crate) const FRAME_LIMIT: Duration = Duration::from_secs(5);
/// The maximum number of bytes that rustls buffers for sending, in addition to the current frame.
const BUFFER_MAX: usize = 32 << 10;

/// Why a session ended.
#[derive(Debug)]
pub enum SessionError {
    /// A socket operation failed, for example because the connection was reset.
    Socket(io::Error),
    /// The other side closed the connection.
    Closed,
    /// TLS failed.
    Tls(rustls::Error),
    /// An operation timed out. The string names the operation, such as "the handshake".
    Late(&'static str),
    /// The data is not a valid frame.
    Frame(FrameError),
    /// The other side sent a frame of a class that is not allowed at this point.
    Unexpected(Class),
    /// The other side's hello was rejected.
    Hello(HelloError),
    /// The frame is not a valid message.
    Message(WireError),
}

impl SessionError {
    /// Returns whether the other side proved its own key, and then rejected ours.
    pub(crate) fn is_refusal_of_our_key(&self) -> bool {
        matches!(self, Self::Tls(error) if tls::is_refusal_of_our_key(error))
    }

    /// Returns whether the other side presented a key other than the expected one.
    pub fn is_wrong_key(&self) -> bool {
        matches!(self, Self::Tls(rustls::Error::InvalidCertificate(_)))
    }
}

impl fmt::Display for SessionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(error) => f.write_str(&in_words(error)),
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

/// A TLS session. Dropping it closes the socket, unless another reference to the socket exists.
///
/// Only `socket`, `tls` and `frames` matter to every protocol. The other fields belong to sessions
/// between members.
pub struct Session {
    socket: Arc<TcpStream>,
    tls: Connection,
    /// Reassembles frames from the decrypted bytes.
    frames: Frames,
    /// Whether the other side supports a newer protocol version than this release. If so, unknown
    /// messages are ignored rather than treated as errors.
    is_newer: bool,
    /// The write count that this node last sent to the other side.
    ///
    /// The *write count* is the number of times that a node has written its state to disk. Peers
    /// remember it, so that they can detect a disk that was rolled back.
    sent_progress: u64,
    /// How many times the other side has written its state to disk. The other side sends this count
    /// just ahead of a message. `buffered_message` stores it, and `take_progress` removes it when
    /// that message is handled. It is `None` at all other times.
    progress: Option<u64>,
    /// The last periodic message that was received. `Delta` frames are decoded relative to it.
    delta_base: DeltaBase,
    /// The `Findings` frame that was sent last.
    sent_findings: Option<OutgoingFrame>,
    /// The state for transferring the cluster configuration as patches.
    patches: patches::Patches,
    /// Parses large cluster configurations in the background.
    parser: DocumentParser,
}

impl Session {
    /// Creates the client side of a session. The socket options must already be set.
    pub fn calling(
        socket: Arc<TcpStream>,
        config: Arc<ClientConfig>,
    ) -> Result<Self, SessionError> {
        let tls = ClientConnection::new(config, tls::server_name()).map_err(SessionError::Tls)?;
        Ok(Self::new(socket, tls.into()))
    }

    /// Waits for the client's TLS `ClientHello`, and creates the server side of a session. The
    /// socket options must already be set.
    pub fn called(
        socket: Arc<TcpStream>,
        listening: &Listening,
        deadline: Deadline,
    ) -> Result<Self, SessionError> {
        let tls = choose_config(&socket, listening, deadline)?;
        let mut session = Self::new(socket, tls.into());
        // More data may have arrived together with the `ClientHello`.
        session.process_packets()?;
        Ok(session)
    }

    fn new(socket: Arc<TcpStream>, mut tls: Connection) -> Self {
        tls.set_buffer_limit(Some(BUFFER_MAX));
        let frames = Frames::default();
        Self {
            socket,
            tls,
            frames,
            is_newer: false,
            sent_progress: 0,
            progress: None,
            delta_base: DeltaBase::default(),
            parser: DocumentParser::default(),
            sent_findings: None,
            patches: patches::Patches::default(),
        }
    }

    /// Completes the TLS handshake, in which both sides prove their keys. Returns the other side's
    /// certificate.
    pub fn handshake(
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

    /// Returns the socket, so that the caller can poll it or shut it down from another thread.
    pub(crate) fn socket(&self) -> Arc<TcpStream> {
        Arc::clone(&self.socket)
    }

    /// Returns a secret number that only the two ends of this session know. It is derived from the
    /// TLS session keys.
    pub fn number(&self) -> Result<SessionNumber, SessionError> {
        let number = SessionNumber::default();
        self.tls.export_keying_material(number, EXPORT_LABEL, None).map_err(SessionError::Tls)
    }

    /// Reads all available data without blocking. Returns an error if the other side has sent a
    /// frame or closed the session.
    pub fn check_silent(&mut self) -> Result<(), SessionError> {
        self.reject_frames()?;
        while self.read_some()? {
            self.reject_frames()?;
        }
        Ok(())
    }

    /// Returns an error if a complete frame is buffered.
    fn reject_frames(&mut self) -> Result<(), SessionError> {
        match self.frames.read(&mut self.tls.reader())? {
            Some(frame) => Err(SessionError::Unexpected(frame.class)),
            None => Ok(()),
        }
    }

    /// Waits until `deadline` without reading. Returns true early if the connection ends.
    pub(crate) fn wait_for_close(&self, deadline: Deadline) -> io::Result<bool> {
        wait(&*self.socket, Interest::Ending, deadline)
    }

    pub(crate) fn has_close_notify(&mut self) -> bool {
        self.tls.process_new_packets().is_ok_and(|state| state.peer_has_closed())
    }

    /// Sends a TLS `close_notify` alert without blocking, and shuts the socket down for writing.
    pub(crate) fn send_close_notify(&mut self) {
        self.tls.send_close_notify();
        self.write_alert();
    }

    /// Receives the next frame. The frame must start to arrive before `start_by`, and must be
    /// complete by `complete_by`. The default for `complete_by` is `FRAME_LIMIT` after the first
    /// byte.
    fn receive(
        &mut self,
        start_by: Deadline,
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
                (start_by, "the next frame")
            };
            self.flush(deadline, what)?;
            self.fill(deadline, what)?;
        }
    }

    /// Receives the next frame, which must be of class `class` and must be complete by `deadline`.
    fn receive_only(&mut self, class: Class, deadline: Deadline) -> Result<Frame, SessionError> {
        loop {
            if let Some(frame) = self.frames.read(&mut self.tls.reader())? {
                return if frame.class == class { Ok(frame) } else { unexpected(frame.class) };
            }

            // Reject a frame of the wrong class as soon as its header has arrived.
            if let Some(other) = self.frames.announced().filter(|other| *other != class) {
                return unexpected(other);
            }

            self.flush(deadline, "the request")?;
            self.fill(deadline, "the request")?;
        }
    }

    /// Sends one frame, and blocks until the socket has accepted all of it.
    fn send(
        &mut self,
        class: Class,
        payload: &[u8],
        deadline: Deadline,
    ) -> Result<(), SessionError> {
        let header = frame::header(class, payload)?;
        let mut slices = [IoSlice::new(&header), IoSlice::new(payload)];
        let mut rest = &mut slices[..];

        // rustls buffers only `BUFFER_MAX` bytes, so a large frame takes several rounds.
        while !rest.is_empty() {
            let taken = self.tls.writer().write_vectored(rest)?;
            IoSlice::advance_slices(&mut rest, taken);
            self.flush(deadline, "sending")?;
        }
        Ok(())
    }

    /// Writes all pending TLS data by `deadline`. `what` names the operation in a timeout error.
    fn flush(&mut self, deadline: Deadline, what: &'static str) -> Result<(), SessionError> {
        while !self.write_some()? {
            let is_writable = wait(&*self.socket, Interest::Writing, deadline)?;
            if !is_writable {
                return Err(SessionError::Late(what));
            }
        }
        Ok(())
    }

    /// Writes as much pending TLS data as the socket accepts without blocking. Returns true if no
    /// data is left.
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

    /// Waits until at least one byte has been read from the socket, and passes the data to rustls.
    fn fill(&mut self, deadline: Deadline, what: &'static str) -> Result<(), SessionError> {
        loop {
            if deadline.has_passed() {
                return Err(SessionError::Late(what));
            }
            let is_readable = wait(&*self.socket, Interest::Reading, deadline)?;
            if is_readable && self.read_some()? {
                return Ok(());
            }
        }
    }

    /// Reads once from the socket without blocking, and passes the data to rustls. Returns false if
    /// no data was available.
    pub(crate) fn read_some(&mut self) -> Result<bool, SessionError> {
        match self.tls.read_tls(&mut &*self.socket) {
            Ok(0) => return Err(SessionError::Closed),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        self.process_packets()?;
        Ok(true)
    }

    /// Makes rustls process the data that has been read. On a TLS error, sends the alert to the
    /// other side.
    fn process_packets(&mut self) -> Result<(), SessionError> {
        match self.tls.process_new_packets() {
            // If the peer closes the connection during the handshake, fail at once. If it closes
            // later, frames may still be buffered, so the close is reported only after they have
            // been read.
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

    /// Makes one attempt to write the pending TLS alert, and shuts the socket down for writing.
    fn write_alert(&mut self) {
        // Ignore errors. Even without the alert, the other side notices that the connection is
        // closed.
        let _ = self.tls.write_tls(&mut &*self.socket);
        let _ = self.socket.shutdown(Shutdown::Write);
    }

    /// Returns whether a frame has been received only in part. In that case the frame timeout
    /// applies.
    pub(crate) fn is_inside_frame(&self) -> bool {
        self.frames.is_inside()
    }

    /// Returns whether rustls has data that the socket has not accepted yet.
    pub(crate) fn has_to_write(&self) -> bool {
        self.tls.wants_write()
    }

    /// Writes as much of `partial_write` as the socket accepts without blocking. Returns true once
    /// the whole frame is written.
    pub(crate) fn write_frame(
        &mut self,
        partial_write: &mut PartialWrite,
    ) -> Result<bool, SessionError> {
        // Pass more of the frame to rustls each time that the socket has accepted all earlier data.
        while self.write_some()? {
            let rest = partial_write.unwritten();
            if rest.is_empty() {
                partial_write.outgoing_frame = None;
                return Ok(true);
            }
            partial_write.offset += self.tls.writer().write(rest)?;
        }
        Ok(false)
    }

    /// Writes the rest of `partial_write`, and blocks until that is done or `deadline` passes.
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
}

fn unexpected(class: Class) -> Result<Frame, SessionError> {
    Err(SessionError::Unexpected(class))
}

/// Reads the client's `ClientHello`, and creates a TLS connection with the server configuration for
/// the protocol that the client requests.
fn choose_config(
    socket: &TcpStream,
    listening: &Listening,
    deadline: Deadline,
) -> Result<ServerConnection, SessionError> {
    let accepted = read_client_hello(socket, deadline)?;
    let config = listening.answering(&accepted.client_hello());
    accepted.into_connection(config).map_err(|refused| refuse(socket, refused))
}

/// Reads from a new connection until the client's `ClientHello` is complete.
pub fn read_client_hello(socket: &TcpStream, deadline: Deadline) -> Result<Accepted, SessionError> {
    let mut acceptor = Acceptor::default();
    loop {
        if let Some(accepted) = acceptor.accept().map_err(|refused| refuse(socket, refused))? {
            return Ok(accepted);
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
    }
}

/// Sends the alert of a handshake that rustls has rejected, and returns the error.
fn refuse(socket: &TcpStream, (error, mut alert): (rustls::Error, AcceptedAlert)) -> SessionError {
    // Errors are ignored, because the client notices the closed connection even without the alert.
    let _ = alert.write(&mut &*socket);
    let _ = socket.shutdown(Shutdown::Write);
    SessionError::Tls(error)
}

/// An encoded message, which can be sent to many peers.
pub(crate) type OutgoingFrame = Arc<[u8]>;

/// Encodes `message` as a frame. If the message is too large, logs an error and returns `None`,
/// because the receiver would close the session on such a frame.
pub(crate) fn outgoing_frame(message: &Message) -> Option<OutgoingFrame> {
    let class = if codec::carries_document(message) { Class::Document } else { Class::Message };
    frame_of(class, &codec::encode(message))
}

/// Adds a frame header to `payload`. Logs an error and returns `None` if the payload exceeds the
/// size limit of `class`.
pub(crate) fn frame_of(class: Class, payload: &[u8]) -> Option<OutgoingFrame> {
    match frame::header(class, payload) {
        Ok(header) => Some([&header[..], payload].concat().into()),
        Err(error) => {
            log::error!("a message was not sent: {error}");
            None
        }
    }
}

/// A frame that is being written, and the progress of the write.
#[derive(Debug, Default)]
pub(crate) struct PartialWrite {
    /// The frame, or `None` if there is nothing to write. `write_frame` clears it when the socket
    /// has accepted the whole frame.
    outgoing_frame: Option<OutgoingFrame>,
    /// The number of bytes of the frame that have been passed to rustls. The socket may not have
    /// accepted all of them yet.
    offset: usize,
}

impl PartialWrite {
    /// Creates a write of `outgoing_frame` of which nothing has been written yet.
    pub(crate) fn whole(outgoing_frame: OutgoingFrame) -> Self {
        Self { outgoing_frame: Some(outgoing_frame), offset: 0 }
    }

    fn unwritten(&self) -> &[u8] {
        self.outgoing_frame.as_deref().map_or(&[], |outgoing_frame| &outgoing_frame[self.offset..])
    }
}
