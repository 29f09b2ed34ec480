//! The `health`, `check` and `position` probes of services. Each has a thread, which wakes the
//! runner only when its result changes, and ends when its handle is dropped.

use std::io;
use std::mem::discriminant;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::service::ServicePosition;
use quorate_config::settings::service_probe::{
    OnProbeFailure, ProbeResources, ServiceProbe, ServiceProbeError, ServiceTest,
};
use quorate_config::settings::{duration, masks};
use quorate_config::wire::environment;
use quorate_protocol::runner::effects::ProbeState;
use quorate_protocol::types::Moment;
use quorate_supervisor::child_limits;
use quorate_supervisor::oneshot::ExitStatus;
use quorate_system::clock;
use quorate_system::init::Init;
use quorate_system::poll::{Deadline, Waker};
use quorate_system::thread::{lock, spawn};

use crate::health::freshness;
use crate::health::rise_fall::{Health, RiseFall};
use crate::probes::command::{CommandRunner, EarlierRunHangs, ProbeCommand, stderr_suffix};
use crate::probes::tcp::TcpConnector;
use crate::probes::{ProbeFinding, process, schedule, unit};
use crate::runner::helper;
use crate::runner::launcher::Launcher;
use crate::runner::unit::Unit;
use crate::runner::unit::watch::{Look, UnitWatch};

/// The longest interval of a check that has not passed yet.
const STARTING_INTERVAL: Duration = Duration::from_millis(250);
/// How often the traces of a unit are read.
pub(super) const UNITS_INTERVAL: Duration = Duration::from_secs(2);

/// When a run of the position command began, and its result.
pub(super) type Sample = (Moment, Result<u64, String>);

/// What all probes need from the runner.
#[derive(Clone, Debug)]
pub(super) struct ProbeHost {
    pub(super) resources: Arc<ProbeResources>,
    pub(super) waker: Arc<Waker>,
    pub(super) launcher: Launcher,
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

/// The handle of a thread that repeats one probe.
#[derive(Debug)]
pub(super) struct ProbeThread<T> {
    result: Arc<Mutex<T>>,
    requests: Sender<()>,
}

impl ProbeThread<ProbeState> {
    /// The first run decides alone.
    pub(super) fn health(service: &str, probe: &ServiceProbe, host: &ProbeHost) -> Self {
        Self::start_counting(ProbeExecutor::new(service, "health", host), probe, None)
    }

    /// Failures count once it has passed, or after `grace`.
    fn check(service: &str, probe: &ServiceProbe, grace: Duration, host: &ProbeHost) -> Self {
        Self::start_counting(
            ProbeExecutor::new(service, "check", host),
            probe,
            Some(Deadline::after(grace)),
        )
    }

    fn start_counting(
        mut executor: ProbeExecutor,
        probe: &ServiceProbe,
        grace: Option<Deadline>,
    ) -> Self {
        let probe = probe.clone();
        let mut tally = RiseFall::new(probe.rises, probe.fails);
        if grace.is_some() {
            tally.count(true);
        }
        // No start waits for a probe that only alerts.
        let (first, failed): (_, fn(String) -> ProbeState) = match probe.on_fail {
            OnProbeFailure::Count | OnProbeFailure::Down => {
                (ProbeState::Unknown, ProbeState::Fails)
            }
            OnProbeFailure::Alert => (ProbeState::Passes, ProbeState::Inconclusive),
        };
        let launcher = executor.host.launcher.clone();
        Self::start(&launcher, first, failed, move |verdict| {
            let outcome = match executor.probe(&probe) {
                Ok(()) => Ok(ProbeState::Passes),
                Err(why @ ServiceProbeError::Limit(_)) => {
                    Ok(ProbeState::Inconclusive(format!("{}: {why}", probe.test)))
                }
                Err(why) => Err(format!("{}: {why}", probe.test)),
            };
            let is_starting =
                *lock(verdict) == ProbeState::Unknown && grace.is_some_and(|it| !it.has_passed());
            if is_starting && outcome.is_err() {
                return probe.every.min(STARTING_INTERVAL);
            }
            tally.count(outcome.is_ok());
            let new = match (tally.health(), outcome) {
                (Health::Healthy, Ok(state)) => state,
                (Health::Unhealthy, Err(why)) => failed(why),
                (Health::Healthy | Health::Unhealthy | Health::Unknown, _) => return probe.every,
            };
            // The first reason stays: one that has a time in it would change at every run. A
            // probe that only alerts may fail for days, so its reason has to be the current one.
            let mut verdict = lock(verdict);
            let is_changed = match probe.on_fail {
                OnProbeFailure::Count | OnProbeFailure::Down => {
                    discriminant(&*verdict) != discriminant(&new)
                }
                OnProbeFailure::Alert => *verdict != new,
            };
            if is_changed {
                *verdict = new;
                executor.host.waker.wake();
            }
            probe.every
        })
    }
}

impl ProbeThread<Vec<String>> {
    /// Lists those of `units` that are not known to be stopped.
    pub(super) fn running_units(units: Vec<String>, host: &ProbeHost) -> Self {
        let waker = Arc::clone(&host.waker);
        let unwatched = |why| {
            log::error!("units that run on this node are not noticed: {why}");
            Vec::new()
        };
        let mut watches: Vec<_> = units.into_iter().map(UnitWatch::new).collect();
        Self::start(&host.launcher, Vec::new(), unwatched, move |running| {
            let before = lock(running).clone();
            let mut new = Vec::new();
            for watch in &mut watches {
                let is_unchanged = watch.look() == Look::Unchanged;
                let name = watch.name();
                let is_still_stopped = is_unchanged && !before.iter().any(|unit| unit == name);
                let may_run = |init| Unit { init, name }.is_stopped() != Ok(true);
                if !is_still_stopped && Init::running().is_some_and(may_run) {
                    new.push(name.to_owned());
                }
            }

            if std::mem::replace(&mut *lock(running), new.clone()) != new {
                waker.wake();
            }
            UNITS_INTERVAL
        })
    }
}

/// The latest look at the traces of a unit.
#[derive(Clone, Copy, Debug)]
pub(super) struct UnitTraces {
    /// Since when they have been the same.
    pub(super) unchanged_since: Moment,
    pub(super) read: Moment,
}

impl ProbeThread<Option<UnitTraces>> {
    /// Watches a unit that should run. The result is none while its traces are inconclusive.
    pub(super) fn unit_traces(name: &str, launcher: &Launcher) -> Self {
        let waker = launcher.waker();
        let mut watch = UnitWatch::new(name.to_owned());
        let unwatched = |why| {
            log::warn!("a unit is checked by the programs of its init instead: {why}");
            None
        };
        Self::start(launcher, None, unwatched, move |traces| {
            let look = watch.look();
            let read = clock::now();
            let mut traces = lock(traces);
            let before = *traces;
            *traces = match (look, before) {
                (Look::Inconclusive, _) => None,
                (Look::Unchanged, Some(known)) => Some(UnitTraces { read, ..known }),
                (Look::Unchanged | Look::Changed, _) => {
                    Some(UnitTraces { unchanged_since: read, read })
                }
            };

            if look != Look::Unchanged && before.is_some() {
                waker.wake();
            }
            UNITS_INTERVAL
        })
    }
}

/// The running `check` probes of one service.
#[derive(Default)]
pub(super) struct RunningChecks {
    ordinary: Vec<ProbeThread<ProbeState>>,
    /// Those with `on_fail: down`. They only decide how the service is reported.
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
            OnProbeFailure::Count | OnProbeFailure::Alert => self.ordinary.push(thread),
            OnProbeFailure::Down => self.reporting.push(thread),
        }
    }

    pub(super) fn verdict(&self) -> ProbeState {
        let ordinary = verdict(&self.ordinary);
        match verdict(&self.reporting) {
            limit @ ProbeState::Inconclusive(_) => combine(ordinary, limit),
            ProbeState::Unknown | ProbeState::Passes | ProbeState::Fails(_) => ordinary,
        }
    }

    /// Whether a probe with `on_fail: down` has neither passed nor failed yet.
    pub(super) fn is_unconfirmed(&self) -> bool {
        verdict(&self.reporting) == ProbeState::Unknown
    }

    /// The first failure of a probe with `on_fail: down`.
    pub(super) fn refusal(&self) -> Option<String> {
        let ProbeState::Fails(why) = verdict(&self.reporting) else { return None };
        Some(format!("check {why}"))
    }
}

/// The verdict of several probes: the first failure, or else whether all are known.
pub(super) fn verdict(threads: &[ProbeThread<ProbeState>]) -> ProbeState {
    threads.iter().map(ProbeThread::latest).fold(ProbeState::Passes, combine)
}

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
    pub(super) fn position(service: &str, position: &ServicePosition, host: &ProbeHost) -> Self {
        let executor = ProbeExecutor::new(service, "position", host);
        let position = position.clone();
        Self::start(
            &host.launcher,
            None,
            |why| Some((clock::now(), Err(why))),
            move |sample| {
                let began = clock::now();
                let value = executor.position(&position);
                *lock(sample) = Some((began, value));
                executor.host.waker.wake();
                position.interval
            },
        )
    }

    /// Runs it again at once.
    pub(super) fn request(&self) {
        // One slot is enough: the next run begins after all requests so far.
        self.requests.try_send(()).ok();
    }

    pub(super) fn take(&self) -> Option<Sample> {
        lock(&self.result).take()
    }
}

impl<T: Clone + Send + 'static> ProbeThread<T> {
    pub(super) fn latest(&self) -> T {
        lock(&self.result).clone()
    }

    /// `run` returns the interval until its next call.
    fn start(
        launcher: &Launcher,
        first: T,
        failed: fn(String) -> T,
        mut run: impl FnMut(&Mutex<T>) -> Duration + Send + 'static,
    ) -> Self {
        let result = Arc::new(Mutex::new(first));
        let (requests, received) = bounded(1);
        let wanted = Arc::downgrade(&result);
        launcher.submit(move || {
            let Some(result) = wanted.upgrade() else { return };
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

/// Runs one probe, each time that it is due.
pub(super) struct ProbeExecutor {
    host: ProbeHost,
    commands: CommandRunner,
    connector: TcpConnector,
}

impl ProbeExecutor {
    pub(super) fn new(service: &str, event: &str, host: &ProbeHost) -> Self {
        let mut host = host.clone();
        let own = [(environment::SERVICE, service), (environment::EVENT, event)];
        host.environment.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Self { host, commands: CommandRunner::default(), connector: TcpConnector::default() }
    }

    pub(super) fn probe(&mut self, probe: &ServiceProbe) -> Result<(), ServiceProbeError> {
        let deadline = Deadline::after(probe.timeout);
        let result = |finding: ProbeFinding| finding.map(drop).map_err(ServiceProbeError::from);
        match &probe.test {
            ServiceTest::Command { command, user, tolerates_warning } => self
                .run_command(command, user.as_deref(), probe.timeout, (*tolerates_warning).into())
                .map(drop)
                .map_err(ServiceProbeError::Down),
            ServiceTest::Tcp(target) => result(self.connector.probe(target, deadline)),
            ServiceTest::Process(wanted) => result(process::probe(wanted, drop)),
            ServiceTest::Unit(name) => {
                result(unit::probe(name, &self.commands, deadline, &mut Vec::new()))
            }
            ServiceTest::Extended(extended) => extended.run(probe.timeout, &self.host.resources),
        }
    }

    pub(super) fn position(&self, position: &ServicePosition) -> Result<u64, String> {
        let printed =
            self.run_command(&position.command, position.user.as_deref(), position.timeout, 0)?;
        freshness::parse_position(&printed)
            .map_err(|why| masks::without_arguments(&why, &position.command))
    }

    /// Exit codes up to `code_max` pass.
    fn run_command(
        &self,
        argv: &[String],
        user: Option<&str>,
        timeout: Duration,
        code_max: i32,
    ) -> Result<Vec<u8>, String> {
        let line = &helper::as_user(user, argv);
        let environment = &self.host.environment;
        let command = ProbeCommand { argv: line, environment, ..ProbeCommand::default() };
        let ran = self.commands.run_for(command, timeout);
        let ran =
            ran.map_err(|EarlierRunHangs| "an earlier run was killed, and hangs in the kernel")?;
        let stderr = masks::without_arguments(&stderr_suffix(&ran), argv);
        match ran.end {
            ExitStatus::Code(code) if code <= code_max => Ok(ran.stdout),
            ExitStatus::Code(code) => Err(format!("exit code {code}{stderr}")),
            ExitStatus::Signal(number) => Err(format!("killed by signal {number}{stderr}")),
            ExitStatus::TimedOut => {
                Err(format!("timed out after {}{stderr}", duration::show(timeout)))
            }
            ExitStatus::NotStarted(why) => Err(why),
        }
    }
}
