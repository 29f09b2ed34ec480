//! When the `backup` steps of a service run again (R275).
//!
//! A step such as "replicate from the master" is done once, and a server that restarts forgets it.
//! The only sign of that restart may be that `health` fails and then passes again.
//!
//! `health` may also test what the steps themselves start. Then it fails during every rerun, and
//! that failure must not cause the next one. Its last verdict may be older than the rerun, so the
//! probes begin anew when the steps have started.

use crate::runner::effects::ProbeState;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Rerun {
    #[default]
    NotNeeded,
    /// `health` has failed since the steps began.
    Due,
    /// The steps are stopping, and then starting.
    Running,
    /// The steps have started, and `health` has not passed since.
    AwaitsHealth,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RerunAction {
    RestartSteps,
    RestartHealth,
}

/// How far the steps are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BackupProgress {
    /// No step is running, or all are stopping, so they are going to start from the first one.
    Absent,
    Starting,
    Started,
    /// They have started, and maintenance forbids a restart (R144).
    LeftAlone,
}

impl Rerun {
    pub(super) fn next(
        self,
        health: &ProbeState,
        steps: BackupProgress,
    ) -> (Self, Option<RerunAction>) {
        use BackupProgress::{Absent, LeftAlone, Started, Starting};
        let passes = matches!(health, ProbeState::Passes | ProbeState::Inconclusive(_));
        match (self, steps) {
            (Self::NotNeeded, _) if matches!(health, ProbeState::Fails(_)) => (Self::Due, None),
            // A start is not interrupted: it may be copying a database.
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

    /// Whether the steps that have started cannot be relied on.
    pub(super) fn is_pending(self) -> bool {
        self != Self::NotNeeded
    }
}
