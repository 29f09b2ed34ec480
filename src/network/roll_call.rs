//! Both sides of a roll call, whose messages [`quorate_wire::roll_call`] defines.
//! The module `serve::gathering` of the daemon decides what follows from the answers.

use std::net::TcpStream;
use std::sync::Arc;

use quorate_protocol::types::{NodeId, Pin};
use quorate_settings::peer_list::{ListedPeer, PeerList};
use quorate_system::poll::Deadline;
use quorate_wire::roll_call::{
    Attendance, FoundingSecret, Prover, RollAnswer, RollCall, digest_of,
};
use rustls::ClientConfig;

use crate::connect::{AddressHistory, ConnectOptions, Dialer, Sources};
use crate::keys::pin_of;
use crate::session::{HANDSHAKE_LIMIT, Session, SessionError};

/// What a node needs to take part in roll calls.
#[derive(Clone, Debug)]
pub struct Roll {
    /// This node's name.
    pub node: NodeId,
    pub peers: PeerList,
    pub secret: FoundingSecret,
}

/// The result of asking one peer.
pub enum RollOutcome {
    /// The peer has proved the secret, and has the listed name. `key` is the key of its session.
    Proved {
        key: Pin,
        has_same_list: bool,
        attendance: Attendance,
    },
    /// The node at the peer's address has proved the secret, but has this other name.
    OtherName(NodeId),
    OtherSecret,
    /// A member of some cluster answers, and does not prove the secret.
    UnprovedMember,
    /// No answer was received, for this reason.
    Unreachable(String),
}

impl Roll {
    /// Connects to `peer`, and asks whether it has a state.
    pub fn ask(
        &self,
        peer: &ListedPeer,
        config: &Arc<ClientConfig>,
        sources: &Sources,
    ) -> RollOutcome {
        let options = ConnectOptions { sources, user_timeout: HANDSHAKE_LIMIT, outbox: None };
        let dialer = Dialer::new(&peer.address, &AddressHistory::default(), options);
        let outcome = match dialer.and_then(|mut dialer| dialer.connect()) {
            Ok((socket, _)) => self.ask_over(socket, peer, config).map_err(|why| why.to_string()),
            Err(why) => Err(why.to_string()),
        };
        outcome.unwrap_or_else(RollOutcome::Unreachable)
    }

    fn ask_over(
        &self,
        socket: TcpStream,
        peer: &ListedPeer,
        config: &Arc<ClientConfig>,
    ) -> Result<RollOutcome, SessionError> {
        let deadline = Deadline::after(HANDSHAKE_LIMIT);
        let mut session = Session::calling(Arc::new(socket), Arc::clone(config))?;
        let key = pin_of(&session.handshake(deadline)?).map_err(SessionError::Tls)?;
        // A node without a state accepts only roll calls, so a node that declines one is a member.
        if !session.is_for_roll_call() {
            return Ok(RollOutcome::UnprovedMember);
        }

        let number = session.number()?;
        let call = RollCall {
            proof: self.secret.prove(Prover::Client, &number),
            node: self.node.clone(),
            list: digest_of(&self.peers),
        };
        Ok(match session.send_query(&call, deadline)? {
            RollAnswer::Unproved { is_member: true } => RollOutcome::UnprovedMember,
            RollAnswer::Unproved { is_member: false } => RollOutcome::OtherSecret,
            RollAnswer::Proved { proof, node, has_same_list, attendance } => {
                if !self.secret.is_proved_by(&proof, Prover::Server, &number) {
                    RollOutcome::OtherSecret
                } else if node != peer.name {
                    RollOutcome::OtherName(node)
                } else {
                    RollOutcome::Proved { key, has_same_list, attendance }
                }
            }
        })
    }
}

/// The node that answers a roll call.
pub enum Respondent<'a> {
    /// A node without a state. The flags are as in [`Attendance::Waiting`].
    Waiting { roll: &'a Roll, reaches_founder: bool, has_met_member: bool },
    /// A member of `cluster`. `token_for` returns the join token of a node that may still use it.
    Member { roll: &'a Roll, cluster: &'a str, token_for: &'a dyn Fn(&NodeId) -> Option<String> },
    /// A member that was started without a list or without a secret.
    MemberWithoutSecret,
}

/// Receives and answers one roll call. On failure, returns a message for the log.
pub fn answer(
    mut session: Session,
    respondent: &Respondent<'_>,
    deadline: Deadline,
) -> Result<(), String> {
    let failed = |error: SessionError| format!("roll call: {error}");
    let number = session.number().map_err(failed)?;
    let call: RollCall = session.receive_query(deadline).map_err(failed)?;

    let is_proved = |roll: &Roll| roll.secret.is_proved_by(&call.proof, Prover::Client, &number);
    let has_same_list = |roll: &Roll| call.list == digest_of(&roll.peers);
    let proved = |roll: &Roll, attendance| RollAnswer::Proved {
        proof: roll.secret.prove(Prover::Server, &number),
        node: roll.node.clone(),
        has_same_list: has_same_list(roll),
        attendance,
    };

    let answer = match *respondent {
        Respondent::Waiting { roll, reaches_founder, has_met_member } if is_proved(roll) => {
            proved(roll, Attendance::Waiting { reaches_founder, has_met_member })
        }
        Respondent::Member { roll, cluster, token_for } if is_proved(roll) => {
            let token = if has_same_list(roll) { token_for(&call.node) } else { None };
            proved(roll, Attendance::Member { cluster: cluster.to_owned(), token })
        }
        Respondent::Waiting { .. } => RollAnswer::Unproved { is_member: false },
        Respondent::Member { .. } | Respondent::MemberWithoutSecret => {
            RollAnswer::Unproved { is_member: true }
        }
    };
    session.answer_query(&answer, deadline).map_err(failed)?;
    session.send_close_notify();

    match answer {
        RollAnswer::Proved { .. } => Ok(()),
        RollAnswer::Unproved { .. } => {
            Err("it wants to found a cluster, with a secret that this node does not have"
                .to_owned())
        }
    }
}
