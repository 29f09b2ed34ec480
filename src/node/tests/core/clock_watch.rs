//! Tests of when the node considers its clocks unreliable (R21).

use std::time::Duration;

use quorate_node::core::clock_watch::ClockWatch;
use quorate_protocol::effects::ClockFault;
use quorate_protocol::types::Moment;
use quorate_system::clock::Reading;

const DEAD_AFTER: Duration = Duration::from_secs(4);
const START: Reading = Reading {
    moment: Moment { boot_ns: 1_000_000_000_000, raw_ns: 900_000_000_000 },
    wall_ns: 1_800_000_000_000_000_000,
};

/// Returns the reading `from`, with the boot clock, the raw clock and the wall clock advanced by
/// the given milliseconds.
fn after(from: Reading, boot_ms: u64, raw_ms: u64, wall_ms: u64) -> Reading {
    let Moment { boot_ns, raw_ns } = from.moment;
    Reading {
        moment: Moment {
            boot_ns: boot_ns + boot_ms * 1_000_000,
            raw_ns: raw_ns + raw_ms * 1_000_000,
        },
        wall_ns: from.wall_ns + wall_ms * 1_000_000,
    }
}

/// Returns the faults that a new `ClockWatch` finds in the step from `START` to `now`.
fn clock_faults(now: Reading) -> Vec<ClockFault> {
    ClockWatch::new(START).observe(now, None, DEAD_AFTER)
}

#[test]
fn clocks_that_advance_evenly_cause_no_fault() {
    let mut detector = ClockWatch::new(START);
    for step in 1..=60 {
        let now = after(START, step * 500, step * 500, step * 500);
        let due = Some(now.moment.boot_ns);
        assert_eq!(detector.observe(now, due, DEAD_AFTER), []);
    }
}

/// F43
#[test]
fn a_wake_up_later_than_a_quarter_of_dead_after_is_a_stall() {
    let now = after(START, 2_000, 2_000, 2_000);
    let due = |late_ms: u64| Some(now.moment.boot_ns - late_ms * 1_000_000);
    let stall = |late_ms| ClockWatch::new(START).observe(now, due(late_ms), DEAD_AFTER);

    // A quarter of `DEAD_AFTER` is 1,000 ms.
    assert_eq!(stall(1_000), []);
    assert_eq!(stall(1_001), [ClockFault::Stall(Duration::from_millis(1_001))]);
}

/// F30, F38
#[test]
fn a_wall_clock_jump_in_either_direction_is_detected() {
    // In 100 ms, the wall clock gains 251 ms on the other clocks. That is just above the tolerance
    // of 250 ms, so it counts as a jump.
    let forward = after(START, 100, 100, 100 + 251);
    let by = Duration::from_millis(251);
    assert_eq!(clock_faults(forward), [ClockFault::WallClockJump(by)]);

    let mut backward = after(START, 100, 100, 100);
    backward.wall_ns -= 251_000_000;
    assert_eq!(clock_faults(backward), [ClockFault::WallClockJump(by)]);

    // The wall clock advances by 350 ms while the others advance by 100 ms. That deviation of
    // exactly 250 ms is tolerated.
    assert_eq!(clock_faults(after(START, 100, 100, 350)), []);
}

#[test]
fn a_slowly_slewed_wall_clock_does_not_count_as_a_jump() {
    let mut detector = ClockWatch::new(START);
    for step in 1..=1_000 {
        let now = after(START, step * 100, step * 100, step * 110);
        assert_eq!(detector.observe(now, None, DEAD_AFTER), []);
    }
}

/// F46
#[test]
fn clocks_that_diverge_by_more_than_one_percent_are_detected_after_ten_seconds() {
    let mut detector = ClockWatch::new(START);
    // The raw clock is a full second behind the boot clock. The detector compares the two clocks
    // over periods of ten seconds, and only nine have passed, so it reports nothing yet.
    assert_eq!(detector.observe(after(START, 9_000, 8_000, 9_000), None, DEAD_AFTER), []);

    // The raw clock is 1.1 % behind.
    let now = after(START, 10_000, 9_890, 10_000);
    assert_eq!(detector.observe(now, None, DEAD_AFTER), [ClockFault::ClocksDisagree]);

    // In the next ten seconds, the raw clock is only 0.9 % behind.
    let again = after(now, 10_000, 9_910, 10_000);
    assert_eq!(detector.observe(again, None, DEAD_AFTER), []);
}
