//! Tests of the stall detector, which decides whether the election loop (the *core*) has stalled
//! (F108).
//!
//! The detector reads `Marks`: how many iterations the loop has begun and ended, and the boot time
//! by which the next iteration is due. A due time of 0 means that no iteration is due.

use quorate_node::core::stall_detector::{LoopProgress, Marks, StallDetector, StallVerdict};

/// One second, in nanoseconds.
const SECOND: u64 = 1_000_000_000;

/// Runs the detector once per second, starting 100 s after boot, and returns its verdicts. Each run
/// gets the next entry of `readings` as the election loop's progress.
fn verdicts(readings: &[Marks]) -> Vec<StallVerdict> {
    let mut detector = StallDetector::default();
    let mut now_ns = 100 * SECOND;
    let mut verdicts = Vec::new();
    for marks in readings {
        verdicts.push(detector.step(*marks, now_ns));
        now_ns += SECOND;
    }
    verdicts
}

/// Returns the marks of a loop that has completed `turns` iterations and is waiting until
/// `due_boot_ns`.
fn idle(turns: u64, due_boot_ns: u64) -> Marks {
    Marks { begun: turns, ended: turns, due_boot_ns }
}

#[test]
fn an_idle_core_counts_as_alive_while_no_tick_is_due() {
    assert_eq!(verdicts(&[idle(5, 0); 5]), [StallVerdict::Alive; 5]);
    assert_eq!(verdicts(&[idle(5, 900 * SECOND); 5]), [StallVerdict::Alive; 5]);
}

/// F43, F108
#[test]
fn a_core_whose_tick_is_overdue_for_two_seconds_counts_as_dead() {
    let overdue = idle(5, 50 * SECOND);
    assert_eq!(
        verdicts(&[overdue; 3]),
        [StallVerdict::Stalled, StallVerdict::Stalled, StallVerdict::Dead]
    );
}

/// F108
#[test]
fn a_core_that_holds_its_lock_for_two_seconds_counts_as_dead() {
    // The sixth iteration of the election loop has begun, and never ends.
    let stuck = Marks { begun: 6, ended: 5, due_boot_ns: 0 };
    assert_eq!(
        verdicts(&[stuck; 3]),
        [StallVerdict::Stalled, StallVerdict::Stalled, StallVerdict::Dead]
    );
}

#[test]
fn a_slow_core_that_still_completes_iterations_does_not_count_as_dead() {
    let turns: Vec<Marks> = (5..10).map(|turn| idle(turn, 50 * SECOND)).collect();
    assert_eq!(verdicts(&turns), [StallVerdict::Stalled; 5]);
}

/// F108
#[test]
fn a_process_that_was_stopped_for_an_hour_is_not_dead() {
    let mut detector = StallDetector::default();
    assert_eq!(detector.step(idle(5, 101 * SECOND), 100 * SECOND), StallVerdict::Alive);

    // The whole process, including the detector, was stopped for an hour. The detector does not go
    // by the elapsed time, but counts the checks that find no progress. This is only the first one,
    // so the verdict is `Stalled` rather than `Dead`.
    assert_eq!(detector.step(idle(5, 101 * SECOND), 3_700 * SECOND), StallVerdict::Stalled);

    // The loop has resumed.
    assert_eq!(detector.step(idle(9, 3_702 * SECOND), 3_701 * SECOND), StallVerdict::Alive);
}

#[test]
fn loop_progress_records_the_iterations_and_the_next_deadline() {
    let loop_progress = LoopProgress::default();
    loop_progress.begin();
    assert_eq!(loop_progress.marks(), Marks { begun: 1, ended: 0, due_boot_ns: 0 });

    loop_progress.end(7 * SECOND, Some(9 * SECOND));
    assert_eq!(loop_progress.marks(), idle(1, 9 * SECOND));
    assert_eq!(loop_progress.age(8 * SECOND).as_secs(), 1);
}
