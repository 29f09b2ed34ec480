//! Keeps the checks of a service from failing it while one of its steps restarts in place (R295,
//! R296).
//!
//! The service does not answer during such a restart, and needs its `grace` afterwards, as after
//! any other start.

use super::ServiceRun;
use crate::runner::effects::{ProbeState, ServiceOrder};
use crate::runner::round::Round;
use crate::runner::sequence::Sequence;

/// What the running checks have shown so far.
#[derive(Debug, Default)]
pub(super) struct CheckHistory {
    /// Whether the checks have passed since their grace period began.
    has_passed: bool,
    /// Whether the init system has been asked about the units since the checks began to fail.
    has_checked_units: bool,
}

impl ServiceRun {
    /// Replaces the observed result of the checks with `Unknown` if a restart in place explains it.
    pub(super) fn excuse_checks(&mut self, sequence: &mut Sequence, round: &mut Round<'_>) {
        let Some(checks) = &self.observed.checks else {
            self.check_history = CheckHistory::default();
            return;
        };
        let has_failed = matches!(checks, ProbeState::Fails(_));
        self.check_history.has_passed |= !has_failed && *checks != ProbeState::Unknown;

        // A program can recycle every second, so its checks keep running until one fails. Otherwise
        // the service would be starting for most of the time.
        let grace = self.definition.as_ref().map(|it| it.grace).unwrap_or_default();
        let has_recycled =
            sequence.recycled_at.is_some_and(|at| round.now.waited_since(at) <= grace);
        let needs_grace = sequence.has_just_restarted || (has_recycled && has_failed);

        // A program that keeps exiting before its checks pass gets no new grace period. Otherwise
        // it would never fail.
        if needs_grace && self.check_history.has_passed {
            sequence.recycled_at = None;
            self.check_history = CheckHistory::default();
            self.observed.checks = Some(ProbeState::Unknown);
            self.order(ServiceOrder::RestartChecks, round);
            return;
        }

        // A probe can notice the restart of a unit before the unit's own periodic check does.
        if has_failed && !self.check_history.has_checked_units {
            sequence.check_units(round);
        }
        self.check_history.has_checked_units = has_failed;

        // A program that recycles may be between two runs nearly all the time. That excuses no
        // check which has used up its grace period.
        let is_between_runs = sequence.is_respawning() && self.check_history.has_passed;
        if has_failed && (is_between_runs || sequence.may_unit_be_restarting()) {
            self.observed.checks = Some(ProbeState::Unknown);
        }
    }
}
