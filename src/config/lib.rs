//! quorate's configuration files and data formats, and the assessment of a cluster's health. This
//! crate only parses, encodes and evaluates data. It does not open sockets.
//!
//! | module | subject | begin at |
//! |---|---|---|
//! | [`settings`] | parses node.yaml, cluster.yaml and service files | [`settings::keys`], where a key is declared |
//! | [`wire`] | encodes messages, the state file, control requests and reports | [`wire::codec`] |
//! | [`assessment`] | finds the problems of a cluster, and their causes | its `mod.rs` |
//!
//! This crate depends on `protocol` and `system`. The configuration keys for monitoring are defined
//! in other crates, which register them through [`settings::extension`].

pub mod assessment;
pub mod settings;
pub mod wire;

#[cfg(test)]
extern crate self as quorate_config;
#[cfg(test)]
mod tests;
