//! Stops *foreign* steps, which may be running although this state machine has not started them.
//!
//! The init system, an operator, a trial run, or a runner whose record was lost may have started
//! such a step. The methods here only schedule the step's `stop`, and `Cleanup` runs it.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use alloc::sync::Arc;

use super::{ServiceRun, UNKNOWN_TERM};
use crate::runner::cleanup::master_term;
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::ServiceOrder;
use crate::runner::messages::MaintenanceKind;
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::round::Round;

impl ServiceRun {
    /// Schedules the `stop` of the steps that are in `new` but not in `old`, and that may be
    /// running although this runner has not started them. These are:
    ///
    /// - The master's units. The init system may have started them, as it does when a package is
    ///   installed (R142).
    /// - Every step that has a `stop`, if the runner's record was lost (R135).
    pub(super) fn stop_foreign_steps(
        &mut self,
        old: Option<&Definition>,
        new: &Definition,
        has_lost_record: bool,
        round: &Round<'_>,
    ) {
        for role in [Role::Backup, Role::Master] {
            for applied in round.foreign_steps(&self.name, new, role, UNKNOWN_TERM) {
                let step = &applied.step;
                let was_defined = old.is_some_and(|old| old.steps(role).contains(step));
                let is_scheduled = self.cleanup.steps().any(|pending| pending.step == *step);

                let is_master_unit = role == Role::Master && step.unit().is_some();
                let may_be_running = is_master_unit || (has_lost_record && step.has_stop());
                if may_be_running && !was_defined && !is_scheduled {
                    self.cleanup.add(applied);
                }
            }
        }
    }

    /// Stops systemd units that should run only on the master, if they are found running on this
    /// node while it has no lease (R142). A service that is stopped cluster-wide is exempt, because
    /// an operator may be running its units by hand.
    pub(super) fn watch_units(&mut self, round: &mut Round<'_>) {
        // Decide whether to watch for systemd units that belong on the master but run on this node.
        // Do not watch while this runner is itself running or stopping the master's steps, or while
        // the service is stopped cluster-wide.
        let is_watched = round.lease.is_none()
            && !self.is_stopped
            && round.situation.maintenance != Some(MaintenanceKind::Stopped)
            && self.master_sequence().is_none()
            && master_term(self.cleanup.steps()).is_none()
            && keeps(RunnerRule::StrayUnit);

        // If nothing should be watched, use an empty definition. It has no units, so the code below
        // ends the watch.
        let definition = match &self.definition {
            Some(definition) if is_watched => Arc::clone(definition),
            Some(_) | None => Arc::default(),
        };
        let units = master_only_units(&definition);

        // `running_units` is `None` while no units are being watched.
        let order = match self.observed.running_units.clone() {
            None if !units.is_empty() => ServiceOrder::WatchUnits(units),
            Some(_) if units.is_empty() => ServiceOrder::StopWatchingUnits,
            // Units are running that should not be. Stop them, and suspend the watch until they
            // have stopped.
            Some(running) if !running.is_empty() => {
                self.stop_stray_units(&definition, &running, round);
                ServiceOrder::StopWatchingUnits
            }
            Some(_) | None => return,
        };

        self.order(order, round);
    }

    /// Schedules the `stop` of each unit in `running` that is one of the master's steps. This node
    /// is not master, so such a unit must not run here (R142).
    fn stop_stray_units(
        &mut self,
        definition: &Definition,
        running: &[String],
        round: &mut Round<'_>,
    ) {
        let term = round.situation.follows.as_ref().map_or(UNKNOWN_TERM, |(term, _)| *term);
        for applied in round.foreign_steps(&self.name, definition, Role::Master, term) {
            if running.iter().any(|name| applied.step.unit() == Some(name)) {
                round.effects.warnings.push(format!(
                    "service {}: {} runs although this node is not master; stopping it",
                    self.name, applied.step
                ));
                self.cleanup.add(applied);
            }
        }
    }

    /// Schedules the cleanup of the steps that a trial run has failed to stop (R253). A trial run
    /// tests the service outside this state machine.
    ///
    /// Does nothing if this node is running the service as master. The same steps are then in use,
    /// and are stopped when the service stops.
    pub(in crate::runner) fn clean_up_trial_run(&mut self, round: &Round<'_>) {
        if self.master_sequence().is_some() {
            return;
        }
        let Some(definition) = &self.definition else { return };

        for applied in round.foreign_steps(&self.name, definition, Role::Master, UNKNOWN_TERM) {
            if applied.step.has_stop() && self.cleanup.steps().all(|it| it.step != applied.step) {
                self.cleanup.add(applied);
            }
        }
    }
}

/// Returns the units that are in the `run` steps, but not in the `backup` steps.
fn master_only_units(definition: &Definition) -> Vec<String> {
    let units = definition.run.iter().filter_map(Step::unit);
    units
        .filter(|name| !definition.backup.iter().any(|step| step.unit() == Some(name)))
        .map(str::to_owned)
        .collect()
}
