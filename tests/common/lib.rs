//! What the tests of several crates share: sample values, snapshots, and the list of skipped tests.
//!
//! It uses no crate above `config`, so the tests of the lower crates build no daemon. The unit tests
//! of `system` and `config` have their own copy of their crate, with types that differ from those here.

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
mod skip_file;
pub mod skip_list;
pub mod skipping;
pub mod time_scale;
pub mod write_steps;

use std::path::{Path, PathBuf};

use rustix::fs::Mode;

/// The root of the repository.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap().to_owned()
}

/// Runs a block before the first test of a test program. The test harness has no such step, so the
/// loader calls it. The block must need nothing that Rust's own start sets up.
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

// quorate refuses hooks and sockets in a folder that its group can change. The files that tests
// create would be such under the umask 002, which Ubuntu gives to ordinary users.
before_tests!({
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
});
