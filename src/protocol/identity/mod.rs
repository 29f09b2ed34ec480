//! The founding and the forced recovery of a cluster, and conflicts between two clusters or two
//! processes with the same identity.

pub mod founding;
pub mod recovery;
pub mod meeting;
pub mod duplicate_detector;
