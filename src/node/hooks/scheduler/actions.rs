//! The actions of the hook scheduler, and the choice of the next one.
//!
//! `next_action` tries these in order:
//!
//! 1. an action that is already queued;
//! 2. a report that this node has become fit or unfit to be elected;
//! 3. the next step in stopping a mastership (`next_stop_action`);
//! 4. the next hook that brings the machine into the wanted state (`next_hook_action`).
//!
//! The parent module lists the legal combinations of the scheduler's fields.
//!
//! A `Moment` holds the readings of two clocks. A pause ends when both clocks have reached its end
//! (`has_surely_reached`). A kill deadline counts as passed as soon as either clock has reached it
//! (`may_have_reached`).

use quorate_protocol::types::{Moment, Term};

use super::{Armed, Attempts, Cleanup, Grant, GrantPhase, HookScheduler, Run, State, Supervisor};

/// An action that the scheduler's caller has to perform.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SchedulerAction {
    /// Do nothing until the next event, or until `wake`.
    Idle {
        /// When to call `next_action` again.
        wake: Option<Moment>,
    },
    /// Arm the supervisor: send it the lease deadlines of `term`, and the cleanup command.
    Arm {
        term: Term,
        /// The id for the run of `backup` that will clean up after this term, or `None` if there is
        /// no `backup` hook.
        undo: Option<u64>,
    },
    /// Run the hook for `state`.
    Run {
        /// The id by which `SchedulerInput::Ended` refers to this run.
        id: u64,
        /// The state to set up.
        state: State,
        /// The hook's `QUORATE_SEQ`, a number that increases with each change of state.
        seq: u64,
    },
    /// Run the `check` hook, which tests whether the resources that `master` set up still exist.
    Check {
        /// The id by which `SchedulerInput::Ended` refers to this run.
        id: u64,
        /// The state that the `master` hook has set up, and that is to be checked.
        state: State,
        /// The hook's `QUORATE_SEQ`.
        seq: u64,
    },
    /// Report whether the master's resources are lost, which means that `check` still fails after
    /// `master` has run again.
    Lost { is_lost: bool },
    /// Order the supervisor to stop the running hook, and to clean up before `kill`.
    Stop {
        /// The time at which all remaining hook processes are killed.
        kill: Moment,
    },
    /// Move the kill deadline of a supervisor that has already received `Stop`.
    Postpone {
        /// The new time at which all remaining hook processes are killed.
        kill: Moment,
    },
    /// Kill the supervisor, because it has not stopped the hooks in time.
    Abandon,
    /// Confirm that no hook process of `term` is alive any more.
    Confirm { term: Term },
    /// End the mastership of `term` immediately. The caller answers with `SchedulerInput::Stop`.
    End { term: Term },
    /// Hand mastership over, if another node is ready to take it.
    StepDown,
    /// Report whether the hooks allow this node to be elected.
    Condition {
        /// True if a supervisor is ready, and the `backup` hook does not have to clean up first.
        is_ready: bool,
    },
    /// Record the state that is applied on this machine.
    Record {
        /// The state that the last hook has set up, or `None` if the state is unknown.
        state: Option<State>,
        /// The hooks' current sequence number (`QUORATE_SEQ`). It is stored so that the numbering
        /// continues after a restart.
        seq: u64,
    },
    /// Report that the hook for `state` has failed and has used up its configured retries.
    GiveUp { state: State },
    /// Report that this node had to stop being master before `backup` had cleaned up successfully.
    UndoneLate,
}

impl HookScheduler {
    /// Returns the next action. The scheduler assumes that the caller performs it.
    pub(crate) fn next_action(&mut self, now: Moment) -> SchedulerAction {
        if let Some(action) = self.queued.pop_front() {
            return action;
        }

        // Report any change in whether the hooks allow this node to be elected. They allow it if a
        // supervisor is ready, and `backup` does not have to clean up first.
        let is_ready = self.supervisor == Supervisor::Ready
            && (self.applied.is_some() || self.may_resume_mastership());
        if self.reported_ready != Some(is_ready) {
            self.reported_ready = Some(is_ready);
            return SchedulerAction::Condition { is_ready };
        }

        let Some(Grant { term, phase }) = self.grant else { return self.next_hook_action(now) };
        match phase {
            GrantPhase::Active => self.next_hook_action(now),
            GrantPhase::AwaitingStop => SchedulerAction::Idle { wake: None },
            GrantPhase::Stopping { kill } | GrantPhase::Draining { kill } => {
                self.next_stop_action(now, term, kill)
            }
        }
    }

    /// Returns the next action that brings the machine closer to the wanted state.
    fn next_hook_action(&mut self, now: Moment) -> SchedulerAction {
        // Hooks need a ready supervisor, and run one at a time.
        if self.supervisor != Supervisor::Ready || self.run.is_some() {
            return SchedulerAction::Idle { wake: None };
        }

        // If the hooks have already set up the wanted state, and `check` has found nothing to
        // repair, only the periodic check remains to be done.
        let wanted = self.wanted();
        if self.applied == Some(wanted) && !self.check_results.needs_repair {
            return self.next_check_action(now, wanted);
        }

        // The first attempt to set up the `wanted` state gets a new sequence number
        // (`QUORATE_SEQ`). Retries keep that number.
        if self.attempts.is_none_or(|attempts| attempts.state != wanted) {
            self.attempts = Some(Attempts { state: wanted, failures: 0, retry_at: None });
            self.seq += 1;
        }

        // Before the `master` hook sets anything up, send the hook supervisor the lease deadlines
        // and the cleanup command. The supervisor can then clean up on its own if the lease runs
        // out. That command gets the next sequence number, so `master` must already have its own.
        if let State::Master(term) = wanted
            && self.armed.is_none()
            && (self.policy.has_master || self.policy.has_backup)
        {
            return self.arm(term);
        }

        // If no hook is configured for the wanted state, there is nothing to run, so the state
        // counts as set up at once.
        if !self.has_hook(wanted) {
            self.mark_applied(wanted);
            return self.next_action(now);
        }

        // Wait for the pause after a failed attempt.
        if let Some(retry_at) = self.attempts.and_then(|attempts| attempts.retry_at)
            && !now.has_surely_reached(retry_at)
        {
            return SchedulerAction::Idle { wake: Some(retry_at) };
        }

        let id = self.next_id();
        self.run = Some(Run { id, state: wanted, is_check: false });
        SchedulerAction::Run { id, state: wanted, seq: self.seq }
    }

    /// Returns the state that the next hook should set up.
    fn wanted(&self) -> State {
        // If the machine's state is unknown, `backup` first removes any leftovers.
        if self.applied.is_none() && self.armed.is_none() && !self.may_resume_mastership() {
            return State::Backup;
        }

        match self.grant {
            Some(grant) => State::Master(grant.term),
            None if !self.has_quorum && self.policy.has_no_quorum => State::NoQuorum,
            None => State::Backup,
        }
    }

    /// Returns whether the `master` hook may run even though it is unknown what the hooks have set
    /// up on this machine.
    ///
    /// Normally the `backup` hook must first remove any leftovers. That step is skipped if this
    /// node becomes master again after `backup` has failed to clean up its previous term (R85,
    /// R221).
    fn may_resume_mastership(&self) -> bool {
        // `backup` can also fail on a node that has never been master, where `last_term` is zero.
        // That does not count as a failed cleanup.
        let has_failed_cleanup = self.cleanup == Cleanup::Failed && self.last_term != Term(0);

        // `has_failed_cleanup` alone is not enough, because `arm` resets `self.cleanup` just before
        // the `master` hook runs. `is_armed` covers the time from then until the hook has
        // succeeded.
        self.has_active_grant() && (has_failed_cleanup || self.is_armed())
    }

    fn has_hook(&self, state: State) -> bool {
        match state {
            State::Master(_) => self.policy.has_master,
            State::Backup => self.policy.has_backup,
            State::NoQuorum => self.policy.has_no_quorum,
        }
    }

    /// Returns the first `Arm` action of `term`, which gives the supervisor the lease deadlines and
    /// the cleanup command. Hooks may set up resources from here on, so a cleanup is recorded as
    /// due.
    fn arm(&mut self, term: Term) -> SchedulerAction {
        let undo_id = self.policy.has_backup.then(|| self.next_id());
        self.armed = Some(Armed { undo_id, ..Armed::default() });
        self.last_term = term;
        self.cleanup = Cleanup::Due;
        self.is_cleanup_confirmed = false;

        // Store the sequence number of `master` now. If the daemon dies while that hook runs, the
        // next daemon must not continue with a lower number than the cleanup has had.
        self.queued.push_back(SchedulerAction::Record { state: self.applied, seq: self.seq });
        SchedulerAction::Arm { term, undo: undo_id }
    }

    /// Returns the next action when the hooks have already set up `state`. On a master, that is a
    /// periodic run of `check`, because other programs may remove the resources that the `master`
    /// hook has set up.
    fn next_check_action(&mut self, now: Moment, state: State) -> SchedulerAction {
        let is_master = matches!(state, State::Master(_));
        let needs_checks = is_master && self.policy.has_check && self.is_armed();
        if !needs_checks {
            self.stop_checking();
            // Return the action that `stop_checking` may have queued. Otherwise there is nothing to
            // do.
            return self.queued.pop_front().unwrap_or(SchedulerAction::Idle { wake: None });
        }

        let check_at = self.check_results.schedule_check(now);
        if !now.has_surely_reached(check_at) {
            return SchedulerAction::Idle { wake: Some(check_at) };
        }

        let id = self.next_id();
        self.run = Some(Run { id, state, is_check: true });
        SchedulerAction::Check { id, state, seq: self.seq }
    }

    /// Returns the next action that is needed to stop acting as master in `term`. `kill` is the
    /// time at which any remaining hook processes are killed. The final action is `Confirm`.
    fn next_stop_action(&mut self, now: Moment, term: Term, kill: Moment) -> SchedulerAction {
        // Once no cleanup is pending, the stop is complete.
        let Some(armed) = self.armed else {
            self.grant = None;
            return SchedulerAction::Confirm { term };
        };

        // A cleanup needs a `backup` hook, and time before the kill deadline.
        let can_still_clean_up = armed.undo_id.is_some() && !now.may_have_reached(kill);

        match self.supervisor {
            // Processes of the broken supervisor may still be alive, so the stop cannot be
            // confirmed yet.
            Supervisor::Broken => SchedulerAction::Idle { wake: None },
            // The broken supervisor's processes are dead. Wait until a new supervisor is ready, so
            // that it can run the cleanup.
            Supervisor::Absent if can_still_clean_up => SchedulerAction::Idle { wake: Some(kill) },
            // The normal case: the supervisor already has the `backup` command with which to clean
            // up. Order it to stop the hooks and run that command.
            Supervisor::Ready if !armed.has_lapsed => self.order_stop(now, armed, kill),
            // The supervisor must be sent the cleanup command again (`Arm`). Either its last
            // attempt at the cleanup has failed, or it has just replaced a broken supervisor.
            Supervisor::Ready if can_still_clean_up => self.arm_again(now, armed, term, kill),
            Supervisor::Absent | Supervisor::Ready => self.give_up_cleanup(now, armed),
        }
    }

    /// Orders the supervisor to stop the hooks and clean up by the deadline `kill`. On later calls,
    /// passes on a postponed deadline, or kills the supervisor if it has missed the deadline.
    fn order_stop(&mut self, now: Moment, armed: Armed, kill: Moment) -> SchedulerAction {
        // If the supervisor has not been sent `Stop` since its last `Arm` command, send it now.
        if armed.sent_kill.is_none() {
            self.armed = Some(Armed { sent_kill: Some(kill), ..armed });
            if self.is_draining() {
                // A `Stop` command can make the supervisor's kill deadline earlier, but not later.
                // In a planned stop, `kill` may be later than the supervisor's deadline, so follow
                // up with `Postpone`.
                self.queued.push_back(SchedulerAction::Postpone { kill });
            }
            return SchedulerAction::Stop { kill };
        }

        // In a planned stop, each renewal of the lease postpones the kill deadline. Pass the new
        // deadline on to the supervisor.
        if self.is_draining() && armed.sent_kill != Some(kill) {
            self.armed = Some(Armed { sent_kill: Some(kill), ..armed });
            return SchedulerAction::Postpone { kill };
        }

        // After the deadline `kill`, all hook processes must be dead within `kill_time`. Give the
        // supervisor half of that time. If it has not finished by then, the daemon uses the other
        // half to kill the supervisor and the hooks itself.
        let abandon_at = kill.after(self.policy.kill_time / 2);
        if now.may_have_reached(abandon_at) {
            SchedulerAction::Abandon
        } else {
            SchedulerAction::Idle { wake: Some(abandon_at) }
        }
    }

    /// Sends the supervisor the cleanup command again, in another `Arm` action. The supervisor runs
    /// that command at the next `Stop`.
    ///
    /// This is needed in two cases:
    /// - The cleanup has failed. A supervisor runs it only once per `Arm`, so a new `Arm` is sent
    ///   at `retry_at`.
    /// - A new supervisor has replaced a broken one, and does not have the command yet.
    fn arm_again(
        &mut self,
        now: Moment,
        armed: Armed,
        term: Term,
        kill: Moment,
    ) -> SchedulerAction {
        if let Some(retry_at) = armed.retry_at
            && !now.has_surely_reached(retry_at)
        {
            return SchedulerAction::Idle { wake: Some(retry_at.earliest(kill)) };
        }

        self.armed = Some(Armed { has_lapsed: false, ..armed });
        SchedulerAction::Arm { term, undo: armed.undo_id }
    }

    /// Lets the mastership end without running `backup` first. No hook process is alive at this
    /// point.
    ///
    /// This is called if there is no `backup` hook, or if the kill deadline has passed. In the
    /// latter case, `backup` runs after the mastership has ended.
    fn give_up_cleanup(&mut self, now: Moment, armed: Armed) -> SchedulerAction {
        self.armed = None;
        if !self.must_cleanup_succeed(armed) {
            return self.next_action(now);
        }

        self.cleanup = Cleanup::Failed;
        SchedulerAction::UndoneLate
    }

    /// Assigns a new run id.
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}
