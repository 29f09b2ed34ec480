//! Tests of setting up a node.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

pub(crate) mod init;
mod own_address;
