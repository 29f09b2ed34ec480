//! Tests of the limit on how long a write may hang before a master gives up mastership (F56).

use std::time::Duration;

use quorate_storage::write_timeout::{WRITE_LIMIT, WriteInProgress, WriteTimeout};

/// The boot time, in nanoseconds, at which the write begins.
const START: u64 = 100_000_000_000;

/// Returns the boot time that lies `limits` times `WRITE_LIMIT` after `START`.
fn after(limits: f64) -> u64 {
    START + u64::try_from(WRITE_LIMIT.mul_f64(limits).as_nanos()).unwrap()
}

#[test]
fn an_idle_disk_and_a_quick_write_cause_no_timeout() {
    // `check` takes the time at which the current write began, if there is one, and the current
    // time.
    let mut timeout = WriteTimeout::default();
    assert_eq!(timeout.check(None, after(9.0)), None);
    assert_eq!(timeout.check(Some(START), after(0.9)), None);
    assert_eq!(timeout.check(Some(after(0.9)), after(1.1)), None, "another write");
}

/// F56
#[test]
fn a_write_that_takes_too_long_is_reported_each_time_the_limit_passes() {
    let mut timeout = WriteTimeout::default();
    let reported =
        [0.5, 1.1, 1.5, 2.1, 2.2].map(|at| timeout.check(Some(START), after(at)).is_some());
    assert_eq!(reported, [false, true, false, true, false]);

    // After the write has ended, the next write is timed from its own beginning.
    assert_eq!(timeout.check(None, after(3.1)), None);
    assert_eq!(timeout.check(Some(after(4.0)), after(5.2)), Some(WRITE_LIMIT.mul_f64(1.2)));
}

#[test]
fn a_write_is_shown_as_in_progress_from_its_beginning_to_its_end() {
    let writing = WriteInProgress::default();
    assert_eq!(writing.since(), None);

    writing.begin(START);
    assert_eq!(writing.since(), Some(START));

    writing.end(2_000);
    assert_eq!(writing.since(), None);
    assert!(WRITE_LIMIT > Duration::from_secs(1), "writes that take a second are common");
}
