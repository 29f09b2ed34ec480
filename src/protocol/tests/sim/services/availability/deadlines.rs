//! How long a workload may be down.
//!
//! At any time of an outage, either mastership is moving, or the master could start the workload,
//! or the master has a defect. Each case has a deadline, the last one only if another node is better.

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

/// The longest wait between two moves that interrupt no service.
const HARMLESS_WAIT_MAX: Duration = seconds(120);
const RESTART_PAUSE_MAX: Duration = seconds(30);
/// The stop of a failed service is killed after this time, and then repeated.
const FAILED_STOP_MAX: Duration = seconds(6);
/// R178, and the latency of the report.
const JOB_WAIT_MAX: Duration = millis(5100);
/// A job, a stop and a boot.
const REBOOT_MAX: Duration = seconds(180);

/// Measures for how long a condition has been true.
#[derive(Clone, Copy, Default)]
struct Timer(Option<TrueTime>);

impl Timer {
    fn measure(&mut self, condition: bool, now: TrueTime) -> Duration {
        self.0 = condition.then(|| self.0.unwrap_or(now));
        now.since(self.0.unwrap_or(now))
    }
}

#[derive(Default)]
pub(super) struct Deadlines {
    reboot: Timer,
    job_in_handover: Timer,
    job_in_exit: Timer,
    handover: Timer,
    starts: [Timer; WORKLOADS],
    moves: [[Timer; NODES]; WORKLOADS],
    /// For each node: the terms that have begun on others since it could have ended an outage.
    passed_over: [usize; NODES],
    term: Term,
}

impl Deadlines {
    pub(super) fn check(&mut self, history: &History, hosts: &[Host]) -> Result<(), &'static str> {
        self.check_handover(history, hosts)?;
        self.check_job(history, &hosts[history.master])?;
        for workload in history.workloads() {
            self.check_start(workload, history, &hosts[history.master])?;
            self.check_move(workload, history, hosts)?;
        }
        self.check_rotation(history, hosts)
    }

    fn check_handover(&mut self, history: &History, hosts: &[Host]) -> Result<(), &'static str> {
        let History { plan, now, .. } = history;
        let master = &hosts[history.master];
        if self.reboot.measure(!history.is_steady(), *now) > REBOOT_MAX {
            return Err("a restart does not end, or machines keep restarting");
        }
        let has_job = master.daemon.as_ref().is_some_and(Daemon::has_job);
        let mut limit = plan.stop_takes + HANDOVER_MAX;
        if history.of(Workload::Disk).awaits_restart {
            limit += FAILED_STOP_MAX;
        }
        if plan.start_takes > QUICK {
            // The `stop` of an unfinished start may be killed, and repeated.
            limit += FAILED_STOP_MAX;
        }
        if plan.has_position {
            limit += plan.settings.timing.dead_after();
        }
        if master.cannot_stop() {
            limit += STOP_LIMIT * 2;
        }
        let is_moving = !history.is_serving && !has_job && history.is_steady();
        if self.handover.measure(is_moving && history.term > Term(0), *now) > limit {
            return Err("a handover takes too long");
        }
        Ok(())
    }

    fn check_job(&mut self, history: &History, master: &Host) -> Result<(), &'static str> {
        let mut services = history.workloads().filter(|it| it.is_service());
        let is_down =
            services.any(|it| history.of(it).failing_since.is_some() || master.runner.is_none());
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

    fn check_start(
        &mut self,
        workload: Workload,
        history: &History,
        master: &Host,
    ) -> Result<(), &'static str> {
        let could_start = history.is_serving
            && history.is_steady()
            && master.defect(workload).is_none()
            && !master.has_started(workload)
            && !(workload == Workload::Web && master.steps.lacks_disk());
        let waited = self.starts[workload as usize].measure(could_start, history.now);
        if !could_start {
            return Ok(());
        }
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

    fn check_move(
        &mut self,
        workload: Workload,
        history: &History,
        hosts: &[Host],
    ) -> Result<(), &'static str> {
        let needs_move = needs_move(workload, history, &hosts[history.master]);
        // A start that is in progress may finish, and a failing program has to ask again.
        let mut limit = history.reaction() + history.plan.start_takes;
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

    /// The least recently tried node goes first, so every other node gets at most one more term.
    fn check_rotation(&mut self, history: &History, hosts: &[Host]) -> Result<(), &'static str> {
        let is_new_term = std::mem::replace(&mut self.term, history.term) != history.term;
        if !is_new_term {
            return Ok(());
        }
        let could_move = !hosts.iter().any(Host::cannot_stop);
        let defective = |host: &Host| history.workloads().any(|it| host.defect(it).is_some());
        for host in hosts {
            let is_passed_over = could_move
                && history.could_lead(host)
                && !defective(host)
                && defective(&hosts[history.master])
                && history.workloads().any(|it| history.of(it).shortest_outage.is_some());
            let count = &mut self.passed_over[host.index];
            *count = if is_passed_over { *count + 1 } else { 0 };
            if *count > (NODES - 1) * history.plan.workloads.len() {
                return Err("mastership circles among defective nodes beside a sound one");
            }
        }
        Ok(())
    }
}

fn needs_move(workload: Workload, history: &History, master: &Host) -> bool {
    let keeps_failing = goes_down(workload, master) && history.plan.only_alerts != Some(workload);
    history.of(workload).failing_since.is_some()
        && history.is_serving
        && history.is_steady()
        && (master.fails_health(workload) || keeps_failing)
        && !master.cannot_stop()
}

fn goes_down(workload: Workload, host: &Host) -> bool {
    matches!(host.defect(workload), Some(Defect::Start | Defect::Check | Defect::Crash))
}

/// Whether `host` would run `workload`, and everything that works on the master.
fn is_better(host: &Host, workload: Workload, history: &History) -> bool {
    history.could_lead(host)
        && history.working().chain([workload]).all(|it| host.defect(it).is_none())
}

/// When mastership has to leave for the sake of `workload`, given that `host` is better. `None` if
/// `workload` is not down.
fn move_due(host: &Host, master: &Host, workload: Workload, history: &History) -> Option<TrueTime> {
    let seen = history.of(workload);
    let outage = seen.longest_outage?;
    let failing_since = seen.failing_since?;
    let has_failed = |it| history.has_failed(it, host.index, outage);
    let was_tried = history.workloads().any(has_failed);
    let is_known_better = !was_tried && !is_doubtful(host, history);
    let age = history.term_began.since(outage.began);
    let has_job = master.daemon.as_ref().is_some_and(Daemon::has_job);
    let wait = if is_known_better || history.is_rebooted(host.index) {
        Duration::ZERO
    } else if !has_job && !history.working().any(Workload::is_service) {
        age.min(HARMLESS_WAIT_MAX)
    } else if was_tried {
        harmful_wait(age)
    } else {
        age
    };

    let shortest_term = history.plan.settings.timing.dead_after() * 2;
    let mut due = history.term_began.after(wait.max(shortest_term));
    if !is_known_better {
        due = due.max(failing_since.after(TRY_AFTER));
    }
    // One restart comes before any move.
    if seen.failures[history.master] == 1 {
        due = due.max(failing_since.max(seen.went_down_at).after(restart_takes(workload, history)));
    }
    Some(due)
}

fn is_doubtful(host: &Host, history: &History) -> bool {
    host.daemon_files.is_outdated
        || host.steps.resources.fails_to_start[Resource::Replica as usize]
        || history.workloads().any(|it| history.of(it).is_suspect[host.index])
}

fn restart_takes(workload: Workload, history: &History) -> Duration {
    match workload {
        Workload::Disk => FAILED_STOP_MAX + history.plan.stop_takes + history.plan.start_takes,
        Workload::Web | Workload::Program => REACTION,
    }
}

fn program_pause(history: &History) -> Duration {
    history.plan.program.map(ProgramKind::pause_max).unwrap_or_default()
}
