//! Reads, checks and edits node.yaml, cluster.yaml and the service files, with the durations,
//! addresses and paths in them. Each error has the location of the problem and a hint on how to fix
//! it. The parsers take text; [`config_files`] and [`node_file`] read it from the disk.
//!
//! Begin reading at [`mod@keys`], where a key is declared. The keys of monitoring are declared in
//! other crates, which register them through [`extension`].
//!
//! ```text
//! bytes -decode-> text --yaml--> YamlNode --reader--> Table, Field --keys--> ClusterDocument, NodeSettings
//!                   |           (spelling)                  |
//!                   +--------------------- ConfigError -----+--> file:line:column: message, hint
//!                                      (spans, suggest)
//! ```
//!
//! Every edit of cluster.yaml first becomes an [`edited::EditedDocument`], which [`mod@review`] then
//! judges.

pub mod address;
pub mod resolve;
pub mod pending_members;
pub mod peer_list;
mod check;
pub mod cluster;
mod command;
pub mod command_policy;
pub mod credentials;
mod decode;
pub mod pasted;
pub mod duration;
pub mod reader;
pub mod hooks;
pub mod host_port;
pub mod http;
pub mod keys;
pub mod spelling;
pub mod assignment;
mod merge;
pub mod destination;
pub mod service_edit;
pub mod main_service;
pub mod container_line;
pub mod delegation;
pub mod spans;
pub mod masks;
pub mod redact;
pub mod node;
pub mod node_file;
pub mod config_files;
mod node_keys;
pub mod operators;
pub mod password;
pub mod web;
pub mod paths;
mod overrides;
pub mod yaml_edit;
pub mod edited;
pub mod review;
pub mod percent;
pub mod percent_encoding;
pub mod probe;
pub mod probe_kinds;
pub mod extension;
pub mod error;
mod kind;
pub mod service;
pub mod service_probe;
mod service_program;
pub mod env_file;
pub mod route;
pub mod suggest;
mod template;
pub mod time;
pub mod timing;
pub mod names;
pub mod yaml;
mod yaml_text;
pub mod zones;

pub use check::{
    as_warning, config_check, document_notes, document_warnings, ignored_settings, node_check,
};
pub use command::{shell_word, split_words};
pub use decode::{ReadError, decoded, read_text, text, unix_line_ends};
pub use error::ConfigError;
pub use kind::{FileKind, kind_of};
pub use yaml::syntax_hint;
pub use yaml_text::YamlText;

#[cfg(test)]
extern crate self as quorate_settings;
#[cfg(test)]
mod tests;
