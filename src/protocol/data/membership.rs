//! The members of a cluster, their roles, and the parsed cluster.yaml.
//!
//! This module does not track whether a member is alive. See `liveness` for that.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::encoding;
use crate::data::quorum;
use crate::data::timing::Timing;
use crate::data::types::{ClusterId, Label, NodeId, Pin, StorageId, Term};

/// The maximum number of members that vote.
pub const VOTERS_MAX: usize = 9;

/// The reason why a change of voters waits (R304).
pub const EARLIER_LEASE: &str = "a program may still rely on an earlier, longer lease";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// Votes, and can become master.
    Voter,
    /// Votes and stores cluster.yaml, but never becomes master (R50).
    Witness,
    /// Receives cluster.yaml, but neither votes nor becomes master (R49).
    Observer,
}

/// One entry in the list of nodes in cluster.yaml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub id: NodeId,
    /// The node's address as `host:port`. The protocol does not interpret it.
    pub address: Label,
    pub role: MemberRole,
    /// The node's priority, 100 by default. The election policy `priority` prefers higher values.
    pub priority: u32,
    /// The fingerprint of the node's public key, by which its peers authenticate it (R74).
    pub pin: Pin,
    /// The fingerprint of the node's next key, during a key rotation. Both keys are then trusted.
    pub next_pin: Option<Pin>,
    /// The id of the node's disk. The node's votes count only if they come from this disk (R52).
    pub storage: StorageId,
    /// Whether the node's application data is complete. A node with incomplete data may not run for
    /// election (R68). The flag is always true unless cluster.yaml requires the freshest data.
    pub is_in_sync: bool,
    /// Set while an operator keeps the node on standby.
    pub standby: Option<Override>,
}

/// A temporary setting by an operator, such as standby or maintenance. The normal settings apply
/// again when it is removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Override {
    /// The operator who set the override.
    pub by: Label,
    /// When the override was set, in milliseconds since 1970.
    pub since: Option<u64>,
    /// When the override should be removed, in milliseconds since 1970. The protocol itself does
    /// not remove it.
    pub until: Option<u64>,
    /// Whether the override stops all services, hooks and programs on all nodes. Only a maintenance
    /// override uses this flag (R77).
    pub stops: bool,
}

impl Member {
    /// Returns whether this member's votes and acknowledgements count.
    pub fn votes(&self) -> bool {
        match self.role {
            MemberRole::Voter | MemberRole::Witness => true,
            MemberRole::Observer => false,
        }
    }

    /// Returns the fingerprints of all keys that are trusted for this member.
    pub fn pins(&self) -> impl Iterator<Item = Pin> {
        [self.pin].into_iter().chain(self.next_pin)
    }

    /// Returns whether this member may become master, which requires the voter role and complete
    /// data.
    pub fn may_lead(&self) -> bool {
        self.role == MemberRole::Voter && self.is_in_sync
    }
}

/// The validated list of members in one version of cluster.yaml. Names, keys and storage ids are
/// unique. Between one and nine members vote, and at least one member may become master.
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
    /// The member at this index has a next key that equals its current key, or shares a key with an
    /// earlier member.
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

    /// Returns all members, ordered by name.
    pub fn all(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// Returns the members that vote, ordered by name.
    pub fn voters(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(|member| member.votes())
    }

    /// Returns the member named `id`.
    pub fn find(&self, id: &NodeId) -> Option<&Member> {
        let index = self.members.binary_search_by(|member| member.id.cmp(id)).ok()?;
        Some(&self.members[index])
    }

    /// Returns the voter named `id`, provided that its listed disk is `storage`. A node with the
    /// same name but another disk is not a voter.
    pub fn voter(&self, id: &NodeId, storage: StorageId) -> Option<&Member> {
        self.find(id).filter(|member| member.votes() && member.storage == storage)
    }

    /// Returns the size of a majority, which is ⌊voters/2⌋+1.
    pub fn majority(&self) -> usize {
        self.majority
    }
}

/// A connection between two members that fails in one direction.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Unheard {
    /// The member whose messages do not reach `listener`.
    pub speaker: NodeId,
    /// The member that does not receive the messages of `speaker`.
    pub listener: NodeId,
}

/// The reason why a change of membership was rejected. The membership is unchanged.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeRefusal {
    /// More than one voter would be added or removed.
    TwoAtOnce,
    /// After the change, the current master would not be a voter that is allowed to be master.
    MasterMustLead,
    /// The change would add a voter that is not an observer yet. A node must first be an observer,
    /// with the same disk and key.
    NotAnObserver {
        /// The new voter.
        node: NodeId,
    },
    /// A new voter is not ready. It has not been connected for long enough, or it lacks the current
    /// cluster.yaml, or its link with another voter fails in one direction.
    ///
    /// With `lease_shortfall`, it is the lease that has not caught up (R304). That case has no
    /// variant of its own, because the wire format has none, and a node that forwards an edit
    /// cannot decode an unknown variant.
    NotCaughtUp {
        /// The voter that would be added or removed.
        node: NodeId,
        /// The direction of the link that fails, if that is the reason.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unheard: Option<Unheard>,
        /// About how long it takes until the present voters support every deadline that a
        /// supervisor was given, if that is the reason.
        #[serde(rename = "lease_shortfall_ns", default, with = "encoding::optional_nanoseconds")]
        #[serde(skip_serializing_if = "Option::is_none")]
        lease_shortfall: Option<Duration>,
    },
    /// The change introduces a key that one voter does not know yet, because that voter's
    /// cluster.yaml is outdated. The voter would reject connections that use the key. The key is
    /// that of a new voter, or a node's next key.
    DocumentMissing {
        /// The voter that has not received the latest cluster.yaml.
        at: NodeId,
    },
    /// The edit would make the other nodes reject the key of the voter `node` (R74). There are two
    /// such edits:
    ///
    /// - Replacing the voter's key by a key that is not listed as its `next_key`.
    /// - Removing a `next_key` that the voter may already use.
    OtherKey { node: NodeId },
    /// After the change, fewer than a majority of the voters would be able to vote.
    NoMajority {
        /// The number of voters that could vote.
        have: usize,
        /// The number of voters that form a majority.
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
            Self::NotCaughtUp { lease_shortfall: Some(shortfall), .. } => write!(
                f,
                "{EARLIER_LEASE}, so the voters can change only in about {} s",
                shortfall.as_millis().div_ceil(1_000).max(1)
            ),
            Self::NotCaughtUp { node, unheard: None, .. } => {
                write!(f, "{node} has not yet been connected and up to date for long enough")
            }
            Self::NotCaughtUp { node, unheard: Some(Unheard { speaker, listener }), .. } => write!(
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

/// The policy that decides which node is preferred as master. It only ranks the candidates, and
/// never prevents a node from being elected (R68).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// Prefers the lowest name, in byte order.
    LowestId,
    /// Prefers the highest priority, then the freshest data, then the lowest name.
    Priority,
    /// Prefers the daemon that has run longest, then the freshest data, then the highest name.
    Seniority,
    /// Prefers the freshest data, then the highest priority, then the lowest name.
    Freshest,
    /// Prefers the last master, then the lowest name.
    Sticky,
}

/// When a master hands over to a preferred node that has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failback {
    /// The master hands over once the preferred node has been continuously able to lead for this
    /// long.
    After(Duration),
    /// The master never hands over to a preferred node automatically.
    Never,
}

/// The election settings in cluster.yaml.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Election {
    /// Which node is preferred.
    pub policy: Policy,
    /// When mastership returns to a preferred node.
    pub failback: Failback,
    /// Whether another node takes over automatically when the master is lost.
    pub is_automatic: bool,
    /// How far a candidate's data may lag behind a voter's data. If it lags further, that voter
    /// does not vote for the candidate. The lag is measured in the unit of the operator's
    /// `position` command (R72). For `None`, see R307.
    pub max_lag: Option<u64>,
    /// How far a candidate's data may lag behind that of a failed master, as last measured by the
    /// `position` command. With `None`, only the floor of that position applies (R98).
    pub max_lag_on_failover: Option<u64>,
}

/// The parts of the parsed cluster.yaml that the protocol needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterConfig {
    /// The human-readable name of the cluster.
    pub name: Label,
    pub cluster: ClusterId,
    /// The generation of the cluster, which only a forced recovery increases (R62).
    pub generation: u64,
    /// The highest term that was already used under this cluster's name, or zero. Every master's
    /// term must be higher (P2).
    pub term: Term,
    /// The timing of heartbeats, leases and stopping.
    pub timing: Timing,
    /// The election settings: which node is preferred, when mastership returns to it, and whether
    /// failover is automatic.
    pub election: Election,
    pub members: Membership,
    /// Set while the cluster is in maintenance mode, in which only operators move mastership.
    pub maintenance: Option<Override>,
    /// Whether cluster.yaml has settings for monitoring. The protocol does not interpret those
    /// settings.
    pub is_monitoring: bool,
    /// Whether this release knows every key in cluster.yaml. If it does not, the node still stores
    /// the file, votes and acknowledges, but does not become master (R44).
    pub is_understood: bool,
    /// The complete parsed cluster.yaml, for the rest of the daemon. The protocol does not use it.
    pub whole: OpaqueDocument,
}

/// The complete parsed cluster.yaml, as a value whose type this crate does not know.
///
/// It is kept with each revision of cluster.yaml, so that the text does not have to be parsed
/// again. It is derived entirely from that text, so comparisons ignore it.
#[derive(Clone, Debug, Default)]
pub struct OpaqueDocument(pub Option<Arc<dyn Any + Send + Sync>>);

impl PartialEq for OpaqueDocument {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for OpaqueDocument {}

impl ClusterConfig {
    /// Returns whether mastership moves automatically. If it does not, only the last master runs
    /// for election by itself, and any other node needs an operator's request to do so.
    pub fn moves_by_itself(&self) -> bool {
        // Maintenance normally turns automatic failover off. A maintenance that stops all services
        // does not, because a new master would run nothing either.
        self.election.is_automatic && (self.maintenance.is_none() || self.is_suspended())
    }

    /// Returns whether maintenance mode stops all services, hooks and programs on all nodes. A
    /// master is still elected, because the edit that ends the maintenance needs one (R77).
    pub fn is_suspended(&self) -> bool {
        self.maintenance.as_ref().is_some_and(|entry| entry.stops)
    }
}
