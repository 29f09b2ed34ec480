//! Tests of the client.

mod trust;
