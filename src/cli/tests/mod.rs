//! Tests of the requests and the output of the commands in the small build (the build without
//! monitoring). The parser and the help texts are tested in `tests/spec/cli`, because they need the
//! commands of all crates.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod commands;
mod conclusions;
mod diff;
mod doctor;
mod fence;
mod fencing_terms;
mod history;
mod merge;
mod plan;
mod render;
mod screens;
mod service_start;
mod timing;
mod width;

use test_common::reports;
