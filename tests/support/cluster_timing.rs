//! The `timing` of test clusters.
//!
//! A busy test machine can stall a daemon for seconds. If the stall reached the end of a lease,
//! mastership would move, and the test would fail by chance. So the lease is long, and tests that
//! wait for its end spend that time idle.
//!
//! A test sets another timing only if the timing is its subject. A test that has to outlast a lease
//! derives its wait from `DEAD_AFTER_MS`.

use std::sync::LazyLock;

/// How long voters keep their promises to a silent master. The lease is slightly shorter.
pub(crate) const DEAD_AFTER_MS: u64 = 10_000;
/// How long hooks and programs get to stop at the end of a lease.
pub(crate) const STOP_MS: u64 = 4_000;

/// The value of `timing` in cluster.yaml. With it, a master survives a stall of 5 s.
pub(crate) static TIMING: LazyLock<String> = LazyLock::new(|| {
    format!("{{heartbeat: 500ms, dead_after: {DEAD_AFTER_MS}ms, stop: {STOP_MS}ms}}")
});

/// The timing for tests of a fixed waiting time of the daemon, which a long lease would hide.
pub(crate) const SHORT_LEASE: &str = "{heartbeat: 200ms, dead_after: 2s, stop: 200ms}";
