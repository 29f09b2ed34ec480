//! Probes a check of cluster.yaml once.

use crate::daemon::monitor::probe::{self, ProbeContext};
use crate::monitor::observation::{ProbeOutcome, ProbeResult};
use crate::settings::monitoring::Check;

/// Probes the target of `check`, for at most its timeout.
pub fn run(check: &Check, context: &ProbeContext) -> ProbeResult {
    let Some(probe) = &check.probe else {
        return ProbeResult::new(
            ProbeOutcome::Error,
            "a beat cannot be probed: its job sends the reports",
        );
    };
    probe::run(probe, check.timeout, context)
}
