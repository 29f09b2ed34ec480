//! The events of the hook scheduler, and how each one changes the scheduler's state.
//!
//! The event handlers start no hook. They only update the state and queue actions, which
//! `next_action` returns before it decides anything new. The parent module lists the legal
//! combinations of state.

use quorate_protocol::types::{Moment, Term};
use quorate_settings::hooks::OnFail;
use quorate_supervisor::hooks::messages::HookExit;

use super::{
    Armed, Attempts, Cleanup, Grant, GrantPhase, HookScheduler, SchedulerAction, State, Supervisor,
    retry_pause,
};

/// The maximum number of times in a row that a failed `master` hook is retried without a pause. The
/// pause is skipped if a network link came up while the hook ran. The limit prevents a busy loop if
/// the hook itself brings the link up.
const SKIPPED_PAUSES_MAX: u32 = 3;

/// An event for the scheduler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SchedulerInput {
    /// A supervisor accepts commands, and no process of an earlier hook is alive.
    Ready,
    /// The supervisor has died, stopped responding, or failed. Its hooks may still be running.
    Broken,
    /// All processes of the broken supervisor are dead.
    Swept,
    /// This node may act as master in `term`.
    Granted {
        /// The term, which hooks also use as their fencing token.
        term: Term,
    },
    /// This node has to stop acting as master in `term`.
    Stop {
        term: Term,
        /// The time at which all remaining hook processes are killed.
        kill: Moment,
    },
    /// Like `Stop`, but for a planned stop. The lease is still renewed during a planned stop, and
    /// each renewal repeats this event with a later `kill`. If the `backup` hook fails, it is
    /// retried before the stop counts as complete (R83).
    Drain {
        term: Term,
        /// The time at which all remaining hook processes are killed.
        kill: Moment,
    },
    /// The hook run `id` has ended.
    Ended {
        id: u64,
        /// The hook's exit status.
        end: HookExit,
    },
    /// The supervisor has finished ending the term as master: it has tried to clean up with
    /// `backup`, and no hook process is alive.
    Gone,
    /// Reports whether this node can reach a majority of the voters.
    Quorum(bool),
    /// An operator has confirmed that nothing is left to clean up on this machine (R167).
    Confirmed,
    /// A network link has come up. `master` or `check` may have failed because the link was down,
    /// so `master` is retried without the usual pause.
    LinkUp,
}

impl HookScheduler {
    /// Processes an event. The resulting actions are returned by `next_action`.
    pub(crate) fn on_input(&mut self, now: Moment, input: SchedulerInput) {
        match input {
            SchedulerInput::Ready => self.supervisor = Supervisor::Ready,
            SchedulerInput::Broken => self.on_supervisor_broken(),
            SchedulerInput::Swept => self.supervisor = Supervisor::Absent,
            SchedulerInput::Granted { term } => self.on_granted(term),
            SchedulerInput::Stop { term, kill } => self.on_stop(term, kill),
            SchedulerInput::Drain { term, kill } => {
                self.begin_stop(term, GrantPhase::Draining { kill });
            }
            SchedulerInput::Ended { id, end } => self.on_run_ended(now, id, end),
            SchedulerInput::Gone => self.on_gone(now),
            SchedulerInput::Quorum(has_quorum) => self.has_quorum = has_quorum,
            SchedulerInput::LinkUp => self.on_link_up(),
            SchedulerInput::Confirmed => self.on_operator_confirmation(),
        }
    }

    /// Begins a mastership in `term`, unless that term or a later one is already granted.
    fn on_granted(&mut self, term: Term) {
        if self.grant.is_none_or(|grant| grant.term < term) {
            self.grant = Some(Grant { term, phase: GrantPhase::Active });
        }
    }

    /// Begins an unplanned stop, in which the hooks are killed at `kill`. If `term` already has an
    /// earlier kill deadline, that one is kept.
    fn on_stop(&mut self, term: Term, kill: Moment) {
        let earlier_kill =
            self.grant.filter(|grant| grant.term == term).and_then(Grant::kill_deadline);
        let kill = earlier_kill.map_or(kill, |earlier_kill| earlier_kill.earliest(kill));
        self.begin_stop(term, GrantPhase::Stopping { kill });
    }

    /// Begins to stop the mastership of `term`, in the given `phase`. Does nothing if this node has
    /// already become master of a later term.
    ///
    /// The scheduler may never have been told that `term` began. It records the stop anyway,
    /// because its caller waits for a `Confirm` action after every stop.
    fn begin_stop(&mut self, term: Term, phase: GrantPhase) {
        if self.grant.is_none_or(|grant| grant.term <= term) {
            self.grant = Some(Grant { term, phase });
        }
    }

    /// Handles the end of the hook run `id`. An id that is not current is ignored.
    fn on_run_ended(&mut self, now: Moment, id: u64, exit: HookExit) {
        // If this run of `backup` is the cleanup at the end of a term, only store its result.
        // `on_gone` evaluates the result once the supervisor reports that all hooks have stopped.
        if let Some(armed) = &mut self.armed
            && armed.undo_id == Some(id)
        {
            armed.has_undo_succeeded = exit.is_success();
            return;
        }

        let Some(run) = self.run.take_if(|run| run.id == id) else { return };

        // Once an operator has confirmed that nothing is left to clean up, a failed `backup` hook
        // counts as successful (R167).
        let is_excused = run.state == State::Backup && self.is_cleanup_confirmed;
        // A hook that was killed because the mastership ended does not count as failed.
        let was_interrupted = self.armed.is_some() && exit == HookExit::Stopped;

        if run.is_check {
            self.on_check_ended(now, run.state, exit);
        } else if exit.is_success() || is_excused {
            self.mark_applied(run.state);
        } else if !was_interrupted {
            self.on_hook_failed(now, run.state);
        }

        self.skip_pause_if_link_came_up(id);
    }

    /// Schedules a retry of the failed hook for `state`, and applies the `on_fail` setting once the
    /// retries are used up. The run of `backup` that ends a term as master does not get here;
    /// `on_gone` handles its failure.
    fn on_hook_failed(&mut self, now: Moment, state: State) {
        // After a failed `backup`, it is unknown which resources are still set up.
        if state == State::Backup {
            self.mark_unknown();
            self.cleanup = Cleanup::Failed;
        }

        // Count this failure, and schedule the next attempt.
        let previous = self.attempts.filter(|attempts| attempts.state == state);
        let failures = previous.map_or(0, |attempts| attempts.failures).saturating_add(1);
        let retry_at = Some(now.after(retry_pause(failures)));
        self.attempts = Some(Attempts { state, failures, retry_at });
        if failures <= self.policy.retries {
            return;
        }

        // `GiveUp` is reported only once, although the hook may still be retried afterwards.
        if failures == self.policy.retries + 1 {
            self.queued.push_back(SchedulerAction::GiveUp { state });
        }

        // Nothing depends on the success of `no_quorum`, so its failure is always ignored.
        if state == State::NoQuorum || self.policy.on_fail == OnFail::Ignore {
            self.mark_applied(state);
        } else if self.policy.on_fail == OnFail::StepDown && self.grant.is_some() {
            self.queued.push_back(SchedulerAction::StepDown);
        }
    }

    /// Handles the result of the `check` hook. If the check has failed, `master` runs again.
    fn on_check_ended(&mut self, now: Moment, state: State, exit: HookExit) {
        // A check that was killed because the mastership ended has no result.
        if exit == HookExit::Stopped {
            return;
        }

        let was_lost = self.check_results.is_lost();
        if exit.is_success() {
            self.check_results.record_success();
        } else {
            // The check has failed, so schedule another run of `master` to repair the resources.
            // Setting `attempts` marks that run as a retry. A retry gets the same sequence number
            // (`QUORATE_SEQ`) as the previous run.
            let retry_at = self.check_results.record_failure(now);
            self.attempts = Some(Attempts { state, failures: 0, retry_at });
        }
        let is_lost = self.check_results.is_lost();

        // If `check` keeps failing, the master's resources count as lost. With `on_fail:
        // step-down`, this node then steps down. With any other setting, it stays master and keeps
        // rerunning the `master` hook.
        if self.policy.on_fail == OnFail::StepDown {
            if is_lost != was_lost {
                self.queued.push_back(SchedulerAction::Lost { is_lost });
            }
            if is_lost && self.grant.is_some() {
                self.queued.push_back(SchedulerAction::StepDown);
            }
        }
    }

    /// Handles the supervisor's report that it has stopped the hooks and attempted the cleanup. The
    /// supervisor does that when it is ordered to, or on its own when the lease runs out.
    fn on_gone(&mut self, now: Moment) {
        // Ignore the report unless the current supervisor has been sent the cleanup command.
        // Otherwise this attempt at the cleanup is over, so clear `self.armed`. The field is set
        // again below if the cleanup is to be retried.
        let Some(armed) = self.armed.take_if(|armed| !armed.has_lapsed) else { return };

        self.run = None;
        self.attempts = None;
        self.stop_checking();

        // These two values are used only if the cleanup has failed.
        let failures = armed.undo_failures.saturating_add(1);
        let retry_at = Some(now.after(retry_pause(failures)));

        // If the cleanup has failed during a planned stop, retry it before the stop is confirmed
        // (R83). `next_stop_action` starts the retry at `retry_at`.
        let has_undo_failed = armed.undo_id.is_some() && !armed.has_undo_succeeded;
        if has_undo_failed && self.is_draining() && failures <= self.policy.retries {
            self.armed = Some(Armed {
                sent_kill: None,
                has_lapsed: true,
                undo_failures: failures,
                retry_at,
                ..armed
            });
            self.mark_unknown();
            return;
        }

        // The cleanup is over. Its `backup` hook has run with the sequence number `seq + 1` (see
        // `undo`), so advance `seq` to match.
        self.seq += 1;

        if armed.has_undo_succeeded || !self.must_cleanup_succeed(armed) {
            self.mark_applied(State::Backup);
        } else {
            // The cleanup has failed. Mark the machine's state as unknown, which makes the
            // scheduler retry `backup` after the mastership has ended.
            self.mark_unknown();
            self.cleanup = Cleanup::Failed;
            if self.is_draining() {
                // `backup` has used up its retries for this planned stop, so report `GiveUp`.
                //
                // The hook is retried further once the mastership has ended. Carry the failure
                // count over, so that the pauses keep growing and `GiveUp` is not reported a second
                // time.
                self.attempts = Some(Attempts { state: State::Backup, failures, retry_at });
                self.queued.push_back(SchedulerAction::GiveUp { state: State::Backup });
            }
            self.queued.push_back(SchedulerAction::UndoneLate);
        }

        self.end_grant();
    }

    /// Handles the loss of the hook supervisor. If that supervisor was to clean up after the
    /// current term, this node stops being master.
    fn on_supervisor_broken(&mut self) {
        if self.supervisor == Supervisor::Broken {
            return;
        }
        self.supervisor = Supervisor::Broken;
        self.stop_checking();

        // If the supervisor was running a hook or had a cleanup pending, a hook may have been
        // interrupted halfway. It is then unknown which resources are set up on this machine.
        let was_running_hook = self.run.take().is_some();
        if was_running_hook || self.armed.is_some() {
            self.attempts = None;
            self.mark_unknown();
        }

        // The next supervisor has to do the cleanup from the beginning.
        if let Some(armed) = &mut self.armed {
            armed.has_lapsed = true;
            armed.sent_kill = None;
            armed.has_undo_succeeded = false;
            self.end_grant();
        }
    }

    /// Ends the mastership because the hooks have stopped unexpectedly, for example after the
    /// supervisor has died. Does nothing if a stop is already in progress.
    ///
    /// The node cannot simply restart the hooks and remain master: hooks that have begun to stop
    /// must never start again in the same term (R32).
    fn end_grant(&mut self) {
        if let Some(grant) = &mut self.grant
            && grant.phase == GrantPhase::Active
        {
            grant.phase = GrantPhase::AwaitingStop;
            self.queued.push_back(SchedulerAction::End { term: grant.term });
        }
    }

    /// Handles an operator's confirmation that this machine holds no resources from its time as
    /// master. A failing `backup` hook is then not retried any further (R167).
    fn on_operator_confirmation(&mut self) {
        // Ignore the operator's confirmation while this node is still master, or is still cleaning
        // up after its term.
        if self.armed.is_some() {
            return;
        }

        self.is_cleanup_confirmed = true;
        if self.cleanup == Cleanup::Failed {
            self.mark_applied(State::Backup);
        }
    }

    /// Handles a network link that has come up, which may let a failed `master` hook succeed. If no
    /// hook is running, ends any pause before the retry of `master`. Otherwise remembers the
    /// current run, so that `skip_pause_if_link_came_up` can skip the pause if that run fails.
    fn on_link_up(&mut self) {
        match self.run {
            Some(run) => self.run_with_link_up = Some(run.id),
            None => self.end_master_pause(),
        }
    }

    /// Retries `master` without a pause if a network link came up during the run `id`, which has
    /// just ended. The run may have failed only because the link was still down.
    fn skip_pause_if_link_came_up(&mut self, id: u64) {
        if !self.pauses_master() {
            return;
        }
        if self.run_with_link_up != Some(id) {
            self.link_ups_in_a_row = 0;
            return;
        }

        self.link_ups_in_a_row = self.link_ups_in_a_row.saturating_add(1);
        if self.link_ups_in_a_row <= SKIPPED_PAUSES_MAX {
            self.end_master_pause();
        }
    }

    /// Lets a pending retry of `master` start immediately.
    fn end_master_pause(&mut self) {
        if let Some(attempts) = &mut self.attempts
            && matches!(attempts.state, State::Master(_))
        {
            attempts.retry_at = None;
        }
    }
}
