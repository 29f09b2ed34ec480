//! What the spec tests share.

pub(crate) mod fixtures;
