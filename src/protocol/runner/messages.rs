//! The messages between the daemon and the service runner, except those about the lease.
//!
//! The two processes run different versions during an upgrade, so every field has a default.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::runner::short_runs::Endurance;
use crate::runner::slow_failures::SlowFailures;

/// The node's role and the cluster state that the daemon sends to the runner. The lease is sent
/// separately.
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
    /// This node's term while it runs for election, or has won and waits for the lease.
    pub candidacy: Option<u64>,
    /// The addresses that the followed master has for the service of `quorate serve -- CMD`. During a
    /// deploy, they may differ from this node's (R302).
    pub main_addresses: Vec<String>,
    /// The services that cluster.yaml lists as stopped, and the services that were removed.
    pub stopped: BTreeSet<String>,
    /// How long the lease lasts beyond its kill deadline. The runner is told only the kill
    /// deadline, and adds this value to get the time at which the service's IP addresses must
    /// expire. `None` if leases are too short to serve as address lifetimes.
    pub lease_tail_ms: Option<u64>,
    /// A counter that the daemon increments to make the runner read the service files again.
    pub reloads: u64,
    /// A counter that the daemon increments to check that the runner responds. The runner echoes it
    /// in its report.
    pub ping: u64,
    /// The cleanup state that the runner has reported, echoed back once the daemon's election code
    /// has received it. The echo acknowledges the runner's report.
    pub undo: RunnerUndo,
    /// The term for which the cluster's replicated state records that this node may have something
    /// to clean up. Zero if there is no such entry. `None` in a trial run, which the cluster does
    /// not record.
    pub recorded_term: Option<u64>,
    /// The sequence number of the last `quorate fence-confirm` for this node. With that command, an
    /// operator confirms that nothing is left to clean up.
    pub confirmation: u64,
    /// Whether the runner should find its record of started steps on disk. It should if this node
    /// has had steps with a `stop`, because those are recorded before they start.
    pub expects_record: bool,
    /// How long a planned stop waits for the jobs that are running on this node, or `None` if no
    /// job is running.
    pub job_wait_ms: Option<u64>,
    /// The longest `--grace` of the programs that run under `quorate run` on this master. Services
    /// with an address stop after these programs (R297).
    pub program_wait_ms: Option<u64>,
    /// Whether mastership is ending because of a fault of this node, such as its `health` command.
    pub is_stopping_for_fault: bool,
    pub maintenance: Option<MaintenanceKind>,
    /// The services whose last failure on this node had a cause that affected all nodes. Such a
    /// failure does not count against this node (R177).
    pub shared_failures: BTreeSet<String>,
    /// The services that the followed master has reported as running. Empty while that master is
    /// stopping (R330).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub master_runs: BTreeMap<String, MasterRun>,
    /// How long this node may keep following a master that is gone (`timing.dead_after`).
    pub dead_after_ms: u64,
}

/// Identifies one uninterrupted run of a service on the master.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MasterRun {
    pub term: u64,
    /// The digest of the master's definition.
    pub digest: String,
    /// When the run began, by the master's wall clock. It is only compared for equality.
    pub since_ms: u64,
}

impl MasterRun {
    /// Returns the runs among the `services` that the master of `term` has reported.
    pub fn all(term: u64, services: &BTreeMap<String, LocalService>) -> BTreeMap<String, Self> {
        let running = services.iter().filter(|(_, it)| it.state == ServiceState::Running);
        running
            .filter_map(|(name, service)| {
                let digest = service.digest.clone()?;
                Some((name.clone(), Self { term, digest, since_ms: service.since_ms }))
            })
            .collect()
    }
}

/// The kind of maintenance that was requested with `quorate maintenance on`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MaintenanceKind {
    /// The services keep running, but are not restarted if they go down.
    Paused,
    /// The services are stopped on all nodes (`--stop`).
    Stopped,
}

/// Whether the services have been cleaned up after a mastership (R84).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerUndo {
    #[default]
    Done,
    /// The services may still hold resources of the given term, which is zero if unknown.
    Pending(u64),
    /// A `stop` has failed for a step of the given term, which is zero if unknown.
    Failed(u64),
}

/// The lifecycle phase of the service runner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunnerPhase {
    /// The runner has not asked for the lease yet.
    Starting,
    /// The runner can receive the lease.
    #[default]
    Ready,
    /// The runner was ordered to exit.
    Leaving,
}

/// The state that the service runner reports to the daemon.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunnerReport {
    pub phase: RunnerPhase,
    pub services: BTreeMap<String, LocalService>,
    /// Why the state of the runner itself prevents this node from becoming master. Problems of
    /// individual services are reported in `services`.
    pub obstacle: Option<String>,
    /// Whether the services have been cleaned up after this node's last term as master.
    pub undo: RunnerUndo,
    /// Whether this node, as master, sets up something that remains after its lease has ended.
    pub needs_cleanup: bool,
    /// The name of the service that has a `position` command, which reports how recent its data is.
    pub position: Option<String>,
    /// The daemon's reload counter (`Situation::reloads`) at the last read of the service files.
    pub reloads: Option<u64>,
    /// The echo of the last [`Situation::ping`].
    pub ping: u64,
    /// What would have to be stopped if the runner died. It is filled in when the report is sent.
    pub holdings: Option<Holdings>,
    /// The results of the runner's periodic inspection of the services. They are added outside the
    /// state machine.
    pub examination: Box<RunnerExamination>,
}

/// The resources that would have to be stopped if the runner died (R250).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Holdings {
    /// The ids of the started steps that have not been stopped yet. If the runner died, the process
    /// that supervises each of these steps would have to execute its `stop`.
    pub runs: BTreeSet<u64>,
    /// Whether something may be set up that only a runner can clean up. If the runner died, the
    /// steps' supervisor processes would leave it behind.
    pub needs_runner: bool,
}

/// The results of the runner's periodic inspection of the services. Only findings that two
/// consecutive inspections agree on are included (R265, R266).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunnerExamination {
    /// The services that this machine would be unable to start, each with the reason.
    pub defects: BTreeMap<String, String>,
    /// The services whose file has changed since it was loaded. The value is the error message if
    /// the changed file is invalid.
    pub unloaded: BTreeMap<String, Option<String>>,
    /// Which machines answer on the local network for the services' IP addresses. If several
    /// addresses of one service get the same answers, only the first is listed.
    pub answers: Vec<AddressAnswers>,
    /// The error message if the network could not be queried for the addresses.
    pub network_error: Option<String>,
    /// Whether the runner's current periodic inspection of the services has exceeded its time
    /// limit.
    pub is_overdue: bool,
}

/// The replies that a follower got when it asked the local network which machine has a service's IP
/// address.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AddressAnswers {
    /// The term of the master that should have had `address` when the network was queried.
    pub term: u64,
    pub service: String,
    pub address: String,
    pub interface: String,
    /// The number of different MAC addresses that have answered.
    pub count: usize,
    /// The MAC addresses that may belong to a machine other than the master. They have answered a
    /// query for the service's IP address, but not a query for the master's own IP address.
    pub others: BTreeSet<String>,
}

impl AddressAnswers {
    /// Whether the answers indicate a problem with the IP address. There are two such cases:
    ///
    /// - No machine has answered.
    /// - Several MAC addresses have answered, and at least one may belong to a machine other than
    ///   the master (`others`).
    ///
    /// This works without knowing the master's network interfaces.
    pub fn is_suspect(&self) -> bool {
        self.count == 0 || (self.count > 1 && !self.others.is_empty())
    }
}

/// The state of one service on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalService {
    /// The digest of the loaded definition, or `None` if there is no valid definition.
    pub digest: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    pub state: ServiceState,
    /// When the service entered `state`, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// Why the service does not work in the node's current role, or why its last `stop` failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The failure after which this master has restarted the service, for as long as that run lasts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart_cause: Option<String>,
    /// Why this service makes the node unfit to be master.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// The error message if the service file is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mistake: Option<String>,
    /// A message about a probe problem that does not count as a failure of the service. There are
    /// two such problems:
    ///
    /// - The probe cannot tell whether the service is healthy, because of a limitation of quorate.
    /// - A probe with `on_fail: alert` is failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe_limit: Option<String>,
    /// The error message of a failing check with `on_fail: down`. It means that the service is
    /// running but does not serve its clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// Whether a check with `on_fail: down` has no result yet.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_unconfirmed: bool,
    /// Why the service failed when this node last ran it. Cleared once it has worked here again
    /// (R177).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
    /// The step that caused `last_failure`, or `None` if a check failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_step: Option<String>,
    /// Whether the cause of `last_failure` affected all nodes. Such a failure does not count
    /// against this node when a master is chosen.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_failure_shared: bool,
    /// How long the service has to run without failing before `last_failure` is cleared (R252).
    /// `None` if the failure occurred before the service had worked at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial_ms: Option<u64>,
    /// The service's recent slow failures on this node. A follower lists them for a minute after
    /// the last one (R305).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_failures: Option<SlowFailures>,
    /// Whether the service has been working on this master for at least a minute.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_worked_for_a_minute: bool,
    /// Whether this master is starting or restarting the service, and the start has not timed out.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_starting: bool,
    #[serde(skip_serializing_if = "Endurance::is_proven")]
    pub endurance: Endurance,
    /// Whether `obstacle` reports a failed run: the service was started on this node, and then
    /// failed (R177).
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_failed_run: bool,
    /// Whether mastership is ending, and the service was failing when that began (R298).
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_failed_before_stop: bool,
    /// Whether the service has stopped for a handover so long ago that this is an outage (R298).
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_waited_too_long: bool,
    /// The service's `stop` time, if a planned stop has just used it up without finishing (R298).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overrun_stop_ms: Option<u64>,
    /// Whether `obstacle` is set because a `stop` has failed.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_failed_stop: bool,
    /// Whether the `stop` of one of the master's steps (`run`) has failed, or has not finished in
    /// time.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub awaits_stop: bool,
    /// Whether the service was started again after its `stop` had failed.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub runs_after_failed_stop: bool,
    /// Whether the service's `backup` steps should be running on this node, but have not all
    /// started, or are being run again after `health` has failed.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub awaits_backup: bool,
    /// Whether the service has a script step with a `stop` command. What such a step has set up can
    /// only be removed by running that command.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub has_stop_step: bool,
    /// Whether the service has addresses or routes that do not expire by themselves.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_permanent: bool,
}

impl LocalService {
    /// Whether this service affects the decision on whether the node can be master. Every service
    /// does, except a newly added one whose file is invalid. Only that one has neither a `digest`
    /// nor an `obstacle`.
    pub fn counts(&self) -> bool {
        self.digest.is_some() || self.obstacle.is_some()
    }
}

/// The message that explains why a node cannot be master if one of its service files is invalid.
pub const HAS_MISTAKE: &str = "its file has a mistake";

/// The state of a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum ServiceState {
    /// The service's steps are being started, or its checks have not passed yet.
    Starting,
    /// The service has its addresses, its steps are started, and its checks pass.
    Running,
    /// This node is master, and the service does not work on it.
    Failed,
    /// The service's steps are being stopped.
    Stopping,
    /// An operator has stopped the service with `quorate service stop`.
    Stopped,
    /// The service's `backup` steps run on this node.
    Backup,
    /// No part of the service is running.
    #[default]
    #[serde(other)]
    Idle,
}

impl ServiceState {
    /// Returns the name of the state, as shown to users.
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
