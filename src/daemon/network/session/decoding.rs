//! Decodes the frames of a session into messages.

use super::{Received, Session, SessionError};
use crate::daemon::network::state::NetworkState;
use crate::protocol::membership::ClusterConfig;
use crate::wire::codec::{self, WireError};
use crate::wire::frame::{Class, Frame};
use crate::wire::patch::Holdings;

impl Session {
    /// The message in `frame`, and its size.
    pub(super) fn understood(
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
            Class::Hello | Class::Join | Class::Welcome | Class::Progress => {
                return Err(SessionError::Unexpected(frame.class));
            }
        };
        // A small patch can cause the work of a large document, and the rate limit counts that.
        let size = payload.len();
        match codec::decode(payload, &|body| shared.config_of(body)) {
            Ok(message) if codec::carries_document(&message) == is_large => {
                self.delta_base.note(&message);
                self.note_document(&message);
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
