//! Runs the Python checkers from tests/tools/chaos. One checks the logs in which nodes record when
//! they acted as master. The other checks the file that the masters' programs share.

use std::ffi::OsStr;
use std::path::Path;

use super::host::python;
use crate::support::command::run;

const OVERLAP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/chaos/overlap");
const INTERLEAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/chaos/interleaved");

/// The result of a checker.
#[derive(Debug)]
pub(crate) struct Verdict {
    /// The exit code: 0 if no two nodes acted at the same time, 1 if two did, and 2 if the files
    /// are inconclusive.
    pub(crate) code: i32,
    /// The checker's stdout, followed by its stderr.
    pub(crate) words: String,
}

/// Checks that the masterships in `logs`, one log per node, do not overlap. Skips the test and
/// returns `None` if Python is missing.
pub(crate) fn check(logs: &[&Path]) -> Option<Verdict> {
    let arguments = [OVERLAP.as_ref(), "--quiet".as_ref()].into_iter();
    run_checker(arguments.chain(logs.iter().map(|log| log.as_os_str())))
}

/// Checks that the terms in `file` never decrease. Each master runs a program that appends its term
/// to this file, so a decrease means that an old master was still running.
pub(crate) fn check_shared(file: &Path) -> Option<Verdict> {
    run_checker([INTERLEAVED.as_ref(), file.as_os_str()].into_iter())
}

fn run_checker<'a>(arguments: impl Iterator<Item = &'a OsStr>) -> Option<Verdict> {
    let outcome = run(python()?, arguments);
    Some(Verdict { code: outcome.code, words: outcome.stdout + &outcome.stderr })
}
