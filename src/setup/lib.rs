//! Operations on a node while its daemon is not running: initializing, joining, recovering and
//! inspecting it.
//!
//! Begin reading at [`init`], which creates the files of a node.

pub mod author;
pub mod founder;
pub mod former_members;
pub mod identity;
pub mod init;
pub mod inspect;
pub mod join;
pub mod load_state;
pub mod recovery;
pub mod removal;
pub mod serve_flags;
pub mod state_origin;
pub mod used_terms;

#[cfg(test)]
extern crate self as quorate_setup;
#[cfg(test)]
mod tests;
