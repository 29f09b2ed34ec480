//! Tests of nodes that join, leave, move and change their keys.

pub(crate) mod joining;
pub(crate) mod key_rotation;
