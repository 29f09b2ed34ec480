//! Runs the probe of a check from cluster.yaml directly, without a daemon.

#[path = "../../../src/probe/tests/harness.rs"]
mod harness;

use quorate_monitor::daemon::check;
use quorate_probe::kinds::ProbeContext;
use test_common::documents::committed;

pub(crate) use harness::{Probed, answering, node, request, server};

/// Returns the monitoring settings of a valid, committed cluster.yaml to which `lines` are added.
pub(crate) fn monitoring(lines: &str) -> quorate_monitor::settings::Monitoring {
    quorate_monitor::settings::parse(&committed(lines)).unwrap().unwrap()
}

/// Runs the probe of one check in `context`. `keys` are the check's YAML keys, apart from its name.
pub(crate) fn probe_on(context: &ProbeContext, keys: &str) -> Probed {
    // The default is a long timeout, so that a busy machine does not make the probe fail.
    let timeout = if keys.contains("timeout:") { "" } else { "timeout: 1m, " };
    let settings = monitoring(&format!("checks: [{{name: it, {timeout}{keys}}}]"));
    Probed(check::run(&settings.checks[0], context))
}

/// Runs the probe of one check on a node with the default settings.
pub(crate) fn probe(keys: &str) -> Probed {
    probe_on(&node(""), keys)
}
