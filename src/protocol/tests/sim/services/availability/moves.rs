//! Checks that every move of mastership is justified, because a move interrupts the workloads.
//!
//! A move is judged when the next master acts, using the state that was recorded when the handover
//! began. There are three cases:
//!
//! - A *call-off*: the old master keeps mastership although it has begun to stop.
//! - A *failback*: all workloads were working, and mastership goes to a preferred node.
//! - A *repair*: a workload was down, and mastership goes to a node that may be able to run it.
//!
//! `Moves::check` selects the case. A repair is judged by `Handover::check_repair`, which calls
//! `check_try` for each workload that was down. The first row that applies gives its result:
//!
//! | situation | the move is |
//! |---|---|
//! | the workload's `health` command fails on the target | wrong |
//! | the service only alerts, and its `health` command has not just failed | wrong |
//! | no service and no job is interrupted | allowed |
//! | a service is interrupted before `TRY_AFTER`, for a target that looks no better | wrong |
//! | the target has not failed in this outage, or has been repaired since | allowed |
//! | otherwise, it is a second try | allowed after a wait |
//!
//! These rules depend on when an outage ends. `Moves::check_rarity` does not: as long as no fault
//! changes, the repairs that interrupt a working service must become ever rarer.

use core::time::Duration;

use super::history::{History, Outage};
use super::{REACTION, TRY_AFTER, harmful_wait};
use crate::membership::Failback;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::services::daemon::{Daemon, SAMPLE_INTERVAL};
use crate::tests::sim::services::defects::{Defect, Workload};
use crate::tests::sim::services::host::Host;
use crate::tests::sim::services::steps::Resource;
use crate::tests::sim::services::world::{Bus, NODES, seconds};

/// The minimum pause after a handover that was cancelled because `stop` failed. The pause doubles
/// with each further cancelled handover.
const CALL_OFF_PAUSE: Duration = seconds(60);

/// The state that is needed to judge successive moves.
#[derive(Default)]
pub(super) struct Moves {
    /// When the most recent handover that this check has seen began.
    last_move: TrueTime,
    /// The handover that is in progress and has not been judged yet.
    handover: Option<Handover>,
    /// The number of consecutive handovers that were called off because `stop` failed.
    call_offs: u32,
    /// For each node: the recent failbacks to it.
    failbacks: [Failbacks; NODES],
    /// For each node: the time of the failback that last made it master, if a service had kept
    /// failing on it before. One such failback is tolerated, because the failures may have had a
    /// cause common to all nodes. `None` if the node last became master in another way.
    excused_failbacks: [Option<TrueTime>; NODES],
    /// For each node: the repairs that have interrupted a working service there.
    interruptions: [Option<Interruptions>; NODES],
}

/// The first and the last of a series of handovers, between which no fault has begun or ended.
#[derive(Clone, Copy)]
struct Interruptions {
    first: TrueTime,
    last: TrueTime,
}

/// The count of failbacks to one node. It is reset whenever a fault begins or ends on any machine.
#[derive(Clone, Copy, Default)]
struct Failbacks {
    count: u32,
    /// The time of the last failback.
    last: TrueTime,
}

/// The state at the beginning of a handover.
struct Handover {
    /// A copy of the history from the beginning of the handover. Its field `master` is therefore
    /// the old master, and its field `now` is the time at which the handover began.
    history: History,
    /// When the previous handover began.
    previous_move: TrueTime,
    /// For each node: the position of its data, or `None` if it has no `position` command. `None`
    /// compares as older than any position.
    positions: Vec<Option<u64>>,
    /// For each node: whether its hook or program has given up after repeated failures.
    has_given_up: Vec<bool>,
    /// The workloads that were failing on the master, or had been a moment earlier.
    down: Vec<Workload>,
    /// Whether the handover interrupts a slow start of the disk service that would have succeeded.
    interrupts_start: bool,
    /// Whether a job was running on the master.
    has_job: bool,
}

impl Moves {
    /// Takes a snapshot of the cluster when a handover begins. Once a master is serving again, uses
    /// that snapshot to check that the move was justified.
    pub(super) fn check(
        &mut self,
        history: &History,
        hosts: &[Host],
        bus: &mut Bus,
    ) -> Result<(), &'static str> {
        // A new value of `history.last_move` means that a handover has just begun.
        if self.last_move != history.last_move {
            self.handover = Some(Handover::new(history, hosts, self.last_move));
            self.last_move = history.last_move;
        }

        if !history.is_serving {
            return Ok(());
        }
        let Some(handover) = self.handover.take() else { return Ok(()) };

        let before = &handover.history;
        // If a machine restarted during the handover, the restart may be what caused it, so skip
        // the checks. Do not skip them if the old master cannot stop its services. In that case the
        // restart is a result of the handover: the new master has fenced the old one.
        let met_restart = history.last_restart > before.now && !hosts[before.master].cannot_stop();
        if met_restart || !before.is_steady() {
            return Ok(());
        }

        // The handover was cancelled: the old master is serving again.
        let target = &hosts[history.master];
        if target.index == before.master {
            return self.check_call_off(&handover, hosts);
        }

        self.call_offs = 0;
        let excused_failback = self.excused_failbacks[target.index].take();
        // If a fault has only just begun or ended on `target`, the old master could not know of it.
        // Its choice of successor is then not checked.
        if handover.has_just_changed(target) {
            return Ok(());
        }

        handover.check_data(target, hosts)?;

        // No workload was down, so the only valid reason for this move is a failback to a preferred
        // node.
        if handover.down.is_empty() {
            handover.check_failback(target)?;
            self.check_excused_failback(before, target, excused_failback)?;
            return self.check_failback_pause(before, target, hosts);
        }

        // A repair.
        self.check_rarity(&handover, hosts)?;
        let mut rivals = hosts.iter().filter(|rival| rival.index != before.master);
        let has_better_rival = rivals.any(|rival| handover.looks_better(rival));
        handover.check_repair(target, has_better_rival, bus)
    }

    /// Checks that the repairs that interrupt a working service on one node become ever rarer. Each
    /// pause must be at least half as long as the series has lasted before it.
    fn check_rarity(&mut self, handover: &Handover, hosts: &[Host]) -> Result<(), &'static str> {
        if !handover.working().any(Workload::is_service) {
            return Ok(());
        }

        let History { now, master, last_restart, .. } = handover.history;
        let last_change = hosts.iter().map(|it| it.changed_at).fold(last_restart, TrueTime::max);
        let series = self.interruptions[master].filter(|it| it.first > last_change);
        let Interruptions { first, last } =
            series.unwrap_or(Interruptions { first: now, last: now });
        self.interruptions[master] = Some(Interruptions { first, last: now });

        if now.since(last) + REACTION < last.since(first) / 2 {
            return Err("the tries that interrupt a working service do not become rarer");
        }
        Ok(())
    }

    /// Checks a handover that was cancelled, so that the old master kept mastership. The
    /// cancellation must have a cause, and a failed `stop` must not be retried too soon.
    fn check_call_off(&mut self, handover: &Handover, hosts: &[Host]) -> Result<(), &'static str> {
        let history = &handover.history;
        if !hosts[history.master].cannot_stop() {
            if hosts.iter().any(|it| handover.has_just_changed(it)) {
                return Ok(());
            }
            return Err("a handover is called off although nothing has changed");
        }

        self.call_offs += 1;
        // The handover was cancelled because a `stop` failed. That is always allowed once, so only
        // the second and later cancellations are checked. A failback must not be repeated at all.
        // Any other handover may be repeated after `CALL_OFF_PAUSE`, which doubles each time.
        let Some(doublings) = self.call_offs.checked_sub(2) else { return Ok(()) };
        if handover.down.is_empty() {
            return Err("a failback repeats a stop that has failed");
        }
        if history.now.since(handover.previous_move) < CALL_OFF_PAUSE * 2_u32.pow(doublings.min(8))
        {
            return Err("a stop that has failed is repeated too soon");
        }
        Ok(())
    }

    /// Checks that mastership fails back at most once to a node on which a service kept failing.
    /// One such failback is tolerated, because the failures may have had a cause common to all
    /// nodes.
    ///
    /// If `target` last became master through such a failback, `last` is the time of that failback.
    fn check_excused_failback(
        &mut self,
        history: &History,
        target: &Host,
        last: Option<TrueTime>,
    ) -> Result<(), &'static str> {
        let mut services = history.workloads().filter(|it| it.is_service());
        if !services.any(|it| history.of(it).keeps_failing_on(target.index)) {
            return Ok(());
        }

        // A service kept failing on `target`, and `last` is set if one failback to it has already
        // been tried. Another is allowed only if something has changed since: a machine has
        // restarted, or a fault on `target` has begun or ended.
        if last.is_some_and(|at| history.last_restart.max(target.changed_at) < at) {
            return Err("a failback that has failed is repeated");
        }
        self.excused_failbacks[target.index] = Some(history.now);
        Ok(())
    }

    /// Checks that the delay between repeated failbacks to one node doubles.
    ///
    /// If a node's `health` command fails only under traffic, the node looks healthy as a follower.
    /// Failbacks to it may therefore continue, but they must become rarer.
    fn check_failback_pause(
        &mut self,
        history: &History,
        target: &Host,
        hosts: &[Host],
    ) -> Result<(), &'static str> {
        let Failback::After(delay) = history.plan.settings.failback else { return Ok(()) };
        let Failbacks { mut count, last } = self.failbacks[target.index];
        // Count the failbacks from zero again if, since the last one, a machine has restarted or a
        // fault has begun or ended.
        if history.last_restart > last || hosts.iter().any(|it| it.changed_at > last) {
            count = 0;
        }

        self.failbacks[target.index] = Failbacks { count: count + 1, last: history.now };
        if count > 0 && history.now.since(last) < delay * 2_u32.pow(count.min(8)) {
            return Err("a failback that has not helped is repeated too soon");
        }
        Ok(())
    }
}

impl Handover {
    fn new(history: &History, hosts: &[Host], previous_move: TrueTime) -> Self {
        let master = &hosts[history.master];
        // A workload counts as down if it has failed on the master within the last `REACTION`.
        //
        // If `web` depends on the disk service, it always fails while that service is starting. So
        // in such runs, ignore the failures on a master that has no defect (`is_sound`).
        let is_sound = master.changed_at < history.term_began
            && history.workloads().all(|workload| master.defect(workload).is_none());
        let is_down = |workload: &Workload| {
            let failed_at = history.of(*workload).failed_at[master.index];
            failed_at.is_some_and(|at| history.now.since(at) < REACTION)
                && !(is_sound && history.plan.web_needs_disk)
        };

        // Determine whether this handover needlessly interrupts a start of the disk service. It
        // does if all of these apply:
        //
        // - The service has no defect, so the start would succeed.
        // - No fault has just begun or ended on the master.
        // - The start has run for longer than `REACTION`, so the master knows of it.
        let start_left = master.steps.start_end(Resource::Disk).map(|end| end.since(history.now));
        let interrupts_start = master.defect(Workload::Disk).is_none()
            && history.now.since(master.changed_at) > REACTION
            && start_left.is_some_and(|left| left + REACTION < history.plan.start_takes);

        Self {
            history: *history,
            previous_move,
            positions: hosts.iter().map(|host| host.daemon_files.position).collect(),
            has_given_up: hosts.iter().map(Host::has_given_up).collect(),
            down: history.workloads().filter(is_down).collect(),
            interrupts_start,
            has_job: master.daemon.as_ref().is_some_and(Daemon::has_job),
        }
    }

    /// Returns whether a fault began or ended on `host` too recently for the master to take it into
    /// account.
    fn has_just_changed(&self, host: &Host) -> bool {
        self.history.now.since(host.changed_at) <= self.history.reaction()
    }

    /// Returns whether `workload` kept failing when `host` last ran it. Failures do not count if
    /// their cause may have affected all nodes.
    fn is_known_to_fail(&self, workload: Workload, host: &Host) -> bool {
        match workload {
            Workload::Program => self.has_given_up[host.index],
            Workload::Disk | Workload::Web => {
                let seen = self.history.of(workload);
                seen.keeps_failing_on(host.index) && !seen.may_be_shared[host.index]
            }
        }
    }

    /// Returns the workloads that were working when the handover began.
    fn working(&self) -> impl Iterator<Item = Workload> {
        self.history.workloads().filter(|it| !self.down.contains(it))
    }

    /// Checks that the data of `target` is recent enough. No other follower may have newer data,
    /// unless that follower has a defect or has failed before. If the plan limits the lag, the old
    /// master must not have newer data either.
    fn check_data(&self, target: &Host, hosts: &[Host]) -> Result<(), &'static str> {
        let history = &self.history;
        let is_newer = |node: usize| self.positions[node] > self.positions[target.index];
        if history.plan.settings.customs.max_lag.is_some() && is_newer(history.master) {
            return Err("mastership moves to a node beyond the lag limit");
        }

        let is_sound = |host: &&Host| {
            host.index != history.master
                && !self.has_just_changed(host)
                && history.workloads().all(|workload| host.defect(workload).is_none())
                && history
                    .workloads()
                    .all(|workload| history.of(workload).failed_at[host.index].is_none())
        };
        if hosts.iter().filter(is_sound).any(|it| is_newer(it.index)) {
            return Err("mastership moves to older data than a sound node has");
        }
        Ok(())
    }

    /// Returns whether the election policy prefers `target` to the old master.
    fn is_preferred(&self, target: &Host) -> bool {
        let History { plan, master, .. } = self.history;
        if !plan.has_position {
            return target.index < master;
        }

        // A node is preferred if it has more recent data. With equal data, the higher priority
        // wins.
        let rank = |node: usize| (self.positions[node], configs::priority(node));
        if rank(target.index) > rank(master) {
            return true;
        }

        // A master that writes data is normally ahead of all followers, and so is preferred. Just
        // after it has begun to write, however, the positions may still look equal, because they
        // are measured only once per `SAMPLE_INTERVAL`. During that time, the priority decides.
        let has_just_begun_to_write =
            self.history.now.since(self.history.last_without_disk) <= SAMPLE_INTERVAL;
        has_just_begun_to_write && configs::priority(target.index) > configs::priority(master)
    }

    /// Checks that the move is a valid failback: `target` is preferred, is not known to fail, and
    /// no job or start is interrupted.
    fn check_failback(&self, target: &Host) -> Result<(), &'static str> {
        if self.history.plan.settings.failback == Failback::Never || !self.is_preferred(target) {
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

    /// Checks a move that began while a workload was down. `has_better_rival` is whether any node
    /// seems able to run more workloads than the old master (see `looks_better`).
    fn check_repair(
        &self,
        target: &Host,
        has_better_rival: bool,
        bus: &mut Bus,
    ) -> Result<(), &'static str> {
        // Accept the move if it would also be valid as a failback to a preferred node, and `target`
        // seems able to run more workloads than the old master.
        if self.check_failback(target).is_ok() && self.looks_better(target) {
            return Ok(());
        }

        if self.working().any(|it| is_ruled_out(it, target)) {
            return Err("a service that works moves to a node on which its health fails");
        }

        // A handover must not interrupt a slow start of the disk service. It may if the start is
        // only a retry after a failure, and `target` seems able to run more workloads than the
        // master.
        let leaves_failure = self.down.contains(&Workload::Disk) && self.looks_better(target);
        if self.interrupts_start && !leaves_failure {
            return Err("a move interrupts a start that is within its time limit");
        }

        // The move is valid if at least one of the failed workloads justifies it.
        let verdicts =
            self.down.iter().map(|it| self.check_try(*it, target, has_better_rival, bus));
        verdicts.reduce(Result::or).expect("a repair has at least one workload that is down")
    }

    /// Returns whether, as far as the master can know, `target` would run all working workloads and
    /// at least one of the failed ones.
    fn looks_better(&self, target: &Host) -> bool {
        let looks_sound =
            |workload| !is_ruled_out(workload, target) && !self.is_known_to_fail(workload, target);
        self.working().all(looks_sound) && self.down.iter().copied().any(looks_sound)
    }

    /// Checks that the failure of `workload` justifies moving mastership to `target` at this time.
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
        // For a service with `on_fail: alert`, only a recent failure of its `health` command
        // justifies a move.
        if history.plan.only_alerts == Some(workload)
            && history.now.since(seen.unhealthy_at) > REACTION
        {
            return Err("mastership moves for a service that only alerts");
        }

        // A move that interrupts neither a service nor a job is allowed at any time.
        let has_working_service = self.working().any(Workload::is_service);
        if !has_working_service && !self.has_job {
            bus.count("a move that interrupts no service");
            return Ok(());
        }

        // A move that interrupts working services is allowed at once only if `target` seems able to
        // run more workloads than the master. A move to any other node must wait until the outage
        // has lasted for `TRY_AFTER`.
        let looks_better = self.looks_better(target);
        let is_long_outage =
            seen.longest_outage.is_some_and(|outage| history.now.since(outage.began) >= TRY_AFTER);
        if has_working_service && !looks_better && !is_long_outage {
            return Err("a doubtful node is tried too early");
        }

        // Accept the move if nothing has failed on `target` during this outage. A further wait is
        // required only before a move back to a node that has already failed.
        let Some(outage) = seen.shortest_outage else { return Ok(()) };
        let was_reported = workload.is_service() || self.has_given_up[target.index];
        let was_tried = was_reported && history.has_failed(workload, target.index, outage);
        if !was_tried && !self.working().any(|other| self.has_broken(other, target, outage)) {
            return Ok(());
        }

        // The move needs no wait if `target` has been repaired since the workload failed there.
        let has_changed = seen.failed_at[target.index].is_none_or(|at| at < target.changed_at);
        let is_repaired = looks_better && has_changed;
        if is_repaired {
            return Ok(());
        }

        // A workload has already failed on `target` in this outage, so mastership may return there
        // only after a wait. The wait grows with `age`, which is how long the outage had lasted at
        // the previous move.
        bus.count("a second try beside a working service");
        let age = self.previous_move.since(outage.began).saturating_sub(REACTION);
        // The wait since the previous move is short (`age`) if some node looks better than the
        // master, and long otherwise. The better node need not be `target`: nodes are tried in
        // turn, so `target` may merely come before it (see `check_rotation`).
        let wait = if looks_better || has_better_rival { age } else { harmful_wait(age) };
        if history.now.since(self.previous_move) + REACTION < wait {
            return Err(if has_working_service {
                "a workload that works is interrupted for another try too soon"
            } else {
                "a job is killed for another try too soon"
            });
        }
        Ok(())
    }

    /// Returns whether a move to `target` would break `workload`, which works on the old master.
    ///
    /// That is assumed if the workload kept failing on `target` during `outage`. It is not assumed
    /// if the workload then failed on the old master too, because that suggests a cause common to
    /// both nodes.
    fn has_broken(&self, workload: Workload, target: &Host, outage: Outage) -> bool {
        let failed_at = self.history.of(workload).failed_at;
        let Some(failed_on_target) = failed_at[target.index] else { return false };

        self.is_known_to_fail(workload, target)
            && failed_on_target > outage.began.after(REACTION)
            && failed_at[self.history.master].is_none_or(|at| at < failed_on_target)
    }
}

/// Returns whether the `health` command of `workload` fails on `host` even while it is a follower,
/// so that the master knows not to choose it.
fn is_ruled_out(workload: Workload, host: &Host) -> bool {
    host.defect(workload) == Some(Defect::Health)
}
