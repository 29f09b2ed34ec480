//! A list of steps: started in order, and stopped in reverse.

use alloc::sync::Arc;

use crate::data::types::Moment;
use crate::runner::cleanup::{Cleanup, Inheritance};
use crate::runner::definition::{Role, Step};
use crate::runner::effects::{RunId, StepFailure, StepOrder, StepProgress};
use crate::runner::lease::Limits;
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::{AppliedStep, StepContext};
use crate::runner::round::Round;

#[derive(Debug)]
pub(super) struct Sequence {
    pub(super) context: Arc<StepContext>,
    steps: Vec<AppliedStep>,
    /// One run for each step that was ordered to start, in the order of `steps`.
    runs: Vec<Run>,
    pub(super) inherited: Inheritance,
    /// Whether all steps have been started, whatever has become of them since.
    pub(super) was_started: bool,
    /// Once it is stopping: when the rest is stopped by force.
    stop_by: Option<Moment>,
    /// The limits of its last round.
    limits: Option<Limits>,
}

#[derive(Debug)]
struct Run {
    id: RunId,
    progress: StepProgress,
    limits: Limits,
    is_told_to_stop: bool,
}

impl Run {
    /// A run that has reported nothing yet counts too, because it may be about to start.
    fn may_need_stop(&self) -> bool {
        let is_over = self.progress.has_run_stop || self.progress.has_ended;
        self.progress.needs_stop || !is_over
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

    pub(super) fn has_steps(&self, steps: &[Step]) -> bool {
        self.steps.iter().map(|it| &it.step).eq(steps)
    }

    /// The steps that have to be in the record before the first one starts.
    pub(super) fn to_record(&self) -> impl Iterator<Item = &AppliedStep> + Clone {
        self.steps.iter().filter(|it| it.step.has_stop())
    }

    /// The runs whose `stop` has yet to succeed, or that are about to start.
    pub(super) fn unstopped_runs(&self) -> impl Iterator<Item = RunId> {
        let runs = self.steps.iter().zip(&self.runs);
        runs.filter(|(applied, run)| applied.step.has_stop() && run.may_need_stop())
            .map(|(_, run)| run.id)
    }

    /// The inherited steps that have not been started again.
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

    pub(super) fn is_started(&self) -> bool {
        !self.is_stopping() && self.runs.len() == self.steps.len() && self.are_runs_working()
    }

    fn are_runs_working(&self) -> bool {
        self.runs.iter().all(|run| run.progress.is_started && run.progress.failure.is_none())
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop_by.is_some()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.is_stopping() && self.runs.iter().all(|run| run.progress.has_ended)
    }

    pub(super) fn failures(&self) -> impl Iterator<Item = &StepFailure> {
        self.runs.iter().filter_map(|run| run.progress.failure.as_ref())
    }

    /// The step of the first of [`Self::failures`].
    pub(super) fn failed_step(&self) -> Option<&Step> {
        let index = self.runs.iter().position(|run| run.progress.failure.is_some())?;
        Some(&self.steps[index].step)
    }

    /// Begins to stop. What is left at `by` is stopped by force.
    pub(super) fn stop(&mut self, by: Moment) {
        self.stop_by = Some(self.stop_by.map_or(by, |known| known.earliest(by)));
    }

    /// Begins a planned stop, which may take the time that its service allows.
    pub(super) fn stop_in_order(&mut self, now: Moment) {
        self.stop(now.after(self.context.stop_time()));
    }

    /// Starts the next step, if those before it work and all are recorded (R132, R133).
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
        self.runs.push(Run { id, progress, limits, is_told_to_stop: false });
    }

    /// Whether `step` is in the runner's record, and a master is also known as a holder.
    fn is_recorded(&self, step: &AppliedStep, round: &Round<'_>) -> bool {
        let is_announced = self.context.role == Role::Backup || round.is_known_holder;
        is_announced && (round.recorded.contains(step) || !keeps(RunnerRule::RecordBeforeStart))
    }

    pub(super) fn observe(&mut self, round: &Round<'_>) {
        for run in &mut self.runs {
            if let Some(progress) = round.observed.steps.get(&run.id) {
                run.progress.clone_from(progress);
            }
        }
        self.was_started |= self.is_started();
    }

    /// Gives each run its limits, and stops the last one that has not ended.
    pub(super) fn advance(&mut self, lease: Limits, round: &mut Round<'_>) {
        let limits = match self.stop_by {
            Some(by) if lease.until.may_have_reached(by) => {
                Limits { until: by, kill: by.after(lease.stop_time()) }
            }
            Some(_) | None => lease,
        };
        self.limits = Some(limits);
        let mut is_next = self.is_stopping();
        for run in self.runs.iter_mut().rev().filter(|run| !run.progress.has_ended) {
            if run.limits != limits {
                run.limits = limits;
                round.effects.steps.push((run.id, StepOrder::SetLimits(limits)));
            }
            if is_next && !run.is_told_to_stop {
                run.is_told_to_stop = true;
                round.effects.steps.push((run.id, StepOrder::Stop));
            }
            is_next = false;
        }
    }

    pub(super) fn next_wake(&self, now: Moment) -> Option<Moment> {
        self.limits.map(|it| it.until).filter(|until| !now.may_have_reached(*until))
    }

    /// Hands the steps that are not stopped to `cleanup`.
    pub(super) fn finish(self, cleanup: &mut Cleanup, round: &mut Round<'_>) {
        let was_planned = self.limits.is_none_or(|it| !round.now.may_have_reached(it.until));
        for applied in self.unrestarted() {
            cleanup.add(applied.clone());
        }
        let runs = self.steps.iter().zip(self.runs.iter().map(|run| &run.progress));
        for (applied, run) in runs.filter(|(_, run)| run.needs_stop) {
            if was_planned && run.has_run_stop {
                cleanup.add_failed(applied.clone(), run.failure.clone(), round);
            } else {
                cleanup.add(applied.clone());
            }
        }
    }
}
