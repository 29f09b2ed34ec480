//! Hooks: an administrator's programs that run when this node's role changes. A hook is not started
//! if another user could have modified its program.
//!
//! `role_hooks` runs the hooks for the roles, in the order that `scheduler` decides. `event_hook`
//! and `fence` run the other two hooks, each on a thread of its own. `start` starts all of these
//! threads.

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
