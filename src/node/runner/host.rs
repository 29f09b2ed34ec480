//! The steps, addresses and probes of this machine: executes the orders of the state machine, and
//! tells it what has become of them.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use quorate_config::settings::service::{OnServiceFailure, Service};
use quorate_protocol::runner::definition::Definition;
use quorate_protocol::runner::effects::{
    Observations, ProbeState, RunId, ServiceObservation, ServiceOrder, StepOrder,
};
use quorate_protocol::types::Moment;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::process_tree::{Left, ProcessTree};

use crate::runner::addresses::Addresses;
use crate::runner::probes::{self, ProbeHost, ProbeThread, RunningChecks};
use crate::runner::step::{RunnerPlace, StepHost, StepRun};

pub(super) struct Host {
    pub(super) addresses: Addresses,
    pub(super) steps: StepHost,
    pub(super) probes: ProbeHost,
    /// Set when a step gets its supervisor.
    pub(super) has_new_supervisor: bool,
    runs: BTreeMap<RunId, StepRun>,
    services: BTreeMap<String, HostedService>,
}

#[derive(Default)]
struct HostedService {
    /// None once its file is deleted.
    service: Option<Arc<Service>>,
    has_new_addresses: bool,
    holds_addresses: bool,
    health: Vec<ProbeThread<ProbeState>>,
    checks: Option<RunningChecks>,
    units: Option<ProbeThread<Vec<String>>>,
}

impl Host {
    pub(super) fn open(runner: Option<RunnerPlace>, probes: ProbeHost) -> io::Result<Self> {
        let orphans = ProcessTree::of_strangers()?;
        let launcher = probes.launcher.clone();
        Ok(Self {
            addresses: Addresses::open()?,
            steps: StepHost { runner, orphans, is_terminating: false, launcher },
            probes,
            has_new_supervisor: false,
            runs: BTreeMap::new(),
            services: BTreeMap::new(),
        })
    }

    /// The valid content of each service file.
    pub(super) fn services(&self) -> impl Iterator<Item = &Arc<Service>> + Clone {
        self.services.values().filter_map(|it| it.service.as_ref())
    }

    /// Takes the content of a service file. Probes that have not changed go on undisturbed.
    pub(super) fn define(&mut self, name: &str, new: Option<Service>) {
        let hosted = self.services.entry(name.to_owned()).or_default();
        if hosted.service.as_deref() == new.as_ref() {
            return;
        }
        let old = std::mem::replace(&mut hosted.service, new.map(Arc::new));
        (hosted.has_new_addresses, hosted.units) = (true, None);
        let Some(new) = &hosted.service else { return hosted.health.clear() };
        if old.as_ref().is_none_or(|old| old.health != new.health) {
            hosted.health = start_health(new, &self.probes);
        }
        if old.is_none_or(|old| old.checks != new.checks) {
            hosted.checks = None;
        }
    }

    pub(super) fn observe(&self) -> Observations {
        let services = self.services.iter();
        Observations {
            steps: self.runs.iter().map(|(id, run)| (*id, run.progress())).collect(),
            services: services
                .map(|(name, it)| (name.clone(), self.observe_one(name, it)))
                .collect(),
            has_addresses: !self.addresses.is_empty(),
            has_permanent_addresses: self.addresses.has_permanent(),
            is_record_outdated: false,
        }
    }

    fn observe_one(&self, name: &str, hosted: &HostedService) -> ServiceObservation {
        let mut interfaces = hosted.service.iter().flat_map(|it| &it.interfaces);
        let interface = || interfaces.find_map(|name| self.addresses.interface_fault(name));
        ServiceObservation {
            has_new_addresses: hosted.has_new_addresses,
            holds_addresses: hosted.holds_addresses,
            are_addresses_settled: self.addresses.are_settled(name),
            network_fault: self.addresses.obstacle(name).or_else(interface),
            health: probes::verdict(&hosted.health),
            checks: hosted.checks.as_ref().map(RunningChecks::verdict),
            refusal: hosted.checks.as_ref().and_then(RunningChecks::refusal),
            is_unconfirmed: hosted.checks.as_ref().is_some_and(RunningChecks::is_unconfirmed),
            running_units: hosted.units.as_ref().map(ProbeThread::latest),
        }
    }

    /// Executes the orders that the state machine has derived from its last observation, and lets
    /// each step go on.
    pub(super) fn execute(
        &mut self,
        steps: Vec<(RunId, StepOrder)>,
        services: Vec<(String, ServiceOrder)>,
        now: Moment,
    ) {
        // The state machine has seen their end.
        self.runs.retain(|_, run| !run.has_ended());
        for (id, order) in steps {
            match (order, self.runs.get_mut(&id)) {
                (StepOrder::Start(step, limits), _) => {
                    self.runs.insert(id, StepRun::start(id, step, limits, &self.steps, now));
                }
                (StepOrder::CleanUp(step), _) => {
                    self.runs.insert(id, StepRun::clean_up(step, &self.steps, now));
                }
                (StepOrder::SetLimits(limits), Some(run)) => run.set_limits(limits),
                (StepOrder::Stop, Some(run)) => run.stop(),
                (StepOrder::Abandon, Some(run)) => run.abandon(),
                (StepOrder::SetLimits(_) | StepOrder::Stop | StepOrder::Abandon, None) => {}
            }
        }
        for run in self.runs.values_mut() {
            // A step starts in a later round than its order, by when a lost daemon is known (R250).
            if run.await_supervisor(now) {
                self.has_new_supervisor = true;
            } else {
                run.advance(now, &self.steps);
            }
        }
        self.sweep(now);
        let configures = services.iter().any(|it| it.1 == ServiceOrder::ConfigureAddresses);
        services.into_iter().for_each(|(name, order)| self.execute_for(&name, order));
        if configures {
            self.addresses.place_all();
        }
        self.services
            .retain(|_, it| it.service.is_some() || it.has_new_addresses || it.holds_addresses);
    }

    /// Kills what closing steps have left. A search of /proc is slow, so all steps share one.
    fn sweep(&mut self, now: Moment) {
        let mut closing: Vec<_> = self.runs.values_mut().filter(|run| run.is_closing()).collect();
        let abandoned: Vec<_> = closing.iter_mut().filter_map(|run| run.take_abandoned()).collect();
        if !abandoned.is_empty() {
            HookSupervisorHandle::kill_all(&abandoned);
        }
        let mut has_reaped = false;
        closing.iter_mut().for_each(|run| has_reaped |= run.reap());
        let orphans = if has_reaped { self.steps.orphans.clear() } else { Left::Something };
        let names = LazyCell::new(|| self.steps.orphans.names());
        closing.into_iter().for_each(|run| run.sweep(now, orphans, || names.clone()));
    }

    fn execute_for(&mut self, name: &str, order: ServiceOrder) {
        let Some(hosted) = self.services.get_mut(name) else { return };
        match order {
            ServiceOrder::ConfigureAddresses => {
                self.addresses.declare(name, hosted.service.as_deref());
                hosted.has_new_addresses = false;
            }
            ServiceOrder::HoldAddresses => hosted.holds_addresses = true,
            ServiceOrder::ReleaseAddresses => hosted.holds_addresses = false,
            ServiceOrder::StartChecks { grace } => {
                let mut checks = RunningChecks::default();
                for probe in hosted.service.iter().flat_map(|it| &it.checks) {
                    checks.add(name, probe, grace, &self.probes);
                }
                hosted.checks = Some(checks);
            }
            ServiceOrder::StopChecks => hosted.checks = None,
            ServiceOrder::RestartHealth => {
                let services = hosted.service.iter();
                hosted.health = services.flat_map(|it| start_health(it, &self.probes)).collect();
            }
            ServiceOrder::WatchUnits(units) => {
                hosted.units = Some(ProbeThread::running_units(units, &self.probes));
            }
            ServiceOrder::StopWatchingUnits => hosted.units = None,
        }
        if hosted.holds_addresses {
            self.addresses.hold(name);
        } else {
            self.addresses.release(name);
        }
    }

    /// Whether each step has been seen to work since its start.
    pub(super) fn has_verified(&self) -> bool {
        self.runs.values().all(StepRun::is_verified)
    }

    /// The connections to the supervisors of steps.
    pub(super) fn channels(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.runs.values().filter_map(StepRun::channel)
    }

    /// When a step has something to do.
    pub(super) fn next_wake(&self) -> Option<Moment> {
        self.runs.values().filter_map(StepRun::next_wake).reduce(Moment::earliest)
    }
}

/// What the state machine has to know of `service`.
pub(super) fn definition(service: &Service, addresses: &Addresses) -> Definition {
    Definition {
        digest: service.digest.clone(),
        addresses: service.addresses.iter().map(|it| it.ip.to_string()).collect(),
        is_permanent: addresses.would_outlive(service),
        run: service.run.clone(),
        backup: service.backup.clone(),
        grace: service.grace,
        stop: service.stop,
        moves_on_failure: service.on_fail == OnServiceFailure::Move,
        has_position: service.position.is_some(),
    }
}

fn start_health(service: &Service, host: &ProbeHost) -> Vec<ProbeThread<ProbeState>> {
    service.health.iter().map(|probe| ProbeThread::health(&service.name, probe, host)).collect()
}
