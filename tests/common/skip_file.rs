//! The file in which tests note that they were skipped.

use std::os::unix::process::parent_id;

use crate::root;

/// It has one line for each skipped test. All test programs that one cargo starts share it.
pub(crate) fn path() -> String {
    let folder = root().join("target/tmp");
    std::fs::create_dir_all(&folder).expect("target is writable");
    format!("{}/skipped-{}", folder.display(), parent_id())
}
