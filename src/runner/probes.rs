//! Runs the probes of services. A `health` probe tests whether this node could run a service, a
//! `check` probe tests a running service, and `position` measures how recent the node's data is.
//!
//! Each probe has its own thread. The thread wakes the runner when it has a new result, and exits
//! when its handle is dropped.
//!
//! The same handle, `ProbeThread<T>`, also serves the threads that watch steps and units:
//!
//! | constructor | `T` | meaning of the result |
//! |---|---|---|
//! | `health`, `check` | `ProbeState` | the state that `ProbeCounter` derives from the runs |
//! | `position` | `Option<Sample>` | the latest sample, or `None` if there is no new one |
//! | `step_check` | `Option<CheckResult>` | the same for a step's resident `check` |
//! | `step_state` | `Option<WatchResult>` | whether a watched step is running, or `None` before the first result |
//! | `unit_traces` | `Option<UnitTraces>` | since when one running unit has looked unchanged |
//!
//! `ProbeState::Inconclusive` carries the message of a problem, but is treated as passing.
//! `ProbeState::Unknown` means that the probe has no result yet.

use std::io;
use std::mem::discriminant;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Sender, TrySendError, bounded};
use quorate_health::position::parse_position;
use quorate_health::rise_fall::{Health, RiseFall};
use quorate_health::tcp::TcpConnector;
use quorate_health::{ProbeFinding, process, schedule, unit};
use quorate_protocol::outlook::PrintedPosition;
use quorate_protocol::runner::effects::{ProbeState, StepState, WatchResult};
use quorate_protocol::types::Moment;
use quorate_settings::node::NodeSettings;
use quorate_settings::service::{Service, ServicePosition};
use quorate_settings::service_probe::{
    OnProbeFailure, ProbeResources, ServiceProbe, ServiceProbeError, ServiceTest,
};
use quorate_settings::{duration, masks};
use quorate_supervisor::child_limits;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};
use quorate_wire::environment;

use crate::launcher::Launcher;
use crate::probe_program::{EXIT_SUCCESS, EXIT_WARNING, ProbeProgram, ProgramExecutor};
use crate::unit::watch::{TraceChange, UnitWatch};

/// The maximum interval between the runs of a check while its service is starting, that is, until
/// the check first passes.
const STARTING_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest interval between two changes of the message of a probe that keeps failing.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(30);
/// How often the files and processes that indicate a unit's state are read.
pub(super) const UNITS_INTERVAL: Duration = Duration::from_secs(2);

/// One run of the `position` command: the time at which it began, and its result.
pub(super) type Sample = (Moment, Result<PrintedPosition, String>);
/// The result of one check of a step.
pub(super) type CheckResult = Result<(), String>;

/// The resources that all probes share.
#[derive(Clone, Debug)]
pub(super) struct ProbeHost {
    pub(super) resources: Arc<ProbeResources>,
    /// Wakes the runner's main thread.
    pub(super) waker: Arc<Waker>,
    pub(super) launcher: Launcher,
    /// The environment variables of all probe commands.
    pub(super) environment: Vec<(String, String)>,
}

impl ProbeHost {
    pub(super) fn new(settings: &NodeSettings) -> io::Result<Self> {
        let waker = Arc::new(Waker::new()?);
        Ok(Self {
            resources: Arc::new(ProbeResources::new(settings)),
            launcher: Launcher::start(Arc::clone(&waker))?,
            waker,
            environment: Vec::new(),
        })
    }
}

/// The handle of a thread that repeats one probe. `T` is the type of the probe's latest result.
#[derive(Debug)]
pub(super) struct ProbeThread<T> {
    result: Arc<Mutex<T>>,
    /// A message on this channel starts a run at once. Closing the channel ends the thread.
    requests: Sender<()>,
}

impl ProbeThread<ProbeState> {
    /// Starts a `health` probe. The first run determines the initial state by itself, without
    /// waiting for several results in a row.
    pub(super) fn health(service: &str, probe: &ServiceProbe, host: &ProbeHost) -> Self {
        Self::start_counting(
            ProbeExecutor::new(service, "health", host),
            ProbeCounter::health(probe),
        )
    }

    /// Starts a `check` probe. Failures are ignored until the probe has passed once, or until
    /// `grace` has elapsed.
    fn check(service: &str, probe: &ServiceProbe, grace: Duration, host: &ProbeHost) -> Self {
        let executor = ProbeExecutor::new(service, "check", host);
        Self::start_counting(executor, ProbeCounter::check(probe, grace))
    }

    /// Starts a thread that runs a probe repeatedly, and passes each outcome to `counter`.
    fn start_counting(mut executor: ProbeExecutor, mut counter: ProbeCounter) -> Self {
        let launcher = executor.host.launcher.clone();

        Self::start(&launcher, counter.initial_state(), counter.failed_state(), move |verdict| {
            let outcome = counter.classify(executor.probe(&counter.probe));

            // While the service is starting, ignore a failure and try again soon.
            let is_starting = counter.is_starting(&lock(verdict));
            if is_starting && outcome.is_err() {
                return counter.probe.every.min(STARTING_INTERVAL);
            }

            if let Some(new) = counter.count(outcome) {
                let mut verdict = lock(verdict);
                if counter.should_replace(&verdict, &new) {
                    *verdict = new;
                    executor.host.waker.wake();
                }
            }
            counter.probe.every
        })
    }
}

/// Derives the state of a `health` or `check` probe from the outcomes of its runs. The state
/// changes only after `probe.rises` passes or `probe.fails` failures in a row.
///
/// A probe with `on_fail: alert` must not affect the service, and is therefore treated differently:
///
/// | | `on_fail: alert` | any other probe |
/// |---|---|---|
/// | initial state | `Passes`, so that the service's start does not wait | `Unknown` |
/// | failures during the grace period | count | are ignored until the first pass |
/// | state while it fails | `Inconclusive` | `Fails` |
/// | a new message while it fails | is published at once | is published at most every `MESSAGE_INTERVAL` |
struct ProbeCounter {
    probe: ServiceProbe,
    /// Counts the passes and failures in a row, and turns them into a `Health`.
    rise_fall: RiseFall,
    /// When the grace period ends. Only a `check` probe has one.
    grace: Option<Deadline>,
    /// The earliest time at which the message of a failing probe may be replaced again.
    next_message: Option<Deadline>,
}

impl ProbeCounter {
    fn health(probe: &ServiceProbe) -> Self {
        let rise_fall = RiseFall::new(probe.rises, probe.fails);
        Self { probe: probe.clone(), rise_fall, grace: None, next_message: None }
    }

    fn check(probe: &ServiceProbe, grace: Duration) -> Self {
        // Start the probe as healthy, by counting one pass in advance. Even right after the start,
        // it then takes `fails` failures in a row for the probe to count as failing.
        let mut rise_fall = RiseFall::new(probe.rises, probe.fails);
        rise_fall.count(true);
        Self {
            probe: probe.clone(),
            rise_fall,
            grace: Some(Deadline::after(grace)),
            next_message: None,
        }
    }

    fn only_alerts(&self) -> bool {
        self.probe.on_fail == OnProbeFailure::Alert
    }

    fn initial_state(&self) -> ProbeState {
        if self.only_alerts() { ProbeState::Passes } else { ProbeState::Unknown }
    }

    /// Returns the function that turns an error message into the state of the failing probe.
    fn failed_state(&self) -> fn(String) -> ProbeState {
        if self.only_alerts() { ProbeState::Inconclusive } else { ProbeState::Fails }
    }

    /// Returns whether the probe, whose state is `current`, has not passed yet and is still in its
    /// grace period.
    fn is_starting(&self, current: &ProbeState) -> bool {
        *current == ProbeState::Unknown && self.grace.is_some_and(|grace| !grace.has_passed())
    }

    /// Classifies the result of one run of the probe. Returns the new state if the run counts as a
    /// pass, or an error message if it counts as a failure.
    fn classify(&self, result: Result<(), ServiceProbeError>) -> Result<ProbeState, String> {
        let test = &self.probe.test;
        match result {
            Ok(()) => Ok(ProbeState::Passes),
            // The probe has hit one of quorate's own limits, and cannot tell whether the service
            // works. That is not the service's fault, so it does not count as a failure.
            Err(why @ ServiceProbeError::Limit(_)) => {
                Ok(ProbeState::Inconclusive(format!("{test}: {why}")))
            }
            Err(why) => Err(format!("{test}: {why}")),
        }
    }

    /// Counts an `outcome` of `classify`, and returns the resulting state. Returns `None` if the
    /// outcome contradicts the current state, but has not occurred often enough to change it.
    fn count(&mut self, outcome: Result<ProbeState, String>) -> Option<ProbeState> {
        let failed_state = self.failed_state();
        self.rise_fall.count(outcome.is_ok());
        match (self.rise_fall.health(), outcome) {
            (Health::Healthy, Ok(state)) => Some(state),
            (Health::Unhealthy, Err(why)) => Some(failed_state(why)),
            (Health::Healthy | Health::Unhealthy | Health::Unknown, _) => None,
        }
    }

    /// Returns whether the state `new` has to be published in place of `current`.
    ///
    /// The message may differ in every run, for example if it contains a time. All nodes store the
    /// reason why a node cannot run a service, so a new message alone is published only at
    /// intervals.
    fn should_replace(&mut self, current: &ProbeState, new: &ProbeState) -> bool {
        if self.only_alerts() || discriminant(current) != discriminant(new) {
            return current != new;
        }

        let is_due = current != new && self.next_message.is_none_or(Deadline::has_passed);
        if is_due {
            self.next_message = Some(Deadline::after(MESSAGE_INTERVAL));
        }
        is_due
    }
}

impl ProbeThread<Option<WatchResult>> {
    /// Starts a thread that calls `inspect` at once, and then at every `interval`.
    pub(super) fn step_state(
        launcher: &Launcher,
        interval: Duration,
        mut inspect: impl FnMut() -> StepState + Send + 'static,
    ) -> Self {
        let waker = launcher.waker();
        let without_thread = |why| {
            log::error!("steps that run on this node by mistake are not noticed: {why}");
            None
        };

        Self::start(launcher, None, without_thread, move |latest| {
            let began = clock::now();
            let state = inspect();
            let before = lock(latest).replace(WatchResult { state, began });

            // The state machine counts the results of a check. The frequent results of a unit
            // matter only if they change, and must not keep an idle runner busy.
            if interval > UNITS_INTERVAL || before.is_none_or(|before| before.state != state) {
                waker.wake();
            }
            interval
        })
    }
}

/// The result of watching a unit's *traces*: the files and processes that indicate its state.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnitTraces {
    /// The time since which the unit's traces (its state files and processes) have not changed.
    pub(super) unchanged_since: Moment,
    /// When the unit's traces (its state files and processes) were last read.
    pub(super) read: Moment,
}

impl ProbeThread<Option<UnitTraces>> {
    /// Starts a thread that watches a running unit for changes. It reads the unit's state files and
    /// processes (its *traces*). The thread's result is `None` while the traces are inconclusive.
    pub(super) fn unit_traces(name: &str, launcher: &Launcher) -> Self {
        let waker = launcher.waker();
        let mut watch = UnitWatch::new(name.to_owned());
        let without_thread = |why| {
            log::warn!("a unit is checked by the programs of its init instead: {why}");
            None
        };

        Self::start(launcher, None, without_thread, move |traces| {
            let change = watch.compare_traces();
            let read = clock::now();
            let mut traces = lock(traces);
            let before = *traces;
            *traces = match (change, before) {
                (TraceChange::Inconclusive, _) => None,
                (TraceChange::Unchanged, Some(previous)) => Some(UnitTraces { read, ..previous }),
                (TraceChange::Unchanged | TraceChange::Changed, _) => {
                    Some(UnitTraces { unchanged_since: read, read })
                }
            };

            // Wake the runner if the unit may have changed. The runner skips the checks of a unit
            // while it looks unchanged, and has to resume them after a change.
            if change != TraceChange::Unchanged && before.is_some() {
                waker.wake();
            }
            UNITS_INTERVAL
        })
    }
}

/// The running `check` probes of one service.
#[derive(Default)]
pub(super) struct RunningChecks {
    /// The probes with `on_fail: count`.
    counted: Vec<ProbeThread<ProbeState>>,
    /// The probes with `on_fail: alert`. They report a failure as `Inconclusive`, which causes no
    /// restart.
    alerting: Vec<ProbeThread<ProbeState>>,
    /// The probes with `on_fail: down`. They affect only how the service is reported, and cause no
    /// restart.
    reporting: Vec<ProbeThread<ProbeState>>,
}

impl RunningChecks {
    pub(super) fn add(
        &mut self,
        service: &str,
        probe: &ServiceProbe,
        grace: Duration,
        host: &ProbeHost,
    ) {
        let thread = ProbeThread::check(service, probe, grace, host);
        match probe.on_fail {
            OnProbeFailure::Count => self.counted.push(thread),
            OnProbeFailure::Alert => self.alerting.push(thread),
            OnProbeFailure::Down => self.reporting.push(thread),
        }
    }

    /// Starts the checks of `service` anew, with a new grace period. The probes with `on_fail:
    /// alert` have no such period. They keep their results, so that their alert is not sent again.
    pub(super) fn restart(&mut self, service: &Service, host: &ProbeHost) {
        self.counted.clear();
        self.reporting.clear();
        for probe in service.checks.iter().filter(|it| it.on_fail != OnProbeFailure::Alert) {
            self.add(&service.name, probe, service.grace, host);
        }
    }

    /// Returns the combined state of the `check` probes. A result of `Fails` restarts the service.
    ///
    /// A probe with `on_fail: down` must not cause a restart, so its failure is ignored here, and
    /// is reported by `refusal` instead. Only the state `Inconclusive` of those probes is included.
    pub(super) fn verdict(&self) -> ProbeState {
        let ordinary = combine(verdict(&self.counted), verdict(&self.alerting));
        match verdict(&self.reporting) {
            limit @ ProbeState::Inconclusive(_) => combine(ordinary, limit),
            ProbeState::Unknown | ProbeState::Passes | ProbeState::Fails(_) => ordinary,
        }
    }

    /// Returns whether some probe with `on_fail: down` is still waiting for its first result, and
    /// none of those probes is failing.
    pub(super) fn is_unconfirmed(&self) -> bool {
        verdict(&self.reporting) == ProbeState::Unknown
    }

    /// Returns the error message of the first failing probe with `on_fail: down`.
    pub(super) fn refusal(&self) -> Option<String> {
        let ProbeState::Fails(why) = verdict(&self.reporting) else { return None };
        Some(format!("check {why}"))
    }
}

/// Returns the combined state of several probes. The first failure takes precedence, then
/// `Unknown`, then `Inconclusive`. The result is `Passes` only if all probes pass.
pub(super) fn verdict(threads: &[ProbeThread<ProbeState>]) -> ProbeState {
    threads.iter().map(ProbeThread::latest).fold(ProbeState::Passes, combine)
}

/// Returns the worse of two states. From worst to best, they are `Fails`, `Unknown`, `Inconclusive`
/// and `Passes`.
fn combine(first: ProbeState, second: ProbeState) -> ProbeState {
    match (first, second) {
        (fails @ ProbeState::Fails(_), _) | (_, fails @ ProbeState::Fails(_)) => fails,
        (ProbeState::Unknown, _) | (_, ProbeState::Unknown) => ProbeState::Unknown,
        (ProbeState::Inconclusive(first), ProbeState::Inconclusive(second)) => {
            ProbeState::Inconclusive(format!("{first}; {second}"))
        }
        (ProbeState::Passes, other) | (other @ ProbeState::Inconclusive(_), _) => other,
    }
}

impl ProbeThread<Option<Sample>> {
    /// Starts a thread that runs the `position` command at its interval.
    pub(super) fn position(service: &str, position: &ServicePosition, host: &ProbeHost) -> Self {
        let mut executor = ProbeExecutor::new(service, "position", host);
        let position = position.clone();
        let without_thread = |why| Some((clock::now(), Err(why)));

        Self::start(&host.launcher, None, without_thread, move |sample| {
            let began = clock::now();
            let value = executor.position(&position);
            *lock(sample) = Some((began, value));
            executor.host.waker.wake();
            position.interval
        })
    }
}

impl ProbeThread<Option<CheckResult>> {
    /// Starts a thread that calls `check` at once, and then on request.
    pub(super) fn step_check(
        launcher: &Launcher,
        mut check: impl FnMut() -> CheckResult + Send + 'static,
    ) -> Self {
        let waker = launcher.waker();
        let without_thread = |why| Some(Err(why));

        Self::start(launcher, None, without_thread, move |latest| {
            let result = check();
            *lock(latest) = Some(result);
            waker.wake();
            duration::LONGEST
        })
    }
}

impl<T> ProbeThread<Option<T>> {
    /// Requests an immediate run. Returns false if the thread could not be started.
    pub(super) fn request(&self) -> bool {
        // If the channel is full, a run is already pending. That run has not started yet, so it
        // serves this request too.
        self.requests.try_send(()) != Err(TrySendError::Disconnected(()))
    }

    /// Takes the latest result, unless it has already been taken.
    pub(super) fn take(&self) -> Option<T> {
        lock(&self.result).take()
    }
}

impl<T: Clone + Send + 'static> ProbeThread<T> {
    pub(super) fn latest(&self) -> T {
        lock(&self.result).clone()
    }

    /// Starts a thread that calls `run` repeatedly. `run` updates the shared result, and returns
    /// the interval until its next call.
    ///
    /// `first` is the initial result. If the thread cannot be started, `failed` turns the error
    /// message into a result.
    fn start(
        launcher: &Launcher,
        first: T,
        failed: fn(String) -> T,
        mut run: impl FnMut(&Mutex<T>) -> Duration + Send + 'static,
    ) -> Self {
        let result = Arc::new(Mutex::new(first));
        let (requests, received) = bounded(1);

        let weak_result = Arc::downgrade(&result);
        launcher.submit(move || {
            // Do not start the thread if the handle was dropped while this job was queued.
            let Some(result) = weak_result.upgrade() else { return };
            let shared = Arc::clone(&result);
            let repeat = move || {
                child_limits::restore_priority();
                schedule::repeat(&received, || run(&shared));
            };
            if let Err(error) = spawn("probe", repeat) {
                *lock(&result) = failed(format!("cannot start a thread for the probe: {error}"));
            }
        });

        Self { result, requests }
    }
}

/// Performs the individual runs of one probe.
pub(super) struct ProbeExecutor {
    host: ProbeHost,
    programs: ProgramExecutor,
    connector: TcpConnector,
}

impl ProbeExecutor {
    /// Creates an executor whose commands get `service` and `event` in their environment.
    pub(super) fn new(service: &str, event: &str, host: &ProbeHost) -> Self {
        let mut variables = host.environment.clone();
        let own = [(environment::SERVICE, service), (environment::EVENT, event)];
        variables.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let programs = ProgramExecutor::new(variables);
        Self { host: host.clone(), programs, connector: TcpConnector::default() }
    }

    pub(super) fn probe(&mut self, probe: &ServiceProbe) -> Result<(), ServiceProbeError> {
        let deadline = Deadline::after(probe.timeout);
        let to_outcome = |finding: ProbeFinding| finding.map(drop).map_err(ServiceProbeError::from);
        match &probe.test {
            ServiceTest::Command { command, user, tolerates_warning, is_resident } => {
                let ran = self.programs.run(ProbeProgram {
                    argv: command,
                    user: user.as_deref(),
                    is_resident: *is_resident,
                    timeout: probe.timeout,
                    code_max: if *tolerates_warning { EXIT_WARNING } else { EXIT_SUCCESS },
                });
                ran.map(drop).map_err(ServiceProbeError::Down)
            }
            ServiceTest::Tcp(target) => to_outcome(self.connector.probe(target, deadline)),
            ServiceTest::Process(wanted) => to_outcome(process::probe(wanted, |_count| {})),
            ServiceTest::Unit(name) => {
                to_outcome(unit::probe(name, &self.programs.commands, deadline, &mut Vec::new()))
            }
            ServiceTest::Extended(extended) => extended.run(probe.timeout, &self.host.resources),
        }
    }

    /// Runs the `position` command once, and returns what it has printed.
    pub(super) fn position(
        &mut self,
        position: &ServicePosition,
    ) -> Result<PrintedPosition, String> {
        let printed = self.programs.run(ProbeProgram {
            argv: &position.command,
            user: position.user.as_deref(),
            is_resident: position.is_resident,
            timeout: position.timeout,
            code_max: EXIT_SUCCESS,
        })?;
        parse_position(&printed).map_err(|why| masks::without_arguments(&why, &position.command))
    }
}
