//! Decides when the `backup` steps of a service have to run again (R275).
//!
//! A step such as "replicate from the master" runs once, and its effect is lost if the local
//! database server restarts. The only sign of that restart may be that the `health` probe fails and
//! then passes again. The steps are therefore rerun after such a failure.
//!
//! However, `health` may also test something that the steps themselves start, and then fails during
//! every rerun. Such a failure must not trigger another rerun. Once the steps have started, the
//! probe is restarted, so that only results from after the rerun count.

use crate::runner::effects::ProbeState;

/// The progress of a rerun of the `backup` steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Rerun {
    #[default]
    NotNeeded,
    /// The `health` probe has failed since the `backup` steps started. The steps are rerun once the
    /// probe passes again.
    Due,
    /// The steps are being stopped and started again.
    Running,
    /// The `backup` steps have been restarted, and the `health` probe has not passed since.
    AwaitsHealth,
}

/// An action that a change of the `Rerun` state requires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RerunAction {
    /// Stop the `backup` steps, so that they start again.
    RestartSteps,
    /// Discard the result of the `health` probes, and run them again.
    RestartHealth,
}

/// The state of a service's `backup` steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BackupProgress {
    /// No step is running, or all are stopping. If the steps start again, they start from the first
    /// one.
    Absent,
    /// Some steps have started, but not all.
    Starting,
    /// All steps have started.
    Started,
    /// The steps have started, and maintenance mode forbids restarting them (R144).
    LeftAlone,
}

impl Rerun {
    /// Returns the next state, and the action that the caller has to perform, if any.
    pub(super) fn next(
        self,
        health: &ProbeState,
        steps: BackupProgress,
    ) -> (Self, Option<RerunAction>) {
        use BackupProgress::{Absent, LeftAlone, Started, Starting};
        let passes = matches!(health, ProbeState::Passes | ProbeState::Inconclusive(_));

        match (self, steps) {
            (Self::NotNeeded, _) if matches!(health, ProbeState::Fails(_)) => (Self::Due, None),
            // Restart the steps only if they are `Absent` or `Started`. Steps that are still
            // `Starting` must not be interrupted, because they may be copying a database.
            (Self::Due, Absent | Started) if passes => {
                (Self::Running, Some(RerunAction::RestartSteps))
            }
            (Self::Running, Started | LeftAlone) => {
                (Self::AwaitsHealth, Some(RerunAction::RestartHealth))
            }
            (Self::AwaitsHealth, _) if passes => (Self::NotNeeded, None),
            (_, Absent | Starting | Started | LeftAlone) => (self, None),
        }
    }

    /// Whether the effect of the `backup` steps may be missing. That is so from the moment a rerun
    /// of the steps becomes due, until the rerun has finished and the `health` probe has passed.
    pub(super) fn is_pending(self) -> bool {
        self != Self::NotNeeded
    }
}
