//! The formats of all data that is exchanged between nodes and local programs, or stored in files.
//! These modules only encode and decode; none of them opens a socket.
//!
//! Begin reading at [`codec`], which encodes the messages between nodes.

pub mod document_archive;
pub mod attachment;
pub mod peer_link;
pub mod backup;
pub mod callback;
pub mod cluster_query;
pub mod codec;
pub mod codes;
pub mod words;
pub mod control;
pub mod control_frame;
pub mod currency;
pub mod delta;
pub mod patch;
pub mod environment;
pub mod prometheus;
pub mod holder_record;
pub mod findings;
pub mod objections;
pub mod frame;
pub mod hello;
pub mod history;
pub mod jobs;
pub mod markers;
pub mod run_session;
pub mod programs;
pub mod services;
pub mod service_failure;
pub mod service_programs;
pub mod http;
pub mod join;
pub mod roll_call;
pub mod stray_secret;
pub mod json;
pub mod pages;
pub mod monitoring;
pub mod state_metadata;
pub mod operator;
pub mod web;
pub mod proof;
pub mod record;
pub mod token;
pub mod chunks;
mod reports;

#[cfg(test)]
extern crate self as quorate_wire;
#[cfg(test)]
mod tests;
