//! Test switches that each disable one rule for jobs, to verify that the tests detect the missing
//! rule. The switches exist only in test builds. In other builds every rule is enabled.

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum JobRule {
    /// R125: a job does not start again in a slot (one scheduled period) that is already in the
    /// record.
    SlotOnce,
    /// R126: a job does not start in a slot (one scheduled period) so old that its run may already
    /// have been dropped from the job record.
    SlotFloor,
    /// R127: a slot is skipped while an earlier run of the same job is still running.
    OneRunAtATime,
    /// R128: a run that has lost its client or its master is recorded as interrupted.
    InterruptedRuns,
}

crate::rule_switch!(pub(crate) JobRule, cfg(test));
