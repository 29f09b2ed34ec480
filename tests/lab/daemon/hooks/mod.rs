//! Role hooks and the fence hook.

mod fence;
mod role_hooks;
