//! Monitors the hook supervisor process: reads its reports, sends it heartbeats, and replaces it if
//! it fails.
//!
//! | `SupervisorState` | changes when | to | input for the scheduler |
//! |---|---|---|---|
//! | `Running` | the supervisor exits, fails, hangs or misses a deadline | `Lost` | `Broken` |
//! | `Lost` | all its processes are dead | `None` | `Swept` |
//! | `None` | a new supervisor has been started | `Running` | `Ready`, once it reports that |
//!
//! A new supervisor starts only after all processes of the lost one are dead, so the hooks of two
//! supervisors never overlap.

use std::time::Duration;

use log::Level;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_supervisor::channel::ChannelMessage;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::hooks::messages::{HookCommand, HookReport};
use quorate_supervisor::hooks::{BEAT, BEATS_MISSED_MAX};
use quorate_supervisor::kill_backoff::KillBackoff;
use quorate_supervisor::process_tree::Left;
use quorate_supervisor::resume_timer;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_wire::codes::Code;

use super::{NOT_CLEANED_UP, RoleHooks, SupervisorState};
use crate::hooks::outcome;
use crate::hooks::scheduler::SchedulerInput;

/// The delay between attempts to start a hook supervisor.
const RESTART_DELAY: Duration = Duration::from_secs(5);

impl RoleHooks {
    /// Processes all pending reports of the supervisor. This must run before `send_heartbeat`, so
    /// that a supervisor with unread reports does not count as unresponsive.
    pub(super) fn read_supervisor_reports(&mut self) {
        while let SupervisorState::Running(handle) = &self.supervisor {
            match handle.try_receive() {
                ChannelMessage::Received(report) => {
                    self.missed_beats = 0;
                    self.handle_report(report);
                }
                ChannelMessage::Nothing => return,
                ChannelMessage::End => self.abandon_supervisor("it exited"),
            }
        }
    }

    fn handle_report(&mut self, report: HookReport) {
        let now = clock::now();
        match report {
            HookReport::Ready { notes } => {
                for note in &notes {
                    log::debug!("hook supervisor: {note}");
                }
                if let Some(warning) = resume_timer::warning() {
                    log::warn!("the hook supervisor {warning}");
                }

                if self.is_locked_out {
                    self.is_locked_out = false;
                    log::info!("the hook supervisor has acquired hooks.lock");
                    // So far, the node has been shown as unfit to be master because of the wait for
                    // hooks.lock. It stays unfit until the `backup` hook has cleaned up, so show
                    // that as the new reason.
                    self.mark_unfit(NOT_CLEANED_UP);
                }

                self.was_ready = true;
                self.scheduler.on_input(now, SchedulerInput::Ready);
            }
            // The supervisor of an earlier daemon still holds hooks.lock.
            HookReport::Waits { words: reason } => {
                self.is_locked_out = true;
                log::warn!("hooks cannot run yet: {reason}");
                self.mark_unfit(&reason);
            }
            HookReport::Line { id, text } => {
                if let Some(hook) = self.scheduler.hook_of(id) {
                    outcome::line(hook, &text);
                }
            }
            HookReport::Ended { id, end, last, dropped, took_ms } => {
                if let Some(hook) = self.scheduler.hook_of(id) {
                    let ran = outcome::HookOutcome { end, last, dropped, took_ms };
                    outcome::report(&self.driver, hook, &ran);
                }

                // Hooks that a reload has just added (`is_lenient`) do not make the node unfit to
                // be master, as long as nothing fails. If this hook has failed, mark the node as
                // unfit.
                if self.is_lenient && !end.is_success() {
                    self.mark_unfit(NOT_CLEANED_UP);
                }

                self.scheduler.on_input(now, SchedulerInput::Ended { id, end });
            }
            // The supervisor has attempted the cleanup, and all processes of the term are dead.
            HookReport::Gone => self.scheduler.on_input(now, SchedulerInput::Gone),
            HookReport::Beat => {}
            HookReport::Failed { words: reason } => self.abandon_supervisor(&reason),
        }
    }

    /// Sends a periodic heartbeat to the supervisor while it is running a hook or is responsible
    /// for a cleanup. Kills the supervisor if it leaves too many heartbeats unanswered.
    ///
    /// The limit counts heartbeats instead of elapsed time. If the daemon itself is paused, it
    /// sends no heartbeats, so the supervisor is not blamed for the silence.
    pub(super) fn send_heartbeat(&mut self) {
        let now = clock::now();
        if !self.scheduler.is_busy() {
            self.missed_beats = 0;
            self.next_beat = now.after(BEAT);
        } else if now.may_have_reached(self.next_beat) {
            self.next_beat = now.after(BEAT);
            // Count the heartbeat as missed in advance. Any report from the supervisor resets the
            // count.
            self.missed_beats += 1;
            if self.missed_beats > BEATS_MISSED_MAX {
                self.abandon_supervisor("it stopped responding");
            } else {
                self.send_command(&HookCommand::Beat);
            }
        }
    }

    /// Sends `command` to the supervisor. Kills the supervisor if it does not accept the command.
    pub(super) fn send_command(&mut self, command: &HookCommand) {
        if let SupervisorState::Running(handle) = &self.supervisor
            && !handle.send(command)
        {
            self.abandon_supervisor("it does not accept commands");
        }
    }

    /// Kills a supervisor that has failed, together with all processes that it runs.
    pub(super) fn abandon_supervisor(&mut self, why: &str) {
        // Hooks that a reload has just added (`is_lenient`) do not make the node unfit to be
        // master, as long as nothing fails. But their supervisor has failed, so mark the node as
        // unfit.
        if self.is_lenient {
            self.mark_unfit(NOT_CLEANED_UP);
        }

        // `SupervisorState::None` is a placeholder while the handle moves from `Running` to `Lost`.
        let next = clock::now().after(RESTART_DELAY);
        let previous = std::mem::replace(&mut self.supervisor, SupervisorState::None { next });
        if let SupervisorState::Running(handle) = previous {
            handle.kill();
            let message = format!("lost the hook supervisor: {why}");
            self.driver.report_event(DaemonEvent::new(Code::GuardLost, message));
            self.supervisor = SupervisorState::Lost(handle);
            self.scheduler.on_input(clock::now(), SchedulerInput::Broken);
        }
    }

    /// Kills the remaining processes of a lost supervisor. Once they are all dead, starts a new
    /// supervisor.
    pub(super) fn replace_lost_supervisor(&mut self) {
        if let SupervisorState::Lost(handle) = &self.supervisor {
            // Processes may still be alive if the supervisor has not been reaped, or if any of its
            // orphans are left. `clear` tries once to kill the orphans, and returns whether any
            // remain.
            let may_have_survivors = !handle.is_reaped() || self.orphans.clear() == Left::Something;
            if may_have_survivors {
                return self.log_survivors();
            }

            // All processes of the lost supervisor are dead, so a new supervisor may start. If the
            // lost supervisor failed before it became ready, the new one may do the same. Pause in
            // that case, to avoid a busy loop.
            self.backoff = KillBackoff::default();
            let pause = if self.was_ready { Duration::ZERO } else { RESTART_DELAY };
            self.was_ready = false;
            self.supervisor = SupervisorState::None { next: clock::now().after(pause) };
            self.scheduler.on_input(clock::now(), SchedulerInput::Swept);
        }

        let SupervisorState::None { next } = self.supervisor else { return };
        if clock::now().has_surely_reached(next) {
            self.start_supervisor();
        }
    }

    /// Starts a new supervisor. If that fails, schedules the next attempt.
    fn start_supervisor(&mut self) {
        self.missed_beats = 0;

        let started =
            HookSupervisorHandle::start(Some(&self.lock), self.hook_config.limits(), None);
        self.supervisor = match started {
            Ok(handle) => SupervisorState::Running(handle),
            Err(error) => {
                let why = format!("cannot start the hook supervisor: {error}");
                repeated(Level::Error, why);
                SupervisorState::None { next: clock::now().after(RESTART_DELAY) }
            }
        };
    }

    /// Periodically logs the processes that have survived SIGKILL, because they are blocked in the
    /// kernel.
    fn log_survivors(&mut self) {
        if self.backoff.is_report_due(clock::now()) {
            log::error!(
                "killing the processes of a lost hook supervisor: {}; until they have exited, no \
                 hook runs, and this node does not vote if they ran as master",
                self.orphans.names()
            );
        }
    }
}
