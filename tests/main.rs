//! `cargo test`: real daemons, sentences about each module, and the repository's rules.
//! The simulators run as the tests of `src/protocol` and `src/alerting`; `tests/lab` is the second tier.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod process;
mod spec;
mod support;
mod tidy;
