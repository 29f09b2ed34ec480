//! The first tier of integration tests, run by `cargo test`. They cover real daemons, the assembled
//! program, and the repository's rules.
//!
//! The unit tests and the simulators are in the crates. `tests/lab` is the second tier.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod process;
mod spec;
mod support;
mod tidy;
