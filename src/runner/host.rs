//! Carries out the decisions of the runner's state machine on this computer. `Host` executes the
//! orders for steps, addresses and probes, and reports their current state back as observations.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use quorate_protocol::runner::definition::{Definition, Step};
use quorate_protocol::runner::effects::{
    Observations, ProbeState, RunId, ServiceObservation, ServiceOrder, StepOrder,
};
use quorate_protocol::types::Moment;
use quorate_settings::main_service;
use quorate_settings::service::{OnServiceFailure, Service};
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::process_tree::{Left, ProcessTree};

use crate::addresses::Addresses;
use crate::container::{self, watch::ReadinessWatch};
use crate::probes::{self, ProbeHost, ProbeThread, RunningChecks};
use crate::step::prestart::Prestart;
use crate::step::{RunnerInfo, StepHost, StepRun};
use crate::stray_watch::StrayWatch;

/// The steps, addresses and probes of all services on this machine.
pub(super) struct Host {
    pub(super) addresses: Addresses,
    pub(super) steps: StepHost,
    pub(super) probes: ProbeHost,
    /// Whether a step has got a new supervisor that the daemon has not been notified of yet.
    /// `execute` sets this flag, and the runner's main loop clears it.
    pub(super) has_new_supervisor: bool,
    /// The steps that have been started, and whose end the state machine has not seen yet.
    runs: BTreeMap<RunId, StepRun>,
    prestart: Prestart,
    services: BTreeMap<String, HostedService>,
}

/// The runtime state of one service on this machine.
#[derive(Default)]
struct HostedService {
    /// The service's definition, or `None` once its file has been deleted.
    service: Option<Arc<Service>>,
    /// Whether the definition has changed since its addresses were last passed to `Addresses`.
    /// `define` sets this flag for any change, even if the addresses are the same. The order
    /// `ConfigureAddresses` clears it, so the state machine decides when new addresses take effect.
    has_new_addresses: bool,
    /// Whether the state machine has ordered the service's addresses to be on this machine
    /// (`HoldAddresses`, `ReleaseAddresses`). The kernel may not have them yet.
    holds_addresses: bool,
    /// One thread for each `health` probe.
    health: Vec<ProbeThread<ProbeState>>,
    /// The `check` probes, or `None` while they are not running. The state machine starts and stops
    /// them. `define` also stops them if a new definition has different checks.
    checks: Option<RunningChecks>,
    /// The steps that are watched while this node is not master. The state machine chooses them.
    /// `define` ends the watch on any change, because the steps may be outdated.
    strays: StrayWatch,
    /// One thread for each step with containers, which keeps this node ready for it.
    readiness: Vec<ReadinessWatch>,
}

impl Host {
    /// Creates a host without services. `runner` is `None` in a trial run (`quorate service test`).
    /// `ledgers` is the directory for the ledgers of containers.
    pub(super) fn open(
        runner: Option<RunnerInfo>,
        ledgers: &Path,
        probes: ProbeHost,
    ) -> io::Result<Self> {
        let orphans = ProcessTree::of_strangers()?;
        let launcher = probes.launcher.clone();

        Ok(Self {
            addresses: Addresses::open()?,
            steps: StepHost {
                runner,
                orphans,
                is_terminating: false,
                launcher,
                ledgers: ledgers.to_owned(),
            },
            probes,
            has_new_supervisor: false,
            runs: BTreeMap::new(),
            prestart: Prestart::default(),
            services: BTreeMap::new(),
        })
    }

    /// Returns the loaded definitions of all services.
    pub(super) fn services(&self) -> impl Iterator<Item = &Arc<Service>> + Clone {
        self.services.values().filter_map(|hosted| hosted.service.as_ref())
    }

    /// Returns the runs of the steps of the service `name`, in the order of their starts.
    pub(super) fn runs_of(&self, name: &str) -> impl Iterator<Item = &StepRun> {
        self.runs.values().filter(move |run| run.service_name() == name)
    }

    /// Sets the definition of the service `name`, or removes it if `new` is `None`. Unchanged
    /// probes keep running.
    pub(super) fn define(&mut self, name: &str, new: Option<Service>) {
        let hosted = self.services.entry(name.to_owned()).or_default();
        if hosted.service.as_deref() == new.as_ref() {
            return;
        }

        let old = std::mem::replace(&mut hosted.service, new.map(Arc::new));
        hosted.has_new_addresses = true;
        hosted.strays = StrayWatch::default();
        let Some(new) = &hosted.service else {
            hosted.health.clear();
            hosted.readiness.clear();
            return;
        };

        let has_new_steps =
            old.as_ref().is_none_or(|old| old.run != new.run || old.backup != new.backup);
        if has_new_steps && self.steps.runner.is_some() {
            hosted.readiness = ReadinessWatch::of_service(new, &self.steps);
        }

        // Restart the `health` probes if they have changed. If the `check` probes have changed,
        // only stop them, because the state machine decides when they start.
        if old.as_ref().is_none_or(|old| old.health != new.health) {
            hosted.health = start_health(new, &self.probes);
        }
        if old.is_none_or(|old| old.checks != new.checks) {
            hosted.checks = None;
        }
    }

    /// Launches the supervisor for the program of `quorate serve -- CMD`, if there is one, because
    /// this node is a candidate in `term`.
    pub(super) fn prestart(&mut self, term: u64, now: Moment) {
        let main = self.services.get(main_service::NAME).and_then(|hosted| hosted.service.as_ref());
        let [run, _] = main.map(|it| container::steps_of(it)).unwrap_or_default();
        if let Some(step @ Step::Command { setup, .. }) =
            run.iter().find(|it| !it.stops_containers())
            && setup.is_from_command_line
        {
            self.prestart.begin(term, main_service::NAME, step, &self.steps, now);
        }
    }

    pub(super) fn dismiss_prestarted(&mut self) {
        self.prestart.dismiss(&self.steps.launcher);
    }

    /// Returns why the containers of each service could not start on this node.
    pub(super) fn container_defects(&self) -> impl Iterator<Item = (&String, String)> {
        let services = self.services.iter();
        services.filter_map(|(name, it)| {
            Some((name, it.readiness.iter().find_map(ReadinessWatch::defect)?))
        })
    }

    /// Returns the current state of all steps and services, as input for the state machine.
    pub(super) fn observe(&self) -> Observations {
        let services = self.services.iter();
        Observations {
            steps: self.runs.iter().map(|(id, run)| (*id, run.progress())).collect(),
            services: services
                .map(|(name, hosted)| (name.clone(), self.observe_one(name, hosted)))
                .collect(),
            has_addresses: !self.addresses.is_empty(),
            has_permanent_addresses: self.addresses.has_permanent(),
            // Only the caller knows what the record file on disk contains, so the caller sets this
            // field.
            is_record_outdated: false,
        }
    }

    fn observe_one(&self, name: &str, hosted: &HostedService) -> ServiceObservation {
        let mut interfaces = hosted.service.iter().flat_map(|service| &service.interfaces);
        let first_fault = || interfaces.find_map(|name| self.addresses.interface_fault(name));

        ServiceObservation {
            has_new_addresses: hosted.has_new_addresses,
            holds_addresses: hosted.holds_addresses,
            are_addresses_settled: self.addresses.are_settled(name),
            network_fault: self.addresses.obstacle(name).or_else(first_fault),
            health: probes::verdict(&hosted.health),
            checks: hosted.checks.as_ref().map(RunningChecks::verdict),
            refusal: hosted.checks.as_ref().and_then(RunningChecks::refusal),
            is_unconfirmed: hosted.checks.as_ref().is_some_and(RunningChecks::is_unconfirmed),
            watched: hosted.strays.results(),
        }
    }

    /// Executes the state machine's orders for `steps` and `services`, and advances every running
    /// step.
    pub(super) fn execute(
        &mut self,
        steps: Vec<(RunId, StepOrder)>,
        services: Vec<(String, ServiceOrder)>,
        now: Moment,
    ) {
        // Drop the runs that have ended. The last observation has already reported their end to the
        // state machine.
        self.runs.retain(|_, run| !run.has_ended());
        if self.prestart.expiry().is_some_and(|at| now.may_have_reached(at)) {
            self.dismiss_prestarted();
        }

        for (id, order) in steps {
            match (order, self.runs.get_mut(&id)) {
                (StepOrder::Start(step, limits), _) => {
                    let prestarted = self.prestart.take(&step.step);
                    let run = StepRun::start(id, step, limits, prestarted, &self.steps, now);
                    self.runs.insert(id, run);
                }
                (StepOrder::CleanUp(step), _) => {
                    self.runs.insert(id, StepRun::clean_up(step, &self.steps, now));
                }
                (StepOrder::SetLimits(limits), Some(run)) => run.set_limits(limits),
                (StepOrder::Stop, Some(run)) => run.stop(),
                (StepOrder::CheckUnit, Some(run)) => run.request_check(),
                (StepOrder::Abandon, Some(run)) => run.abandon(),
                // The run has already ended, so the order is obsolete.
                (
                    StepOrder::SetLimits(_)
                    | StepOrder::Stop
                    | StepOrder::CheckUnit
                    | StepOrder::Abandon,
                    None,
                ) => {}
            }
        }

        for run in self.runs.values_mut() {
            // If a step has only just got its supervisor process, start the step in the next
            // iteration of the runner's loop. Before that iteration, the runner checks whether it
            // has lost the daemon while the supervisor was being launched (R250).
            let has_just_got_supervisor = run.await_supervisor(now, &self.steps);
            if has_just_got_supervisor {
                self.has_new_supervisor = true;
            } else {
                let hosted = self.services.get(run.service_name());
                let service = hosted.and_then(|it| it.service.as_deref());
                run.advance(now, service, &self.steps);
            }
        }
        self.sweep(now);

        // `place_all` chooses the interfaces for all services at once, so call it only once, after
        // all orders.
        let has_address_changes =
            services.iter().any(|(_, order)| *order == ServiceOrder::ConfigureAddresses);
        for (name, order) in services {
            self.execute_for(&name, order);
        }
        if has_address_changes {
            self.addresses.place_all();
        }

        // Forget a service whose file was deleted (`service` is `None`). Keep it for as long as it
        // still holds its addresses, or `self.addresses` has not been told of the deletion
        // (`has_new_addresses`).
        self.services.retain(|_, hosted| {
            hosted.service.is_some() || hosted.has_new_addresses || hosted.holds_addresses
        });
    }

    /// Kills the processes that are left over from steps that are ending. Scanning /proc is slow,
    /// so one scan serves all steps.
    fn sweep(&mut self, now: Moment) {
        let mut closing: Vec<_> = self.runs.values_mut().filter(|run| run.is_closing()).collect();
        let abandoned: Vec<_> = closing.iter_mut().filter_map(|run| run.take_abandoned()).collect();
        if !abandoned.is_empty() {
            HookSupervisorHandle::kill_all(&abandoned);
        }

        // The processes that a step's supervisor leaves behind become children of the runner only
        // when the supervisor exits. So scan for them only once a supervisor has been reaped. Until
        // then, assume that some are still running (`Left::Something`).
        let mut has_reaped = false;
        for run in &mut closing {
            has_reaped |= run.reap();
        }
        let orphans = if has_reaped { self.steps.orphans.clear() } else { Left::Something };

        // Look up the names of the orphaned processes lazily, because they are needed only for a
        // log message.
        let names = LazyCell::new(|| self.steps.orphans.names());
        for run in closing {
            run.sweep(now, orphans, || names.clone());
        }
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
                for probe in hosted.service.iter().flat_map(|service| &service.checks) {
                    checks.add(name, probe, grace, &self.probes);
                }
                hosted.checks = Some(checks);
            }
            ServiceOrder::StopChecks => hosted.checks = None,
            ServiceOrder::RestartChecks => {
                if let (Some(checks), Some(service)) = (&mut hosted.checks, &hosted.service) {
                    checks.restart(service, &self.probes);
                }
            }
            ServiceOrder::RestartHealth => {
                hosted.health = match &hosted.service {
                    Some(service) => start_health(service, &self.probes),
                    None => Vec::new(),
                };
            }
            ServiceOrder::WatchSteps(steps) => {
                if let Some(service) = &hosted.service {
                    hosted.strays.set(&steps, service, &self.steps);
                }
            }
        }

        // Tell `self.addresses` after every order whether the service's addresses belong on this
        // machine. Repeat this even if the answer is unchanged, because the order may have
        // configured new addresses, which have not been marked either way yet.
        if hosted.holds_addresses {
            self.addresses.hold(name);
        } else {
            self.addresses.release(name);
        }
    }

    /// Returns whether every step has been confirmed to work since it was started.
    pub(super) fn has_verified(&self) -> bool {
        self.runs.values().all(StepRun::is_verified)
    }

    /// Returns the sockets that connect the runner to the supervisors of the steps, for polling.
    pub(super) fn channels(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.runs.values().filter_map(StepRun::channel)
    }

    /// Returns the earliest time at which `execute` has to be called.
    pub(super) fn next_wake(&self) -> Option<Moment> {
        let steps = self.runs.values().filter_map(StepRun::next_wake);
        steps.chain(self.prestart.expiry()).reduce(Moment::earliest)
    }
}

/// Extracts the parts of `service` that the state machine needs.
pub(super) fn definition(service: &Service, addresses: &Addresses) -> Definition {
    let [run, backup] = container::steps_of(service);
    Definition {
        digest: service.digest.clone(),
        addresses: service.addresses.iter().map(|address| address.ip.to_string()).collect(),
        is_permanent: addresses.would_outlive(service),
        run,
        backup,
        grace: service.grace,
        stop: service.stop,
        moves_on_failure: service.on_fail == OnServiceFailure::Move,
        has_position: service.position.is_some(),
    }
}

fn start_health(service: &Service, host: &ProbeHost) -> Vec<ProbeThread<ProbeState>> {
    service.health.iter().map(|probe| ProbeThread::health(&service.name, probe, host)).collect()
}
