//! Tests of the daemon's components. The folders mirror those of the code under test.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

pub(crate) mod control;
pub(crate) mod core;
pub(crate) mod documents;
pub(crate) mod events;
pub(crate) mod fitness;
pub(crate) mod hooks;
pub(crate) mod http;
pub(crate) mod membership;
pub(crate) mod missing_address;
pub(crate) mod service_order;
pub(crate) mod workload;

use test_common::fixtures;
