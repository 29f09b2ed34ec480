//! Decides which hook runs when, whether mastership may go on, and when it is really over. It runs
//! nothing and reads no clock: it takes events, and returns one action at a time until there is
//! none.
//!
//! ```text
//! wanted:   granted ──► master(term)      else a majority is heard ──► backup, or no_quorum
//! applied:  the state set up by the last hook that succeeded; none if unknown
//! ```
//!
//! Hooks run one at a time, and each brings `applied` closer to what is wanted at that moment.
//! States that were wanted only in the meantime are skipped. If `applied` is unknown, `backup` runs
//! first. While `master` is applied, `check` monitors it. When that first fails, `master` runs
//! again. If it still fails then, what `master` set up is lost.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_config::settings::hooks::{HookName, OnFail};
use quorate_protocol::backoff::Backoff;
use quorate_protocol::takeover::HOOK_RETRIES;
use quorate_protocol::types::{Moment, Term};
use quorate_protocol::undo::UndoState;
use quorate_supervisor::hooks::messages::HookExit;

/// The interval between runs of `check`.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(3);
/// The pauses before `master` runs again while `check` goes on failing.
const REPAIRS: Backoff = Backoff { first: CHECK_EVERY, ..HOOK_RETRIES };
/// How many pauses in a row are skipped for links that came up during a run. The hook itself may
/// bring them up.
const SKIPPED_PAUSES_MAX: u32 = 3;

/// A state that a hook sets up on this machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum State {
    Master(Term),
    /// Another node is master, or may be.
    Backup,
    /// No majority is heard.
    NoQuorum,
}

impl State {
    /// The hook that sets it up.
    pub fn hook(self) -> HookName {
        match self {
            Self::Master(_) => HookName::Master,
            Self::Backup => HookName::Backup,
            Self::NoQuorum => HookName::NoQuorum,
        }
    }
}

/// The settings of node.yaml that affect scheduling.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HookPolicy {
    /// Whether there is a `master` hook.
    pub has_master: bool,
    /// Whether there is a `check` hook beside it.
    pub has_check: bool,
    /// Whether there is a `backup` hook.
    pub has_backup: bool,
    /// Whether there is a `no_quorum` hook.
    pub has_no_quorum: bool,
    /// How often a failed hook is retried before it counts as failed permanently.
    pub retries: u32,
    /// What happens then.
    pub on_fail: OnFail,
    /// How long killing may take.
    pub kill_time: Duration,
}

impl HookPolicy {
    /// Whether a mastership counts as undone only once `backup` has succeeded.
    pub(crate) fn requires_backup_success(&self) -> bool {
        self.has_backup && self.on_fail != OnFail::Ignore
    }

    /// How long `backup` may take with all its retries and the pauses between them, if one run
    /// takes `timeout` at most.
    pub(crate) fn undo_time(&self, timeout: Duration) -> Duration {
        // Each run also has to be started, and what it leaves behind to be killed.
        let runs = (timeout + Duration::from_secs(1)) * (self.retries + 1);
        runs + (1..=self.retries).map(pause).sum::<Duration>()
    }
}

/// An event for the scheduler.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SchedulerInput {
    /// A supervisor is ready; nothing else of hooks is alive.
    Ready,
    /// The supervisor is dead, silent or useless. What it ran may be alive.
    Broken,
    /// Nothing that the broken supervisor ran is alive.
    Swept,
    /// This node acts in `term`.
    Granted {
        /// The fencing token.
        term: Term,
    },
    /// This node has to stop acting in `term`.
    Stop {
        term: Term,
        /// When all living processes are killed.
        kill: Moment,
    },
    /// The same in a planned end: `kill` moves while the lease is renewed, and a `backup` that
    /// fails is retried before the end is confirmed (R83).
    Drain {
        term: Term,
        /// When all living processes are killed.
        kill: Moment,
    },
    /// A run ended.
    Ended {
        id: u64,
        /// How it ended.
        end: HookExit,
    },
    /// The supervisor reports that nothing is alive of what it was armed for.
    Gone,
    /// Whether a majority is heard.
    Quorum(bool),
    /// An operator has confirmed that this machine holds nothing (R167).
    Confirmed,
    /// An interface has a carrier, which a failed `master` or `check` may have lacked. It ends the
    /// pause only a few times in a row, because a hook may bring the link up itself.
    LinkUp,
}

/// An action for the thread of the role hooks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SchedulerAction {
    /// Do nothing until there is an event, or until `wake`.
    Idle {
        /// When to call `next_action` again.
        wake: Option<Moment>,
    },
    /// Tell the supervisor until when it may act in `term`, and how to undo that.
    Arm {
        term: Term,
        /// The run that undoes it, if there is a hook for that.
        undo: Option<u64>,
    },
    /// Run the hook for `state`.
    Run {
        /// Identifies the run.
        id: u64,
        /// The state to set up.
        state: State,
        /// Counts all states that were ever wanted: a larger number is later.
        seq: u64,
    },
    /// Run the hook that checks whether what `master` set up is still there.
    Check {
        /// Identifies the run.
        id: u64,
        /// The state for which `master` ran.
        state: State,
        /// As in `Run`.
        seq: u64,
    },
    /// Report whether what `master` set up is lost and running it again does not help.
    Lost { is_lost: bool },
    /// Tell the supervisor to end and undo everything by `kill`.
    Stop {
        /// When all living processes are killed.
        kill: Moment,
    },
    /// Tell the supervisor, after `Stop`, that it has until `kill`.
    Postpone {
        /// When all living processes are killed.
        kill: Moment,
    },
    /// Kill the supervisor: it did not end in time what acts.
    Abandon,
    /// Confirm that nothing acts in `term` any more.
    Confirm { term: Term },
    /// End mastership of `term` at once.
    End { term: Term },
    /// Hand mastership over, if another node is ready.
    StepDown,
    /// Report whether this node may be elected, as far as hooks are concerned.
    Condition {
        /// Whether it may.
        is_ready: bool,
    },
    /// Record the current state of this machine; none if it is unknown.
    Record {
        /// The state that the last hook set up.
        state: Option<State>,
        /// As in `Run`.
        seq: u64,
    },
    /// Report that the hook for `state` has failed too often.
    GiveUp { state: State },
    /// Report that what was done as master was not undone before mastership had to be over.
    UndoneLate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Guard {
    Absent,
    Ready,
    Broken,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Grant {
    term: Term,
    /// Set once acting has to end: when living processes are killed.
    stop: Option<Moment>,
    /// Whether nothing more is started in this mastership.
    is_over: bool,
    /// Whether it ends by `Drain`.
    is_planned: bool,
}

/// A supervisor that acts for mastership, or did when it was lost.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Armed {
    undo: Option<u64>,
    is_undone: bool,
    /// The last kill deadline that it was given since it was told to stop.
    told_kill: Option<Moment>,
    /// Whether the supervisor that was armed is gone, or has to be armed again for a retry.
    is_lost: bool,
    /// How often `undo` has failed in a planned end, and when it may run again.
    failed: u32,
    retry_at: Option<Moment>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Run {
    id: u64,
    state: State,
    is_check: bool,
}

/// What is left of the last mastership of this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PendingUndo {
    Nothing,
    /// Possibly everything: `backup` has not ended yet.
    Due,
    /// `backup` failed, or was cut short. If this node leads again, `master` runs over what is left
    /// (R85, R221).
    Failed,
}

/// Attempts to reach the latest wanted state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Tries {
    state: State,
    failed: u32,
    next: Option<Moment>,
}

/// The scheduler's knowledge of hooks and of this machine.
#[derive(Debug)]
pub(crate) struct HookScheduler {
    policy: HookPolicy,
    supervisor: Guard,
    grant: Option<Grant>,
    armed: Option<Armed>,
    run: Option<Run>,
    tries: Option<Tries>,
    applied: Option<State>,
    /// The last term in which hooks acted on this machine, or zero.
    last_term: Term,
    pending_undo: PendingUndo,
    /// Whether an operator has confirmed that nothing is left, and `master` has not run since.
    is_confirmed: bool,
    check_results: CheckResults,
    /// The last run during which a link came up.
    overtaken_run: Option<u64>,
    skipped_pauses: u32,
    has_quorum: bool,
    ids: u64,
    seq: u64,
    told_ready: Option<bool>,
    due: VecDeque<SchedulerAction>,
}

impl HookScheduler {
    /// Starts with an unknown state of this machine; `seq` and `last_term` are the last recorded
    /// ones.
    pub(crate) fn new(policy: HookPolicy, seq: u64, last_term: Term) -> Self {
        Self {
            policy,
            supervisor: Guard::Absent,
            grant: None,
            armed: None,
            run: None,
            tries: None,
            applied: None,
            last_term,
            pending_undo: PendingUndo::Due,
            is_confirmed: false,
            check_results: CheckResults::default(),
            overtaken_run: None,
            skipped_pauses: 0,
            has_quorum: true,
            ids: 0,
            seq,
            told_ready: None,
            due: VecDeque::new(),
        }
    }

    /// Changes the settings, from the next run on.
    pub(crate) fn set_policy(&mut self, policy: HookPolicy) {
        self.policy = policy;
    }

    /// The state that the last successful hook set up, if it is known.
    pub(crate) fn applied(&self) -> Option<State> {
        self.applied
    }

    /// The term that `backup` undoes: the last one in which hooks acted here, or zero.
    pub(crate) fn last_term(&self) -> Term {
        self.last_term
    }

    /// Whether that term is undone (R84).
    pub(crate) fn undo_state(&self) -> UndoState {
        match self.pending_undo {
            _ if !self.policy.requires_backup_success() => UndoState::Done,
            PendingUndo::Nothing => UndoState::Done,
            PendingUndo::Due => UndoState::Pending(self.last_term),
            PendingUndo::Failed => UndoState::Failed(self.last_term),
        }
    }

    /// Whether `master` may run, so that `LinkUp` matters.
    pub(crate) fn needs_links(&self) -> bool {
        self.policy.has_master && self.grant.is_some_and(|grant| !grant.is_over)
    }

    /// Whether `master` waits for its next attempt.
    pub(crate) fn pauses_master(&self) -> bool {
        self.tries.is_some_and(|it| it.next.is_some() && matches!(it.state, State::Master(_)))
    }

    /// Whether `backup` is running outside of a mastership.
    pub(crate) fn runs_backup(&self) -> bool {
        self.run.is_some_and(|run| run.state == State::Backup)
    }

    /// Whether the supervisor has anything to do; its silence is then a fault.
    pub(crate) fn is_busy(&self) -> bool {
        self.run.is_some() || self.is_armed()
    }

    /// Whether the supervisor acts for mastership.
    pub(crate) fn is_armed(&self) -> bool {
        self.armed.is_some_and(|armed| !armed.is_lost)
    }

    /// The hook of the run `id`.
    pub(crate) fn hook_of(&self, id: u64) -> Option<HookName> {
        let is_undo = self.armed.is_some_and(|armed| armed.undo == Some(id));
        let run = self.run.filter(|run| run.id == id);
        let run = run.map(|run| if run.is_check { HookName::Check } else { run.state.hook() });
        run.or(is_undo.then_some(HookName::Backup))
    }

    /// The run that undoes what was done as master, and its sequence number.
    pub(crate) fn undo(&self) -> Option<(u64, u64)> {
        self.armed.and_then(|armed| armed.undo).map(|id| (id, self.seq + 1))
    }

    /// Processes an event.
    pub(crate) fn on_input(&mut self, now: Moment, heard: SchedulerInput) {
        let known = self.grant.map(|grant| grant.term);
        match heard {
            SchedulerInput::Ready => self.supervisor = Guard::Ready,
            SchedulerInput::Broken => self.lose_guard(),
            SchedulerInput::Swept => self.supervisor = Guard::Absent,
            SchedulerInput::Granted { term } if known.is_none_or(|known| known < term) => {
                self.grant = Some(Grant { term, stop: None, is_over: false, is_planned: false });
            }
            // A stop is confirmed even if its grant was never seen here.
            SchedulerInput::Stop { term, kill } if known.is_none_or(|known| known <= term) => {
                let known = self.grant.filter(|grant| grant.term == term);
                let old = known.and_then(|grant| grant.stop);
                let kill = old.map_or(kill, |old| old.earliest(kill));
                self.grant =
                    Some(Grant { term, stop: Some(kill), is_over: true, is_planned: false });
            }
            SchedulerInput::Drain { term, kill } if known.is_none_or(|known| known <= term) => {
                self.grant =
                    Some(Grant { term, stop: Some(kill), is_over: true, is_planned: true });
            }
            SchedulerInput::Granted { .. }
            | SchedulerInput::Stop { .. }
            | SchedulerInput::Drain { .. } => {}
            SchedulerInput::Ended { id, end } => self.ended(now, id, end),
            SchedulerInput::Gone => self.gone(now),
            SchedulerInput::Quorum(has_quorum) => self.has_quorum = has_quorum,
            SchedulerInput::LinkUp if self.run.is_some() => {
                self.overtaken_run = self.run.map(|run| run.id);
            }
            SchedulerInput::LinkUp => self.end_pause(),
            SchedulerInput::Confirmed => self.confirm(),
        }
    }

    /// Gives up a `backup` that fails. A confirmation says nothing about a running mastership.
    fn confirm(&mut self) {
        if self.armed.is_some() {
            return;
        }
        self.is_confirmed = true;
        if self.pending_undo == PendingUndo::Failed {
            self.mark_applied(State::Backup);
        }
    }

    /// The next action, which then counts as done.
    pub(crate) fn next_action(&mut self, now: Moment) -> SchedulerAction {
        if let Some(due) = self.due.pop_front() {
            return due;
        }
        let is_ready =
            self.supervisor == Guard::Ready && (self.applied.is_some() || self.resumes());
        if self.told_ready != Some(is_ready) {
            self.told_ready = Some(is_ready);
            return SchedulerAction::Condition { is_ready };
        }
        match self.grant {
            Some(Grant { term, stop: Some(kill), .. }) => self.stop(now, term, kill),
            Some(Grant { stop: None, .. }) | None => self.proceed(now),
        }
    }

    /// The next action until nothing of `term` is alive.
    fn stop(&mut self, now: Moment, term: Term, kill: Moment) -> SchedulerAction {
        let is_planned = self.is_planned();
        let Some(armed) = &mut self.armed else {
            self.grant = None;
            return SchedulerAction::Confirm { term };
        };
        // If a supervisor was lost, its processes are dead; the next one may still undo their work
        // in time.
        let is_hopeless = armed.undo.is_none() || now.may_have_reached(kill);
        // Half of the time that killing may take belongs to the supervisor, the other half to this
        // process.
        let end = kill.after(self.policy.kill_time / 2);
        match self.supervisor {
            Guard::Broken => SchedulerAction::Idle { wake: None },
            Guard::Absent if !is_hopeless => SchedulerAction::Idle { wake: Some(kill) },
            Guard::Ready if armed.is_lost && !is_hopeless => {
                if let Some(at) = armed.retry_at.filter(|at| !now.has_surely_reached(*at)) {
                    return SchedulerAction::Idle { wake: Some(at.earliest(kill)) };
                }
                armed.is_lost = false;
                SchedulerAction::Arm { term, undo: armed.undo }
            }
            Guard::Absent => self.give_up_undo(now),
            Guard::Ready if armed.is_lost => self.give_up_undo(now),
            Guard::Ready if armed.told_kill.is_none() => {
                armed.told_kill = Some(kill);
                if is_planned {
                    // `Stop` alone never extends the deadline that the supervisor knows.
                    self.due.push_back(SchedulerAction::Postpone { kill });
                }
                SchedulerAction::Stop { kill }
            }
            Guard::Ready if is_planned && armed.told_kill != Some(kill) => {
                armed.told_kill = Some(kill);
                SchedulerAction::Postpone { kill }
            }
            Guard::Ready if now.may_have_reached(end) => SchedulerAction::Abandon,
            Guard::Ready => SchedulerAction::Idle { wake: Some(end) },
        }
    }

    /// Lets mastership end: nothing of it is alive, although nothing was undone.
    fn give_up_undo(&mut self, now: Moment) -> SchedulerAction {
        let is_late = self.armed.take().is_some_and(|armed| self.needs_undo(armed));
        if !is_late {
            return self.next_action(now);
        }
        self.pending_undo = PendingUndo::Failed;
        SchedulerAction::UndoneLate
    }

    fn is_planned(&self) -> bool {
        self.grant.is_some_and(|grant| grant.is_planned)
    }

    /// Whether this node leads again after a mastership that `backup` could not undo.
    fn resumes(&self) -> bool {
        let is_granted = self.grant.is_some_and(|grant| !grant.is_over);
        let has_failed = self.pending_undo == PendingUndo::Failed && self.last_term != Term(0);
        is_granted && (has_failed || self.is_armed())
    }

    fn needs_undo(&self, armed: Armed) -> bool {
        armed.undo.is_some() && self.policy.on_fail != OnFail::Ignore
    }

    /// The next action towards the wanted state.
    fn proceed(&mut self, now: Moment) -> SchedulerAction {
        let is_over = self.grant.is_some_and(|grant| grant.is_over);
        if self.supervisor != Guard::Ready || self.run.is_some() || is_over {
            return SchedulerAction::Idle { wake: None };
        }
        let wanted = self.wanted();
        if self.applied == Some(wanted) && !self.check_results.is_broken() {
            return self.schedule_check(now, wanted);
        }
        if let (State::Master(term), None) = (wanted, self.armed)
            && (self.policy.has_master || self.policy.has_backup)
        {
            let undo = self.policy.has_backup.then(|| self.next_id());
            self.armed = Some(Armed { undo, ..Armed::default() });
            (self.last_term, self.pending_undo) = (term, PendingUndo::Due);
            self.is_confirmed = false;
            return SchedulerAction::Arm { term, undo };
        }
        if self.tries.is_none_or(|tries| tries.state != wanted) {
            self.tries = Some(Tries { state: wanted, failed: 0, next: None });
            self.seq += 1;
        }
        if !self.has_hook(wanted) {
            self.mark_applied(wanted);
            return self.next_action(now);
        }
        let next = self.tries.and_then(|tries| tries.next);
        if let Some(next) = next.filter(|next| !now.has_surely_reached(*next)) {
            return SchedulerAction::Idle { wake: Some(next) };
        }
        let id = self.next_id();
        self.run = Some(Run { id, state: wanted, is_check: false });
        SchedulerAction::Run { id, state: wanted, seq: self.seq }
    }

    fn wanted(&self) -> State {
        match (self.applied, self.grant) {
            // Leftovers are removed first, whatever else is wanted.
            (None, _) if self.armed.is_none() && !self.resumes() => State::Backup,
            (_, Some(grant)) => State::Master(grant.term),
            (_, None) if !self.has_quorum && self.policy.has_no_quorum => State::NoQuorum,
            (_, None) => State::Backup,
        }
    }

    fn has_hook(&self, state: State) -> bool {
        match state {
            State::Master(_) => self.policy.has_master,
            State::Backup => self.policy.has_backup,
            State::NoQuorum => self.policy.has_no_quorum,
        }
    }

    fn mark_applied(&mut self, state: State) {
        self.check_results.restored();
        if state == State::Backup {
            self.skipped_pauses = 0;
            self.pending_undo = PendingUndo::Nothing;
        }
        (self.applied, self.tries) = (Some(state), None);
        self.due.push_back(SchedulerAction::Record { state: Some(state), seq: self.seq });
    }

    /// The state of this machine becomes unknown.
    fn invalidate(&mut self) {
        if self.applied.take().is_some() {
            self.due.push_back(SchedulerAction::Record { state: None, seq: self.seq });
        }
    }

    fn ended(&mut self, now: Moment, id: u64, end: HookExit) {
        if let Some(armed) = self.armed.as_mut().filter(|armed| armed.undo == Some(id)) {
            armed.is_undone = end.is_success();
            return;
        }
        let Some(run) = self.run.take_if(|run| run.id == id) else { return };
        let is_cut_short = self.armed.is_some() && end == HookExit::Stopped;
        if run.is_check {
            self.checked(now, run.state, end);
        } else if end.is_success() || run.state == State::Backup && self.is_confirmed {
            self.mark_applied(run.state);
        } else if !is_cut_short {
            self.failed(now, run.state);
        }
        if self.pauses_master() {
            let is_overtaken = self.overtaken_run == Some(id);
            self.skipped_pauses =
                if is_overtaken { self.skipped_pauses.saturating_add(1) } else { 0 };
            if is_overtaken && self.skipped_pauses <= SKIPPED_PAUSES_MAX {
                self.end_pause();
            }
        }
    }

    fn end_pause(&mut self) {
        if self.pauses_master() {
            self.tries.iter_mut().for_each(|tries| tries.next = None);
        }
    }

    fn failed(&mut self, now: Moment, state: State) {
        if state == State::Backup {
            self.invalidate();
            self.pending_undo = PendingUndo::Failed;
        }
        let before = self.tries.filter(|tries| tries.state == state).map_or(0, |one| one.failed);
        let failed = before.saturating_add(1);
        self.tries = Some(Tries { state, failed, next: Some(now.after(pause(failed))) });
        if failed <= self.policy.retries {
            return;
        }
        if failed == self.policy.retries + 1 {
            self.due.push_back(SchedulerAction::GiveUp { state });
        }
        match (state, self.policy.on_fail) {
            // Nothing depends on `no_quorum`.
            (State::NoQuorum, _) | (_, OnFail::Ignore) => self.mark_applied(state),
            (_, OnFail::StepDown) if self.grant.is_some() => {
                self.due.push_back(SchedulerAction::StepDown);
            }
            (_, OnFail::StepDown | OnFail::Retry) => {}
        }
    }

    /// The supervisor ended what it was armed for, when told to or by its clocks.
    fn gone(&mut self, now: Moment) {
        let Some(armed) = self.armed.take_if(|armed| !armed.is_lost) else { return };
        (self.run, self.tries) = (None, None);
        self.end_checks();
        let failed = armed.failed.saturating_add(1);
        let retry_at = Some(now.after(pause(failed)));
        let has_failed = armed.undo.is_some() && !armed.is_undone;
        if has_failed && self.is_planned() && failed <= self.policy.retries {
            self.armed = Some(Armed { told_kill: None, is_lost: true, failed, retry_at, ..armed });
            return self.invalidate();
        }
        self.seq += 1;
        if armed.is_undone || !self.needs_undo(armed) {
            self.mark_applied(State::Backup);
        } else {
            self.invalidate();
            self.pending_undo = PendingUndo::Failed;
            if self.is_planned() {
                self.tries = Some(Tries { state: State::Backup, failed, next: retry_at });
                self.due.push_back(SchedulerAction::GiveUp { state: State::Backup });
            }
            self.due.push_back(SchedulerAction::UndoneLate);
        }
        self.end_grant();
    }

    fn lose_guard(&mut self) {
        if self.supervisor == Guard::Broken {
            return;
        }
        self.supervisor = Guard::Broken;
        self.end_checks();
        if self.run.take().is_some() || self.armed.is_some() {
            self.tries = None;
            self.invalidate();
        }
        if let Some(armed) = &mut self.armed {
            (armed.is_lost, armed.told_kill, armed.is_undone) = (true, None, false);
            self.end_grant();
        }
    }

    /// What has begun to end is not started again in the same term (R32).
    fn end_grant(&mut self) {
        if let Some(grant) = self.grant.as_mut().filter(|grant| !grant.is_over) {
            grant.is_over = true;
            self.due.push_back(SchedulerAction::End { term: grant.term });
        }
    }

    /// Schedules the checks of what `master` set up, which others may remove.
    fn schedule_check(&mut self, now: Moment, state: State) -> SchedulerAction {
        let is_kept = matches!(state, State::Master(_)) && self.policy.has_check && self.is_armed();
        if !is_kept {
            self.end_checks();
            return self.due.pop_front().unwrap_or(SchedulerAction::Idle { wake: None });
        }
        let next = self.check_results.next(now);
        if !now.has_surely_reached(next) {
            return SchedulerAction::Idle { wake: Some(next) };
        }
        let id = self.next_id();
        self.run = Some(Run { id, state, is_check: true });
        SchedulerAction::Check { id, state, seq: self.seq }
    }

    /// A check ended. The result of one that was cut short means nothing.
    fn checked(&mut self, now: Moment, state: State, end: HookExit) {
        if end == HookExit::Stopped {
            return;
        }
        let was_lost = self.check_results.is_lost();
        if let CheckOutcome::RunAgain { at } =
            self.check_results.record_check(now, end.is_success())
        {
            self.tries = Some(Tries { state, failed: 0, next: at });
        }
        let is_lost = self.check_results.is_lost();
        if self.policy.on_fail != OnFail::StepDown {
            return;
        }
        if is_lost != was_lost {
            self.due.push_back(SchedulerAction::Lost { is_lost });
        }
        if is_lost && self.grant.is_some() {
            self.due.push_back(SchedulerAction::StepDown);
        }
    }

    /// Ends the checks.
    fn end_checks(&mut self) {
        if std::mem::take(&mut self.check_results).is_lost() {
            self.due.push_back(SchedulerAction::Lost { is_lost: false });
        }
    }

    fn next_id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }
}

/// What follows from a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CheckOutcome {
    /// The check passed.
    Passed,
    /// `master` runs again.
    RunAgain {
        /// The earliest time for that.
        at: Option<Moment>,
    },
}

/// The results of all checks in one mastership.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct CheckResults {
    next: Option<Moment>,
    /// How many checks in a row failed.
    failed: u32,
    is_broken: bool,
}

impl CheckResults {
    /// When the next check is due.
    fn next(&mut self, now: Moment) -> Moment {
        // After `master` ran again, its work is checked at once.
        let pause = if self.failed == 0 { CHECK_EVERY } else { Duration::ZERO };
        *self.next.get_or_insert(now.after(pause))
    }

    /// Processes the result of a check.
    fn record_check(&mut self, now: Moment, is_well: bool) -> CheckOutcome {
        self.next = None;
        self.is_broken = !is_well;
        if is_well {
            self.failed = 0;
            return CheckOutcome::Passed;
        }
        self.failed = self.failed.saturating_add(1);
        let pause = REPAIRS.pause(self.failed.saturating_sub(2));
        CheckOutcome::RunAgain { at: self.is_lost().then(|| now.after(pause)) }
    }

    /// `master` ran again.
    fn restored(&mut self) {
        self.is_broken = false;
    }

    /// Whether `master` has to run again.
    fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Whether the check still failed after `master` had run again.
    fn is_lost(&self) -> bool {
        self.failed > 1
    }
}

fn pause(failed: u32) -> Duration {
    HOOK_RETRIES.pause(failed.saturating_sub(1))
}
