//! The simulated service runner process. It drives the production state machine, and simulates its
//! files, probes and IP addresses.

use std::collections::BTreeMap;

use super::defects::{Defect, WORKLOADS, Workload};
use super::plan::Plan;
use super::steps::{Resource, Steps};
use super::world::{Bus, Channel, Event, millis, time_of};
use crate::runner::definition::Definition;
use crate::runner::effects::{
    DaemonOrder, FileOrder, Input, Observations, ProbeState, ServiceObservation, ServiceOrder,
    StepState, WatchResult,
};
use crate::runner::machine::Machine;
use crate::runner::record::FoundRecord;
use crate::tests::sim::clock::TrueTime;
use crate::types::Moment;

/// The state on a machine that survives a restart of the runner.
pub(super) struct RunnerFiles {
    pub(super) services: BTreeMap<String, Definition>,
    /// The runner's on-disk record of the steps that need to be stopped.
    pub(super) record: FoundRecord,
    /// Whether the runner fails to write its record of started steps.
    pub(super) is_read_only: bool,
    /// The current defect of each workload, indexed by `Workload`.
    pub(super) defects: [Option<Defect>; WORKLOADS],
}

impl RunnerFiles {
    pub(super) fn new(index: usize, plan: &Plan) -> Self {
        Self {
            services: plan.services(index),
            record: FoundRecord::Missing,
            is_read_only: false,
            defects: [None; WORKLOADS],
        }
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
        for name in files.services.keys() {
            self.services.entry(name.clone()).or_default().has_new_addresses = true;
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

        let mut observed = self.observe(steps, files);
        for round in 0.. {
            assert!(round < 100, "the state machine is still busy after 100 rounds");
            // The wall-clock time appears only in reports, so a constant will do.
            let wall_ms = 1;
            let effects = self.machine.advance(&observed, bus.moment(), wall_ms);
            let is_quiet = effects.is_empty();

            for message in effects.warnings.iter().chain(&effects.errors) {
                bus.trace(self.index, format_args!("runner: {message}"));
            }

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

            // Stop once a round has neither issued an order nor changed an observation.
            let previous = std::mem::replace(&mut observed, self.observe(steps, files));
            if is_quiet && observed == previous {
                break;
            }
        }

        self.wake = self.machine.next_wake(bus.moment()).map(time_of);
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
            if let Some(result) = service.watched.values_mut().next() {
                let is_held = steps.holds(Resource::Unit);
                let state = if is_held { StepState::Running } else { StepState::Stopped };
                *result = Some(WatchResult { state, began: Moment { boot_ns: 0, raw_ns: 0 } });
            }
        }

        Observations {
            steps: steps.observe(),
            services,
            has_addresses: self.has_address(),
            has_permanent_addresses: false,
            is_record_outdated: self.machine.has_loaded() && !self.has_room,
        }
    }

    /// Carries out an order that concerns the addresses, checks or units of the service `name`.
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
                service.watched = steps.iter().map(|applied| (applied.index, None)).collect();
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
