//! Decodes the frames of a session into messages.

use super::{Received, Session, SessionError};
use crate::protocol::membership::ClusterConfig;
use crate::wire::codec::{self, WireError};
use crate::wire::frame::{Class, Frame};

impl Session {
    /// The message in `frame`, and its size.
    pub(super) fn understood(
        &mut self,
        frame: &Frame,
        parse_config: fn(&str) -> Result<ClusterConfig, String>,
    ) -> Result<(Received, usize), SessionError> {
        let size = frame.payload.len();
        let is_large = match frame.class {
            Class::Delta => {
                let message = self.delta_base.decode(&frame.payload);
                let message = message.ok_or(SessionError::Unexpected(frame.class))?;
                return Ok((Received::Message(Box::new(message)), size));
            }
            Class::Message => false,
            Class::Document => true,
            Class::Hello | Class::Join | Class::Welcome | Class::Progress => {
                return Err(SessionError::Unexpected(frame.class));
            }
        };
        // Heartbeats wait behind this frame, so a text is not parsed anew for each attachment.
        let parse = |body: &str| match &self.last_document {
            Some(last) if *last.body == *body => Ok(ClusterConfig::clone(&last.config)),
            Some(_) | None => parse_config(body),
        };
        match codec::decode(&frame.payload, &parse) {
            Ok(message) if codec::carries_document(&message) == is_large => {
                self.delta_base.note(&message);
                if let Some(document) = codec::document_of(&message) {
                    self.last_document = document.attached().map(|_| Box::new(document.clone()));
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
}
