//! The file in which tests note that they were skipped.

use std::os::unix::process::parent_id;

/// It has one line for each skipped test. All test programs that one cargo starts share it.
pub(crate) fn path() -> String {
    format!("{}/skipped-{}", env!("CARGO_TARGET_TMPDIR"), parent_id())
}
