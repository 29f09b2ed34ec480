//! Checks and alerts: everything around the decisions of `quorate_alerting`.
//!
//! | module | subject | begin at |
//! |---|---|---|
//! | [`settings`] | the keys of checks, contacts and silences; one file for each provider | its `mod.rs` |
//! | [`daemon`] | its threads: probing, reports between nodes, commits of the incident record; its HTTP paths | `event_loop.rs` |
//! | [`contact`] | words and sends one message | [`contact::send`] |
//! | [`history`] | the files of uptime and ended incidents | its `mod.rs` |
//! | [`formats`] | the reports in JSON | |
//! | [`commands`] | `quorate check`, `contact`, `incidents` and the others | [`commands::CAPABILITY`] |
//!
//! It uses `alerting`, `probe` and the crates of the small build, none of which know it.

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
