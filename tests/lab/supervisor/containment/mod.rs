//! The containment matrix checks that no program outlives its node's mastership.
//!
//! A *cell* of the matrix combines one platform, one test program and one failure. In each cell,
//! programs on three nodes append their term to one shared log. After the failure, a later term
//! must appear in the log, and no earlier term may follow it.
//!
//! - `cargo test --test lab containment` runs each platform, program and failure at least once.
//! - `CONTAINMENT=all cargo test --test lab containment::every -- --nocapture` runs every cell, and
//!   prints each result and then a table.
//! - `CONTAINMENT='runit, kill all'` selects the cells that have all of these names. Semicolons
//!   separate several such selections.

mod cell;
mod platforms;
mod table;

use std::panic::catch_unwind;
use std::sync::Mutex;

use crate::support::load::{Weight, await_room};
use cell::Cell;
pub(crate) use platforms::AS_NOBODY;
use table::{FAILURES, Failure, PLATFORMS, PROGRAMS, Platform, has_cell};

use crate::support::skipping::{NO_CELLS, skip};

/// How many cells run in parallel.
const THREADS: usize = 16;
/// How often a cell is set up, if alpha loses its mastership before the failure is injected.
const SET_UPS_MAX: usize = 3;

/// Returns a command prefix under which no control group can be made. Skips the test and returns
/// `None` if this machine cannot provide that.
pub(super) fn without_cgroups() -> Option<Vec<String>> {
    Platform::NoCgroup.prefix()
}

/// One combination of platform, test program and failure. All combinations form the containment
/// matrix, so a case is also called a cell.
#[derive(Clone, Copy)]
struct Case {
    /// The names of the cell's platform, program and failure, in this order.
    names: [&'static str; 3],
    platform: Platform,
    failure: Failure,
}

impl Case {
    /// Returns the cells that have all of the comma-separated names in `chosen`. The name `all`
    /// matches every cell.
    fn named(chosen: &str) -> Vec<Self> {
        let mut cases = Vec::new();
        for program in PROGRAMS {
            for (failure_name, failure) in FAILURES {
                for (platform_name, platform) in PLATFORMS {
                    let names = [platform_name, program, failure_name];
                    let has = |name: &str| name == "all" || names.contains(&name.trim());
                    if has_cell(platform, program, failure) && chosen.split(',').all(has) {
                        cases.push(Self { names, platform, failure });
                    }
                }
            }
        }

        assert!(!cases.is_empty(), "no cell has the names `{chosen}`");
        cases
    }

    /// Tests this combination of platform, program and failure, and panics if the test fails.
    /// Returns `None` if this machine cannot run it.
    fn play(self) -> Option<()> {
        let [_, program, _] = self.names;
        for _ in 0..SET_UPS_MAX {
            let cell = Cell::begin(self.platform, program, self.failure)?;
            if let Some(term) = cell.await_term_of_alpha() {
                cell.assert_fails_over(term);
                return Some(());
            }
        }
        panic!("alpha has lost its mastership {SET_UPS_MAX} times before the failure was injected");
    }

    /// Runs this combination of platform, program and failure, and turns a panic into
    /// `Verdict::Failed`.
    fn verdict(self) -> Verdict {
        match catch_unwind(|| self.play()) {
            Ok(Some(())) => Verdict::Contained,
            Ok(None) => Verdict::Skipped,
            Err(_) => Verdict::Failed,
        }
    }
}

/// The result of testing one combination of platform, program and failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    /// No program kept running after its node's mastership had ended.
    Contained,
    /// This machine cannot run this combination of platform, program and failure.
    Skipped,
    Failed,
}

/// Runs `cells` on `platform`, and asserts that the program is contained in each. A cell is given
/// as `"program, failure"`.
fn assert_contained(platform: &str, cells: &[&str]) {
    let cases = cells.iter().flat_map(|cell| Case::named(&format!("{platform}, {cell}")));
    for case in cases {
        case.play();
    }
}

#[test]
fn in_control_groups_no_program_outlives_its_mastership() {
    assert_contained("control group", &["forks, kill all", "changes, transfer"]);
}

#[test]
fn without_control_groups_no_program_outlives_its_mastership() {
    assert_contained(
        "no control group",
        &["forgets, kill client and supervisor", "names, kill all"],
    );
}

#[test]
fn without_control_groups_the_restarted_daemon_kills_processes_left_by_hooks() {
    assert_contained(
        "no control group",
        &["forgets, kill daemon and guard", "forks, kill daemon and guard"],
    );
}

#[test]
fn without_a_restart_no_wrapped_program_outlives_its_mastership() {
    assert_contained("ordinary user", &["wraps, kill all without restart"]);
}

#[test]
fn where_control_groups_are_read_only_no_program_outlives_its_mastership() {
    assert_contained(
        "read-only control groups",
        &["leaves, no memory", "holds, kill client and guard"],
    );
}

#[test]
fn no_program_of_an_ordinary_user_outlives_its_mastership() {
    assert_contained("ordinary user", &["leaves, freeze guard", "stops, kill supervisor"]);
}

#[test]
fn where_processes_are_hidden_no_program_outlives_its_mastership() {
    assert_contained(
        "hidepid=2",
        &["ignores, kill supervisor and guard", "leaves, kill daemon and client"],
    );
}

#[test]
fn with_sigchld_ignored_no_program_outlives_its_mastership() {
    assert_contained(
        "SIGCHLD ignored",
        &["obeys, stop", "ignores, freeze client", "stops, kill guard"],
    );
}

#[test]
fn in_a_container_no_program_outlives_its_mastership() {
    assert_contained("PID 1", &["ignores, kill client", "leaves, freeze supervisor"]);
}

#[test]
fn under_podman_no_program_outlives_its_mastership() {
    assert_contained("podman", &["forgets, freeze daemon"]);
}

#[test]
fn in_a_time_namespace_no_program_outlives_its_mastership() {
    assert_contained("clocks ahead", &["ignores, isolate"]);
    assert_contained("clocks behind", &["ignores, freeze daemon", "ignores, freeze all"]);
}

#[test]
fn under_systemd_no_program_outlives_its_mastership() {
    assert_contained("systemd", &["changes, kill daemon and guard"]);
}

#[test]
fn under_openrc_no_program_outlives_its_mastership() {
    assert_contained("OpenRC", &["leaves, kill daemon"]);
}

#[test]
fn under_runit_no_program_outlives_its_mastership() {
    assert_contained("runit", &["forgets, kill daemon and supervisor"]);
}

#[test]
fn no_command_of_a_service_outlives_its_mastership() {
    assert_contained(
        "service",
        &["ignores, kill client", "leaves, freeze client", "forks, kill all"],
    );
}

#[test]
fn every_cell_of_the_matrix_keeps_its_promise() {
    let Ok(chosen) = std::env::var("CONTAINMENT") else {
        return skip(NO_CELLS);
    };

    // Each thread takes the next waiting cell until none is left.
    let waiting = Mutex::new(chosen.split(';').flat_map(Case::named));
    let next = || waiting.lock().unwrap().next();
    let results = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                await_room(Weight::CLUSTER);
                while let Some(case) = next() {
                    let verdict = case.verdict();
                    println!("{verdict:?}: {}", case.names.join(", "));
                    results.lock().unwrap().push((case.names, verdict));
                }
            });
        }
    });

    let mut results = results.into_inner().unwrap();
    results.retain(|(_, verdict)| *verdict != Verdict::Skipped);

    // Print a summary as a Markdown table.
    println!("| platform | cells | contained |\n|---|---|---|");
    for (platform, _) in PLATFORMS {
        let tried = results.iter().filter(|([name, ..], _)| *name == platform);
        let contained = tried.clone().filter(|(_, verdict)| *verdict == Verdict::Contained);
        println!("| {platform} | {} | {} |", tried.count(), contained.count());
    }

    results.retain(|(_, verdict)| *verdict != Verdict::Contained);
    assert!(results.is_empty(), "{results:?}");
}
