//! Decodes the frames of a session into messages.

use super::{Received, Session, SessionError};
use crate::daemon::network::state::NetworkState;
use crate::protocol::membership::ClusterConfig;
use crate::wire::codec::{self, CharterOf, WireError};
use crate::wire::frame::{Class, Frame};

impl Session {
    /// The message in `frame`, and its size.
    pub(super) fn understood(
        &mut self,
        frame: &Frame,
        parse_config: CharterOf<'_>,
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
        match codec::decode(&frame.payload, parse_config) {
            Ok(message) if codec::carries_document(&message) == is_large => {
                self.delta_base.note(&message);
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

impl NetworkState {
    /// The configuration in the body of a received document. Each election (R18) and each new
    /// attachment repeats the text that the node has, and heartbeats would wait while it is parsed.
    pub(crate) fn config_of(&self, body: &str) -> Result<ClusterConfig, String> {
        match self.delivery.cluster_state().map(|state| state.accepted) {
            Some(known) if *known.body == *body => Ok(ClusterConfig::clone(&known.config)),
            Some(_) | None => (self.parse_config)(body),
        }
    }
}
