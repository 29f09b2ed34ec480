//! Provides the binaries of earlier releases. `tests/tools/lab/previous-release` builds them from
//! their commits.

use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::support::skipping::skip;

/// The releases from which contrib/doc/upgrade.md promises a rolling upgrade.
pub(crate) const SUPPORTED: [&str; 2] = ["0.12.0", "0.11.0"];

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/previous-release");
/// The script's exit code if git does not have the commit.
const UNAVAILABLE: i32 = 69;

/// Returns the path of the full build of release `version`, and builds it if necessary. Skips the
/// test and returns `None` if the commit is not available.
#[expect(clippy::disallowed_methods, reason = "cargo needs the whole environment")]
pub(crate) fn program(version: &str) -> Option<PathBuf> {
    // Only one test at a time may run the script, so that a release is not built twice.
    static BUILDING: Mutex<()> = Mutex::new(());
    let _turn = BUILDING.lock().unwrap_or_else(PoisonError::into_inner);

    let output = Command::new(SCRIPT).arg(version).output().expect("the script can be started");
    let errors = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(UNAVAILABLE) {
        skip(&format!("release {version} is missing: {errors}"));
        return None;
    }

    assert!(output.status.success(), "cannot build release {version}: {errors}");
    Some(String::from_utf8(output.stdout).unwrap().trim_end().into())
}

/// Returns the path of the small build of release `version`. The small build exists since 0.10.0.
pub(crate) fn small_program(version: &str) -> Option<PathBuf> {
    Some(program(version)?.with_file_name("quorate-small"))
}
