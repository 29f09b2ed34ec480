//! The one way to skip a test that cannot do its job on this machine. `skip_list` prints them.

use std::fs::OpenOptions;
use std::io::{self, Write};

use quorate_system::time_zone;

use super::skip_file;

/// Set where a skipped test is a failure.
const STRICT: &str = "QUORATE_CI";

pub const NO_CELLS: &str = "the whole matrix runs only with CONTAINMENT=all";
pub const NO_OLD_RELEASE: &str =
    "it needs a release before 0.8.0: run tests/tools/lab/upgrade REVISION";
pub const NO_OOM_SCORE: &str = "lowering oom_score_adj needs CAP_SYS_RESOURCE";

/// The only skips that pass under [`STRICT`]: each of these tests, for this reason.
pub const EXCUSED: [(&str, &str); 5] = [
    ("every_cell_of_the_matrix_keeps_its_promise", NO_CELLS),
    ("a_node_whose_build_has_no_services_is_the_last_resort", NO_OLD_RELEASE),
    ("a_slot_starts_once_although_a_master_without_jobs_comes_in_between", NO_OLD_RELEASE),
    // Containers commonly withhold that capability from root.
    ("a_program_is_killed_for_memory_as_before_and_its_supervisor_is_not", NO_OOM_SCORE),
    ("the_oom_killer_takes_the_daemon_and_the_runner_last_and_their_unit_as_usual", NO_OOM_SCORE),
];

/// Notes that the current test, or a part of it, could not run here. Fails where it must run.
pub fn skip(why: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a case of some test");
    let why = why.trim().replace('\n', " ");
    if std::env::var_os(STRICT).is_some() {
        assert!(is_excused(test, &why), "{STRICT} is set, so this test must run, but: {why}");
    }
    // Not by the printing macros, whose output a passing test swallows.
    io::stderr().write_all(format!("SKIPPED: {why}\n").as_bytes()).expect("standard error is open");
    let line = format!("{test}: {why}\n");
    let file = OpenOptions::new().create(true).append(true).open(skip_file::path());
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("target/tmp is writable");
}

/// Whether the test with that path may be skipped for that reason under [`STRICT`].
pub fn is_excused(test: &str, why: &str) -> bool {
    let name = test.rsplit_once("::").map_or(test, |(_, name)| name);
    EXCUSED.contains(&(name, why))
}

/// Whether this machine has the time zone database. Skips the test if not.
pub fn has_time_zones() -> bool {
    let has_them = time_zone::named("Europe/Berlin").is_some();
    if !has_them {
        skip("tzdata is missing");
    }
    has_them
}
