//! Requests of local programs to the daemon, its answers, and the documented JSON of every `--json`
//! output (`"schema": 1`).
//! One frame per request and one per answer, except for `events` and `hold`, which continue until
//! either side closes the socket.

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use crate::wire::circumstances::{
    FreshnessReport, HealthReport, NewcomerReport, OverrideReport, RoomReport, SummaryReport,
};
use crate::wire::facts::FactsReport;
pub use crate::wire::history::ReignReport;
use crate::wire::keys::KeyReport;
use crate::wire::monitoring::{MonitorRequest, MonitoringReport};
pub use crate::wire::peers::{ClockReport, PeerReport, SaidReport};
use crate::wire::ranking::{FailbackReport, RankingReport};
use crate::wire::run_session::{GrantReport, KeptRun, MomentReport, RunWhile, SpanReport};

/// Schema version of every JSON object that programs read.
pub const SCHEMA: u32 = 1;

/// The largest request or answer, in bytes (H44).
pub const CONTROL_FRAME_MAX: usize = 1 << 20;

/// A request from a local program. Unknown fields are refused, except in `Kept`, so that a later
/// release can add fields to it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// The status of this node. Answered by `Response::Status`.
    Status {},
    /// The committed document and its position. Answered by `Response::Document`.
    Show {},
    /// A document that this node has seen, by content revision. Answered by `Response::Document`.
    Revision {
        /// The content revision.
        revision: u64,
    },
    /// All committed documents that this node has kept: any number of `Response::Document`, by
    /// revision, then `Response::EndOfHistory`.
    Documents {},
    /// Hand mastership over to `to`, or to the best other node. Answered by `Response::Handover`.
    Transfer {
        /// Name of the target.
        to: Option<String>,
    },
    /// The same, even if the data of `to` is older than the master's.
    ForceTransfer {
        /// Name of the target.
        to: String,
    },
    /// Step down as master. Answered by `Response::Handover`.
    StepDown {
        /// How long not to run for election again, in milliseconds.
        hold_off_ms: u64,
    },
    /// Hand mastership over because the program under `quorate run --restart` keeps failing, unless
    /// mastership moves only on request. Answered by `Response::Handover`.
    GiveAway {
        /// How long not to run for election again, in milliseconds.
        hold_off_ms: u64,
    },
    /// End the hold-off that a step-down of `node` left. Answered by `Response::Taken`; the node
    /// itself may learn of it a little later.
    Online {
        /// The node.
        node: String,
    },
    /// Try to reach a member at that address too: a hint to this node only, which needs no master.
    /// Answered by `Response::Taken`.
    Locate {
        /// The member's name.
        node: String,
        /// `host:port`.
        address: String,
    },
    /// Replace the document if it is still at `revision`. Answered by `Response::Edit`.
    Edit {
        /// The content revision on which the edit is based.
        revision: u64,
        /// The whole new cluster.yaml.
        body: String,
    },
    /// Confirm that a node which has to be fenced holds nothing. Answered by `Response::Taken`.
    ConfirmFenced {
        /// Its name.
        node: String,
    },
    /// Set how fresh this node's data is. Answered by `Response::Taken`.
    SetPosition {
        /// The freshness; higher is fresher.
        position: u64,
    },
    /// Expect only the programs that run on this master now. Answered by `Response::Taken`.
    ForgetPrograms {},
    /// Everything that `quorate doctor` needs to know. Answered by `Response::Doctor`.
    Doctor {},
    /// Anything about monitoring: any number of `Response::Part`, then `Response::Taken`.
    Monitor {
        /// What is asked.
        request: MonitorRequest,
    },
    /// This node's key. Answered by `Response::Key`.
    Key {},
    /// Start or continue a rotation of this node's key. Answered by `Response::Key`.
    RotateKey {},
    /// The recent events, then new ones. Answered by any number of `Response::Event`.
    Events {
        /// Whether to continue with new events after the recent ones.
        follow: bool,
    },
    /// This node's event history, restarts included: any number of `Response::Event`, then
    /// `Response::EndOfHistory`.
    History {},
    /// Run a program while this node acts as master: see `wire::run_session`. Answered by
    /// `Response::NotMaster` if it does not act now, then by `Granted`, `Extended` and `Stop` while
    /// the stream is open.
    Hold {
        /// Whether this process is a subreaper: everything that it ever starts stays below it, so
        /// killing that tree kills all of it.
        #[serde(default)]
        gathers: bool,
        /// Or run while this node follows a master, with the same answers; `NotMaster` then means
        /// that it follows none.
        #[serde(rename = "while", default)]
        role: RunWhile,
    },
    /// After `Hold` only: this process has started a supervisor for its program. Not answered.
    Kept(KeptRun),
    /// After `Hold` only: everything that acted in `term` has ended. Not answered.
    Gone {
        /// The term it acted in.
        term: u64,
    },
}

/// An answer from the daemon. Unknown fields are ignored.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "kebab-case")]
pub enum Response {
    /// To `Request::Status`.
    Status(Box<StatusReport>),
    /// To `Request::Show`.
    Document(DocumentReport),
    /// To `Request::Transfer` and `Request::StepDown`.
    Handover(HandoverReport),
    /// To `Request::Edit`.
    Edit(EditReport),
    /// To `Request::SetPosition`, `Request::Locate` and `Request::Online`: accepted.
    Taken,
    /// To `Request::Monitor`, repeatedly.
    Part {
        /// The next characters of the report.
        json: String,
    },
    /// To `Request::Doctor`.
    Doctor(Box<FactsReport>),
    /// To `Request::Key` and `Request::RotateKey`.
    Key(Box<KeyReport>),
    /// To `Request::Events`, repeatedly.
    Event(Box<EventReport>),
    /// All recent events have been sent, and `follow` was false.
    EndOfEvents,
    /// The whole history has been sent.
    EndOfHistory(HistoryEnd),
    /// To `Request::Hold`: not now; wait, or close the stream.
    NotMaster,
    /// To `Request::Hold`: this node acts as master, so the program may run.
    Granted(Box<GrantReport>),
    /// After `Granted`: the program may run on. After `Stop`: it is killed at another time.
    Extended(SpanReport),
    /// After `Granted`: the program must stop. Answered by `Request::Gone`.
    Stop {
        /// The term that ends.
        term: u64,
        /// When whatever is left of it is killed.
        kill: MomentReport,
    },
    /// The request failed.
    Error(ErrorReport),
}

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ErrorReport {
    /// What happened, and what to do about it.
    pub message: String,
    /// Whether the same request may succeed a little later: the daemon was too busy for it.
    #[serde(default)]
    pub retry: bool,
    /// Whether a remote operator lacks the permission for the request.
    #[serde(default)]
    pub denied: bool,
}

/// `quorate status --json`. Durations are whole milliseconds, instants are ages.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct StatusReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// This node's name.
    pub node: String,
    /// Its storage id, hexadecimal.
    pub storage: String,
    /// The daemon's version.
    pub version: String,
    /// What matters most now, in one sentence; null from daemons up to release 0.3.
    pub summary: Option<SummaryReport>,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, hexadecimal.
    pub cluster_id: String,
    /// Raised by forced recovery only.
    pub generation: u64,
    /// `master`, `winner`, `stopping`, `candidate` or `follower`. `master` means that this node
    /// held the lease when the answer was made, with enough of it left to stop in time.
    pub role: String,
    /// This node's term; for the acting master, the fencing token.
    pub term: u64,
    /// The current master, as far as this node knows.
    pub master: Option<MasterReport>,
    /// How long that has been so.
    pub since_ms: u64,
    /// Why: the reason for the last change, in words.
    pub reason: String,
    /// Changes of master that this node has seen since it started, from and to no master included.
    pub changes: u64,
    /// While master: how long it may still act if the lease is not renewed.
    pub acting_left_ms: Option<u64>,
    /// While master: rest of the lease.
    pub lease_left_ms: Option<u64>,
    /// While a promise is in force: the master that it was given to.
    pub promised_to: Option<String>,
    /// While a promise is in force: rest of it.
    pub promise_left_ms: Option<u64>,
    /// Rest of the quiet period after a start.
    pub quiet_left_ms: Option<u64>,
    /// Rest of the hold-off after a step-down.
    pub hold_off_left_ms: Option<u64>,
    /// Whether the node takes no part: because its disk failed, unless `withdrawn` says otherwise.
    pub storage_failed: bool,
    /// Why the node takes no part although its disk works, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<String>,
    /// Free space for the state; null until the daemon has checked.
    pub room: Option<RoomReport>,
    /// The quorum, as this node sees it.
    pub quorum: QuorumReport,
    /// The accepted document's position.
    pub accepted: PositionReport,
    /// The committed document's position.
    pub committed: PositionReport,
    /// The committed document's content revision.
    pub revision: u64,
    /// dead_after in force.
    pub dead_after_ms: u64,
    /// heartbeat in force.
    pub heartbeat_ms: u64,
    /// The promise that this node asks for, or would ask for as master.
    #[serde(default)]
    pub promise_ms: u64,
    /// Why it is that long, for people; null if the timing is fixed.
    pub promise_reason: Option<String>,
    /// All other members; on an observer, the voters only.
    pub peers: Vec<PeerReport>,
    /// What would keep the other nodes from electing a master if the current one failed now.
    pub blockers: Vec<String>,
    /// Who would lead in whose place; `quorate explain who` shows it.
    #[serde(default)]
    pub ranking: RankingReport,
    /// Reasons against this node as master, each as `SOURCE: REASON`; with any, it ranks last.
    #[serde(default)]
    pub objections: Vec<String>,
    /// Result of the health command in node.yaml; null without one.
    pub health: Option<HealthReport>,
    /// How fresh this node's data is; null if nothing reports it.
    pub freshness: Option<FreshnessReport>,
    /// State of the hardware watchdog in node.yaml, starting with `armed` or `not armed`; null
    /// without one.
    pub watchdog: Option<String>,
    /// Temporary overrides in the document, maintenance first.
    #[serde(default)]
    pub overrides: Vec<OverrideReport>,
    /// While `quorate maintenance on --stop` is in force: `stopping`, then `stopped` once nothing
    /// runs as master on any node; else null.
    pub suspended: Option<String>,
    /// While the master is stopping before a handover: what it waits for, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopping: Option<String>,
    /// Former masters whose `backup` hook has not succeeded: they may still hold a resource.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_undone: Vec<String>,
    /// Observers that wait for their promotion.
    #[serde(default)]
    pub newcomers: Vec<NewcomerReport>,
    /// Problems with the identity of this node or of others: rolled-back disks, two processes with
    /// one key. The nodes concerned do not count.
    #[serde(default)]
    pub doubts: Vec<String>,
    /// Keys of node.yaml that were changed and take effect when the daemon is restarted.
    #[serde(default)]
    pub needs_restart: Vec<String>,
    /// The note that `quorate recover` left in the document, until an edit removes it; else null.
    pub forced: Option<String>,
    /// Former masters, and nodes that may have been one, for which the `fence` hook has not
    /// succeeded yet.
    #[serde(default)]
    pub unfenced: Vec<String>,
    /// Number of programs under this node's mastership that have no control group; `quorate doctor`
    /// names them.
    #[serde(default)]
    pub uncontained: usize,
    /// Programs of `quorate run --restart` that the master usually runs, and lacks now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_programs: Vec<String>,
    /// The states of the checks; null without monitoring.
    pub monitoring: Option<MonitoringReport>,
    /// Time since the last iteration of the election loop.
    pub core_age_ms: u64,
    /// The daemon's process id.
    pub pid: u32,
    /// Time since the daemon started.
    pub uptime_ms: u64,
}

/// The master, as a node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MasterReport {
    /// Its name.
    pub id: String,
    /// The address of its daemon.
    pub address: String,
    /// Its term: the fencing token.
    pub term: u64,
    /// How it is known: `own`, `direct`, or `told-by NAME`.
    pub known: String,
}

/// Voters connected and needed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuorumReport {
    /// Whether there is a quorum.
    pub ok: bool,
    /// Voters that this node receives messages from, itself included.
    pub have: usize,
    /// Voters needed: half of all, rounded down, plus one.
    pub need: usize,
}

/// Position of a document in the replicated history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PositionReport {
    /// The term of the master that wrote it.
    pub term: u64,
    /// The version counter.
    pub version: u64,
}

/// `quorate show --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DocumentReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The committed position.
    pub position: PositionReport,
    /// The content revision.
    pub revision: u64,
    /// SHA-256 of the body, hexadecimal.
    pub hash: String,
    /// USER@NODE: the user who made the edit, and on which node; `quorate: NODE ACTION` for an
    /// automatic edit; null if unknown, as for the first document.
    pub author: Option<String>,
    /// Wall-clock time of the edit, as in events; null if unknown.
    pub time: Option<String>,
    /// Credentials that the cluster has revoked: the start of a key's fingerprint, and a
    /// permission, or `node` with the start of its storage id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<String>,
    /// The text of cluster.yaml.
    pub body: String,
}

/// The outcome of a transfer or step-down.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HandoverReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// `handed-over`, `stepped-down`, `refused`, `unknown`, or `unchanged` if the target is master
    /// already.
    pub outcome: String,
    /// For `handed-over` and `unchanged`: the master.
    pub master: Option<String>,
    /// For `handed-over`: its term.
    pub term: Option<u64>,
    /// For `refused`: the reason code; see `quorate explain`.
    pub reason: Option<String>,
    /// For `handed-over`: the node that gets mastership next without a request, and when; null if
    /// none.
    pub failback: Option<FailbackReport>,
    /// What happened, and what to do about it.
    pub message: String,
}

/// Outcome of an edit: `quorate apply --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EditReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// `committed`, `rejected`, `unknown`, or `unchanged` if nothing had to change.
    pub outcome: String,
    /// For `committed` and `unchanged`: the content revision.
    pub revision: Option<u64>,
    /// For `committed`: its position.
    pub position: Option<PositionReport>,
    /// For `rejected`: the reason code; see `quorate explain`.
    pub reason: Option<String>,
    /// What happened, and what to do about it.
    pub message: String,
}

/// One open invitation, `quorate invite --list --json`: one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InviteReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// Its id, eight hexadecimal digits.
    pub id: String,
    /// The role that the node gets: `voter`, `witness` or `observer`.
    pub role: String,
    /// When it expires, RFC 3339 in UTC.
    pub until: String,
    /// The name that the node must use; null if it may choose.
    pub name: Option<String>,
    /// Whether a person must approve the node before it votes.
    pub manual: bool,
    /// Whether it has expired, by this machine's clock.
    pub over: bool,
}

/// One event, `quorate events --json`: one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// Sequence number: counts the daemon's events from 1.
    pub seq: u64,
    /// Wall-clock time, RFC 3339 with milliseconds, UTC; for people only.
    pub time: String,
    /// Time since the daemon started, suspend included; setting the clock does not affect it.
    #[serde(default)]
    pub uptime_ms: u64,
    /// This node.
    pub node: String,
    /// This node's term at that time.
    pub term: u64,
    /// Code of the event, such as `elected` or `alarm-stall`: see `quorate explain`.
    pub code: String,
    /// `info`, `warning` or `alarm`.
    pub level: String,
    /// The reason code, if there is one: see `quorate explain`.
    pub reason: Option<String>,
    /// For `master-changed`: the old and the new master.
    pub change: Option<Box<ChangeReport>>,
    /// For `election-failed`: the reason code for each voter that did not grant its vote.
    #[serde(default)]
    pub refusals: BTreeMap<String, String>,
    /// For `positions-compared`: the data position of each node that could have become master.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub positions: Vec<ComparedReport>,
    /// For `events-lost`: how many events the client was too slow for, with the `seq` of the last
    /// one; in the history, how many could not be written.
    #[serde(default)]
    pub lost: u64,
    /// The event as one sentence.
    pub message: String,
}

/// The data position of a node in an election or a handover.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ComparedReport {
    /// Its name.
    pub node: String,
    /// Its position; null if unknown.
    pub value: Option<u64>,
    /// Whether it was sampled after the previous master ended; if not, it is the last known value.
    pub current: bool,
}

/// A change of master, as a node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChangeReport {
    /// The previous master; null if there was none.
    pub from: Option<String>,
    /// The new master; null if there is none.
    pub to: Option<String>,
    /// The new master's term; without one, this node's.
    pub term: u64,
    /// If the previous master fell silent or crashed: how long before this event it was last seen
    /// acting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
}

/// When a history was read, and whether it is complete.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryEnd {
    /// Wall-clock time, as in events.
    pub time: String,
    /// Time since the daemon started.
    pub uptime_ms: u64,
    /// Number of damaged lines, which are missing.
    pub unreadable: u64,
}

/// One code, `quorate explain --json`: one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodeReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The code.
    pub code: String,
    /// Its kind: `event`, `alarm`, `end`, `change`, `refusal`, `handover-refusal`, `rejection`,
    /// `finding` or `exit`.
    pub kind: String,
    /// What it means.
    pub means: String,
    /// What to do about it.
    pub advice: String,
}
