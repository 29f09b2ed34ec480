//! The program of the previous release, built from its commit by `contrib/lab/previous-release`.

use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use crate::support::skipping::tell_skipped;

/// Names another build to use in its place. `contrib/lab/upgrade` sets it.
const OTHER: &str = "QUORATE_OTHER_BINARY";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib/lab/previous-release");
/// The script's exit code if git does not have the commit.
const UNAVAILABLE: i32 = 69;

/// Its path. Skips the test if the commit is not available.
pub(crate) fn program() -> Option<PathBuf> {
    static PROGRAM: LazyLock<Result<PathBuf, String>> =
        LazyLock::new(|| std::env::var_os(OTHER).map_or_else(build, |path| Ok(path.into())));
    let skip = |why: &String| tell_skipped(&format!("there is no previous release: {why}"));
    PROGRAM.clone().inspect_err(skip).ok()
}

#[expect(clippy::disallowed_methods, reason = "cargo needs the whole environment")]
fn build() -> Result<PathBuf, String> {
    let output = Command::new(SCRIPT).output().expect("the script can be started");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.code() == Some(UNAVAILABLE) {
        return Err(errors);
    }
    assert!(output.status.success(), "cannot build the previous release: {errors}");
    Ok(String::from_utf8(output.stdout).unwrap().trim_end().into())
}
