//! Tests of the role hooks and the `fence` hook.

pub(crate) mod fence;
pub(crate) mod role_hooks;
