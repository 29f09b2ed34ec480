//! The cleanup of one service. It is a list of the steps that have no supervisor process any more,
//! and whose `stop` command has not succeeded yet. Their `stop` is retried with increasing pauses.
//!
//! A step leaves this list in one of three ways:
//!
//! - Its `stop` succeeds (R136).
//! - An operator confirms that nothing is left of it (R138).
//! - This node, as master, starts the same step again (R85).
//!
//! Until then, a corrected service file can replace the step's `stop` command (R137).
//!
//! Each step moves through the states of `Attempt`:
//!
//! ```text
//! Due ──► Running ── `stop` fails ──► Paused ── pause ends, or corrected ──► Due
//!            └── confirmed, corrected, or given less time ──► Abandoned ── killed ──► Due
//! ```
//!
//! A confirmation or correction takes effect only on a step whose `stop` has failed at least once.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::sync::Arc;

use crate::data::backoff::restart_pause;
use crate::data::time::as_ms;
use crate::data::types::Moment;
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::{FailureCause, RunId, StepFailure, StepOrder};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::AppliedStep;
use crate::runner::round::Round;

/// The steps of one service that still have to be stopped.
///
/// All fields are reset when `advance` finds the list empty, or when `hand_over` takes the steps.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    /// The steps to stop, in the order in which they were started.
    pending: Vec<PendingStop>,
    /// The number of failed attempts of all steps together, as counted by `note_failure`. It
    /// determines the pause before the next retry.
    failures: u32,
    /// When the failed steps are retried. `advance` sets it once every step is `Paused`, and clears
    /// it when the time has come. If a step is due or running by then, because it was added or
    /// corrected meanwhile, the paused steps wait for a new pause.
    retry_at: Option<Moment>,
}

/// Steps whose `stop` has failed. A new `Sequence` starts them again, and from then on is
/// responsible for stopping them.
#[derive(Debug)]
pub(super) struct Inheritance {
    pub(super) steps: Vec<AppliedStep>,
    /// The error message of the first step that could not be stopped.
    pub(super) failure: Option<String>,
}

/// A step whose `stop` has not succeeded yet.
///
/// | field | set by | cleared by |
/// |---|---|---|
/// | `failure` | `note_failure`, after each failed attempt | never, not even by a correction |
/// | `correction` | `note_change` | `reconsider`, when it replaces the step; or a later edit |
/// | `is_confirmed` | `confirm`, for the steps that are pending then | never |
#[derive(Debug)]
struct PendingStop {
    /// The step whose `stop` is run. `reconsider` replaces it with a corrected version.
    applied: AppliedStep,
    attempt: Attempt,
    /// Why the last failed attempt failed, or `None` if no attempt has failed yet.
    failure: Option<StepFailure>,
    /// The new version of this step, if it was edited in the service file after its `stop` had
    /// failed. The new version's `stop` may then be run instead.
    correction: Option<Step>,
    /// Whether an operator has confirmed that nothing is left of the step.
    is_confirmed: bool,
    /// Whether this step's `stop` has had a turn of its own. A step that was stopped by force because
    /// a later step used up the service's time has not.
    has_had_turn: bool,
}

/// The state of the attempts to run the `stop` of one step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Attempt {
    /// The next attempt starts as soon as no other step is being stopped.
    Due,
    /// The `stop` is running.
    Running(RunId),
    /// The attempt is being killed, because its result does not matter any more.
    Abandoned(RunId),
    /// The last attempt has failed, and the step waits for `Cleanup::retry_at`.
    Paused,
}

impl Cleanup {
    pub(super) fn add(&mut self, applied: AppliedStep) {
        self.pending.push(PendingStop {
            applied,
            attempt: Attempt::Due,
            failure: None,
            correction: None,
            is_confirmed: false,
            has_had_turn: false,
        });
    }

    /// Adds a step whose `stop` was running when the time for stopping ran out.
    pub(super) fn add_interrupted(&mut self, applied: AppliedStep) {
        self.add(applied);
        self.pending.last_mut().expect("a step was just added").has_had_turn = true;
    }

    /// Adds a step whose `stop` has just failed.
    pub(super) fn add_failed(
        &mut self,
        applied: AppliedStep,
        failure: Option<StepFailure>,
        round: &mut Round<'_>,
    ) {
        self.add(applied);
        self.note_failure(self.pending.len() - 1, failure, round);
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = &AppliedStep> + Clone {
        self.pending.iter().map(|it| &it.applied)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether every pending step has been tried and is waiting for a retry. True if there are
    /// none.
    pub(super) fn is_idle(&self) -> bool {
        self.pending.iter().all(|it| it.attempt == Attempt::Paused)
    }

    /// Returns the steps whose last attempt has failed, each with its error message.
    pub(super) fn failed(&self) -> impl Iterator<Item = (&AppliedStep, &str)> {
        self.pending.iter().filter_map(|pending| {
            let failure = pending.failure.as_ref()?;
            Some((&pending.applied, failure.message.as_str()))
        })
    }

    /// Transfers the pending steps, whose `stop` has not succeeded, to a new sequence that will run
    /// `steps` (R85). The sequence starts them again, and stops them when it ends. The result is
    /// empty if no step is pending.
    ///
    /// Returns `None` if the sequence has to wait, for example because a pending step is not among
    /// `steps`.
    ///
    /// Only a master may take over pending steps, because the service would otherwise run nowhere.
    /// A follower has to stop them first, and cannot become master until then.
    pub(super) fn hand_over(&mut self, role: Role, steps: &[Step]) -> Option<Inheritance> {
        let are_all_restarted =
            self.steps().all(|old| role == Role::Master && steps.contains(&old.step));
        if !self.is_idle() || !are_all_restarted {
            return None;
        }

        let failure = self.failed().next().map(|(_, why)| why.to_owned());
        let pending = core::mem::take(self).pending;
        Some(Inheritance { steps: pending.into_iter().map(|it| it.applied).collect(), failure })
    }

    /// Records an operator's confirmation that the steps that still have to be stopped have left
    /// nothing behind. Each `stop` is still tried at least once (R138).
    pub(super) fn confirm(&mut self) {
        for pending in &mut self.pending {
            pending.is_confirmed = keeps(RunnerRule::Confirmation);
        }
    }

    /// Handles a change of the service file. If a step whose `stop` has failed was edited, the new
    /// version is saved as its `correction`, however much the two versions differ (R137).
    pub(super) fn note_change(&mut self, old: &Definition, new: &Definition) {
        for pending in self.pending.iter_mut().filter(|it| it.failure.is_some()) {
            let AppliedStep { context, step, .. } = &pending.applied;
            pending.correction =
                replacement_of(step, old.steps(context.role), new.steps(context.role)).cloned();
        }
    }

    /// Kills the running attempt, because the operator has lowered the service's `stop` time. The
    /// attempt is then repeated with that time (R298).
    pub(super) fn shorten(&mut self, round: &mut Round<'_>) {
        for pending in &mut self.pending {
            if let Attempt::Running(id) = pending.attempt {
                round.effects.steps.push((id, StepOrder::Abandon));
                pending.attempt = Attempt::Abandoned(id);
                pending.has_had_turn = true;
            }
        }
    }

    pub(super) fn next_wake(&self) -> Option<Moment> {
        self.retry_at
    }

    /// Processes the result of the last attempt, and starts the next one. Steps are stopped one at
    /// a time, in reverse order of their start.
    pub(super) fn advance(&mut self, definition: Option<&Definition>, round: &mut Round<'_>) {
        self.take_result(round);
        for pending in &mut self.pending {
            pending.reconsider(definition, round);
        }
        self.pending.retain(|pending| !pending.is_given_up());
        if self.pending.is_empty() {
            *self = Self::default();
        }

        // When the pause has ended, all failed steps become due again.
        if self.retry_at.is_some_and(|at| round.now.may_have_reached(at)) {
            self.retry_at = None;
            if self.is_idle() {
                for pending in &mut self.pending {
                    pending.attempt = Attempt::Due;
                }
            }
        }

        // Start the next attempt, beginning with the step that was started last.
        let is_running = self.pending.iter().any(|pending| pending.run().is_some());
        if !is_running
            && let Some(next) = self.pending.iter_mut().rfind(|it| it.attempt == Attempt::Due)
        {
            let id = round.begin_run(StepOrder::CleanUp(next.with_time_limit(definition)));
            next.attempt = Attempt::Running(id);
        }

        // When every step has been tried, schedule the next retry.
        if self.retry_at.is_none() && !self.is_empty() && self.is_idle() {
            self.retry_at = Some(round.now.after(restart_pause(self.failures + 1)));
        }
    }

    /// Processes the result of the running attempt, if that attempt has ended.
    fn take_result(&mut self, round: &mut Round<'_>) {
        let observed = round.observed;
        let ended = self.pending.iter().enumerate().find_map(|(index, pending)| {
            let progress = observed.steps.get(&pending.run()?)?;
            progress.has_ended.then_some((index, progress))
        });
        let Some((index, progress)) = ended else { return };

        if !progress.needs_stop {
            // The `stop` has succeeded.
            self.pending.remove(index);
        } else if matches!(self.pending[index].attempt, Attempt::Abandoned(_)) {
            // The attempt was killed on purpose, which does not count as a failure.
            self.pending[index].attempt = Attempt::Due;
        } else {
            self.note_failure(index, progress.failure.clone(), round);
        }
    }

    /// Records and logs that the `stop` of the step at `index` has failed, and pauses that step.
    fn note_failure(&mut self, index: usize, failure: Option<StepFailure>, round: &mut Round<'_>) {
        let pending = &mut self.pending[index];
        let failure = failure.unwrap_or_else(|| StepFailure {
            cause: FailureCause::Other,
            message: format!("{}: it could not be stopped", pending.applied.step),
        });
        let service = &pending.applied.context.service;
        round.effects.errors.push(format!("service {service}: {}; trying again", failure.message));

        pending.attempt = Attempt::Paused;
        pending.failure = Some(failure);
        pending.has_had_turn = true;
        self.failures = self.failures.saturating_add(1);
    }
}

impl PendingStop {
    /// Returns the id of the attempt that is in progress, if there is one.
    fn run(&self) -> Option<RunId> {
        match self.attempt {
            Attempt::Running(id) | Attempt::Abandoned(id) => Some(id),
            Attempt::Due | Attempt::Paused => None,
        }
    }

    /// Returns the step with the time limit for its next attempt (R298).
    ///
    /// A step that has had its turn gets the `stop` time of the present service file, so that a
    /// lowered time ends a command that hangs. Any other step keeps its time, because the operator
    /// has lowered it to end a later step.
    fn with_time_limit(&self, definition: Option<&Definition>) -> AppliedStep {
        let mut applied = self.applied.clone();
        if self.has_had_turn
            && let Some(definition) = definition
            && definition.steps(applied.context.role).contains(&applied.step)
        {
            Arc::make_mut(&mut applied.context).stop_ms = as_ms(definition.stop);
        }
        applied
    }

    /// Whether to give up running this step's `stop` (R138). This requires that an operator has
    /// confirmed the cleanup, at least one attempt has failed, and no attempt is running.
    fn is_given_up(&self) -> bool {
        let may_give_up = self.is_confirmed || !keeps(RunnerRule::StopRepeats);
        may_give_up && self.failure.is_some() && self.run().is_none()
    }

    /// Applies an operator's confirmation or a corrected service file to a step whose `stop` has
    /// failed. A retry that is still running is killed, because it may hang.
    fn reconsider(&mut self, definition: Option<&Definition>, round: &mut Round<'_>) {
        let Some(failure) = &self.failure else { return };
        let steps: &[Step] = match definition {
            Some(definition) => definition.steps(self.applied.context.role),
            None => &[],
        };
        let corrected = self.corrected(steps, failure.cause).cloned();
        let service = &self.applied.context.service;

        match (self.attempt, corrected) {
            // An operator has confirmed the cleanup or corrected the step, so kill the running
            // attempt. Once it has ended, one of the next two match arms applies the confirmation
            // or the correction.
            (Attempt::Running(id), corrected) if self.is_confirmed || corrected.is_some() => {
                round.effects.steps.push((id, StepOrder::Abandon));
                self.attempt = Attempt::Abandoned(id);
            }
            // The operator has confirmed the cleanup, so stop retrying. `Cleanup::advance` removes
            // the step.
            (Attempt::Due | Attempt::Paused, _) if self.is_confirmed => {
                let step = &self.applied.step;
                let message = format!("{step} counts as stopped, because an operator confirmed it");
                round.effects.warnings.push(format!("service {service}: {message}"));
            }
            // Use the corrected step instead, and try its `stop` at once.
            (Attempt::Due | Attempt::Paused, Some(step)) => {
                let old = core::mem::replace(&mut self.applied.step, step);
                let message = format!("{old} could not be stopped; using the `stop` of its file");
                round.effects.warnings.push(format!("service {service}: {message}"));
                self.attempt = Attempt::Due;
                self.correction = None;
            }
            (Attempt::Running(_) | Attempt::Abandoned(_) | Attempt::Due | Attempt::Paused, _) => {}
        }
    }

    /// Searches `steps`, from the current service file, for a corrected version of this step, whose
    /// `stop` has failed. The corrected version's `stop` is then run instead (R137).
    ///
    /// A step for a different resource does not qualify. Its `stop` would succeed, but leave the
    /// old resource in place.
    fn corrected<'a>(&self, steps: &'a [Step], cause: FailureCause) -> Option<&'a Step> {
        let AppliedStep { context, index, step: old } = &self.applied;
        // If the file still contains the step unchanged, nothing was corrected.
        if steps.contains(old) || !keeps(RunnerRule::CorrectedStop) {
            return None;
        }

        if let Some(same) = steps.iter().find(|new| new.has_stop() && old.has_same_resource(new)) {
            return Some(same);
        }

        // No step in the edited file manages the same resource as the old step. A script step `new`
        // still counts as the corrected version in two cases:
        // - An edit replaced the old step with `new` after the old step's `stop` had failed.
        // - The old step's program cannot be executed, for example because of a typo, and `new` has
        //   the same index in a list of the same length.
        let has_same_length = context.length.is_none_or(|length| length == steps.len());
        for (position, new) in steps.iter().enumerate() {
            let are_scripts = matches!((old, new), (Step::Script(_), Step::Script(_)));
            if !are_scripts || !new.has_stop() {
                continue;
            }

            let fixes_program =
                cause == FailureCause::NoProgram && has_same_length && position == *index;
            if fixes_program || self.correction.as_ref() == Some(new) {
                return Some(new);
            }
        }
        None
    }
}

/// Returns the step that has replaced `step`: the element of `new` at the index that `step` has in
/// `old`.
///
/// Returns `None` if that element was already in `old`, so that nothing was replaced. Also returns
/// `None` if the lists differ in length, because indices cannot be compared then.
fn replacement_of<'a>(step: &Step, old: &[Step], new: &'a [Step]) -> Option<&'a Step> {
    if old.len() != new.len() {
        return None;
    }

    let place = old.iter().position(|it| it == step)?;
    let replacement = &new[place];
    if old.contains(replacement) { None } else { Some(replacement) }
}

/// Returns the latest term in which one of `steps` was started in the master role.
pub(super) fn master_term<'a>(steps: impl Iterator<Item = &'a AppliedStep>) -> Option<u64> {
    steps.filter(|it| it.context.role == Role::Master).map(|it| it.context.term).max()
}
