//! Creating, starting and recovering a node.

pub(crate) mod fencing_terms;
pub(crate) mod init;
