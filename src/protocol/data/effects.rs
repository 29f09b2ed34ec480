//! The inputs of a node's protocol state machine, and the effects that the state machine returns.
//!
//! The daemon or the simulator executes the effects, in the order of the fields of `Effects`.
//!
//! Three terms recur here:
//!
//! - A master *acts* while it runs the services, hooks and programs that only the master may run.
//! - A *holder* is a current or former master that has not yet reported that it has cleaned up. The
//!   replicated *record of holders* lists these nodes.
//! - A node's *data position* is the number that its `position` command prints. It shows how up to
//!   date the node's application data is.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::durable::{Document, Durable};
use crate::data::message::{Envelope, HandoverRefusal, Message, VoteRefusal};
use crate::data::outlook::{KnownLoss, MasterPosition};
use crate::data::status::TermEnd;
use crate::data::types::{Moment, NodeId, Position, RequestId, Term, Words};
use crate::data::undo::{ExitScope, UndoReport};

pub use crate::data::alarm::Alarm;
pub use crate::data::edit::{EditOutcome, Rejection};
pub use crate::data::end_cause::EndCause;
pub use crate::data::fitness::Fitness;

/// An input to a node's state machine.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[expect(clippy::large_enum_variant, reason = "most inputs are messages, and none is stored")]
pub enum Input {
    /// The time that the previous step requested in `Effects::wake` has arrived.
    Tick,
    /// A message has arrived from the peer `from`. The session has authenticated the sender.
    Received { from: NodeId, message: Message },
    /// A connection to `to` was opened. The node sends its state at once.
    Connected { to: NodeId },
    /// All persistent state up to the record with this sequence number has been written to disk.
    Persisted {
        /// The newest sequence number on disk.
        sequence: u64,
    },
    /// The disk rejects writes, because it is full or read-only. Its content is intact, and the
    /// write of the newest record will be retried. A successful retry is reported as `Persisted`
    /// (R4).
    PersistRefused,
    /// A write to disk has failed. Only the state that was last confirmed by `Persisted` can be
    /// relied on (R4).
    PersistFailed {
        /// The error of the operating system.
        error: Words,
    },
    /// This node must stop taking part in elections, because another cluster has replaced this one
    /// or because this node's disk must not be trusted. The node neither votes nor runs for
    /// election. If it is master, it stops without naming a successor (R101).
    Withdraw {
        /// An explanation for the operator, including what to do.
        reason: Words,
    },
    /// The reason for an earlier `Withdraw` has ended, so the node takes part again (R103).
    Resume,
    /// All processes that ran under this node's mastership in `term` are confirmed dead (R34).
    Stopped {
        /// The term in which the processes ran.
        term: Term,
    },
    /// A progress report on undoing what this node set up as master, such as addresses and mounts.
    /// The result of a term's cleanup is reported before the input `Stopped` for that term.
    Undo(UndoReport),
    /// The longest time that the master's running services, hooks and programs may need to stop,
    /// counted from the beginning of a planned stop (R83).
    StopTime(Duration),
    /// Whether a job runs under this node's mastership, or is about to (R180).
    RunsJob(bool),
    /// The hooks have been reconfigured, so the failures of the previous hooks are irrelevant
    /// (R41).
    HooksChanged,
    /// Whether this node has won the election, but waits for a former master to clean up or to be
    /// fenced (R95, R220).
    AwaitsFence(bool),
    /// The other nodes that were master in earlier terms and may still hold resources, such as an
    /// address, because no cleanup has been recorded for them (R222).
    FormerHolders(BTreeSet<NodeId>),
    /// This node has won the election, but the former master `to` has failed to stop its services.
    /// No other node can start them safely, so mastership should return to `to` (R221).
    HandBack { to: NodeId },
    /// Whether the replicated state lists this node as having resources to clean up (a *holder*).
    /// This is also true if the node will be listed once it is master (R168).
    IsHolder(bool),
    /// The replicated state records that this master has cleaned up after `term`, and that change
    /// is committed. The master may therefore release the term (R169).
    EndRecorded { term: Term },
    /// The replicated state shows that the former master `node` has not cleaned up after `term`. It
    /// may still have resources, such as an address, although another node is master.
    LeftBehind { node: NodeId, term: Term },
    /// Like `Leave`, but the daemon will restart at once. The difference matters if the master
    /// needs this node for its majority. After a `Leave`, the master stops its services. After a
    /// `Restart`, it keeps them running (R168).
    Restart,
    /// An earlier daemon process of this node crashed while it was master in `term`. That process
    /// and everything that it ran are confirmed dead. This node can therefore announce that it
    /// gives up the term (R80).
    CrashCleared {
        /// The term in which the earlier process was master.
        term: Term,
    },
    /// Clocks or scheduling cannot be relied on at present (R21).
    Suspicion(ClockFault),
    /// This node's fitness to be master, and the freshness of its data. Until the first such input,
    /// the node counts as fit and its freshness is unknown.
    Condition(Fitness),
    /// The `position` command, which measures how up to date this node's data is, has finished. Its
    /// result has already been delivered in an earlier `Input::Condition`.
    Sampled {
        /// When the `position` command was started.
        began: Moment,
    },
    /// A local client has sent a request.
    Asked {
        /// The id of the request, which the reply repeats.
        request: RequestId,
        client_request: ClientRequest,
    },
    /// The daemon is shutting down. The node hands over mastership if it has it, and then sets
    /// `Effects::left`.
    Leave,
    /// The daemon is about to close its connections. If the node has not cleaned up, it sends a last
    /// report (R309).
    ExitUncleaned(ExitScope),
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
    /// Give up mastership. For the time `hold_off`, the node runs for election again only if no
    /// other node can be master.
    StepDown {
        /// How long the node refrains from running for election.
        hold_off: Duration,
        /// The cause of the step-down.
        reason: StepDownReason,
    },
    /// Allow `node` to run for election again after a step-down. This request has no reply.
    Online { node: NodeId },
    /// Replace the content of cluster.yaml, provided that it is still at `revision` (R43).
    Propose {
        /// The content revision that the edit is based on.
        revision: u64,
        /// The new content of cluster.yaml. The protocol assigns its position (term and version)
        /// and its revision.
        document: Document,
    },
    /// Replace the attachment, which is the data replicated along with cluster.yaml. This succeeds
    /// only if this node is the active master, and cluster.yaml is still at the position (term and
    /// version) of `document` (R78).
    Attach {
        /// The current cluster.yaml, with the new attachment.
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
    /// The program under `quorate run` keeps exiting right after it starts.
    ProgramFailed,
    /// A supervisor process has exited. It was responsible for stopping the master's hooks or
    /// programs before the lease ends.
    GuardLost,
}

/// Why the clocks or the scheduling are unreliable (R21).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ClockFault {
    /// The election loop ran this much later than its wake-up time.
    Stall(Duration),
    /// `CLOCK_REALTIME` jumped by this much against `CLOCK_BOOTTIME`.
    WallClockJump(Duration),
    /// The two monotonic clocks have diverged by more than 1 % over a period of at least ten
    /// seconds.
    ClocksDisagree,
}

/// The effects of a step. They must be executed in the order of the fields.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[must_use]
pub struct Effects {
    /// Orders to start or stop the master's services, hooks and programs. They are executed first,
    /// so that a stop is never delayed.
    pub orders: Vec<ActivityOrder>,
    /// The newest state to write to disk. It replaces any earlier state that is still waiting to be
    /// written.
    pub persist: Option<Durable>,
    /// The messages to send. The state that they depend on is already on disk.
    pub mail: Vec<Envelope>,
    /// The replies to local clients.
    pub answers: Vec<(RequestId, ClientReply)>,
    /// The events to report to the log, to hooks and to operators.
    pub events: Vec<Event>,
    /// Whether to run the `position` command, which measures how up to date this node's data is. If
    /// the command is already running, it is run again right afterwards (R96).
    pub sample: bool,
    /// Whether the daemon may exit. This is set after `Input::Leave`, once the node has given up
    /// everything that it held as master.
    pub left: bool,
    /// The latest time at which the node must be called again with `Input::Tick`. A `Moment` holds
    /// readings of two clocks, and the time is reached as soon as either clock reaches it.
    pub wake: Option<Moment>,
}

/// An order to the services, hooks and programs that run only on the master.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ActivityOrder {
    /// Start the master's services, hooks and programs. Stop them without a further order as soon
    /// as either of the node's two clocks reaches `until`.
    Start {
        /// The master's term, which serves as the fencing token (R35).
        term: Term,
        /// When to begin stopping, unless the lease is extended. This time leaves enough of the
        /// lease to stop and kill all processes.
        until: Moment,
        /// When to kill any process that still runs. This is the end of the lease minus the time
        /// needed for killing.
        kill: Moment,
    },
    /// Keep running, with new deadlines.
    Extend {
        /// The master's term, which serves as the fencing token.
        term: Term,
        /// The new time at which to begin stopping. It may be earlier than the previous one (R25).
        until: Moment,
        /// The new time at which to kill any process that still runs. It is updated only together
        /// with `until`, so that both fit the same lease. Otherwise a newly configured, longer stop
        /// time could apply before the lease is long enough for it.
        kill: Moment,
    },
    /// Stop now. `Input::Stopped` confirms that everything has stopped.
    Stop {
        /// The master's term, which serves as the fencing token.
        term: Term,
        /// When to kill any process that still runs.
        kill: Moment,
    },
    /// Stop now, but give each program and hook its own time limit, while the master keeps renewing
    /// its lease (R83). The order is repeated whenever the lease changes, until `Input::Stopped`
    /// confirms the stop.
    Drain {
        /// The master's term, which serves as the fencing token.
        term: Term,
        /// When to kill any process that still runs, unless the lease is renewed.
        kill: Moment,
        /// An earlier deadline for some of the processes, which applies even if the lease is
        /// renewed.
        limit: Option<StopLimit>,
    },
}

/// An earlier deadline during a planned stop. Some processes are killed at this deadline, even if
/// the time that they normally get to stop has not run out.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum StopLimit {
    /// Kill jobs at this time. This limit applies if the master is handing over because a service
    /// is down. The outage lasts until the handover is done, so a long job must not delay it
    /// (R178).
    Jobs(Moment),
    /// Kill all jobs and programs at this time, because the master is stopping after a fault.
    /// Services and hooks keep their own time limits (R83, R179).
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
    /// The node has given up mastership, but has not seen a successor yet.
    SteppedDown,
    /// The handover was rejected or cancelled. The master has not changed.
    HandoverRefused(HandoverRefusal),
    /// The old master has stopped, but no new master was seen in time. The client should query the
    /// master again.
    HandoverUnknown,
    /// The outcome of an edit of cluster.yaml.
    Edited(EditOutcome),
}

/// An event that a node reports.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Event {
    /// This node has begun to run for election.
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
    /// The nodes' data positions (how up to date their data is) have decided an election or a
    /// handover.
    Compared {
        /// The term of the master that was chosen.
        term: Term,
        /// The data positions of the nodes that could have been chosen.
        positions: Vec<ComparedPosition>,
        /// The last known data position of the previous master (R98).
        last_master: Option<MasterPosition>,
    },
    /// The master, which may be this node, has older data than it or its predecessor had (R306).
    DataLost(KnownLoss),
    /// This node has won the election for `term`, but has not started its services yet.
    Won { term: Term },
    /// This node begins to run the services as master.
    Elected {
        /// The new term, which serves as the fencing token.
        term: Term,
        /// The duration of each phase of the election.
        election_timing: ElectionTiming,
    },
    /// This node stops running the services as master.
    Demoted {
        /// The term that ends.
        term: Term,
        /// The reason why the master stops.
        reason: StopReason,
    },
    /// All processes that ran under this node's mastership in `term` are dead.
    StopConfirmed { term: Term },
    /// This node has learned of a change of master, or of a new term of the same master.
    MasterChanged {
        /// The previous master.
        from: Option<NodeId>,
        /// The new master.
        to: Option<NodeId>,
        /// The current term.
        term: Term,
        /// How this node learned of the change.
        reason: ChangeReason,
        /// The time since the previous master was last seen active. Set only if that master stopped
        /// responding or crashed.
        silent_for: Option<Duration>,
        /// How the mastership of `from` has ended.
        end: Option<TermEnd>,
    },
    /// A majority of the voters has become reachable or unreachable from this node.
    QuorumChanged {
        /// Whether a majority is reachable.
        has_quorum: bool,
        /// The number of reachable voters, including this node.
        have: usize,
        /// The number of voters that form a majority.
        need: usize,
    },
    /// A peer has become reachable or unreachable.
    PeerChanged { peer: NodeId, is_heard: bool },
    /// The peer has stopped receiving this node's messages, or receives them again. The link counts
    /// as failed when the peer has received nothing for `dead_after`. This event is reported only
    /// while messages in the other direction still arrive.
    HearingChanged {
        peer: NodeId,
        /// Whether the peer reports that it receives this node's messages.
        hears_us: bool,
    },
    /// A new version of cluster.yaml was committed.
    DocumentCommitted {
        position: Position,
        /// The revision of the committed cluster.yaml, which counts the changes to its content.
        revision: u64,
    },
    /// This node began a handover.
    HandoverBegun {
        /// The successor, or `None` if none was chosen.
        to: Option<NodeId>,
        /// The reason for the handover.
        reason: StopReason,
    },
    /// This node had already stopped its services for a handover, but then cancelled the handover.
    /// It runs for election in a new term, to become master again (R85).
    HandoverCalledOff { why: HandoverRefusal },
    /// An alarm that needs the attention of an operator.
    Alarm(Alarm),
}

/// How up to date one node's data was in an election or a handover.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ComparedPosition {
    pub node: NodeId,
    /// The result of the node's `position` command, or `None` if it is unknown.
    pub value: Option<u64>,
    /// Whether `value` was measured after the last master stopped. If not, `value` is the most
    /// recent earlier measurement.
    pub is_current: bool,
}

/// The duration of each phase of an election, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct ElectionTiming {
    /// The time from the old master's last sign of life to the start of the candidacy. Zero if
    /// there was no master.
    pub detect: Duration,
    /// The time from the start of the candidacy until a majority had voted.
    pub vote: Duration,
    /// The time from winning the vote until the winner had committed cluster.yaml in the new term,
    /// and had a long enough lease.
    pub commit: Duration,
}

/// Why a master stops.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StopReason {
    /// The lease expired, because too few voters replied to heartbeats.
    LeaseRanOut,
    /// A voter is in a higher term (R17).
    HigherTerm { voter: NodeId, term: Term },
    /// An operator requested a transfer.
    TransferAsked,
    /// A preferred node has returned, and the failback delay has elapsed.
    Failback,
    /// An operator told this node to step down.
    StepDownAsked,
    /// The daemon of this node is shutting down.
    Leaving,
    /// The service runner, the process that runs this node's services, was told to exit (R178).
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
    /// This node hands mastership back to a former master that could not clean up, because only
    /// that node may run the services (R221).
    HolderLeads,
    /// So many voters are shutting down that no majority will be left (R168).
    VotersLeaving,
    /// Maintenance mode stops all services, hooks and programs on all nodes (R77).
    Suspended,
    /// The `master` hook failed permanently.
    HookFailed,
    /// The program under `quorate run` keeps exiting right after it starts.
    ProgramFailed,
    /// A supervisor process has exited. It was responsible for stopping the master's hooks or
    /// programs before the lease ends.
    GuardLost,
    /// The node won the election, but failed to obtain a lease or to commit cluster.yaml within
    /// `dead_after` (R16).
    NeverActivated,
    /// The programs that ran under this mastership, or their supervisor, exited without being told
    /// to.
    ActivityEnded,
    /// There is a master in a later term.
    Superseded {
        /// The master of the later term.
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
    /// Returns whether an operator asked for another master.
    pub(crate) fn moves_by_hand(&self) -> bool {
        matches!(self, Self::TransferAsked | Self::StepDownAsked)
    }

    /// Returns whether an operator asked for this move, be it through a standby.
    pub(crate) fn is_operator_request(&self) -> bool {
        self.moves_by_hand() || *self == Self::Standby
    }

    /// Returns whether the master gives up because one of its hooks or programs keeps failing.
    pub(crate) fn is_giving_up(&self) -> bool {
        matches!(self, Self::HookFailed | Self::ProgramFailed)
    }

    /// Returns whether mastership moves because something fails on this node and may work on
    /// another node (R200).
    pub(crate) fn is_repair(&self) -> bool {
        *self == Self::Unhealthy || self.is_giving_up()
    }

    /// Returns whether an operator or the init system ends the mastership although nothing has
    /// failed.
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

/// How a node learned that the master has changed, or that there is no master.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ChangeReason {
    /// This node was elected.
    ElectedHere,
    /// This node was master, and has stopped.
    Stopped(StopReason),
    /// A heartbeat arrived from an active master.
    Announced,
    /// This node knows the master only from the given peer, which has reported that it follows that
    /// master. The master's own heartbeats do not reach this node.
    ToldBy(NodeId),
    /// The master stopped sending heartbeats, so this node's promise to support it has expired.
    PromiseExpired,
    /// The master has given up its term voluntarily.
    Released,
    /// This node knew the master only from a peer's report. That peer has stopped responding, or
    /// has stopped following any master.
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
