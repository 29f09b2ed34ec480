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

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::wire::run_session::MomentReport;

/// How many addresses of a service the record keeps for each node.
pub const RECORDED_ADDRESSES_MAX: usize = 4;

/// The name of the replicated record.
pub const SERVICE_RECORD: &str = "services";
/// The obstacle of a node whose release has no services.
pub const OLDER_RELEASE: &str = "its release cannot run services: upgrade it";
/// The obstacle of a witness or observer that has a service. It is no problem.
pub const NEVER_LEADS: &str = "its role cannot be master";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceRequest {
    /// The client is the runner. From now on the stream carries its messages and orders.
    Attach,
    /// Read the service files again. Answered by `Response::Taken` once the runner has.
    Reload,
    /// Have the master restart this service. Answered by `Response::Taken` once it has begun.
    Restart(String),
}

/// A message of the daemon to the runner.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerOrder {
    Situation(Situation),
    /// Run the `position` command now (R96).
    Sample,
    Restart(String),
}

/// What the runner has to know, apart from the lease.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Situation {
    pub node: String,
    pub cluster: String,
    pub cluster_id: String,
    /// The address of each member.
    pub members: BTreeMap<String, String>,
    /// The term and the name of the master that this node follows.
    pub follows: Option<(u64, String)>,
    /// The services that cluster.yaml lists as stopped.
    pub stopped: BTreeSet<String>,
    /// How long a lease lasts beyond its kill deadline; none if leases are too short for the
    /// lifetime of an address.
    pub lease_tail_ms: Option<u64>,
    /// Counts the requests to read the files.
    pub reloads: u64,
    /// What the election knows of the runner's last report.
    pub undo: RunnerUndo,
}

/// What services may still hold of a mastership (R84).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerUndo {
    #[default]
    Done,
    Pending(u64),
    Failed(u64),
}

/// A message of the runner to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerMessage {
    Report(RunnerReport),
    Position { began: MomentReport, value: Result<u64, String> },
}

/// Where the runner is in its life.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerPhase {
    /// It has not asked for the lease yet.
    Starting,
    /// Also the phase of a runner of 0.9, which reports none.
    #[default]
    Ready,
    /// It was told to exit.
    Leaving,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunnerReport {
    pub phase: RunnerPhase,
    pub services: BTreeMap<String, LocalService>,
    /// Why the runner cannot take over, apart from the obstacles of its services.
    pub obstacle: Option<String>,
    pub undo: RunnerUndo,
    /// The service that has a `position`.
    pub position: Option<String>,
    /// The last request to read the files that has had its effect.
    pub reloads: Option<u64>,
}

/// One service on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalService {
    /// Identifies the definition in force; none if there is no valid one.
    pub digest: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    pub state: ServiceState,
    /// Since when it has that state, in milliseconds since 1970.
    pub since_ms: u64,
    /// Why it does not work in its present role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Why it makes the node unfit to be master.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// What is wrong with its file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mistake: Option<String>,
    /// Whether it has a step that only its own `stop` can undo.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_stop_step: bool,
    /// Whether it has addresses without a lifetime.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_permanent: bool,
}

impl LocalService {
    /// False for a file that was added with a mistake: the node runs as it did without that.
    pub fn counts(&self) -> bool {
        self.digest.is_some() || self.obstacle.is_some()
    }
}

/// Why a node without a valid definition cannot run the service.
pub const HAS_MISTAKE: &str = "its file has a mistake";

/// The state of a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServiceState {
    /// Its steps are being started, or its checks have not passed yet.
    Starting,
    /// It has its addresses, its steps are started, and its checks pass.
    Running,
    /// It does not work on the master.
    Failed,
    /// Its steps are being stopped.
    Stopping,
    /// `quorate service stop` has stopped it.
    Stopped,
    /// Its `backup` steps run on this node.
    Backup,
    /// Nothing of it runs.
    #[default]
    #[serde(other)]
    Idle,
}

impl ServiceState {
    pub fn word(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Failed => "failed",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Backup => "backup",
            Self::Idle => "idle",
        }
    }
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
}

/// The replicated record. It is for comparing and reporting only: nothing is run from it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceRecord {
    pub nodes: BTreeMap<String, NodeServices>,
    /// The services that a master has had, and has not removed. A node that lacks one is unfit.
    pub required: BTreeSet<String>,
}

/// A service in the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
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
    /// The nodes that may lead, and any other that has the service.
    pub nodes: Vec<ServiceNodeReport>,
    /// The cases in which it could be on two machines.
    pub warnings: Vec<String>,
}

/// A service on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServiceNodeReport {
    /// The node's name.
    pub node: String,
    /// The state that it has last reported; none if it lacks the service.
    pub state: Option<ServiceState>,
    /// Identifies its definition; none if it has no valid one.
    pub digest: Option<String>,
    /// Whether its definition is not the master's.
    pub differs: bool,
    /// Why the service could not move there.
    pub obstacle: Option<String>,
    /// What is wrong with its file there.
    pub mistake: Option<String>,
    /// Why its `backup` steps do not run there.
    pub failure: Option<String>,
}

impl ServiceReport {
    /// Why it is not available although it should be.
    pub fn outage(&self) -> Option<String> {
        let what = match (self.state, &self.node) {
            (ServiceState::Failed, Some(node)) => format!("it has failed on {node}"),
            (ServiceState::Failed | ServiceState::Idle, _) => "it runs nowhere".to_owned(),
            (ServiceState::Starting | ServiceState::Running | ServiceState::Backup, _) => {
                return None;
            }
            (ServiceState::Stopping | ServiceState::Stopped, _) => return None,
        };
        Some(self.reason.iter().fold(what, |what, why| format!("{what}: {why}")))
    }

    /// What else is wrong, each with its node.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for it in &self.nodes {
            let is_known = |why: &String| {
                self.reason.as_ref().is_some_and(|reason| why.ends_with(reason))
                    && self.node.as_ref() == Some(&it.node)
            };
            let obstacle = it
                .obstacle
                .clone()
                .filter(|why| why != NEVER_LEADS)
                .filter(|why| !is_known(why) && (it.digest.is_some() || it.mistake.is_none()));
            let failure = it.failure.clone().filter(|why| it.obstacle.as_ref() != Some(why));
            let differs = it.differs.then(|| "its definition differs from the master's".to_owned());
            let all = [obstacle, it.mistake.clone(), failure, differs].into_iter().flatten();
            problems.extend(all.map(|why| format!("{}: {why}", it.node)));
        }
        problems
    }
}
