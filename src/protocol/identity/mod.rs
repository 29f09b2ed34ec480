//! Cluster identity: the founding of a cluster, forced recovery, and conflicts between two clusters
//! or two processes that have the same identity.

pub mod founding;
pub mod recovery;
pub mod meeting;
pub mod duplicate_detector;
