//! The sections of cluster.yaml that only the full build reads.

mod beats;
mod checks;
mod fragments;
mod merging;
mod references;
mod spelling;
mod yaml_edit;

use test_common::documents::{SHOP, assert_refused, refusal};
