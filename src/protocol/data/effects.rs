//! The inputs of a node, and the effects that it returns.
//!
//! The daemon or the simulator executes the effects, in the order of the fields.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use crate::data::durable::{Document, Durable};
use crate::data::message::{Envelope, HandoverRefusal, Message, VoteRefusal};
use crate::data::outlook::MasterPosition;
use crate::data::types::{Moment, NodeId, Position, RequestId, Term, Words};
use crate::data::undo::UndoReport;

pub use crate::data::alarm::Alarm;
pub use crate::data::edit::{EditOutcome, Rejection};
pub use crate::data::fitness::Fitness;

/// An input of the node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[expect(clippy::large_enum_variant, reason = "most inputs are messages, and none is stored")]
pub enum Input {
    /// Time has passed: the `wake` time of the last effects has come.
    Tick,
    /// A message from `from`, which the session has authenticated.
    Received { from: NodeId, message: Message },
    /// A connection to `to` was opened. The node sends its state at once.
    Connected { to: NodeId },
    /// Every record up to this sequence number is on disk.
    Persisted {
        /// The newest sequence number on disk.
        sequence: u64,
    },
    /// The disk refuses records, because it is full or read-only. Its content is intact, and the
    /// newest record will be tried again. The next `Persisted` reports success (R4).
    PersistRefused,
    /// A write failed. Nothing newer than the last `Persisted` can be relied on (R4).
    PersistFailed {
        /// The error of the operating system.
        error: Words,
    },
    /// Another cluster continues in the place of this one, or this disk must not count. The node
    /// neither stands nor votes, and as master it hands over to nobody (R101).
    Withdraw {
        /// Why, and what to do, for people.
        reason: Words,
    },
    /// The reason for `Withdraw` is over (R103).
    Resume,
    /// Everything that acted in `term` is confirmed dead (R34).
    Stopped {
        /// The term in which it acted.
        term: Term,
    },
    /// The state of the hooks has changed. Whether a term is undone is reported before `Stopped`.
    Undo(UndoReport),
    /// The longest time that anything which acts now may take to stop in a planned end, from the
    /// beginning of that end (R83).
    StopTime(Duration),
    /// Whether a job runs under this node's mastership, or is about to (R180).
    RunsJob(bool),
    /// The hooks were changed, so the failures of the former ones say nothing (R41).
    HooksChanged,
    /// Whether this winner waits for a former master to clean up or to be fenced (R95, R220).
    AwaitsFence(bool),
    /// The other nodes that the record of holders names for earlier terms (R222).
    FormerHolders(BTreeSet<NodeId>),
    /// This winner cannot act, because the stop of the holder `to` has failed (R221).
    HandBack { to: NodeId },
    /// Whether the record of holders names this node, or will when it is master (R168).
    IsHolder(bool),
    /// The record of holders shows how `term` has ended, which may now be released (R169).
    EndRecorded { term: Term },
    /// By the record of holders, `node` may hold something of `term` while another node acts.
    LeftBehind { node: NodeId, term: Term },
    /// As `Leave`, but the next process starts at once, so no master has to stop for it (R168).
    Restart,
    /// An earlier process of this node acted in `term` and did not release it. It is dead, and so
    /// is everything that it ran (R80).
    CrashCleared {
        /// The term in which it acted.
        term: Term,
    },
    /// Clocks or scheduling cannot be relied on at present (R21).
    Suspicion(ClockFault),
    /// Fitness and freshness of this node. Until the first report it counts as fit, with unknown
    /// freshness.
    Condition(Fitness),
    /// A run of the `position` command is over. Its result came before, as a `Condition`.
    Sampled {
        /// When the run began.
        began: Moment,
    },
    /// A request of a local client. The reply carries `request`.
    Asked {
        /// Identifies the reply.
        request: RequestId,
        client_request: ClientRequest,
    },
    /// This node is shutting down: hand over, then set `Effects::left`.
    Leave,
}

/// The requests of local clients.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ClientRequest {
    /// Move mastership to `to`, or to the best other node.
    Transfer {
        /// The requested master.
        to: Option<NodeId>,
    },
    /// Move mastership to `to`, even if its data is older.
    ForceTransfer {
        /// The requested master.
        to: NodeId,
    },
    /// Give up mastership, and do not stand for `hold_off` unless no other node can lead.
    StepDown {
        /// The length of the hold-off.
        hold_off: Duration,
        /// Who asks for it, and why.
        reason: StepDownReason,
    },
    /// End the hold-off of `node` after a step-down. There is no reply.
    Online { node: NodeId },
    /// Replace the document's content if it is still at `revision` (R43).
    Propose {
        /// The content revision that the edit is based on.
        revision: u64,
        /// The new content. The protocol sets its position and revision.
        document: Document,
    },
    /// Replace the document's attachment, if this node acts as master and the document is still at
    /// the same position (R78).
    Attach {
        /// The present document, with the new attachment.
        document: Document,
    },
}

/// Why this node has to step down.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum StepDownReason {
    /// An operator requested it.
    Operator,
    /// A write to this node's disk does not complete.
    StalledStorage,
    /// The `master` hook failed permanently.
    HookFailed,
    /// The program under `quorate run` repeatedly ends right after its start.
    ProgramFailed,
    /// The supervisor that stops what runs as master is gone.
    GuardLost,
}

/// Why the clocks or the scheduling are unreliable (R21).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ClockFault {
    /// The election loop ran this much later than its wake-up time.
    Stall(Duration),
    /// `CLOCK_REALTIME` jumped by this much against `CLOCK_BOOTTIME`.
    WallClockJump(Duration),
    /// The two clocks differ by more than 1 % over the last ten seconds or more.
    ClocksDisagree,
}

/// The effects of a step. They must be executed in the order of the fields.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[must_use]
pub struct Effects {
    /// First: orders to everything that acts under mastership, so that a stop is never late.
    pub orders: Vec<ActivityOrder>,
    /// Then: the newest record for the disk. It replaces any record that is not written yet.
    pub persist: Option<Durable>,
    /// Then: messages to send. What had to be durable before them already is.
    pub mail: Vec<Envelope>,
    /// Then: replies to local clients.
    pub answers: Vec<(RequestId, ClientReply)>,
    /// Then: events for the log, hooks and people.
    pub events: Vec<Event>,
    /// Then: run the `position` command at once, or right after the present run (R96).
    pub sample: bool,
    /// Set after `Input::Leave`, once this node holds nothing any more and may exit.
    pub left: bool,
    /// Last: when to call again with `Input::Tick` at the latest, by either clock.
    pub wake: Option<Moment>,
}

/// An order to everything that acts under mastership.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ActivityOrder {
    /// Start to act. Stop without a further order when either clock reaches `until`.
    Start {
        /// The fencing token (R35).
        term: Term,
        /// The end of the lease less the stop budget, unless it is extended.
        until: Moment,
        /// The end of the lease less the time for killing. Whatever still runs then is killed.
        kill: Moment,
    },
    /// Continue to act, now until `until`.
    Extend {
        /// The fencing token.
        term: Term,
        /// The new end; it may be earlier than the old one (R25).
        until: Moment,
        /// The new time for killing. It comes together with `until`, so that a longer stop time
        /// never applies to a lease that is too short for it.
        kill: Moment,
    },
    /// Stop now. Whatever still runs at `kill` is killed. `Input::Stopped` confirms it.
    Stop {
        /// The fencing token.
        term: Term,
        /// When to kill.
        kill: Moment,
    },
    /// Stop now, each program and hook within its own time limit (R83). The order is repeated
    /// whenever the lease changes, until `Input::Stopped` confirms it.
    Drain {
        /// The fencing token.
        term: Term,
        /// When to kill whatever still runs, unless the lease is renewed.
        kill: Moment,
        /// What is killed earlier even if it is.
        limit: Option<StopLimit>,
    },
}

/// What does not get its own time in a planned end, and when it is killed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum StopLimit {
    /// Jobs, because a service is down until mastership has moved (R178).
    Jobs(Moment),
    /// Everything but services and hooks, because the node is broken (R83, R179).
    All(Moment),
}

/// The reply to a `ClientRequest`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ClientReply {
    /// Mastership has moved.
    HandedOver {
        /// The new master.
        to: NodeId,
        term: Term,
    },
    /// Mastership was given up. No successor was seen yet.
    SteppedDown,
    /// The handover was refused or called off. Mastership stays where it was.
    HandoverRefused(HandoverRefusal),
    /// The old master stopped, but no new one was seen in time. Ask for the master again.
    HandoverUnknown,
    Edited(EditOutcome),
}

/// The events that a node reports, in their order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Event {
    /// This node stands for election.
    Standing {
        /// The term of the candidacy.
        term: Term,
    },
    /// A candidacy failed.
    ElectionFailed {
        term: Term,
        /// The voters that refused, and why.
        refusals: Vec<(NodeId, VoteRefusal)>,
        /// The voters that did not reply.
        silent: Vec<NodeId>,
    },
    /// The data positions that decided an election or a handover.
    Compared {
        /// The term of the master that was chosen.
        term: Term,
        /// The nodes that could have been chosen.
        positions: Vec<ComparedPosition>,
        /// The position that `max_lag_on_failover` was applied to.
        last_master: Option<MasterPosition>,
    },
    /// This node won the election for `term`, and does not act yet.
    Won { term: Term },
    /// This node begins to act as master.
    Elected {
        /// The term: the fencing token.
        term: Term,
        /// The duration of each phase of the election.
        election_timing: ElectionTiming,
    },
    /// This node stops acting as master.
    Demoted {
        /// The term that ends.
        term: Term,
        /// Why.
        reason: StopReason,
    },
    /// Everything that acted in `term` is dead.
    StopConfirmed { term: Term },
    /// The master that this node knows has changed, or leads a new term.
    MasterChanged {
        /// The previous master.
        from: Option<NodeId>,
        /// The new master.
        to: Option<NodeId>,
        /// The present term.
        term: Term,
        /// How this node learned of the change.
        reason: ChangeReason,
        /// If the previous master fell silent or crashed: the time since it was last seen acting.
        silent_for: Option<Duration>,
    },
    /// This node hears a majority of the voters again, or no longer does.
    QuorumChanged {
        /// Whether it hears one now.
        has_quorum: bool,
        /// The number of voters heard, including this node.
        have: usize,
        /// The number needed.
        need: usize,
    },
    /// A peer is heard again, or no longer is.
    PeerChanged { peer: NodeId, is_heard: bool },
    /// A peer that this node hears has not heard this node for `dead_after`, or hears it again.
    HearingChanged {
        peer: NodeId,
        /// Whether it reports that it hears this node.
        hears_us: bool,
    },
    /// A new document was committed.
    DocumentCommitted {
        position: Position,
        /// Its content revision.
        revision: u64,
    },
    /// This node began a handover.
    HandoverBegun {
        /// The successor, or `None` if none was chosen.
        to: Option<NodeId>,
        /// Why.
        reason: StopReason,
    },
    /// This node has stopped for a handover, but keeps mastership: it stands for a new term (R85).
    HandoverCalledOff { why: HandoverRefusal },
    /// An alarm, which a person has to look at.
    Alarm(Alarm),
}

/// The data position of one node in an election or a handover.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ComparedPosition {
    pub node: NodeId,
    /// `None` if it is unknown.
    pub value: Option<u64>,
    /// Whether it was sampled after the last master ended. If not, it is the last known value.
    pub is_current: bool,
}

/// The duration of each phase of an election, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct ElectionTiming {
    /// From the last sign of life of the old master to standing. Zero if there was no master.
    pub detect: Duration,
    /// From standing to a majority of votes.
    pub vote: Duration,
    /// From the majority of votes to a committed document of the new term and a sufficient lease.
    pub commit: Duration,
}

/// Why a master stops.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum StopReason {
    /// The lease was not renewed: too few voters replied.
    LeaseRanOut,
    /// A voter is in a higher term (R17).
    HigherTerm { voter: NodeId, term: Term },
    /// An operator requested a transfer.
    TransferAsked,
    /// A preferred node has returned, and the failback delay is over.
    Failback,
    /// An operator told this node to step down.
    StepDownAsked,
    /// The daemon of this node is shutting down.
    Leaving,
    /// The service runner of this node was told to exit (R178).
    RunnerLeaving,
    /// The disk failed (R4).
    StorageFailed,
    /// This node has withdrawn from its cluster (R101).
    Withdrawn,
    /// A write to this node's disk does not complete.
    StalledStorage,
    /// This node is starting or broken, or services fail on it.
    Unhealthy,
    /// This node is on standby.
    Standby,
    /// A former master could not clean up, and is the only node that may act (R221).
    HolderLeads,
    /// So many voters are shutting down that no majority will be left (R168).
    VotersLeaving,
    /// Maintenance stops everything on all nodes (R77).
    Suspended,
    /// The `master` hook failed permanently.
    HookFailed,
    /// The program under `quorate run` repeatedly ends right after its start.
    ProgramFailed,
    /// The supervisor that stops what runs as master is gone.
    GuardLost,
    /// The winner got no lease, or no commit, within `dead_after` (R16).
    NeverActivated,
    /// What ran as master ended by itself, or its supervisor did.
    ActivityEnded,
    /// There is a master in a later term.
    Superseded {
        /// That master.
        by: NodeId,
    },
}

impl From<StepDownReason> for StopReason {
    fn from(reason: StepDownReason) -> Self {
        match reason {
            StepDownReason::Operator => Self::StepDownAsked,
            StepDownReason::StalledStorage => Self::StalledStorage,
            StepDownReason::HookFailed => Self::HookFailed,
            StepDownReason::ProgramFailed => Self::ProgramFailed,
            StepDownReason::GuardLost => Self::GuardLost,
        }
    }
}

impl StopReason {
    /// Whether an operator chose another master.
    pub(crate) fn moves_by_hand(&self) -> bool {
        matches!(self, Self::TransferAsked | Self::StepDownAsked)
    }

    /// Whether the master gives up, because one of its hooks or programs keeps failing.
    pub(crate) fn is_giving_up(&self) -> bool {
        matches!(self, Self::HookFailed | Self::ProgramFailed)
    }

    /// Whether mastership moves in the hope that something works on another node (R200).
    pub(crate) fn is_repair(&self) -> bool {
        *self == Self::Unhealthy || self.is_giving_up()
    }

    /// Whether an operator or the init ends a mastership in which nothing has failed.
    pub(crate) fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Leaving
                | Self::RunnerLeaving
                | Self::VotersLeaving
                | Self::Standby
                | Self::Suspended
        )
    }
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeaseRanOut => f.write_str("lease not renewed: too few voters answered"),
            Self::HigherTerm { voter, term } => write!(f, "{voter} is in later term {term}"),
            Self::TransferAsked => f.write_str("transfer requested"),
            Self::Failback => f.write_str("failback to the preferred node"),
            Self::StepDownAsked => f.write_str("step-down requested"),
            Self::Leaving => f.write_str("daemon is stopping"),
            Self::RunnerLeaving => f.write_str("the service runner is stopping"),
            Self::StorageFailed => f.write_str("storage failed"),
            Self::Withdrawn => f.write_str("it has withdrawn from its cluster"),
            Self::StalledStorage => f.write_str("the disk does not finish a write"),
            Self::Unhealthy => f.write_str("it is not eligible"),
            Self::Standby => f.write_str("it is on standby"),
            Self::HolderLeads => f.write_str("a former master could not clean up, and leads again"),
            Self::VotersLeaving => f.write_str("too many voters are shutting down"),
            Self::Suspended => f.write_str("maintenance stops everything"),
            Self::HookFailed => f.write_str("the master hook failed"),
            Self::ProgramFailed => f.write_str("a program that runs as master keeps exiting"),
            Self::GuardLost => {
                f.write_str("a supervisor of its programs or hooks exited, or its watchdog failed")
            }
            Self::NeverActivated => {
                f.write_str("won the election but could not begin to act in time")
            }
            Self::ActivityEnded => f.write_str("what ran as master ended by itself"),
            Self::Superseded { by } => write!(f, "{by} is master in a later term"),
        }
    }
}

/// How a node learned of another master, or that there is none.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ChangeReason {
    /// This node was elected.
    ElectedHere,
    /// This node stopped acting.
    Stopped(StopReason),
    /// A heartbeat of an acting master arrived.
    Announced,
    /// This peer follows that master, whose heartbeats do not reach this node.
    ToldBy(NodeId),
    /// The promise to the master expired without being renewed.
    PromiseExpired,
    /// The master released its term.
    Released,
    /// The peer that reported the master fell silent, or follows no master now.
    NoLongerTold,
}

impl fmt::Display for ChangeReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ElectedHere => f.write_str("elected here"),
            Self::Stopped(reason) => write!(f, "stopped here: {reason}"),
            Self::Announced => f.write_str("known from its heartbeat"),
            Self::ToldBy(peer) => write!(f, "reported by {peer}; no direct link"),
            Self::PromiseExpired => f.write_str("it fell silent"),
            Self::Released => f.write_str("it gave mastership up"),
            Self::NoLongerTold => f.write_str("no peer reports it any more"),
        }
    }
}
