//! Tests of node.yaml and cluster.yaml: which files are accepted, and the error messages for the
//! others. The keys that only the full build has are tested in the crate `monitor`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod cluster;
mod container_line;
mod delegation;
mod env_file;
mod hooks;
mod hostile;
mod node;
mod paths;
mod peer_list;
mod yaml_edit;
mod probes;
mod saved;
mod service;
mod time;
mod values;

use test_common::documents::{SHOP, assert_refused, refusal, shop_with};
