//! What happens to an unattended cluster. Faults begin and end by themselves.
//!
//! The schedule has its own generator, and no draw depends on the cluster. So a seed gives every
//! version of quorate the same faults at the same times, and their harm can be compared.

use core::ops::Range;
use core::time::Duration;

use super::daemon::Daemon;
use super::defects::{Defect, Workload};
use super::host::{Afterwards, Host, Process};
use super::plan::Plan;
use super::steps::Resource;
use super::world::{Bus, millis, seconds};
use crate::runner::effects::Input as RunnerInput;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::random::Draw;

const SHORT_RUN: Duration = seconds(500);
/// Long enough for two of the tries that interrupt working services.
const LONG_RUN: Duration = seconds(2400);
const JOB_GRACE: Duration = seconds(60);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Defect(Workload, Defect),
    OutdatedFile,
    FailingBackup,
    StalledReplica,
}

#[derive(Debug)]
struct Episode {
    fault: Fault,
    nodes: Vec<usize>,
    span: Range<TrueTime>,
}

/// One machine restarts or reboots, as after an automatic upgrade.
struct Restart {
    at: TrueTime,
    node: usize,
    then: Afterwards,
    /// Whether the defects that the machine has at that time are gone afterwards, as a stale mount is.
    repairs: bool,
    has_begun: bool,
}

pub(super) struct Schedule {
    pub(super) end: TrueTime,
    plan: Plan,
    episodes: Vec<Episode>,
    restart: Option<Restart>,
    has_jobs: bool,
    draw: Draw,
}

impl Schedule {
    pub(super) fn new(plan: Plan, mut draw: Draw) -> Self {
        let length = if draw.one_in(8) { LONG_RUN } else { SHORT_RUN };
        let mut faults = Vec::new();
        for _ in 0..=draw.below(5) {
            // The oracle could not tell which of the two services a defect of the disk stops.
            let workload =
                if plan.web_needs_disk { Workload::Web } else { draw.pick(plan.workloads) };
            faults.push(Fault::Defect(workload, Defect::draw(workload, &mut draw)));
        }
        let others = [
            (Fault::OutdatedFile, plan.workloads != [Workload::Program]),
            (Fault::FailingBackup, plan.has_backup),
            (Fault::StalledReplica, plan.has_position),
        ];
        for (fault, is_possible) in others {
            if is_possible && draw.percent(40) {
                faults.push(fault);
            }
        }
        let mut restart = None;
        // A daemon that exits beside a `stop` that fails gives up its lease.
        if draw.one_in(3) && !faults.iter().any(Fault::is_failing_stop) {
            let at = TrueTime::default().after(draw.between(seconds(60), length));
            let then = draw.pick(&[Afterwards::Restart, Afterwards::Reboot]);
            let node = draw.index(plan.machines);
            restart = Some(Restart { at, node, then, repairs: draw.percent(60), has_begun: false });
        }
        let episodes = faults.into_iter().map(|it| Episode::draw(it, &plan, length, &mut draw));
        Self {
            end: TrueTime::default().after(length),
            episodes: episodes.collect(),
            plan,
            restart,
            has_jobs: draw.one_in(3),
            draw,
        }
    }

    /// Returns the time of the next turn.
    pub(super) fn take_turn(&mut self, hosts: &mut [Host], bus: &mut Bus) -> TrueTime {
        let machines = &mut hosts[..self.plan.machines];
        for host in &mut *machines {
            self.apply_faults(host, bus);
        }
        replicate(machines);
        self.advance_restart(machines, bus);
        if self.draw.one_in(60)
            && let Some(runner) = &mut machines[self.draw.index(machines.len())].runner
        {
            runner.handle(RunnerInput::Reload, bus);
        }
        if self.has_jobs && self.draw.one_in(20) {
            let takes = self.draw.between(seconds(1), seconds(50));
            let daemons = machines.iter_mut().filter_map(|it| it.daemon.as_mut());
            for master in daemons.filter(|it| it.serving_term().is_some()) {
                master.run_job(takes, JOB_GRACE, bus);
            }
        }
        bus.now.after(self.draw.between(millis(50), seconds(2)))
    }

    fn advance_restart(&mut self, machines: &mut [Host], bus: &mut Bus) {
        let Some(restart) = self.restart.as_mut().filter(|it| it.at <= bus.now) else { return };
        let host = &mut machines[restart.node];
        if !restart.has_begun {
            restart.has_begun = true;
            host.shut_down(&[Process::Runner, Process::Daemon], restart.then);
            return;
        }
        if host.is_shutting_down() {
            return;
        }

        if restart.repairs {
            for episode in &mut self.episodes {
                if matches!(episode.fault, Fault::Defect(..)) && episode.span.start <= restart.at {
                    episode.nodes.retain(|node| *node != restart.node);
                }
            }
        }
        self.restart = None;
    }

    fn apply_faults(&self, host: &mut Host, bus: &mut Bus) {
        let present = self.episodes.iter().filter(|it| it.span.contains(&bus.now));
        let faults: Vec<_> =
            present.filter(|it| it.nodes.contains(&host.index)).map(|it| it.fault).collect();
        for &workload in self.plan.workloads {
            let defects = faults.iter().filter_map(|it| it.defect_of(workload));
            let defect = defects.max_by_key(|it| *it == Defect::Stop);
            if host.defect(workload) != defect {
                host.set_defect(workload, defect, bus);
                host.changed_at = bus.now;
            }
        }
        let backup_fails = &mut host.steps.resources.fails_to_start[Resource::Replica as usize];
        let switches = [
            (Fault::OutdatedFile, &mut host.daemon_files.is_outdated),
            (Fault::StalledReplica, &mut host.is_replica_stalled),
            (Fault::FailingBackup, backup_fails),
        ];
        for (fault, is_on) in switches {
            if *is_on != faults.contains(&fault) {
                *is_on = !*is_on;
                bus.trace(host.index, format_args!("fault {fault:?}: {is_on}"));
                host.changed_at = bus.now;
            }
        }
        if host.changed_at != bus.now {
            return;
        }
        if faults.contains(&Fault::FailingBackup) {
            host.steps.set_by_hand(Resource::Replica, false);
        }
        if let Some(daemon) = &mut host.daemon {
            daemon.report_fitness(&mut host.daemon_files, bus);
        }
    }
}

impl Fault {
    fn defect_of(self, workload: Workload) -> Option<Defect> {
        match self {
            Self::Defect(of, defect) if of == workload => Some(defect),
            _ => None,
        }
    }

    fn is_failing_stop(&self) -> bool {
        matches!(self, Self::Defect(_, Defect::Stop))
    }
}

impl Episode {
    /// Some faults are there from the start, as after a power cut.
    fn draw(fault: Fault, plan: &Plan, run: Duration, draw: &mut Draw) -> Self {
        let mut nodes = draw.shuffled(plan.machines);
        nodes.truncate(draw.pick(&[1, 1, 2, plan.machines]));
        let mut start = TrueTime::default();
        if !draw.one_in(6) {
            start = start.after(draw.between(seconds(20), run * 3 / 5));
        }
        let mut longest = draw.pick(&[seconds(20), seconds(90), run / 2, run * 4]);
        if fault.is_failing_stop() {
            longest = run * 4;
        }
        let end = start.after(draw.between(longest / 4, longest));
        Self { fault, nodes, span: start..end }
    }
}

/// The master writes while it has the disk, and each replica that is not stalled gets its data.
fn replicate(machines: &mut [Host]) {
    let is_master = |host: &&Host| host.daemon.as_ref().and_then(Daemon::serving_term).is_some();
    let Some(master) = machines.iter().find(is_master) else { return };
    let Some(written) = master.daemon_files.position else { return };
    let position = written + u64::from(master.runs(Workload::Disk));
    let master = master.index;
    for host in machines.iter_mut().filter(|it| it.index == master || !it.is_replica_stalled) {
        host.daemon_files.position = Some(position);
    }
}
