//! The control protocol: the requests that local programs send to the daemon, and its responses.
//!
//! Most exchanges consist of one request frame and one response frame. `events` and `hold` are
//! streams, which continue until either side closes the socket.

use serde::{Deserialize, Serialize};

pub use crate::history::ReignReport;
use crate::jobs::{JobChange, JobStep, JobVerdict, JobsReport};
pub use crate::reports::*;
use crate::run_session::{GrantReport, KeptRun, MomentReport, RunWhile, SpanReport};
use crate::service_programs::ProgramAnswer;
use crate::services::{FileAnswer, RunnerOrder, ServiceRequest};
use crate::web::WebReport;

/// The maximum size of a request or response, in bytes (H44).
pub const CONTROL_FRAME_MAX: usize = 1 << 20;

/// A request from a local program. A request with an unknown field is rejected. The exception is
/// the variant `Kept`, so that later releases can add fields to it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Requests the status of this node. Answered by `Response::Status`.
    Status {},
    /// Requests the committed cluster.yaml and its position. Answered by `Response::Document`.
    Show {},
    /// Requests one revision of cluster.yaml from this node's archive. Answered by
    /// `Response::Document`.
    Revision {
        /// The number of the revision.
        revision: u64,
    },
    /// Requests all committed revisions of cluster.yaml in this node's archive. Answered by one
    /// `Response::Document` for each revision, in order, and then `Response::EndOfHistory`.
    Documents {},
    /// Hands the master role over to the node `to`, or else to the best other node. Answered by
    /// `Response::Handover`.
    Transfer {
        /// The name of the node that should become master.
        to: Option<String>,
    },
    /// Like `Transfer`, but proceeds even if the node `to` has older data than the master.
    ForceTransfer {
        /// The name of the node that should become master.
        to: String,
    },
    /// Makes this node step down as master. Answered by `Response::Handover`.
    StepDown {
        /// How long this node must not run for election afterwards, in milliseconds.
        hold_off_ms: u64,
    },
    /// Hands the master role over because the program under `quorate run --restart` keeps failing.
    /// Has no effect if automatic failover is off. Answered by `Response::Handover`.
    GiveAway {
        /// How long this node must not run for election afterwards, in milliseconds.
        hold_off_ms: u64,
    },
    /// Lets `node` run for election again after a step-down, without waiting for its hold-off
    /// period to end. Answered by `Response::Taken`. The answer may arrive before `node` has
    /// learned of the request.
    Online {
        /// The name of the node.
        node: String,
    },
    /// Gives this node an additional address at which to try to reach a member. The address is not
    /// replicated, so the request needs no master. Answered by `Response::Taken`.
    Locate {
        /// The member's name.
        node: String,
        /// The address, as `host:port`.
        address: String,
    },
    /// Replaces cluster.yaml, provided that it is still at `revision`. Answered by
    /// `Response::Edit`.
    Edit {
        /// The revision on which the edit is based.
        revision: u64,
        /// The whole new cluster.yaml.
        body: String,
    },
    /// Confirms that a former master holds no resources, so that it does not have to be fenced.
    /// Answered by `Response::Taken`.
    ConfirmFenced {
        /// The name of the former master.
        node: String,
    },
    /// Reports how recent this node's data is. Answered by `Response::Taken`.
    SetPosition {
        /// The position of the data. A higher number means more recent data.
        position: u64,
    },
    /// Resets the list of `quorate run` programs that every master is expected to run. The new list
    /// consists of the programs that currently run on this master. Answered by `Response::Taken`.
    ForgetPrograms {},
    /// Requests the facts that `quorate doctor` evaluates. Answered by `Response::Doctor`.
    Doctor {},
    /// Wraps a request to the monitoring subsystem. Answered by any number of `Response::Part`, and
    /// then `Response::Taken`.
    Monitor {
        /// The inner request, which only the full build can decode.
        request: serde_json::Value,
    },
    /// Wraps a request about services. To read the state of the services, clients use `Status`
    /// instead.
    Service {
        /// The inner request.
        request: ServiceRequest,
    },
    /// Requests the web listeners of all nodes. Answered by `Response::Web`.
    Web {},
    /// Requests information about this node's key. Answered by `Response::Key`.
    Key {},
    /// Starts or continues a rotation of this node's key. Answered by `Response::Key`.
    RotateKey {},
    /// Requests the recent events, and optionally subscribes to new ones. Answered by any number of
    /// `Response::Event`.
    Events {
        /// Whether to continue with new events after the recent ones.
        follow: bool,
    },
    /// Requests this node's event history, including events from before a restart. Answered by any
    /// number of `Response::Event`, and then `Response::EndOfHistory`.
    History {},
    /// Requests permission to run a program while this node is the active master. See
    /// `run_session`.
    ///
    /// If the node is not the active master yet, the first response is `Response::NotMaster`. The
    /// stream stays open, and the daemon sends `Granted`, `Extended` and `Stop` on it as the
    /// permission begins, is renewed and ends.
    Hold {
        /// Whether the client is a child subreaper (`PR_SET_CHILD_SUBREAPER`). If so, even orphaned
        /// processes remain its descendants, so killing its process tree kills everything that it
        /// has started.
        #[serde(default)]
        gathers: bool,
        /// Selects when the program runs: while this node is master, or while it follows another
        /// master. In the second case, the response `NotMaster` means that there is no master to
        /// follow.
        #[serde(rename = "while", default)]
        role: RunWhile,
    },
    /// Reports that the client has started the supervisor process that runs its program. Valid only
    /// on a connection that has sent `Hold`. The daemon sends no response.
    Kept(KeptRun),
    /// Reports a step of a cron job, as described in [`crate::jobs`]. Valid only after
    /// `Hold`. Answered by `Response::Job`.
    Job { step: JobStep },
    /// Requests the most recent runs of the cron jobs. Answered by `Response::Jobs`.
    Jobs {},
    /// Asks the master to change the replicated record of cron jobs. Answered by `Response::Taken`.
    ChangeJobs { change: JobChange },
    /// Masks the secrets known to this node in `text`, the output of a job. Answered by
    /// `Response::Masked`.
    Mask { text: String },
    /// Asks whether this node is the active master. Answered by `Response::Acting`.
    Acting {},
    /// Asks which files the daemon uses. Answered by `Response::Files`.
    Files {},
    /// Reports that all processes which the client ran in `term` have ended. Valid only after
    /// `Hold`, and not answered.
    Gone {
        /// The term in which the processes ran.
        term: u64,
    },
}

/// A response from the daemon. Unknown fields are ignored.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "kebab-case")]
pub enum Response {
    /// The response to `Request::Status`.
    Status(Box<StatusReport>),
    /// The response to every request while the node waits for the other nodes of `--peers`.
    Gathering {
        /// Which nodes are awaited, and why.
        message: String,
    },
    /// The response to `Request::Files`: the absolute paths of node.yaml and the state directory.
    Files { config: String, state_dir: String },
    /// The response to `Request::Acting`.
    Acting {
        /// How long this node remains the active master if its lease is not renewed, in
        /// milliseconds. It is `None` if the node is not the active master.
        left_ms: Option<u64>,
    },
    /// One revision of cluster.yaml, in response to `Request::Show`, `Request::Revision` or
    /// `Request::Documents`.
    Document(DocumentReport),
    /// The response to `Request::Transfer` and `Request::StepDown`.
    Handover(HandoverReport),
    /// The response to `Request::Edit`.
    Edit(EditReport),
    /// The request was accepted. This answers requests without a result, such as
    /// `Request::SetPosition`, `Request::Locate` and `Request::Online`.
    Taken,
    /// One part of the response to `Request::Monitor`.
    Part {
        /// The next piece of the JSON text of the report.
        json: String,
    },
    /// The response to `Request::Doctor`.
    Doctor(Box<FactsReport>),
    /// The response to `Request::Key` and `Request::RotateKey`.
    Key(Box<KeyReport>),
    /// One event, in response to `Request::Events` or `Request::History`.
    Event(Box<EventReport>),
    /// All recent events have been sent, and `follow` was false.
    EndOfEvents,
    /// The whole history has been sent.
    EndOfHistory(HistoryEnd),
    /// Answers `Request::Hold`: the program must not run yet. The client may wait or close the
    /// stream.
    NotMaster,
    /// Answers `Request::Hold`: this node is the active master, so the program may run.
    Granted(Box<GrantReport>),
    /// Updates the deadlines of a program that runs under `Request::Hold`. While the program is
    /// allowed to run, this extends its permission. Once it has been told to stop, this changes the
    /// time at which it is killed.
    Extended(SpanReport),
    /// The response to `Request::Job`.
    Job {
        verdict: JobVerdict,
        /// What is still starting on this master, if that is why the job has to wait (R315).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        awaited: Option<String>,
    },
    /// The response to `Request::Jobs`.
    Jobs(JobsReport),
    /// The response to `Request::Mask`.
    Masked { text: String },
    /// The response to `Request::Web`.
    Web(WebReport),
    /// The response to `ServiceRequest::Fetch`.
    ServiceFiles { files: FileAnswer },
    /// The response to `ServiceRequest::Programs`.
    Programs { programs: ProgramAnswer },
    /// Tells the client to stop the program that `Granted` allowed. The client confirms with
    /// `Request::Gone`.
    Stop {
        /// The master's term that is ending.
        term: u64,
        /// The time at which any remaining processes of the program are killed.
        kill: MomentReport,
    },
    /// One of a stream of messages from the daemon to the service runner.
    Runner {
        /// The information or instruction for the service runner.
        order: RunnerOrder,
    },
    /// The request failed.
    Error(ErrorReport),
}

/// Why a request failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ErrorReport {
    /// What happened, and what to do about it.
    pub message: String,
    /// Whether the daemon was too busy, so that the same request may succeed a little later.
    #[serde(default)]
    pub retry: bool,
    /// Whether a remote operator lacks the permission for the request.
    #[serde(default)]
    pub denied: bool,
}
