//! Helpers that the tests of several crates share: sample values, snapshots, and the list of
//! skipped tests.
//!
//! This crate depends only on `wire` and the crates that `wire` uses, so testing those crates does
//! not build the daemon.
//!
//! In the unit tests of those crates, these helpers cannot take or return types of the crate under
//! test. Cargo compiles a separate copy of a crate for its unit tests, and the types of that copy
//! are incompatible with those that the helpers use.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

pub mod any;
pub mod documents;
pub mod fixtures;
pub mod generated;
pub mod growing_file;
pub mod loopback;
pub mod polling;
pub mod reports;
pub mod sample;
pub mod schema;
pub mod secrets;
mod skip_file;
pub mod skip_list;
pub mod skipping;
pub mod time_scale;
pub mod write_steps;

use std::path::{Path, PathBuf};

use rustix::fs::Mode;

/// Returns the root directory of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_owned()
}

/// Runs a block before the first test of a test binary.
///
/// The test harness has no set-up step, so the block is registered in `.init_array` and the loader
/// calls it. It runs before `main`, and must not rely on the initialization of the Rust runtime.
#[macro_export]
macro_rules! before_tests {
    ($body:block) => {
        #[allow(unsafe_code, reason = "the loader calls each entry of this section")]
        #[unsafe(link_section = ".init_array")]
        #[used]
        static BEFORE_TESTS: extern "C" fn() = {
            extern "C" fn run() $body
            run
        };
    };
}

// quorate rejects hooks and sockets in a group-writable directory. Ubuntu gives ordinary users the
// umask 002, under which the tests would create such directories. So the tests use the umask 022.
before_tests!({
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
});
