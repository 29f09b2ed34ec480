//! `quorate service test`: what would keep a service from running on this node, and a trial of its
//! steps under the same supervisors and with the same environment as in the runner.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::paths::Paths;
use quorate_config::settings::service::{Service, ServiceAddress};
use quorate_config::settings::service_probe::{OnProbeFailure, ServiceProbe};
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::{Finding, Weight};
use quorate_config::wire::services::{LocalService, ServiceState, Situation};
use quorate_protocol::runner::effects::{DaemonOrder, FileOrder, Input};
use quorate_protocol::runner::lease::Limits;
use quorate_protocol::runner::machine::Machine;
use quorate_protocol::runner::record::FoundRecord;
use quorate_supervisor::signals::SignalFlags;
use quorate_system::clock;
use quorate_system::poll::{Deadline, Interest, wait_for_any};
use quorate_system::thread::spawn;
use signal_hook::consts::{SIGCHLD, SIGINT, SIGTERM};

use crate::events::logger;
use crate::reload::read_settings;
use crate::runner::addresses::Addresses;
use crate::runner::host::{self, Host};
use crate::runner::probes::{ProbeExecutor, ProbeHost};
use crate::runner::{
    FLUSH_WITHIN, base_environment, examination, files, log_messages, reserved, step_environment,
    targets, wall_ms,
};

/// The lease of a trial: it ends only with this process.
const TRIAL_MAX: Duration = Duration::from_secs(7 * 86_400);
const ROUND_MAX: Duration = Duration::from_millis(250);
const HEALTH_ADVICE: &str = "let the probe ask 127.0.0.1, or move it from `health` to `check`";

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrialResult {
    Fine(String),
    /// It can pass, as a missing carrier does.
    Warning(String),
    /// The file has to be corrected, or the machine.
    Error(String),
}

/// What has become of the steps of a trial.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepResults {
    pub start: TrialResult,
    pub stop: TrialResult,
}

/// This node, as far as a trial needs to know it.
#[derive(Debug)]
pub struct Trial {
    settings: NodeSettings,
    socket: PathBuf,
    situation: Situation,
    probes: ProbeHost,
}

impl Trial {
    /// `members` has the address of each node.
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

    /// Examines `service` without running any of its programs. `held` are addresses that the runner
    /// may have added for it.
    pub fn examine(
        &self,
        service: &Service,
        directory: &Path,
        held: &[IpAddr],
    ) -> Vec<TrialResult> {
        let others = files::load(directory, false).unwrap_or_default();
        let all: Vec<_> = others.values().flatten().collect();
        let found = examination::examine(service, &all, &self.situation.members, held);
        let mut found: Vec<_> = found.into_iter().map(|(_, result)| result).collect();
        if !found.iter().any(|it| matches!(it, TrialResult::Error(_))) {
            found.extend(examination::defect(service).map(TrialResult::Error));
        }
        let rival =
            others.values().flatten().find(|it| it.name != service.name && it.position.is_some());
        let rival = rival.map(|it| format!("{}.yaml", it.name)).or(self
            .settings
            .position
            .as_ref()
            .map(|_| "node.yaml".into()));
        if service.position.is_some()
            && let Some(rival) = rival
        {
            let message = format!("{rival} has a `position` too, and a node has only one");
            found.push(TrialResult::Error(message));
        }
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

    /// Those of these addresses that another machine has, each with words for that machine.
    pub fn held_elsewhere(&self, wanted: Vec<ServiceAddress>) -> io::Result<Vec<(IpAddr, String)>> {
        let mut addresses = Addresses::open()?;
        // A gateway is asked too: only the answer tells a router from the master of this cluster.
        addresses.set_reserved(reserved(&self.situation.members, &[]));
        addresses.configure("", Some(&Service::of_addresses(wanted)));
        addresses.held_elsewhere("")
    }

    /// Runs the `health` probes and `position` once.
    pub fn probe(&self, service: &Service) -> Vec<TrialResult> {
        let health = service.health.iter().map(|it| self.probe_once(service, "health", it));
        let position = service.position.iter().map(|it| {
            match ProbeExecutor::new(&service.name, "position", &self.probes).position(it) {
                Ok(value) => TrialResult::Fine(format!("position {value}")),
                Err(why) => TrialResult::Error(format!("position: {why}")),
            }
        });
        health.chain(position).collect()
    }

    /// Runs the `check` probes once.
    pub fn check(&self, service: &Service) -> Vec<TrialResult> {
        service.checks.iter().map(|it| self.probe_once(service, "check", it)).collect()
    }

    fn probe_once(&self, service: &Service, key: &str, probe: &ServiceProbe) -> TrialResult {
        match ProbeExecutor::new(&service.name, key, &self.probes).probe(probe) {
            Ok(()) => TrialResult::Fine(format!("{key} {}", probe.test)),
            Err(why) if probe.on_fail == OnProbeFailure::Alert => {
                TrialResult::Warning(format!("{key} {}: {why}", probe.test))
            }
            Err(why) => TrialResult::Error(format!("{key} {}: {why}", probe.test)),
        }
    }

    /// Names each check of `service` that another node may answer: it asks an address that this
    /// machine does not have, and that is `reported` for a service, or in a service file.
    pub fn foreign_checks(
        &self,
        service: &Service,
        directory: &Path,
        reported: &[IpAddr],
    ) -> io::Result<Vec<String>> {
        let others = files::load(directory, false).map_err(io::Error::other)?;
        let listed = others.values().flatten().chain([service]).flat_map(|it| &it.addresses);
        let mut foreign: Vec<_> = listed.map(|it| it.ip).chain(reported.iter().copied()).collect();
        let addresses = Addresses::open()?;
        foreign.retain(|ip| addresses.view().addresses.iter().all(|it| it.ip != *ip));
        Ok(targets::foreign_checks(service, &foreign))
    }

    /// Starts the steps of `run`, waits until the service has worked for `span`, and stops the steps.
    /// It adds no address and no route.
    pub fn run_steps(&self, service: &Service, span: Duration) -> io::Result<StepResults> {
        let signals = SignalFlags::signals(&[SIGCHLD, SIGINT, SIGTERM])?;
        logger::start(&self.settings.id, log::LevelFilter::Info, false)
            .map(|it| spawn("log", move || it.run()))
            .transpose()?;
        let bare = Service {
            addresses: Vec::new(),
            routes: Vec::new(),
            interfaces: Vec::new(),
            health: Vec::new(),
            ..service.clone()
        };
        let (mut machine, mut host) = self.begin(bare)?;
        let mut start = None;
        let mut observed = host.observe();
        let mut reported = None;
        let mut end = None;
        loop {
            let now = clock::now();
            let effects = machine.advance(&observed, now, wall_ms());
            log_messages(&effects);
            let mut is_quiet = effects.is_empty();
            host.execute(effects.steps, effects.services, now);
            is_quiet &= std::mem::replace(&mut observed, host.observe()) == observed;
            // A trial keeps no record, and stands in for the daemon.
            effects.file.iter().for_each(|_| machine.handle(Input::Stored(Ok(())), now));
            for order in effects.daemon {
                let DaemonOrder::Report(report) = order else { continue };
                let situation = Situation { undo: report.undo, ..self.situation.clone() };
                machine.handle(Input::Situation(Box::new(situation)), now);
                reported = report.services.into_values().find_map(result_of_start);
            }
            let is_early = matches!(reported, Some(TrialResult::Fine(_)))
                && !(now.has_surely_reached(*end.get_or_insert(now.after(span)))
                    && host.has_verified());
            let result = if is_early { None } else { reported.clone() };
            let is_interrupted = signals.take().iter().any(|it| *it != SIGCHLD);
            let result =
                result.or(is_interrupted.then(|| TrialResult::Error("interrupted".into())));
            if start.is_none() && result.is_some() {
                start = result;
                machine.handle(Input::Exit, now);
            } else if let Some((start, outcome)) = start.clone().zip(machine.outcome()) {
                let stopped = |()| TrialResult::Fine("all steps stop".into());
                logger::flush(FLUSH_WITHIN);
                return Ok(StepResults {
                    start,
                    stop: outcome.map_or_else(TrialResult::Error, stopped),
                });
            } else if is_quiet {
                let wakes = [machine.next_wake(now), host.next_wake()].into_iter().flatten();
                let pause = wakes.map(|at| at.held_since(now)).fold(ROUND_MAX, Duration::min);
                let sources: Vec<_> = host.channels().chain([signals.as_fd()]).collect();
                let deadline = Some(Deadline::after(pause));
                wait_for_any(&sources, Interest::Reading, &self.probes.waker, deadline)?;
            }
        }
    }

    /// A runner that has read the file of `service`, and has a lease in term 0.
    fn begin(&self, service: Service) -> io::Result<(Machine, Host)> {
        let mut host = Host::open(None, self.probes.clone())?;
        let mut machine = Machine::new(FoundRecord::Missing, step_environment(&self.socket));
        let now = clock::now();
        let until = now.after(TRIAL_MAX);
        let limits = Limits { until, kill: until.after(Duration::from_secs(1)) };
        let name = service.name.clone();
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

/// For `quorate doctor`: the misdirected `health` probes of the services in `directory`. The runner
/// reports the files that cannot be loaded.
pub fn health_findings(directory: &Path) -> Vec<Finding> {
    let mut found = Vec::new();
    for service in files::load(directory, false).unwrap_or_default().values().flatten() {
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

fn result_of_start(service: LocalService) -> Option<TrialResult> {
    if let Some(why) = service.probe_limit {
        return Some(TrialResult::Error(why));
    }
    let fine = || TrialResult::Fine("all steps start, and all checks pass".into());
    service.failure.map(TrialResult::Error).or((service.state == ServiceState::Running).then(fine))
}
