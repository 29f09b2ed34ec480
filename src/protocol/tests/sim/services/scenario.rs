//! What operators do and what goes wrong, for one seed.
//!
//! In half of the attended seeds no lease is ever lost: operators move, restart and reboot, stops
//! fail, and services break, one thing at a time. Then no service may be on two machines, whatever
//! happens. In the other half processes are also killed and machines cut off, at any time. An
//! unattended seed has no operator, and follows its [`Schedule`].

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

/// How often operators look, and faults may strike.
const TURN: Duration = millis(1100);
/// For how long new faults are drawn.
const STORM: Duration = seconds(80);
/// The `--grace` of a job.
const JOB_GRACE: Duration = seconds(10);

/// The end of a fault.
#[derive(Clone, Copy, Debug)]
enum Repair {
    Defect(usize, Workload),
    Sick(usize),
    Busy(usize),
    Network(usize),
    /// The heartbeats that a cut has lost can no longer cost a lease or a vote.
    Heartbeats,
    Disk(usize),
    Power(usize),
    StopByHand,
    Maintenance,
    /// The next machine of an orderly stop of all.
    ShutDown(usize),
    StartAll,
}

pub(super) struct Scenario {
    pub(super) plan: Plan,
    pub(super) next_turn: TrueTime,
    /// Whether anything has happened that excuses an outage, since the cluster was last whole.
    pub(super) is_disturbed: bool,
    /// Whether an operator has asked for a move since the present job began.
    pub(super) may_kill_job: bool,
    /// The master on which an operator has stopped the unit during maintenance.
    pub(super) stopped_by_hand: Option<usize>,
    /// The follower on which somebody has started the unit, and when.
    pub(super) stray: Option<(usize, TrueTime)>,
    /// When the last fault was drawn, or ended.
    pub(super) last_fault: TrueTime,
    repairs: Vec<(TrueTime, Repair)>,
    /// The node whose file has a typo, and whether its correction replaces the whole step.
    typo: Option<(usize, bool)>,
    schedule: Option<Schedule>,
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

    pub(super) fn take_turn(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        hosts.iter_mut().for_each(Host::crash_if_defective);
        let Some(schedule) = &mut self.schedule else { return self.take_attended_turn(hosts, bus) };
        self.next_turn = schedule.take_turn(hosts, bus);
        self.last_fault = bus.now;
        self.is_over = schedule.end <= bus.now;
    }

    fn take_attended_turn(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        self.next_turn = bus.now.after(bus.draw.between(TURN / 20, TURN * 2));
        while let Some(at) = self.repairs.iter().position(|(due, _)| *due <= bus.now) {
            let (_, repair) = self.repairs.remove(at);
            self.repair(repair, hosts, bus);
        }
        self.stray.take_if(|(node, _)| {
            let steps = &hosts[*node].steps;
            !steps.holds(Resource::Unit) || steps.serves(Resource::Unit)
        });
        self.follow_advice(hosts, bus);
        let is_over = self.repairs.is_empty() && self.stray.is_none() && self.last_fault < bus.now;
        let is_quiet = is_over && is_whole(hosts, bus);
        self.is_disturbed &= !is_quiet || self.typo.is_some();
        let master = hosts.iter().position(|it| it.daemon.as_ref().is_some_and(Daemon::has_lease));
        if bus.elapsed() > STORM {
            self.is_over = is_quiet;
        } else if let Some(master) = master.filter(|_| is_quiet && bus.draw.one_in(12)) {
            self.fail_stops(master, hosts, bus);
        } else if self.plan.loses_leases && bus.draw.one_in(7) {
            let node = master.filter(|_| bus.draw.percent(60));
            self.strike(&mut hosts[node.unwrap_or_else(|| bus.draw.index(NODES))], bus);
        } else if let Some(master) = master.filter(|_| is_quiet && bus.draw.one_in(2)) {
            self.last_fault = bus.now;
            self.operate(master, hosts, bus);
        }
    }

    /// Something that costs no lease.
    fn operate(&mut self, master: usize, hosts: &mut [Host], bus: &mut Bus) {
        let follower = (master + 1 + bus.draw.index(NODES - 1)) % NODES;
        let node = bus.draw.pick(&[master, master, follower]);
        let has_job = hosts[master].daemon.as_ref().is_some_and(Daemon::has_job);
        let choice = bus.draw.below(16);
        bus.trace(node, format_args!("operation {choice}, follower {follower}"));
        self.may_kill_job = has_job && (self.may_kill_job || choice > 3);
        let was_disturbed = std::mem::replace(&mut self.is_disturbed, true);
        let lasting = bus.draw.between(seconds(3), seconds(30));
        match choice {
            0..4 => {
                self.is_disturbed = was_disturbed;
                let takes = bus.draw.between(seconds(1), seconds(25));
                hosts[master].daemon.iter_mut().for_each(|it| it.run_job(takes, JOB_GRACE, bus));
            }
            4..6 => {
                self.is_disturbed = was_disturbed;
                transfer(&mut hosts[master], follower, bus);
            }
            // A daemon that exits beside a `stop` that fails gives up its lease.
            6..10 if self.typo.is_none() || self.plan.loses_leases => {
                // A failback may be about to choose the node that goes.
                self.is_disturbed =
                    was_disturbed || self.plan.settings.failback != Failback::Never && master != 0;
                self.restart(choice, node, hosts, bus);
            }
            10 | 13 => {
                let service = bus.draw.pick(&SERVICES);
                let defect = Defect::draw(service, &mut bus.draw);
                let everywhere = bus.draw.one_in(3);
                for host in hosts.iter_mut().filter(|it| everywhere || it.index == node) {
                    host.set_defect(service, Some(defect), bus);
                    self.repair_in(lasting, Repair::Defect(host.index, service), bus);
                }
            }
            11 => {
                hosts[master].steps.resources.is_busy = true;
                if bus.draw.one_in(2) {
                    transfer(&mut hosts[master], follower, bus);
                } else {
                    set_sick(&mut hosts[master], true, bus);
                    self.repair_in(lasting * 2, Repair::Sick(master), bus);
                }
                self.repair_in(lasting, Repair::Busy(master), bus);
            }
            12 if self.typo.is_none() => {
                self.typo = Some((master, bus.draw.one_in(2)));
                edit(&mut hosts[master], vec![script("attach", TYPO)], bus);
                self.repair_in(self.plan.stop_takes + TURN, Repair::Busy(master), bus);
            }
            14 => {
                bus.count("a stray unit");
                hosts[follower].steps.set_by_hand(Resource::Unit, true);
                self.stray = Some((follower, bus.now));
            }
            15 => {
                let Host { daemon, daemon_files, .. } = &mut hosts[master];
                daemon.iter_mut().for_each(|it| it.toggle_maintenance(daemon_files, bus));
                self.repair_in(TURN, Repair::StopByHand, bus);
                self.repair_in(TURN * 3 + lasting, Repair::Maintenance, bus);
            }
            _ => {}
        }
    }

    /// The disk cannot be released on the master, or on whichever node has it. Then the master
    /// has to stop: its runner is killed, or its followers exit.
    fn fail_stops(&mut self, master: usize, hosts: &mut [Host], bus: &mut Bus) {
        bus.count("a stop that fails by itself");
        (self.is_disturbed, self.last_fault) = (true, bus.now);
        let is_everywhere = bus.draw.one_in(2);
        let lasting = bus.draw.between(TURN, seconds(60));
        for node in (0..NODES).filter(|node| is_everywhere || *node == master) {
            hosts[node].steps.resources.is_busy = true;
            self.repair_in(lasting, Repair::Busy(node), bus);
        }
        if self.plan.loses_leases && bus.draw.one_in(2) {
            return hosts[master].kill(Process::Runner, bus);
        }
        for follower in hosts.iter_mut().filter(|it| it.index != master) {
            follower.shut_down(&stop_order(bus), Afterwards::Reboot);
        }
    }

    fn restart(&mut self, choice: u64, node: usize, hosts: &mut [Host], bus: &mut Bus) {
        let order = stop_order(bus);
        match choice {
            6 => hosts[node].shut_down(&[Process::Runner], Afterwards::Restart),
            7 => hosts[node].shut_down(&order, Afterwards::Restart),
            8 => {
                bus.count("a reboot");
                hosts[node].shut_down(&order, Afterwards::Reboot);
            }
            _ => {
                bus.count("a stop of all machines");
                self.is_disturbed = true;
                for node in 0..NODES {
                    let pause = bus.draw.skewed(Duration::ZERO, seconds(20));
                    self.repair_in(pause, Repair::ShutDown(node), bus);
                }
                self.repair_in(seconds(21), Repair::StartAll, bus);
            }
        }
    }

    /// Something that may cost a lease, or a record.
    fn strike(&mut self, host: &mut Host, bus: &mut Bus) {
        let choice = bus.draw.below(10);
        let lasting = bus.draw.between(seconds(1), seconds(25));
        bus.trace(host.index, format_args!("fault {choice}"));
        (self.is_disturbed, self.last_fault, self.stopped_by_hand) = (true, bus.now, None);
        self.stray.take_if(|(node, _)| *node == host.index && !host.steps.holds(Resource::Unit));
        match choice {
            0 => host.kill(Process::Daemon, bus),
            1 => host.kill(Process::Runner, bus),
            2 => host.kill_all(bus),
            3 => {
                bus.count("a lost record");
                host.kill_all(bus);
                host.runner_files.record =
                    bus.draw.pick(&[FoundRecord::Missing, FoundRecord::Damaged]);
            }
            4 => {
                host.stays_off = true;
                host.cut_power(bus);
                self.repair_in(lasting * 2, Repair::Power(host.index), bus);
            }
            5 => {
                host.is_isolated = true;
                self.repair_in(lasting, Repair::Network(host.index), bus);
            }
            6 => {
                host.steps.resources.is_busy = true;
                self.repair_in(lasting * 2, Repair::Busy(host.index), bus);
            }
            7 => {
                host.runner_files.is_read_only = true;
                self.repair_in(lasting * 2, Repair::Disk(host.index), bus);
            }
            8 => host.daemon_files.does_fence_fail = true,
            _ => host.shut_down(&stop_order(bus), Afterwards::Restart),
        }
    }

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
            Repair::Power(node) if hosts[node].is_off() => hosts[node].boot(Duration::ZERO, bus),
            Repair::Power(node) => hosts[node].stays_off = false,
            Repair::StopByHand => self.stop_by_hand(hosts),
            Repair::Maintenance => return self.end_maintenance(hosts, bus),
            Repair::ShutDown(node) => hosts[node].shut_down(&stop_order(bus), Afterwards::StayOff),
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

    fn stop_by_hand(&mut self, hosts: &mut [Host]) {
        let is_paused = |host: &&mut Host| {
            host.steps.serves(Resource::Unit)
                && host.steps.serves(Resource::Command)
                && host.runner.iter().any(|it| it.machine.situation().maintenance.is_some())
        };
        if let Some(host) = hosts.iter_mut().find(is_paused) {
            host.steps.set_by_hand(Resource::Unit, false);
            self.stopped_by_hand = Some(host.index).filter(|_| !self.plan.loses_leases);
        }
    }

    /// Asks until a master reports that maintenance is over.
    fn end_maintenance(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        self.stopped_by_hand = None;
        // During maintenance, only a transfer replaces a lost master.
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

    /// Does what `quorate status` asks for, and nothing else: tries what was repaired, corrects a
    /// `stop` that has failed, and confirms nodes that are switched off or were cleaned up by hand.
    fn follow_advice(&mut self, hosts: &mut [Host], bus: &mut Bus) {
        if self.repairs.is_empty() {
            transfer_to_failed_node(hosts, bus);
        }
        if let Some((node, replaces)) =
            self.typo.filter(|it| hosts[it.0].steps.resources.has_seen_typo)
        {
            bus.count("a correction");
            let unrelated = vec![script("mount", "umount"), script("export", "unexport")];
            let run = if replaces { unrelated } else { vec![script("attach", "detach")] };
            edit(&mut hosts[node], run, bus);
            (self.typo, self.last_fault, self.is_disturbed) = (None, bus.now, true);
            hosts[node].steps.resources.has_seen_typo = false;
        }
        let mut confirmed = Vec::new();
        for host in hosts.iter_mut().filter(|it| is_beyond_correction(it)) {
            host.steps.set_by_hand(Resource::Disk, false);
            confirmed.push(configs::name(host.index));
        }
        let off: Vec<_> =
            hosts.iter().filter(|it| it.is_off()).map(|it| configs::name(it.index)).collect();
        for Host { daemon, daemon_files, .. } in hosts {
            let Some(master) = daemon.as_mut().filter(|it| it.has_lease()) else { continue };
            let mut nodes = confirmed.clone();
            if daemon_files.does_fence_fail && !off.is_empty() {
                let unfenced = master.record().unfenced(&HolderReports::of(&master.status(bus)));
                nodes.extend(off.iter().filter(|it| unfenced.contains(*it)).cloned());
            }
            nodes.iter().take(1).for_each(|node| master.confirm(node, daemon_files, bus));
        }
    }
}

/// A node stays marked until the service has worked there. The operator waits until all services
/// run, so that this transfer never ends an outage.
fn transfer_to_failed_node(hosts: &mut [Host], bus: &mut Bus) {
    let has_failed = |host: &Host| {
        let report = host.daemon.as_ref().and_then(Daemon::report);
        report.is_some_and(|it| it.services.values().any(|it| it.last_failure.is_some()))
    };
    let Some(failed) = hosts.iter().position(has_failed) else { return };
    if let Some(master) = hosts.iter_mut().find(|it| serves_all(it) && !has_failed(it)) {
        bus.count("a transfer to a repaired node");
        transfer(master, failed, bus);
    }
}

/// Whether a `stop` with a typo fails on `host`, and its file has no step for the same disk.
fn is_beyond_correction(host: &Host) -> bool {
    let FoundRecord::Intact(record) = &host.runner_files.record else { return false };
    let has_typo = record.steps.iter().any(|it| it.step == script("attach", TYPO));
    let report = host.daemon.as_ref().and_then(Daemon::report);
    has_typo
        && report.is_some_and(|it| it.services.values().any(|it| it.has_failed_stop))
        && host.runner_files.services["disk"].run.len() > 1
}

/// systemd stops the runner first, and other inits the daemon.
fn stop_order(bus: &mut Bus) -> [Process; 2] {
    bus.draw.pick(&[[Process::Runner, Process::Daemon], [Process::Daemon, Process::Runner]])
}

pub(super) fn set_sick(host: &mut Host, is_sick: bool, bus: &mut Bus) {
    host.daemon_files.is_sick = is_sick;
    host.daemon.iter_mut().for_each(|it| it.report_fitness(&mut host.daemon_files, bus));
}

pub(super) fn transfer(master: &mut Host, to: usize, bus: &mut Bus) {
    bus.count("a transfer");
    let request = ClientRequest::Transfer { to: Some(configs::name(to)) };
    master.daemon.iter_mut().for_each(|it| it.ask(request.clone(), &mut master.daemon_files, bus));
}

/// Gives the service `disk` these steps, and reloads.
fn edit(host: &mut Host, run: Vec<Step>, bus: &Bus) {
    bus.trace(host.index, format_args!("edit: {}", run[0]));
    let disk = host.runner_files.services.get_mut("disk").unwrap();
    *disk = Definition { addresses: disk.addresses.clone(), ..definition(run) };
    host.runner.iter_mut().for_each(|it| it.handle(RunnerInput::Reload, bus));
}
