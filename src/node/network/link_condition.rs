//! The state of an outgoing connection, for programs and in words.

use std::{fmt, io};

use quorate_config::wire::control::LinkState;
use quorate_config::wire::hello::HelloError;

use crate::network::connect::ConnectError;
use crate::network::session::SessionError;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LinkCondition {
    pub(crate) state: LinkState,
    pub(crate) words: String,
}

impl LinkCondition {
    pub(crate) fn connected() -> Self {
        Self { state: LinkState::Connected, words: "connected".to_owned() }
    }

    pub(crate) fn refused(state: LinkState, why: impl fmt::Display) -> Self {
        Self { state, words: format!("refused: {why}") }
    }

    pub(crate) fn other(why: impl fmt::Display) -> Self {
        Self { state: LinkState::Other, words: why.to_string() }
    }
}

impl fmt::Display for LinkCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words)
    }
}

impl From<ConnectError> for LinkCondition {
    fn from(error: ConnectError) -> Self {
        let state = match &error {
            ConnectError::Name(_) => LinkState::Unresolved,
            ConnectError::Address(_, error) => of_socket(error),
            ConnectError::Closed => LinkState::Other,
        };
        Self { state, words: error.to_string() }
    }
}

impl From<&SessionError> for LinkCondition {
    fn from(error: &SessionError) -> Self {
        let state = match error {
            SessionError::Socket(error) => of_socket(error),
            SessionError::Closed => LinkState::Closed,
            SessionError::Late(_) => LinkState::Unanswered,
            SessionError::Hello(HelloError::NoCommonVersion(_)) => LinkState::OtherProtocol,
            _ if error.is_wrong_key() || error.is_refusal_of_our_key() => LinkState::WrongKey,
            SessionError::Hello(_) => LinkState::OtherNode,
            SessionError::Tls(_)
            | SessionError::Frame(_)
            | SessionError::Unexpected(_)
            | SessionError::Message(_) => LinkState::Other,
        };
        Self { state, words: error.to_string() }
    }
}

fn of_socket(error: &io::Error) -> LinkState {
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
