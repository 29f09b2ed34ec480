//! Join requests over the network: one small request per session, one answer, end. A client that
//! proved no token is not told why it was refused; the log says it (H31-H37).

use std::fmt;
use std::net::SocketAddr;

use quorate_config::wire::join::{JoinAnswer, JoinRequest};
use quorate_config::wire::proof::SessionNumber;
use quorate_protocol::types::Pin;
use quorate_system::poll::Deadline;
use rustls::pki_types::CertificateDer;

use crate::network::handshake_limit::Slot;
use crate::network::keys::pin_of;
use crate::network::session::{Session, SessionError};
use crate::network::state::NetworkState;

/// The answer for clients that are not told the reason.
const REFUSED: &str = "";

/// A join request, with its connection.
#[derive(Debug)]
pub(crate) struct JoinAttempt {
    pub request: JoinRequest,
    /// The key that the session proved.
    pub pin: Pin,
    /// The session's number, to which the proof must refer.
    pub number: SessionNumber,
    /// The client's address.
    pub source: SocketAddr,
}

/// Why a join request is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum JoinRefusal {
    /// The client proved neither a token nor a member's key: only the log has the reason.
    Unauthenticated(String),
    /// The client proved one, and is told the reason.
    Authenticated(String),
    /// Not possible now; the client may retry.
    Later(String),
}

impl fmt::Display for JoinRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unauthenticated(why) | Self::Authenticated(why) | Self::Later(why)) = self;
        write!(f, "join request: {why}")
    }
}

impl JoinRefusal {
    /// The answer for the client.
    pub(crate) fn answer(&self) -> JoinAnswer {
        match self {
            Self::Unauthenticated(_) => JoinAnswer::No(REFUSED.to_owned()),
            Self::Authenticated(why) => JoinAnswer::No(why.clone()),
            Self::Later(why) => JoinAnswer::Later(why.clone()),
        }
    }
}

/// Decides about join requests.
pub(crate) trait JoinHandler: Send + Sync {
    /// Whether the node may join, as far as this node can decide it alone.
    fn check(&self, attempt: &JoinAttempt) -> Result<(), JoinRefusal>;

    /// Admits the node, which takes the time of a committed edit of the document.
    fn admit(&self, attempt: &JoinAttempt) -> Result<JoinAnswer, JoinRefusal>;
}

/// Serves one join request. The error is for the log.
pub(crate) fn receive(
    shared: &NetworkState,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    source: SocketAddr,
    deadline: Deadline,
    slot: Slot,
) -> Result<(), String> {
    let outcome = heard(&mut session, certificate, source, deadline);
    let attempt = outcome.map_err(|ending| format!("invalid join request: {ending}"))?;
    let decided = match shared.join_handler.get() {
        Some(join_handler) => join_handler.check(&attempt).and_then(|()| {
            // Release the handshake slot: the client is authenticated now.
            drop(slot);
            join_handler.admit(&attempt)
        }),
        None => Err(JoinRefusal::Later("this node is still starting".to_owned())),
    };
    let answer = decided.as_ref().map_or_else(JoinRefusal::answer, JoinAnswer::clone);
    let sent = session.answer_request(&answer);
    session.send_close_notify();
    match (decided, sent) {
        (Err(refusal), _) => Err(refusal.to_string()),
        (Ok(_), Err(ending)) => Err(format!(
            "{} joined, but the answer was not delivered: {ending}; it can repeat the request",
            attempt.request.node
        )),
        (Ok(_), Ok(())) => Ok(()),
    }
}

fn heard(
    session: &mut Session,
    certificate: &CertificateDer<'_>,
    source: SocketAddr,
    deadline: Deadline,
) -> Result<JoinAttempt, SessionError> {
    let pin = pin_of(certificate).map_err(SessionError::Tls)?;
    let number = session.number()?;
    let request = session.read_request(deadline)?;
    Ok(JoinAttempt { request, pin, number, source })
}
