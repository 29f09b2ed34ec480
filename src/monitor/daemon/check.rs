//! Probes a check of cluster.yaml once.

use quorate_alerting::observation::{ProbeOutcome, ProbeResult};
use quorate_probe::kinds::{self, ProbeContext};

use crate::settings::Check;

/// Probes the target of `check`, for at most its timeout.
pub fn run(check: &Check, context: &ProbeContext) -> ProbeResult {
    let Some(probe) = &check.probe else {
        return ProbeResult::new(
            ProbeOutcome::Error,
            "a beat cannot be probed: its job sends the reports",
        );
    };
    kinds::run(probe, check.timeout, context)
}
