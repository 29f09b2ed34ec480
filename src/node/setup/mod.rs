//! Operations on a node while its daemon is not running: initializing, joining, recovering and
//! inspecting it.

pub(crate) mod first_start;
pub mod founder;
mod former_members;
mod gathering;
pub mod identity;
pub mod init;
pub mod inspect;
pub mod join;
pub(crate) mod load_state;
pub mod recovery;
pub mod serve_flags;
pub(crate) mod state_origin;
pub mod used_terms;
