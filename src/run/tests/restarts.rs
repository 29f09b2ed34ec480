//! Tests of what `quorate run --restart` reports about a program that fails.

use std::time::Duration;

use quorate_wire::run_session::ProgramHealth::{Down, Failing};

use crate::restarts::Restarts;

/// R301
#[test]
fn three_quick_failures_or_five_slower_ones_are_reported() {
    let why = || "it exited with code 1".to_owned();
    for (runs, health, works_after) in [
        (&[0, 0][..], None, 10),
        (&[0, 0, 9], Some(Failing(why())), 10),
        (&[12, 12, 12, 12], None, 10),
        (&[12, 0, 0, 12, 59], Some(Down(why())), 60),
        (&[12, 12, 12, 12, 60, 12], None, 10),
        (&[12, 12, 0, 0, 0], Some(Failing(why())), 60),
    ] {
        let mut restarts = Restarts::default();
        for seconds in runs {
            restarts.record_exit(Duration::from_secs(*seconds), true);
        }
        assert_eq!(restarts.health(Some(why())), health, "{runs:?}");
        assert_eq!(restarts.works_after().as_secs(), works_after, "{runs:?}");
    }
}
