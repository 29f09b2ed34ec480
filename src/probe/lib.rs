//! This crate implements probes. A probe is one attempt to reach a target, on behalf of a
//! monitoring check or of a service's health check.
//!
//! | module | subject | begin at |
//! |---|---|---|
//! | [`settings`] | the keys of each kind of probe | [`settings::probes`], the table of kinds |
//! | [`kinds`] | one file for each kind | [`kinds::run`] |
//! | [`client`] | HTTP, TLS, DNS and RDAP clients with a deadline, also used to send alerts | [`client::stream`] |
//!
//! The crate depends on `health` for the kinds of probe that exist in every build, and on
//! `alerting` for the result type. It has no knowledge of checks, contacts or other nodes.

pub mod client;
pub mod kinds;
pub mod settings;

pub use kinds::OTHER_HOST;

#[cfg(test)]
extern crate self as quorate_probe;
#[cfg(test)]
mod mutant;
#[cfg(test)]
mod tests;
