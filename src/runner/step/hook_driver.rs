//! Drives a script or unit step through its stages, by exchanging commands and reports with the
//! hook supervisor.
//!
//! `drive_hooks` sends the commands that are due, and `on_report` handles the results. The
//! supervisor runs one program at a time, so a planned stop waits until a running check has ended.
//! A resident `check` runs like a probe instead, outside the supervisor.
//!
//! | stage | event | next stage |
//! |---|---|---|
//! | `Preparing` | a stop is requested, or the lease is lost | `Closing` |
//! | `Preparing` | the supervisor is ready | `Starting` |
//! | `Starting` | `start` has ended, even with a failure, or there is no `start` | `Started` |
//! | `Starting` | a stop is requested | `Undoing` |
//! | `Started` | a stop is requested, the lease is valid, and no check is running | `Stopping` |
//! | `Started`, `Stopping` | a stop is requested, and the lease is lost | `Undoing` |
//! | `Stopping` | `stop` has ended, even with a failure, or there is no `stop` | `Disarmed` |
//! | any | the supervisor reports `Gone` or `Failed` | `Closing` |
//!
//! A failed `start` or check only records a failure. The state machine then decides whether to stop
//! the step.
//!
//! A lost lease alone does not make the runner stop a script or unit, as it does for a `command`
//! step. The state machine requests the stops one by one, in reverse order. If the request does not
//! come in time, the supervisor stops the step by itself.

use std::time::Duration;

use quorate_protocol::runner::definition::{ScriptStep, Step};
use quorate_protocol::runner::effects::{FailureCause, UnitTransition};
use quorate_protocol::runner::lease::Limits;
use quorate_protocol::signal::killed_by;
use quorate_protocol::types::Moment;
use quorate_settings::service::Service;
use quorate_settings::{duration, masks};
use quorate_supervisor::exec;
use quorate_supervisor::hooks::messages::{HookCommand, HookExit, HookReport};

use super::{LEASE_EXPIRED, RequestedCheck, Stage, StepHost, StepRun, Task};
use crate::helper;
use crate::probe_program::{EXIT_SUCCESS, ProbeProgram, ProgramExecutor};
use crate::probes::ProbeThread;
use crate::unit::UnitActivity;
use crate::unit_check::UnitCheck;

/// The pause between two checks of a script or unit.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// How long one check may take.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of consecutive failed checks after which a step counts as down.
const CHECK_FAILURES_MAX: u32 = 2;

impl StepRun {
    /// Advances a script or unit step by sending the next command to its hook supervisor.
    pub(super) fn drive_hooks(
        &mut self,
        now: Moment,
        limits: Limits,
        service: Option<&Service>,
        host: &StepHost,
    ) {
        let has_new_limits = self.limits.replace(limits) != Some(limits);
        let is_lease_lost = now.may_have_reached(limits.until);
        let stop_time = limits.stop_time();
        let is_unit = matches!(self.applied.step, Step::Unit { .. });

        // At `until`, the end of the lease, each supervisor stops its step without regard to the
        // other steps. But scripts should stop in a certain order, which only the runner knows. So
        // postpone `until` for a script by half of `stop_time`. That gives the runner time to stop
        // the scripts in order, before their supervisors step in.
        let until = if is_unit { limits.until } else { limits.until.after(stop_time / 2) };
        let until = until.into();
        let kill = limits.kill.into();

        match self.stage {
            Stage::Preparing if self.wants_stop || is_lease_lost => {
                // The step is cancelled before it has started. Clear `is_ready`, because `progress`
                // would otherwise report that the `start` program was attempted.
                self.is_ready = false;
                self.close_without_failure();
            }
            Stage::Preparing if self.is_ready => {
                // Give the supervisor the deadlines and the `stop` program before anything is
                // started.
                let undo = self.spec(Task::Undo, stop_time, host);
                self.needs_undo = undo.is_some();
                self.stage = Stage::Starting;
                self.send(&HookCommand::Notice(self.notice.clone()));
                self.send(&HookCommand::Arm { until, kill, undo });

                let has_start_program = self.run(Task::Start, self.applied.step.timeout(), host);
                if !has_start_program {
                    self.begin_checks(now);
                }
            }
            Stage::Undoing if has_new_limits => self.send(&HookCommand::Postpone { kill }),
            Stage::Preparing | Stage::Undoing | Stage::Disarmed | Stage::Closing | Stage::Ended => {
            }
            Stage::Starting | Stage::Started | Stage::Stopping => {
                if has_new_limits {
                    self.send(&HookCommand::Extend { until, kill });
                }

                // Force the stop if a planned stop is impossible, because the lease is lost or the
                // step is still starting.
                let needs_forced_stop =
                    self.wants_stop && (is_lease_lost || self.stage == Stage::Starting);
                let is_idle = self.stage == Stage::Started && self.task.is_none();
                if needs_forced_stop {
                    self.stage = Stage::Undoing;
                    // `undo: None` keeps the `stop` program that the supervisor already has.
                    self.send(&HookCommand::Stop { kill, undo: None });
                } else if is_idle && !is_lease_lost {
                    self.stop_or_check(now, service, host);
                }
            }
        }
    }

    /// Begins the planned stop if one was requested, and otherwise runs the check if that is due.
    fn stop_or_check(&mut self, now: Moment, service: Option<&Service>, host: &StepHost) {
        if self.wants_stop {
            self.stage = Stage::Stopping;
            // A planned stop needs no timeout of its own, because the step's deadlines limit it.
            let has_stop_program = self.run(Task::Stop, duration::LONGEST, host);
            if !has_stop_program {
                self.disarm(now);
            }
        } else {
            self.check_if_due(now, service, host);
        }
    }

    fn check_if_due(&mut self, now: Moment, service: Option<&Service>, host: &StepHost) {
        if let Step::Unit { name, .. } = &self.applied.step {
            self.unit_check.get_or_insert_with(|| UnitCheck::start(name, &host.launcher));
        }

        // The `stop` time may have changed since the step was started.
        let stop_time = service.map_or(self.applied.context.stop_time(), |it| it.stop);

        // Periodic checks of a unit are skipped while its state files and processes look unchanged.
        // If they have changed since a skipped check, check at once.
        let is_urgent =
            self.unit_check.as_ref().is_some_and(|unit| unit.is_check_urgent(stop_time, now));
        let Some(due_at) = self.next_check else { return };
        let is_requested = self.requested_check.is_some();
        if !is_urgent && !is_requested && !now.may_have_reached(due_at) {
            return;
        }
        self.next_check = None;
        if is_requested {
            self.requested_check = Some(RequestedCheck::Running);
        }

        // Skip the check if the unit passed its previous check and has not changed since.
        let has_passed = self.is_verified && !is_requested;
        let can_skip = self
            .unit_check
            .as_mut()
            .is_some_and(|unit| unit.skip_due_check(has_passed, stop_time, now));
        if can_skip {
            self.next_check = Some(now.after(CHECK_EVERY));
        } else {
            self.check(host);
        }
    }

    fn check(&mut self, host: &StepHost) {
        let Step::Script(ScriptStep { check: Some(argv), is_check_resident: true, user, .. }) =
            self.applied.step.clone()
        else {
            self.run(Task::Check, CHECK_TIMEOUT, host);
            return;
        };

        let has_asked = self.resident_check.as_ref().is_some_and(ProbeThread::request);
        if has_asked {
            return;
        }

        let mut executor = ProgramExecutor::new(self.environment(Task::Check));
        self.resident_check = Some(ProbeThread::step_check(&host.launcher, move || {
            let program = ProbeProgram {
                argv: &argv,
                user: user.as_deref(),
                is_resident: true,
                timeout: CHECK_TIMEOUT,
                code_max: EXIT_SUCCESS,
            };
            executor.run(program).map(drop)
        }));
    }

    /// Counts the answer of a resident `check`, if a new one has arrived.
    pub(super) fn receive_resident_check(&mut self, now: Moment) {
        let Some(result) = self.resident_check.as_ref().and_then(ProbeThread::take) else { return };
        let describe =
            |why: String| format!("check: {}", without_secrets(&why, &self.applied.step));
        self.count_check(result.err().map(describe));
        self.begin_checks(now);
    }

    /// Tells the supervisor to kill all remaining processes and exit, after a planned stop.
    ///
    /// `HookCommand::Stop` normally begins a forced stop. Here its kill deadline is `now`, which
    /// leaves no time to run the `stop` program again.
    fn disarm(&mut self, now: Moment) {
        self.stage = Stage::Disarmed;
        self.send(&HookCommand::Stop { kill: now.into(), undo: None });
    }

    /// Tells the supervisor to run the program for `task`, with the timeout `time`. Returns false
    /// if the step has no such program.
    pub(super) fn run(&mut self, task: Task, time: Duration, host: &StepHost) -> bool {
        let Some(spec) = self.spec(task, time, host) else { return false };
        self.task = Some(task);
        self.send(&HookCommand::Run(spec));
        true
    }

    /// Handles a report from the hook supervisor of a script or unit step.
    pub(super) fn on_report(&mut self, report: HookReport, now: Moment) {
        let service = &self.applied.context.service;
        let masked = |line: &str| without_secrets(line, &self.applied.step);

        match report {
            HookReport::Ready { .. } => self.is_ready = true,
            HookReport::Waits { words } => log::warn!("service {service}: {words}"),
            // Checks run every few seconds, so their output is logged only at the debug level.
            HookReport::Line { id, text } if id == Task::Check as u64 => {
                log::debug!("service {service}: {}", masked(&text))
            }
            HookReport::Line { text, .. } => log::info!("service {service}: {}", masked(&text)),
            HookReport::Ended { id, end, last, .. } => {
                let last = last.as_deref().map(masked);
                // Find out which program has ended. If it is not the one that the runner requested,
                // it must be the forced stop (`Task::Undo`), the only program that the supervisor
                // starts on its own.
                let requested = self.task.take_if(|task| *task as u64 == id);
                let task = requested.unwrap_or(Task::Undo);
                self.on_end(task, end, last, now);
            }
            // The supervisor reports that all processes of the step are gone. That is expected if
            // the step was asked to stop and its `stop` program has succeeded. Otherwise the lease
            // must have expired, and `close` records that as the step's failure.
            HookReport::Gone => self.close(LEASE_EXPIRED),
            HookReport::Beat => self.send(&HookCommand::Beat),
            HookReport::Failed { words } => self.close(&words),
        }
    }

    /// Handles the exit of the program `task`. `last_line` is the last line of its output.
    fn on_end(&mut self, task: Task, end: HookExit, last_line: Option<String>, now: Moment) {
        let problem = match end {
            HookExit::Code(0) => None,
            HookExit::Code(code) => Some(format!("exited with code {code}")),
            HookExit::Signal(number) => Some(format!("was {}", killed_by(number))),
            HookExit::TimedOut => Some("timed out".to_owned()),
            HookExit::NotStarted => Some("could not be run".to_owned()),
            HookExit::Stopped if task == Task::Undo => Some("did not finish in time".to_owned()),
            // A forced stop has begun, so the supervisor has killed the program that was running.
            // It runs `stop` next.
            HookExit::Stopped => return,
        };

        // If the helper process finds the unit faulty, it exits with `UNIT_FAULT`, and its last
        // line is a complete error message.
        let is_unit_fault =
            self.applied.step.unit().is_some() && end == HookExit::Code(helper::UNIT_FAULT);
        let failure = problem.map(|problem| match &last_line {
            Some(reason) if is_unit_fault => reason.clone(),
            Some(line) => format!("{} {problem}: {line}", task.event()),
            None => format!("{} {problem}", task.event()),
        });

        match task {
            Task::Start => {
                if let Some(why) = failure {
                    self.fail(&why);
                }
                self.begin_checks(now);
            }
            Task::Check => {
                self.requested_check.take_if(|it| *it == RequestedCheck::Running);
                if failure.is_none() && self.applied.step.unit().is_some() {
                    self.follow_unit(last_line.as_deref().and_then(UnitActivity::parse), now);
                } else {
                    self.count_check(failure);
                }
                self.begin_checks(now);
            }
            Task::Stop | Task::Undo => {
                self.needs_undo = failure.is_some();
                self.has_run_stop = true;
                if let Some(why) = failure {
                    // A failed `stop` replaces any earlier failure.
                    self.failure = None;
                    self.fail_by(cause_of(end), &why);
                }

                // The `stop` program has ended. After a planned stop (`Task::Stop`) or a cleanup of
                // an earlier run, the runner has to make the supervisor exit. After a forced stop,
                // the supervisor exits by itself, and reports `Gone`.
                let is_cleanup = self.limits.is_none();
                if task == Task::Stop {
                    self.disarm(now);
                } else if is_cleanup {
                    self.close_without_failure();
                }
            }
        }
    }

    /// Handles a check that has found no fault with the step's unit.
    fn follow_unit(&mut self, activity: Option<UnitActivity>, now: Moment) {
        match activity {
            Some(UnitActivity::Running(unit)) => {
                self.unit_restarts.note_running(unit, now);
                match self.unit_restarts.crash_loop() {
                    Some(why) if !self.applied.step.recycles() => {
                        self.is_verified = false;
                        self.fail_by(FailureCause::WentDown, &why);
                    }
                    Some(_) | None => self.count_check(None),
                }
            }
            Some(UnitActivity::Stopping { elapsed }) => {
                self.follow_transition(UnitTransition::Stopping, elapsed)
            }
            Some(UnitActivity::Starting) => {
                self.follow_transition(UnitTransition::Starting, Duration::ZERO)
            }
            None => self.count_check(Some("its check reported no state".to_owned())),
        }
    }

    fn follow_transition(&mut self, seen: UnitTransition, elapsed: Duration) {
        self.is_verified = false;
        self.failed_checks = 0;
        self.unit_restarts.note_transition(seen, elapsed);
    }

    /// Counts the result of a check. The step is down after `CHECK_FAILURES_MAX` failures in a row,
    /// and recovers as soon as a check passes.
    fn count_check(&mut self, failure: Option<String>) {
        self.is_verified = failure.is_none();
        let Some(why) = failure else {
            self.failed_checks = 0;
            self.clear_went_down();
            return;
        };

        self.failed_checks += 1;
        if self.failed_checks >= CHECK_FAILURES_MAX {
            self.unit_restarts.note_down();
            self.fail_by(FailureCause::WentDown, &why);
        }
    }

    /// Marks a starting step as started, and schedules the next check if the step has one.
    fn begin_checks(&mut self, now: Moment) {
        if self.stage == Stage::Starting {
            self.stage = Stage::Started;
        }

        let has_check = match &self.applied.step {
            Step::Script(script) => script.check.is_some(),
            Step::Unit { .. } => true,
            Step::Command { .. } => false,
        };
        if !has_check {
            self.is_verified = true;
        }
        self.next_check = has_check.then(|| now.after(CHECK_EVERY));
    }
}

/// Returns a `line` of program output, with the secrets from the arguments of `step` masked (N16).
fn without_secrets(line: &str, step: &Step) -> String {
    let Step::Script(script) = step else { return line.to_owned() };
    let commands = [&script.start, &script.stop, &script.check].into_iter().flatten();
    commands.fold(line.to_owned(), |line, argv| masks::without_arguments(&line, argv))
}

/// Classifies the failure of a program: `NoProgram` if it could not be executed, and `Other`
/// otherwise.
///
/// Both quorate and the shells use the exit codes `CANNOT_START` and `NOT_FOUND` for a command that
/// they cannot execute (POSIX, Shell Command Language, 2.8.2).
fn cause_of(end: HookExit) -> FailureCause {
    let codes = [exec::CANNOT_START, exec::NOT_FOUND].map(HookExit::Code);
    let has_no_program = end == HookExit::NotStarted || codes.contains(&end);
    if has_no_program { FailureCause::NoProgram } else { FailureCause::Other }
}
