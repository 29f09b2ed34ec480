//! The inputs and outputs of the service runner's state machine.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::data::types::Moment;
use crate::runner::definition::Definition;
use crate::runner::lease::Limits;
use crate::runner::messages::{RunnerReport, Situation};
use crate::runner::record::{AppliedStep, StepRecord};

/// An event that the state machine has to handle.
#[derive(Clone, Debug)]
pub enum Input {
    /// The daemon has sent the current role of the node and related state.
    Situation(Box<Situation>),
    /// The daemon has granted the runner the master's lease for `term`.
    Granted { term: u64, limits: Limits },
    /// The daemon has renewed the lease.
    Extended { term: u64, limits: Limits },
    /// The mastership is ending, and remaining steps are killed at `kill`. A later `Extended`
    /// postpones that deadline.
    Stop { term: u64, kill: Moment },
    /// The runner's two connections to the daemon have both been closed.
    Disconnected,
    /// An operator has requested a restart of the named service.
    Restart(String),
    /// A trial run has successfully started, checked and stopped the service `name`. `digest`
    /// identifies the definition that was tested (R177).
    Proven { name: String, digest: String },
    /// A trial run of the named service could not stop its steps, so the runner must stop them
    /// (R253).
    StopSteps(String),
    /// The runner has received SIGHUP, and should read the service files again.
    Reload,
    /// The runner has received SIGTERM, or has to exit for another reason.
    Exit,
    /// The result of [`FileOrder::Load`]. An error means that the directory could not be read.
    Loaded(Result<ServiceFiles, String>),
    /// The result of [`FileOrder::Store`].
    Stored(Result<(), String>),
}

/// The definition of each service by name, or the error message if its file is invalid.
pub type ServiceFiles = BTreeMap<String, Result<Definition, String>>;

/// The current state of everything that the runner has started or is watching.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Observations {
    /// The progress of each run of a step. A run may be omitted once it has been reported as ended.
    pub steps: BTreeMap<RunId, StepProgress>,
    pub services: BTreeMap<String, ServiceObservation>,
    /// Whether any address of a service is on this machine.
    pub has_addresses: bool,
    /// Whether this machine has an IP address of a service that would stay configured even if all
    /// quorate processes were killed.
    pub has_permanent_addresses: bool,
    /// Whether the runner's state file must be rewritten even if the steps in it are unchanged.
    /// That is the case if the service addresses in it are outdated, or if too little disk space is
    /// reserved for it.
    pub is_record_outdated: bool,
}

/// Identifies one run of a step under a supervisor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct RunId(pub u64);

/// The observed state of one run of a step.
///
/// A run of a step that has a `stop` sets the flags as follows:
///
/// | phase | `has_begun` | `is_started` | `needs_stop` | `has_run_stop` |
/// |---|---|---|---|---|
/// | the supervisor is being prepared | no | no | no | no |
/// | `start` is running | yes | no | yes | no |
/// | the step is up | yes | yes | yes | no |
/// | `stop` is running | yes | no | yes | no |
/// | `stop` has succeeded | yes | no | no | yes |
/// | `stop` has failed | yes | no | yes | yes |
///
/// `has_ended` is set last, and clears `is_started`. It can follow any row, because a supervisor
/// can be killed at any time. If `needs_stop` is still set then, another run has to clean up. A run
/// that only cleans up has `needs_stop` set from the beginning. A step without a `stop` never sets
/// that flag.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StepProgress {
    /// Whether the step's `start` was ever attempted.
    pub has_begun: bool,
    /// Whether the step's `start` has finished, and stopping has not begun.
    pub is_started: bool,
    /// Whether all processes of the step have exited.
    pub has_ended: bool,
    /// Whether the step's `stop` still has to succeed.
    pub needs_stop: bool,
    /// Whether the step's `stop` has been run, successfully or not.
    pub has_run_stop: bool,
    /// Why the step has failed to run or to stop.
    pub failure: Option<StepFailure>,
    /// What the init system is doing with the step's unit, without an order from the runner.
    pub transition: Option<UnitTransition>,
    /// How long `transition` had lasted when the runner first saw it.
    pub transition_noticed_after: Duration,
    /// How often the init system has been seen to restart the step's unit.
    pub unit_restarts: u32,
    /// How often systemd has started the unit's program again after an exit. A requested restart
    /// resets this count.
    pub unit_respawns: u64,
    /// Whether the result of a [`StepOrder::CheckUnit`] is still missing.
    pub awaits_unit_check: bool,
}

/// A phase of an orderly stop or restart by the init system, such as `systemctl restart` (R296).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum UnitTransition {
    Stopping,
    Starting,
}

/// The reason why a step has failed to run or to stop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepFailure {
    pub cause: FailureCause,
    pub message: String,
}

/// The kind of a step's failure. Only kinds that the runner treats differently are distinguished.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureCause {
    /// The step had started, and then its check failed or its command exited. An operator may have
    /// stopped it on purpose.
    WentDown,
    /// The command exited with code 0, and left no process behind. The state machine decides
    /// whether that is a failure (R295).
    CleanExit,
    /// The program cannot be executed.
    NoProgram,
    /// Any other failure.
    Other,
}

/// The observed state of the addresses, probes and watched steps of one service.
///
/// The state machine never writes these fields. The caller changes some of them when it executes a
/// [`ServiceOrder`], or when the service file changes:
///
/// | field | set by | cleared by |
/// |---|---|---|
/// | `has_new_addresses` | any change of the service | `ConfigureAddresses` |
/// | `holds_addresses` | `HoldAddresses` | `ReleaseAddresses` |
/// | `checks` | `StartChecks` | `StopChecks`, or a change of the checks |
/// | `watched` | `WatchSteps` | the next `WatchSteps`, or any change of the service |
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServiceObservation {
    /// Whether the addresses in the service file may differ from the ones that are currently
    /// configured.
    pub has_new_addresses: bool,
    /// Whether the state machine has ordered the service's addresses to be added to this machine.
    pub holds_addresses: bool,
    /// Whether every address has either been added or has failed to be added.
    pub are_addresses_settled: bool,
    /// Why the service's addresses or interfaces are unusable on this machine.
    pub network_fault: Option<String>,
    /// The result of the `health` probes, which test whether this node could run the service.
    pub health: ProbeState,
    /// The result of the checks on the running service, or `None` if the checks are not running.
    pub checks: Option<ProbeState>,
    /// The error message of a failing check with `on_fail: down`. Such a failure is only reported,
    /// and causes no restart.
    pub refusal: Option<String>,
    /// Whether a check with `on_fail: down` has no result yet.
    pub is_unconfirmed: bool,
    /// The latest result of each watched step, by its index in `run`. `None` until it has one.
    pub watched: BTreeMap<usize, Option<WatchResult>>,
}

/// The result of one inspection of a watched step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchResult {
    pub state: StepState,
    /// When the inspection began.
    pub began: Moment,
}

/// Whether a watched step is running on this machine. For a script, `Running` only means that its
/// `check` passes, and `Stopped` that it fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepState {
    Running,
    Stopped,
    /// The inspection has no answer, for example because a `check` has timed out.
    Unknown,
}

/// The combined result of a set of probes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum ProbeState {
    /// The probes have no result yet.
    #[default]
    Unknown,
    Passes,
    /// The probe reports a problem, but is treated as passing. There are two cases:
    ///
    /// - The service responds, but the probe cannot tell whether it is healthy, because of a
    ///   limitation of quorate. Neither a restart nor a move to another node would help.
    /// - A probe with `on_fail: alert` is failing.
    Inconclusive(String),
    /// A probe fails, with this error message.
    Fails(String),
}

/// The actions that the caller has to perform, in the order of the fields.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct Effects {
    pub steps: Vec<(RunId, StepOrder)>,
    /// Orders for addresses, probes and watched steps, each with the name of its service.
    pub services: Vec<(String, ServiceOrder)>,
    /// A file operation. The state machine waits for its result before it orders the next one.
    pub file: Option<FileOrder>,
    pub daemon: Vec<DaemonOrder>,
    /// Messages about normal events, to log.
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
    /// Error messages to log. The same message may be repeated in later rounds.
    pub errors: Vec<String>,
}

/// An order for one run of a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepOrder {
    /// Start the step under a supervisor process. The supervisor stops the step at the deadlines in
    /// `Limits`, or if the runner dies.
    Start(AppliedStep, Limits),
    /// Replace the deadlines of a running step.
    SetLimits(Limits),
    /// Begin a planned stop.
    Stop,
    /// Ask the init system for the state of the step's unit now.
    CheckUnit,
    /// Run the `stop` of a step whose supervisor is gone.
    CleanUp(AppliedStep),
    /// Kill a run that was started with `CleanUp`.
    Abandon,
}

/// An order for the addresses, probes or watched steps of one service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceOrder {
    /// Replace the configured addresses with those in the current service file.
    ConfigureAddresses,
    /// Add the configured addresses to this machine, and keep them there.
    HoldAddresses,
    /// Remove the addresses from this machine.
    ReleaseAddresses,
    /// Start the checks. Failures are ignored until a check has passed or `grace` has elapsed.
    StartChecks {
        grace: Duration,
    },
    StopChecks,
    /// Discard the results of the running checks, and begin a new grace period.
    RestartChecks,
    /// Discard the result of the `health` probes, and run them again immediately.
    RestartHealth,
    /// Report the state of exactly these steps of `run`. A step that is already being watched keeps
    /// its result. An empty list ends the watch.
    WatchSteps(Vec<AppliedStep>),
}

/// An operation on the service files or on the runner's record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileOrder {
    /// Read the service files.
    Load,
    /// Write the record of started steps to disk.
    Store(StepRecord),
}

/// A message for the daemon.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DaemonOrder {
    /// Confirm that no process of this term is left.
    EndLease {
        term: u64,
    },
    /// Report that the runner is ready to receive the lease.
    Hold,
    /// Announce how long a planned stop may take. The value is `None` if no service has steps.
    AnnounceGrace(Option<Duration>),
    Report(RunnerReport),
}

impl Effects {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
