//! When programs under mastership are asked to stop, and when they are killed, without any process.

use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_supervisor::stop_schedule::{StopAction, StopSchedule};

fn at(ms: u64) -> Moment {
    Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 }
}

/// May run until 1000 ms, dies at 1500 ms.
fn hold() -> StopSchedule {
    StopSchedule::new(at(1_000), at(1_500), None)
}

/// Promises: P6
#[test]
fn without_a_word_it_is_asked_at_its_end_and_killed_at_the_moment_to_kill() {
    let mut hold = hold();
    assert_eq!(hold.next_action(at(999)), StopAction::Idle);
    assert_eq!(hold.wake(), at(1_000));
    assert_eq!(hold.next_action(at(1_000)), StopAction::Ask);
    assert_eq!(hold.next_action(at(1_499)), StopAction::Idle);
    assert_eq!(hold.wake(), at(1_500));
    assert_eq!(hold.next_action(at(1_500)), StopAction::Kill);
    assert_eq!(hold.next_action(at(1_501)), StopAction::Kill);
}

/// Promises: P6
#[test]
fn either_clock_alone_ends_it() {
    let ahead = Moment { boot_ns: at(0).boot_ns, raw_ns: at(1_500).raw_ns };
    assert_eq!(hold().next_action(ahead), StopAction::Kill);
    let slept = Moment { boot_ns: at(1_200).boot_ns, raw_ns: at(10).raw_ns };
    assert_eq!(hold().next_action(slept), StopAction::Ask);
}

/// Promises: P6
#[test]
fn a_machine_that_slept_past_both_ends_kills_at_once() {
    assert_eq!(hold().next_action(at(9_000)), StopAction::Kill);
}

/// F37
#[test]
fn nothing_may_start_once_either_clock_has_reached_the_end() {
    assert!(hold().may_start(at(999)));
    assert!(!hold().may_start(at(1_000)));
    assert!(!hold().may_start(Moment { boot_ns: 0, raw_ns: at(1_000).raw_ns }));
}

#[test]
fn an_extension_moves_both_ends_also_back() {
    let mut hold = hold();
    hold.extend(at(2_000), at(2_500));
    assert_eq!(hold.next_action(at(1_999)), StopAction::Idle);
    hold.extend(at(1_999), at(2_100));
    assert_eq!(hold.next_action(at(1_999)), StopAction::Ask);
    assert_eq!(hold.next_action(at(2_100)), StopAction::Kill);
}

/// Promises: P6
#[test]
fn an_extension_that_comes_after_ending_has_begun_reverses_nothing() {
    let mut hold = hold();
    assert_eq!(hold.next_action(at(1_000)), StopAction::Ask);
    hold.extend(at(5_000), at(5_500));
    assert_eq!(hold.next_action(at(1_500)), StopAction::Kill);
}

/// Whoever was not given the processor in time finds the extension waiting.
#[test]
fn an_extension_that_is_heard_late_counts_while_it_lasts() {
    let mut hold = hold();
    // Several may wait, of which only the last one lasts.
    hold.extend(at(1_100), at(1_600));
    hold.extend(at(2_000), at(2_500));
    assert_eq!(hold.starts_until(at(1_200)), Some(at(2_000)));
    assert_eq!(hold.next_action(at(1_999)), StopAction::Idle);
    assert_eq!(hold.next_action(at(2_000)), StopAction::Ask);
}

/// Promises: P6
#[test]
fn an_extension_that_is_over_when_it_is_heard_gives_no_time() {
    let mut hold = hold();
    hold.extend(at(2_000), at(2_500));
    assert_eq!(hold.starts_until(at(2_000)), None);
    assert_eq!(hold.next_action(at(2_000)), StopAction::Ask);
}

#[test]
fn a_stop_asks_at_once_and_never_kills_later_than_known_before() {
    let mut hold = hold();
    hold.stop(at(100), at(9_000));
    assert_eq!(hold.next_action(at(100)), StopAction::Ask);
    assert_eq!(hold.next_action(at(1_500)), StopAction::Kill);
    let mut hold = self::hold();
    hold.stop(at(100), at(300));
    assert_eq!(
        (hold.next_action(at(100)), hold.next_action(at(300))),
        (StopAction::Ask, StopAction::Kill)
    );
}

#[test]
fn a_grace_shortens_the_asking_and_never_lengthens_it() {
    let mut hold = StopSchedule::new(at(1_000), at(1_500), Some(Duration::from_millis(200)));
    hold.end(at(100));
    assert_eq!(
        (hold.next_action(at(100)), hold.next_action(at(300))),
        (StopAction::Ask, StopAction::Kill)
    );
    let mut hold = StopSchedule::new(at(1_000), at(1_500), Some(Duration::from_secs(60)));
    assert_eq!(
        (hold.next_action(at(1_000)), hold.next_action(at(1_500))),
        (StopAction::Ask, StopAction::Kill)
    );
}

/// R83
#[test]
fn a_renewed_lease_postpones_the_kill_but_not_beyond_the_grace() {
    let at = |seconds| Moment::default().after(Duration::from_secs(seconds));
    let mut schedule = StopSchedule::new(at(3), at(4), Some(Duration::from_secs(10)));
    schedule.stop(at(1), at(4));
    assert_eq!(schedule.next_action(at(1)), StopAction::Ask);
    schedule.postpone(at(8));
    assert_eq!(schedule.next_action(at(7)), StopAction::Idle);
    schedule.postpone(at(20));
    assert_eq!(schedule.next_action(at(11)), StopAction::Kill);
    schedule.postpone(at(30));
    assert_eq!(schedule.next_action(at(11)), StopAction::Kill);
}
