//! The execution of one list of steps. The steps start one after the other, and stop in reverse
//! order.
//!
//! In each round, the service calls `observe` and `advance`, and then `start_next`. Once
//! `has_ended` is true, it calls `finish`.
//!
//! Each step that was ordered to start has a `Run`, for which the supervisor reports five flags
//! (`StepProgress` has a table of their combinations). Each flag answers one question here:
//!
//! | flag | question |
//! |---|---|
//! | `is_started` | May the next step start? |
//! | `has_ended` | May the previous step be ordered to stop? |
//! | `has_begun` | Has this run taken over an inherited step, so that the old `stop` is not due? |
//! | `needs_stop` | Does the step go to `Cleanup` when the sequence ends? |
//! | `has_run_stop` | If so, has its `stop` already been tried? |

use alloc::sync::Arc;

use crate::data::types::Moment;
use crate::runner::cleanup::{Cleanup, Inheritance};
use crate::runner::definition::{Role, Step};
use crate::runner::effects::{RunId, StepFailure, StepOrder, StepProgress};
use crate::runner::lease::Limits;
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::{AppliedStep, StepContext};
use crate::runner::round::Round;

/// The steps of one service for one role and term, from their start until they have stopped.
#[derive(Debug)]
pub(super) struct Sequence {
    pub(super) context: Arc<StepContext>,
    steps: Vec<AppliedStep>,
    /// One run for each step that was ordered to start, in the order of `steps`.
    runs: Vec<Run>,
    /// The steps that an earlier sequence failed to stop. This sequence takes them over by starting
    /// them again.
    pub(super) inherited: Inheritance,
    /// Whether all steps were running at some point, even if they have failed or stopped since.
    pub(super) was_started: bool,
    /// The time at which the remaining steps are stopped by force. Set once stopping has begun.
    stop_by: Option<Moment>,
    /// The stop deadlines that were last passed to the running steps.
    limits: Option<Limits>,
}

/// One execution of a step under a supervisor process.
#[derive(Debug)]
struct Run {
    id: RunId,
    progress: StepProgress,
    /// The deadlines that were last sent to the supervisor.
    limits: Limits,
    was_ordered_to_stop: bool,
}

impl Run {
    /// Whether the step is up, and has not failed since.
    fn is_working(&self) -> bool {
        self.progress.is_started && self.progress.failure.is_none()
    }

    /// Whether the step's `stop` may still have to run.
    fn may_need_stop(&self) -> bool {
        // `needs_stop` is set only once the step's `start` has begun, so it misses a step that is
        // about to start. To be safe, count every run that has neither ended nor run its `stop`.
        let may_still_start = !self.progress.has_run_stop && !self.progress.has_ended;
        self.progress.needs_stop || may_still_start
    }
}

impl Sequence {
    pub(super) fn new(context: Arc<StepContext>, steps: &[Step], inherited: Inheritance) -> Self {
        Self {
            steps: context.apply(steps),
            context,
            runs: Vec::new(),
            inherited,
            was_started: false,
            stop_by: None,
            limits: None,
        }
    }

    pub(super) fn steps(&self) -> &[AppliedStep] {
        &self.steps
    }

    /// Whether this sequence consists of exactly `steps`.
    pub(super) fn has_steps(&self, steps: &[Step]) -> bool {
        self.steps.iter().map(|it| &it.step).eq(steps)
    }

    /// Returns the steps that must be in the runner's record on disk before the first step starts.
    pub(super) fn to_record(&self) -> impl Iterator<Item = &AppliedStep> + Clone {
        self.steps.iter().filter(|it| it.step.has_stop())
    }

    /// Returns the ids of the step runs whose `stop` still has to succeed. This includes a run that
    /// was ordered to start, even if it has not begun yet.
    pub(super) fn unstopped_runs(&self) -> impl Iterator<Item = RunId> {
        let runs = self.steps.iter().zip(&self.runs);
        runs.filter(|(applied, run)| applied.step.has_stop() && run.may_need_stop())
            .map(|(_, run)| run.id)
    }

    /// Returns the steps that an earlier sequence failed to stop, and that this sequence has not
    /// started again yet.
    pub(super) fn unrestarted(&self) -> impl Iterator<Item = &AppliedStep> {
        self.inherited.steps.iter().filter(|old| {
            let mut runs = self.steps.iter().zip(&self.runs);
            !runs.any(|(new, run)| new.step == old.step && run.progress.has_begun)
        })
    }

    /// Whether any step was ordered to start.
    pub(super) fn has_runs(&self) -> bool {
        !self.runs.is_empty()
    }

    /// Whether all steps have started, none has failed, and stopping has not begun.
    pub(super) fn is_started(&self) -> bool {
        !self.is_stopping() && self.runs.len() == self.steps.len() && self.are_runs_working()
    }

    fn are_runs_working(&self) -> bool {
        self.runs.iter().all(Run::is_working)
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop_by.is_some()
    }

    /// Whether stopping has begun, and the processes of all steps have exited.
    pub(super) fn has_ended(&self) -> bool {
        self.is_stopping() && self.runs.iter().all(|run| run.progress.has_ended)
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = &StepFailure> {
        self.runs.iter().filter_map(|run| run.progress.failure.as_ref())
    }

    /// Returns the first step that has failed. Its failure is the first item of [`Self::failures`].
    pub(super) fn failed_step(&self) -> Option<&Step> {
        let index = self.runs.iter().position(|run| run.progress.failure.is_some())?;
        Some(&self.steps[index].step)
    }

    /// Begins to stop the steps. Steps that are still running at `by` are stopped by force.
    pub(super) fn stop(&mut self, by: Moment) {
        self.stop_by = Some(self.stop_by.map_or(by, |deadline| deadline.earliest(by)));
    }

    /// Begins a planned stop, which may take as long as the service's `stop` timeout.
    pub(super) fn stop_in_order(&mut self, now: Moment) {
        self.stop(now.after(self.context.stop_time()));
    }

    /// Starts the next step, provided that the previous steps are working. All steps that have a
    /// `stop` must also be in the runner's record on disk by then, so that they can be stopped
    /// after a crash (R132, R133).
    pub(super) fn start_next(&mut self, limits: Limits, round: &mut Round<'_>) {
        let Some(next) = self.steps.get(self.runs.len()) else { return };
        if self.is_stopping() || !self.are_runs_working() {
            return;
        }
        if !self.to_record().all(|step| self.is_recorded(step, round)) {
            return;
        }

        let id = round.begin_run(StepOrder::Start(next.clone(), limits));
        let progress = StepProgress::default();
        self.runs.push(Run { id, progress, limits, was_ordered_to_stop: false });
    }

    /// Whether the records that allow cleaning up `step` after a crash exist, so that it may start.
    /// The step must be in the runner's record on disk. For a master's step, the cluster's
    /// replicated state must also say that this node may have something to clean up.
    fn is_recorded(&self, step: &AppliedStep, round: &Round<'_>) -> bool {
        let is_announced = self.context.role == Role::Backup || round.is_known_holder;
        is_announced && (round.recorded.contains(step) || !keeps(RunnerRule::RecordBeforeStart))
    }

    /// Updates the progress of each run from the observations of this round.
    pub(super) fn observe(&mut self, round: &Round<'_>) {
        for run in &mut self.runs {
            if let Some(progress) = round.observed.steps.get(&run.id) {
                run.progress.clone_from(progress);
            }
        }
        self.was_started |= self.is_started();
    }

    /// Sends the stop deadlines to the running steps if they have changed. They are normally those
    /// in `lease`. If the sequence is stopping and has to finish earlier, its own deadline applies.
    ///
    /// A stopping sequence also orders its last running step to stop.
    pub(super) fn advance(&mut self, lease: Limits, round: &mut Round<'_>) {
        // Use the sequence's own stop deadline if it comes before the end of the lease.
        let limits = match self.stop_by {
            Some(by) if lease.until.may_have_reached(by) => {
                Limits { until: by, kill: by.after(lease.stop_time()) }
            }
            Some(_) | None => lease,
        };
        self.limits = Some(limits);

        // Update the deadlines of all running steps. When stopping, order only the most recently
        // started one to stop, so that the steps stop in reverse order.
        let mut is_next_to_stop = self.is_stopping();
        for run in self.runs.iter_mut().rev().filter(|run| !run.progress.has_ended) {
            if run.limits != limits {
                run.limits = limits;
                round.effects.steps.push((run.id, StepOrder::SetLimits(limits)));
            }
            if is_next_to_stop && !run.was_ordered_to_stop {
                run.was_ordered_to_stop = true;
                round.effects.steps.push((run.id, StepOrder::Stop));
            }
            is_next_to_stop = false;
        }
    }

    /// Returns the time of the forced stop, if that is still in the future.
    pub(super) fn next_wake(&self, now: Moment) -> Option<Moment> {
        self.limits.map(|it| it.until).filter(|until| !now.may_have_reached(*until))
    }

    /// Ends the sequence, and passes the steps that still need their `stop` to `cleanup`.
    pub(super) fn finish(self, cleanup: &mut Cleanup, round: &mut Round<'_>) {
        // Steps are stopped by force at `limits.until`. If the sequence ends before then, its steps
        // have had their full time to stop.
        let was_planned =
            self.limits.is_none_or(|limits| !round.now.may_have_reached(limits.until));

        // This sequence took over the steps that an earlier sequence had failed to stop. Those that
        // it has not started again still need their `stop`.
        for applied in self.unrestarted() {
            cleanup.add(applied.clone());
        }

        let runs = self.steps.iter().zip(self.runs.iter().map(|run| &run.progress));
        for (applied, progress) in runs.filter(|(_, progress)| progress.needs_stop) {
            // A `stop` that had its full time and did not succeed counts as failed. A `stop` that
            // was cut short by a forced stop is retried at once.
            if was_planned && progress.has_run_stop {
                cleanup.add_failed(applied.clone(), progress.failure.clone(), round);
            } else {
                cleanup.add(applied.clone());
            }
        }
    }
}
