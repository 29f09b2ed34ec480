//! Tests of the hardware watchdog policy: when the device is armed, pinged and disarmed, and when
//! an elected node has to wait for it before acting as master.
//!
//! All times are in milliseconds. `limit` is the time by which every process of the term must be
//! dead.

use std::assert_matches;
use std::time::Duration;

use quorate_node::core::tenants::{CoreState, MastershipPhase};
use quorate_node::workload::watchdog_policy::{
    HELD_MAX, POLL_EVERY, WatchdogAction, WatchdogPolicy,
};
use quorate_protocol::types::{Moment, Term};

const TERM: Term = Term(7);
/// The timeout of the watchdog device. The lease in these tests lasts for at least twice this time.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The longest time from the daemon's last ping until the device resets the machine, in
/// milliseconds. The daemon may die just before `TIMEOUT` expires. The kernel then pings the device
/// once more, which starts a second `TIMEOUT`.
const FIRES_MS: u64 = 4_000;
/// The time that the master's programs need to stop.
const STOP: Duration = Duration::from_millis(800);

fn at(ms: u64) -> Moment {
    Moment { boot_ns: ms * 1_000_000, raw_ns: ms * 1_000_000 }
}

fn core_state(task: MastershipPhase) -> CoreState {
    CoreState { task, stop: STOP, reach: Duration::from_secs(4), due_boot_ns: None }
}

/// Returns the state of a node that has been elected, but must wait for the watchdog before it
/// starts the master's programs. `limit` is the time, in milliseconds, by which all processes of
/// the term must be dead.
fn held(limit: u64) -> CoreState {
    core_state(MastershipPhase::Held { term: TERM, limit: at(limit) })
}

/// Returns the state of a node that acts as master. `limit` is the time, in milliseconds, by which
/// all processes of the term must be dead.
fn acting(limit: u64) -> CoreState {
    core_state(MastershipPhase::Acting { term: TERM, limit: at(limit) })
}

/// Returns the state of a master whose programs are being stopped. `limit` is the time, in
/// milliseconds, by which they must be dead.
fn stopping(limit: u64) -> CoreState {
    core_state(MastershipPhase::Stopping { limit: at(limit) })
}

/// Returns a policy for a device that can be armed. `is_for_good` means that the device cannot be
/// disarmed (`nowayout`).
fn usable(timeout: Duration, is_for_good: bool) -> WatchdogPolicy {
    let mut policy = WatchdogPolicy::default();
    policy.allow(at(0), timeout, is_for_good);
    policy
}

/// Returns a policy whose device was armed at time zero.
fn armed() -> WatchdogPolicy {
    let mut policy = usable(TIMEOUT, false);
    policy.pinged(at(0));
    policy
}

/// Polls `policy` every millisecond from `from` until `to`, and performs its actions. Returns all
/// actions except `Idle`, each with its time. Stops early when mastership ends.
fn drive(
    policy: &mut WatchdogPolicy,
    from: u64,
    to: u64,
    core_state: &CoreState,
) -> Vec<(u64, WatchdogAction)> {
    let mut actions = Vec::new();
    for ms in from..to {
        let action = policy.next_action(at(ms), core_state);
        if matches!(action, WatchdogAction::Idle(_)) {
            continue;
        }

        actions.push((ms, action));
        match action {
            WatchdogAction::Ping | WatchdogAction::Arm => policy.pinged(at(ms)),
            WatchdogAction::Disarm => policy.disarmed(),
            WatchdogAction::End(_) => break,
            WatchdogAction::Idle(_) | WatchdogAction::Inspect | WatchdogAction::Grant(_) => {}
        }
    }
    actions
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

    // The argument of `held` is the time by which the master's processes must be dead. The watchdog
    // can take 4000 ms to reset the machine. Armed at 10 ms, it could miss a limit of 4000 ms, so
    // the node waits. With a limit of 4500 ms, the node arms it.
    assert_matches!(policy.next_action(at(10), &held(4_000)), WatchdogAction::Idle(_));
    assert_eq!(policy.next_action(at(20), &held(4_500)), WatchdogAction::Arm);
}

#[test]
fn mastership_ends_if_the_device_cannot_be_armed() {
    let mut policy = WatchdogPolicy::default();
    assert_eq!(
        policy.next_action(at(5), &held(3_000)),
        WatchdogAction::Inspect,
        "the device has not been checked yet"
    );

    policy.refuse(at(5));
    assert_eq!(policy.next_action(at(6), &held(3_000)), WatchdogAction::End(TERM));
}

#[test]
fn a_node_elected_despite_an_unusable_device_waits_before_it_gives_up_mastership() {
    let mut policy = WatchdogPolicy::default();
    policy.refuse(at(0));

    assert_eq!(policy.next_action(at(1_000), &held(9_000)), WatchdogAction::Idle(HELD_MAX));
    assert_eq!(policy.next_action(at(6_000), &held(9_000)), WatchdogAction::End(TERM));
    assert_matches!(
        policy.next_action(at(6_001), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Idle(_)
    );

    // The node is elected again, and waits because the watchdog device is unusable. A later check
    // finds the device usable (`allow`), so the node arms it.
    assert_matches!(policy.next_action(at(9_000), &held(20_000)), WatchdogAction::Idle(_));
    assert_eq!(policy.next_action(at(10_000), &held(20_000)), WatchdogAction::Inspect);
    policy.allow(at(10_000), TIMEOUT, false);
    assert_eq!(policy.next_action(at(10_001), &held(20_000)), WatchdogAction::Arm);
}

#[test]
fn mastership_ends_if_the_device_would_never_fire_in_time() {
    let mut policy = usable(TIMEOUT, false);
    let held_max = u64::try_from(HELD_MAX.as_millis()).unwrap();

    // The lease keeps being renewed, but the time by which the master's processes must be dead is
    // always only 3900 ms away. The watchdog may need 4000 ms (`FIRES_MS`) to reset the machine.
    // That is too slow, so the watchdog is never armed.
    for ms in 0..held_max {
        assert_matches!(
            policy.next_action(at(ms), &held(ms + 3_900)),
            WatchdogAction::Idle(_),
            "{ms}"
        );
    }

    assert_eq!(
        policy.next_action(at(held_max), &held(held_max + 3_900)),
        WatchdogAction::End(TERM)
    );
}

#[test]
fn the_device_is_pinged_four_times_within_its_timeout() {
    let pings = drive(&mut armed(), 0, 1_900, &acting(60_000));
    assert_eq!(pings, [500, 1_000, 1_500].map(|ms| (ms, WatchdogAction::Ping)));
}

/// F36
/// Promises: P6
#[test]
fn the_device_fires_by_the_limit_unless_the_lease_is_renewed() {
    // All processes of the term must be dead by 5300 ms, so the watchdog must reset the machine by
    // then. The last ping is sent at the latest time that still guarantees this.
    let actions = drive(&mut armed(), 0, 3_000, &acting(5_300));
    let pings: Vec<u64> = actions
        .iter()
        .filter(|(_, action)| *action == WatchdogAction::Ping)
        .map(|(ms, _)| *ms)
        .collect();
    let last = *pings.last().unwrap();
    assert!(last + FIRES_MS <= 5_300, "it fires at {}", last + FIRES_MS);
    assert!(last + FIRES_MS > 5_280, "it fires too early, at {}", last + FIRES_MS);

    // The earliest possible reset is 2000 ms (`TIMEOUT`) after the last ping. Mastership ends 800
    // ms (`STOP`) before that, so that the programs have time to stop.
    let (ended, last_action) = *actions.last().unwrap();
    assert_eq!(last_action, WatchdogAction::End(TERM));
    assert_eq!(ended, last + 2_000 - 800, "programs get time to stop before the reset");
}

/// F97
/// Promises: P6
#[test]
fn pings_end_in_time_if_programs_are_still_alive_at_the_limit() {
    let mut policy = armed();
    let actions = drive(&mut policy, 0, 9_000, &stopping(4_900));
    assert!(actions.iter().all(|(_, action)| *action == WatchdogAction::Ping));
    let (last, _) = *actions.last().unwrap();
    assert!(last + FIRES_MS <= 4_900 && last + FIRES_MS > 4_880, "{actions:?}");
    assert!(policy.is_armed());
}

#[test]
fn the_device_is_disarmed_once_no_program_is_alive() {
    let mut policy = armed();
    assert_eq!(
        policy.next_action(at(10), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Disarm
    );

    policy.disarmed();
    assert_matches!(
        policy.next_action(at(11), &core_state(MastershipPhase::Idle)),
        WatchdogAction::Idle(_)
    );
}

#[test]
fn a_device_whose_timeout_exceeds_the_lease_is_pinged_until_the_limit() {
    let mut policy = usable(Duration::from_mins(1), false);
    assert_eq!(policy.next_action(at(0), &held(3_000)), WatchdogAction::Arm);
    policy.pinged(at(0));
    let pings = drive(&mut policy, 0, 9_000, &stopping(3_000));
    assert!(pings.len() >= 3 && pings.iter().all(|(ms, _)| *ms < 3_000), "{pings:?}");
}

#[test]
fn the_device_is_not_pinged_while_the_core_is_stalled() {
    // The election loop was due to run at 1 ms, but hangs, so the watchdog is not pinged again
    // after 0 ms. It may reset the machine at 2000 ms (`TIMEOUT`). The programs need 800 ms
    // (`STOP`) to stop before that, so mastership must end at 1200 ms.
    let stalled = CoreState { due_boot_ns: Some(1_000_000), ..acting(60_000) };
    let actions = drive(&mut armed(), 600, 2_000, &stalled);
    assert_eq!(actions, [(1_200, WatchdogAction::End(TERM))]);
}

#[test]
fn mastership_ends_if_pings_keep_failing() {
    let mut policy = armed();
    let state = acting(60_000);

    assert_eq!(policy.next_action(at(500), &state), WatchdogAction::Ping);
    policy.not_pinged();
    assert_eq!(policy.next_action(at(600), &state), WatchdogAction::Ping, "a retry");
    policy.not_pinged();
    assert_eq!(policy.next_action(at(1_200), &state), WatchdogAction::End(TERM));
}

#[test]
fn a_device_that_cannot_be_disarmed_is_pinged_even_while_the_node_is_not_master() {
    let mut policy = usable(TIMEOUT, true);
    policy.pinged(at(0));
    let pings = drive(&mut policy, 0, 1_100, &core_state(MastershipPhase::Idle));
    assert_eq!(pings, [500, 1_000].map(|ms| (ms, WatchdogAction::Ping)));
}

#[test]
fn an_unarmed_device_is_checked_every_ten_seconds() {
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
