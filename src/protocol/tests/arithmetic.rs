//! Tests for the arithmetic of majorities, leases and timing.

use std::assert_matches;

use core::time::Duration;

use crate::quorum::{VoteResult, VoteTally, majority, nth_largest};
use crate::tests::sim::configs;
use crate::timing::{Timing, TimingError};
use crate::types::Moment;

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Promises: P1
#[test]
fn a_majority_is_more_than_half() {
    let need: Vec<usize> = (1..=9).map(majority).collect();
    assert_eq!(need, [1, 2, 2, 3, 3, 4, 4, 5, 5]);
}

/// Promises: P1
/// R22, F28
#[test]
fn a_lease_ends_before_its_promise_under_the_worst_allowed_clock_drift() {
    for timing in [Timing::LAN, Timing::DEFAULT, Timing::WAN] {
        let promise = timing.dead_after();
        let lease = timing.lease_length(promise).as_secs_f64();
        let drift =
            f64::from(u32::try_from(timing.drift_ppm()).expect("the drift fits into a u32")) / 1e6;

        // In the worst case, the master's clock is slow and the voter's clock is fast.
        let lease_at_most = lease / (1.0 - drift);
        let promise_at_least = promise.as_secs_f64() / (1.0 + drift);

        assert!(lease_at_most < promise_at_least, "{timing:?}");
        assert!(
            promise_at_least - lease_at_most < 0.01,
            "{timing:?} makes the lease needlessly short"
        );
    }
}

/// Promises: P7
#[test]
fn a_promise_on_the_slowest_clock_lasts_longer_by_more_than_the_drift() {
    let plain = Timing::DEFAULT;
    // A clock that is 5% slow (50,000 ppm) takes 4 s / 0.95 = 4.21 s to count off a 4 s promise.
    // Simply adding 5% would give only 4.20 s. With the default drift of 1%, the result is 4.04 s.
    let timing =
        Timing::new(plain.heartbeat(), plain.dead_after(), plain.stop(), 50_000, plain.stagger());

    assert_eq!(timing.expect("the timing is valid").longest_promise().as_millis(), 4210);
    assert_eq!(plain.longest_promise().as_millis(), 4040);
}

/// Promises: P6
#[test]
fn by_default_a_master_begins_to_stop_three_seconds_after_its_last_acked_heartbeat() {
    let timing = Timing::DEFAULT;
    let lease = timing.lease_length(timing.dead_after());
    assert_eq!(lease.as_millis(), 3918);
    assert_eq!((timing.kill(), timing.margin()), (ms(250), ms(100)));
    assert_eq!((lease - timing.stop_budget()).as_millis(), 3068);
    assert_eq!((Timing::LAN.kill(), Timing::LAN.margin()), (ms(50), ms(30)));
}

/// Promises: P7
/// R28, F44
#[test]
fn inconsistent_timing_values_are_rejected() {
    // The drift is in parts per million, and all other arguments are in milliseconds.
    let build = |heartbeat, dead_after, stop, drift, stagger| {
        Timing::new(ms(heartbeat), ms(dead_after), ms(stop), drift, ms(stagger))
    };
    assert!(
        build(1000, 4000, 500, 10_000, 50).is_ok(),
        "a 1 s heartbeat with a 4 s timeout stays valid"
    );

    assert_eq!(build(100, 199, 50, 10_000, 20), Err(TimingError::DeadAfterOutOfRange));
    assert_eq!(build(1001, 4000, 500, 10_000, 50), Err(TimingError::HeartbeatTooSlow));
    assert_eq!(build(0, 4000, 500, 10_000, 50), Err(TimingError::HeartbeatTooFast));
    assert_eq!(build(9, 600, 150, 10_000, 50), Err(TimingError::HeartbeatTooFast));
    assert_eq!(build(500, 4000, 500, 60_000, 50), Err(TimingError::DriftOutOfRange));
    assert_eq!(build(500, 4000, 500, 10_000, 10), Err(TimingError::StaggerOutOfRange));

    let late = build(500, 4000, 3000, 10_000, 50);
    assert_matches!(late, Err(TimingError::NoTimeToAct { .. }));
}

/// Promises: P1
/// F31
#[test]
fn a_lease_expires_by_the_faster_clock_and_a_wait_by_the_slower_clock() {
    let start = Moment { boot_ns: 100, raw_ns: 100 };
    // During a suspend, the boot clock keeps running while the raw clock stops.
    let suspended = Moment { boot_ns: 400, raw_ns: 150 };
    assert_eq!(suspended.held_since(start), Duration::from_nanos(300));
    assert_eq!(suspended.waited_since(start), Duration::from_nanos(50));

    let deadline = start.after(Duration::from_nanos(200));
    assert!(suspended.may_have_reached(deadline));
    assert!(!suspended.has_surely_reached(deadline));
}

/// Promises: P1
#[test]
fn the_lease_is_the_shortest_promise_among_those_needed_for_a_majority() {
    // The values are the expiry times of three promises. At least two of them are valid until time
    // 20.
    assert_eq!(nth_largest(&[30, 10, 20], 2, |n| *n), Some(20));
    assert_eq!(nth_largest(&[30, 10, 20], 4, |n| *n), None);
    assert_eq!(nth_largest(&[30], 0, |n| *n), None);
}

/// Promises: P2
#[test]
fn an_election_is_decided_as_soon_as_its_outcome_is_certain() {
    let mut tally = VoteTally::default();
    tally.grant(configs::name(0));
    assert_eq!(tally.outcome(3), VoteResult::Pending);

    tally.refuse(configs::name(1));
    assert_eq!(tally.outcome(3), VoteResult::Pending);

    tally.grant(configs::name(1));
    assert_eq!(tally.outcome(3), VoteResult::Pending, "only a voter's first reply counts");

    tally.refuse(configs::name(2));
    assert_eq!(tally.outcome(3), VoteResult::Lost);
}
