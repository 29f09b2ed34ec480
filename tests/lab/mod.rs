//! The lab tests, which need root, namespaces or other programs, or take a long time.

pub(crate) mod cli;
pub(crate) mod contrib;
pub(crate) mod daemon;
pub(crate) mod monitor;
pub(crate) mod protocol;
pub(crate) mod small_build;
pub(crate) mod stored;
pub(crate) mod supervisor;
pub(crate) mod support;
pub(crate) mod upgrade;
