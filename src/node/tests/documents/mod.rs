//! cluster.yaml on disk, and its edits.

pub(crate) mod archive;
pub(crate) mod reconcile;
