//! Unit tests of the supervisors' deadlines and output handling. They start no real process.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

pub(crate) mod kill_backoff;
pub(crate) mod stop_schedule;
mod hook_output;
