//! What the daemon and the service runner exchange, the replicated record of services, and their
//! report.
//!
//! ```text
//! runner                                     daemon
//!   │── service: attach ──────────────────────►│  on the control socket
//!   │◄──────────────────────────── situation … │  now, and after each change
//!   │── report … position … ──────────────────►│
//!   │── hold, on a second connection ─────────►│  once nothing of an earlier runner is left
//! ```

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::wire::run_session::MomentReport;
use crate::wire::service_failure::ServiceFailure;
pub use quorate_protocol::runner::messages::{
    AddressAnswers, HAS_MISTAKE, Holdings, LocalService, RunnerExamination, RunnerPhase,
    RunnerReport, RunnerUndo, ServiceState, Situation,
};

/// How many addresses of a service the record keeps for each node.
pub const RECORDED_ADDRESSES_MAX: usize = 4;

/// The name of the replicated record.
pub const SERVICE_RECORD: &str = "services";
/// The obstacle of a node whose release has no services.
pub const OLDER_RELEASE: &str = "its release cannot run services: upgrade it";
/// Why a node is not ready while its `backup` steps are starting.
pub const AWAITS_BACKUP: &str = "its `backup` steps have not finished starting";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceRequest {
    /// The client is the runner. From now on the stream carries its messages and orders.
    Attach,
    /// Read the service files again. Answered by `Response::Taken` once the runner has.
    Reload,
    /// Make this node's file of this service the wanted one; on the master, also its absence.
    /// Answered by `Response::Taken` once that is committed.
    Choose(String),
    /// Have the master restart this service. Answered by `Response::Taken` once it has begun.
    Restart(String),
    /// The steps of this definition have worked on this node, in `service test`. Answered by
    /// `Response::Taken` once the runner holds no failure against it.
    Proven {
        name: String,
        digest: String,
        /// For how long they have worked.
        #[serde(default)]
        worked_ms: u64,
    },
    /// A `stop` of this definition has failed on this node, in `service test`. Answered by
    /// `Response::Taken` once the runner is told to repeat it (R253).
    StopFailed { name: String, digest: String },
    /// The supervisor of one of [`Holdings::runs`] has stopped its step. Answered by `Response::Taken`.
    Stopped { run: u64 },
    /// Ask `node` about its service files. Answered by `Response::ServiceFiles`.
    Fetch { node: String, query: FileQuery },
}

/// What `quorate service pull` asks another node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileQuery {
    Names,
    /// The file of this service, as it was when it took effect.
    Text(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileAnswer {
    Names(FileNames),
    Text(String),
}

/// The services as a node knows them, without the delay of the record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileNames {
    /// Its own services, apart from those that are outdated or removed.
    pub in_force: BTreeSet<String>,
    /// [`ServiceRecord::required`].
    pub required: BTreeSet<String>,
    /// A node of 0.10 sends none.
    #[serde(default)]
    pub wanted: WantedDigests,
    /// By service, the nodes that have the wanted definition.
    #[serde(default)]
    pub sources: BTreeMap<String, BTreeSet<String>>,
    /// [`WantedService::tried_on`] of the services of which it has another definition in force.
    #[serde(default)]
    pub tried_on: BTreeMap<String, String>,
}

/// By service, the digest of the wanted definition; none if the service is removed.
pub type WantedDigests = BTreeMap<String, Option<String>>;

/// A message of the daemon to the runner.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerOrder {
    Situation(Box<Situation>),
    /// Run the `position` command now (R96).
    Sample,
    Restart(String),
    /// A runner of 0.10 disconnects at this order. It goes only to one that reports a
    /// [`LocalService::last_failure`], which such a runner does not know either.
    Proven {
        name: String,
        digest: String,
    },
    /// The same holds for this order, which goes only to a runner that reports its [`Holdings`].
    StopSteps(String),
    /// Answered by `RunnerMessage::Text` with the same number.
    SendText {
        number: u64,
        name: String,
    },
}

/// A message of the runner to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerMessage {
    Report(RunnerReport),
    Position { began: MomentReport, value: Result<u64, String> },
    Text { number: u64, text: Result<String, String> },
}

/// What one node has reported to the master.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeServices {
    /// The term in which it acts as master; zero on other nodes.
    pub term: u64,
    pub services: BTreeMap<String, LocalService>,
    /// Whether it has a `fence` hook or a hardware watchdog.
    pub is_fenced: bool,
    /// Only in a report: the services whose definition was found at a start, not at a reload.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub found_at_start: BTreeSet<String>,
    /// Only in a report: whether its files were last read at a reload.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_reloaded: bool,
    /// Only in a report: the service of a [`ServiceRequest::Choose`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chosen: Option<String>,
    /// Only in a report: the service that has a `position`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// Only in a report: whether its position comes from node.yaml or `quorate set-position` instead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_position: bool,
}

impl NodeServices {
    pub fn has(&self, name: &str) -> bool {
        self.services.get(name).is_some_and(LocalService::counts)
    }
}

/// The replicated record. It contains no text of a service: nothing is run from it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceRecord {
    pub nodes: BTreeMap<String, NodeServices>,
    /// The services that a master has had, and that are not removed. A node that lacks one is unfit.
    pub required: BTreeSet<String>,
    /// A master of 0.10 drops this field. The next master of a later release begins it anew.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub wanted: BTreeMap<String, WantedService>,
    /// The service from which a master last had its position. A master of 0.12 drops this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<PositionSource>,
}

/// The service whose data the lag limits protect (R98).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PositionSource {
    pub service: String,
    /// Whether that service or its `position` was removed. A file that is only lost removes neither.
    pub is_removed: bool,
}

/// The definition of a service that the cluster wants (R230).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WantedService {
    /// None if the service is removed.
    pub digest: Option<String>,
    /// The digests that were wanted before, the latest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<String>,
    /// By disk, the last valid definition of each voter that has had one; none once the service is
    /// removed and the file is deleted.
    pub seen: BTreeMap<String, Option<String>>,
    /// The follower on which the wanted definition was made, until a master has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tried_on: Option<String>,
}

impl ServiceRecord {
    pub fn wanted_digests(&self) -> WantedDigests {
        self.wanted.iter().map(|(name, it)| (name.clone(), it.digest.clone())).collect()
    }

    pub fn removed(&self) -> impl Iterator<Item = &String> {
        self.wanted.iter().filter(|(_, it)| it.digest.is_none()).map(|(name, _)| name)
    }

    /// Whether the cluster wants another definition of the service `name` than that of `service`.
    pub fn is_outdated(&self, name: &str, service: &LocalService) -> bool {
        let wanted = self.wanted.get(name).and_then(|it| it.digest.as_ref());
        wanted.zip(service.digest.as_ref()).is_some_and(|(wanted, own)| wanted != own)
    }

    /// Whether `service` has a definition that was never wanted, so that a pull would lose it.
    pub fn conflicts(&self, name: &str, service: &LocalService) -> bool {
        self.wanted.get(name).zip(service.digest.as_ref()).is_some_and(|(wanted, own)| {
            wanted.digest.as_ref() != Some(own) && !wanted.replaced.contains(own)
        })
    }
}

/// A service in the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceReport {
    /// The name of its file, without `.yaml`.
    pub name: String,
    /// Its state on the master; `idle` if it runs nowhere.
    pub state: ServiceState,
    /// The master, if that has the service.
    pub node: Option<String>,
    /// Since when it has this state there: RFC 3339, UTC.
    pub since: Option<String>,
    /// Its addresses; at most four on a node that does not have the service itself.
    pub addresses: Vec<String>,
    /// Why it has failed, or runs nowhere.
    pub reason: Option<String>,
    /// The digest of the definition that the cluster wants; none if it has recorded none.
    pub wanted: Option<String>,
    /// Whether it was removed. It is `stopped`, and listed until no node has its file.
    #[serde(default)]
    pub removed: bool,
    /// Whether it was added on another node than the master, and no master has had it yet.
    #[serde(default)]
    pub pending: bool,
    /// The nodes that may lead, and any other that has the service.
    pub nodes: Vec<ServiceNodeReport>,
    /// The cases in which it could be on two machines.
    pub warnings: Vec<String>,
}

/// A service on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceNodeReport {
    /// The node's name.
    pub node: String,
    /// The state that it has last reported; none if it lacks the service.
    pub state: Option<ServiceState>,
    /// Identifies its definition; none if it has no valid one.
    pub digest: Option<String>,
    /// Whether its definition is not the wanted one; without `wanted`, not the master's.
    pub differs: bool,
    /// Whether its definition was never the wanted one: the file was changed without the last change.
    #[serde(default)]
    pub conflicts: bool,
    /// How long the service has to work there to outlive its last failure; none if a start is enough.
    pub trial_ms: Option<u64>,
    /// Whether `obstacle` is only an earlier failure. It is known only within the daemon.
    #[serde(skip)]
    pub has_failed_run: bool,
    /// Whether the service could move there.
    #[serde(default)]
    pub ready: bool,
    /// Why it could not.
    pub obstacle: Option<String>,
    /// The kind of that obstacle; null if it lies in the node, and `findings` explain it.
    pub problem: Option<ServiceProblem>,
    /// What is wrong with its file there.
    pub mistake: Option<String>,
    /// The limit of quorate that keeps its `health` or `check` from a verdict there, or the failure
    /// of a probe with `on_fail: alert`.
    pub probe_limit: Option<String>,
    /// Why its `backup` steps do not run there.
    pub failure: Option<String>,
    /// Why it failed when the node last ran it; missing if it has worked there since.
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
    /// Its release has no services.
    OlderRelease,
    /// It lacks the file of the service.
    Missing,
    /// That file has a mistake.
    Mistake,
    /// Its definition is not the wanted one.
    Outdated,
    /// The service was removed, and the node still has its file.
    Removed,
    /// A `stop` has failed there.
    FailedStop,
    /// Its runner, its network or the `health` of the service fails, or the service has failed there.
    #[serde(other)]
    CannotRun,
}

impl ServiceReport {
    pub fn on(&self, node: &str) -> Option<&ServiceNodeReport> {
        self.nodes.iter().find(|it| it.node == node)
    }

    /// The failure that keeps a node from running the wanted definition, if no node runs that.
    pub fn failure_of_wanted(&self) -> Option<&ServiceFailure> {
        let sources = self.nodes.iter().filter(|it| it.digest == self.wanted);
        let runs_it = |node: &ServiceNodeReport| {
            node.state == Some(ServiceState::Running) && node.obstacle.is_none()
        };
        if self.wanted.is_none() || sources.clone().any(runs_it) {
            return None;
        }

        let mut hindered = sources.filter(|node| node.obstacle.is_some());
        hindered.find_map(|node| node.last_failure.as_ref())
    }

    /// Why it has failed on the master.
    pub fn failure(&self) -> Option<ServiceFailure> {
        if self.state != ServiceState::Failed {
            return None;
        }
        let node = self.node.clone()?;
        let reason = self.reason.clone()?;
        // The last run may have failed for an earlier reason.
        if let Some(last) = self.on(&node).and_then(|it| it.last_failure.as_ref())
            && last.detail() == reason
        {
            return Some(last.clone());
        }
        Some(ServiceFailure { node, service: self.name.clone(), step: None, reason })
    }

    /// Why it is not available although it should be.
    pub fn outage(&self) -> Option<String> {
        let what = match (self.state, &self.node) {
            _ if self.pending => return None,
            (ServiceState::Failed, Some(node)) => format!("it has failed on {node}"),
            (ServiceState::Failed | ServiceState::Idle, _) => "it runs nowhere".to_owned(),
            (ServiceState::Starting | ServiceState::Running | ServiceState::Backup, _) => {
                return None;
            }
            (ServiceState::Stopping | ServiceState::Stopped, _) => return None,
        };
        Some(self.reason.iter().fold(what, |what, why| format!("{what}: {why}")))
    }
}
