//! Tests of node.yaml and cluster.yaml: which files are accepted, and the error messages for the
//! others.

mod cluster;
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
mod values;

use test_common::documents::{SHOP, assert_refused, refusal, shop_with};
