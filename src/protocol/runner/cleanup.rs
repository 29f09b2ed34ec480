//! The steps of one service whose `stop` has yet to succeed, and that have no supervisor.
//!
//! A step leaves this list in one of three ways: its `stop` succeeds (R136), an operator confirms
//! that nothing is left (R138), or this node, as master, starts the same step again (R85). Until then a
//! corrected service file can replace its `stop` (R137).

use crate::data::backoff::restart_pause;
use crate::data::types::Moment;
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::{FailureCause, RunId, StepFailure, StepOrder};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::AppliedStep;
use crate::runner::round::Round;

#[derive(Debug, Default)]
pub(super) struct Cleanup {
    /// In the order in which they were started.
    pending: Vec<PendingStop>,
    failures: u32,
    /// When the steps that have failed are tried again.
    retry_at: Option<Moment>,
}

/// Steps that could not be stopped, and that a new sequence starts again.
#[derive(Debug)]
pub(super) struct Inheritance {
    pub(super) steps: Vec<AppliedStep>,
    /// Why the first of them could not be stopped.
    pub(super) failure: Option<String>,
}

#[derive(Debug)]
struct PendingStop {
    applied: AppliedStep,
    attempt: Attempt,
    /// Why the last attempt failed.
    failure: Option<StepFailure>,
    /// The step that a changed service file has put in its place.
    correction: Option<Step>,
    is_confirmed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Attempt {
    Due,
    Running(RunId),
    /// It is being killed, because its result no longer matters.
    Abandoned(RunId),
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
        });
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

    /// Whether every step has been tried, and none is being tried.
    pub(super) fn is_idle(&self) -> bool {
        self.pending.iter().all(|it| it.attempt == Attempt::Paused)
    }

    /// The steps whose last attempt has failed, each with the reason.
    pub(super) fn failed(&self) -> impl Iterator<Item = (&AppliedStep, &str)> {
        self.pending.iter().filter_map(|it| Some((&it.applied, &*it.failure.as_ref()?.message)))
    }

    /// Gives up the steps to a sequence of `steps`, if that will stop all of them later (R85). Only a
    /// master does so, because its service would run nowhere. Another node has to stay unfit.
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

    /// An operator confirms that nothing is left of these steps. Each is still tried once (R138).
    pub(super) fn confirm(&mut self) {
        for pending in &mut self.pending {
            pending.is_confirmed = keeps(RunnerRule::Confirmation);
        }
    }

    /// The service file has changed. A step that was rewritten after its `stop` had failed is
    /// corrected by that change, whatever else has changed in it (R137).
    pub(super) fn note_change(&mut self, old: &Definition, new: &Definition) {
        for pending in self.pending.iter_mut().filter(|it| it.failure.is_some()) {
            let AppliedStep { context, step, .. } = &pending.applied;
            pending.correction =
                rewritten(step, old.steps(context.role), new.steps(context.role)).cloned();
        }
    }

    pub(super) fn next_wake(&self) -> Option<Moment> {
        self.retry_at
    }

    /// Tries the steps one at a time, in reverse order.
    pub(super) fn advance(&mut self, definition: Option<&Definition>, round: &mut Round<'_>) {
        self.take_result(round);
        for pending in &mut self.pending {
            pending.reconsider(definition, round);
        }
        self.pending.retain(|pending| !pending.is_given_up());
        if self.pending.is_empty() {
            *self = Self::default();
        }
        let is_running = self.pending.iter().any(|it| it.run().is_some());
        if self.retry_at.is_some_and(|at| round.now.may_have_reached(at)) {
            self.retry_at = None;
            if self.is_idle() {
                for pending in &mut self.pending {
                    pending.attempt = Attempt::Due;
                }
            }
        }
        if !is_running
            && let Some(next) = self.pending.iter_mut().rfind(|it| it.attempt == Attempt::Due)
        {
            let id = round.begin_run(StepOrder::CleanUp(next.applied.clone()));
            next.attempt = Attempt::Running(id);
        }
        if self.retry_at.is_none() && !self.is_empty() && self.is_idle() {
            self.retry_at = Some(round.now.after(restart_pause(self.failures + 1)));
        }
    }

    fn take_result(&mut self, round: &mut Round<'_>) {
        let observed = round.observed;
        let ended = self.pending.iter().enumerate().find_map(|(at, pending)| {
            let progress = observed.steps.get(&pending.run()?)?;
            progress.has_ended.then_some((at, progress))
        });
        let Some((at, progress)) = ended else { return };
        if !progress.needs_stop {
            self.pending.remove(at);
        } else if matches!(self.pending[at].attempt, Attempt::Abandoned(_)) {
            self.pending[at].attempt = Attempt::Due;
        } else {
            self.note_failure(at, progress.failure.clone(), round);
        }
    }

    fn note_failure(&mut self, at: usize, failure: Option<StepFailure>, round: &mut Round<'_>) {
        let pending = &mut self.pending[at];
        let failure = failure.unwrap_or_else(|| StepFailure {
            cause: FailureCause::Other,
            message: format!("{}: it could not be stopped", pending.applied.step),
        });
        let service = &pending.applied.context.service;
        round.effects.errors.push(format!("service {service}: {}; trying again", failure.message));
        pending.attempt = Attempt::Paused;
        pending.failure = Some(failure);
        self.failures = self.failures.saturating_add(1);
    }
}

impl PendingStop {
    fn run(&self) -> Option<RunId> {
        match self.attempt {
            Attempt::Running(id) | Attempt::Abandoned(id) => Some(id),
            Attempt::Due | Attempt::Paused => None,
        }
    }

    /// A confirmed step is given up once an attempt has failed, and no other is running (R138).
    fn is_given_up(&self) -> bool {
        let may_give_up = self.is_confirmed || !keeps(RunnerRule::StopRepeats);
        may_give_up && self.failure.is_some() && self.run().is_none()
    }

    /// Acts on a confirmation or a correction, once an attempt has failed. Neither waits for a
    /// further attempt, which may hang.
    fn reconsider(&mut self, definition: Option<&Definition>, round: &mut Round<'_>) {
        let Some(failure) = &self.failure else { return };
        let steps = definition.map_or(&[][..], |it| it.steps(self.applied.context.role));
        let corrected = self.corrected(steps, failure.cause).cloned();
        let service = &self.applied.context.service;
        match (self.attempt, corrected) {
            (Attempt::Running(id), corrected) if self.is_confirmed || corrected.is_some() => {
                round.effects.steps.push((id, StepOrder::Abandon));
                self.attempt = Attempt::Abandoned(id);
            }
            (Attempt::Due | Attempt::Paused, _) if self.is_confirmed => {
                let step = &self.applied.step;
                let message = format!("{step} counts as stopped, because an operator confirmed it");
                round.effects.warnings.push(format!("service {service}: {message}"));
            }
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

    /// The step of the present file whose `stop` takes the place of this one (R137). A step that
    /// sets up something else does not: its `stop` would succeed, and remove nothing.
    fn corrected<'a>(&self, steps: &'a [Step], cause: FailureCause) -> Option<&'a Step> {
        let AppliedStep { context, index, step: old } = &self.applied;
        if steps.contains(old) || !keeps(RunnerRule::CorrectedStop) {
            return None;
        }
        if let Some(same) = steps.iter().find(|new| new.has_stop() && old.has_same_resource(new)) {
            return Some(same);
        }
        let has_same_shape = context.length.is_none_or(|length| length == steps.len());
        for (at, new) in steps.iter().enumerate() {
            let are_scripts = matches!((old, new), (Step::Script(_), Step::Script(_)));
            if !are_scripts || !new.has_stop() {
                continue;
            }
            let is_renamed = cause == FailureCause::NoProgram && has_same_shape && at == *index;
            if is_renamed || self.correction.as_ref() == Some(new) {
                return Some(new);
            }
        }
        None
    }
}

/// The step of `new` that has the place of `step` in `old`, unless it has merely moved there.
/// Places cannot be compared if the lists differ in length.
fn rewritten<'a>(step: &Step, old: &[Step], new: &'a [Step]) -> Option<&'a Step> {
    if old.len() != new.len() {
        return None;
    }
    let place = old.iter().position(|it| it == step)?;
    let replacement = &new[place];
    if old.contains(replacement) { None } else { Some(replacement) }
}

/// The latest term in which a master has started one of `steps`.
pub(super) fn master_term<'a>(steps: impl Iterator<Item = &'a AppliedStep>) -> Option<u64> {
    steps.filter(|it| it.context.role == Role::Master).map(|it| it.context.term).max()
}
