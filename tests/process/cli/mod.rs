//! Tests of the command line, most of them against real daemons.

pub(crate) mod demo;
pub(crate) mod doctor;
pub(crate) mod fence_check;
pub(crate) mod history;
pub(crate) mod import_keepalived;
mod named_files;
pub(crate) mod node_commands;
mod overrides;
pub(crate) mod revisions;
mod service_edits;
pub(crate) mod service_files;
pub(crate) mod set;
pub(crate) mod wait;
