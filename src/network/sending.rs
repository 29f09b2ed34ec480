//! Writes messages to the outgoing session with a voter.
//!
//! Each voter has a sender thread, which does all the work that may block. There is also a fast
//! path: while the sender thread is idle, any thread that posts a *small* message, one without the
//! cluster configuration, writes it directly to the non-blocking socket. This saves one thread
//! wake-up for each message.
//!
//! Two encodings save bandwidth. A periodic message is sent as a *delta* against the previous one.
//! The cluster configuration is sent as a *patch* against a revision that the peer has.

use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use quorate_protocol::durable::Document;
use quorate_protocol::message::Message;
use quorate_system::poll::{Deadline, Interest, wait_with_waker};
use quorate_system::thread::lock;
use quorate_wire::codec;
use quorate_wire::delta::DeltaBase;
use quorate_wire::frame::Class;

use crate::callback;
use crate::outbound::PeerLink;
use crate::outbox::Outbox;
use crate::session::patches::{self, Patch};
use crate::session::{FRAME_LIMIT, PartialWrite, Session, SessionError, frame_of, outgoing_frame};
use crate::state::NetworkState;

/// The writer of the open session, or `None` while disconnected. The sender thread holds the lock,
/// except while it waits or encodes a patch.
#[derive(Default)]
pub(crate) struct Sending(Mutex<Option<Writer>>);

struct Writer {
    session: Box<Session>,
    /// The last periodic message that was sent. The next one may be sent as a delta against it.
    base: DeltaBase,
    partial_write: PartialWrite,
    /// The outcome of the last write. Another thread may write directly only if this is
    /// `Ok(LastWrite::Complete)`. Otherwise the sender thread first has to finish the write or
    /// handle the error.
    last_write: Result<LastWrite, SessionError>,
}

/// Whether the socket has accepted the whole of the last frame.
enum LastWrite {
    Complete,
    Incomplete,
}

impl std::fmt::Debug for Sending {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sending")
    }
}

impl Sending {
    /// Writes `message` directly to the socket if it is small and the sender thread is idle.
    /// Otherwise queues it in `outbox`. Never blocks.
    pub(crate) fn post(&self, message: Message, outbox: &Outbox, shared: &NetworkState) {
        if !codec::carries_document(&message)
            && let Ok(Some(writer)) = self.0.try_lock().as_deref_mut()
            && writer.is_ready()
            && outbox.is_idle()
        {
            writer.last_write = writer.write_directly(&message, shared);

            // Leave an incomplete or failed write to the sender thread.
            if !writer.is_ready() {
                outbox.waker().wake();
            }
        } else {
            outbox.post(message);
        }
    }

    /// Finishes `partial_write`, and then sends messages as they are posted.
    ///
    /// Runs until the session fails, or until the outbox is closed and empty. Returns the session,
    /// together with the error if it has failed.
    pub(crate) fn run(
        &self,
        session: Box<Session>,
        partial_write: PartialWrite,
        link: &PeerLink,
        shared: &Arc<NetworkState>,
    ) -> (Box<Session>, Option<SessionError>) {
        let socket = session.socket();
        let base = DeltaBase::default();
        let last_write = Ok(LastWrite::Incomplete);
        *lock(&self.0) = Some(Writer { session, base, partial_write, last_write });

        // Each iteration has two parts: it writes while holding the lock, and then releases the
        // lock to wait or to encode a patch. `step_result` carries the result of the second part (a
        // patch, nothing, or an error) into the next iteration.
        let mut step_result = Ok(None);
        loop {
            // Take the writer out of the mutex; it is put back at the end of the iteration. If the
            // function returns before that, the mutex stays `None`, which marks the link as
            // disconnected.
            let mut guard = lock(&self.0);
            let mut writer = guard.take().expect("only this thread removes the session");

            // Check whether the outbox is closed before draining it. In the opposite order, a
            // message that is posted just before the outbox closes could be missed.
            let is_closed = link.outbox.is_closed();
            let next = match step_result.and_then(|patch| writer.drain(patch, link, shared)) {
                Ok(Next::Idle) if is_closed => return (writer.session, None),
                Ok(next) => next,
                Err(ending) => return (writer.session, Some(ending)),
            };

            *guard = Some(writer);
            drop(guard);
            step_result = next.perform(&socket, &link.outbox);
        }
    }
}

/// What the sender thread does next. It does this without holding the writer's lock, so that other
/// threads can send heartbeats in the meantime.
enum Next {
    /// Wait for a message to be posted.
    Idle,
    /// Wait for a message to be posted, or for the socket to have room for the next part of a
    /// patch.
    Writable,
    /// Encode the message as a patch against the given base revision.
    Encode(Box<(Message, Option<Document>)>),
}

impl Next {
    /// Performs the step. Returns the patch if the step was `Encode`.
    fn perform(self, socket: &TcpStream, outbox: &Outbox) -> Result<Option<Patch>, SessionError> {
        let (interest, deadline) = match self {
            Self::Encode(job) => {
                let (message, base) = *job;
                return Ok(Some(patches::encode(&message, base.as_ref())?));
            }
            Self::Idle => (Interest::Reading, None),
            Self::Writable => (Interest::Writing, Some(Deadline::after(FRAME_LIMIT))),
        };

        let ready = wait_with_waker(socket, interest, outbox.waker(), deadline)?;
        let is_late = !ready.socket && !ready.waker && deadline.is_some();
        if is_late { Err(SessionError::Late("sending")) } else { Ok(None) }
    }
}

impl Writer {
    /// Encodes `message` into `partial_write`, if possible as a delta against the last periodic
    /// message. The previous frame must have been written completely.
    fn begin(&mut self, message: &Message, shared: &NetworkState) -> Result<(), SessionError> {
        self.session.queue_preamble(shared)?;

        let frame = match self.base.encode(message) {
            Some(delta) => frame_of(Class::Delta, &delta),
            None => outgoing_frame(message),
        };

        match frame {
            Some(frame) => self.partial_write = PartialWrite::whole(frame),
            // The message is too large for a frame, so it is dropped. The peer never gets it, so
            // the next message must not be encoded as a difference from it. Reset `base`, so that
            // the next message is sent in full.
            None => self.base = DeltaBase::default(),
        }
        Ok(())
    }

    /// Returns whether the last frame was written completely, so that the next one can follow.
    fn is_ready(&self) -> bool {
        matches!(self.last_write, Ok(LastWrite::Complete))
    }

    /// Encodes `message`, and writes as much of it as the socket accepts without blocking.
    fn write_directly(
        &mut self,
        message: &Message,
        shared: &NetworkState,
    ) -> Result<LastWrite, SessionError> {
        self.begin(message, shared)?;
        let is_complete = self.session.write_frame(&mut self.partial_write)?;
        Ok(if is_complete { LastWrite::Complete } else { LastWrite::Incomplete })
    }

    /// Writes all queued messages, starting with `patch` if one was just encoded. Returns what the
    /// sender thread has to do next.
    ///
    /// Also reads from the session, on which the peer may send only callback requests. Any other
    /// frame, or the end of the stream, is an error.
    fn drain(
        &mut self,
        mut patch: Option<Patch>,
        link: &PeerLink,
        shared: &Arc<NetworkState>,
    ) -> Result<Next, SessionError> {
        // Other threads may write to this session directly. If such a write has failed, return its
        // error. If it was only incomplete, the loop below finishes it.
        std::mem::replace(&mut self.last_write, Ok(LastWrite::Complete))?;
        callback::serve_requests(shared, link, &mut self.session)?;

        // Each iteration finishes the current frame, and then picks the next one.
        loop {
            self.session.write_frame_by(&mut self.partial_write, Deadline::after(FRAME_LIMIT))?;
            if let Some(patch) = patch.take() {
                self.session.queue_preamble(shared)?;
                self.partial_write = self.session.begin_patch(patch)?;
                continue;
            }

            // A new cluster configuration is sent as a patch, in several parts. Until its last part
            // has been sent, take only *small* messages from the outbox, which are those without a
            // configuration.
            let has_parts = self.session.has_parts();
            let message = if has_parts { link.outbox.take_small() } else { link.outbox.take() };
            if let Some(message) = message {
                if codec::carries_document(&message) {
                    let recent = &shared.recent_documents;
                    let base = self.session.choose_base(&message, &link.announced, recent);
                    return Ok(Next::Encode(Box::new((message, base))));
                }
                self.begin(&message, shared)?;
                continue;
            }

            // No message is waiting. If this node has a new report about its own problems, send
            // that. Otherwise send the next part of the patch.
            let has_queued_report = self.session.queue_findings(shared)?;
            if has_queued_report {
                continue;
            }
            match self.session.next_part()? {
                Some(part) => self.partial_write = part,
                None if has_parts => return Ok(Next::Writable),
                None => return Ok(Next::Idle),
            }
        }
    }
}
