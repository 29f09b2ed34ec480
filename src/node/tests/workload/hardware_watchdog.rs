//! The hardware watchdog: when it is armed, pinged and disarmed, and when acting waits for it.

use std::time::Duration;

use quorate_node::core::lease_holders::{CoreState, MastershipPhase};
use quorate_node::workload::watchdog_policy::{
    HELD_MAX, POLL_EVERY, WatchdogAction, WatchdogPolicy,
};
use quorate_protocol::types::{Moment, Term};

const TERM: Term = Term(7);
/// Twice that fits into a lease.
const TIMEOUT: Duration = Duration::from_secs(2);
/// From the last pet until it surely fired, although the daemon may die and the kernel pet it then.
const FIRES_MS: u64 = 4_000;
const STOP: Duration = Duration::from_millis(800);

fn at(ms: u64) -> Moment {
    Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 }
}

fn core_state(task: MastershipPhase) -> CoreState {
    CoreState { task, stop: STOP, reach: Duration::from_secs(4), due_boot_ns: None }
}

fn held(limit: u64) -> CoreState {
    core_state(MastershipPhase::Held { term: TERM, limit: at(limit) })
}

fn acting(limit: u64) -> CoreState {
    core_state(MastershipPhase::Acting { term: TERM, limit: at(limit) })
}

fn stopping(limit: u64) -> CoreState {
    core_state(MastershipPhase::Stopping { limit: at(limit) })
}

fn usable(timeout: Duration, is_for_good: bool) -> WatchdogPolicy {
    let mut policy = WatchdogPolicy::default();
    policy.allow(at(0), timeout, is_for_good);
    policy
}

/// Armed at zero.
fn armed() -> WatchdogPolicy {
    let mut policy = usable(TIMEOUT, false);
    policy.pinged(at(0));
    policy
}

/// Does what the leash says from `from` until `to`, each millisecond: what it said but to rest.
fn drive(
    policy: &mut WatchdogPolicy,
    from: u64,
    to: u64,
    core_state: &CoreState,
) -> Vec<(u64, WatchdogAction)> {
    let mut said = Vec::new();
    for ms in from..to {
        let verdict = policy.next_action(at(ms), core_state);
        if matches!(verdict, WatchdogAction::Idle(_)) {
            continue;
        }
        said.push((ms, verdict));
        match verdict {
            WatchdogAction::Ping | WatchdogAction::Arm => policy.pinged(at(ms)),
            WatchdogAction::Disarm => policy.disarmed(),
            WatchdogAction::End(_) => break,
            WatchdogAction::Idle(_) | WatchdogAction::Inspect | WatchdogAction::Grant(_) => {}
        }
    }
    said
}

/// Promises: P6
#[test]
fn acting_waits_until_the_device_is_armed() {
    let mut policy = usable(TIMEOUT, false);
    assert_eq!(policy.next_action(at(10), &held(5_000)), WatchdogAction::Arm);
    policy.pinged(at(10));
    assert_eq!(policy.next_action(at(11), &held(5_000)), WatchdogAction::Grant(TERM));
}

#[test]
fn acting_waits_until_the_device_would_fire_in_time() {
    let mut policy = usable(TIMEOUT, false);
    assert!(matches!(policy.next_action(at(10), &held(4_000)), WatchdogAction::Idle(_)));
    assert_eq!(policy.next_action(at(20), &held(4_500)), WatchdogAction::Arm);
}

#[test]
fn mastership_ends_where_the_device_cannot_be_armed() {
    let mut policy = WatchdogPolicy::default();
    assert_eq!(
        policy.next_action(at(5), &held(3_000)),
        WatchdogAction::Inspect,
        "nobody has looked yet"
    );
    policy.refuse(at(5));
    assert_eq!(policy.next_action(at(6), &held(3_000)), WatchdogAction::End(TERM));
}

#[test]
fn who_wins_all_the_same_is_held_back_before_mastership_ends() {
    let mut policy = WatchdogPolicy::default();
    policy.refuse(at(0));
    assert_eq!(policy.next_action(at(1_000), &held(9_000)), WatchdogAction::Idle(HELD_MAX));
    assert_eq!(policy.next_action(at(6_000), &held(9_000)), WatchdogAction::End(TERM));
    assert!(matches!(
        policy.next_action(at(6_001), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Idle(_)
    ));
    assert!(matches!(policy.next_action(at(9_000), &held(20_000)), WatchdogAction::Idle(_)));
    assert_eq!(policy.next_action(at(10_000), &held(20_000)), WatchdogAction::Inspect);
    policy.allow(at(10_000), TIMEOUT, false);
    assert_eq!(policy.next_action(at(10_001), &held(20_000)), WatchdogAction::Arm);
}

#[test]
fn mastership_ends_where_the_device_would_never_fire_in_time() {
    let mut policy = usable(TIMEOUT, false);
    let held_max = u64::try_from(HELD_MAX.as_millis()).unwrap();
    for ms in 0..held_max {
        assert!(
            matches!(policy.next_action(at(ms), &held(ms + 3_900)), WatchdogAction::Idle(_)),
            "{ms}"
        );
    }
    assert_eq!(
        policy.next_action(at(held_max), &held(held_max + 3_900)),
        WatchdogAction::End(TERM)
    );
}

#[test]
fn it_is_petted_four_times_within_its_timeout() {
    let pets = drive(&mut armed(), 0, 1_900, &acting(60_000));
    assert_eq!(pets, [500, 1_000, 1_500].map(|ms| (ms, WatchdogAction::Ping)));
}

/// F36
/// Promises: P6
#[test]
fn it_fires_by_the_limit_unless_the_lease_is_renewed() {
    let said = drive(&mut armed(), 0, 3_000, &acting(5_300));
    let pets: Vec<u64> =
        said.iter().filter(|(_, what)| *what == WatchdogAction::Ping).map(|(ms, _)| *ms).collect();
    let last = *pets.last().unwrap();
    assert!(last + FIRES_MS <= 5_300, "it fires at {}", last + FIRES_MS);
    assert!(last + FIRES_MS > 5_280, "as late as it may, at {}", last + FIRES_MS);
    let (ended, verdict) = *said.last().unwrap();
    assert_eq!(verdict, WatchdogAction::End(TERM));
    assert_eq!(ended, last + 2_000 - 800, "with the time to stop before it fires");
}

/// F97
/// Promises: P6
#[test]
fn what_outlives_its_limit_is_not_petted_for() {
    let mut policy = armed();
    let said = drive(&mut policy, 0, 9_000, &stopping(4_900));
    assert!(said.iter().all(|(_, what)| *what == WatchdogAction::Ping));
    let last = said.last().unwrap().0;
    assert!(last + FIRES_MS <= 4_900 && last + FIRES_MS > 4_880, "{said:?}");
    assert!(policy.is_armed());
}

#[test]
fn it_is_disarmed_once_nothing_lives() {
    let mut policy = armed();
    assert_eq!(
        policy.next_action(at(10), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Disarm
    );
    policy.disarmed();
    assert!(matches!(
        policy.next_action(at(11), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Idle(_)
    ));
}

#[test]
fn one_that_fires_too_late_for_a_lease_is_petted_until_the_limit() {
    let mut policy = usable(Duration::from_secs(60), false);
    assert_eq!(policy.next_action(at(0), &held(3_000)), WatchdogAction::Arm);
    policy.pinged(at(0));
    let pets = drive(&mut policy, 0, 9_000, &stopping(3_000));
    assert!(pets.len() >= 3 && pets.iter().all(|(ms, _)| *ms < 3_000), "{pets:?}");
}

#[test]
fn a_core_that_is_overdue_is_not_petted_for() {
    let late = CoreState { due_boot_ns: Some(1_000_000), ..acting(60_000) };
    let said = drive(&mut armed(), 600, 2_000, &late);
    assert_eq!(said, [(1_200, WatchdogAction::End(TERM))]);
}

#[test]
fn acting_ends_when_the_device_takes_no_pet() {
    let mut policy = armed();
    let view = acting(60_000);
    assert_eq!(policy.next_action(at(500), &view), WatchdogAction::Ping);
    policy.not_pinged();
    assert_eq!(policy.next_action(at(600), &view), WatchdogAction::Ping, "it is tried again");
    policy.not_pinged();
    assert_eq!(policy.next_action(at(1_200), &view), WatchdogAction::End(TERM));
}

#[test]
fn one_that_cannot_be_disarmed_is_petted_while_nothing_is_done() {
    let mut policy = usable(TIMEOUT, true);
    policy.pinged(at(0));
    let pets = drive(&mut policy, 0, 1_100, &core_state(MastershipPhase::Idle));
    assert_eq!(pets, [500, 1_000].map(|ms| (ms, WatchdogAction::Ping)));
}

#[test]
fn one_that_is_not_armed_is_looked_at_every_ten_seconds() {
    let mut policy = usable(TIMEOUT, false);
    assert_eq!(
        policy.next_action(at(4_000), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Idle(POLL_EVERY * 6 / 10)
    );
    assert_eq!(
        policy.next_action(at(10_000), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Inspect
    );
}
