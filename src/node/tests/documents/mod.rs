//! Tests of the copies of cluster.yaml on disk, and of manual edits to them.

pub(crate) mod archive;
pub(crate) mod edit_log;
pub(crate) mod reconcile;
