//! The read-only status of a node, for people, hooks, scripts and the checks of the simulator.
//!
//! Every field is copied or derived from the state at one moment.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use crate::data::effects::{Fitness, StopReason};
use crate::data::fitness::Suitability;
use crate::data::membership::{MemberRole, Policy, Unheard};
use crate::data::outlook::{NextStep, PendingFailback};
use crate::data::types::{ClusterId, Label, Moment, NodeId, Position, StorageId, Term, Words};
use crate::data::undo::{ReleasedTerm, UndoState};

/// The present role of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CurrentRole {
    /// Acts as master under a valid lease.
    Master,
    /// Has won the election, and is committing its document and collecting its lease.
    Winner,
    /// Is no longer master, but programs that it ran are not confirmed dead.
    Stopping,
    /// Stands for election.
    Candidate,
    /// Follows a master, or waits for one.
    Follower,
}

/// How this node knows who is master.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum MasterSource {
    /// This node is the master.
    Own,
    /// From the master's own heartbeats.
    Direct,
    /// From this peer, which hears the master.
    ToldBy(NodeId),
}

/// The master, as far as a node knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KnownMaster {
    pub id: NodeId,
    pub address: Label,
    pub term: Term,
    /// How this node knows.
    pub master_source: MasterSource,
}

/// The previous master, and how its mastership ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Predecessor {
    pub id: NodeId,
    /// How its mastership ended, as far as this node knows.
    pub end: TermEnd,
}

/// How a mastership ended, as seen by another node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum TermEnd {
    /// The promises to it expired without being renewed.
    Silent,
    /// Its daemon crashed, and was started again.
    Crashed,
    /// An operator moved mastership.
    ByHand,
    /// The master handed over to the preferred node.
    Failback,
    /// The master gave up mastership for another reason.
    Released,
    /// This node was the master, and knows the reason.
    Stopped(StopReason),
}

/// A peer, as seen by this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerStatus {
    pub id: NodeId,
    pub address: Label,
    pub role: MemberRole,
    /// The storage id that the document lists for it.
    pub storage: StorageId,
    /// The storage id in its last report.
    pub reported_storage: Option<StorageId>,
    /// Whether the document lets it become master.
    pub may_lead: bool,
    /// Whether this node heard it within `dead_after`.
    pub is_heard: bool,
    /// Whether it reports that it hears this node. `None` while it is not heard, and if this node
    /// does not vote, because peers report this for voters only.
    pub hears_us: Option<bool>,
    /// The time since its last message, or `None` if there never was one.
    pub last_heard: Option<Duration>,
    /// How long it has been heard without a gap of `dead_after`.
    pub streak: Option<Duration>,
    /// The last measured round trip.
    pub round_trip: Option<Duration>,
    /// The position of its document.
    pub position: Option<Position>,
    pub term: Option<Term>,
    /// Whether it can vote now.
    pub is_vote_ready: Option<bool>,
    /// Whether it has undone its last mastership. `None` if it is not heard, or older than 0.7.
    pub undo: Option<UndoState>,
    /// The same by its last report, whether it is still heard or not. While anything that it ran as
    /// master is alive, that is pending. A release before 0.7 counts as done otherwise.
    pub last_undo: Option<UndoState>,
    /// Whether it reports that its disk has failed, and that it can neither clean up nor lead (R290).
    pub is_defunct: bool,
    /// Its last release that this process received, whether it is still heard or not.
    pub release: Option<ReleasedTerm>,
    pub is_healthy: Option<bool>,
    /// How fresh its data is, as it reports.
    pub freshness: Option<u64>,
    /// How much longer it does not stand after a step-down.
    pub hold_off_left: Option<Duration>,
    /// The master that it follows.
    pub follows: Option<NodeId>,
    /// The voters that it hears.
    pub hears: Vec<NodeId>,
    /// Whether its clock deviates too much to count for a lease (R27).
    pub is_clock_deviant: bool,
    /// The rate of its clock relative to this node's, as last measured.
    pub clock: Option<ClockRate>,
}

/// The rate of a peer's clock relative to this node's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClockRate {
    /// The deviation in parts per million. Positive if the peer's clock is faster.
    pub off_ppm: i64,
    /// The uncertainty in parts per million: the peer read its clock at an unknown moment between
    /// request and reply.
    pub within_ppm: u64,
}

/// How far everything that acts has stopped, while maintenance stops it (R77).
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
    /// Raised by forced recovery only.
    pub generation: u64,
    /// The present role.
    pub current_role: CurrentRole,
    /// Its durable term.
    pub term: Term,
    /// The master, as far as this node knows.
    pub master: Option<KnownMaster>,
    /// How long this has been so.
    pub since: Duration,
    /// How this node learned of the present master, or that there is none.
    pub reason: Option<crate::data::effects::ChangeReason>,
    /// The previous master, if this node saw one.
    pub predecessor: Option<Predecessor>,
    /// How many changes of master this node saw, including those to no master.
    pub changes: u64,
    /// While `current_role` is `Master`: acting ends when either clock reaches this, unless the
    /// lease is renewed.
    pub acting_until: Option<Moment>,
    /// While a lease is held: the time left until its end.
    pub lease_left: Option<Duration>,
    /// While a promise is running: the master to which it was given, and the time left.
    pub promise: Option<(NodeId, Duration)>,
    /// The rest of the quiet period (R12), if it is running.
    pub quiet_left: Option<Duration>,
    /// Whether the disk failed (R4), or this node has withdrawn.
    pub is_storage_failed: bool,
    /// Why this node has withdrawn (R101).
    pub withdrawn: Option<Words>,
    /// Whether this node has undone its last mastership (R84).
    pub undo: UndoState,
    /// Whether this node has a `fence` hook.
    pub has_fence: bool,
    /// Whether a forced transfer has given the present term to this node (R224).
    pub is_forced: bool,
    /// The master that is stopping its programs and hooks, and still renews its lease (R83).
    pub stopping_master: Option<NodeId>,
    /// Health and freshness of this node.
    pub fitness: Fitness,
    /// Whether a hook or a program kept failing when this node was last master (R41).
    pub has_given_up: bool,
    /// Whether a hook of this master could not undo its last term, which prevents a failback (R41).
    pub has_failed_to_undo: bool,
    /// What the master will do about something that is down, by this node's clocks (R200).
    pub next_step: Option<NextStep>,
    /// The rest of the hold-off after a step-down, if there is one.
    pub hold_off_left: Option<Duration>,
    /// The automatic handover that the master is going to begin.
    pub failback: Option<PendingFailback>,
    /// A fault of this master that does not move mastership, because only operators do.
    pub fault: Option<StopReason>,
    /// The number of voters heard, including this node if it votes.
    pub quorum_have: usize,
    /// The number of voters needed.
    pub quorum_need: usize,
    /// The position of the accepted document.
    pub accepted: Position,
    /// The position of the committed document.
    pub committed: Position,
    /// The committed document's content revision.
    pub revision: u64,
    /// All other members that this node communicates with. For an observer, only those that vote.
    pub peers: Vec<PeerStatus>,
    /// What would prevent the election of another master if the present one were lost now.
    pub blockers: Vec<FailoverBlocker>,
    /// Whether the document limits the lag of a successor.
    pub has_lag_limit: bool,
    /// The preference policy of the committed document.
    pub policy: Policy,
    /// Whether mastership moves automatically, by the committed document.
    pub moves_by_itself: bool,
    /// Set while maintenance stops everything.
    pub suspension: Option<Suspension>,
    /// The timing in force.
    pub timing: crate::data::timing::Timing,
    /// The promise that this node asks for, or would ask for as master, and why.
    pub promise_asked: (Duration, PromiseReason),
}

/// The most frequently read fields, cheap enough to be taken after every step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StatusSummary {
    /// The present role.
    pub current_role: CurrentRole,
    /// Its durable term.
    pub term: Term,
    /// The master, as far as this node knows.
    pub master: Option<NodeId>,
    /// Whether it hears a majority of the voters.
    pub has_quorum: bool,
    /// Whether the disk failed (R4).
    pub is_storage_failed: bool,
    /// Whether this node is healthy.
    pub is_healthy: bool,
}

/// The rank of a member among the possible masters, and the reason for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RankedMember {
    pub id: NodeId,
    /// What prevents it from leading, or makes it a last resort. `None` if it could lead now.
    pub ineligibility: Option<Ineligibility>,
    /// Whether it would run the services.
    pub prospect: Suitability,
    /// Its priority in the document.
    pub priority: u32,
    /// How fresh its data is, as it reports.
    pub freshness: Option<u64>,
    /// Whether it is behind the acting master by more than `max_lag` (R99).
    pub is_lagging: bool,
    /// How long its process has been running, as far as this node can tell.
    pub age: Duration,
    /// Whether it was the last master, as far as this node knows.
    pub is_incumbent: bool,
}

/// Why a member could not lead now, or only as a last resort.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ineligibility {
    /// It is a witness or an observer.
    NeverLeads(MemberRole),
    /// Its data is incomplete, and the document requires complete data.
    OutOfSync,
    /// Its data is older than that of another possible master by more than `max_lag` (R72).
    DataBehind,
    /// Its data is behind that of the last master by more than `max_lag_on_failover` (R98).
    BehindLastMaster,
    /// It is on standby, and therefore a last resort.
    Standby,
    /// It was not heard within dead_after.
    NotHeard,
    /// It is unhealthy, and therefore a last resort.
    Unhealthy,
    /// It is held off after a step-down or a crash, and therefore a last resort.
    HeldOff,
    /// It is shutting down, cannot write, has another disk, or does not understand the document.
    Unable,
}

/// The limits on the lag of a successor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LagLimit {
    /// `max_lag`: the freshest node is elected even so, and the difference is lost.
    MaxLag,
    /// `max_lag_on_failover`: nobody is elected.
    OnFailover,
}

/// What would prevent a failover now, or keep it from ending with a usable master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FailoverBlocker {
    /// Without the master, too few voters would remain.
    TooFewVoters {
        /// The number of voters that would remain, this node included.
        remaining: usize,
        /// The number needed.
        need: usize,
    },
    /// This voter cannot vote now.
    NotVoteReady(NodeId),
    /// This node's disk failed.
    StorageFailed,
    /// This node has withdrawn (R101).
    Withdrawn,
    /// None of the remaining nodes may lead.
    NobodyMayLead,
    /// Every possible successor is further behind the master, present or lost, than `limit` allows.
    DataBehind {
        limit: LagLimit,
        master: NodeId,
        /// The successor with the newest data.
        freshest: NodeId,
        /// How far that one is behind. `None` if its position is unknown.
        lag: Option<u64>,
    },
    /// There is a limit on the lag, but this master does not know its position.
    LagUnknown(NodeId),
    /// Every successor that has the data is unhealthy.
    OnlyUnhealthy,
    /// Enough voters would remain, but no possible master would be connected to a majority in both
    /// directions.
    Apart {
        /// The node that would be lost: the master, or the node that was asked for its status.
        without: NodeId,
        /// The first direction that fails.
        unheard: Unheard,
    },
}

/// Why promises are as long as they are.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum PromiseReason {
    /// The timing does not adapt.
    Fixed,
    /// The node has not measured for long enough, or an edit needs a full lease.
    Learning,
    /// A message of this voter was so late.
    Delay(NodeId, Duration),
    /// A message of this voter is overdue.
    Silence(NodeId),
    /// There is no reason for the present length any more.
    Falling,
    /// Nothing was late.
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
