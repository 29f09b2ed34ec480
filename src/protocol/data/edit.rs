//! The messages that forward an edit of cluster.yaml to the master, and that report its outcome
//! (R43).
//!
//! The module `edit_check` decides whether an edit is allowed.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::durable::Document;
use crate::data::encoding;
use crate::data::membership::ChangeRefusal;
use crate::data::types::{NodeId, Nonce, Position, Term};

/// An operator's edit, forwarded to the master.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Edit {
    /// The term of the master to which the edit is sent. A receiver that is in another term does
    /// not process the edit.
    pub term: Term,
    /// Identifies the edit, and is repeated in the reply. The master processes an edit only once,
    /// even if the message arrives several times.
    pub nonce: Nonce,
    /// The content revision that the edit is based on.
    pub revision: u64,
    /// The new content of cluster.yaml. The master assigns its position (term and version) and its
    /// revision.
    pub document: Document,
}

/// The master's reply to an `Edit`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct EditReply {
    /// The nonce of the `Edit`.
    pub nonce: Nonce,
    pub outcome: EditOutcome,
}

/// The outcome of an edit (R43).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EditOutcome {
    /// The edit is stored on the disks of a majority of the voters.
    Committed {
        position: Position,
        /// The revision of cluster.yaml that contains the edit.
        revision: u64,
    },
    /// The edit was rejected, and will never be committed.
    Rejected(Rejection),
    /// The outcome is not known. The edit may still be committed.
    Unknown,
}

/// The reason why an edit was rejected. A rejected edit leaves cluster.yaml unchanged.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rejection {
    /// This node is not the active master, and only the active master accepts edits.
    NotMaster {
        /// The master, as far as this node knows.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        master: Option<NodeId>,
    },
    /// cluster.yaml has changed since the revision that the edit is based on (R43).
    RevisionMoved {
        /// The current revision.
        now: u64,
    },
    /// Another edit is not committed yet (R19).
    EditPending,
    /// The cluster's name, id and generation cannot be edited.
    OtherCluster,
    /// The requested change of membership is not allowed at present (R45, R46).
    Members(ChangeRefusal),
    /// The master's remaining lease would be too short under the edited settings: its programs
    /// would not have enough time to stop before the lease ends (R25).
    LeaseTooShort,
    /// The network round trips between the voters are too long for the edited timing settings, so
    /// no node could be master (R28).
    TooFarApart {
        /// The round-trip time within which a majority of the voters replies, or `None` if it has
        /// not been measured yet.
        #[serde(rename = "round_trip_ns", default, with = "encoding::optional_nanoseconds")]
        #[serde(skip_serializing_if = "Option::is_none")]
        round_trip: Option<Duration>,
    },
    /// The storage of this node failed.
    StorageFailed,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotMaster { master: Some(id) } => write!(f, "not master here: ask {id}"),
            Self::NotMaster { master: None } => {
                f.write_str("there is no master, or it is stopping for a handover")
            }
            Self::RevisionMoved { now } => write!(f, "cluster.yaml is at revision {now} now"),
            Self::EditPending => f.write_str("another edit is not committed yet"),
            Self::OtherCluster => {
                f.write_str("cluster, id and generation cannot be edited, and term only rises")
            }
            Self::Members(refusal) => refusal.fmt(f),
            Self::LeaseTooShort => f.write_str(
                "the present lease is too short for the new timing: raise dead_after first, and \
                 stop and heartbeat in a second edit; timing.md has the steps",
            ),
            Self::TooFarApart { round_trip: Some(round_trip) } => write!(
                f,
                "with round trips of {} ms no node could be master under the new timing",
                round_trip.as_millis()
            ),
            Self::TooFarApart { round_trip: None } => {
                f.write_str("the round trips between the voters are not measured yet: try again")
            }
            Self::StorageFailed => f.write_str("storage failed on the master"),
        }
    }
}
