//! Provides the binaries of earlier releases. `tests/tools/lab/previous-release` builds them from
//! their commits.

use std::path::PathBuf;

use crate::support::command::run;
use crate::support::skipping::skip;

/// The release from which contrib/doc/upgrade.md promises a rolling upgrade.
pub(crate) const PREVIOUS: &str = "2.0.0";
/// The newest release that is refused as a peer.
pub(crate) const TOO_OLD: &str = "1.3.0";

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/lab/previous-release");
/// The script's exit code if the release has not been built, or if git does not have its commit.
const UNAVAILABLE: i32 = 69;

/// Returns the path of the full build of release `version`. Skips the test and returns `None` if
/// the release has not been built. A compiler would starve the daemons of other tests.
pub(crate) fn program(version: &str) -> Option<PathBuf> {
    let found = run(&[], [SCRIPT, "--find", version]);
    if found.code == UNAVAILABLE {
        skip(&format!("release {version} is missing: {}", found.stderr));
        return None;
    }
    Some(found.printed().trim_end().into())
}

/// Returns the path of the small build of release `version`.
pub(crate) fn small_program(version: &str) -> Option<PathBuf> {
    Some(program(version)?.with_file_name("quorate-small"))
}
