//! One attempt to reach a target, for the checks of the monitor and the probes of services.
//!
//! | module | subject | begin at |
//! |---|---|---|
//! | [`settings`] | the keys of each kind of probe | [`settings::probes`], the table of kinds |
//! | [`kinds`] | one file for each kind | [`kinds::run`] |
//! | [`client`] | HTTP, TLS, DNS and RDAP within one deadline; contacts use them too | [`client::stream`] |
//!
//! It uses `node` for the probes that every build has, and `alerting` for the type of a result. It
//! knows nothing of checks, contacts or other nodes.

pub mod client;
pub mod kinds;
pub mod settings;

#[cfg(test)]
extern crate self as quorate_probe;
#[cfg(test)]
mod tests;
