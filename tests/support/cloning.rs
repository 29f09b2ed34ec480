//! Helpers for tests that copy a node's state directory, as cloning a machine or restoring a backup
//! does.

use std::path::Path;

use super::command::must;

/// The advice in the error message of a daemon that refuses to start with copied state.
pub(crate) const RENEW: &str = "run `quorate init --renew`";

/// Copies the directory `from` to `to`, and preserves its modes, owners and timestamps.
pub(crate) fn copy(from: &Path, to: &Path) {
    must(&[], &format!("cp -a {} {}", from.display(), to.display()));
}
