//! The number of records that each side's disk has written, exchanged before messages.
//! `identity_checks` evaluates it.

use std::io::Write;

use super::{Session, SessionError};
use crate::system::poll::Deadline;
use crate::wire::frame::{self, Class, Frame};

impl Session {
    /// The number as text, if the other side does not know it yet; it then counts as sent.
    fn news_of_progress(&mut self, written: u64) -> Option<String> {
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

    /// The next frame that is not a progress frame; there is at most one of those before each
    /// message.
    pub(super) fn receive_past_progress(&mut self, idle: Deadline) -> Result<Frame, SessionError> {
        let frame = self.receive(idle, None)?;
        if frame.class != Class::Progress {
            return Ok(frame);
        }
        self.note_progress(&frame)?;
        self.receive(idle, None)
    }

    pub(super) fn note_progress(&mut self, frame: &Frame) -> Result<(), SessionError> {
        let digits = std::str::from_utf8(&frame.payload).ok();
        let number = digits.and_then(|digits| digits.parse().ok());
        self.progress = Some(number.ok_or(SessionError::Unexpected(frame.class))?);
        Ok(())
    }

    /// Queues this node's number before the next message, if the other side does not know it yet.
    /// Only when everything has been written: then there is room for it.
    pub(crate) fn say_progress(&mut self, written: u64) -> Result<(), SessionError> {
        let Some(digits) = self.news_of_progress(written) else { return Ok(()) };
        let header = frame::header(Class::Progress, digits.as_bytes())?;
        let mut writer = self.tls.writer();
        writer.write_all(&header)?;
        Ok(writer.write_all(digits.as_bytes())?)
    }
}
