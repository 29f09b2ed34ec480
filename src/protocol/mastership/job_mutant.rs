//! Switches that disable one rule of jobs, so that tests can show that they notice its absence.
//! Outside of tests there is no switch, and every rule holds.

/// A rule that a test can disable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum JobRule {
    /// R125: a slot that the record has does not start.
    SlotOnce,
    /// R126: nor does one that is older than the runs that the record keeps.
    SlotFloor,
    /// R127: a slot is skipped while its job runs.
    OneRunAtATime,
    /// R128: a run that has lost its client or its master is recorded as interrupted.
    InterruptedRuns,
}

crate::rule_switch!(pub(crate) JobRule, cfg(test));
