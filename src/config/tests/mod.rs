//! Tests of the configuration files and wire formats, as a build without monitoring (the small
//! build) parses them. The keys that only the full build has are tested in the `monitor` crate.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod settings;
mod wire;
