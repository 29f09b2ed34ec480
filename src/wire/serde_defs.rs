//! JSON of the protocol's values, shared by messages and the state file.
//!
//! Ids are lower-case hexadecimal, durations whole nanoseconds. Unknown fields are ignored, so that
//! later releases can add some; unknown variants, missing fields and repeated fields are errors.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::protocol::durable::Identity;
use crate::protocol::message::{
    AppendAck, Echo, Fetch, Heartbeat, HeartbeatAck, HeartbeatReply, PeerState, Release, Released,
    VoteRefusal, VoteReply, VoteRequest,
};
use crate::protocol::outlook::Outlook;
use crate::protocol::types::{
    ClusterId, Hash, Moment, NodeId, Nonce, Pin, Position, StorageId, Term,
};
use crate::protocol::undo::{UndoReport, UndoState};
use crate::wire::outlook::shared_outlook;

/// Most names in one list.
pub(crate) const NAMES_MAX: usize = 64;

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(NameVisitor)
    }
}

/// Reads a name. The error does not repeat an invalid one, which comes from a peer.
struct NameVisitor;

impl de::Visitor<'_> for NameVisitor {
    type Value = NodeId;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a node name")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<NodeId, E> {
        NodeId::new(text)
            .ok_or_else(|| E::custom("a node name has 1 to 64 characters of [A-Za-z0-9._-]"))
    }
}

/// Serializes ids of a fixed size as lower-case hexadecimal.
macro_rules! hexadecimal {
    ($($name:ident),+) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                struct HexVisitor;

                impl de::Visitor<'_> for HexVisitor {
                    type Value = $name;

                    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        f.write_str("lower-case hexadecimal digits")
                    }

                    fn visit_str<E: de::Error>(self, text: &str) -> Result<$name, E> {
                        $name::from_hex(text).ok_or_else(|| {
                            E::custom("an id has too few, too many or invalid digits")
                        })
                    }
                }

                from.deserialize_str(HexVisitor)
            }
        }
    )+};
}

hexadecimal!(ClusterId, StorageId, Hash, Pin);

/// Serializes counters as plain numbers.
macro_rules! number {
    ($($name:ident),+) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.serialize_u64(self.0)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                u64::deserialize(from).map($name)
            }
        }
    )+};
}

number!(Term, Nonce);

/// Serializes a type of the protocol through a definition below. A field or variant that only one
/// of them has does not compile.
macro_rules! serialize_as {
    ($($value:ident as $definition:ident),+ $(,)?) => {$(
        impl Serialize for $value {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                $definition::serialize(self, to)
            }
        }

        impl<'de> Deserialize<'de> for $value {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                $definition::deserialize(from)
            }
        }
    )+};
}
pub(super) use serialize_as;

serialize_as!(
    Position as PositionDef,
    Moment as MomentDef,
    Echo as EchoDef,
    Identity as IdentityDef,
    PeerState as PeerStateDef,
    Heartbeat as HeartbeatDef,
    HeartbeatAck as HeartbeatAckDef,
    VoteRequest as VoteRequestDef,
    VoteReply as VoteReplyDef,
    HeartbeatReply as HeartbeatReplyDef,
    VoteRefusal as VoteRefusalDef,
    AppendAck as AppendAckDef,
    Fetch as FetchDef,
    Release as ReleaseDef,
    Released as ReleasedDef,
    UndoReport as UndoReportDef,
    UndoState as UndoStateDef,
);

#[derive(Serialize, Deserialize)]
#[serde(remote = "Position")]
struct PositionDef {
    term: Term,
    version: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Moment")]
struct MomentDef {
    boot_ns: u64,
    raw_ns: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Echo")]
struct EchoDef {
    reading: Moment,
    #[serde(rename = "held_ns", with = "nanoseconds")]
    held: Duration,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Identity")]
struct IdentityDef {
    cluster: ClusterId,
    generation: u64,
    node: NodeId,
    storage: StorageId,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "PeerState")]
struct PeerStateDef {
    term: Term,
    position: Position,
    storage: StorageId,
    #[serde(rename = "vote_ready")]
    is_vote_ready: bool,
    #[serde(rename = "electable")]
    is_electable: bool,
    #[serde(default, rename = "stopping", skip_serializing_if = "is_false")]
    is_stopping: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    undo: Option<UndoReport>,
    #[serde(rename = "healthy", default = "healthy_by_default")]
    is_healthy: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    freshness: Option<u64>,
    #[serde(default, rename = "age_ns", with = "nanoseconds")]
    age: Duration,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    follows: Option<NodeId>,
    #[serde(with = "limited_names")]
    hears: Arc<[NodeId]>,
    #[serde(default, with = "optional_names", skip_serializing_if = "Option::is_none")]
    heard_by: Option<Arc<[NodeId]>>,
    reading: Moment,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    echo: Option<Echo>,
    #[serde(default, with = "shared_outlook", skip_serializing_if = "Option::is_none")]
    outlook: Option<Arc<Outlook>>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "UndoReport")]
struct UndoReportDef {
    state: UndoState,
    #[serde(default, rename = "fence", skip_serializing_if = "is_false")]
    has_fence: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "UndoState", rename_all = "kebab-case")]
enum UndoStateDef {
    Done,
    Pending(Term),
    Failed(Term),
}

/// Releases before 0.7 do not say whether a released term is undone.
fn undone_by_default() -> bool {
    true
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for this signature")]
fn is_true(value: &bool) -> bool {
    *value
}

/// The first release does not report health: its nodes count as healthy.
fn healthy_by_default() -> bool {
    true
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Heartbeat")]
struct HeartbeatDef {
    term: Term,
    sequence: u64,
    #[serde(rename = "promise_ns", with = "nanoseconds")]
    promise: Duration,
    position: Position,
    hash: Hash,
    committed: Position,
    #[serde(rename = "acting")]
    is_acting: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    caretaker_for: Option<NodeId>,
    presence: PeerState,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "HeartbeatAck")]
struct HeartbeatAckDef {
    term: Term,
    sequence: u64,
    position: Position,
    hash: Hash,
    verdict: HeartbeatReply,
    presence: PeerState,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "VoteRequest")]
struct VoteRequestDef {
    term: Term,
    position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hash: Option<Hash>,
    storage: StorageId,
    nonce: Nonce,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    release: Option<Released>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    freshness: Option<u64>,
    #[serde(default, rename = "forced", skip_serializing_if = "is_false")]
    is_forced: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks for this signature")]
fn is_false(value: &bool) -> bool {
    !value
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "VoteReply")]
struct VoteReplyDef {
    candidacy: Term,
    nonce: Nonce,
    term: Term,
    position: Position,
    storage: StorageId,
    #[serde(default, skip_serializing_if = "Option::is_none", with = "optional_names")]
    rivals: Option<Arc<[NodeId]>>,
    verdict: HeartbeatReply,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "HeartbeatReply", rename_all = "kebab-case")]
enum HeartbeatReplyDef {
    Granted,
    Refused(VoteRefusal),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "VoteRefusal", rename_all = "kebab-case")]
enum VoteRefusalDef {
    StaleTerm {
        mine: Term,
    },
    TermJump {
        mine: Term,
    },
    AlreadyVoted {
        by: NodeId,
    },
    PositionBehind {
        mine: Position,
    },
    /// Earlier releases do not lead under a document with `max_lag`, so they hardly ever get this.
    DataBehind {
        mine: u64,
    },
    /// Earlier releases do not stand under a document with `max_lag_on_failover`.
    BehindLastMaster {
        master: NodeId,
        at: u64,
    },
    PositionConflict {
        at: Position,
    },
    Promised {
        to: NodeId,
        #[serde(rename = "remaining_ns", with = "nanoseconds")]
        remaining: Duration,
    },
    LeaseHolder {
        #[serde(rename = "remaining_ns", with = "nanoseconds")]
        remaining: Duration,
    },
    StillStopping,
    QuietPeriod {
        #[serde(rename = "remaining_ns", with = "nanoseconds")]
        remaining: Duration,
    },
    StorageFailed,
    NotAVoter,
    SecondMaster {
        first: NodeId,
    },
    Released,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "AppendAck")]
struct AppendAckDef {
    term: Term,
    position: Position,
    hash: Hash,
    storage: StorageId,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Fetch")]
struct FetchDef {
    have: Position,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Release")]
struct ReleaseDef {
    term: Term,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    successor: Option<NodeId>,
    #[serde(default = "undone_by_default", rename = "undone", skip_serializing_if = "is_true")]
    is_undone: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Released")]
struct ReleasedDef {
    holder: NodeId,
    term: Term,
    #[serde(default = "undone_by_default", rename = "undone", skip_serializing_if = "is_true")]
    is_undone: bool,
}

/// An optional list of names.
mod optional_names {
    use super::*;

    #[expect(clippy::ref_option, reason = "serde asks for this signature")]
    pub(super) fn serialize<S: Serializer>(
        names: &Option<Arc<[NodeId]>>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        limited_names::serialize(names.as_deref().unwrap_or_default(), to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Arc<[NodeId]>>, D::Error> {
        limited_names::deserialize(from).map(Some)
    }
}

/// A list of names; reading stops as soon as it is too long.
mod limited_names {
    use super::*;

    pub(super) fn serialize<S: Serializer>(names: &[NodeId], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(names)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Arc<[NodeId]>, D::Error> {
        from.deserialize_seq(Names).map(Arc::from)
    }

    struct Names;

    impl<'de> de::Visitor<'de> for Names {
        type Value = Vec<NodeId>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(f, "at most {NAMES_MAX} names")
        }

        fn visit_seq<A: de::SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
            let mut names = Vec::new();
            while let Some(name) = list.next_element()? {
                if names.len() == NAMES_MAX {
                    return Err(de::Error::invalid_length(NAMES_MAX + 1, &self));
                }
                names.push(name);
            }
            Ok(names)
        }
    }
}

/// Durations in whole nanoseconds; the longest is 584 years.
pub(crate) mod nanoseconds {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(span: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        u64::deserialize(from).map(Duration::from_nanos)
    }
}
