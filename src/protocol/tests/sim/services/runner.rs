//! The simulated service runner process. It drives the production state machine, and simulates its
//! files, probes and IP addresses.

use core::time::Duration;
use std::collections::BTreeMap;

use super::defects::{Defect, WORKLOADS, Workload};
use super::plan::{CheckKind, Plan};
use super::steps::{Resource, Steps};
use super::world::{Bus, Channel, Event, millis, seconds, time_of};
use crate::runner::definition::{Definition, Step};
use crate::runner::effects::{
    DaemonOrder, FileOrder, Input, Observations, ProbeState, ServiceObservation, ServiceOrder,
    StepOrder, StepState, WatchResult,
};
use crate::runner::machine::Machine;
use crate::runner::record::{AppliedStep, FoundRecord};
use crate::tests::sim::clock::TrueTime;

/// How often a follower runs the `check` of a script.
const CHECK_INTERVAL: Duration = seconds(10);

/// The state on a machine that survives a restart of the runner.
pub(super) struct RunnerFiles {
    pub(super) services: BTreeMap<String, Definition>,
    /// The runner's on-disk record of the steps that need to be stopped.
    pub(super) record: FoundRecord,
    /// Whether the runner fails to write its record of started steps.
    pub(super) is_read_only: bool,
    /// The current defect of each workload, indexed by `Workload`.
    pub(super) defects: [Option<Defect>; WORKLOADS],
    /// The master's script, while this machine gets an answer from its floating address.
    pub(super) answering_step: Option<Step>,
    disk_check: Option<CheckKind>,
}

impl RunnerFiles {
    pub(super) fn new(index: usize, plan: &Plan) -> Self {
        Self {
            services: plan.services(index),
            record: FoundRecord::Missing,
            is_read_only: false,
            defects: [None; WORKLOADS],
            answering_step: None,
            disk_check: plan.disk_check,
        }
    }

    /// Returns whether `order` stops a script that no runner on this machine has started.
    fn is_stray_stop(&self, order: &StepOrder) -> bool {
        let StepOrder::CleanUp(applied) = order else { return false };
        let FoundRecord::Intact(record) = &self.record else { return false };
        applied.step.is_watched_by_check() && record.steps.iter().all(|it| it.step != applied.step)
    }
}

/// A running service runner process. All of this state is lost when the process ends.
pub(super) struct Runner {
    /// Identifies this process, so that events for an earlier runner can be dropped.
    pub(super) instance_id: u64,
    pub(super) machine: Machine,
    /// Identifies the open connection to the daemon, if there is one.
    pub(super) connection: Option<u64>,
    /// Whether something has changed since the state machine last ran.
    pub(super) is_due: bool,
    /// The time at which the state machine has to run again, even if nothing changes.
    pub(super) wake: Option<TrueTime>,
    /// Whether the last write of the record has failed.
    pub(super) has_failed_to_write: bool,
    /// Whether the runner's last report to the daemon named no obstacle to becoming master.
    pub(super) is_eligible: bool,
    /// Whether this process has written its record of started steps at least once. The first write
    /// reserves the disk space for all later writes.
    has_room: bool,
    /// The index of this machine in the cluster.
    index: usize,
    /// The simulated probes and addresses of each service, without any injected defect.
    services: BTreeMap<String, ServiceObservation>,
    /// The names of the services that have an IP address.
    addressed: Vec<String>,
    /// The watched steps of each service.
    watched: BTreeMap<String, Vec<AppliedStep>>,
}

impl Runner {
    pub(super) fn start(index: usize, files: &RunnerFiles, bus: &mut Bus) -> Self {
        Self {
            instance_id: bus.new_instance_id(),
            machine: Machine::new(files.record.clone(), Box::new(|_, _, _| Vec::new())),
            connection: None,
            is_due: true,
            wake: None,
            has_failed_to_write: false,
            is_eligible: false,
            has_room: false,
            index,
            services: BTreeMap::new(),
            addressed: Vec::new(),
            watched: BTreeMap::new(),
        }
    }

    /// Returns whether the runner tries to connect to the daemon. It does not while it still has a
    /// lease from an earlier connection, or while it is exiting.
    pub(super) fn wants_connection(&self) -> bool {
        self.connection.is_none() && self.machine.lease().is_none() && !self.machine.is_leaving()
    }

    /// Returns whether any service's IP address is configured on this machine.
    ///
    /// Addresses are modelled as disappearing with the runner process, because real addresses
    /// expire before the lease does.
    pub(super) fn has_address(&self) -> bool {
        self.addressed.iter().any(|name| self.services[name].holds_addresses)
    }

    /// Passes `input` to the state machine. The effects are carried out by the next `settle`.
    pub(super) fn handle(&mut self, input: Input, bus: &Bus) {
        // Lease extensions and service definitions would flood the trace.
        if !matches!(input, Input::Extended { .. } | Input::Loaded(_)) {
            bus.trace(self.index, format_args!("runner <- {input:?}"));
        }
        if matches!(input, Input::Disconnected) {
            self.connection = None;
            self.is_eligible = false;
        }

        self.machine.handle(input, bus.moment());
        self.is_due = true;
    }

    /// Completes a file operation that the state machine has ordered: either loading the service
    /// files, or storing the record.
    pub(super) fn finish(&mut self, order: FileOrder, files: &mut RunnerFiles, bus: &Bus) {
        let FileOrder::Store(record) = order else { return self.load(files, bus) };

        self.has_failed_to_write = files.is_read_only;
        if files.is_read_only {
            return self.handle(Input::Stored(Err("the disk is read-only".into())), bus);
        }

        files.record = FoundRecord::Intact(record);
        self.has_room = true;
        self.handle(Input::Stored(Ok(())), bus);
    }

    /// Reads the service files, which are always valid, and passes them to the state machine.
    fn load(&mut self, files: &RunnerFiles, bus: &Bus) {
        for (name, definition) in &files.services {
            let service = self.services.entry(name.clone()).or_default();
            service.has_new_addresses = true;

            let watched = self.watched.entry(name.clone()).or_default();
            if watched.iter().any(|applied| !definition.run.contains(&applied.step)) {
                watched.clear();
                service.watched.clear();
            }
        }
        let addressed = files.services.iter().filter(|(_, it)| !it.addresses.is_empty());
        self.addressed = addressed.map(|(name, _)| name.clone()).collect();

        let valid = files.services.iter().map(|(name, it)| (name.clone(), Ok(it.clone())));
        self.handle(Input::Loaded(Ok(valid.collect())), bus);
    }

    /// Runs the state machine until it issues no more orders, as the real process does.
    pub(super) fn settle(&mut self, steps: &mut Steps, files: &RunnerFiles, bus: &mut Bus) {
        let has_changed = std::mem::take(&mut self.is_due);
        let is_timer_due = self.wake.is_some_and(|at| at <= bus.now);
        if !has_changed && !is_timer_due {
            return;
        }

        self.inspect_watched(steps, files, bus);
        let mut observed = self.observe(steps, files);
        for round in 0.. {
            assert!(round < 100, "the state machine is still busy after 100 rounds");
            // The wall-clock time appears only in reports, where zero means that it is unset.
            let wall_ms = 1 + bus.elapsed().as_millis() as u64;
            let effects = self.machine.advance(&observed, bus.moment(), wall_ms);
            let is_quiet = effects.is_empty();

            for message in effects.warnings.iter().chain(&effects.errors) {
                bus.trace(self.index, format_args!("runner: {message}"));
            }

            let stray_stops = effects.steps.iter().filter(|(_, it)| files.is_stray_stop(it));
            steps.resources.stray_stops += stray_stops.count() as u32;
            steps.execute(effects.steps, bus.now);
            for (name, order) in effects.services {
                // If the runner stops the checks while they are failing, it is taking the service
                // down because of them. Record that as a failure of the service.
                let checks =
                    observed.services.get(&name).and_then(|service| service.checks.as_ref());
                let is_failing = matches!(checks, Some(ProbeState::Fails(_)));
                if is_failing && matches!(order, ServiceOrder::StopChecks) {
                    steps.resources.failures.push(Workload::of_service(&name));
                }
                self.execute(&name, &order);
            }

            if let Some(order) = effects.file {
                let at = bus.now.after(bus.draw.skewed(millis(1), millis(60)));
                bus.put(at, self.index, Event::FileDone { instance_id: self.instance_id, order });
            }
            for order in effects.daemon {
                self.send(order, bus);
            }

            self.inspect_watched(steps, files, bus);

            // Stop once a round has neither issued an order nor changed an observation.
            let previous = std::mem::replace(&mut observed, self.observe(steps, files));
            if is_quiet && observed == previous {
                break;
            }
        }

        let machine_wake = self.machine.next_wake(bus.moment()).map(time_of);
        self.wake = machine_wake.into_iter().chain(self.next_check()).min();
    }

    /// Updates the results of the watched steps. That of a unit is always current.
    fn inspect_watched(&mut self, steps: &Steps, files: &RunnerFiles, bus: &Bus) {
        for (name, service) in &mut self.services {
            for AppliedStep { index, step, .. } in self.watched.get(name).into_iter().flatten() {
                let result = service.watched.entry(*index).or_default();
                let is_script = step.is_watched_by_check();
                let is_due =
                    result.is_none_or(|it| time_of(it.began).after(CHECK_INTERVAL) <= bus.now);
                if is_script && !is_due {
                    continue;
                }

                let passes = if is_script && files.disk_check == Some(CheckKind::ThroughAddress) {
                    files.answering_step.as_ref() == Some(step)
                } else {
                    steps.holds(Resource::of(step))
                };
                let state = if passes { StepState::Running } else { StepState::Stopped };
                *result = Some(WatchResult { state, began: bus.moment() });
            }
        }
    }

    /// Returns when the `check` of the disk's script runs next, if that step is watched.
    fn next_check(&self) -> Option<TrueTime> {
        let result = self.services.get("disk")?.watched.values().flatten().next()?;
        Some(time_of(result.began).after(CHECK_INTERVAL))
    }

    /// Returns the runner's view of its steps and services, with the injected defects applied.
    fn observe(&self, steps: &Steps, files: &RunnerFiles) -> Observations {
        let mut services = self.services.clone();
        for (name, service) in &mut services {
            let defect = files.defects[Workload::of_service(name) as usize];
            let has_traffic = self.machine.lease().is_some() && service.checks.is_some();
            let is_healthy = match defect {
                Some(Defect::Health) => false,
                Some(Defect::HealthAsMaster) => !has_traffic,
                _ => true,
            };

            if defect == Some(Defect::Check) && service.checks.is_some() {
                service.checks = Some(ProbeState::Fails("".into()));
            }
            service.health =
                if is_healthy { ProbeState::Passes } else { ProbeState::Fails("".into()) };
            service.are_addresses_settled = true;
        }

        Observations {
            steps: steps.observe(),
            services,
            has_addresses: self.has_address(),
            has_permanent_addresses: false,
            is_record_outdated: self.machine.has_loaded() && !self.has_room,
        }
    }

    /// Carries out an order that concerns the addresses, checks or watched steps of the service `name`.
    fn execute(&mut self, name: &str, order: &ServiceOrder) {
        let service = self.services.get_mut(name).expect("orders are for services with a file");
        match order {
            ServiceOrder::ConfigureAddresses => service.has_new_addresses = false,
            ServiceOrder::HoldAddresses => service.holds_addresses = true,
            ServiceOrder::ReleaseAddresses => service.holds_addresses = false,
            ServiceOrder::StartChecks { .. } => service.checks = Some(ProbeState::Passes),
            ServiceOrder::StopChecks => service.checks = None,
            // Simulated results are always current, so there is nothing to restart.
            ServiceOrder::RestartHealth | ServiceOrder::RestartChecks => {}
            ServiceOrder::WatchSteps(steps) => {
                service.watched.retain(|index, _| steps.iter().any(|it| it.index == *index));
                self.watched.insert(name.to_owned(), steps.clone());
            }
        }
    }

    /// Sends `order` to the daemon. The order is dropped if there is no connection.
    fn send(&mut self, order: DaemonOrder, bus: &mut Bus) {
        let Some(instance_id) = self.connection else { return };
        let channel = if let DaemonOrder::Report(report) = &order {
            self.is_eligible = report.obstacle.is_none();
            Channel::Reports
        } else {
            Channel::Hold
        };
        bus.send(
            self.index,
            channel,
            Event::ToDaemon { instance_id, order: Some(Box::new(order)) },
        );
    }
}
