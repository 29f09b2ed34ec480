//! The state machine that schedules the role hooks `master`, `backup`, `no_quorum` and `check`. It
//! also decides when the hooks' failures end a mastership, and when a mastership has fully stopped.
//!
//! The scheduler runs nothing and reads no clock. Its caller passes events to `on_input`, and then
//! performs the actions from `next_action` until that returns `Idle`. The hooks themselves run in a
//! separate process, the *supervisor*.
//!
//! This file defines the state. `inputs` has the events and their handlers, and `actions` chooses
//! the next action.
//!
//! # Wanted and applied state
//!
//! The *wanted* state is `Master` while this node is master. Otherwise it is `Backup`, or
//! `NoQuorum` if no majority is reachable. The *applied* state is the one that the last successful
//! hook has set up. Whenever the two differ, the hook for the wanted state runs.
//!
//! Hooks run one at a time, and a state that was wanted only during another hook's run is skipped.
//! If the applied state is unknown, as it is at startup, `backup` runs first to remove leftovers.
//! While `Master` is applied, `check` runs periodically; see `CheckResults`.
//!
//! # A mastership
//!
//! Before `master` runs, the supervisor is *armed*: it gets the lease's deadlines and the `backup`
//! command. It can then stop the hooks and run `backup` on its own, even if the daemon hangs. That
//! run of `backup` is called the *cleanup*, or `undo`.
//!
//! ```text
//! inputs:   Granted         Ended            Stop or Drain    Ended, Gone
//!              │              │                    │               │
//!              ▼              ▼                    ▼               ▼
//! actions:  Arm, …, Run     Record, Check, …     Stop            Record, Confirm
//! hooks:    `master`        `check`              cleanup
//! ```
//!
//! # Legal combinations of state
//!
//! `HookScheduler` keeps the current mastership in `grant`, the progress of its cleanup in `armed`,
//! and the running hook in `run`. These are their legal combinations:
//!
//! | `grant` | `armed` | `run` | meaning |
//! |---|---|---|---|
//! | none | none | none, `backup`, `no_quorum` | this node is not master |
//! | `Active` | none | none, `backup`, `no_quorum` | elected, but not armed yet (1) |
//! | `Active` | live | none, `master`, `check` | acting as master |
//! | stopping | live | none, `master`, `check` | the supervisor kills the run and cleans up |
//! | stopping | lapsed | none | the cleanup waits for a retry or a new supervisor |
//! | stopping | none | none, `backup`, `no_quorum` | `Confirm` follows once the stop is ordered |
//!
//! "Stopping" is any `GrantPhase` but `Active`. "Live" means that the current supervisor is armed.
//! "Lapsed" means that it has to be armed again before it can clean up; see `Armed::has_lapsed`.
//!
//! (1) A node that has neither a `master` nor a `backup` hook is never armed.
//!
//! In addition:
//!
//! - Unless `supervisor` is `Ready`, `run` is `None`, and `armed` is `None` or lapsed.
//! - While `armed` is set, `cleanup` is `Due`. The cleanup itself never appears in `run`.
//! - A grant never returns to `Active` in the same term (R32). The caller grants the next term only
//!   after `Confirm`.
//!
//! # The two ways in which `backup` is retried
//!
//! 1. **Before `Confirm`, as the cleanup.** In a planned stop the lease is still renewed, so there
//!    is time for up to `HookPolicy::retries` retries before another node takes over (R83). A
//!    supervisor cleans up only once for each `Arm`, so each retry is a new `Arm` followed by
//!    `Stop`. `Armed::undo_failures` and `Armed::retry_at` track these retries.
//! 2. **Outside of a mastership, as an ordinary `Run`.** This applies at startup, after a failed
//!    cleanup in an unplanned stop, and after the retries of the first kind have run out. The node
//!    is unfit to be master meanwhile. `Attempts` tracks these retries. They go on until `backup`
//!    succeeds, an operator confirms the cleanup (R167), or this node is master again (R85, R221).
//!    With `on_fail: ignore`, they end after `HookPolicy::retries`.

mod inputs;
mod actions;
mod check_results;

use std::collections::VecDeque;
use std::time::Duration;

use quorate_protocol::takeover::HOOK_RETRIES;
use quorate_protocol::types::{Moment, Term};
use quorate_protocol::undo::UndoState;
use quorate_settings::hooks::{HookName, OnFail};

use self::check_results::CheckResults;

pub(crate) use actions::SchedulerAction;
pub(crate) use inputs::SchedulerInput;

/// The interval between runs of the `check` hook.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(3);

/// A state that a hook sets up on this machine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum State {
    /// This node is master in the given term.
    Master(Term),
    /// Another node is master, or may be.
    Backup,
    /// This node cannot reach a majority of the voters.
    NoQuorum,
}

impl State {
    /// Returns the hook that sets up this state.
    pub fn hook(self) -> HookName {
        match self {
            Self::Master(_) => HookName::Master,
            Self::Backup => HookName::Backup,
            Self::NoQuorum => HookName::NoQuorum,
        }
    }
}

/// The settings that affect the scheduling of hooks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HookPolicy {
    /// Whether a `master` hook is configured.
    pub has_master: bool,
    /// Whether a `check` hook is configured in addition to `master`.
    pub has_check: bool,
    /// Whether a `backup` hook is configured.
    pub has_backup: bool,
    /// Whether a `no_quorum` hook is configured.
    pub has_no_quorum: bool,
    /// How many times a failed hook is retried before `on_fail` applies.
    pub retries: u32,
    /// What happens when a hook has failed and has no retries left.
    pub on_fail: OnFail,
    /// How long it may take to kill the hooks' processes.
    pub kill_time: Duration,
}

impl HookPolicy {
    /// Returns whether a mastership counts as cleaned up only after `backup` has succeeded.
    pub(crate) fn requires_backup_success(&self) -> bool {
        self.has_backup && self.on_fail != OnFail::Ignore
    }

    /// Returns how long `backup` may take with all its retries and the pauses between them, if one
    /// run takes at most `timeout`.
    pub(crate) fn undo_time(&self, timeout: Duration) -> Duration {
        // Each run gets an extra second for starting the hook and killing its leftover processes.
        let runs = (timeout + Duration::from_secs(1)) * (self.retries + 1);
        let pauses: Duration = (1..=self.retries).map(retry_pause).sum();
        runs + pauses
    }
}

/// The state of the supervisor process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Supervisor {
    /// No supervisor is ready yet. If this daemon had an earlier supervisor, all its processes are
    /// dead.
    Absent,
    /// The supervisor accepts commands.
    Ready,
    /// The supervisor has failed, and its hooks may still be running.
    Broken,
}

/// One period in which this node is master. It lasts until the scheduler confirms that the hooks
/// have stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Grant {
    term: Term,
    phase: GrantPhase,
}

/// How far a mastership has progressed. New hooks are started only while it is `Active`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum GrantPhase {
    /// This node acts as master.
    Active,
    /// The scheduler has asked the daemon to give up mastership (`SchedulerAction::End`). It does
    /// not stop the hooks until the daemon responds with an order to stop.
    AwaitingStop,
    /// An unplanned stop. All remaining hook processes are killed at `kill`.
    Stopping { kill: Moment },
    /// A planned stop. Remaining hook processes are killed at the time `kill`, which moves later
    /// whenever the lease is renewed.
    Draining { kill: Moment },
}

impl Grant {
    /// Returns when the hook processes are killed, or `None` if no stop has been ordered.
    fn kill_deadline(self) -> Option<Moment> {
        match self.phase {
            GrantPhase::Active | GrantPhase::AwaitingStop => None,
            GrantPhase::Stopping { kill } | GrantPhase::Draining { kill } => Some(kill),
        }
    }
}

/// The progress of the *cleanup*, the run of `backup` that ends a term as master.
///
/// This value is created when the supervisor is first told how to clean up after the term (`Arm`).
/// It is dropped when the cleanup has succeeded or is given up.
///
/// Each attempt at the cleanup passes through these steps:
///
/// | step | `has_lapsed` | `sent_kill` | entered by |
/// |---|---|---|---|
/// | the supervisor has the cleanup command | false | `None` | `arm`, `arm_again` |
/// | the supervisor was ordered to stop | false | set | `order_stop` |
/// | another attempt needs a new `Arm` | true | `None` | `on_gone`, `on_supervisor_broken` |
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Armed {
    /// The id for the run of `backup` that cleans up after this term, or `None` if there is no
    /// `backup` hook.
    undo_id: Option<u64>,
    /// Whether the cleanup has succeeded. `on_run_ended` stores the result, and `on_gone` acts on
    /// it. If the supervisor breaks in between, the result is discarded.
    has_undo_succeeded: bool,
    /// The deadline for killing the hooks that was last sent to the supervisor, in a `Stop` or
    /// `Postpone` command. `None` if no `Stop` has been sent since the last `Arm` command.
    sent_kill: Option<Moment>,
    /// Whether the supervisor must be sent the cleanup instructions (`Arm`) again before it can
    /// clean up. That is necessary after a failed cleanup, and when a failed supervisor is
    /// replaced.
    has_lapsed: bool,
    /// How many times `backup` has failed to clean up during the current planned stop.
    undo_failures: u32,
    /// The earliest time at which the failed cleanup is retried.
    retry_at: Option<Moment>,
}

/// A hook run that was started with `SchedulerAction::Run` or `SchedulerAction::Check`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Run {
    id: u64,
    state: State,
    /// Whether the hook checks `state` instead of setting it up.
    is_check: bool,
}

/// Whether the last mastership of this node has been cleaned up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cleanup {
    /// Nothing is left to clean up.
    Done,
    /// `backup` still has to run, or is running.
    Due,
    /// `backup` has failed or was killed. If this node becomes master again, the `master` hook runs
    /// even though the cleanup never finished (R85, R221).
    Failed,
}

/// The attempts to bring the machine into `state` by running its hook.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Attempts {
    state: State,
    /// How many times in a row the hook for `state` has failed.
    failures: u32,
    /// The earliest time for the next attempt, or `None` if no pause is needed.
    retry_at: Option<Moment>,
}

/// Schedules the role hooks. The module documentation lists the legal combinations of its fields.
///
/// These fields are written by several functions, most of which are in `inputs` and `actions`:
///
/// | field | set by | cleared by |
/// |---|---|---|
/// | `grant` | `on_granted`, `begin_stop`; `end_grant` changes the phase | `next_stop_action`, with `Confirm` |
/// | `armed` | `arm`; see `Armed` for its updates | `on_gone`, unless it plans a retry; `give_up_cleanup` |
/// | `run` | `next_hook_action`, `next_check_action` | `on_run_ended`, `on_gone`, `on_supervisor_broken` |
/// | `attempts` | `next_hook_action`; after a failure, `on_hook_failed`, `on_check_ended`, `on_gone` | `mark_applied`, `on_gone`, `on_supervisor_broken` |
/// | `applied` | `mark_applied` | `mark_unknown` |
/// | `cleanup` | `Due`: `new`, `arm`; `Failed`: `on_hook_failed`, `on_gone`, `give_up_cleanup` | `Done`: `mark_applied` for `Backup` |
#[derive(Debug)]
pub(crate) struct HookScheduler {
    policy: HookPolicy,
    supervisor: Supervisor,
    /// The current mastership, if this node has one.
    grant: Option<Grant>,
    /// The progress of the cleanup after the current term as master. It is `None` until the
    /// supervisor has first been sent that term's deadlines and cleanup command (`Arm`).
    armed: Option<Armed>,
    /// The hook run that is in progress, other than the cleanup.
    run: Option<Run>,
    /// Tracks the attempts to run the hook for this node's current role, such as `master` after an
    /// election. It is reset once a hook has succeeded in setting up its state.
    attempts: Option<Attempts>,
    /// The state that the last successful hook has set up, or `None` if the state is unknown.
    applied: Option<State>,
    /// The last term in which this node became master and its hooks may have set up resources, or
    /// zero if there is none.
    last_term: Term,
    /// Whether the `backup` hook has cleaned up after `last_term`, this node's last term as master.
    cleanup: Cleanup,
    /// Whether an operator has confirmed that this machine holds no resources from its last term as
    /// master. The flag is reset when the hooks begin a new term as master.
    is_cleanup_confirmed: bool,
    check_results: CheckResults,
    /// The id of the last run during which a network link came up.
    run_with_link_up: Option<u64>,
    /// How many times in a row a hook has failed in a run during which a network link came up. The
    /// hook may have failed only because the link was still down, so it is retried without the
    /// usual pause, at most `SKIPPED_PAUSES_MAX` times in a row.
    link_ups_in_a_row: u32,
    /// Whether this node can reach a majority of the voters.
    has_quorum: bool,
    /// The last run id that was assigned.
    last_id: u64,
    /// The sequence number of the latest change of state. Hooks receive it as `QUORATE_SEQ`.
    seq: u64,
    /// The value that was last reported with `SchedulerAction::Condition`: whether the hooks allow
    /// this node to be elected. `None` before the first report.
    reported_ready: Option<bool>,
    /// The actions that `next_action` returns before it decides anything new.
    queued: VecDeque<SchedulerAction>,
}

impl HookScheduler {
    /// Creates a scheduler for a machine whose state is unknown. `seq` and `last_term` are the
    /// values that the previous daemon process has recorded.
    pub(crate) fn new(policy: HookPolicy, seq: u64, last_term: Term) -> Self {
        Self {
            policy,
            supervisor: Supervisor::Absent,
            grant: None,
            armed: None,
            run: None,
            attempts: None,
            applied: None,
            last_term,
            cleanup: Cleanup::Due,
            is_cleanup_confirmed: false,
            check_results: CheckResults::default(),
            run_with_link_up: None,
            link_ups_in_a_row: 0,
            has_quorum: true,
            last_id: 0,
            seq,
            reported_ready: None,
            queued: VecDeque::new(),
        }
    }

    /// Replaces the settings. A hook that is already running is not interrupted.
    pub(crate) fn set_policy(&mut self, policy: HookPolicy) {
        self.policy = policy;
    }

    /// Returns the state that the last successful hook has set up, if it is known.
    pub(crate) fn applied(&self) -> Option<State> {
        self.applied
    }

    /// Returns the last term in which hooks ran as master on this machine, or zero if there is
    /// none. The `backup` hook cleans up after that term.
    pub(crate) fn last_term(&self) -> Term {
        self.last_term
    }

    /// Returns whether this node's last term as master has been cleaned up (R84).
    pub(crate) fn undo_state(&self) -> UndoState {
        if !self.policy.requires_backup_success() {
            return UndoState::Done;
        }

        match self.cleanup {
            Cleanup::Done => UndoState::Done,
            Cleanup::Due => UndoState::Pending(self.last_term),
            Cleanup::Failed => UndoState::Failed(self.last_term),
        }
    }

    /// Returns whether the caller has to watch the network links, and report with `LinkUp` when one
    /// comes up. That is the case while this node is master and has a `master` hook.
    pub(crate) fn needs_links(&self) -> bool {
        self.policy.has_master && self.has_active_grant()
    }

    /// Returns whether the `master` hook has failed, and its retry is delayed by a pause.
    pub(crate) fn pauses_master(&self) -> bool {
        matches!(self.attempts, Some(Attempts { state: State::Master(_), retry_at: Some(_), .. }))
    }

    /// Returns whether the `backup` hook is running because of a `SchedulerAction::Run`. This
    /// excludes the cleanup at the end of a term as master, for which the supervisor starts
    /// `backup` itself.
    pub(crate) fn runs_backup(&self) -> bool {
        self.run.is_some_and(|run| run.state == State::Backup)
    }

    /// Returns whether the supervisor is running a hook, or is responsible for cleaning up after
    /// the current term. An unresponsive supervisor counts as broken only while it is busy in this
    /// sense.
    pub(crate) fn is_busy(&self) -> bool {
        self.run.is_some() || self.is_armed()
    }

    /// Returns whether the current supervisor has been sent the lease deadlines and the cleanup
    /// command. If so, it will clean up when the mastership ends.
    pub(crate) fn is_armed(&self) -> bool {
        self.armed.is_some_and(|armed| !armed.has_lapsed)
    }

    /// Returns which hook is running under the run id `id`, or `None` if that run is not current.
    pub(crate) fn hook_of(&self, id: u64) -> Option<HookName> {
        if let Some(run) = self.run.filter(|run| run.id == id) {
            return Some(if run.is_check { HookName::Check } else { run.state.hook() });
        }

        let is_cleanup = self.armed.is_some_and(|armed| armed.undo_id == Some(id));
        is_cleanup.then_some(HookName::Backup)
    }

    /// Returns the run id and the sequence number for the *cleanup*, the run of `backup` that ends
    /// the current term as master. Returns `None` if no cleanup is planned.
    ///
    /// `seq` numbers the changes of state, and the cleanup is the next change. `seq` itself is
    /// incremented only once the cleanup is over, by `on_gone`.
    pub(crate) fn undo(&self) -> Option<(u64, u64)> {
        let id = self.armed?.undo_id?;
        Some((id, self.seq + 1))
    }

    /// Returns whether this node is master, and has not begun to stop.
    fn has_active_grant(&self) -> bool {
        self.grant.is_some_and(|grant| grant.phase == GrantPhase::Active)
    }

    /// Returns whether a planned stop is in progress.
    fn is_draining(&self) -> bool {
        self.grant.is_some_and(|grant| matches!(grant.phase, GrantPhase::Draining { .. }))
    }

    /// Returns whether the cleanup that `armed` describes has to succeed. It does if there is a
    /// `backup` hook, and `on_fail` is not `ignore`.
    ///
    /// Unlike `HookPolicy::requires_backup_success`, this tests whether the hook existed when the
    /// supervisor was first armed for this term. A reload may have added or removed the hook since.
    fn must_cleanup_succeed(&self, armed: Armed) -> bool {
        armed.undo_id.is_some() && self.policy.on_fail != OnFail::Ignore
    }

    /// Records that `state` is set up on this machine.
    ///
    /// This normally follows a successful hook. It is also called if `state` has no hook, if the
    /// hook's failure is ignored, or if an operator has confirmed the cleanup.
    fn mark_applied(&mut self, state: State) {
        self.check_results.needs_repair = false;
        if state == State::Backup {
            self.link_ups_in_a_row = 0;
            self.cleanup = Cleanup::Done;
        }

        self.applied = Some(state);
        self.attempts = None;
        self.queued.push_back(SchedulerAction::Record { state: Some(state), seq: self.seq });
    }

    /// Records that the state of this machine is unknown.
    fn mark_unknown(&mut self) {
        if self.applied.take().is_some() {
            self.queued.push_back(SchedulerAction::Record { state: None, seq: self.seq });
        }
    }

    /// Forgets the results of the `check` hook. If failed checks have made the master's resources
    /// count as lost, queues an action that withdraws that verdict.
    fn stop_checking(&mut self) {
        let results = std::mem::take(&mut self.check_results);
        if results.is_lost() {
            self.queued.push_back(SchedulerAction::Lost { is_lost: false });
        }
    }
}

/// Returns the pause before the next attempt of a hook that has failed `failures` times in a row.
fn retry_pause(failures: u32) -> Duration {
    HOOK_RETRIES.pause(failures.saturating_sub(1))
}
