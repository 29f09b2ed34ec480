//! Creating, starting and recovering a node.

pub(crate) mod init;
