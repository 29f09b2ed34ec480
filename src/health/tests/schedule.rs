//! Tests of the times at which a probe is repeated.

use std::time::Duration;

use quorate_protocol::types::Moment;

use crate::schedule;

#[test]
fn the_probe_schedule_does_not_drift_and_skips_missed_runs() {
    let at = |ms: u64| Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 };
    let interval = Duration::from_millis(100);

    // The arguments are the time at which the last run was due, the current time, and the interval.
    assert_eq!(schedule::next_due(at(1_000), at(1_030), interval), at(1_100));
    assert_eq!(schedule::next_due(at(1_000), at(1_100), interval), at(1_100));
    assert_eq!(schedule::next_due(at(1_000), at(9_000), interval), at(9_000));
}
