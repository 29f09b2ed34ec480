//! Tests of editing cluster.yaml, with commands or directly on disk.

pub(crate) mod edits;
pub(crate) mod exported_file;
