//! Tests of what the probes share, and that needs no process or socket.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod position;
mod rise_fall;
mod schedule;
