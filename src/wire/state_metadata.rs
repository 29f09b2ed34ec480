//! Metadata that the state file stores next to the state of the election protocol. The protocol
//! itself does not use it. It includes the machine that the disk belongs to, the write counts of
//! the other nodes' disks, and what the node knows about forced recoveries (`quorate recover`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use quorate_protocol::meeting::{StartCause, Tag};
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::outlook::MasterPosition;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::types::{ClusterId, NodeId, Pin, StorageId, Term};
use serde::{Deserialize, Serialize};

/// The maximum number of former clusters, replaced by forced recoveries, that a node remembers.
const FORMERS_MAX: usize = 32;

/// All metadata of a state file. Empty fields are not written.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct StateMetadata {
    /// The machine and directory that this state belongs to.
    #[serde(default, skip_serializing_if = "Binding::is_empty")]
    pub binding: Binding,
    /// The highest write count that this node has seen from each other voter's disk. A lower count
    /// reveals a disk that was rolled back (R54).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seen: BTreeMap<NodeId, DiskProgress>,
    /// The voters that this node cannot connect to. It can talk to them only when they connect to
    /// it. `quorate recover` must not conclude that such a voter is down just because it cannot be
    /// reached from here.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub undialable: BTreeSet<NodeId>,
    /// For each peer whose address is a host name, the IP address at which it was last reached
    /// (R291).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reached_at: BTreeMap<NodeId, SocketAddr>,
    /// The value of the `listen` setting (`host:port`) and the socket addresses to which it
    /// resolved, both as of the last time that this node started listening.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listened_at: Option<(String, Vec<SocketAddr>)>,
    /// The reason why this node may never vote again with its stored state, or `None` if it may
    /// vote. Such a node does not count as a member of the cluster until it starts afresh with a
    /// new storage id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspended: Option<String>,
    /// The previous cluster, if the current cluster was created from it by a forced recovery (R62).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Former>,
    /// The clusters that came before `former`, if there were several forced recoveries, newest
    /// first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Former>,
    /// Set if an operator has replaced this cluster by a new one in a forced recovery, and this
    /// cluster has stopped for good. The value is a hash that identifies the new cluster (R102).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yielded_to: Option<Tag>,
    /// The forced recoveries by other nodes that have made this node stop taking part in its
    /// cluster (R160). Each recovery is identified by a hash, its tag. The entry is `None` for a
    /// recovery without a tag.
    ///
    /// Unlike the tag in `yielded_to`, these tags are not passed on to peers.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stays_out_for: BTreeSet<Option<Tag>>,
    /// The kernel's boot id at the daemon's last clean shutdown. It is recorded only while the node
    /// is excluded from its cluster. If the daemon finds the same boot id when it starts, it knows
    /// that it was restarted on purpose, and not by a crash or reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_in_boot: Option<String>,
    /// The period after a step-down in which this node avoids running for election.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_off: Option<HoldOff>,
    /// Whether this node last gave up mastership because a hook or a program kept failing (R41).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_given_up: bool,
    /// A recent measurement of how up to date the data of the current or last master was. In a
    /// failover, a candidate's data must reach its floor, and be within `max_lag_on_failover` (R98).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_master: Option<MasterPosition>,
    /// The highest election term that this machine reached in a previous cluster. Terms are used as
    /// fencing tokens, so the current cluster must not repeat them. The field is cleared once the
    /// current cluster is certain to use higher terms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_term: Option<Term>,
}

/// The time at which a hold-off ends. A hold-off is the period after a step-down in which a node
/// avoids running for election.
///
/// The time is stored so that it survives a restart of the daemon. It is given on two clocks: the
/// monotonic clock is used until the machine reboots, and the wall clock after that.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HoldOff {
    /// The kernel's boot id when this value was written, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<String>,
    /// The end of the hold-off, in nanoseconds on the monotonic clock. It is valid only during the
    /// boot whose id is `boot`.
    pub until_boot_ns: u64,
    /// The end of the hold-off on the wall clock, in milliseconds since 1970.
    pub until_ms: u64,
    /// How much of the hold-off (the time in which the node avoids running for election) was left
    /// when this record was written. The remaining time is capped at this value, so that setting
    /// the wall clock back cannot extend it.
    pub left_ms: u64,
}

impl HoldOff {
    /// Returns the remaining time of the hold-off, or `None` if it has ended. `boot` is the current
    /// boot id.
    pub fn left(&self, boot: Option<&str>, now_boot_ns: u64, now_ms: u64) -> Option<Duration> {
        let is_same_boot = boot.is_some() && boot == self.boot.as_deref();
        let left = if is_same_boot {
            Duration::from_nanos(self.until_boot_ns.saturating_sub(now_boot_ns))
        } else {
            Duration::from_millis(self.until_ms.saturating_sub(now_ms))
        };

        let left = left.min(Duration::from_millis(self.left_ms));
        if left.is_zero() { None } else { Some(left) }
    }
}

impl StateMetadata {
    /// Whether there is no metadata.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Determines whether the daemon was restarted deliberately or was interrupted. `boot` is the
    /// current boot id. The result is `Restart` if the daemon last shut down cleanly during this
    /// boot. If `boot` is `None`, the result is `Interruption`.
    pub fn start_cause(&self, boot: Option<&str>) -> StartCause {
        let is_restart = boot.is_some() && boot == self.stopped_in_boot.as_deref();
        if is_restart { StartCause::Restart } else { StartCause::Interruption }
    }

    /// Returns all predecessors of this cluster that forced recoveries have replaced, newest first.
    pub fn formers(&self) -> impl Iterator<Item = &Former> {
        self.former.iter().chain(&self.earlier)
    }

    /// Replaces the former clusters with `formers`, given in any order.
    pub fn with_formers(mut self, mut formers: Vec<Former>) -> Self {
        formers.sort_on(|former| Reverse(former.generation));
        while formers.len() > FORMERS_MAX {
            // There are too many former clusters. Prefer to drop the oldest cluster whose members'
            // keys are not stored, because its nodes cannot be recognized anyway. If every cluster
            // has keys, drop the first cluster beyond the limit.
            let without_members = formers.iter().rposition(|former| former.keys.is_empty());
            formers.remove(without_members.unwrap_or(FORMERS_MAX));
        }

        let mut formers = formers.into_iter();
        self.former = formers.next();
        self.earlier = formers.collect();
        self
    }
}

/// Identifies a machine and a directory on it. A machine id is confidential, so only hashes of ids
/// are stored. A field is `None` if its value could not be read.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Binding {
    /// Hash of /etc/machine-id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Hash of the serial number from the firmware or hypervisor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub product: Option<String>,
    /// Inode of the state directory, on file systems where it is stable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inode: Option<u64>,
}

impl Binding {
    /// Whether none of the identifiers could be read.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The write counter of a voter's disk. It reveals a disk that was rolled back to an earlier state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiskProgress {
    pub storage: StorageId,
    /// The highest known number of writes of the state file on this disk.
    pub sequence: u64,
}

/// A cluster that an operator has replaced by a new one in a forced recovery. The new cluster's
/// nodes remember the old cluster. If one of its members comes back, they can tell it about the
/// recovery.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Former {
    pub cluster: ClusterId,
    pub generation: u64,
    /// The key fingerprints of the former cluster's members.
    pub keys: BTreeMap<NodeId, Pin>,
    /// The last known addresses of the former cluster's voters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<NodeId, String>,
    /// The storage ids of the former cluster's voters, including this node. They are saved here
    /// because the cluster.yaml that listed them has been replaced.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub disks: BTreeMap<NodeId, StorageId>,
    /// The voters of the former cluster to which one of its surviving nodes could not connect.
    /// Messages were exchanged only if those voters opened the connection.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub undialable: BTreeSet<NodeId>,
}

impl Former {
    /// Returns the former cluster's voters whose addresses are known.
    pub fn voters(&self) -> impl Iterator<Item = Member> {
        self.members().filter(|member| self.addresses.contains_key(&member.id))
    }

    /// Adds the entries of `other`, which describes the same cluster. Existing entries take
    /// precedence.
    pub fn merge(&mut self, other: Self) {
        fn add<T>(existing: &mut BTreeMap<NodeId, T>, additional: BTreeMap<NodeId, T>) {
            for (id, value) in additional {
                existing.entry(id).or_insert(value);
            }
        }

        add(&mut self.keys, other.keys);
        add(&mut self.addresses, other.addresses);
        add(&mut self.disks, other.disks);
        self.undialable.extend(other.undialable);
    }

    /// Returns the former cluster's members, so that their keys can be verified. Their roles and
    /// priorities are not stored, so these fields get dummy values.
    pub fn members(&self) -> impl Iterator<Item = Member> {
        self.keys.iter().map(move |(id, pin)| Member {
            id: id.clone(),
            address: self.addresses.get(id).map_or("", String::as_str).into(),
            role: MemberRole::Observer,
            priority: 0,
            pin: *pin,
            storage: self.disks.get(id).copied().unwrap_or(StorageId([0; 16])),
            is_in_sync: true,
            next_pin: None,
            standby: None,
        })
    }
}
