//! The checks behind `quorate service test`. They find what would prevent a service from running on
//! this node. They can also start and stop the service's steps as a trial, with the same
//! supervisors and environment that the service runner uses.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_protocol::runner::effects::{DaemonOrder, FileOrder, Input};
use quorate_protocol::runner::lease::Limits;
use quorate_protocol::runner::machine::Machine;
use quorate_protocol::runner::record::FoundRecord;
use quorate_protocol::types::Moment;
use quorate_settings::node::NodeSettings;
use quorate_settings::node_file::read_settings;
use quorate_settings::paths::Paths;
use quorate_settings::service::{Service, ServiceAddress};
use quorate_settings::service_probe::{OnProbeFailure, ServiceProbe};
use quorate_supervisor::signals::SignalFlags;
use quorate_system::poll::{Deadline, Interest, wait_for_any};
use quorate_system::thread::spawn;
use quorate_system::trusted_path::{Owners, volume};
use quorate_system::{clock, logger};
use quorate_wire::codes::Code;
use quorate_wire::findings::{Finding, Weight};
use quorate_wire::services::{LocalService, ServiceState, Situation};
use signal_hook::consts::{SIGCHLD, SIGINT, SIGTERM};

use crate::addresses::Addresses;
use crate::container::survey::ContainerStep;
use crate::files::ServiceSources;
use crate::host::{self, Host};
use crate::probes::{ProbeExecutor, ProbeHost};
use crate::{
    FLUSH_WITHIN, base_environment, examination, files, log_messages, reserved, step_environment,
    targets, wall_ms,
};

/// The duration of a trial's lease. It is so long that in practice the lease ends only when this
/// process exits.
const TRIAL_MAX: Duration = Duration::from_hours(7 * 24);
/// The longest time for which the loop in `Trial::run_steps` sleeps.
const ROUND_MAX: Duration = Duration::from_millis(250);
/// The remedy for a `health` probe that tests the master instead of its own node.
const HEALTH_ADVICE: &str = "let the probe ask 127.0.0.1, or move it from `health` to `check`";

/// The result of one check or step of a trial, with a message for the user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrialResult {
    Fine(String),
    /// A problem that may be temporary, such as a missing carrier.
    Warning(String),
    /// A problem that must be corrected in the service file or on the machine.
    Error(String),
}

/// The results of starting and of stopping a service's steps in a trial.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepResults {
    pub start: TrialResult,
    pub stop: TrialResult,
}

/// The facts about this node that are needed to test a service on it.
#[derive(Debug)]
pub struct Trial {
    settings: NodeSettings,
    /// The path of the daemon's control socket.
    socket: PathBuf,
    /// The description of the cluster that the daemon would normally send to the service runner.
    situation: Situation,
    probes: ProbeHost,
}

impl Trial {
    /// Reads node.yaml and prepares a trial. `members` maps each node's name to its address.
    pub fn new(
        paths: &Paths,
        cluster: &str,
        members: BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let settings = read_settings(&paths.config.path).map_err(|failure| failure.message)?;
        let node = settings.id.to_string();
        let cluster = cluster.to_owned();

        let mut probes =
            ProbeHost::new(&settings).map_err(|error| format!("cannot prepare probes: {error}"))?;
        probes.environment = base_environment(&node, &cluster, &paths.socket.path);

        Ok(Self {
            settings,
            socket: paths.socket.path.clone(),
            situation: Situation { node, cluster, members, ..Situation::default() },
            probes,
        })
    }

    /// Examines `service` without running any of its programs. `directory` contains the node's
    /// service files. `held` lists the addresses that the service runner may already have added for
    /// this service.
    pub fn examine(
        &self,
        service: &Service,
        directory: &Path,
        held: &[IpAddr],
    ) -> Vec<TrialResult> {
        let others = files::load(&ServiceSources::to_inspect(directory)).unwrap_or_default();
        let all: Vec<_> = others.values().flatten().collect();
        let found = examination::examine(service, &all, &self.situation.members, held);
        let mut found: Vec<_> = found.into_iter().map(|(_, result)| result).collect();

        // Look for missing programs only if there is no error yet. `examine` checks programs too,
        // so the same problem could otherwise be reported twice.
        if !found.iter().any(|result| matches!(result, TrialResult::Error(_))) {
            found.extend(examination::defect(service).map(TrialResult::Error));
        }

        // A node can have only one `position` command, in node.yaml or in one service file.
        let other_with_position =
            all.iter().find(|other| other.name != service.name && other.position.is_some());
        let rival = match other_with_position {
            Some(other) => Some(format!("{}.yaml", other.name)),
            None if self.settings.position.is_some() => Some("node.yaml".to_owned()),
            None => None,
        };
        if service.position.is_some()
            && let Some(rival) = rival
        {
            let message = format!("{rival} has a `position` too, and a node has only one");
            found.push(TrialResult::Error(message));
        }

        // Warn about each `health` probe that tests something started by the service's own `run`
        // steps. Those steps run only on the master, so the probe would fail on every other node.
        found.extend(service.health_of_own_steps().map(|test| {
            TrialResult::Warning(format!(
                "`health` probes {test} on every node, but `run` starts it only on the master, so \
                 the other nodes will not be eligible: move this probe from `health` to `check`"
            ))
        }));
        for why in targets::misdirected_health(service) {
            found.push(TrialResult::Warning(format!("{why}: {HEALTH_ADVICE}")));
        }

        found
    }

    /// Checks that a service runner which trusts `owners` would accept `directory`, as that of the
    /// service files or as its own.
    pub fn check_directory(&self, directory: &Path, owners: Owners) -> Result<(), String> {
        volume::check_directory(directory, owners, self.settings.shared_top())
            .map_err(|why| why.to_string())
    }

    /// Returns the `wanted` addresses that another machine already uses. Each comes with a
    /// description of that machine: its MAC address, and the local interface on which it answered.
    pub fn held_elsewhere(&self, wanted: Vec<ServiceAddress>) -> io::Result<Vec<(IpAddr, String)>> {
        let mut addresses = Addresses::open()?;
        // `held_elsewhere` does not query reserved addresses. Reserve the addresses of the nodes,
        // but pass no gateways (`&[]`), so that a gateway's address is queried. Only the answer
        // shows whether it belongs to a router or to this cluster's master.
        addresses.set_reserved(reserved(&self.situation.members, &[]));

        // The addresses form a temporary service with an empty name.
        addresses.configure("", Some(&Service::of_addresses(wanted)));
        addresses.held_elsewhere("")
    }

    /// Runs the `health` probes and `position` once, and asks the engines of containers.
    pub fn probe(&self, service: &Service) -> Vec<TrialResult> {
        let mut results: Vec<_> =
            service.health.iter().map(|probe| self.probe_once(service, "health", probe)).collect();

        // The runner fetches a missing image, and waits for an engine that is down.
        let containers = service.run.iter().chain(&service.backup).filter_map(ContainerStep::apart);
        results.extend(containers.filter_map(|step| step.obstacle()).map(TrialResult::Warning));

        if let Some(position) = &service.position {
            let mut executor = ProbeExecutor::new(&service.name, "position", &self.probes);
            results.push(match executor.position(position) {
                Ok(value) => TrialResult::Fine(format!("position {value}")),
                Err(why) => TrialResult::Error(format!("position: {why}")),
            });
        }
        results
    }

    /// Runs the `check` probes once.
    pub fn check(&self, service: &Service) -> Vec<TrialResult> {
        service.checks.iter().map(|probe| self.probe_once(service, "check", probe)).collect()
    }

    /// Runs `probe` once. `key` is the key under which the service file lists it: `health` or
    /// `check`.
    fn probe_once(&self, service: &Service, key: &str, probe: &ServiceProbe) -> TrialResult {
        match ProbeExecutor::new(&service.name, key, &self.probes).probe(probe) {
            Ok(()) => TrialResult::Fine(format!("{key} {}", probe.test)),
            Err(error) if probe.on_fail == OnProbeFailure::Alert => {
                TrialResult::Warning(format!("{key} {}: {error}", probe.test))
            }
            Err(error) => TrialResult::Error(format!("{key} {}: {error}", probe.test)),
        }
    }

    /// Warns about each check of `service` that connects to a floating address which this machine
    /// does not have. Such a check may test another node instead of this one.
    ///
    /// The floating addresses are those in `reported`, and those in the service files in
    /// `directory`.
    pub fn foreign_checks(
        &self,
        service: &Service,
        directory: &Path,
        reported: &[IpAddr],
    ) -> io::Result<Vec<String>> {
        let others =
            files::load(&ServiceSources::to_inspect(directory)).map_err(io::Error::other)?;
        let services = others.values().flatten().chain([service]);
        let listed = services.flat_map(|service| &service.addresses).map(|address| address.ip);
        let mut foreign: Vec<_> = listed.chain(reported.iter().copied()).collect();

        // Keep only the addresses that this machine does not have. A connection to one of its own
        // addresses cannot reach another node.
        let addresses = Addresses::open()?;
        foreign.retain(|ip| addresses.view().addresses.iter().all(|local| local.ip != *ip));
        Ok(targets::foreign_checks(service, &foreign))
    }

    /// Starts the service's `run` steps, waits until the service has worked for `span`, and then
    /// stops the steps. The service's addresses and routes are not added.
    pub fn run_steps(&self, service: &Service, span: Duration) -> io::Result<StepResults> {
        if service.run.iter().all(|step| ContainerStep::apart(step).is_none()) {
            return self.run_steps_with(service, span, Path::new(""));
        }

        // The ledgers of the service runner may be in use.
        let ledgers = std::env::temp_dir().join(format!("quorate-{}", clock::now().boot_ns));
        DirBuilder::new().mode(0o700).create(&ledgers)?;
        let results = self.run_steps_with(service, span, &ledgers);
        fs::remove_dir_all(&ledgers).and(results)
    }

    /// `ledgers` is the directory for the ledgers of containers.
    fn run_steps_with(
        &self,
        service: &Service,
        span: Duration,
        ledgers: &Path,
    ) -> io::Result<StepResults> {
        let signals = SignalFlags::signals(&[SIGCHLD, SIGINT, SIGTERM])?;
        if let Some(writer) = logger::start(&self.settings.id, log::LevelFilter::Info, false) {
            spawn("log", move || writer.run())?;
        }

        let steps_only = Service {
            addresses: Vec::new(),
            routes: Vec::new(),
            interfaces: Vec::new(),
            health: Vec::new(),
            ..service.clone()
        };
        let (mut machine, mut host) = self.begin(steps_only, ledgers)?;

        // The loop has two phases. It runs the steps until `start_result` is set, and then stops
        // them.
        let mut start_result: Option<TrialResult> = None;
        let mut start_watch = StartWatch::default();
        let mut observed = host.observe();
        loop {
            let now = clock::now();

            let effects = machine.advance(&observed, now, wall_ms());
            log_messages(&effects);
            let has_no_orders = effects.is_empty();
            host.execute(effects.steps, effects.services, now);
            let previous = std::mem::replace(&mut observed, host.observe());
            let is_idle = has_no_orders && observed == previous;

            // The state machine expects to write a file and to talk to the daemon. A trial run has
            // neither, so simulate the replies.
            if effects.file.is_some() {
                machine.handle(Input::Stored(Ok(())), now);
            }
            for order in effects.daemon {
                let DaemonOrder::Report(report) = order else { continue };
                // The state machine reports whether a cleanup is pending (`undo`), and then waits
                // until the daemon echoes that value in a `Situation` message. A trial has no
                // daemon, so simulate the echo.
                let situation = Situation { undo: report.undo, ..self.situation.clone() };
                machine.handle(Input::Situation(Box::new(situation)), now);
                start_watch.reported = report.services.into_values().find_map(result_of_start);
            }

            // Take the pending signals in every iteration, even when the steps are already being
            // stopped and an interruption changes nothing. An unread signal would make every later
            // sleep return at once.
            let result = start_watch.result(now, span, &host);
            let is_interrupted = signals.take().iter().any(|signal| *signal != SIGCHLD);
            let interruption = is_interrupted.then(|| TrialResult::Error("interrupted".into()));

            match &start_result {
                None => {
                    start_result = result.or(interruption);
                    if start_result.is_some() {
                        // The start has succeeded or failed, so go on to stop the steps.
                        machine.handle(Input::Exit, now);
                        continue;
                    }
                }
                Some(start) => {
                    if let Some(outcome) = machine.outcome() {
                        let stop = match outcome {
                            Ok(()) => TrialResult::Fine("all steps stop".into()),
                            Err(why) => TrialResult::Error(why),
                        };
                        logger::flush(FLUSH_WITHIN);
                        return Ok(StepResults { start: start.clone(), stop });
                    }
                }
            }

            if is_idle {
                self.sleep(&machine, &host, &signals, now)?;
            }
        }
    }

    /// Sleeps until the next deadline, report of a supervisor, probe result or signal.
    fn sleep(
        &self,
        machine: &Machine,
        host: &Host,
        signals: &SignalFlags,
        now: Moment,
    ) -> io::Result<()> {
        let wakes = [machine.next_wake(now), host.next_wake()].into_iter().flatten();
        let pause = wakes.map(|at| at.held_since(now)).fold(ROUND_MAX, Duration::min);
        let sources: Vec<_> = host.channels().chain([signals.as_fd()]).collect();
        let deadline = Some(Deadline::after(pause));
        wait_for_any(&sources, Interest::Reading, &self.probes.waker, deadline)?;
        Ok(())
    }

    /// Creates the state machine and the host of a service runner that has loaded `service` and
    /// holds a lease in term 0.
    fn begin(&self, service: Service, ledgers: &Path) -> io::Result<(Machine, Host)> {
        let mut host = Host::open(None, ledgers, self.probes.clone())?;
        let mut machine = Machine::new(FoundRecord::Missing, step_environment(&self.socket));

        let now = clock::now();
        let until = now.after(TRIAL_MAX);
        let limits = Limits { until, kill: until.after(Duration::from_secs(1)) };
        let name = service.name.clone();

        // Feed the state machine the inputs that a real runner gets at its start.
        machine.handle(Input::Situation(Box::new(self.situation.clone())), now);
        let load = machine.advance(&host.observe(), now, wall_ms()).file;
        assert_eq!(load, Some(FileOrder::Load), "a runner reads its files first");

        machine.handle(Input::Granted { term: 0, limits }, now);
        let files = [(name.clone(), Ok(host::definition(&service, &host.addresses)))];
        machine.handle(Input::Loaded(Ok(files.into())), now);
        host.define(&name, Some(service));
        Ok((machine, host))
    }
}

/// Decides when the start of a trial has succeeded or failed.
#[derive(Default)]
struct StartWatch {
    /// The outcome of the start according to the state machine's latest report.
    reported: Option<TrialResult>,
    /// The time until which the service has to keep working. It is set at the first success.
    must_work_until: Option<Moment>,
}

impl StartWatch {
    /// Returns the result of starting the service, or `None` if it is too early to tell. A failure
    /// is returned at once. A success is returned only after the service has worked for `span` and
    /// every step has been verified.
    fn result(&mut self, now: Moment, span: Duration, host: &Host) -> Option<TrialResult> {
        if matches!(self.reported, Some(TrialResult::Fine(_))) {
            let must_work_until = *self.must_work_until.get_or_insert(now.after(span));
            if !now.has_surely_reached(must_work_until) || !host.has_verified() {
                return None;
            }
        }
        self.reported.clone()
    }
}

/// Returns a finding for `quorate doctor` about each `health` probe in `directory` that may test
/// the master instead of its own node. Files that cannot be loaded are skipped, because the service
/// runner reports them.
pub fn health_findings(directory: &Path) -> Vec<Finding> {
    let mut found = Vec::new();
    for service in
        files::load(&ServiceSources::to_inspect(directory)).unwrap_or_default().values().flatten()
    {
        for why in targets::misdirected_health(service) {
            let message = format!("service {}: {why}", service.name);
            found.push(Finding::new(
                Weight::Warning,
                Code::HealthAsksMaster,
                message,
                HEALTH_ADVICE,
            ));
        }
    }
    found
}

/// Returns the outcome of starting `service`, or `None` if the service has neither failed nor
/// reached the running state.
fn result_of_start(service: LocalService) -> Option<TrialResult> {
    // `probe_limit` describes a probe that was inconclusive, or a failed probe with `on_fail:
    // alert`. In normal operation neither stops the service, but a trial should point them out, so
    // report an error.
    if let Some(why) = service.probe_limit {
        return Some(TrialResult::Error(why));
    }
    if let Some(why) = service.failure {
        return Some(TrialResult::Error(why));
    }

    let is_running = service.state == ServiceState::Running;
    is_running.then(|| TrialResult::Fine("all steps start, and all checks pass".into()))
}
