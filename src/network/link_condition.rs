//! The state of an outgoing connection, as it is shown in the status and in the log.

use std::{fmt, io};

use quorate_wire::control::LinkState;

use crate::connect::ConnectError;
use crate::session::SessionError;

/// The state of an outgoing connection, both as a code and as text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LinkCondition {
    pub(crate) state: LinkState,
    /// A description of the state for humans, such as "connection refused".
    pub(crate) description: String,
}

impl LinkCondition {
    pub(crate) fn connected() -> Self {
        Self { state: LinkState::Connected, description: "connected".to_owned() }
    }

    pub(crate) fn refused(state: LinkState, why: impl fmt::Display) -> Self {
        Self { state, description: format!("refused: {why}") }
    }

    pub(crate) fn other(why: impl fmt::Display) -> Self {
        Self { state: LinkState::Other, description: why.to_string() }
    }
}

impl fmt::Display for LinkCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)
    }
}

impl From<ConnectError> for LinkCondition {
    fn from(error: ConnectError) -> Self {
        let state = match &error {
            ConnectError::Name(_) => LinkState::Unresolved,
            ConnectError::Address(_, error) => state_of_socket_error(error),
            ConnectError::Closed => LinkState::Other,
        };
        Self { state, description: error.to_string() }
    }
}

impl From<&SessionError> for LinkCondition {
    fn from(error: &SessionError) -> Self {
        let state = match error {
            SessionError::Socket(error) => state_of_socket_error(error),
            SessionError::Closed => LinkState::Closed,
            SessionError::Late(_) => LinkState::Unanswered,
            SessionError::Hello(error) if error.is_incompatibility() => LinkState::OtherProtocol,
            _ if error.is_wrong_key() || error.is_refusal_of_our_key() => LinkState::WrongKey,
            SessionError::Hello(_) => LinkState::OtherNode,
            SessionError::Tls(_)
            | SessionError::Frame(_)
            | SessionError::Unexpected(_)
            | SessionError::Message(_) => LinkState::Other,
        };
        Self { state, description: error.to_string() }
    }
}

fn state_of_socket_error(error: &io::Error) -> LinkState {
    use io::ErrorKind as Kind;

    let kind = error.kind();
    if kind == Kind::ConnectionRefused {
        LinkState::Refused
    } else if matches!(kind, Kind::ConnectionReset | Kind::BrokenPipe) {
        LinkState::Closed
    } else if matches!(kind, Kind::TimedOut | Kind::HostUnreachable | Kind::NetworkUnreachable) {
        LinkState::Unanswered
    } else {
        LinkState::Other
    }
}
