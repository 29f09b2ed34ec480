//! Switches that disable one rule of the service runner, so that tests can show that they notice
//! its absence. Only the simulator is built with them.

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RunnerRule {
    /// R132: a step is in the runner's record before it starts.
    RecordBeforeStart,
    /// R133: the cluster's record names this node before such a step starts.
    HolderBeforeStart,
    /// R134: a new daemon does not count its services as cleaned up.
    UnknownUntilReported,
    /// R135: a runner that has lost its record stops every step.
    LostRecordStopsAll,
    /// R136: a `stop` that has failed is repeated.
    StopRepeats,
    /// R137: a corrected `stop` replaces one that fails.
    CorrectedStop,
    /// R138: an operator's confirmation ends the attempts.
    Confirmation,
    /// R138: a confirmation counts once.
    ConfirmationOnce,
    /// R139: the lease is held until the steps have stopped.
    LeaseUntilStopped,
    /// R140: a runner that is told to exit keeps its services while a job runs.
    ExitAwaitsJobs,
    /// R141: a node that cannot write its record is ineligible until a write succeeds.
    UnwritableRecord,
    /// R142: a unit that runs on a node without the lease is stopped.
    StrayUnit,
    /// R177: a failed run makes a node ineligible until the service has worked there.
    FailedRunLasts,
    /// R177: a failed run outlasts the runner.
    FailedRunIsStored,
    /// R177: a failure whose cause was shared leaves the node eligible.
    SharedFailureEnds,
    /// R176: the services that have failed during a slow start get a new start after it.
    RetryAfterSlowStart,
    /// R41: a master reports that its last `stop` has failed.
    FailedStopLasts,
    /// R144: maintenance leaves a service alone that has gone down.
    MaintenanceLeavesDown,
    /// R225: a service waits for what another service of this node has yet to stop.
    LeftoverFirst,
}

#[cfg(test)]
#[allow(dead_code, reason = "only tests/protocol uses it")]
impl RunnerRule {
    /// Those that the random seeds have to notice. The others have a scene.
    pub(crate) const ALL: &[Self] = &[
        Self::RecordBeforeStart,
        Self::HolderBeforeStart,
        Self::UnknownUntilReported,
        Self::LostRecordStopsAll,
        Self::StopRepeats,
        Self::CorrectedStop,
        Self::Confirmation,
        Self::ConfirmationOnce,
        Self::LeaseUntilStopped,
        Self::ExitAwaitsJobs,
        Self::UnwritableRecord,
        Self::StrayUnit,
        Self::FailedRunLasts,
        Self::FailedRunIsStored,
        Self::SharedFailureEnds,
        Self::RetryAfterSlowStart,
        Self::FailedStopLasts,
        Self::MaintenanceLeavesDown,
    ];
}

crate::rule_switch!(pub(crate) RunnerRule, cfg(test));
