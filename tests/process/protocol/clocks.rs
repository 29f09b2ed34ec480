//! Tests with clocks that jump or stop. Two nodes must never act as master at the same time.
//!
//! A preloaded library gives each daemon its own clocks, so the clocks of the machine are not
//! changed. The rule `clock ID PPM STEP_MS` sets the drift of one clock and steps it once.
//!
//! `FaultyCluster` is a cluster with that library. A test is skipped if the library cannot be built
//! on this machine. `let_run_for(NODE, MS)` lets the daemon of a node run for that long.

use crate::support::fault_injection::FaultyCluster;

const DAY_MS: i64 = 86_400_000;
const HOUR_MS: i64 = 3_600_000;

/// F30, F38, F46, F82
#[test]
fn a_wall_clock_jump_is_logged_and_does_not_change_the_master() {
    let Some((faulty, master, term)) = FaultyCluster::settled(3) else { return };
    let others = faulty.others(&master);
    let nodes = [master.as_str(), others[0].as_str(), others[1].as_str()];

    // These are jumps of the clocks, applied one after the other: first back by 60 years, then
    // forward by 84.
    let to_1970 = -60 * 365 * DAY_MS;
    let past_2038 = 84 * 365 * DAY_MS;
    // Each entry is one round of clock jumps. It gives the jump in milliseconds for each of the
    // three nodes.
    let jumps = [[-1_000, 1_000, 30_000], [DAY_MS, -DAY_MS, DAY_MS], [to_1970; 3], [past_2038; 3]];
    for steps in jumps {
        for (name, step_ms) in nodes.into_iter().zip(steps) {
            faulty.order(name, &format!("clock wall 0 {step_ms}"));
        }
        faulty.cluster.let_run_for(&master, 1_000);
    }
    faulty.cluster.assert_stays_master(&master, term);

    for name in nodes {
        let log = faulty.log(name);
        assert!(log.contains("the wall clock jumped by"), "{name}: {log}");
    }
    assert_eq!(faulty.cluster.await_settled(), (master, term));
}

/// F82: certificates have validity dates, but the nodes ignore them.
/// R74
#[test]
fn nodes_that_start_in_1970_authenticate_each_other_by_their_keys() {
    let Some(mut faulty) = FaultyCluster::founded(3) else { return };
    let past = format!("clock wall 0 {}", -56 * 365 * DAY_MS);
    faulty.faults.iter().for_each(|faults| faults.set_orders(&past));

    faulty.cluster.start();
    faulty.cluster.await_settled();

    for name in ["alpha", "bravo", "charlie"] {
        let log = faulty.log(name);
        assert!(log.lines().all(|line| line.starts_with("197")), "{name}: {log}");
    }
}

/// R20, F32
#[test]
fn a_master_that_was_suspended_for_an_hour_does_not_continue_its_old_term() {
    let Some((faulty, master, term)) = FaultyCluster::settled(3) else { return };

    // After a suspend, the boot clock and the wall clock have both advanced.
    faulty.order(&master, &format!("clock boot 0 {HOUR_MS}\nclock wall 0 {HOUR_MS}"));
    let later = faulty.cluster.until("a node is master in a later term", |view| {
        let new_master = view
            .values()
            .flatten()
            .find(|report| report.role.as_str() == "master" && report.term > term)?;
        Some(new_master.term)
    });
    assert!(later > term);

    faulty.cluster.await_settled();
    let log = faulty.log(&master);
    assert!(log.contains("the election loop stalled"), "{log}");
    assert!(!log.contains("wall clock jumped"), "a suspend is not a wall clock jump: {log}");
}
