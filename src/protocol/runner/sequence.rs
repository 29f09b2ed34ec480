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
//!
//! A single step can also *restart in place*, while the other steps keep running. That happens
//! after the planned exit of a program (R295), and when the init system restarts a unit (R296).

use alloc::sync::Arc;
use core::time::Duration;

use crate::data::types::Moment;
use crate::runner::cleanup::{Cleanup, Inheritance};
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::{
    FailureCause, RunId, StepFailure, StepOrder, StepProgress, UnitTransition,
};
use crate::runner::lease::Limits;
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::{AppliedStep, StepContext};
use crate::runner::round::Round;
use crate::runner::short_runs::{Endurance, ShortRuns};

/// The shortest time from the start of a program to its next start after a planned exit (R295).
const RESPAWN_AFTER: Duration = Duration::from_secs(1);

/// The steps of one service for one role and term, from their start until they have stopped.
#[derive(Debug)]
pub(super) struct Sequence {
    pub(super) context: Arc<StepContext>,
    steps: Vec<AppliedStep>,
    /// How long a planned stop may take. Unlike that of `context`, it follows the service file.
    pub(super) stop_time: Duration,
    /// One run for each step that was ordered to start, in the order of `steps`.
    runs: Vec<Run>,
    /// The steps that an earlier sequence failed to stop. This sequence takes them over by starting
    /// them again.
    pub(super) inherited: Inheritance,
    /// Whether all steps were running at some point, even if they have failed or stopped since.
    pub(super) was_started: bool,
    /// Whether the last call of `observe` found that a restart in place has finished. Steps that
    /// recycle set `recycled_at` instead.
    pub(super) has_just_restarted: bool,
    /// When a step with `recycles: true` last restarted, unless the checks have been restarted for it.
    pub(super) recycled_at: Option<Moment>,
    /// The time at which the remaining steps are stopped by force. Set once stopping has begun.
    stop_by: Option<Moment>,
    /// The end of the service's `stop` time, if stopping began as a planned stop.
    planned_end: Option<Moment>,
    /// The stop deadlines that were last passed to the running steps.
    limits: Option<Limits>,
    /// The index of the last step that was ordered to stop before the time for that had run out.
    last_in_turn: Option<usize>,
}

/// One execution of a step under a supervisor process.
#[derive(Debug)]
struct Run {
    id: RunId,
    progress: StepProgress,
    /// The deadlines that were last sent to the supervisor.
    limits: Limits,
    was_ordered_to_stop: bool,
    /// When the step was first seen to be up.
    started: Option<Moment>,
    /// When `progress.transition` last changed.
    transition_since: Moment,
    /// When the program was first seen to have exited with code 0.
    exited: Option<Moment>,
    /// Whether the program has had a planned exit, and the run that replaces it is not up yet.
    is_respawning: bool,
    short_runs: ShortRuns,
}

impl Run {
    /// Orders `step` to start.
    fn begin(step: &AppliedStep, limits: Limits, round: &mut Round<'_>) -> Self {
        Self {
            id: round.begin_run(StepOrder::Start(step.clone(), limits)),
            progress: StepProgress::default(),
            limits,
            was_ordered_to_stop: false,
            started: None,
            transition_since: round.now,
            exited: None,
            is_respawning: false,
            short_runs: ShortRuns::default(),
        }
    }

    /// Stores the observed `progress`. Returns whether it shows the end of a restart in place.
    fn observe(&mut self, progress: &StepProgress, now: Moment) -> bool {
        let mut has_restarted = progress.unit_restarts != self.progress.unit_restarts;
        if progress.transition != self.progress.transition {
            self.transition_since = now;
        }
        if progress.unit_respawns > self.progress.unit_respawns {
            self.short_runs = self.short_runs.after_exit();
        }
        self.progress.clone_from(progress);

        // A program can exit before any round has seen it running.
        let has_exited =
            progress.failure.as_ref().is_some_and(|it| it.cause == FailureCause::CleanExit);
        if (progress.is_started || has_exited) && self.started.is_none() {
            self.started = Some(now);
            has_restarted |= core::mem::take(&mut self.is_respawning);
        }
        if has_exited {
            self.exited.get_or_insert(now);
        } else if progress.is_started && progress.transition.is_none() {
            self.short_runs.note_running(now);
        }
        has_restarted
    }

    /// Records a failure if the init system takes too long to stop or start the unit of `step`.
    fn limit_transition(&mut self, step: &Step, stop_time: Duration, now: Moment) {
        let (verb, allowed) = match self.progress.transition {
            Some(UnitTransition::Stopping) => ("stop", stop_time),
            Some(UnitTransition::Starting) => ("start", step.timeout()),
            None => return,
        };

        let remaining = allowed.saturating_sub(self.progress.transition_noticed_after);
        if now.waited_since(self.transition_since) >= remaining {
            let message = format!("{step}: it did not {verb} within {}s", allowed.as_secs());
            self.progress
                .failure
                .get_or_insert(StepFailure { cause: FailureCause::WentDown, message });
        }
    }

    /// Whether the program of `step` has exited with code 0, and not too early (R295).
    fn has_planned_exit(&self, step: &Step) -> bool {
        let Some((started, exited)) = self.started.zip(self.exited) else { return false };
        exited.may_have_reached(started.after(step.planned_exit_after()))
            && keeps(RunnerRule::PlannedExit)
    }

    /// Returns when the program may start again. Returns `None` unless it has had a planned exit,
    /// and its processes are gone.
    fn respawn_at(&self) -> Option<Moment> {
        if !self.is_respawning || !self.is_working() || !self.progress.has_ended {
            return None;
        }
        Some(self.started?.after(RESPAWN_AFTER))
    }

    /// Whether the step is up or restarts in place, and has not failed.
    fn is_working(&self) -> bool {
        (self.progress.is_started || self.is_respawning) && self.progress.failure.is_none()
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
            stop_time: context.stop_time(),
            context,
            runs: Vec::new(),
            inherited,
            was_started: false,
            has_just_restarted: false,
            recycled_at: None,
            stop_by: None,
            planned_end: None,
            limits: None,
            last_in_turn: None,
        }
    }

    pub(super) fn steps(&self) -> &[AppliedStep] {
        &self.steps
    }

    /// Whether this sequence consists of exactly `steps`.
    pub(super) fn has_steps(&self, steps: &[Step]) -> bool {
        self.steps.iter().map(|it| &it.step).eq(steps)
    }

    /// Adopts the `stop` time of the changed service file `new`. Steps that the file replaces keep
    /// their old time if that is longer.
    pub(super) fn adopt_stop_time(&mut self, new: &Definition) {
        if !self.is_stopping() {
            let is_kept = self.has_steps(new.steps(self.context.role));
            self.stop_time = if is_kept { new.stop } else { self.stop_time.max(new.stop) };
        }
    }

    /// Limits a planned stop that has begun to `stop_time`, counted from its beginning (R298).
    pub(super) fn shorten_stop(&mut self, stop_time: Duration, now: Moment) {
        let Some(old_end) = self.planned_end else { return };
        let Some(saved) = self.stop_time.checked_sub(stop_time) else { return };

        // A deadline in the past would leave no time for the forced stop.
        let end = old_end.before(saved);
        self.stop(end.latest(now));
        self.planned_end = Some(end);
        self.stop_time = stop_time;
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

    /// Returns what the init system is doing with the units that have not failed. If they are in
    /// different phases, the result is the earlier one.
    pub(super) fn transition(&self) -> Option<UnitTransition> {
        let working = self.runs.iter().filter(|run| run.is_working());
        working.filter_map(|run| run.progress.transition).min()
    }

    /// Returns the worst endurance among the programs that were started (R300).
    pub(super) fn endurance(&self) -> Endurance {
        let runs = self.steps.iter().zip(&self.runs);
        runs.map(|(applied, run)| run.short_runs.endurance(&applied.step)).max().unwrap_or_default()
    }

    /// Whether a program has had a planned exit, and is not up again yet.
    pub(super) fn is_respawning(&self) -> bool {
        self.runs.iter().any(|run| run.is_respawning)
    }

    /// Whether a unit is restarting in place, or the init system has yet to say whether one is.
    pub(super) fn may_unit_be_restarting(&self) -> bool {
        self.transition().is_some() || self.runs.iter().any(|run| run.progress.awaits_unit_check)
    }

    /// Asks the init system for the state of each unit. `may_unit_be_restarting` is true until all
    /// answers have arrived.
    pub(super) fn check_units(&mut self, round: &mut Round<'_>) {
        for (applied, run) in self.steps.iter().zip(&mut self.runs) {
            if applied.step.unit().is_some() && run.is_working() {
                run.progress.awaits_unit_check = true;
                round.effects.steps.push((run.id, StepOrder::CheckUnit));
            }
        }
    }

    /// Whether a unit has failed because the init system took too long to stop it.
    pub(super) fn has_overdue_unit(&self) -> bool {
        let mut failed =
            self.runs.iter().map(|run| &run.progress).filter(|it| it.failure.is_some());
        failed.any(|progress| progress.transition == Some(UnitTransition::Stopping))
    }

    /// Whether the steps are stopping, and their time for that has run out.
    pub(super) fn is_stop_overdue(&self, now: Moment) -> bool {
        self.stop_by.is_some_and(|by| now.may_have_reached(by)) && !self.has_ended()
    }

    /// Whether a planned stop has had the service's whole `stop` time, and has not finished.
    pub(super) fn has_overrun(&self, now: Moment) -> bool {
        self.planned_end.is_some_and(|end| now.may_have_reached(end)) && !self.has_ended()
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
        let end = now.after(self.stop_time);
        if !self.is_stopping() {
            self.planned_end = Some(end);
        }
        self.stop(end);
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

        self.runs.push(Run::begin(next, limits, round));
    }

    /// Starts each program again that has had a planned exit, once its processes are gone (R295).
    fn respawn(&mut self, limits: Limits, round: &mut Round<'_>) {
        for (applied, run) in self.steps.iter().zip(&mut self.runs) {
            if !run.respawn_at().is_some_and(|at| round.now.may_have_reached(at)) {
                continue;
            }

            // A program that recycles could fill the log with a line every second.
            if !applied.step.recycles() {
                let service = &self.context.service;
                let step = &applied.step;
                let note =
                    format!("service {service}: {step} exited with code 0; starting it again");
                round.effects.notes.push(note);
            }
            let short_runs = run.short_runs.after_exit();
            *run = Run { is_respawning: true, short_runs, ..Run::begin(applied, limits, round) };
        }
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
        self.has_just_restarted = false;
        for (applied, run) in self.steps.iter().zip(&mut self.runs) {
            let progress = round.observed.steps.get(&run.id);
            let has_restarted = progress.is_some_and(|it| run.observe(it, round.now));
            if has_restarted && applied.step.recycles() {
                self.recycled_at = Some(round.now);
            } else if has_restarted {
                self.has_just_restarted = true;
            }
            run.limit_transition(&applied.step, self.stop_time, round.now);

            // During maintenance, an operator may have asked the program to exit (R144).
            let may_respawn = round.situation.maintenance.is_none() || applied.step.recycles();
            if run.has_planned_exit(&applied.step) && may_respawn {
                run.progress.failure = None;
                run.is_respawning = true;
            }
        }
        self.was_started |= self.is_started();
    }

    /// Sends the stop deadlines to the running steps if they have changed. They are normally those
    /// in `lease`. If the sequence is stopping and has to finish earlier, its own deadline applies.
    ///
    /// A stopping sequence also orders its last running step to stop. Any other sequence replaces
    /// the programs that have had a planned exit.
    pub(super) fn advance(&mut self, lease: Limits, round: &mut Round<'_>) {
        // Use the sequence's own stop deadline if it comes before the end of the lease.
        let limits = match self.stop_by {
            Some(by) if lease.until.may_have_reached(by) => {
                Limits { until: by, kill: by.after(lease.stop_time()) }
            }
            Some(_) | None => lease,
        };
        self.limits = Some(limits);
        if !self.is_stopping() {
            self.respawn(limits, round);
        }

        if self.is_stopping() && !round.now.may_have_reached(limits.until) {
            self.last_in_turn = self.runs.iter().rposition(|run| !run.progress.has_ended);
        }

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

    /// Returns the next time at which the sequence has to act without an event.
    pub(super) fn next_wake(&self, now: Moment) -> Option<Moment> {
        let forced_stop = self.limits.map(|it| it.until);
        let of_runs = self.runs.iter().flat_map(|run| [run.respawn_at(), run.short_runs.long_at]);
        let times = of_runs.flatten().chain(forced_stop);
        times.filter(|at| !now.may_have_reached(*at)).reduce(Moment::earliest)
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
            } else if self.last_in_turn == Some(applied.index) {
                cleanup.add_interrupted(applied.clone());
            } else {
                cleanup.add(applied.clone());
            }
        }
    }
}
