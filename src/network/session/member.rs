//! The protocol of a session between two members.
//!
//! The two sides first exchange *hellos*, in which each describes itself. Afterwards, election
//! messages travel only from the client to the server. The client calls `queue_preamble` before
//! each message, and the server reads with `buffered_message`.
//!
//! The server sends only *tickets*. A ticket is a callback request: it asks the client to open
//! another connection to the server.

use std::io::Write;
use std::sync::Arc;

use quorate_protocol::message::Message;
use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_wire::callback::Ticket;
use quorate_wire::codec::{self, WireError};
use quorate_wire::findings::SelfReport;
use quorate_wire::frame::{self, Class, Frame};
use quorate_wire::hello::Hello;
use quorate_wire::patch::Holdings;

use super::{Session, SessionError};
use crate::document_parser::QuickConfig;
use crate::state::NetworkState;

/// The maximum number of callback requests that are read in one batch. Each such request asks this
/// node to open a connection to the peer. A well-behaved peer never sends this many.
const TICKETS_MAX: usize = 512;

/// The decoded content of a received frame.
pub(crate) enum Received {
    Message(Box<Message>),
    /// An encoded message with a large cluster.yaml. It must be passed to
    /// [`Session::parse_in_background`], which parses it on another thread.
    Unparsed(Vec<u8>),
    /// A message that only a later release understands. The string is its kind. The message is
    /// treated as lost.
    Unknown(String),
    /// The hashes of the revision of the cluster configuration that the other side has.
    Holdings(Holdings),
    /// The problems that the other side has found in itself.
    Findings(Box<SelfReport>),
    /// One part of a patch. More parts have to arrive before the patch can be applied.
    Part,
}

impl Session {
    /// Exchanges hellos as the client, and returns the server's hello. `proved` is the server's
    /// node name, as verified by the TLS handshake.
    ///
    /// The client receives first, because the server's hello confirms that the server has accepted
    /// the client's key.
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

    /// Exchanges hellos as the server, which sends first. Returns the client's hello. `proved` is
    /// the node as which the client has authenticated in the TLS handshake.
    pub(crate) fn exchange_hellos_as_acceptor(
        &mut self,
        ours: &Hello,
        proved: &NodeId,
        deadline: Deadline,
    ) -> Result<Hello, SessionError> {
        self.send(Class::Hello, &ours.encode(), deadline)?;
        self.read_hello(ours, proved, deadline)
    }

    /// Receives the other side's hello and validates it against `ours`.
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

        self.is_newer = theirs.is_newer();
        // Our hello has already told the peer how often this node has written to disk
        // (`ours.sequence`). Remember that count, so that an update is sent only when it grows.
        self.sent_progress = ours.sequence;

        Ok(theirs)
    }

    /// Queues the updates that must precede the next message. Each is sent only if it has changed:
    ///
    /// - which revision of the cluster configuration this node has;
    /// - this node's report about its own problems;
    /// - the *write count*, the number of times that this node has written its state to disk.
    ///
    /// Peers use the write count to detect a disk that was rolled back. A vote is stored on disk
    /// before it is sent, so the count that precedes a vote already includes that write.
    pub(crate) fn queue_preamble(&mut self, shared: &NetworkState) -> Result<(), SessionError> {
        self.queue_holdings(&shared.recent_documents)?;
        self.queue_findings(shared)?;
        self.queue_progress(shared.identity_checks.written())
    }

    /// Queues this node's report about its own problems, unless the other side already has it.
    /// Returns whether a report was queued.
    ///
    /// Call this only when all earlier data has been written, so that the TLS buffer has room.
    pub(crate) fn queue_findings(&mut self, shared: &NetworkState) -> Result<bool, SessionError> {
        let Some(frame) = lock(&shared.own_findings).clone() else { return Ok(false) };
        // Skip the report if it is the one that was sent last. A changed report is always a new
        // allocation, so comparing pointers is enough.
        if self.sent_findings.as_ref().is_some_and(|sent| Arc::ptr_eq(sent, &frame)) {
            return Ok(false);
        }

        self.sent_findings = Some(Arc::clone(&frame));
        self.tls.writer().write_all(&frame)?;
        Ok(true)
    }

    /// Queues a frame that tells the peer how many times this node has written its state to disk,
    /// unless the peer already has that count.
    ///
    /// Call this only when all earlier data has been written, so that the TLS buffer has room.
    pub(crate) fn queue_progress(&mut self, written: u64) -> Result<(), SessionError> {
        if self.sent_progress >= written {
            return Ok(());
        }

        self.sent_progress = written;
        let digits = written.to_string();
        let header = frame::header(Class::Progress, digits.as_bytes())?;
        let mut writer = self.tls.writer();
        writer.write_all(&header)?;
        Ok(writer.write_all(digits.as_bytes())?)
    }

    /// Returns the next message and its size in bytes, or `None` if no complete frame is buffered.
    pub(crate) fn buffered_message(
        &mut self,
        shared: &NetworkState,
    ) -> Result<Option<(Received, usize)>, SessionError> {
        while let Some(frame) = self.frames.read(&mut self.tls.reader())? {
            // Each message may be preceded by one `Progress` frame, which says how many times the
            // peer has written to its disk. Store that number, and read on. A second such frame in
            // a row goes to `decode_frame`, which rejects it.
            let is_first_progress = frame.class == Class::Progress && self.progress.is_none();
            if !is_first_progress {
                return self.decode_frame(&frame, shared).map(Some);
            }
            self.note_progress(&frame)?;
        }
        Ok(None)
    }

    /// Reads the peer's disk write count from a progress frame, and stores it. The frame's payload
    /// is the count as a decimal number.
    fn note_progress(&mut self, frame: &Frame) -> Result<(), SessionError> {
        let digits = std::str::from_utf8(&frame.payload).ok();
        let number = digits.and_then(|digits| digits.parse().ok());
        self.progress = Some(number.ok_or(SessionError::Unexpected(frame.class))?);
        Ok(())
    }

    /// Takes the disk write count that the other side sent ahead of its last message, if it sent
    /// one. The count is used to detect a disk that was rolled back.
    pub(crate) fn take_progress(&mut self) -> Option<u64> {
        self.progress.take()
    }

    /// Decodes `frame`. Returns its content, and the size in bytes that counts towards the peer's
    /// rate limit.
    fn decode_frame(
        &mut self,
        frame: &Frame,
        shared: &NetworkState,
    ) -> Result<(Received, usize), SessionError> {
        let class = frame.class;
        let payload = &frame.payload;

        let received = match class {
            Class::Message | Class::Document => self.decode_message(class, payload, shared)?,
            Class::Delta => {
                let message = self.delta_base.decode(payload);
                Received::Message(Box::new(message.ok_or(SessionError::Unexpected(class))?))
            }
            Class::Holdings => {
                let holdings = Holdings::decode(payload);
                Received::Holdings(holdings.ok_or(SessionError::Unexpected(class))?)
            }
            Class::Findings => {
                let report = SelfReport::decode(payload);
                let malformed =
                    |error| SessionError::Message(WireError::Malformed(codec::quoted(&error)));
                Received::Findings(Box::new(report.map_err(malformed)?))
            }
            Class::Part => {
                self.collect_part(payload)?;
                Received::Part
            }
            Class::LastPart => {
                self.collect_part(payload)?;
                let applied = self.apply_patch(&shared.recent_documents);
                let patched = applied.map_err(SessionError::Message)?;

                // Charge the rate limit with the size of the patched message, not of the patch,
                // because a small patch can cause as much work as a large message.
                return Ok((self.decode_message(class, &patched, shared)?, patched.len()));
            }
            Class::Hello | Class::Join | Class::Welcome | Class::Progress | Class::Callback => {
                return Err(SessionError::Unexpected(class));
            }
        };

        Ok((received, payload.len()))
    }

    /// Decodes a complete message, which has arrived in a frame of `class`.
    ///
    /// A `Message` frame must not carry the cluster configuration. A `Document` frame and a patch
    /// must carry it.
    fn decode_message(
        &mut self,
        class: Class,
        payload: &[u8],
        shared: &NetworkState,
    ) -> Result<Received, SessionError> {
        // The decoder calls `config_of` to parse cluster.yaml. A large file is not parsed here. It
        // gets a placeholder, and the whole message is decoded again on another thread.
        let has_placeholder = std::cell::Cell::new(false);
        let config_of = |body: &str| match QuickConfig::of(body, shared) {
            QuickConfig::Parsed(config) => config,
            QuickConfig::Placeholder(config) => {
                has_placeholder.set(true);
                Ok(config)
            }
        };

        let message = match codec::decode(payload, &config_of) {
            Ok(message) => message,
            Err(WireError::Unknown { kind, .. }) if self.is_newer => {
                return Ok(Received::Unknown(kind));
            }
            Err(error) => return Err(SessionError::Message(error)),
        };
        let expects_document = class != Class::Message;
        if codec::carries_document(&message) != expects_document {
            return Err(SessionError::Unexpected(class));
        }

        // Remember this message, because the peer may encode its next one as a difference from it.
        // This works even if a cluster.yaml in the message is still unparsed, because a difference
        // needs only the text.
        self.delta_base.note(&message);
        self.note_document(&message);

        if has_placeholder.get() {
            Ok(Received::Unparsed(payload.to_vec()))
        } else {
            Ok(Received::Message(Box::new(message)))
        }
    }

    /// Parses and delivers the message in `payload` on another thread, so that a large cluster.yaml
    /// does not delay the heartbeats behind it.
    pub(crate) fn parse_in_background(
        &mut self,
        payload: Vec<u8>,
        peer: &NodeId,
        shared: &NetworkState,
    ) {
        self.parser.submit(payload, peer, Arc::clone(&self.socket), shared);
    }

    /// Queues a request for a callback.
    pub(crate) fn queue_ticket(&mut self, ticket: Ticket) -> Result<(), SessionError> {
        let header = frame::header(Class::Callback, &ticket.0)?;
        Ok(self.tls.writer().write_all(&[&header[..], &ticket.0].concat())?)
    }

    /// Reads all available data without blocking, and returns the callback requests (`Ticket`s) in
    /// it. Each asks this node to open a connection to the peer. Any other frame is an error.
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

            let has_new_data = self.read_some()?;
            if !has_new_data {
                return Ok(tickets);
            }
        }
    }
}
