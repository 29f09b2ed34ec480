//! Generates the operator actions and the faults for one seed.
//!
//! A seed is *attended* if it has an operator. There are three kinds of seeds:
//!
//! - In half of the attended seeds, no lease is ever lost. Operators move mastership, restart
//!   processes and reboot machines, stops fail, and services break, one at a time. In these seeds a
//!   service must never be on two machines.
//! - In the other half, processes are also killed or hang, and machines are isolated, at any time.
//! - An *unattended* seed has no operator. Its faults follow a [`Schedule`].

use core::time::Duration;

use super::daemon::Daemon;
use super::defects::{Defect, SERVICES, Workload};
use super::host::{Afterwards, Host, Process};
use super::oracles::{is_whole, serves_all};
use super::plan::{Plan, definition, script};
use super::schedule::Schedule;
use super::steps::{Resource, TYPO};
use super::world::{Bus, NODES, millis, seconds};
use crate::effects::ClientRequest;
use crate::holders::HolderReports;
use crate::membership::Failback;
use crate::runner::definition::{Definition, Step};
use crate::runner::effects::Input as RunnerInput;
use crate::runner::record::FoundRecord;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::types::NodeId;

/// The typical time between two turns. In each turn, an operator may act or a fault may be
/// injected.
const TURN: Duration = millis(1100);
/// The length of the initial phase in which new faults are injected.
const STORM: Duration = seconds(80);
/// The index of the node to which mastership fails back.
const PREFERRED: usize = 0;
/// The `--grace` of a job, which is how long a planned stop waits for the job to finish.
const JOB_GRACE: Duration = seconds(10);

/// A scheduled action that ends a fault, or continues an operation of several steps. A `usize`
/// field is the index of a node.
#[derive(Clone, Copy, Debug)]
enum Repair {
    /// The defect of this workload ends.
    Defect(usize, Workload),
    /// The `health` command of this node stops failing.
    Sick(usize),
    /// The node's disk stops being busy, so that it can be detached again.
    Busy(usize),
    /// The node's isolation from the network ends.
    Network(usize),
    /// A placeholder that repairs nothing. It stays pending for a while after an isolation has
    /// ended, because the missed heartbeats can still cost a lease or a vote. Until it is due, the
    /// cluster does not count as recovered.
    Heartbeats,
    /// The runner on this node can write its record of started steps to disk again.
    Disk(usize),
    /// The hung runner of this node continues.
    Runner(usize),
    /// The machine is switched on.
    Power(usize),
    /// An operator stops the master's unit during maintenance.
    StopByHand,
    /// An operator ends maintenance.
    Maintenance,
    /// This machine shuts down, as part of an orderly shutdown of the whole cluster.
    ShutDown(usize),
    /// All machines are switched on again, once all have finished shutting down.
    StartAll,
}

/// The scope of a restart that an operator requests.
#[derive(Clone, Copy)]
enum Restart {
    Runner,
    BothProcesses,
    /// The machine is rebooted.
    Machine,
    /// All machines are shut down, and switched on again.
    Cluster,
}

/// An operator action or a fault that cannot cause the loss of a lease.
#[derive(Clone, Copy)]
enum Operation {
    /// A job starts on the master.
    RunJob,
    /// Mastership is transferred to a follower.
    Transfer,
    Restart(Restart),
    /// A service gets a defect, on one node or on all.
    BreakService,
    /// The master's `stop` fails, and the master gets a reason to hand over.
    BlockHandover,
    /// The `stop` command in the master's service file is misspelled.
    MisspellStop,
    /// The unit is started by hand on a follower.
    StartStrayUnit,
    /// Maintenance begins, and the unit is stopped by hand while it lasts.
    Maintenance,
}

/// The operations to choose from, with equal probability for each entry. The trace shows the index
/// of the chosen entry. Changing this list changes the runs of the seeds.
const OPERATIONS: [Operation; 16] = [
    Operation::RunJob,
    Operation::RunJob,
    Operation::RunJob,
    Operation::RunJob,
    Operation::Transfer,
    Operation::Transfer,
    Operation::Restart(Restart::Runner),
    Operation::Restart(Restart::BothProcesses),
    Operation::Restart(Restart::Machine),
    Operation::Restart(Restart::Cluster),
    Operation::BreakService,
    Operation::BlockHandover,
    Operation::MisspellStop,
    Operation::BreakService,
    Operation::StartStrayUnit,
    Operation::Maintenance,
];

/// A fault on one machine that may cause the loss of a lease, or of the runner's record.
#[derive(Clone, Copy)]
enum Fault {
    Kill(Process),
    /// The daemon, the runner and the step supervisors are killed.
    KillAll,
    /// Like `KillAll`, and the runner's record of started steps is deleted or damaged.
    LostRecord,
    PowerCut,
    Isolation,
    /// The disk of the `disk` service is busy, so that its `stop` fails.
    BusyDisk,
    /// The runner cannot write its record of started steps.
    ReadOnlyRecord,
    /// The `fence` hook fails from now on.
    FailingFence,
    /// Both processes are restarted in an orderly way, even if other faults are pending.
    Restart,
    /// The runner hangs, so that its supervisors get their orders late.
    HungRunner,
}

/// The faults to choose from. The trace shows the index of the chosen entry. Changing this list
/// changes the runs of the seeds.
const FAULTS: [Fault; 11] = [
    Fault::Kill(Process::Daemon),
    Fault::Kill(Process::Runner),
    Fault::KillAll,
    Fault::LostRecord,
    Fault::PowerCut,
    Fault::Isolation,
    Fault::BusyDisk,
    Fault::ReadOnlyRecord,
    Fault::FailingFence,
    Fault::Restart,
    Fault::HungRunner,
];

/// A misspelled `stop` command in the service file of one node.
#[derive(Clone, Copy)]
struct Typo {
    node: usize,
    /// Whether the operator corrects the typo by replacing the whole step with unrelated steps.
    replaces_step: bool,
}

/// The generator of actions and faults, and the facts about them that the checks need.
pub(super) struct Scenario {
    pub(super) plan: Plan,
    pub(super) next_turn: TrueTime,
    /// Whether a recent disturbance excuses an outage, so that the checks do not report one. Faults
    /// and most operations set this (see `justifies_outage`). `take_attended_turn` clears it once
    /// the cluster has recovered fully.
    pub(super) is_disturbed: bool,
    /// Whether the running job may be killed, because an operator has intervened since it began.
    pub(super) may_kill_job: bool,
    /// The master on which an operator has stopped the unit during maintenance.
    pub(super) stopped_by_hand: Option<usize>,
    /// The follower on which the unit was started by hand, and the time of that start.
    pub(super) stray: Option<(usize, TrueTime)>,
    /// The last time that a fault was injected or repaired.
    pub(super) last_fault: TrueTime,
    /// The pending repairs, each with the time at which it is due.
    repairs: Vec<(TrueTime, Repair)>,
    /// The typo in a `stop` command that the operator has yet to correct, if any.
    typo: Option<Typo>,
    /// The schedule of faults, in an unattended run.
    pub(super) schedule: Option<Schedule>,
    is_over: bool,
}

impl Scenario {
    pub(super) fn new(plan: Plan, bus: &mut Bus) -> Self {
        bus.trace(0, format_args!("{plan:?}"));
        Self {
            plan,
            next_turn: bus.now.after(TURN),
            is_disturbed: true,
            may_kill_job: false,
            stopped_by_hand: None,
            stray: None,
            last_fault: bus.now,
            repairs: Vec::new(),
            typo: None,
            schedule: plan.is_unattended.then(|| Schedule::new(plan, bus.draw.fork())),
            is_over: false,
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Performs the actions and faults of one turn, and sets the time of the next turn.
    pub(super) fn take_turn(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        hosts.iter_mut().for_each(Host::crash_if_defective);
        let Some(schedule) = &mut self.schedule else { return self.take_attended_turn(hosts, bus) };
        self.next_turn = schedule.take_turn(hosts, bus);
        self.last_fault = bus.now;
        self.is_over = schedule.end <= bus.now;
    }

    /// Performs the repairs that are due, and then possibly injects a fault or an operator action.
    fn take_attended_turn(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        self.next_turn = bus.now.after(bus.draw.between(TURN / 20, TURN * 2));

        while let Some(at) = self.repairs.iter().position(|(due, _)| *due <= bus.now) {
            let (_, repair) = self.repairs.remove(at);
            self.repair(repair, hosts, bus);
        }

        // Forget a unit that was started by hand, once it has been stopped or the runner has taken
        // it over.
        self.stray.take_if(|(node, _)| {
            let steps = &hosts[*node].steps;
            !steps.holds(Resource::Unit) || steps.serves(Resource::Unit)
        });
        self.follow_advice(hosts, bus);

        // The cluster is *quiet* if no fault is pending and it has recovered fully. The checks
        // tolerate outages while `is_disturbed` is set, so clear that flag once the cluster is
        // quiet and any misspelled `stop` has been corrected.
        let is_repaired =
            self.repairs.is_empty() && self.stray.is_none() && self.last_fault < bus.now;
        let is_quiet = is_repaired && is_whole(hosts, bus);
        if is_quiet && self.typo.is_none() {
            self.is_disturbed = false;
        }

        if bus.elapsed() > STORM {
            // No new faults are injected, and the run ends as soon as the cluster is quiet.
            self.is_over = is_quiet;
        } else {
            self.maybe_disturb(is_quiet, hosts, bus);
        }
    }

    /// Injects at most one fault or operator action. A fault that may cause the loss of a lease can
    /// happen at any time. Everything else happens only if there is a master and the cluster is
    /// quiet, which means that it has recovered fully and no fault is pending.
    fn maybe_disturb(&mut self, is_quiet: bool, hosts: &mut [Host], bus: &mut Bus) {
        let master = hosts.iter().position(|it| it.daemon.as_ref().is_some_and(Daemon::has_lease));
        if let Some(master) = master
            && is_quiet
            && bus.draw.one_in(12)
        {
            self.fail_stops(master, hosts, bus);
        } else if self.plan.loses_leases && bus.draw.one_in(7) {
            let node = match master {
                Some(master) if bus.draw.percent(60) => master,
                _ => bus.draw.index(NODES),
            };
            self.inject_fault(&mut hosts[node], bus);
        } else if let Some(master) = master
            && is_quiet
            && bus.draw.one_in(2)
        {
            self.last_fault = bus.now;
            self.operate(master, hosts, bus);
        }
    }

    /// Performs a random operator action, or injects a random fault, that cannot cause the loss of
    /// a lease.
    fn operate(&mut self, master: usize, hosts: &mut [Host], bus: &mut Bus) {
        let follower = (master + 1 + bus.draw.index(NODES - 1)) % NODES;
        let node = bus.draw.pick(&[master, master, follower]);
        let has_job = hosts[master].daemon.as_ref().is_some_and(Daemon::has_job);
        let choice = bus.draw.index(OPERATIONS.len());
        let operation = OPERATIONS[choice];
        bus.trace(node, format_args!("operation {choice}, follower {follower}"));
        let duration = bus.draw.between(seconds(3), seconds(30));

        // If an operator does anything but start a job, the job that is running may get killed.
        // From then until that job ends, the checks accept this.
        let intervenes = !matches!(operation, Operation::RunJob);
        self.may_kill_job = has_job && (self.may_kill_job || intervenes);

        // While a `stop` command has an uncorrected typo, some operations are skipped. The cluster
        // is still marked as disturbed then, so that the checks tolerate an outage.
        if self.must_skip(operation) {
            self.is_disturbed = true;
            return;
        }
        self.is_disturbed |= self.justifies_outage(operation, master);

        match operation {
            Operation::RunJob => {
                let takes = bus.draw.between(seconds(1), seconds(25));
                if let Some(daemon) = &mut hosts[master].daemon {
                    daemon.run_job(takes, JOB_GRACE, bus);
                }
            }
            Operation::Transfer => transfer(&mut hosts[master], follower, bus),
            Operation::Restart(scope) => self.restart(scope, node, hosts, bus),
            Operation::BreakService => {
                let service = bus.draw.pick(&SERVICES);
                let defect = Defect::draw(service, &mut bus.draw);
                let everywhere = bus.draw.one_in(3);
                for host in hosts.iter_mut().filter(|it| everywhere || it.index == node) {
                    host.set_defect(service, Some(defect), bus);
                    self.repair_in(duration, Repair::Defect(host.index, service), bus);
                }
            }
            Operation::BlockHandover => {
                hosts[master].steps.resources.is_busy = true;
                if bus.draw.one_in(2) {
                    transfer(&mut hosts[master], follower, bus);
                } else {
                    set_sick(&mut hosts[master], true, bus);
                    self.repair_in(duration * 2, Repair::Sick(master), bus);
                }
                self.repair_in(duration, Repair::Busy(master), bus);
            }
            Operation::MisspellStop => {
                self.typo = Some(Typo { node: master, replaces_step: bus.draw.one_in(2) });
                edit(&mut hosts[master], vec![script("attach", TYPO)], bus);
                // Operations wait until no repair is pending, so schedule a dummy repair in order
                // to delay the next one. The disk is not busy, so `Repair::Busy` has no other
                // effect.
                self.repair_in(self.plan.stop_takes + TURN, Repair::Busy(master), bus);
            }
            Operation::StartStrayUnit => {
                bus.count("a stray unit");
                hosts[follower].steps.set_by_hand(Resource::Unit, true);
                self.stray = Some((follower, bus.now));
            }
            Operation::Maintenance => {
                let Host { daemon, daemon_files, .. } = &mut hosts[master];
                if let Some(daemon) = daemon {
                    daemon.toggle_maintenance(daemon_files, bus);
                }
                self.repair_in(TURN, Repair::StopByHand, bus);
                self.repair_in(TURN * 3 + duration, Repair::Maintenance, bus);
            }
        }
    }

    /// Returns whether an uncorrected typo in a `stop` command rules out `operation`.
    fn must_skip(&self, operation: Operation) -> bool {
        // The typo makes the `stop` fail, and a daemon that exits during a failing `stop` gives up
        // its lease. So skip restarts if this run must not lose a lease.
        let is_forbidden_restart =
            matches!(operation, Operation::Restart(_)) && !self.plan.loses_leases;
        let adds_typo = matches!(operation, Operation::MisspellStop);
        self.typo.is_some() && (is_forbidden_restart || adds_typo)
    }

    /// Returns whether the checks must accept an outage after `operation`.
    fn justifies_outage(&self, operation: Operation, master: usize) -> bool {
        match operation {
            Operation::RunJob | Operation::Transfer => false,
            // Restarting one node should cause no outage, unless it disrupts a failback. A failback
            // may be under way if failback is enabled and the master is not the preferred node.
            Operation::Restart(Restart::Runner | Restart::BothProcesses | Restart::Machine) => {
                self.plan.settings.failback != Failback::Never && master != PREFERRED
            }
            Operation::Restart(Restart::Cluster)
            | Operation::BreakService
            | Operation::BlockHandover
            | Operation::MisspellStop
            | Operation::StartStrayUnit
            | Operation::Maintenance => true,
        }
    }

    /// Makes the `stop` of the disk fail, on the master or on all nodes. Then forces the master to
    /// stop its services, by killing its runner or by rebooting its followers.
    fn fail_stops(&mut self, master: usize, hosts: &mut [Host], bus: &mut Bus) {
        bus.count("a stop that fails by itself");
        self.is_disturbed = true;
        self.last_fault = bus.now;

        let is_everywhere = bus.draw.one_in(2);
        let duration = bus.draw.between(TURN, seconds(60));
        for node in (0..NODES).filter(|node| is_everywhere || *node == master) {
            hosts[node].steps.resources.is_busy = true;
            self.repair_in(duration, Repair::Busy(node), bus);
        }

        if self.plan.loses_leases && bus.draw.one_in(2) {
            return hosts[master].kill(Process::Runner, bus);
        }
        for follower in hosts.iter_mut().filter(|it| it.index != master) {
            follower.shut_down(&stop_order(bus), Afterwards::Reboot);
        }
    }

    /// Restarts `node`, its processes, or the whole cluster, as `scope` says.
    fn restart(&mut self, scope: Restart, node: usize, hosts: &mut [Host], bus: &mut Bus) {
        let order = stop_order(bus);
        match scope {
            Restart::Runner => hosts[node].shut_down(&[Process::Runner], Afterwards::Restart),
            Restart::BothProcesses => hosts[node].shut_down(&order, Afterwards::Restart),
            Restart::Machine => {
                bus.count("a reboot");
                hosts[node].shut_down(&order, Afterwards::Reboot);
            }
            Restart::Cluster => {
                bus.count("a stop of all machines");
                for node in 0..NODES {
                    let pause = bus.draw.skewed(Duration::ZERO, seconds(20));
                    self.repair_in(pause, Repair::ShutDown(node), bus);
                }
                self.repair_in(seconds(21), Repair::StartAll, bus);
            }
        }
    }

    /// Injects a random fault into `host`. The fault may cause the loss of a lease, or of the
    /// runner's record.
    fn inject_fault(&mut self, host: &mut Host, bus: &mut Bus) {
        let choice = bus.draw.index(FAULTS.len());
        let duration = bus.draw.between(seconds(1), seconds(25));
        bus.trace(host.index, format_args!("fault {choice}"));

        self.is_disturbed = true;
        self.last_fault = bus.now;
        self.stopped_by_hand = None;
        // Forget a unit that was started by hand on this machine, if it has already stopped.
        self.stray.take_if(|(node, _)| *node == host.index && !host.steps.holds(Resource::Unit));

        match FAULTS[choice] {
            Fault::Kill(process) => host.kill(process, bus),
            Fault::KillAll => host.kill_all(bus),
            Fault::LostRecord => {
                bus.count("a lost record");
                host.kill_all(bus);
                host.runner_files.record =
                    bus.draw.pick(&[FoundRecord::Missing, FoundRecord::Damaged]);
            }
            Fault::PowerCut => {
                host.stays_off = true;
                host.cut_power(bus);
                self.repair_in(duration * 2, Repair::Power(host.index), bus);
            }
            Fault::Isolation => {
                host.is_isolated = true;
                self.repair_in(duration, Repair::Network(host.index), bus);
            }
            Fault::BusyDisk => {
                host.steps.resources.is_busy = true;
                self.repair_in(duration * 2, Repair::Busy(host.index), bus);
            }
            Fault::ReadOnlyRecord => {
                host.runner_files.is_read_only = true;
                self.repair_in(duration * 2, Repair::Disk(host.index), bus);
            }
            Fault::FailingFence => host.daemon_files.does_fence_fail = true,
            Fault::Restart => host.shut_down(&stop_order(bus), Afterwards::Restart),
            Fault::HungRunner => {
                host.hang_runner(bus);
                self.repair_in(duration, Repair::Runner(host.index), bus);
            }
        }
    }

    /// Schedules `repair` for the first turn after `pause` has passed.
    fn repair_in(&mut self, pause: Duration, repair: Repair, bus: &Bus) {
        self.repairs.push((bus.now.after(pause), repair));
    }

    fn repair(&mut self, repair: Repair, hosts: &mut [Host], bus: &mut Bus) {
        bus.trace(0, format_args!("repair {repair:?}"));
        match repair {
            Repair::Defect(node, service) => hosts[node].set_defect(service, None, bus),
            Repair::Sick(node) => set_sick(&mut hosts[node], false, bus),
            Repair::Busy(node) => hosts[node].steps.resources.is_busy = false,
            Repair::Network(node) => {
                hosts[node].is_isolated = false;
                self.repair_in(self.plan.settings.timing.dead_after(), Repair::Heartbeats, bus);
            }
            Repair::Heartbeats => {}
            Repair::Disk(node) => hosts[node].runner_files.is_read_only = false,
            Repair::Runner(node) => hosts[node].resume_runner(bus),
            Repair::Power(node) if hosts[node].is_off() => hosts[node].boot(Duration::ZERO, bus),
            Repair::Power(node) => hosts[node].stays_off = false,
            Repair::StopByHand => self.stop_by_hand(hosts),
            Repair::Maintenance => return self.end_maintenance(hosts, bus),
            Repair::ShutDown(node) => hosts[node].shut_down(&stop_order(bus), Afterwards::StayOff),
            // Retry in a later turn, until all machines have finished shutting down.
            Repair::StartAll if hosts.iter().any(Host::is_shutting_down) => {
                return self.repair_in(TURN, repair, bus);
            }
            Repair::StartAll => {
                for node in 0..NODES {
                    let pause = bus.draw.skewed(Duration::ZERO, seconds(30));
                    self.repair_in(pause, Repair::Power(node), bus);
                }
            }
        }

        self.last_fault = bus.now;
    }

    /// Stops the unit of the `web` service by hand, on a machine that runs the service and knows of
    /// the maintenance. Does nothing if there is no such machine.
    fn stop_by_hand(&mut self, hosts: &mut [Host]) {
        let is_paused = |host: &&mut Host| {
            host.steps.serves(Resource::Unit)
                && host.steps.serves(Resource::Command)
                && host.runner.iter().any(|it| it.machine.situation().maintenance.is_some())
        };

        if let Some(host) = hosts.iter_mut().find(is_paused) {
            host.steps.set_by_hand(Resource::Unit, false);
            // Record on which host the unit was stopped, so that the checks can verify that it is
            // not restarted during maintenance. Skip this in runs that may lose a lease, where that
            // check does not hold.
            self.stopped_by_hand = if self.plan.loses_leases { None } else { Some(host.index) };
        }
    }

    /// Asks the master to end maintenance. The request is repeated in later turns, until there is
    /// an acting master that is not in maintenance.
    fn end_maintenance(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        self.stopped_by_hand = None;

        // No master is elected automatically during maintenance, so a lost master has to be
        // replaced by a transfer.
        let node = bus.draw.index(NODES);
        if hosts[node].daemon.iter().any(|it| it.status(bus).master.is_none()) {
            transfer(&mut hosts[node], node, bus);
        }

        for Host { daemon, daemon_files, .. } in hosts {
            match daemon.as_mut().filter(|it| it.has_lease()) {
                Some(master) if master.is_in_maintenance() => {
                    master.toggle_maintenance(daemon_files, bus)
                }
                Some(master) if master.acting_term().is_some() => return,
                Some(_) | None => {}
            }
        }

        self.repair_in(TURN, Repair::Maintenance, bus);
    }

    /// Simulates an operator who follows the advice of `quorate status`, and does nothing else.
    ///
    /// The operator transfers mastership to repaired nodes, and corrects a misspelled `stop`. The
    /// operator also runs `quorate fence-confirm` for nodes that are switched off or were cleaned
    /// up by hand.
    fn follow_advice(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        if self.repairs.is_empty() {
            self.may_kill_job |= transfer_to_failed_node(hosts, bus);
        }

        if let Some(Typo { node, replaces_step }) = self.typo
            && hosts[node].steps.resources.has_seen_typo
        {
            bus.count("a correction");
            let unrelated = vec![script("mount", "umount"), script("export", "unexport")];
            let run = if replaces_step { unrelated } else { vec![script("attach", "detach")] };
            edit(&mut hosts[node], run, bus);
            self.typo = None;
            self.last_fault = bus.now;
            self.is_disturbed = true;
            hosts[node].steps.resources.has_seen_typo = false;
        }

        let cleaned_by_hand = clean_up_by_hand(hosts);
        confirm_one_node(&cleaned_by_hand, hosts, bus);
    }
}

/// Detaches the disk by hand on each host whose misspelled `stop` keeps failing, and cannot be
/// fixed by editing the service file. Returns the names of those hosts.
fn clean_up_by_hand(hosts: &mut [Host]) -> Vec<NodeId> {
    let mut cleaned = Vec::new();
    for host in hosts.iter_mut().filter(|it| is_beyond_correction(it)) {
        host.steps.set_by_hand(Resource::Disk, false);
        cleaned.push(configs::name(host.index));
    }
    cleaned
}

/// Runs `fence-confirm` on the master, to declare that a node holds no resources. At most one node
/// is confirmed. It is either one of `cleaned_by_hand`, or a node that is switched off while the
/// `fence` hook is failing.
fn confirm_one_node(cleaned_by_hand: &[NodeId], hosts: &mut [Host], bus: &mut Bus) {
    let off: Vec<_> =
        hosts.iter().filter(|it| it.is_off()).map(|it| configs::name(it.index)).collect();
    for Host { daemon, daemon_files, .. } in hosts {
        let Some(master) = daemon.as_mut().filter(|it| it.has_lease()) else { continue };
        let mut nodes = cleaned_by_hand.to_vec();
        if daemon_files.does_fence_fail && !off.is_empty() {
            let unfenced = master.record().unfenced(&HolderReports::of(&master.status(bus)));
            nodes.extend(off.iter().filter(|it| unfenced.contains(*it)).cloned());
        }
        if let Some(node) = nodes.first() {
            master.confirm(node, daemon_files, bus);
        }
    }
}

/// Transfers mastership to a node on which a service has failed earlier. Such a node stays marked
/// as failed until the service has run there again.
///
/// Does nothing unless all services are running. The simulated operator must not end an outage,
/// because the test is whether the cluster ends it by itself. Returns whether a transfer was
/// requested.
fn transfer_to_failed_node(hosts: &mut [Host], bus: &mut Bus) -> bool {
    let has_failed = |host: &Host| {
        let report = host.daemon.as_ref().and_then(Daemon::report);
        report.is_some_and(|report| {
            report.services.values().any(|service| service.last_failure.is_some())
        })
    };
    let Some(failed) = hosts.iter().position(has_failed) else { return false };
    let Some(master) = hosts.iter_mut().find(|it| serves_all(it) && !has_failed(it)) else {
        return false;
    };

    bus.count("a transfer to a repaired node");
    transfer(master, failed, bus);
    true
}

/// Returns whether a misspelled `stop` keeps failing on `host`, and only a manual cleanup can help.
/// That happens if the operator has replaced the step by unrelated ones instead of correcting it.
/// The service file then has no `stop` that could detach the disk.
fn is_beyond_correction(host: &Host) -> bool {
    let FoundRecord::Intact(record) = &host.runner_files.record else { return false };
    let has_typo = record.steps.iter().any(|it| it.step == script("attach", TYPO));
    let report = host.daemon.as_ref().and_then(Daemon::report);
    let has_failed_stop = report
        .is_some_and(|report| report.services.values().any(|service| service.has_failed_stop));

    // The service normally has one step. It has more only if the simulated operator
    // (`follow_advice`) has replaced the misspelled step by two unrelated ones.
    let was_replaced = || host.runner_files.services["disk"].run.len() > 1;
    has_typo && has_failed_stop && was_replaced()
}

/// Picks the order in which a shutdown stops the two processes. systemd stops the runner first, and
/// other init systems stop the daemon first.
pub(super) fn stop_order(bus: &mut Bus) -> [Process; 2] {
    bus.draw.pick(&[[Process::Runner, Process::Daemon], [Process::Daemon, Process::Runner]])
}

/// Makes the `health` command in node.yaml fail on `host`, or succeed again.
pub(super) fn set_sick(host: &mut Host, is_sick: bool, bus: &mut Bus) {
    host.daemon_files.is_sick = is_sick;
    if let Some(daemon) = &mut host.daemon {
        daemon.report_fitness(&mut host.daemon_files, bus);
    }
}

/// Asks the daemon of `master`, if it is running, to transfer mastership to the node `to`.
pub(super) fn transfer(master: &mut Host, to: usize, bus: &mut Bus) {
    bus.count("a transfer");
    let request = ClientRequest::Transfer { to: Some(configs::name(to)) };
    if let Some(daemon) = &mut master.daemon {
        daemon.ask(request, &mut master.daemon_files, bus);
    }
}

/// Replaces the steps of the `disk` service on `host` by `run`, and makes the runner reload.
pub(super) fn edit(host: &mut Host, run: Vec<Step>, bus: &Bus) {
    bus.trace(host.index, format_args!("edit: {}", run[0]));
    let disk = host.runner_files.services.get_mut("disk").unwrap();
    *disk = Definition { addresses: disk.addresses.clone(), ..definition(run) };
    if let Some(runner) = &mut host.runner {
        runner.handle(RunnerInput::Reload, bus);
    }
}
