//! Messages that forward an edit of the document to the master, and its outcome (R43).
//!
//! `edit_check` decides whether an edit is allowed.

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
    /// The master's term. In any other term the outcome of the edit is unknown.
    pub term: Term,
    /// Repeated in the reply. The master judges an edit once, however often its message arrives.
    pub nonce: Nonce,
    /// The content revision that the edit is based on.
    pub revision: u64,
    /// The new content. The master sets its position and revision.
    pub document: Document,
}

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
    /// Stored on a majority of disks.
    Committed {
        position: Position,
        /// Its content revision.
        revision: u64,
    },
    /// Refused. It will never be committed.
    Rejected(Rejection),
    /// It may still be committed.
    Unknown,
}

/// Why an edit was refused. The document is unchanged.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rejection {
    /// Only the acting master accepts edits.
    NotMaster {
        /// The master, as far as this node knows.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        master: Option<NodeId>,
    },
    /// The document has changed since the revision that the edit is based on (R43).
    RevisionMoved {
        /// The present revision.
        now: u64,
    },
    /// Another edit is not committed yet (R19).
    EditPending,
    /// The cluster's name, id and generation cannot be edited.
    OtherCluster,
    /// The membership cannot change in this way now (R45, R46).
    Members(ChangeRefusal),
    /// The present lease is too short for the new stop time (R25).
    LeaseTooShort,
    /// The voters' round trips are too long for the new timing: no node could lead (R28).
    TooFarApart {
        /// The round trip within which a majority replies, or `None` if it was not measured yet.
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
