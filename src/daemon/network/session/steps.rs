//! Non-blocking steps of a session, for a thread that serves many of them: read what is there,
//! write what the socket accepts. The caller keeps the deadlines.

use std::io::Write;
use std::sync::Arc;

use crate::daemon::network::session::{Received, Session, SessionError};
use crate::daemon::network::state::NetworkState;
use crate::protocol::message::Message;
use crate::system::poll::Deadline;
use crate::wire::codec;
use crate::wire::frame::{self, Class};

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

    fn rest(&self) -> &[u8] {
        self.outgoing_frame.as_deref().map_or(&[], |outgoing_frame| &outgoing_frame[self.at..])
    }
}

impl Session {
    /// The next message, if it has already arrived, with its size.
    pub(crate) fn message_at_hand(
        &mut self,
        shared: &NetworkState,
    ) -> Result<Option<(Received, usize)>, SessionError> {
        while let Some(frame) = self.frames.read(&mut self.tls.reader())? {
            // There is at most one progress frame before each message.
            if frame.class != Class::Progress || self.progress.is_some() {
                return self.understood(&frame, shared).map(Some);
            }
            self.note_progress(&frame)?;
        }
        Ok(None)
    }

    /// Queues what the other side has to know before the next message: the record on which that
    /// message relies was on disk before it was posted.
    pub(crate) fn say_preamble(&mut self, shared: &NetworkState) -> Result<(), SessionError> {
        self.say_holdings(&shared.recent_documents)?;
        self.say_progress(shared.identity_checks.written())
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
    pub(crate) fn say(&mut self, partial_write: &mut PartialWrite) -> Result<bool, SessionError> {
        while self.write_some()? {
            let rest = partial_write.rest();
            if rest.is_empty() {
                partial_write.outgoing_frame = None;
                return Ok(true);
            }
            partial_write.at += self.tls.writer().write(rest)?;
        }
        Ok(false)
    }

    /// Writes all the rest of it, by `deadline`.
    pub(crate) fn say_all(
        &mut self,
        partial_write: &mut PartialWrite,
        deadline: Deadline,
    ) -> Result<(), SessionError> {
        while !self.say(partial_write)? {
            self.flush(deadline, "sending")?;
        }
        Ok(())
    }
}
