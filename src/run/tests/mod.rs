//! Tests of the lease client.

mod restarts;
