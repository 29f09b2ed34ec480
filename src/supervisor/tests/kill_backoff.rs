//! Tests of the delays between attempts to kill a process tree. They start no real process.

use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_supervisor::kill_backoff::KillBackoff;

fn at(ms: u64) -> Moment {
    Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 }
}

/// F97
#[test]
fn a_process_that_survives_sigkill_is_checked_less_often_and_reported_periodically() {
    let mut backoff = KillBackoff::default();
    assert!(!backoff.is_report_due(at(5_000)), "nothing was killed yet");

    assert_eq!(backoff.pause(at(5_000)), Duration::from_millis(2));
    assert!(!backoff.is_report_due(at(5_999)));
    assert_eq!(backoff.pause(at(5_999)), Duration::from_millis(2));

    // One second after the first attempt, the process counts as hung.
    assert!(backoff.is_report_due(at(6_000)));
    assert_eq!(backoff.pause(at(6_000)), Duration::from_millis(100));

    assert!(!backoff.is_report_due(at(15_999)));
    assert!(backoff.is_report_due(at(16_000)));
}
