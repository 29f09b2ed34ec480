//! The specification of quorate, one sentence per test.
//!
//! A `Promises:` line above a test names the promises that it shows; `tidy` checks that none is
//! missing. Only the examples of `properties` are random.

pub(crate) mod daemon;
pub(crate) mod supervisor;
pub(crate) mod support;
pub(crate) mod system;
mod cli;
mod linearizability;
pub(crate) mod properties;
pub(crate) mod settings;
pub(crate) mod wire;
