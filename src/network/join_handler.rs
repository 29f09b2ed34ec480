//! Serves the requests of nodes that want to join the cluster. Each session carries one small
//! request and one answer, and is then closed.
//!
//! If a client has not proved a valid token, the reason for a refusal is only logged, and is not
//! sent to the client (H31-H37).

use std::fmt;
use std::net::SocketAddr;

use quorate_protocol::types::Pin;
use quorate_system::poll::Deadline;
use quorate_wire::join::{JoinAnswer, JoinRequest};
use quorate_wire::proof::SessionNumber;
use rustls::pki_types::CertificateDer;

use crate::handshake_limit::Slot;
use crate::keys::pin_of;
use crate::session::{Session, SessionError};
use crate::state::NetworkState;

/// The empty reason that is sent to an unauthenticated client instead of the real one.
const REFUSED: &str = "";

/// A join request, together with the details of the TLS session in which it arrived.
#[derive(Debug)]
pub struct JoinAttempt {
    pub request: JoinRequest,
    /// The pin of the key that the client proved in the TLS handshake.
    pub pin: Pin,
    /// A secret number that is unique to this TLS session. The client must include it when it
    /// computes the proof of its join token, which ties the proof to this session.
    pub number: SessionNumber,
    /// The client's address.
    pub source: SocketAddr,
}

/// Why a join request is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JoinRefusal {
    /// The client has not proved that it has a join token or a member's key. The reason is logged,
    /// but not sent to the client.
    Unauthenticated(String),
    /// The client has proved that it has a join token or a member's key. The reason is sent to the
    /// client.
    Authenticated(String),
    /// The request cannot be served at the moment. The client may retry.
    Later(String),
}

impl fmt::Display for JoinRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unauthenticated(why) | Self::Authenticated(why) | Self::Later(why)) = self;
        write!(f, "join request: {why}")
    }
}

impl JoinRefusal {
    /// Returns the answer to send to the client.
    pub fn answer(&self) -> JoinAnswer {
        match self {
            Self::Unauthenticated(_) => JoinAnswer::No(REFUSED.to_owned()),
            Self::Authenticated(why) => JoinAnswer::No(why.clone()),
            Self::Later(why) => JoinAnswer::Later(why.clone()),
        }
    }
}

/// Accepts or refuses join requests.
pub trait JoinHandler: Send + Sync {
    /// Checks whether the client may join, as far as this node can decide without the other
    /// members.
    fn check(&self, attempt: &JoinAttempt) -> Result<(), JoinRefusal>;

    /// Adds the client to the cluster. Blocks until the edit of cluster.yaml is committed.
    fn admit(&self, attempt: &JoinAttempt) -> Result<JoinAnswer, JoinRefusal>;

    /// Answers a node that has this node in its `--peers`, and may need its join token. On failure,
    /// returns a message for the log.
    fn answer_roll_call(&self, session: Session, deadline: Deadline) -> Result<(), String>;
}

/// Serves one join request. On failure, returns a message for the log.
pub(crate) fn receive(
    shared: &NetworkState,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    source: SocketAddr,
    deadline: Deadline,
    slot: Slot,
) -> Result<(), String> {
    let outcome = read_attempt(&mut session, certificate, source, deadline);
    let attempt = outcome.map_err(|error| format!("invalid join request: {error}"))?;

    let decision = match shared.join_handler.get() {
        Some(join_handler) => join_handler.check(&attempt).and_then(|()| {
            // Release the handshake slot: the client is authenticated now.
            drop(slot);
            join_handler.admit(&attempt)
        }),
        None => Err(JoinRefusal::Later("this node is still starting".to_owned())),
    };

    let answer = match &decision {
        Ok(answer) => answer.clone(),
        Err(refusal) => refusal.answer(),
    };
    let sent = session.answer_join_request(&answer);
    session.send_close_notify();

    match (decision, sent) {
        (Err(refusal), _) => Err(refusal.to_string()),
        (Ok(_), Err(error)) => Err(format!(
            "{} joined, but the answer was not delivered: {error}; it can repeat the request",
            attempt.request.node
        )),
        (Ok(_), Ok(())) => Ok(()),
    }
}

/// Reads the client's join request from `session`.
fn read_attempt(
    session: &mut Session,
    certificate: &CertificateDer<'_>,
    source: SocketAddr,
    deadline: Deadline,
) -> Result<JoinAttempt, SessionError> {
    let pin = pin_of(certificate).map_err(SessionError::Tls)?;
    let number = session.number()?;
    let request = session.receive_join_request(deadline)?;
    Ok(JoinAttempt { request, pin, number, source })
}
