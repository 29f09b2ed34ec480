//! The state that all roles share, and the rules for votes, promises and disk writes.
//!
//! The fields are in [`node_state::NodeState`]. Most other modules add the methods for one topic to
//! that type. [`safety`] has the few fields on which "never two masters" rests.

pub(crate) mod safety;
pub(crate) mod node_state;
mod members;
pub(crate) mod disk_state;
pub(crate) mod register;
pub mod lease;
pub(crate) mod promise;
pub(crate) mod vote;
pub(crate) mod liveness;
pub(crate) mod beats;
pub(crate) mod adaptive;
pub(crate) mod activity;
mod undo_tracking;
pub(crate) mod crash_release;
mod departure;
pub(crate) mod deadline;
pub(crate) mod cluster_view;
pub(crate) mod selection;
