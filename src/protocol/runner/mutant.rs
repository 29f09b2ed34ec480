//! Switches for mutation testing. Each one disables one rule of the service runner, to show that
//! some test fails without that rule. The switches only exist in test builds.

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RunnerRule {
    /// R132: a step is written to the runner's record on disk before it starts.
    RecordBeforeStart,
    /// R133: a step with a `stop` starts only after the replicated record names this node as one
    /// that may have to clean up.
    HolderBeforeStart,
    /// R134: a newly started daemon assumes that the services may still need cleanup, until a
    /// runner reports that they are cleaned up.
    UnknownUntilReported,
    /// R135: a runner that has lost its record of started steps stops every step, because any of
    /// them may be running.
    LostRecordStopsAll,
    /// R136: a failed `stop` is retried.
    StopRepeats,
    /// R137: a corrected `stop` in the service file replaces a failing one.
    CorrectedStop,
    /// R138: an operator's confirmation ends the retries of a failing `stop`.
    Confirmation,
    /// R138: each confirmation by an operator (`quorate fence-confirm`) is applied only once.
    ConfirmationOnce,
    /// R139: the lease is held until the steps have stopped.
    LeaseUntilStopped,
    /// R140: a runner that is ordered to exit keeps its services running while a job runs.
    ExitAwaitsJobs,
    /// R141: a node that cannot write its record of started steps is ineligible as master until a
    /// write succeeds.
    UnwritableRecord,
    /// R142: a unit that runs on a node without the lease is stopped.
    StrayUnit,
    /// R142: a script that runs on a node without the lease is stopped.
    StrayScript,
    /// R330: the failure of a check earns trust only while the service runs on the master.
    TrustNeedsRunningService,
    /// R330: the failure of a check earns trust only if the master has the same definition.
    TrustNeedsSameDefinition,
    /// R330: a check has to fail for longer than it takes to learn of a fault of the master.
    TrustNeedsLastingFailure,
    /// R330: the trust in a check is stored on disk, so that it survives a reboot.
    TrustIsStored,
    /// R330: a check loses its trust if the stop that it caused was useless or harmful.
    TrustIsWithdrawn,
    /// R177: a node on which a service has failed is ineligible as master until the service has
    /// worked there again.
    FailedRunLasts,
    /// R177: a service's failure is stored on disk, so that it survives a restart of the runner.
    FailedRunIsStored,
    /// R177: a node stays eligible as master if the cause of its service's failure affected all
    /// nodes.
    SharedFailureEnds,
    /// R176: services that failed while another service was starting slowly are retried afterwards.
    RetryAfterSlowStart,
    /// R41: a master that restarts a service after a failed `stop` keeps reporting that failure.
    FailedStopLasts,
    /// R144: a service that goes down during maintenance is not restarted.
    MaintenanceLeavesDown,
    /// R225: a service waits until other services on this node have stopped the steps and released
    /// the addresses that it needs.
    LeftoverFirst,
    /// R295: a program that exits with 0 after a long run is started again in place.
    PlannedExit,
    /// R297: in a planned end of mastership, services with an address stop after the others.
    AddressesStopLast,
}

#[cfg(test)]
#[allow(dead_code, reason = "only tests/protocol uses it")]
impl RunnerRule {
    /// The rules whose absence the randomized simulation must detect. The remaining rules are
    /// covered by scripted tests, or by random runs of their own.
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
