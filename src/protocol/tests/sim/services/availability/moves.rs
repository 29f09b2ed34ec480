//! Which moves may interrupt a workload. A move is judged when the next master acts, by what had
//! happened when the handover began.

use core::time::Duration;

use super::history::History;
use super::{REACTION, TRY_AFTER, harmful_wait};
use crate::membership::Failback;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::services::daemon::{Daemon, SAMPLE_INTERVAL};
use crate::tests::sim::services::defects::{Defect, Workload};
use crate::tests::sim::services::host::Host;
use crate::tests::sim::services::steps::Resource;
use crate::tests::sim::services::world::{Bus, NODES, seconds};

/// The first of the doubling pauses after a handover that a failing `stop` has called off.
const CALL_OFF_PAUSE: Duration = seconds(60);

#[derive(Default)]
pub(super) struct Moves {
    /// When the handover before the present one began.
    last_move: TrueTime,
    handover: Option<Handover>,
    /// How many handovers in a row a failing `stop` has called off.
    call_offs: u32,
    /// For each node: its failbacks since any fault began or ended, and when the last one was.
    failbacks: [(u32, TrueTime); NODES],
    /// For each node: when its last term began, if that was a failback in spite of a failure there.
    excused_failbacks: [Option<TrueTime>; NODES],
}

/// The state at the beginning of a handover.
struct Handover {
    history: History,
    last_move: TrueTime,
    positions: Vec<Option<u64>>,
    has_given_up: Vec<bool>,
    /// The workloads that were failing on the master, or had been a moment earlier.
    down: Vec<Workload>,
    /// Whether the disk was in a slow start that would have succeeded.
    interrupts_start: bool,
    has_job: bool,
}

impl Moves {
    pub(super) fn check(
        &mut self,
        history: &History,
        hosts: &[Host],
        bus: &mut Bus,
    ) -> Result<(), &'static str> {
        if self.last_move != history.last_move {
            self.handover = Some(Handover::new(history, hosts, self.last_move));
            self.last_move = history.last_move;
        }
        if !history.is_serving {
            return Ok(());
        }
        let Some(handover) = self.handover.take() else { return Ok(()) };
        let before = &handover.history;
        // The fence of a master that cannot stop is an effect of the move, and no excuse for it.
        let met_restart = history.last_restart > before.now && !hosts[before.master].cannot_stop();
        if met_restart || !before.is_steady() {
            return Ok(());
        }
        let target = &hosts[history.master];
        if target.index == before.master {
            return self.check_call_off(&handover, hosts);
        }
        self.call_offs = 0;
        let excused_failback = self.excused_failbacks[target.index].take();
        if handover.has_just_changed(target) {
            return Ok(());
        }
        handover.check_data(target, hosts)?;
        if handover.down.is_empty() {
            handover.check_failback(target)?;
            self.check_excused_failback(before, target, excused_failback)?;
            return self.check_failback_pause(before, target, hosts);
        }
        let mut rivals = hosts.iter().filter(|it| it.index != before.master);
        let has_better_rival = rivals.any(|it| handover.looks_better(it));
        handover.check_repair(target, has_better_rival, bus)
    }

    fn check_call_off(&mut self, handover: &Handover, hosts: &[Host]) -> Result<(), &'static str> {
        let history = &handover.history;
        if !hosts[history.master].cannot_stop() {
            if hosts.iter().any(|it| handover.has_just_changed(it)) {
                return Ok(());
            }
            return Err("a handover is called off although nothing has changed");
        }
        self.call_offs += 1;
        let Some(doublings) = self.call_offs.checked_sub(2) else { return Ok(()) };
        if handover.down.is_empty() {
            return Err("a failback repeats a stop that has failed");
        }
        if history.now.since(handover.last_move) < CALL_OFF_PAUSE * 2_u32.pow(doublings.min(8)) {
            return Err("a stop that has failed is repeated too soon");
        }
        Ok(())
    }

    /// A node gets one failback after a failure that may have been shared. `last` is that failback,
    /// if the node has had no other term since.
    fn check_excused_failback(
        &mut self,
        history: &History,
        target: &Host,
        last: Option<TrueTime>,
    ) -> Result<(), &'static str> {
        let mut services = history.workloads().filter(|it| it.is_service());
        if !services.any(|it| history.of(it).failures[target.index] > 1) {
            return Ok(());
        }
        if last.is_some_and(|at| history.last_restart.max(target.changed_at) < at) {
            return Err("a failback that has failed is repeated");
        }
        self.excused_failbacks[target.index] = Some(history.now);
        Ok(())
    }

    /// Nothing is known against a node whose `health` fails only under traffic. So failbacks to it
    /// may go on, but their delay doubles.
    fn check_failback_pause(
        &mut self,
        history: &History,
        target: &Host,
        hosts: &[Host],
    ) -> Result<(), &'static str> {
        let Failback::After(delay) = history.plan.settings.failback else { return Ok(()) };
        let (mut count, last) = self.failbacks[target.index];
        if history.last_restart > last || hosts.iter().any(|it| it.changed_at > last) {
            count = 0;
        }
        self.failbacks[target.index] = (count + 1, history.now);
        if count > 0 && history.now.since(last) < delay * 2_u32.pow(count.min(8)) {
            return Err("a failback that has not helped is repeated too soon");
        }
        Ok(())
    }
}

impl Handover {
    fn new(history: &History, hosts: &[Host], last_move: TrueTime) -> Self {
        let master = &hosts[history.master];
        // A service that only waits for another one is no reason to leave a sound master.
        let is_sound = master.changed_at < history.term_began
            && history.workloads().all(|it| master.defect(it).is_none());
        let is_down = |workload: &Workload| {
            let failed_at = history.of(*workload).failed_at[master.index];
            failed_at.is_some_and(|at| history.now.since(at) < REACTION)
                && !(is_sound && history.plan.web_needs_disk)
        };
        let start_left = master.steps.start_end(Resource::Disk).map(|end| end.since(history.now));
        Self {
            history: *history,
            last_move,
            positions: hosts.iter().map(|it| it.daemon_files.position).collect(),
            has_given_up: hosts.iter().map(Host::has_given_up).collect(),
            down: history.workloads().filter(is_down).collect(),
            interrupts_start: master.defect(Workload::Disk).is_none()
                && history.now.since(master.changed_at) > REACTION
                && start_left.is_some_and(|left| left + REACTION < history.plan.start_takes),
            has_job: master.daemon.as_ref().is_some_and(Daemon::has_job),
        }
    }

    /// Whether a fault has begun or ended on `host` too late for the master's choice.
    fn has_just_changed(&self, host: &Host) -> bool {
        self.history.now.since(host.changed_at) <= self.history.reaction()
    }

    /// Whether `workload` kept failing when `host` last ran it.
    fn is_known_to_fail(&self, workload: Workload, host: &Host) -> bool {
        match workload {
            Workload::Program => self.has_given_up[host.index],
            Workload::Disk | Workload::Web => {
                let seen = self.history.of(workload);
                seen.failures[host.index] > 1 && !seen.may_be_shared[host.index]
            }
        }
    }

    fn working(&self) -> impl Iterator<Item = Workload> {
        self.history.workloads().filter(|it| !self.down.contains(it))
    }

    fn check_data(&self, target: &Host, hosts: &[Host]) -> Result<(), &'static str> {
        let history = &self.history;
        let is_newer = |node: usize| self.positions[node] > self.positions[target.index];
        if history.plan.settings.customs.max_lag.is_some() && is_newer(history.master) {
            return Err("mastership moves to a node beyond the lag limit");
        }
        let is_sound = |host: &&Host| {
            host.index != history.master
                && !self.has_just_changed(host)
                && history.workloads().all(|it| host.defect(it).is_none())
                && history.workloads().all(|it| history.of(it).failed_at[host.index].is_none())
        };
        if hosts.iter().filter(is_sound).any(|it| is_newer(it.index)) {
            return Err("mastership moves to older data than a sound node has");
        }
        Ok(())
    }

    fn check_failback(&self, target: &Host) -> Result<(), &'static str> {
        let History { plan, master, .. } = self.history;
        let is_preferred = if plan.has_position {
            let rank = |node: usize| (self.positions[node], configs::priority(node));
            // The first writes of a master show only in its next sample.
            let has_just_begun_to_write =
                self.history.now.since(self.history.last_without_disk) <= SAMPLE_INTERVAL;
            rank(target.index) > rank(master)
                || (has_just_begun_to_write
                    && configs::priority(target.index) > configs::priority(master))
        } else {
            target.index < master
        };
        if plan.settings.failback == Failback::Never || !is_preferred {
            return Err("mastership moves although everything works");
        }
        if self.working().any(|it| is_ruled_out(it, target) || self.is_known_to_fail(it, target)) {
            return Err("a failback goes to a node that is known to fail");
        }
        if target.daemon_files.is_outdated
            || target.steps.resources.fails_to_start[Resource::Replica as usize]
        {
            return Err("a failback goes to a node with an outdated file or failing backup steps");
        }
        if self.has_job || self.interrupts_start {
            return Err("a failback interrupts a job or a start");
        }
        Ok(())
    }

    fn check_repair(
        &self,
        target: &Host,
        has_better_rival: bool,
        bus: &mut Bus,
    ) -> Result<(), &'static str> {
        if self.check_failback(target).is_ok() && self.looks_better(target) {
            return Ok(());
        }
        if self.working().any(|it| is_ruled_out(it, target)) {
            return Err("a service that works moves to a node on which its health fails");
        }
        // A service that has failed here need not start here again if a better node is known.
        let leaves_failure = self.down.contains(&Workload::Disk) && self.looks_better(target);
        if self.interrupts_start && !leaves_failure {
            return Err("a move interrupts a start that is within its time limit");
        }
        // One workload that justifies the move is enough.
        let verdicts =
            self.down.iter().map(|it| self.check_try(*it, target, has_better_rival, bus));
        verdicts.reduce(Result::or).expect("a workload is down")
    }

    fn looks_better(&self, target: &Host) -> bool {
        let looks_sound = |it| !is_ruled_out(it, target) && !self.is_known_to_fail(it, target);
        self.working().all(looks_sound) && self.down.iter().copied().any(looks_sound)
    }

    fn check_try(
        &self,
        workload: Workload,
        target: &Host,
        has_better_rival: bool,
        bus: &mut Bus,
    ) -> Result<(), &'static str> {
        let history = &self.history;
        let seen = history.of(workload);
        if is_ruled_out(workload, target) {
            return Err("mastership moves to a node whose health shows that it is no better");
        }
        if history.plan.only_alerts == Some(workload)
            && history.now.since(seen.unhealthy_at) > REACTION
        {
            return Err("mastership moves for a service that only alerts");
        }
        let has_working_service = self.working().any(Workload::is_service);
        if !has_working_service && !self.has_job {
            bus.count("a move that interrupts no service");
            return Ok(());
        }
        let looks_better = self.looks_better(target);
        let down_for = seen.longest_outage.map(|it| history.now.since(it.began));
        if has_working_service && !looks_better && down_for < Some(TRY_AFTER) {
            return Err("a doubtful node is tried too early");
        }
        let Some(outage) = seen.shortest_outage else { return Ok(()) };
        // A workload that has failed on the master afterwards, and works now, had a common cause.
        let has_broken = |it| {
            let failed_at = history.of(it).failed_at;
            self.is_known_to_fail(it, target)
                && failed_at[target.index] > Some(outage.began.after(REACTION))
                && failed_at[target.index] > failed_at[history.master]
        };
        let is_repaired = looks_better && Some(target.changed_at) > seen.failed_at[target.index];
        let was_reported = workload.is_service() || self.has_given_up[target.index];
        let was_tried = history.has_failed(workload, target.index, outage) && was_reported;
        if !(was_tried || self.working().any(has_broken)) || is_repaired {
            return Ok(());
        }
        bus.count("a second try beside a working service");
        let age = self.last_move.since(outage.began).saturating_sub(REACTION);
        // A move that is due for a rival interrupts the services anyway. It may go to this node,
        // which `check_rotation` forbids to pass over.
        let wait = if looks_better || has_better_rival { age } else { harmful_wait(age) };
        if history.now.since(self.last_move) + REACTION < wait {
            return Err(if has_working_service {
                "a workload that works is interrupted for another try too soon"
            } else {
                "a job is killed for another try too soon"
            });
        }
        Ok(())
    }
}

fn is_ruled_out(workload: Workload, host: &Host) -> bool {
    host.defect(workload) == Some(Defect::Health)
}
