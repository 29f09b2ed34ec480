//! A node while no daemon runs: initialize, join, recover, inspect.

pub(crate) mod first_start;
pub mod founder;
pub mod identity;
pub mod init;
pub mod inspect;
pub mod join;
pub(crate) mod load_state;
pub mod recovery;
pub mod used_terms;
