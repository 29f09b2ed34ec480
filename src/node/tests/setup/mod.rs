//! Tests of setting up a node.

pub(crate) mod init;
