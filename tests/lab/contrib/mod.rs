//! Tests the files that ship with the binary: the installer, hooks, service files and the manual.

pub(crate) mod checkers;
pub(crate) mod install;
pub(crate) mod manual;
pub(crate) mod recipes;
