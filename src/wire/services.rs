//! Data formats for services: the messages between the daemon and the service runner, the
//! replicated record of services, and the reports for users.
//!
//! Each node has its own copy of every service file. The content of a file is called a
//! *definition*, and is identified by a digest. The replicated record says which definition all
//! nodes should have: the *wanted* one.
//!
//! ```text
//! runner                                     daemon
//!   │── service: attach ──────────────────────►│  on the control socket
//!   │◄──────────────────────────── situation … │  now, and after each change
//!   │── report … position … ──────────────────►│
//!   │── hold, on a second connection ─────────►│  after cleaning up behind an earlier runner
//! ```

use std::collections::{BTreeMap, BTreeSet};

use quorate_settings::main_service::COMMAND_LINE;
use serde::{Deserialize, Serialize};

use crate::run_session::MomentReport;
use crate::service_failure::ServiceFailure;
use crate::service_programs::{ProgramOutcome, ProgramQuery};
use crate::words::{SummaryLevel, Word};
pub use quorate_protocol::runner::messages::{
    AddressAnswers, HAS_MISTAKE, Holdings, LocalService, RunnerExamination, RunnerPhase,
    RunnerReport, RunnerUndo, ServiceState, Situation,
};
pub use quorate_protocol::runner::short_runs::Endurance;
use quorate_protocol::runner::slow_failures::FailureChain;

/// The maximum number of IP addresses that the replicated record stores for one service file on
/// one node.
pub const RECORDED_ADDRESSES_MAX: usize = 4;

/// The name under which `ServiceRecord` is replicated.
pub const SERVICE_RECORD: &str = "services";
/// The reason that is reported for a node that is not ready because it is still starting a
/// service's `backup` steps.
pub const AWAITS_BACKUP: &str = "its `backup` steps have not finished starting";

/// A request about services that a local client sends to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceRequest {
    /// Registers the client as the service runner. The connection then carries `RunnerMessage` and
    /// `RunnerOrder` values.
    Attach,
    /// Reloads the service files. The daemon answers with `Response::Taken` once the runner has
    /// read them.
    Reload,
    /// Makes this node's copy of the named service's file the version that all nodes should have.
    /// If this node is the master and has no such file, the service is removed from the cluster
    /// instead. The daemon answers with `Response::Taken` once the change is committed.
    Choose(String),
    /// Asks the master to restart the named service. The daemon answers with `Response::Taken` once
    /// the restart has begun.
    Restart(String),
    /// Asks the master to list or signal the programs of a service. The daemon answers with
    /// `Response::Programs`.
    Programs(ProgramQuery),
    /// Reports that `quorate service test` has run the steps of the service `name` successfully on
    /// this node. `digest` identifies the tested version of the service file. The daemon answers
    /// with `Response::Taken` once the runner has cleared the service's last failure.
    Proven {
        name: String,
        digest: String,
        /// How long the steps ran without a failure.
        #[serde(default)]
        worked_ms: u64,
    },
    /// Reports that a `stop` command of the service `name` has failed on this node during `quorate
    /// service test`. The daemon answers with `Response::Taken` once it has ordered the runner to
    /// retry the stop (R253).
    StopFailed { name: String, digest: String },
    /// Reports that a supervisor process has stopped the service step that it was running. `run`
    /// identifies that step in [`Holdings::runs`]. The daemon answers with `Response::Taken`.
    Stopped { run: u64 },
    /// Queries the service files of `node`. The daemon answers with `Response::ServiceFiles`.
    Fetch { node: String, query: FileQuery },
}

/// A query that `quorate service pull` sends to another node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileQuery {
    /// Asks which services the node has.
    Names,
    /// Asks for the text of the named service's file, as it was when the node loaded it.
    Text(String),
}

/// The answer to a `FileQuery`. Each variant answers the query variant of the same name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileAnswer {
    Names(FileNames),
    Text(String),
}

/// A node's own list of services. It can be more current than the replicated record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileNames {
    /// The services for which the node has loaded an up-to-date file. A file is not up to date if
    /// the cluster has removed the service, or has chosen a different version of the file.
    pub in_force: BTreeSet<String>,
    /// The services that every node needs in order to be master; see [`ServiceRecord::required`].
    pub required: BTreeSet<String>,
    /// The digest of the definition that the cluster wants for each service.
    pub wanted: WantedDigests,
    /// For each service, the nodes that have the definition that the cluster wants.
    pub sources: BTreeMap<String, BTreeSet<String>>,
    /// The origin of each service file that is newer than the answering node's copy. Maps the
    /// service's name to the follower on which a user created that file. See
    /// [`WantedService::tried_on`].
    pub tried_on: BTreeMap<String, String>,
}

/// Maps the name of each service to the digest of the definition that all nodes should have, or to
/// `None` if the service was removed.
pub type WantedDigests = BTreeMap<String, Option<String>>;

/// A message from the daemon to the service runner.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerOrder {
    /// Informs the runner of this node's current role.
    Situation(Box<Situation>),
    /// Orders the runner to run the `position` command now, which measures the freshness of the
    /// data (R96).
    Sample,
    /// Orders the runner to restart the named service.
    Restart(String),
    /// Informs the runner that the service `name` has passed `quorate service test`. `digest`
    /// identifies the tested version of the service file.
    Proven { name: String, digest: String },
    /// Orders the runner to stop the steps of the named service, after `quorate service test` has
    /// failed to stop them.
    StopSteps(String),
    /// Asks for the text of the service file `name`. The runner answers with a
    /// `RunnerMessage::Text` that has the same `number`.
    SendText { number: u64, name: String },
    /// Orders the runner to list or signal the programs of a service, unless it reads the order after
    /// `expires`. The runner answers with a `RunnerMessage::Programs` that has the same `number`.
    Programs { number: u64, query: ProgramQuery, expires: MomentReport },
}

/// A message from the service runner to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerMessage {
    /// The current state of the runner and its services.
    Report(RunnerReport),
    /// The output or the error of one run of the `position` command, which started at `began`.
    Position {
        began: MomentReport,
        value: Result<u64, String>,
        floor: Option<u64>,
        last_write: Option<u64>,
    },
    /// The answer to the `RunnerOrder::SendText` that has the same `number`.
    Text { number: u64, text: Result<String, String> },
    /// The answer to the `RunnerOrder::Programs` that has the same `number`.
    Programs { number: u64, outcome: ProgramOutcome },
}

/// The state of the services on one node, as that node has reported it to the master. Some fields
/// occur only in the report, and are not stored in the replicated record.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeServices {
    /// The term in which the node acts as master, or zero if it is not master.
    pub term: u64,
    pub services: BTreeMap<String, LocalService>,
    /// Whether the node has a `fence` hook or a hardware watchdog.
    pub is_fenced: bool,
    /// The services whose definition was loaded when the runner started, rather than by a reload.
    /// This field is not stored in the replicated record.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub found_at_start: BTreeSet<String>,
    /// Whether the runner has reloaded the service files since it started. This field is not stored
    /// in the replicated record.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reloaded: bool,
    /// The name of a service whose file on this node is to become the version for all nodes. An
    /// operator requests that with [`ServiceRequest::Choose`]. This field is only reported to the
    /// master, and is not stored in the replicated record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chosen: Option<String>,
    /// The name of the service that has a `position` command, if any. That command measures how up
    /// to date the node's data is. This field is only reported to the master, and is not stored in
    /// the replicated record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// Whether the freshness of the node's data is measured outside any service: by the `position`
    /// command in node.yaml, or through `quorate set-position`. This field is not stored in the
    /// replicated record.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_position: bool,
}

impl NodeServices {
    /// Whether the node has the service `name`. A newly added file that is invalid does not count.
    pub fn has(&self, name: &str) -> bool {
        self.services.get(name).is_some_and(LocalService::counts)
    }
}

/// The replicated record of the services on all nodes. It contains only digests of the service
/// files, never their text, so it cannot be used to make a node run a command.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceRecord {
    /// The last report of each node, by the node's name.
    pub nodes: BTreeMap<String, NodeServices>,
    /// The services that a node must have to be eligible as master. A service is added to this set
    /// when a master first has its file, and stays until the service is removed.
    pub required: BTreeSet<String>,
    /// For each service, the version of its file that all nodes should have.
    ///
    /// A record that release 0.10 has stored lacks this field. The next master rebuilds it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub wanted: BTreeMap<String, WantedService>,
    /// The service whose `position` command last measured the freshness of the master's data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<PositionSource>,
    /// The services that have failed slowly, and have not worked for a minute since (R305).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<String, FailureChain>,
}

/// The service whose `position` command measures how up to date a node's data is. The lag limits in
/// cluster.yaml apply to the data of this service (R98).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PositionSource {
    pub service: String,
    /// Whether the service, or its `position` key, was removed on purpose. A service file that is
    /// merely missing does not count as removed.
    pub is_removed: bool,
}

/// The definition of a service that all nodes should have, and its history (R230).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WantedService {
    /// The digest of the wanted definition, or `None` if the service was removed.
    pub digest: Option<String>,
    /// The digests of the definitions that this one has replaced, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<String>,
    /// For each voter, the digest of the last valid service file that it has reported. A voter is
    /// identified by a prefix of its storage id. The digest is `None` if the service was removed
    /// and the voter has deleted its file.
    pub seen: BTreeMap<String, Option<String>>,
    /// The follower on which a user created this version of the service file by editing it locally.
    /// The field is cleared once a master has the same version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tried_on: Option<String>,
    /// The node that supplied this definition, or removed the service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changed_on: Option<String>,
}

impl ServiceRecord {
    pub fn wanted_digests(&self) -> WantedDigests {
        self.wanted.iter().map(|(name, wanted)| (name.clone(), wanted.digest.clone())).collect()
    }

    /// Returns the names of the services that were removed.
    pub fn removed(&self) -> impl Iterator<Item = &String> {
        self.wanted.iter().filter(|(_, wanted)| wanted.digest.is_none()).map(|(name, _)| name)
    }

    /// Whether `service`, a node's copy of the service `name`, differs from the version that all
    /// nodes should have.
    pub fn is_outdated(&self, name: &str, service: &LocalService) -> bool {
        let Some(wanted) = self.wanted.get(name) else { return false };
        let (Some(wanted), Some(own)) = (&wanted.digest, &service.digest) else { return false };
        differs(own, wanted)
    }

    /// Whether `quorate service pull` would overwrite a local change in `service`, a node's copy of
    /// the service `name`. The copy counts as changed if its digest matches neither the cluster's
    /// current version nor an earlier one.
    pub fn conflicts(&self, name: &str, service: &LocalService) -> bool {
        let Some(wanted) = self.wanted.get(name) else { return false };
        let Some(own) = &service.digest else { return false };
        let is_other = wanted.digest.as_ref().is_none_or(|wanted| differs(own, wanted));
        is_other && !wanted.replaced.contains(own)
    }
}

/// Returns whether two definitions of a service differ, given their digests. Only service files are
/// compared (R302).
pub fn differs(one: &str, other: &str) -> bool {
    one != other && one != COMMAND_LINE && other != COMMAND_LINE
}

/// Returns whether `digest` stands for a definition from the command line of `quorate serve`.
pub fn is_command_line(digest: Option<&String>) -> bool {
    digest.is_some_and(|it| it == COMMAND_LINE)
}

/// A service in the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceReport {
    /// The service's name, which is the name of its file without `.yaml`.
    pub name: String,
    /// The state of the service on the master; `idle` if it runs nowhere.
    pub state: ServiceState,
    /// Whether the service is up, by all that the queried node knows. Unlike `state`, this is not
    /// merely what the master has last reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<ServiceVerdict>,
    /// The master's name, if the master has the service.
    pub node: Option<String>,
    /// When the service entered this state on the master: RFC 3339, UTC.
    pub since: Option<String>,
    /// The service's IP addresses. If the queried node does not have the service itself, it knows
    /// at most four of them.
    pub addresses: Vec<String>,
    /// Why the service has failed, or why it runs nowhere.
    pub reason: Option<String>,
    /// The last failure, if the service keeps failing some time after each start. It is then down
    /// whatever its state, until a run has lasted a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keeps_failing: Option<ServiceFailure>,
    /// If this service has stopped in a handover, the services that are still stopping. The state
    /// is `stopping` for the first 90 s of that wait, and then `idle`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits_for: Vec<String>,
    /// The digest of the definition that all nodes should have; null if the cluster has not
    /// recorded one.
    pub wanted: Option<String>,
    /// Whether the service was removed. A removed service has the state `stopped`, and is listed
    /// until no node has its file.
    #[serde(default)]
    pub removed: bool,
    /// Whether the service was added on a follower, and no master has had it yet.
    #[serde(default)]
    pub pending: bool,
    /// The state of the service on each node that can become master, and on any other node that has
    /// the service.
    pub nodes: Vec<ServiceNodeReport>,
    /// Warnings about situations in which the service could run on two machines at once.
    pub warnings: Vec<String>,
}

/// The verdict on a service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceVerdict {
    /// `good` if the service is up. Otherwise `notice` if that is intended, `warning` during a
    /// start, a stop or a move, and `alarm` if it is down or may be.
    pub level: Word<SummaryLevel>,
    /// A few words, such as `running on bravo`.
    pub text: String,
}

/// A service on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceNodeReport {
    /// The node's name.
    pub node: String,
    /// The state that the node last reported; null if the node lacks the service.
    pub state: Option<ServiceState>,
    /// The digest of the node's service definition, or `command-line` for that of `serve -- CMD`;
    /// null if the node has no valid definition.
    pub digest: Option<String>,
    /// Whether the node's service file differs from the version that all nodes should have. If the
    /// cluster has not recorded such a version, the file is compared with the master's.
    pub differs: bool,
    /// Whether the node has a conflicting local change: its service file was edited without first
    /// pulling the latest definition.
    #[serde(default)]
    pub conflicts: bool,
    /// How long the service must run on the node before its last failure there is forgotten; null
    /// if a successful start is enough.
    pub trial_ms: Option<u64>,
    /// Whether the only `obstacle` is that an earlier run of the service failed on the node. This
    /// field is not serialized, so it is set only within the daemon.
    #[serde(skip)]
    pub has_failed_run: bool,
    /// The service's `stop` time, if a planned stop on the node has just used it up, so that the
    /// service was stopped by force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overrun_stop_ms: Option<u64>,
    /// Whether the node is handing over, and the service was failing before. Not serialized.
    #[serde(skip)]
    pub has_failed_before_stop: bool,
    /// Whether the service's programs stay up. Only the node's own daemon knows this.
    #[serde(skip)]
    pub endurance: Endurance,
    /// Whether the service could move to the node.
    #[serde(default)]
    pub ready: bool,
    /// Why the service could not move to the node.
    pub obstacle: Option<String>,
    /// The kind of problem that `obstacle` describes. Null if the problem is with the node rather
    /// than the service, in which case `findings` in the status report explain it.
    pub problem: Option<ServiceProblem>,
    /// The error in the node's service file.
    pub mistake: Option<String>,
    /// A problem with a probe that does not count as a failure of the service. There are two kinds:
    /// quorate cannot run a `health` or `check` probe because of a limitation in quorate itself, or
    /// a probe with `on_fail: alert` is failing.
    pub probe_limit: Option<String>,
    /// Why the service's `backup` steps are not running on the node.
    pub failure: Option<String>,
    /// Why the service failed when the node last ran it; missing if it has run successfully there
    /// since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<ServiceFailure>,
}

/// Why a node could not run a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ServiceProblem {
    /// The node is a witness or an observer.
    NeverLeads,
    /// The node does not answer.
    Unreachable,
    /// The node lacks the service file.
    Missing,
    /// The node's service file is invalid.
    Mistake,
    /// The node's service file differs from the definition that all nodes should have.
    Outdated,
    /// The service was removed, and the node still has its file.
    Removed,
    /// A `stop` command of the service has failed on the node.
    FailedStop,
    /// Any other problem: the service has failed on the node, its `health` probe is failing, or the
    /// node's service runner or network is not working.
    #[serde(other)]
    CannotRun,
}

impl ServiceNodeReport {
    pub fn is_from_command_line(&self) -> bool {
        is_command_line(self.digest.as_ref())
    }
}

impl ServiceReport {
    /// Returns whether command lines define the service, and no node has a valid file for it.
    pub fn is_from_command_line(&self) -> bool {
        let defined = self.nodes.iter().filter(|node| node.digest.is_some());
        let (lines, files): (Vec<_>, Vec<_>) = defined.partition(|it| it.is_from_command_line());
        !lines.is_empty() && files.is_empty()
    }

    /// Returns the state of the service on `node`.
    pub fn on(&self, node: &str) -> Option<&ServiceNodeReport> {
        self.nodes.iter().find(|report| report.node == node)
    }

    /// Returns the state that the master itself has reported.
    pub fn on_master(&self) -> Option<&ServiceNodeReport> {
        self.on(self.node.as_deref()?)
    }

    /// Returns whether the master is stopping the service's steps, and has time left for that.
    pub fn is_within_stop_time(&self) -> bool {
        self.on_master().is_some_and(|it| {
            it.state == Some(ServiceState::Stopping) && it.overrun_stop_ms.is_none()
        })
    }

    /// Returns a failure that a node has had with the wanted version of the service file, which is
    /// the version that all nodes should have. Returns `None` if there is no such failure, or if
    /// any node runs that version without problems.
    pub fn failure_of_wanted(&self) -> Option<&ServiceFailure> {
        let with_wanted = self.nodes.iter().filter(|node| node.digest == self.wanted);
        let is_running = |node: &ServiceNodeReport| {
            node.state == Some(ServiceState::Running) && node.obstacle.is_none()
        };
        if self.wanted.is_none() || with_wanted.clone().any(is_running) {
            return None;
        }

        let mut hindered = with_wanted.filter(|node| node.obstacle.is_some());
        hindered.find_map(|node| node.last_failure.as_ref())
    }

    /// Returns the failure of the service on the master, if it is in the state `Failed`.
    pub fn failure(&self) -> Option<ServiceFailure> {
        if self.state != ServiceState::Failed {
            return None;
        }

        let node = self.node.clone()?;
        let reason = self.reason.clone()?;

        // The node's `last_failure` has more detail than `reason`, but may be left over from an
        // earlier failure. Use it only if its text equals `reason`.
        if let Some(last) = self.on(&node).and_then(|it| it.last_failure.as_ref())
            && last.detail() == reason
        {
            return Some(last.clone());
        }

        Some(ServiceFailure { node, service: self.name.clone(), step: None, reason })
    }

    /// Returns a description of the outage, if the service should be available but is not.
    pub fn outage(&self) -> Option<String> {
        self.why_not_running().or_else(|| self.slow_outage())
    }

    /// Returns a description of the outage, if the service keeps failing slowly (R305).
    pub fn slow_outage(&self) -> Option<String> {
        let ServiceFailure { node, reason, .. } = self.keeps_failing.as_ref()?;
        Some(format!(
            "it keeps failing, last on {node}: {reason}; no run has lasted a minute since"
        ))
    }

    /// Returns why the service is neither running nor starting or stopping, although it should be
    /// available. Unlike `outage`, this judges only the present attempt.
    pub fn why_not_running(&self) -> Option<String> {
        // A pending service was added on a follower and has not reached a master yet, so it is not
        // expected to run.
        if self.pending {
            return None;
        }

        let what = match (self.state, &self.node) {
            (ServiceState::Failed, Some(node)) => format!("it has failed on {node}"),
            (ServiceState::Failed | ServiceState::Idle, _) => "it runs nowhere".to_owned(),
            (ServiceState::Starting | ServiceState::Running | ServiceState::Backup, _) => {
                return None;
            }
            (ServiceState::Stopping | ServiceState::Stopped, _) => return None,
        };

        match &self.reason {
            Some(why) => Some(format!("{what}: {why}")),
            None => Some(what),
        }
    }
}
