//! Finds and stops *strays*: steps of `run` that are running on a node without the lease (R142).
//!
//! The host watches the steps that `watch_strays` orders, and reports the state of each:
//!
//! | step | source of its state | is watched |
//! |---|---|---|
//! | a unit | the init system | always |
//! | a script with `stops_containers` | the container engine | always |
//! | a script with `stop` and `check` | that `check` | if the check is trusted, or can gain trust (R330) |
//!
//! The watch ends while steps of `run` are being stopped, so no result is older than the last stop.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::sync::Arc;
use core::time::Duration;

use super::{ServiceRun, UNKNOWN_TERM};
use crate::runner::check_trust::{CheckTrust, CheckVerdict};
use crate::runner::cleanup::master_term;
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::{ServiceOrder, StepState};
use crate::runner::messages::{MaintenanceKind, MasterRun};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::round::Round;

impl ServiceRun {
    /// Judges the results of the watched steps, schedules the `stop` of the strays, and updates the
    /// list of watched steps.
    pub(super) fn watch_strays(&mut self, round: &mut Round<'_>) {
        let definition = self.definition.as_ref().map_or_else(Arc::default, Arc::clone);
        let master_run = self.master_run(&definition, round);
        for (_, trust) in &mut self.checks {
            trust.follow(master_run, round.now);
        }

        let mut watched = self.steps_to_watch(&definition, round);
        let mut strays = watched.clone();
        strays.retain(|&index| self.is_stray(index, &definition.run[index], round));
        if !strays.is_empty() {
            self.stop_strays(&definition, &watched, &strays, round);
            watched.clear();
        }

        if !self.observed.watched.keys().eq(&watched) {
            let mut steps =
                round.foreign_steps(&self.name, &definition, Role::Master, UNKNOWN_TERM);
            steps.retain(|applied| watched.contains(&applied.index));
            self.order(ServiceOrder::WatchSteps(steps), round);
        }
    }

    /// Returns the run of this service on the master that this node follows. Another definition
    /// does not count, because its steps may set up something else.
    fn master_run<'a>(&self, definition: &Definition, round: &Round<'a>) -> Option<&'a MasterRun> {
        let run = round.situation.master_runs.get(&self.name)?;
        let is_followed = self.wanted == Some((Role::Backup, run.term));
        let is_same =
            run.digest == definition.digest || !keeps(RunnerRule::TrustNeedsSameDefinition);
        (is_followed && is_same && self.has_settled_backup(definition)).then_some(run)
    }

    /// Whether the `backup` steps are started and working, or there are none. A check of `run` may
    /// see what they set up, such as the process of a replica.
    fn has_settled_backup(&self, definition: &Definition) -> bool {
        definition.backup.is_empty() || (self.is_started() && !self.rerun.is_pending())
    }

    /// Returns the indices in `run` of the steps that have to be watched now.
    fn steps_to_watch(&self, definition: &Definition, round: &Round<'_>) -> Vec<usize> {
        // An operator may run the steps by hand while the service is stopped cluster-wide.
        let must_not_run = round.lease.is_none()
            && !self.is_stopped
            && round.situation.maintenance != Some(MaintenanceKind::Stopped);
        let is_stopping =
            self.master_sequence().is_some() || master_term(self.cleanup.steps()).is_some();
        if !must_not_run || is_stopping {
            return Vec::new();
        }

        let can_gain_trust = self.master_run(definition, round).is_some()
            || !keeps(RunnerRule::TrustNeedsRunningService);
        let is_watched = |step: &Step| {
            if step.stops_containers() {
                return true;
            }
            if definition.backup.iter().any(|backup| step.has_same_resource(backup)) {
                return false;
            }
            if step.unit().is_some() {
                return keeps(RunnerRule::StrayUnit);
            }
            self.trust_of(step).is_some_and(|trust| trust.is_trusted || can_gain_trust)
                && self.has_settled_backup(definition)
                && keeps(RunnerRule::StrayScript)
        };
        (0..definition.run.len()).filter(|&index| is_watched(&definition.run[index])).collect()
    }

    /// Judges the latest result of the watched `step`, and returns whether it has to be stopped.
    fn is_stray(&mut self, index: usize, step: &Step, round: &mut Round<'_>) -> bool {
        let Some(&Some(result)) = self.observed.watched.get(&index) else { return false };
        let Some((_, trust)) = self.checks.iter_mut().find(|(checked, _)| checked == step) else {
            return result.state == StepState::Running;
        };

        // A node that may be about to become master discards the result. A `stop` would delay its
        // start of the same step, and might fail.
        if !trust.take_if_new(result) || round.situation.candidacy.is_some() {
            return false;
        }

        let service = &self.name;
        match trust.judge(result, Duration::from_millis(round.situation.dead_after_ms)) {
            CheckVerdict::Stray => return true,
            CheckVerdict::Nothing => {}
            CheckVerdict::Trusted => round.effects.notes.push(format!(
                "service {service}: from now on, {step} is stopped if its check passes while this \
                 node is not master"
            )),
            CheckVerdict::Distrusted(reason) => round.effects.warnings.push(format!(
                "service {service}: the check of {step} is no longer trusted, because {reason}; \
                 make sure that the step does not run on this node"
            )),
        }
        false
    }

    /// Schedules the `stop` of `strays`, which are among the `watched` indices.
    ///
    /// The later steps are stopped first, if their state can be trusted. Their results may be some
    /// seconds old, and a container that runs unnoticed would keep a stray mount busy.
    fn stop_strays(
        &mut self,
        definition: &Definition,
        watched: &[usize],
        strays: &[usize],
        round: &mut Round<'_>,
    ) {
        let term = round.situation.follows.as_ref().map_or(UNKNOWN_TERM, |(term, _)| *term);
        let steps = round.foreign_steps(&self.name, definition, Role::Master, term);

        for applied in steps.into_iter().skip(strays[0]) {
            if strays.contains(&applied.index) {
                round.effects.warnings.push(format!(
                    "service {}: {} runs although this node is not master; stopping it",
                    self.name, applied.step
                ));
            }

            let is_trusted = self.trust_of(&applied.step).is_none_or(|trust| trust.is_trusted);
            if watched.contains(&applied.index) && is_trusted {
                self.cleanup.add(applied);
            }
        }
    }

    /// Returns `None` unless `step` is watched by means of its `check`.
    fn trust_of(&self, step: &Step) -> Option<&CheckTrust> {
        self.checks.iter().find(|(checked, _)| checked == step).map(|(_, trust)| trust)
    }

    /// Updates `checks` for the new `definition`. A step keeps its trust only if it is unchanged.
    pub(super) fn define_checks(&mut self) {
        let run = self.definition.as_ref().map_or(&[][..], |definition| &definition.run);
        self.checks.retain(|(step, _)| run.contains(step));

        for step in run.iter().filter(|step| step.is_watched_by_check()) {
            if self.trust_of(step).is_none() {
                self.checks.push((step.clone(), CheckTrust::default()));
            }
        }
    }

    /// Returns the steps whose `check` is trusted, for the runner's record on disk.
    pub(in crate::runner) fn trusted_checks(&self) -> impl Iterator<Item = &Step> + Clone {
        self.checks.iter().filter(|(_, trust)| trust.is_trusted).map(|(step, _)| step)
    }

    /// Restores the trust in the `check` of `step` from the runner's record on disk.
    pub(in crate::runner) fn restore_trust(&mut self, step: Step) {
        self.checks.push((step, CheckTrust::trusted()));
    }
}
