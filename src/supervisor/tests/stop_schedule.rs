//! Tests of when a supervised program is asked to terminate, and when it is killed. They start no
//! real process.

use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_supervisor::stop_schedule::{StopAction, StopSchedule};

fn at(ms: u64) -> Moment {
    Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 }
}

/// Returns a schedule that asks the program to terminate at 1000 ms, and kills it at 1500 ms.
fn default_schedule() -> StopSchedule {
    StopSchedule::new(at(1_000), at(1_500), None)
}

/// Promises: P6
#[test]
fn without_an_extension_a_program_is_asked_to_stop_and_then_killed_at_its_deadlines() {
    let mut schedule = default_schedule();
    assert_eq!(schedule.next_action(at(999)), StopAction::Idle);
    assert_eq!(schedule.wake(), at(1_000));

    assert_eq!(schedule.next_action(at(1_000)), StopAction::Ask);
    assert_eq!(schedule.next_action(at(1_499)), StopAction::Idle);
    assert_eq!(schedule.wake(), at(1_500));

    assert_eq!(schedule.next_action(at(1_500)), StopAction::Kill);
    assert_eq!(schedule.next_action(at(1_501)), StopAction::Kill);
}

/// Promises: P6
#[test]
fn a_deadline_passes_as_soon_as_either_clock_reaches_it() {
    // Only the raw clock has reached the kill deadline.
    let ahead = Moment { boot_ns: at(0).boot_ns, raw_ns: at(1_500).raw_ns };
    assert_eq!(default_schedule().next_action(ahead), StopAction::Kill);

    // After a suspend, only the boot clock has passed the deadline at which the program is asked to
    // terminate (1000 ms).
    let slept = Moment { boot_ns: at(1_200).boot_ns, raw_ns: at(10).raw_ns };
    assert_eq!(default_schedule().next_action(slept), StopAction::Ask);
}

/// Promises: P6
#[test]
fn a_program_is_killed_at_once_after_a_suspend_past_both_deadlines() {
    assert_eq!(default_schedule().next_action(at(9_000)), StopAction::Kill);
}

/// F37
#[test]
fn nothing_may_start_once_either_clock_has_reached_the_deadline() {
    assert!(default_schedule().may_start(at(999)));
    assert!(!default_schedule().may_start(at(1_000)));
    assert!(!default_schedule().may_start(Moment { boot_ns: 0, raw_ns: at(1_000).raw_ns }));
}

#[test]
fn an_extension_can_move_both_deadlines_later_or_earlier() {
    let mut schedule = default_schedule();
    schedule.extend(at(2_000), at(2_500));
    assert_eq!(schedule.next_action(at(1_999)), StopAction::Idle);

    schedule.extend(at(1_999), at(2_100));
    assert_eq!(schedule.next_action(at(1_999)), StopAction::Ask);
    assert_eq!(schedule.next_action(at(2_100)), StopAction::Kill);
}

/// Promises: P6
#[test]
fn an_extension_is_ignored_once_termination_has_begun() {
    let mut schedule = default_schedule();
    assert_eq!(schedule.next_action(at(1_000)), StopAction::Ask);
    schedule.extend(at(5_000), at(5_500));
    assert_eq!(schedule.next_action(at(1_500)), StopAction::Kill);
}

/// A supervisor that is starved of CPU may read an extension of its deadline only after the old
/// deadline has passed. The extension must still take effect.
#[test]
fn an_extension_that_is_read_late_applies_if_it_has_not_expired() {
    let mut schedule = default_schedule();
    // Several extensions may be queued. Here only the last one is still valid at 1200 ms.
    schedule.extend(at(1_100), at(1_600));
    schedule.extend(at(2_000), at(2_500));

    assert_eq!(schedule.starts_until(at(1_200)), Some(at(2_000)));
    assert_eq!(schedule.next_action(at(1_999)), StopAction::Idle);
    assert_eq!(schedule.next_action(at(2_000)), StopAction::Ask);
}

/// Promises: P6
#[test]
fn an_extension_that_has_expired_when_it_is_read_gives_no_extra_time() {
    let mut schedule = default_schedule();
    schedule.extend(at(2_000), at(2_500));
    assert_eq!(schedule.starts_until(at(2_000)), None);
    assert_eq!(schedule.next_action(at(2_000)), StopAction::Ask);
}

#[test]
fn a_stop_begins_termination_at_once_and_never_postpones_the_kill_deadline() {
    // `stop` requests a kill at 9 s. The existing kill deadline of 1.5 s is earlier, so it stays in
    // force.
    let mut schedule = default_schedule();
    schedule.stop(at(100), at(9_000));
    assert_eq!(schedule.next_action(at(100)), StopAction::Ask);
    assert_eq!(schedule.next_action(at(1_500)), StopAction::Kill);

    // An earlier kill deadline replaces the existing one.
    let mut schedule = default_schedule();
    schedule.stop(at(100), at(300));
    assert_eq!(schedule.next_action(at(100)), StopAction::Ask);
    assert_eq!(schedule.next_action(at(300)), StopAction::Kill);
}

#[test]
fn a_grace_period_can_bring_the_kill_forward_but_never_delays_it() {
    let mut schedule = StopSchedule::new(at(1_000), at(1_500), Some(Duration::from_millis(200)));
    schedule.end(at(100));
    assert_eq!(schedule.next_action(at(100)), StopAction::Ask);
    assert_eq!(schedule.next_action(at(300)), StopAction::Kill);

    let mut schedule = StopSchedule::new(at(1_000), at(1_500), Some(Duration::from_mins(1)));
    assert_eq!(schedule.next_action(at(1_000)), StopAction::Ask);
    assert_eq!(schedule.next_action(at(1_500)), StopAction::Kill);
}

/// R83
#[test]
fn a_renewed_lease_postpones_the_kill_but_not_beyond_the_grace_period() {
    let at = |seconds| Moment::default().after(Duration::from_secs(seconds));
    let mut schedule = StopSchedule::new(at(3), at(4), Some(Duration::from_secs(10)));
    schedule.stop(at(1), at(4));
    assert_eq!(schedule.next_action(at(1)), StopAction::Ask);

    schedule.postpone(at(8));
    assert_eq!(schedule.next_action(at(7)), StopAction::Idle);

    // The stop began at 1 s, so the grace period of 10 s ends at 11 s.
    schedule.postpone(at(20));
    assert_eq!(schedule.next_action(at(11)), StopAction::Kill);

    // Once the killing has begun, it cannot be postponed.
    schedule.postpone(at(30));
    assert_eq!(schedule.next_action(at(11)), StopAction::Kill);
}
