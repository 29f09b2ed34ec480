//! What quorate reads, writes and sends, without doing any of it: no module here opens a socket.
//!
//! | module | subject | begin at |
//! |---|---|---|
//! | [`settings`] | parses node.yaml, cluster.yaml and service files | [`settings::keys`], where a key is declared |
//! | [`wire`] | encodes messages, the state file, control requests and reports | [`wire::codec`] |
//! | [`assessment`] | finds what keeps a cluster from being well, and why | its `mod.rs` |
//!
//! It uses `protocol` and `system`. The keys about monitoring belong to other crates, which add them
//! through [`settings::extension`].

pub mod assessment;
pub mod settings;
pub mod wire;

#[cfg(test)]
extern crate self as quorate_config;
#[cfg(test)]
mod tests;
