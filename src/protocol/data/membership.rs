//! The members of a cluster, their roles, and the parsed cluster.yaml.
//!
//! Whether a member is alive is the subject of `liveness`.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::quorum;
use crate::data::timing::Timing;
use crate::data::types::{ClusterId, Label, NodeId, Pin, StorageId, Term};

/// The maximum number of members that vote.
pub const VOTERS_MAX: usize = 9;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// Votes, and can become master.
    Voter,
    /// Votes and stores the document, but never leads (R50).
    Witness,
    /// Receives the document, but counts for nothing (R49).
    Observer,
}

/// One entry of the document's node list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub id: NodeId,
    /// Its address, `host:port`, which the protocol does not interpret.
    pub address: Label,
    pub role: MemberRole,
    /// Policy `priority` prefers higher values. The default is 100.
    pub priority: u32,
    /// The fingerprint of its public key, by which it is authenticated (R74).
    pub pin: Pin,
    /// The fingerprint of its next key while the key is being changed. Both are trusted.
    pub next_pin: Option<Pin>,
    /// The disk whose votes count for it (R52).
    pub storage: StorageId,
    /// Whether its data is complete. If the document requires the freshest data, only such a node
    /// may stand (R68); otherwise every node counts as in sync.
    pub is_in_sync: bool,
    /// Set while an operator keeps it on standby.
    pub standby: Option<Override>,
}

/// A temporary setting by an operator. What it overrides applies again once it is removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Override {
    /// The operator who set it.
    pub by: Label,
    /// When it was set, in milliseconds since 1970.
    pub since: Option<u64>,
    /// When it should be removed, in milliseconds since 1970. The protocol does not act on it.
    pub until: Option<u64>,
    /// For maintenance: whether nothing acts on any node meanwhile (R77).
    pub stops: bool,
}

impl Member {
    /// Whether its votes and acknowledgements count.
    pub fn votes(&self) -> bool {
        match self.role {
            MemberRole::Voter | MemberRole::Witness => true,
            MemberRole::Observer => false,
        }
    }

    /// All keys that are trusted for this node.
    pub fn pins(&self) -> impl Iterator<Item = Pin> {
        [self.pin].into_iter().chain(self.next_pin)
    }

    /// Whether its role allows it to be master.
    pub fn may_lead(&self) -> bool {
        self.role == MemberRole::Voter && self.is_in_sync
    }
}

/// The members of one document. Names, keys and disks are unique; one to nine members vote, and at
/// least one may lead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    members: Arc<[Member]>,
    majority: usize,
}

/// Why a list of members is not a valid membership. Indices refer to that list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MembershipError {
    /// The member at this index has the same name as an earlier one.
    SameName(usize),
    /// The member at this index repeats a key, either its own or that of an earlier one.
    SameKey(usize),
    /// The member at this index has the same storage id as an earlier one.
    SameStorage(usize),
    /// No member may lead.
    NobodyMayLead,
    /// More than nine members vote.
    TooManyVoters,
}

impl Membership {
    /// Validates the list, and sorts it by name.
    pub fn new(mut members: Vec<Member>) -> Result<Self, MembershipError> {
        let mut names = BTreeSet::new();
        let mut keys = BTreeSet::new();
        let mut disks = BTreeSet::new();
        for (index, member) in members.iter().enumerate() {
            if !names.insert(&member.id) {
                return Err(MembershipError::SameName(index));
            }
            if !member.pins().all(|pin| keys.insert(pin.0)) {
                return Err(MembershipError::SameKey(index));
            }
            if !disks.insert(member.storage) {
                return Err(MembershipError::SameStorage(index));
            }
        }
        if !members.iter().any(Member::may_lead) {
            return Err(MembershipError::NobodyMayLead);
        }
        let voters = members.iter().filter(|m| m.votes()).count();
        if voters > VOTERS_MAX {
            return Err(MembershipError::TooManyVoters);
        }
        members.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(Self { members: members.into(), majority: quorum::majority(voters) })
    }

    /// All members, ordered by name.
    pub fn all(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// The members that vote, ordered by name.
    pub fn voters(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(|member| member.votes())
    }

    /// The member with that name.
    pub fn find(&self, id: &NodeId) -> Option<&Member> {
        let place = self.members.binary_search_by(|member| member.id.cmp(id)).ok()?;
        Some(&self.members[place])
    }

    /// The voter with that name, if its disk is `storage`. Other disks under the same name do not
    /// count.
    pub fn voter(&self, id: &NodeId, storage: StorageId) -> Option<&Member> {
        self.find(id).filter(|member| member.votes() && member.storage == storage)
    }

    /// The size of a majority: ⌊voters/2⌋+1.
    pub fn majority(&self) -> usize {
        self.majority
    }
}

/// A connection between two members that fails in one direction.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Unheard {
    /// The member whose messages do not arrive.
    pub speaker: NodeId,
    /// The member that does not receive them.
    pub listener: NodeId,
}

/// Why the membership cannot change in this way now. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeRefusal {
    /// More than one voter would be added or removed.
    TwoAtOnce,
    /// The master would no longer be a voter that may lead.
    MasterMustLead,
    /// A new voter is not yet an observer with the same disk and key.
    NotAnObserver {
        /// The new voter.
        node: NodeId,
    },
    /// A new voter has not been connected for long enough, lacks the present document, or has no
    /// connection with some voter in one direction.
    NotCaughtUp {
        /// The new voter.
        node: NodeId,
        /// The direction that fails, if that is the reason.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unheard: Option<Unheard>,
    },
    /// A voter lacks the document that lists the new voter, or a next key. It would reject that
    /// key.
    DocumentMissing {
        /// The voter that lacks it.
        at: NodeId,
    },
    /// A voter would get a key other than its listed next one, or lose a next key that it may
    /// already use. Other nodes would reject it (R74).
    OtherKey { node: NodeId },
    /// Fewer than a majority of the new voters could vote now.
    NoMajority {
        /// How many could vote.
        have: usize,
        /// How many are needed.
        need: usize,
    },
}

impl fmt::Display for ChangeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TwoAtOnce => f.write_str("one edit may add or remove only one voter"),
            Self::MasterMustLead => {
                f.write_str("the master must stay a voter: transfer the mastership first")
            }
            Self::NotAnObserver { node } => {
                write!(f, "{node} must be an observer before it becomes a voter")
            }
            Self::NotCaughtUp { node, unheard: None } => {
                write!(f, "{node} has not yet been connected and up to date for long enough")
            }
            Self::NotCaughtUp { node, unheard: Some(Unheard { speaker, listener }) } => write!(
                f,
                "{listener} receives nothing from {speaker}, and {node} gets a vote only once it \
                 and every voter reach each other"
            ),
            Self::DocumentMissing { at } => {
                write!(f, "{at} does not have the cluster.yaml with the new key yet")
            }
            Self::OtherKey { node } => {
                write!(
                    f,
                    "key and next_key of {node} can be changed only by that node while it is a \
                     voter: leave them as they are and run quorate key rotate there, or demote it \
                     first"
                )
            }
            Self::NoMajority { have, need } => {
                write!(f, "only {have} of the new voters could vote now, {need} must")
            }
        }
    }
}

/// Which of several possible masters is preferred. It orders candidates and is never a veto (R68).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// The lowest name by bytes.
    LowestId,
    /// The highest priority, then the freshest data, then the lowest name.
    Priority,
    /// The process that has run longest, then the freshest data, then the highest name.
    Seniority,
    /// The freshest data, then the highest priority, then the lowest name.
    Freshest,
    /// The last master, then the lowest name.
    Sticky,
}

/// When a master hands over to a preferred node that has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failback {
    /// After the preferred node has been able to lead for this long without a break.
    After(Duration),
    /// Never automatically.
    Never,
}

/// The election settings of a document.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Election {
    /// Which node is preferred.
    pub policy: Policy,
    /// When mastership returns to a preferred node.
    pub failback: Failback,
    /// Whether another node takes over automatically when the master is lost.
    pub is_automatic: bool,
    /// How much older a candidate's data may be than a voter's, in the unit of `position`. `None`
    /// if votes do not depend on the data (R72).
    pub max_lag: Option<u64>,
    /// How far a candidate's data may be behind the last known position of the lost master. `None`
    /// if that position does not matter (R98).
    pub max_lag_on_failover: Option<u64>,
}

/// The parsed cluster.yaml, as far as the protocol acts on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterConfig {
    /// The cluster's name, for people.
    pub name: Label,
    pub cluster: ClusterId,
    /// Raised by forced recovery only (R62).
    pub generation: u64,
    /// A term that was already used under this cluster's name, or zero. Every later mastership has
    /// a higher term (P2).
    pub term: Term,
    /// The timing of heartbeats, leases and stopping.
    pub timing: Timing,
    /// Preference, failback and automatic failover.
    pub election: Election,
    pub members: Membership,
    /// Set during maintenance, when only operators move mastership.
    pub maintenance: Option<Override>,
    /// Whether the document has settings for monitoring. The protocol does not use this.
    pub is_monitoring: bool,
    /// Whether this release knows every key of the document. If not, the node stores it, votes and
    /// acknowledges, but does not lead (R44).
    pub is_understood: bool,
    /// All sections of the same text, for the rest of the daemon. The protocol does not use this.
    pub whole: OpaqueDocument,
}

/// A parsed cluster.yaml in a type that this crate does not know. It goes wherever its revision
/// goes, so no reader parses the text again. The text determines it, so comparisons ignore it.
#[derive(Clone, Debug, Default)]
pub struct OpaqueDocument(pub Option<Arc<dyn Any + Send + Sync>>);

impl PartialEq for OpaqueDocument {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for OpaqueDocument {}

impl ClusterConfig {
    /// Whether mastership moves automatically. If not, only the last master stands by itself; other
    /// nodes stand on request.
    pub fn moves_by_itself(&self) -> bool {
        self.election.is_automatic && (self.maintenance.is_none() || self.is_suspended())
    }

    /// Whether nothing acts on any node. There is a master nevertheless, which decides about edits:
    /// otherwise nobody could end this (R77).
    pub fn is_suspended(&self) -> bool {
        self.maintenance.as_ref().is_some_and(|entry| entry.stops)
    }
}
