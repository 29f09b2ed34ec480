//! What is shipped beside the binary: installer, hooks, service files and the manual.

pub(crate) mod checkers;
pub(crate) mod install;
pub(crate) mod manual;
pub(crate) mod recipes;
