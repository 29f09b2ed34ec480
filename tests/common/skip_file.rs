//! The file in which tests record that they were skipped.

use std::os::unix::process::parent_id;

use crate::root;

/// Returns the path of the file that lists the skipped tests, one per line.
///
/// The name contains the id of the parent process, so all test binaries of one cargo run share the
/// file.
pub(crate) fn path() -> String {
    let folder = root().join("target/tmp");
    std::fs::create_dir_all(&folder).expect("target is writable");
    format!("{}/skipped-{}", folder.display(), parent_id())
}
