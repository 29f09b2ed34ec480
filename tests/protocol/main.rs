//! Tests of the protocol alone: sentences about it, transcripts, and the simulator.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

extern crate alloc;

/// The protocol once more, from source: only here do its rules have switches (`cfg(test)`).
#[path = "../../src/protocol/mod.rs"]
#[allow(dead_code, unreachable_pub, reason = "the library uses all of it; the tests use a part")]
mod protocol;

/// The same for the rules of monitoring.
#[path = "../../src/monitor/mod.rs"]
#[allow(dead_code, unreachable_pub, reason = "the library uses all of it; the tests use a part")]
mod monitor;

/// And for the decisions of the service runner.
#[path = "../../src/runner/mod.rs"]
#[allow(dead_code, unreachable_pub, reason = "the library uses all of it; the tests use a part")]
mod runner;

#[path = "../sim/mod.rs"]
mod sim;
#[path = "../spec"]
mod spec {
    mod monitor;
    pub(crate) mod protocol;
}
#[path = "../support"]
mod support {
    #[allow(dead_code, reason = "the check of real daemons uses the rest")]
    pub(crate) mod linearizability;
}
