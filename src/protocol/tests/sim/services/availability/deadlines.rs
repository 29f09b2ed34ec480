//! Checks the limits on how long a workload (a service, or a program that the master runs) may be
//! down.
//!
//! At any moment of an outage, one of three cases applies:
//!
//! - Mastership is moving: `check_handover` and `check_job` limit how long that takes.
//! - The master could start the workload: `check_start` limits the delay.
//! - The master has a defect: `check_move` and `check_rotation` require a move, but only if another
//!   node could do better.

use core::time::Duration;

use super::history::History;
use super::{REACTION, TRY_AFTER, harmful_wait};
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::services::daemon::Daemon;
use crate::tests::sim::services::defects::{Defect, WORKLOADS, Workload};
use crate::tests::sim::services::host::Host;
use crate::tests::sim::services::oracles::HANDOVER_MAX;
use crate::tests::sim::services::plan::STOP_LIMIT;
use crate::tests::sim::services::program::ProgramKind;
use crate::tests::sim::services::steps::{QUICK, Resource};
use crate::tests::sim::services::world::{NODES, millis, seconds};
use crate::types::Term;

/// The longest time that a master may delay a handover if that handover would interrupt no service.
/// It counts from the previous handover.
const HARMLESS_WAIT_MAX: Duration = seconds(120);
/// The longest pause before a failed service is restarted.
const RESTART_PAUSE_MAX: Duration = seconds(30);
/// The time after which the `stop` of a failed service is killed and run again.
const FAILED_STOP_MAX: Duration = seconds(6);
/// The longest time that a handover may wait for a job while a service is down: the 5 s that rule
/// R178 allows, plus the latency of the service runner's report.
const JOB_WAIT_MAX: Duration = millis(5100);
/// The longest time that a reboot may take, including a running job, the stop and the boot.
const REBOOT_MAX: Duration = seconds(180);

/// Measures for how long a condition has been true.
#[derive(Clone, Copy, Default)]
struct Timer {
    /// The time at which the condition became true, or `None` while it is false.
    since: Option<TrueTime>,
}

impl Timer {
    /// Returns how long `condition` has been true without interruption, or zero if it is false.
    fn measure(&mut self, condition: bool, now: TrueTime) -> Duration {
        if !condition {
            self.since = None;
            return Duration::ZERO;
        }
        now.since(*self.since.get_or_insert(now))
    }
}

/// The timers for the conditions that must not last too long.
#[derive(Default)]
pub(super) struct Deadlines {
    /// How long some machine has been starting or shutting down.
    reboot: Timer,
    /// How long a job has delayed a handover while a service is down.
    job_in_handover: Timer,
    /// How long a job has delayed the master's shutdown while a service is down.
    job_in_exit: Timer,
    /// How long the cluster has been without a serving master. Time spent waiting for a job or a
    /// reboot does not count.
    handover: Timer,
    /// For each workload: how long it has been down although the master could start it.
    starts: [Timer; WORKLOADS],
    /// For each workload and node: how long a move to that node has been due.
    moves: [[Timer; NODES]; WORKLOADS],
    /// For each node: how many times in a row it was passed over. A node is passed over if it could
    /// have ended the outage, but a defective node became master instead.
    passed_over: [usize; NODES],
    /// The term at the previous check.
    term: Term,
}

impl Deadlines {
    /// Runs all checks of this module. Returns a description of the first missed deadline.
    pub(super) fn check(&mut self, history: &History, hosts: &[Host]) -> Result<(), &'static str> {
        self.check_handover(history, hosts)?;
        self.check_job(history, &hosts[history.master])?;
        for workload in history.workloads() {
            self.check_start(workload, history, &hosts[history.master])?;
            self.check_move(workload, history, hosts)?;
        }
        self.check_rotation(history, hosts)
    }

    /// Checks that reboots and handovers finish in time.
    fn check_handover(&mut self, history: &History, hosts: &[Host]) -> Result<(), &'static str> {
        let History { plan, now, .. } = history;
        let master = &hosts[history.master];
        if self.reboot.measure(!history.is_steady(), *now) > REBOOT_MAX {
            return Err("a restart does not end, or machines keep restarting");
        }

        // A handover may take the time that the services need to stop, plus `HANDOVER_MAX`. Each of
        // the complications below adds to that limit.
        let mut limit = plan.stop_takes + HANDOVER_MAX;
        if history.of(Workload::Disk).awaits_restart {
            // The `stop` of a failed service may be killed and run again.
            limit += FAILED_STOP_MAX;
        }
        if plan.start_takes > QUICK {
            // The handover may interrupt a service that is slow to start. That service's `stop`
            // command may then be killed and run again.
            limit += FAILED_STOP_MAX;
        }
        if plan.has_position {
            // The nodes also have to compare their data positions.
            limit += plan.settings.timing.dead_after();
        }
        if master.cannot_stop() {
            // A failing `stop` is tried twice, and each attempt may take `STOP_LIMIT`.
            limit += STOP_LIMIT * 2;
        }

        // Measure how long the cluster has been without a serving master. Do not count the time
        // before the first election, or the wait for a job, which `check_job` limits.
        let has_job = master.daemon.as_ref().is_some_and(Daemon::has_job);
        let is_moving =
            !history.is_serving && !has_job && history.is_steady() && history.term > Term(0);
        if self.handover.measure(is_moving, *now) > limit {
            return Err("a handover takes too long");
        }
        Ok(())
    }

    /// Checks that a running job does not delay a handover or a shutdown for long while a service
    /// is down.
    fn check_job(&mut self, history: &History, master: &Host) -> Result<(), &'static str> {
        let mut services = history.workloads().filter(|service| service.is_service());
        let is_down = services
            .any(|service| history.of(service).failing_since.is_some() || master.runner.is_none());
        let is_urgent = is_down && master.daemon.as_ref().is_some_and(Daemon::has_job);

        let is_moving = !history.is_serving;
        if self.job_in_handover.measure(is_urgent && is_moving, history.now) > JOB_WAIT_MAX {
            return Err("a handover waits for a job while a service is down");
        }

        let is_exiting = history.is_serving && master.is_shutting_down();
        let limit = JOB_WAIT_MAX + history.plan.stop_takes + FAILED_STOP_MAX;
        if self.job_in_exit.measure(is_urgent && is_exiting, history.now) > limit {
            return Err("the runner's exit waits for a job while a service is down");
        }
        Ok(())
    }

    /// Checks that a master without a defect starts `workload` in time.
    fn check_start(
        &mut self,
        workload: Workload,
        history: &History,
        master: &Host,
    ) -> Result<(), &'static str> {
        // Measure for how long the master could have started the workload, but has not. The last
        // condition excludes `web` while it waits for the disk service.
        let could_start = history.is_serving
            && history.is_steady()
            && master.defect(workload).is_none()
            && !master.has_started(workload)
            && !(workload == Workload::Web && master.steps.lacks_disk());
        let waited = self.starts[workload as usize].measure(could_start, history.now);
        if !could_start {
            return Ok(());
        }

        // The time that the workload itself needs, including any pause after an earlier failure.
        let limit = match workload {
            Workload::Program => program_pause(history),
            _ if history.of(workload).awaits_restart => {
                RESTART_PAUSE_MAX + restart_takes(workload, history)
            }
            Workload::Disk => history.plan.start_takes,
            Workload::Web => Duration::ZERO,
        };
        if waited > limit + HANDOVER_MAX {
            return Err("a workload stays down on a master that could run it");
        }
        Ok(())
    }

    /// Checks that mastership moves in time if `workload` fails on the master and another node
    /// could run it.
    fn check_move(
        &mut self,
        workload: Workload,
        history: &History,
        hosts: &[Host],
    ) -> Result<(), &'static str> {
        let needs_move = needs_move(workload, history, &hosts[history.master]);

        // Allow the master time to react, and to finish a start that is in progress. A failing hook
        // or program pauses between its requests to step down, so allow for such a pause too.
        let slowest_start = history.plan.start_takes.max(history.plan.web_fails_after);
        let mut limit = history.reaction() + slowest_start;
        if history.of(Workload::Program).longest_outage.is_some() {
            limit += program_pause(history);
        }

        let master = &hosts[history.master];
        for host in hosts {
            let is_due = needs_move
                && is_better(host, workload, history)
                && move_due(host, master, workload, history).is_some_and(|at| at <= history.now);
            let waited = self.moves[workload as usize][host.index].measure(is_due, history.now);
            if waited > limit {
                return Err("a workload stays down beside a node that could run it");
            }
        }
        Ok(())
    }

    /// Checks that mastership does not keep rotating among defective nodes while a node without
    /// defects is available.
    ///
    /// Mastership goes to the node that was tried least recently. So before the sound node gets its
    /// turn, each defective node may be master at most once for each workload.
    fn check_rotation(&mut self, history: &History, hosts: &[Host]) -> Result<(), &'static str> {
        let is_new_term = std::mem::replace(&mut self.term, history.term) != history.term;
        if !is_new_term {
            return Ok(());
        }

        let could_move = !hosts.iter().any(Host::cannot_stop);
        let is_defective =
            |host: &Host| history.workloads().any(|workload| host.defect(workload).is_some());
        let is_outage =
            history.workloads().any(|workload| history.of(workload).shortest_outage.is_some());
        let went_to_defective_node =
            could_move && is_outage && is_defective(&hosts[history.master]);

        for host in hosts {
            let is_passed_over =
                went_to_defective_node && history.could_lead(host) && !is_defective(host);
            let count = &mut self.passed_over[host.index];
            *count = if is_passed_over { *count + 1 } else { 0 };
            if *count > (NODES - 1) * history.plan.workloads.len() {
                return Err("mastership circles among defective nodes beside a sound one");
            }
        }
        Ok(())
    }
}

/// Returns whether `workload` is failing on the master in a way that only a move can repair.
fn needs_move(workload: Workload, history: &History, master: &Host) -> bool {
    // A service with `on_fail: alert` causes a move only if its `health` command fails.
    let keeps_failing = goes_down(workload, master) && history.plan.only_alerts != Some(workload);
    // A master that cannot stop its services must not hand over, so no move is required in that
    // case.
    history.of(workload).failing_since.is_some()
        && history.is_serving
        && history.is_steady()
        && (master.fails_health(workload) || keeps_failing)
        && !master.cannot_stop()
}

/// Returns whether `workload` has a defect on `host` that keeps it from running.
fn goes_down(workload: Workload, host: &Host) -> bool {
    matches!(host.defect(workload), Some(Defect::Start | Defect::Check | Defect::Crash))
}

/// Returns whether `host` could run `workload`, and also every workload that works on the current
/// master.
fn is_better(host: &Host, workload: Workload, history: &History) -> bool {
    history.could_lead(host)
        && history.working().chain([workload]).all(|it| host.defect(it).is_none())
}

/// Returns the time at which mastership must move because of `workload`, given that `host` could
/// run it. Returns `None` if `workload` is not down.
fn move_due(host: &Host, master: &Host, workload: Workload, history: &History) -> Option<TrueTime> {
    let seen = history.of(workload);
    let outage = seen.longest_outage?;
    let failing_since = seen.failing_since?;

    // The master can expect `host` to run the workloads if none has failed there in this outage,
    // and `is_doubtful` finds no other warning sign.
    let was_tried = history.workloads().any(|tried| history.has_failed(tried, host.index, outage));
    let is_known_better = !was_tried && !is_doubtful(host, history);

    // The master may wait before it hands over to `host`. The longer the outage had already lasted
    // when the current term began, the longer it may wait.
    let age = history.term_began.since(outage.began);
    let has_job = master.daemon.as_ref().is_some_and(Daemon::has_job);
    let wait = if is_known_better || history.is_rebooted(host.index) {
        // `host` has no known problem, or a reboot may have repaired it. A handover to it is likely
        // to help, so the master must not wait.
        Duration::ZERO
    } else if !has_job && !history.working().any(Workload::is_service) {
        // The move interrupts no service and no job, so the wait is capped.
        age.min(HARMLESS_WAIT_MAX)
    } else if was_tried {
        // The move would interrupt a service or a job, only to retry a node on which a workload has
        // already failed.
        harmful_wait(age)
    } else {
        // `host` has not failed in this outage, but shows a warning sign such as an outdated
        // service file. The move would also interrupt a service or a job. So the master may wait
        // for `age`: if it took over 10 minutes into the outage, it may wait 10 more minutes.
        age
    };

    let shortest_term = history.plan.settings.timing.dead_after() * 2;
    let mut due = history.term_began.after(wait.max(shortest_term));
    if !is_known_better {
        due = due.max(failing_since.after(TRY_AFTER));
    }

    // After its first failure, the workload is restarted once on the same master. No move is due
    // until that restart has had time to finish.
    if seen.failures[history.master] == 1 {
        due = due.max(failing_since.max(seen.went_down_at).after(restart_takes(workload, history)));
    }
    Some(due)
}

/// Returns whether the master has a reason to doubt that `host` can run the workloads: an outdated
/// service file, failing `backup` steps, or a recent failure there.
fn is_doubtful(host: &Host, history: &History) -> bool {
    host.daemon_files.is_outdated
        || host.steps.resources.fails_to_start[Resource::Replica as usize]
        || history.workloads().any(|it| history.of(it).is_suspect[host.index])
}

/// Returns the longest time that a restart of `workload` on the same master may take.
fn restart_takes(workload: Workload, history: &History) -> Duration {
    match workload {
        Workload::Disk => FAILED_STOP_MAX + history.plan.stop_takes + history.plan.start_takes,
        Workload::Web => REACTION + history.plan.web_fails_after,
        Workload::Program => REACTION,
    }
}

/// Returns the longest pause between two starts of the failing program, or zero if the plan has no
/// program.
fn program_pause(history: &History) -> Duration {
    history.plan.program.map(ProgramKind::pause_max).unwrap_or_default()
}
