//! The fault schedule of an unattended run, in which faults begin and end without an operator.
//!
//! The schedule has its own random generator, and no draw depends on the state of the cluster. A
//! seed therefore gives every version of quorate the same faults at the same times, so the outages
//! of two versions can be compared.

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
/// The length of a long run. It leaves the cluster time to try a failing service on another node
/// twice. Those tries are minutes apart, because each one interrupts the working services.
const LONG_RUN: Duration = seconds(2400);
/// How long a running job may take to finish when its master wants to stop.
const JOB_GRACE: Duration = seconds(60);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Defect(Workload, Defect),
    /// The node's service file differs from the one that the cluster expects.
    OutdatedFile,
    /// The `backup` step fails to start.
    FailingBackup,
    /// The node's replica receives no data from the master.
    StalledReplica,
}

/// A fault that affects some nodes for a period of time.
#[derive(Debug)]
struct Episode {
    fault: Fault,
    nodes: Vec<usize>,
    span: Range<TrueTime>,
}

/// A scheduled restart or reboot of one machine, such as after an automatic upgrade.
struct Restart {
    at: TrueTime,
    node: usize,
    /// Whether only the processes restart, or the whole machine reboots.
    then: Afterwards,
    /// Whether the restart clears the machine's current defects, as it would clear a stale mount.
    repairs: bool,
    /// Whether the machine has been ordered to shut down.
    has_begun: bool,
}

/// All faults of one run. They are drawn before the run begins, and `take_turn` applies them.
pub(super) struct Schedule {
    /// The time at which the run ends.
    pub(super) end: TrueTime,
    plan: Plan,
    episodes: Vec<Episode>,
    /// The restart that is still to come or in progress, if any.
    restart: Option<Restart>,
    /// Whether jobs are occasionally started on the master.
    has_jobs: bool,
    draw: Draw,
}

impl Schedule {
    pub(super) fn new(plan: Plan, mut draw: Draw) -> Self {
        let length = if draw.one_in(8) { LONG_RUN } else { SHORT_RUN };

        // Draw one to five defects of workloads.
        let mut faults = Vec::new();
        for _ in 0..=draw.below(5) {
            // If `web` depends on the disk, give defects only to `web`. A defect of the disk would
            // break both services, and the availability check could not tell which one is at fault.
            let workload =
                if plan.web_needs_disk { Workload::Web } else { draw.pick(plan.workloads) };
            faults.push(Fault::Defect(workload, Defect::draw(workload, &mut draw)));
        }

        // Add each other fault in 40 % of the runs whose plan makes that fault possible.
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
        // Do not combine a restart with a failing `stop`. A daemon that exits while a `stop` is
        // failing gives up its lease, and unattended runs must not lose leases.
        if draw.one_in(3) && !faults.iter().any(Fault::is_failing_stop) {
            let at = TrueTime::default().after(draw.between(seconds(60), length));
            let then = draw.pick(&[Afterwards::Restart, Afterwards::Reboot]);
            let node = draw.index(plan.machines);
            restart = Some(Restart { at, node, then, repairs: draw.percent(60), has_begun: false });
        }

        let episodes: Vec<Episode> = faults
            .into_iter()
            .map(|fault| Episode::draw(fault, &plan, length, &mut draw))
            .collect();

        Self {
            end: TrueTime::default().after(length),
            episodes,
            plan,
            restart,
            has_jobs: draw.one_in(3),
            draw,
        }
    }

    /// Returns the schedule of a long run with only these defects, each on the node with the given
    /// index. They begin once the services have started, and never end.
    pub(super) fn lasting(plan: Plan, defects: &[(usize, Workload, Defect)]) -> Self {
        let end = TrueTime::default().after(LONG_RUN);
        let span = TrueTime::default().after(seconds(200))..end.after(LONG_RUN);
        let episode = |&(node, workload, defect): &(usize, Workload, Defect)| Episode {
            fault: Fault::Defect(workload, defect),
            nodes: vec![node],
            span: span.clone(),
        };

        let episodes = defects.iter().map(episode).collect();
        Self { end, plan, episodes, restart: None, has_jobs: false, draw: Draw::new(1) }
    }

    /// Applies the current faults, and occasionally reloads a runner or starts a job. Returns the
    /// time of the next turn.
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

    /// Begins the scheduled restart when it is due. After the machine has shut down, clears the
    /// defects that the restart repairs.
    fn advance_restart(&mut self, machines: &mut [Host], bus: &mut Bus) {
        let Some(restart) = &mut self.restart else { return };
        if bus.now < restart.at {
            return;
        }

        // This function is called repeatedly. The first call orders the shutdown, and later calls
        // wait until it is complete.
        let host = &mut machines[restart.node];
        if !restart.has_begun {
            restart.has_begun = true;
            host.shut_down(&[Process::Runner, Process::Daemon], restart.then);
            return;
        }
        if host.is_shutting_down() {
            return;
        }

        // Only the defects that had begun by the time of the restart are repaired.
        if restart.repairs {
            for episode in &mut self.episodes {
                if matches!(episode.fault, Fault::Defect(..)) && episode.span.start <= restart.at {
                    episode.nodes.retain(|node| *node != restart.node);
                }
            }
        }
        self.restart = None;
    }

    /// Switches the faults on `host` on or off, to match the episodes that are active.
    fn apply_faults(&self, host: &mut Host, bus: &mut Bus) {
        let faults: Vec<Fault> = self
            .episodes
            .iter()
            .filter(|episode| episode.span.contains(&bus.now))
            .filter(|episode| episode.nodes.contains(&host.index))
            .map(|episode| episode.fault)
            .collect();

        // A workload has one defect at a time. A failing `stop` takes precedence.
        for &workload in self.plan.workloads {
            let defects = faults.iter().filter_map(|it| it.defect_of(workload));
            let defect = defects.max_by_key(|it| *it == Defect::Stop);
            if host.defect(workload) != defect {
                host.set_defect(workload, defect, bus);
                host.changed_at = bus.now;
            }
        }

        // Each of the three remaining faults is simulated by a flag on the host. Set the flag while
        // the fault is active, and clear it otherwise.
        let backup_fails = &mut host.steps.resources.fails_to_start[Resource::Replica as usize];
        let switches = [
            (Fault::OutdatedFile, &mut host.daemon_files.is_outdated),
            (Fault::StalledReplica, &mut host.is_replica_stalled),
            (Fault::FailingBackup, backup_fails),
        ];
        for (fault, is_on) in switches {
            let is_active = faults.contains(&fault);
            if *is_on != is_active {
                *is_on = is_active;
                bus.trace(host.index, format_args!("fault {fault:?}: {is_on}"));
                host.changed_at = bus.now;
            }
        }

        // The rest is needed only if a fault has just begun or ended.
        if host.changed_at != bus.now {
            return;
        }
        // `fails_to_start` affects only future starts, so also take down a `backup` step that is
        // already running.
        if faults.contains(&Fault::FailingBackup) {
            host.steps.set_by_hand(Resource::Replica, false);
        }
        if let Some(daemon) = &mut host.daemon {
            daemon.report_fitness(&mut host.daemon_files, bus);
        }
    }
}

impl Fault {
    /// Returns the defect if this fault is a defect of `workload`.
    fn defect_of(self, workload: Workload) -> Option<Defect> {
        match self {
            Self::Defect(affected, defect) if affected == workload => Some(defect),
            _ => None,
        }
    }

    fn is_failing_stop(&self) -> bool {
        matches!(self, Self::Defect(_, Defect::Stop))
    }
}

impl Episode {
    /// Draws the nodes and the period for `fault`, in a run of length `run`.
    fn draw(fault: Fault, plan: &Plan, run: Duration, draw: &mut Draw) -> Self {
        // The fault hits one node in half of the cases, and otherwise two nodes or all of them.
        let mut nodes = draw.shuffled(plan.machines);
        nodes.truncate(draw.pick(&[1, 1, 2, plan.machines]));

        // One fault in six is present from the start, as after a power cut.
        let mut start = TrueTime::default();
        if !draw.one_in(6) {
            start = start.after(draw.between(seconds(20), run * 3 / 5));
        }

        // The fault lasts between `longest / 4` and `longest`. So if `longest` is four times the
        // length of the run, the fault never ends. That is always chosen for a failing `stop`.
        let mut longest = draw.pick(&[seconds(20), seconds(90), run / 2, run * 4]);
        if fault.is_failing_stop() {
            longest = run * 4;
        }
        let end = start.after(draw.between(longest / 4, longest));
        Self { fault, nodes, span: start..end }
    }
}

/// Advances the master's data position if its disk is working, and copies that position to every
/// replica that is not stalled.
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
