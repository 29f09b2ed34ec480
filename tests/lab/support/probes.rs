//! Probes a check of cluster.yaml without a daemon.

#[path = "../../../src/probe/tests/harness.rs"]
mod harness;

use quorate_monitor::daemon::check;
use quorate_probe::kinds::ProbeContext;
use test_common::documents::committed;

pub(crate) use harness::{Probed, answering, node, request, server};

/// What a valid document with these further lines says, once it is committed.
pub(crate) fn monitoring(lines: &str) -> quorate_monitor::settings::Monitoring {
    quorate_monitor::settings::parse(&committed(lines)).unwrap().unwrap()
}

/// Probes the check with these keys.
pub(crate) fn probe_on(context: &ProbeContext, keys: &str) -> Probed {
    let timeout = if keys.contains("timeout:") { "" } else { "timeout: 1m, " };
    let settings = monitoring(&format!("checks: [{{name: it, {timeout}{keys}}}]"));
    Probed(check::run(&settings.checks[0], context))
}

pub(crate) fn probe(keys: &str) -> Probed {
    probe_on(&node(""), keys)
}
