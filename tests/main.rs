//! `cargo test`: real daemons, sentences about each module, and the repository's rules.
//! `tests/protocol` has the protocol and its simulator, and `tests/lab` the second tier.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod process;
mod spec;
mod support;
mod tidy;
