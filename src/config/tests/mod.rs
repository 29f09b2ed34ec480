//! Settings files and wire formats, as the small build reads them. `monitor` tests the keys that the
//! full build adds.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![allow(clippy::cast_possible_truncation, clippy::wildcard_enum_match_arm, reason = "in tests")]

mod settings;
mod wire;
