//! Skips tests that cannot run on this machine. Every skip must go through this module, so that
//! `skip_list` can print it at the end of the run.

use std::fs::OpenOptions;
use std::io::{self, Write};

use quorate_system::time_zone;

use super::skip_file;

/// The environment variable that makes skipping a test an error, except for the skips listed in
/// `EXCUSED`. CI sets it.
const STRICT: &str = "QUORATE_CI";

// The reasons for skipping a test that are tolerated even in CI. See `EXCUSED`.
pub const NO_CELLS: &str = "the whole matrix runs only with CONTAINMENT=all";
pub const NO_OOM_SCORE: &str = "lowering oom_score_adj needs CAP_SYS_RESOURCE";

/// The only skips that are allowed when [`STRICT`] is set, as pairs of test name and reason.
pub const EXCUSED: [(&str, &str); 3] = [
    ("every_cell_of_the_matrix_keeps_its_promise", NO_CELLS),
    // Lowering an OOM score needs `CAP_SYS_RESOURCE`, which containers commonly withhold even from
    // root.
    (
        "a_program_keeps_its_oom_score_and_its_supervisor_is_protected_from_the_oom_killer",
        NO_OOM_SCORE,
    ),
    ("the_oom_killer_takes_the_daemon_and_the_runner_last_and_their_unit_as_usual", NO_OOM_SCORE),
];

/// Records that the current test, or a part of it, cannot run on this machine. In CI, where
/// `STRICT` is set, a skip fails the test unless `EXCUSED` lists this test with this reason.
pub fn skip(why: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a case of some test");
    let why = why.trim().replace('\n', " ");
    if std::env::var_os(STRICT).is_some() {
        assert!(is_excused(test, &why), "{STRICT} is set, so this test must run, but: {why}");
    }

    // Write to stderr directly, because the harness hides the `eprintln!` output of a passing test.
    io::stderr().write_all(format!("SKIPPED: {why}\n").as_bytes()).expect("standard error is open");

    let line = format!("{test}: {why}\n");
    let file = OpenOptions::new().create(true).append(true).open(skip_file::path());
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("target/tmp is writable");
}

/// Returns whether `test` may be skipped for the reason `why` when [`STRICT`] is set. `test` may
/// include a module path.
pub fn is_excused(test: &str, why: &str) -> bool {
    let name = test.rsplit_once("::").map_or(test, |(_, name)| name);
    EXCUSED.contains(&(name, why))
}

/// Returns whether this machine has the time zone database. If not, records the test as skipped.
pub fn has_time_zones() -> bool {
    let has_them = time_zone::named("Europe/Berlin").is_some();
    if !has_them {
        skip("tzdata is missing");
    }
    has_them
}
