//! Tests of the monitoring sections of cluster.yaml, which only the full build parses.

mod beats;
mod checks;
mod fragments;
mod merging;
mod references;
mod edit_review;
mod spelling;
mod yaml_edit;

use test_common::documents::{SHOP, assert_refused, refusal};
