//! Tests of the Redis recipe that need no server.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod copies;
mod floor;
mod settings;
