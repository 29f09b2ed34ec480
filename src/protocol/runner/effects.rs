//! What goes into the runner's state machine, and what comes out of it.

use alloc::collections::BTreeMap;
use core::time::Duration;

use crate::data::types::Moment;
use crate::runner::definition::Definition;
use crate::runner::lease::Limits;
use crate::runner::messages::{RunnerReport, Situation};
use crate::runner::record::{AppliedStep, StepRecord};

/// Something that has happened.
#[derive(Clone, Debug)]
pub enum Input {
    Situation(Box<Situation>),
    Granted {
        term: u64,
        limits: Limits,
    },
    Extended {
        term: u64,
        limits: Limits,
    },
    /// The mastership ends. A later `Extended` postpones `kill`.
    Stop {
        term: u64,
        kill: Moment,
    },
    /// Both connections to the daemon are closed.
    Disconnected,
    /// An operator restarts this service.
    Restart(String),
    /// A trial has started, checked and stopped this definition of a service (R177).
    Proven {
        name: String,
        digest: String,
    },
    /// A trial could not stop the steps of this service (R253).
    StopSteps(String),
    /// SIGHUP.
    Reload,
    /// SIGTERM, or another reason to exit.
    Exit,
    /// The result of [`FileOrder::Load`], or why the directory cannot be read.
    Loaded(Result<ServiceFiles, String>),
    /// The result of [`FileOrder::Store`].
    Stored(Result<(), String>),
}

/// Each service by name, or what is wrong with its file.
pub type ServiceFiles = BTreeMap<String, Result<Definition, String>>;

/// The present state of all that the runner has started or watches.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Observations {
    /// A run may be left out once it has been observed as ended.
    pub steps: BTreeMap<RunId, StepProgress>,
    pub services: BTreeMap<String, ServiceObservation>,
    /// Whether any address of a service is on this machine.
    pub has_addresses: bool,
    /// Whether one of them stays if every process of quorate is killed.
    pub has_permanent_addresses: bool,
    /// Whether the record on disk lists other addresses than it should, or has too little room.
    pub is_record_outdated: bool,
}

/// Identifies one run of a step under a supervisor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct RunId(pub u64);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StepProgress {
    /// Whether its `start` was ever attempted.
    pub has_begun: bool,
    /// Whether its `start` is over, and no stop has begun.
    pub is_started: bool,
    /// Whether none of its processes is left.
    pub has_ended: bool,
    /// Whether its `stop` has yet to succeed.
    pub needs_stop: bool,
    pub has_run_stop: bool,
    /// Why it does not run, or why it is not stopped.
    pub failure: Option<StepFailure>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepFailure {
    pub cause: FailureCause,
    pub message: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureCause {
    /// It was started, and then its check failed or its command exited. An operator may have
    /// stopped it.
    WentDown,
    /// The program cannot be executed.
    NoProgram,
    Other,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServiceObservation {
    /// Whether its file lists other addresses than those in force.
    pub has_new_addresses: bool,
    /// Whether its addresses were ordered to be on this machine.
    pub holds_addresses: bool,
    /// Whether each of them is there, or cannot be.
    pub are_addresses_settled: bool,
    /// Why its addresses or interfaces are of no use on this machine.
    pub network_fault: Option<String>,
    pub health: ProbeState,
    /// None unless its checks are running.
    pub checks: Option<ProbeState>,
    /// The failure of a check with `on_fail: down`, which is only reported.
    pub refusal: Option<String>,
    /// Whether such a check has no verdict yet.
    pub is_unconfirmed: bool,
    /// The watched units that are not known to be stopped. None unless they are being watched.
    pub running_units: Option<Vec<String>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum ProbeState {
    #[default]
    Unknown,
    Passes,
    /// The target answers, but a limit of quorate prevents a verdict. Neither a restart nor another
    /// node would change that, so it is reported and otherwise counts as passed. So does the
    /// failure of a probe with `on_fail: alert`.
    Inconclusive(String),
    Fails(String),
}

/// What has to be done, in the order of the fields.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct Effects {
    pub steps: Vec<(RunId, StepOrder)>,
    /// Each with the name of its service.
    pub services: Vec<(String, ServiceOrder)>,
    /// The next order for a file comes only after the result of this one.
    pub file: Option<FileOrder>,
    pub daemon: Vec<DaemonOrder>,
    pub warnings: Vec<String>,
    /// Errors that may recur.
    pub errors: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepOrder {
    /// Its supervisor stops it at these limits, and also if the runner dies.
    Start(AppliedStep, Limits),
    SetLimits(Limits),
    /// Begin a planned stop.
    Stop,
    /// Run `stop` of a step that has no supervisor any more.
    CleanUp(AppliedStep),
    /// Kill such a run.
    Abandon,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceOrder {
    /// Put the addresses of its present file into force.
    ConfigureAddresses,
    HoldAddresses,
    ReleaseAddresses,
    /// Failures count once a check has passed, or after `grace`.
    StartChecks {
        grace: Duration,
    },
    StopChecks,
    /// Forget the verdict of its `health` probes, and run them at once.
    RestartHealth,
    WatchUnits(Vec<String>),
    StopWatchingUnits,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileOrder {
    /// Read the service files.
    Load,
    Store(StepRecord),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DaemonOrder {
    /// Confirm that no process of this term is left.
    EndLease {
        term: u64,
    },
    /// Ask for the lease from now on.
    Hold,
    /// How long a planned stop may take; none if no service has steps.
    AnnounceGrace(Option<Duration>),
    Report(RunnerReport),
}

impl Effects {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
