//! What the daemon and the service runner tell each other, apart from the lease. Releases differ
//! during an upgrade, so every field has a default.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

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
    /// The services that cluster.yaml lists as stopped, and those that were removed.
    pub stopped: BTreeSet<String>,
    /// How long a lease lasts beyond its kill deadline; none if leases are too short for the
    /// lifetime of an address.
    pub lease_tail_ms: Option<u64>,
    /// Counts the requests to read the files.
    pub reloads: u64,
    /// Counts the requests for a sign of life, which the runner repeats in its report.
    pub ping: u64,
    /// What the election knows of the runner's last report.
    pub undo: RunnerUndo,
    /// The term for which the cluster's record names this node as a holder, or zero. A daemon of
    /// 0.9 sends none.
    pub recorded_term: Option<u64>,
    /// The number of the last `quorate fence-confirm` for this node.
    pub confirmation: u64,
    /// Whether a runner has had steps with a `stop` on this node, so that it has left a record.
    pub expects_record: bool,
    /// How long a planned end waits for the jobs that run on this node.
    pub job_wait_ms: Option<u64>,
    pub maintenance: Option<MaintenanceKind>,
    /// The services whose last failure on this node had a cause that all nodes shared (R177).
    pub shared_failures: BTreeSet<String>,
}

/// What `quorate maintenance on` has asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MaintenanceKind {
    /// Services go on running.
    Paused,
    /// With `--stop`: no master acts.
    Stopped,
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
    /// Whether this node, as master, sets up something that the end of its lease does not remove.
    pub needs_cleanup: bool,
    /// The service that has a `position`.
    pub position: Option<String>,
    /// The last request to read the files that has had its effect.
    pub reloads: Option<u64>,
    /// The last [`Situation::ping`]. A runner of 0.9 repeats none.
    pub ping: Option<u64>,
    /// Filled in when the report is sent. A runner of 0.10 sends none.
    pub holdings: Option<Holdings>,
    /// The state machine leaves it empty, and so does a runner of 0.10.
    pub examination: Box<RunnerExamination>,
}

/// What has to be stopped if the runner dies (R250).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Holdings {
    /// The runs of steps whose supervisors would run their `stop`.
    pub runs: BTreeSet<u64>,
    /// Whether there may be more, which only a runner can remove.
    pub needs_runner: bool,
}

/// What the runner's last two examinations of the services have both found (R265, R266).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunnerExamination {
    /// By service, why this machine could not start it.
    pub defects: BTreeMap<String, String>,
    /// The services whose file is not what is in force, each with its mistake if it has one.
    pub unloaded: BTreeMap<String, Option<String>>,
    /// Of the addresses of a service with the same answers, only the first is listed.
    pub answers: Vec<AddressAnswers>,
    /// Why the network could not be asked.
    pub network_error: Option<String>,
    /// Whether the present examination hangs.
    pub is_overdue: bool,
}

/// The machines that answer a follower for an address of a service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AddressAnswers {
    /// The term of the master that should have it.
    pub term: u64,
    pub service: String,
    pub address: String,
    pub interface: String,
    /// How many Ethernet addresses have answered.
    pub count: usize,
    /// Those of them that do not answer for the master's own address.
    pub others: BTreeSet<String>,
}

impl AddressAnswers {
    /// Whether they look wrong even without knowing the interfaces of the master.
    pub fn is_suspect(&self) -> bool {
        self.count == 0 || (self.count > 1 && !self.others.is_empty())
    }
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
    /// Why it does not work in its present role, or why its last `stop` has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Why it makes the node unfit to be master.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// What is wrong with its file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mistake: Option<String>,
    /// The limit of quorate that keeps one of its probes from a verdict, or the failure of a probe
    /// that only alerts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe_limit: Option<String>,
    /// Why the running service does not serve its clients, by a check with `on_fail: down`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// Whether such a check has no verdict yet.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_unconfirmed: bool,
    /// Why it failed when this node last ran it, unless it has worked here since (R177).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
    /// The step of that failure; none if a check failed. A runner of 0.11 sends none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_step: Option<String>,
    /// Whether that failure had a cause that all nodes shared, so that it is no obstacle.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_failure_shared: bool,
    /// How long it has to work to outlive that failure; none if it never worked before it (R252).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial_ms: Option<u64>,
    /// Whether this master is starting or restarting it, and no time limit has passed.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_starting: bool,
    /// Whether the obstacle is that it was started here and did not work (R177).
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_failed_run: bool,
    /// Whether the obstacle is a `stop` that has failed.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_failed_stop: bool,
    /// Whether the `stop` of a step of `run` has failed, or has not finished in time.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub awaits_stop: bool,
    /// Whether it was started again after its `stop` had failed.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub runs_after_failed_stop: bool,
    /// Whether it has `backup` steps that should run, and are not all started.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub awaits_backup: bool,
    /// Whether it has a step that only its own `stop` can undo.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_stop_step: bool,
    /// Whether it has addresses or routes without a lifetime.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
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
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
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
