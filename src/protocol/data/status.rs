//! The read-only status of a node, for operators, hooks, scripts and the simulator's checks.
//!
//! A status is a snapshot: every field is copied or derived from the node's state at the same
//! moment.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use crate::data::effects::{ChangeReason, EndCause, Fitness, StopReason};
use crate::data::fitness::Suitability;
use crate::data::membership::{MemberRole, Policy, Unheard};
use crate::data::outlook::{KnownLoss, NextStep, PendingFailback};
use crate::data::types::{ClusterId, Label, Moment, NodeId, Position, StorageId, Term, Words};
use crate::data::undo::{ReleasedTerm, UndoState};

/// The current role of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CurrentRole {
    /// The node is the active master, and has a valid lease.
    Master,
    /// The node has won the election, but still has to commit cluster.yaml in its term and obtain a
    /// lease.
    Winner,
    /// The node has ceased to be master, but the programs that it ran are not confirmed dead.
    Stopping,
    /// The node is running for election.
    Candidate,
    /// The node follows a master, or waits for one.
    Follower,
}

/// How this node knows who is master.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum MasterSource {
    /// This node is the master.
    Own,
    /// This node receives the master's heartbeats.
    Direct,
    /// The given peer receives the master's heartbeats, and has reported the master to this node.
    ToldBy(NodeId),
}

/// The master, as far as a node knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KnownMaster {
    pub id: NodeId,
    pub address: Label,
    pub term: Term,
    /// How this node learned of the master.
    pub master_source: MasterSource,
}

/// The previous master, and how its mastership ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Predecessor {
    pub id: NodeId,
    /// How its mastership ended, as far as this node knows.
    pub end: TermEnd,
}

/// How a mastership ended, as far as this node knows.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum TermEnd {
    /// The master stopped responding, so the voters' promises to it expired.
    Silent,
    /// The master's daemon crashed, and was restarted.
    Crashed,
    /// The master gave up mastership, and this node has not learned why.
    Released,
    /// The master stopped for the given cause.
    Stopped(EndCause),
}

impl fmt::Display for TermEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent => f.write_str("it stopped responding"),
            Self::Crashed => f.write_str("its daemon crashed"),
            Self::Released => ChangeReason::Released.fmt(f),
            Self::Stopped(cause) => cause.fmt(f),
        }
    }
}

/// A peer, as seen by this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerStatus {
    pub id: NodeId,
    pub address: Label,
    pub role: MemberRole,
    /// The storage id that cluster.yaml lists for the peer.
    pub storage: StorageId,
    /// The storage id in the peer's last report.
    pub reported_storage: Option<StorageId>,
    /// Whether cluster.yaml allows the peer to become master.
    pub may_lead: bool,
    /// Whether the peer is reachable, which means that a message from it has arrived within
    /// `dead_after`.
    pub is_heard: bool,
    /// Whether the peer reports that it receives this node's messages. `None` if the peer is
    /// unreachable. Peers make this report only about voters, so it is also `None` if this node is
    /// not a voter.
    pub hears_us: Option<bool>,
    /// The time since the peer's last message, or `None` if no message has ever arrived.
    pub last_heard: Option<Duration>,
    /// How long the peer has been reachable without a gap of `dead_after`.
    pub streak: Option<Duration>,
    /// The last measured round trip.
    pub round_trip: Option<Duration>,
    /// The term and version of the peer's cluster.yaml.
    pub position: Option<Position>,
    pub term: Option<Term>,
    /// Whether the peer can vote at present.
    pub is_vote_ready: Option<bool>,
    /// Whether the peer has cleaned up after its last mastership. `None` if the peer is
    /// unreachable.
    pub undo: Option<UndoState>,
    /// The cleanup state in the peer's last report, even if the peer has become unreachable since.
    ///
    /// The state is `Pending` while any process that the peer ran as master is alive.
    pub last_undo: Option<UndoState>,
    /// Whether the peer's last report says that its disk has failed, so that it can neither clean
    /// up nor become master (R290).
    pub is_defunct: bool,
    /// The last term that the peer has given up as master, if this daemon process received the
    /// announcement. The value is kept when the peer becomes unreachable.
    pub release: Option<ReleasedTerm>,
    pub is_healthy: Option<bool>,
    /// The freshness of the peer's data, as reported by the peer.
    pub freshness: Option<u64>,
    /// The remaining time for which the peer does not run for election after a step-down.
    pub hold_off_left: Option<Duration>,
    /// The master that the peer follows.
    pub follows: Option<NodeId>,
    /// The voters whose messages the peer receives.
    pub hears: Vec<NodeId>,
    /// Whether the peer's clock deviates so much that its acknowledgements do not count for a lease
    /// (R27).
    pub is_clock_deviant: bool,
    /// The rate of the peer's clock relative to this node's, as last measured.
    pub clock: Option<ClockRate>,
}

/// The rate of a peer's clock relative to this node's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockRate {
    /// The deviation in parts per million. Positive if the peer's clock is faster.
    pub off_ppm: i64,
    /// The uncertainty of `off_ppm`, in parts per million. It arises because the peer read its
    /// clock at an unknown moment between request and reply.
    pub within_ppm: u64,
}

/// The progress of stopping all services, hooks and programs for maintenance (R77).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Suspension {
    /// Something may still run.
    Stopping,
    /// Nothing runs on any node, as far as this node can tell.
    Complete,
}

/// The status of one node at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// When this status was taken.
    pub at: Moment,
    /// The name of this node.
    pub node: NodeId,
    /// The storage id of this node's disk.
    pub storage: StorageId,
    pub cluster_name: Label,
    pub cluster: ClusterId,
    /// The generation of the cluster, which only a forced recovery increases.
    pub generation: u64,
    /// The current role of this node.
    pub current_role: CurrentRole,
    /// The term that this node has stored on disk.
    pub term: Term,
    /// The master, as far as this node knows.
    pub master: Option<KnownMaster>,
    /// The time since `master` last changed.
    pub since: Duration,
    /// How this node learned of the current master, or that there is none.
    pub reason: Option<ChangeReason>,
    /// The previous master, if this node saw one.
    pub predecessor: Option<Predecessor>,
    /// How many changes of master this node saw, including those to no master.
    pub changes: u64,
    /// When this master must begin to stop unless its lease is renewed. The deadline applies as
    /// soon as either of the node's two clocks reaches it. `None` unless `current_role` is
    /// `Master`.
    pub acting_until: Option<Moment>,
    /// The time until this node's lease expires, if it holds one.
    pub lease_left: Option<Duration>,
    /// For about how long this master refuses a change of voters, because a supervisor may still
    /// rely on an earlier, longer lease (R304). `None` while an edit is pending.
    pub lease_shortfall: Option<Duration>,
    /// The master to which this node has promised its support, and the time until the promise
    /// expires.
    pub promise: Option<(NodeId, Duration)>,
    /// The remainder of the quiet period, in which a node does not vote after it has started (R12).
    pub quiet_left: Option<Duration>,
    /// Whether the disk has failed (R4), or this node has withdrawn from the cluster.
    pub is_storage_failed: bool,
    /// Why this node has withdrawn from the cluster, if it has (R101).
    pub withdrawn: Option<Words>,
    /// Whether this node has cleaned up after its last mastership (R84).
    pub undo: UndoState,
    /// Whether this node has a `fence` hook.
    pub has_fence: bool,
    /// Whether this node became master of the current term through a forced transfer (R224).
    pub is_forced: bool,
    /// The master, if it is in a planned stop. It is then stopping its programs and hooks, but
    /// still renews its lease (R83).
    pub stopping_master: Option<NodeId>,
    /// Whether a handover is waiting for the successor's data (R97, R332).
    pub awaits_copy: bool,
    /// A voter that cannot write to its disk, if the lease owner can therefore commit nothing. The
    /// owner then sends no alerts (M10).
    pub unwritable_voter: Option<NodeId>,
    /// The health of this node, and the freshness of its data.
    pub fitness: Fitness,
    /// Whether a hook or a program kept failing when this node was last master (R41).
    pub has_given_up: bool,
    /// Whether a hook on this master failed to clean up after the node's previous term. Such a
    /// failure prevents a failback, which is an automatic handover to a preferred node (R41).
    pub has_failed_to_undo: bool,
    /// What the master will do about a service or program that is down (R200). Any time in it
    /// refers to this node's clocks.
    pub next_step: Option<NextStep>,
    /// The remaining time for which this node does not run for election after a step-down.
    pub hold_off_left: Option<Duration>,
    /// The automatic handover that the master is going to begin.
    pub failback: Option<PendingFailback>,
    /// A fault of this master that would cause a handover if automatic handovers were enabled.
    pub fault: Option<StopReason>,
    /// The number of reachable voters, including this node if it votes.
    pub quorum_have: usize,
    /// The number of voters that form a majority.
    pub quorum_need: usize,
    /// The term and version of the newest cluster.yaml that this node has accepted.
    pub accepted: Position,
    /// The term and version of the committed cluster.yaml.
    pub committed: Position,
    /// The revision of the committed cluster.yaml.
    pub revision: u64,
    /// All other members that this node communicates with. An observer lists only the members that
    /// vote.
    pub peers: Vec<PeerStatus>,
    /// The problems that would prevent a failover if the current master were lost now.
    pub blockers: Vec<FailoverBlocker>,
    /// Whether cluster.yaml or a floor limits how far the data of a successor may lag.
    pub has_lag_limit: bool,
    /// If this node is the master, the data that it is known to lack (R306).
    pub loss: Option<KnownLoss>,
    /// The policy for choosing the master, from the committed cluster.yaml.
    pub policy: Policy,
    /// Whether mastership moves automatically, according to the committed cluster.yaml.
    pub moves_by_itself: bool,
    /// The progress of stopping everything for maintenance. `None` unless that kind of maintenance
    /// is on.
    pub suspension: Option<Suspension>,
    /// The timing in force.
    pub timing: crate::data::timing::Timing,
    /// The length of the promise that this node requests as master, and the reason for that length.
    /// A promise is a period in which a voter elects no other node. A node that is not master
    /// reports the length that it would request.
    pub promise_asked: (Duration, PromiseReason),
}

/// The most frequently read fields of `Status`. They are cheap enough to compute after every step
/// of the state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StatusSummary {
    /// The current role of this node.
    pub current_role: CurrentRole,
    /// The term that this node has stored on disk.
    pub term: Term,
    /// The master, as far as this node knows.
    pub master: Option<NodeId>,
    /// Whether a majority of the voters is reachable from this node.
    pub has_quorum: bool,
    /// Whether the disk failed (R4).
    pub is_storage_failed: bool,
    /// Whether this node is healthy.
    pub is_healthy: bool,
}

/// A member in the ranking of possible masters, with the facts that determine its rank.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RankedMember {
    pub id: NodeId,
    /// Why the member cannot become master, or is elected only as a last resort. `None` if it could
    /// become master now.
    pub ineligibility: Option<Ineligibility>,
    /// The known reasons why the services might not run well on the member.
    pub prospect: Suitability,
    /// The member's priority in cluster.yaml.
    pub priority: u32,
    /// The freshness of the member's data, as reported by the member.
    pub freshness: Option<u64>,
    /// The position at which the member's data has parted from the master's, if only that counts
    /// (R331).
    pub forked_at: Option<u64>,
    /// Whether the member's data lags behind the active master's by more than `max_lag` (R99).
    pub is_lagging: bool,
    /// How long the member's daemon has been running, as far as this node knows.
    pub age: Duration,
    /// Whether the member was the last master, as far as this node knows.
    pub is_incumbent: bool,
}

/// The reason why a member cannot become master at present, or is elected only as a last resort.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ineligibility {
    /// The member is a witness or an observer.
    NeverLeads(MemberRole),
    /// The member's data is incomplete, and cluster.yaml requires complete data.
    OutOfSync,
    /// The member's data lags behind that of another possible master by more than `max_lag` (R72).
    DataBehind,
    /// The member's data is below the last master's floor, or lags behind that master by more than
    /// `max_lag_on_failover` (R98).
    BehindLastMaster,
    /// The member is on standby, so it is elected only if no other node can lead.
    Standby,
    /// No message from the member has arrived within `dead_after`.
    NotHeard,
    /// The member is unhealthy, so it is elected only if no other node can lead.
    Unhealthy,
    /// The member has stepped down or crashed recently, so it is elected only if no other node can
    /// lead.
    HeldOff,
    /// The member is shutting down, cannot write to its disk, has a disk other than the listed one,
    /// or does not understand cluster.yaml.
    Unable,
}

/// The settings that limit how far the data of a successor may lag behind the master's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LagLimit {
    /// The setting `max_lag`. If the data of every candidate lags by more than this, the one with
    /// the freshest data is still elected. Any writes that it has missed are lost.
    MaxLag,
    /// The floor, or `max_lag_on_failover`. If all nodes exceed it, no master is elected.
    OnFailover,
}

/// A problem that would prevent a failover now, or would leave the cluster with an unusable master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FailoverBlocker {
    /// Without the master, too few voters would remain.
    TooFewVoters {
        /// The number of voters that would remain, this node included.
        remaining: usize,
        /// The number of voters that form a majority.
        need: usize,
    },
    /// This voter cannot vote now.
    NotVoteReady(NodeId),
    /// This node's disk failed.
    StorageFailed,
    /// This node has withdrawn from the cluster (R101).
    Withdrawn,
    /// None of the remaining nodes may lead.
    NobodyMayLead,
    /// The data of every possible successor lags too far behind the data of the current or lost
    /// master. `limit` names the setting that is exceeded.
    DataBehind {
        limit: LagLimit,
        master: NodeId,
        /// The successor with the newest data.
        freshest: NodeId,
        /// How far the data of `freshest` lags behind, or `None` if its freshness is unknown.
        lag: Option<u64>,
    },
    /// A limit on the lag is configured, but the given master does not know how fresh its own data
    /// is.
    LagUnknown(NodeId),
    /// Every possible successor with recent enough data is unhealthy.
    OnlyUnhealthy,
    /// Enough voters would remain, but no possible master would be connected to a majority in both
    /// directions.
    Apart {
        /// The node that is assumed to fail. This is either the master or the node that reports
        /// this status.
        without: NodeId,
        /// The first link that was found to fail, with the direction in which it fails.
        unheard: Unheard,
    },
}

/// Why a master requests promises of their current length. A promise is a period in which a voter
/// votes for no node other than the master. With adaptive timing, its length depends on the
/// observed message delays.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PromiseReason {
    /// Adaptive timing is off.
    Fixed,
    /// The master requests the longest possible promise. Either it has not measured message delays
    /// for long enough yet, or an edit of cluster.yaml needs a lease of full length.
    Learning,
    /// A message from the given voter was late by the given duration.
    Delay(NodeId, Duration),
    /// A message of this voter is overdue.
    Silence(NodeId),
    /// No message has been late recently, so the length of the promises is gradually decreasing.
    Falling,
    /// No message has been late recently, so the shortest promise is used.
    Quiet,
}

impl fmt::Display for PromiseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed => f.write_str("the timing is fixed"),
            Self::Learning => f.write_str("still measuring delays"),
            Self::Delay(id, late) => {
                write!(f, "a message from {id} was {} ms late", late.as_millis())
            }
            Self::Silence(id) => write!(f, "{id} is overdue"),
            Self::Falling => f.write_str("no recent delays, getting shorter"),
            Self::Quiet => f.write_str("no recent delays"),
        }
    }
}
