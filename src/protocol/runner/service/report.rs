//! Builds a service's part of the runner's report to the daemon.
//!
//! The report distinguishes two kinds of problem. A *failure* says why the service does not work in
//! the node's current role. An *obstacle* says why this node is unfit to run the service as master.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use super::ServiceRun;
use crate::data::time::as_ms;
use crate::runner::cleanup::master_term;
use crate::runner::definition::{Definition, Role, Step};
use crate::runner::effects::{ProbeState, UnitTransition};
use crate::runner::leftovers::Leftover;
use crate::runner::messages::{HAS_MISTAKE, LocalService, ServiceState};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::sequence::Sequence;

impl ServiceRun {
    /// Builds the service's part of the report to the daemon. `store_failure` is the error message
    /// if the runner's record cannot be written.
    pub(in crate::runner) fn report(
        &mut self,
        store_failure: Option<&str>,
        wall_ms: u64,
    ) -> LocalService {
        let obstacle = self.obstacle();
        let failure = self.failure(store_failure);
        let state = if self.is_master() && failure.is_some() {
            ServiceState::Failed
        } else {
            self.progress()
        };
        match (self.state, state) {
            (_, ServiceState::Failed) => self.restart_cause.clone_from(&failure),
            (
                ServiceState::Failed | ServiceState::Starting,
                ServiceState::Starting | ServiceState::Running,
            )
            | (ServiceState::Running, ServiceState::Running) => {}
            _ => self.restart_cause = None,
        }
        if state != self.state || self.since_ms == 0 {
            self.state = state;
            self.since_ms = wall_ms;
        }

        let last_failure = self.failed_run.as_ref().map(|run| run.reason.clone());
        // If the service's last run failed and that disqualifies this node as master, build a
        // message that says so. A current problem (`obstacle`) takes precedence over it in the
        // report.
        let failed_run_obstacle = match &last_failure {
            Some(why) if self.is_barred_by_failed_run() => {
                Some(format!("its last run has failed: {why}"))
            }
            Some(_) | None => None,
        };

        let definition = self.definition.as_deref();
        LocalService {
            digest: definition.map(|it| it.digest.clone()),
            addresses: definition.map(|it| it.addresses.clone()).unwrap_or_default(),
            state,
            since_ms: self.since_ms,
            failure: failure.or_else(|| self.last_failed_stop()),
            restart_cause: if state == ServiceState::Failed {
                None
            } else {
                self.restart_cause.clone()
            },
            last_failure,
            failed_step: self.failed_run.as_ref().and_then(|run| run.step.clone()),
            is_failure_shared: self.is_failure_shared(),
            trial_ms: self.trial_time().map(as_ms),
            slow_failures: self.slow_failures.as_ref().map(|(failures, _)| failures.clone()),
            has_worked_for_a_minute: self.has_worked_for_a_minute,
            is_starting: obstacle.is_none() && store_failure.is_none() && self.is_starting(),
            endurance: self.sequence().map(Sequence::endurance).unwrap_or_default(),
            has_failed_run: obstacle.is_none() && failed_run_obstacle.is_some(),
            has_failed_before_stop: self.has_failed_before_stop,
            has_waited_too_long: self.has_waited_too_long,
            overrun_stop_ms: self.overrun.map(|overrun| as_ms(overrun.allowed)),
            has_failed_stop: self.cleanup.failed().next().is_some(),
            awaits_stop: master_term(self.cleanup.steps()).is_some(),
            runs_after_failed_stop: self.last_failed_stop().is_some()
                && keeps(RunnerRule::FailedStopLasts),
            awaits_backup: self.wants_backup_steps()
                && (!self.is_started() || self.rerun.is_pending()),
            obstacle: obstacle.or(failed_run_obstacle),
            mistake: self.mistake.clone(),
            refusal: self.observed.refusal.clone(),
            is_unconfirmed: self.observed.is_unconfirmed,
            probe_limit: self.probe_limit(),
            has_stop_step: definition.is_some_and(has_stop_script),
            is_permanent: definition.is_some_and(|it| it.is_permanent),
        }
    }

    /// Returns why the service does not work in the node's current role, or `None` if it has no
    /// failure.
    fn failure(&self, store_failure: Option<&str>) -> Option<String> {
        if let Some(why) = &self.left_down {
            return Some(why.clone());
        }

        let (role, _) = self.wanted?;
        if role == Role::Backup {
            return self.backup_failures.reason.clone();
        }
        if let Some(why) = self.master_failures.reason.clone().or_else(|| self.obstacle()) {
            return Some(why);
        }

        // `store_failure` is set if the runner cannot write its list of started steps to disk. That
        // only prevents steps from starting, so it is not reported for a service that is already
        // working.
        if self.works() { None } else { store_failure.map(str::to_owned) }
    }

    /// Returns why the service cannot work on this node, apart from an earlier failure in
    /// `failed_run`.
    pub(super) fn obstacle(&self) -> Option<String> {
        // A failed `stop` always disqualifies this node as master. The other problems below are
        // ignored if the service is stopped cluster-wide.
        let failed_stop = self.cleanup.failed().next().map(|(_, why)| why.to_owned());
        if failed_stop.is_some() || self.is_stopped {
            return failed_stop;
        }

        // The service has no valid definition. If its file is invalid, report that, which
        // disqualifies this node as master. An invalid file that was added after the runner started
        // is ignored.
        if self.definition.is_none() {
            let is_broken = self.mistake.is_some() && !self.is_addition;
            return is_broken.then(|| HAS_MISTAKE.to_owned());
        }

        if let Some(Leftover::Failed(why)) = &self.leftover
            && self.sequence.is_none()
        {
            return Some(why.clone());
        }

        if let Some(fault) = &self.observed.network_fault {
            return Some(fault.clone());
        }
        match &self.observed.health {
            ProbeState::Fails(why) => Some(format!("health {why}")),
            ProbeState::Passes | ProbeState::Inconclusive(_) | ProbeState::Unknown => None,
        }
    }

    /// Returns the state to report, provided that the service has not failed on this master.
    fn progress(&self) -> ServiceState {
        if let Some(sequence) = self.master_sequence()
            && (sequence.is_stopping() || sequence.transition() == Some(UnitTransition::Stopping))
        {
            return ServiceState::Stopping;
        }
        if self.is_master() || self.awaits_turn() {
            let is_running = self.works() && !self.is_rechecking_health;
            return if is_running { ServiceState::Running } else { ServiceState::Starting };
        }

        let is_cleaned_up = self.sequence.is_none() && self.cleanup.is_empty();
        match self.wanted {
            Some(_) if self.is_started() => ServiceState::Backup,
            None if self.is_stopped && is_cleaned_up => ServiceState::Stopped,
            Some(_) | None => ServiceState::Idle,
        }
    }

    /// Whether this master is starting or restarting the service.
    ///
    /// The master postpones a failover while any service is starting. A failing service with
    /// `on_fail: alert` is restarted forever, and could thus block a failover that another service
    /// needs. So after repeated failures, it does not count as starting.
    fn is_starting(&self) -> bool {
        let moves_on_failure = self.definition.as_ref().is_some_and(|it| it.moves_on_failure);
        let is_repeated =
            self.master_failures.reason.is_some() && self.master_failures.in_a_row > 1;
        self.master_sequence().is_some_and(|it| it.has_runs() && !it.is_stopping())
            && self.left_down.is_none()
            && !self.works()
            && (moves_on_failure || !is_repeated)
    }

    /// Whether the service's last failure here (`failed_run`) makes this node unfit to be master. A
    /// node that is already master is retrying the service, so it is unfit only if the service
    /// keeps failing.
    fn is_barred_by_failed_run(&self) -> bool {
        if self.is_master() {
            self.keeps_failing
        } else {
            !self.is_stopped && !self.is_failure_shared() && keeps(RunnerRule::FailedRunLasts)
        }
    }

    fn is_failure_shared(&self) -> bool {
        self.failed_run.as_ref().is_some_and(|run| run.is_shared)
    }

    /// Returns a message if the service was started again after its `stop` had failed. The message
    /// is reported although the service runs, because the next `stop` may fail too.
    fn last_failed_stop(&self) -> Option<String> {
        let why = self.sequence.as_ref()?.inherited.failure.as_ref()?;
        Some(format!("its last stop failed: {why}"))
    }

    /// Returns a message about the probes that are inconclusive, if there are any.
    fn probe_limit(&self) -> Option<String> {
        match (&self.observed.health, &self.observed.checks) {
            (ProbeState::Inconclusive(health), Some(ProbeState::Inconclusive(check))) => {
                Some(format!("check {check}; health {health}"))
            }
            (ProbeState::Inconclusive(why), _) => Some(format!("health {why}")),
            (_, Some(ProbeState::Inconclusive(why))) => Some(format!("check {why}")),
            _ => None,
        }
    }
}

/// Whether the master's steps include a script that has a `stop` command of the user.
fn has_stop_script(definition: &Definition) -> bool {
    let mut scripts = definition.run.iter().filter(|step| matches!(step, Step::Script(_)));
    scripts.any(|step| step.has_stop() && !step.stops_containers())
}
