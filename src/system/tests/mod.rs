//! Unit tests of the wrappers around operating system interfaces.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

pub(crate) mod cgroup;
pub(crate) mod clock;
pub(crate) mod procfs;
pub(crate) mod rlimit;
pub(crate) mod timer;
pub(crate) mod trusted_path;
mod installation;
mod kill_switch;
mod logger;
mod thread;
mod time_zone;
mod users;
mod volatility;
