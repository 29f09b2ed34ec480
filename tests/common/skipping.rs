//! Notes the tests that cannot do their job on this machine. `skip_list` prints them.

use std::fs::OpenOptions;
use std::io::{self, Write};

use quorate_system::time_zone;

use super::skip_file;

/// Whether a test that cannot run is a failure: set where all of them must.
const STRICT: &str = "QUORATE_CI";

/// Says in one visible line that a test could not run here and why; fails where it must run.
pub fn skip(why: &str) {
    assert!(std::env::var_os(STRICT).is_none(), "{STRICT} is set, and {why}");
    tell_skipped(why);
}

/// Whether this machine has the time zone database. Skips the test if not.
pub fn has_time_zones() -> bool {
    let has_them = time_zone::named("Europe/Berlin").is_some();
    if !has_them {
        skip("tzdata is missing");
    }
    has_them
}

/// As `skip`, for what needs more than namespaces: nowhere must that run.
pub fn tell_skipped(why: &str) {
    let why = why.trim().replace('\n', " ");
    // Not by the printing macros, whose output a passing test swallows.
    io::stderr().write_all(format!("SKIPPED: {why}\n").as_bytes()).expect("standard error is open");
    let thread = std::thread::current();
    let line = format!("{}: {why}\n", thread.name().unwrap_or("a case of some test"));
    let file = OpenOptions::new().create(true).append(true).open(skip_file::path());
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("target/tmp is writable");
}
