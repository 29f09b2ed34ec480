//! Clocks that jump or stop: two nodes never act at once.
//!
//! A library shows each daemon its own clocks. This machine's clocks are not changed.

use crate::support::fault_injection::Frail;

const DAY_MS: i64 = 86_400_000;
const HOUR_MS: i64 = 3_600_000;
/// F30, F38, F46, F82
#[test]
fn a_wall_clock_that_jumps_is_reported_and_moves_nothing() {
    let Some((frail, master, term)) = Frail::settled(3) else { return };
    let others = frail.others(&master);
    let nodes = [master.as_str(), others[0].as_str(), others[1].as_str()];
    let to_1970 = -60 * 365 * DAY_MS;
    let past_2038 = 84 * 365 * DAY_MS;
    let jumps = [[-1_000, 1_000, 30_000], [DAY_MS, -DAY_MS, DAY_MS], [to_1970; 3], [past_2038; 3]];
    for steps in jumps {
        for (name, step_ms) in nodes.into_iter().zip(steps) {
            frail.order(name, &format!("clock wall 0 {step_ms}"));
        }
        frail.cluster.outlives(&master, 1_000);
    }
    frail.cluster.outlives(&master, 2_500);
    for name in nodes {
        let log = frail.log(name);
        assert!(log.contains("the wall clock jumped by"), "{name}: {log}");
    }
    assert_eq!(frail.cluster.settles(), (master, term));
}

/// F82: certificates have dates, and nobody asks for them.
/// R74
#[test]
fn nodes_that_start_in_1970_know_each_other_by_their_keys() {
    let Some(mut frail) = Frail::founded(3) else { return };
    let past = format!("clock wall 0 {}", -56 * 365 * DAY_MS);
    frail.faults.iter().for_each(|faults| faults.give(&past));
    frail.cluster.start();
    frail.cluster.settles();
    for name in ["alpha", "bravo", "charlie"] {
        let log = frail.log(name);
        assert!(log.lines().all(|line| line.starts_with("197")), "{name}: {log}");
    }
}

/// R20, F32
#[test]
fn a_master_that_was_suspended_for_an_hour_acts_no_more_in_its_old_term() {
    let Some((frail, master, term)) = Frail::settled(3) else { return };
    frail.order(&master, &format!("clock boot 0 {HOUR_MS}\nclock wall 0 {HOUR_MS}"));
    let later = frail.cluster.until("somebody acts in a later term", |view| {
        let reign =
            view.values().flatten().find(|one| one.role.as_str() == "master" && one.term > term)?;
        Some(reign.term)
    });
    assert!(later > term);
    frail.cluster.settles();
    let log = frail.log(&master);
    assert!(log.contains("the election loop stalled"), "{log}");
    assert!(!log.contains("wall clock jumped"), "both ran on together: {log}");
}
