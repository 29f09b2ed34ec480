//! Copies of a node's state.

use std::path::Path;

use super::command::must;

/// What a refusal says is to be done.
pub(crate) const RENEW: &str = "run `quorate init --renew`";

pub(crate) fn copy(from: &Path, to: &Path) {
    must(&[], &format!("cp -a {} {}", from.display(), to.display()));
}
