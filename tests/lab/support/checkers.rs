//! Runs the checkers that tests/tools/chaos uses too: for acting logs, and for the records of programs.

use std::ffi::OsStr;
use std::path::Path;

use super::host::python;
use crate::support::command::run;

const OVERLAP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/chaos/overlap");
const INTERLEAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tools/chaos/interleaved");

/// How the checker ended.
#[derive(Debug)]
pub(crate) struct Verdict {
    /// 0: no two acted at once; 1: two did; 2: the files cannot tell.
    pub(crate) code: i32,
    pub(crate) words: String,
}

/// Checks logs, one of each node. Where there is no Python, says so in one visible line.
pub(crate) fn check(logs: &[&Path]) -> Option<Verdict> {
    let words = [OVERLAP.as_ref(), "--quiet".as_ref()].into_iter();
    ask(words.chain(logs.iter().map(|log| log.as_os_str())))
}

/// Checks the file that children of several masters wrote into.
pub(crate) fn check_shared(file: &Path) -> Option<Verdict> {
    ask([INTERLEAVED.as_ref(), file.as_os_str()].into_iter())
}

fn ask<'a>(words: impl Iterator<Item = &'a OsStr>) -> Option<Verdict> {
    let outcome = run(python()?, words);
    Some(Verdict { code: outcome.code, words: outcome.stdout + &outcome.stderr })
}
