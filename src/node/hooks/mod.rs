//! Hooks: an administrator's programs that run when this node's role changes. Programs that other
//! users could have written are not started.

pub mod scheduler;
pub mod context;
mod descendants;

pub mod config;
pub mod outcome;
mod invocation;
mod applied_state;

mod runner;

mod fence;
pub(crate) mod event_hook;
pub mod role_hooks;
mod replaced;
pub mod start;
