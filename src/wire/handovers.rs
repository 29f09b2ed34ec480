//! JSON of the messages about a handover.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::protocol::message::{Handover, HandoverRefusal, HandoverReply};
use crate::protocol::types::{NodeId, Nonce};
use crate::wire::serde_defs::serialize_as;

serialize_as!(
    Handover as HandoverDef,
    HandoverRefusal as HandoverRefusalDef,
    HandoverReply as HandoverReplyDef,
);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Handover")]
struct HandoverDef {
    nonce: Nonce,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    to: Option<NodeId>,
    #[serde(default, rename = "forced", skip_serializing_if = "Option::is_none")]
    is_forced: Option<bool>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "HandoverRefusal", rename_all = "kebab-case")]
enum HandoverRefusalDef {
    NotMaster,
    NotElectable,
    AlreadyMaster,
    NotFresh,
    Behind,
    NotReady,
    HeldOff,
    /// Unknown to the first release.
    #[serde(rename = "held-off", skip_deserializing)]
    Standby,
    Unhealthy,
    DataBehind {
        master: u64,
        #[serde(default)]
        target: Option<u64>,
    },
    SeesNoMajority,
    TooFewVoters,
    EditPending,
    Underway,
    ByHandOnly,
    Suspended,
    NotUndone,
    SuccessorLost,
    FellBehind {
        master: u64,
        #[serde(default)]
        target: Option<u64>,
    },
    #[serde(rename = "not-ready", skip_deserializing)]
    NoFence,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "HandoverReply")]
struct HandoverReplyDef {
    nonce: Nonce,
    #[serde(with = "outcome")]
    begun: Result<NodeId, HandoverRefusal>,
}

/// Outcome of a handover: `{"towards": NAME}` or `{"refused": REASON}`.
mod outcome {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::protocol::message::HandoverRefusal;
    use crate::protocol::types::NodeId;

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    enum Outcome {
        Towards(NodeId),
        Refused(HandoverRefusal),
    }

    type Begun = Result<NodeId, HandoverRefusal>;

    pub(super) fn serialize<S: Serializer>(begun: &Begun, to: S) -> Result<S::Ok, S::Error> {
        let outcome = match begun.clone() {
            Ok(node) => Outcome::Towards(node),
            Err(refusal) => Outcome::Refused(refusal),
        };
        outcome.serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Begun, D::Error> {
        Ok(match Outcome::deserialize(from)? {
            Outcome::Towards(node) => Ok(node),
            Outcome::Refused(refusal) => Err(refusal),
        })
    }
}
