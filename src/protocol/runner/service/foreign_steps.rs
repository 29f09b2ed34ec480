//! Stops *foreign* steps, which may be running although this state machine has not started them.
//!
//! The init system, an operator, a trial run, or a runner whose record was lost may have started
//! such a step. The methods here only schedule the step's `stop`, and `Cleanup` runs it. They
//! stop it as a precaution, whereas `strays` stops a step that was found running.

use super::{ServiceRun, UNKNOWN_TERM};
use crate::runner::definition::{Definition, Role};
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
