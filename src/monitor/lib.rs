//! Monitoring: the settings, threads, message delivery and commands for checks and alerts. The
//! decisions themselves are made by `quorate_alerting`.
//!
//! | module | subject | begin at |
//! |---|---|---|
//! | [`settings`] | the keys of checks, contacts and silences; one file for each provider | its `mod.rs` |
//! | [`daemon`] | the threads that probe, exchange reports between nodes and commit the incident record; the HTTP endpoints | `event_loop.rs` |
//! | [`contact`] | formats and sends one message | [`contact::send`] |
//! | [`history`] | the files of uptime and ended incidents | its `mod.rs` |
//! | [`formats`] | the reports in JSON | |
//! | [`commands`] | `quorate check`, `contact`, `incidents` and the others | [`commands::CAPABILITY`] |
//!
//! This crate depends on `alerting`, `probe` and the crates of the small build (quorate without
//! monitoring). None of those crates depend on this one.

pub mod settings;
pub mod daemon;
pub mod contact;
pub mod history;
pub mod formats;
pub mod commands;

#[cfg(test)]
extern crate self as quorate_monitor;
#[cfg(test)]
mod tests;
