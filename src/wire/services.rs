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

pub use crate::runner::messages::{
    HAS_MISTAKE, LocalService, RunnerPhase, RunnerReport, RunnerUndo, ServiceState, Situation,
};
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
    Situation(Box<Situation>),
    /// Run the `position` command now (R96).
    Sample,
    Restart(String),
}

/// A message of the runner to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerMessage {
    Report(RunnerReport),
    Position { began: MomentReport, value: Result<u64, String> },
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
