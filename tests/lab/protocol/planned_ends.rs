//! Planned ends with real daemons, in which programs and hooks are slow or fail (R83 to R88).

use std::fs;

use quorate_config::wire::{holder_record, record};
use quorate_protocol::durable::Durable;
use quorate_protocol::holders::HolderRecord;
use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::{Signal, kill_process};

use crate::support::hooked_cluster::HookedCluster;
use crate::support::polling::eventually;
use test_common::documents::parse_config;

const STOP: [&str; 5] = ["maintenance", "on", "--stop", "--wait", "60s"];

/// A cluster whose master has run its hook and could hand over; that master, and its term.
fn with_master(more: &str) -> (HookedCluster, String, u64) {
    let hooked = HookedCluster::of(3, more);
    let (master, term) = hooked.cluster.settles();
    hooked.waits_for(0, &master, "master", "end");
    (hooked, master, term)
}

/// F123
#[test]
fn a_daemon_that_is_told_to_stop_waits_for_a_backup_that_outlasts_the_stop_time() {
    let (mut hooked, master, term) = with_master("");
    hooked.let_it(&master, "backup", "slower");
    let seen = hooked.deeds().len();
    assert_eq!(hooked.cluster.node(&master).end(Signal::TERM), 0);
    let next = hooked.succeeds(seen, &master);
    let undone = hooked.waits_for(seen, &master, "backup", "end");
    assert!(undone < next);
    assert_eq!(hooked.deeds()[undone].term, term);
}

/// F124, R224
#[test]
fn a_transfer_whose_backup_fails_is_called_off_unless_it_is_forced() {
    let (mut hooked, master, term) = with_master("  retries: 1");
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    hooked.let_it(&master, "backup", "fails");
    let seen = hooked.deeds().len();
    let refused = eventually("the transfer begins", || {
        let answer = hooked.cluster.node(other).ask(&["transfer", other]);
        answer.stderr.contains("called off").then_some(answer)
    });
    assert!(refused.stderr.contains("--force"), "{}", refused.stderr);
    let again = hooked.waits_for(seen, &master, "master", "end");
    let deeds = hooked.deeds();
    assert!(deeds[again].term > term);
    assert!(deeds[seen..].iter().all(|deed| deed.node == master), "{deeds:?}");

    hooked.gives_up(&master, &["transfer", other, "--force"]);
    let next = hooked.waits_for(again, other, "master", "begin");
    let late = hooked.waits_for(next, &master, "backup", "begin");
    assert_eq!(hooked.deeds()[late].term, deeds[again].term, "not the next master's token");
}

/// F124
#[test]
fn a_daemon_whose_backup_fails_hands_over_with_an_alarm_everywhere_and_does_not_exit_with_0() {
    let (mut hooked, master, _) = with_master("  retries: 0");
    hooked.let_it(&master, "backup", "fails");
    let seen = hooked.deeds().len();
    assert_eq!(hooked.cluster.node(&master).end(Signal::TERM), 75);
    hooked.succeeds(seen, &master);
    for node in hooked.cluster.nodes.iter().filter(|node| node.name != master) {
        eventually("the alarm", || {
            node.ask(&["events", "--json"]).stdout.contains("alarm-not-undone").then_some(())
        });
    }
}

/// F125. A FIFO that nobody reads stands for the disk.
#[test]
fn a_write_of_hooks_json_that_hangs_does_not_delay_backup() {
    let (mut hooked, master, _) = with_master("");
    let state = hooked.cluster.node(&master).state();
    eventually("the master's record is written", || {
        fs::read_to_string(state.join("hooks.json")).ok()?.contains("\"master\"").then_some(())
    });
    mkfifoat(CWD, state.join("hooks.json.unfinished"), Mode::RWXU).unwrap();
    let seen = hooked.deeds().len();
    kill_process(hooked.guard_of(&master), Signal::KILL).unwrap();
    hooked.succeeds(seen, &master);
    hooked.never_interleaved();
}

/// R77
#[test]
fn maintenance_with_stop_fails_while_backup_fails() {
    let (mut hooked, master, _) = with_master("  retries: 0");
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    hooked.let_it(&master, "backup", "fails");
    let stop = ["maintenance", "on", "--stop"];
    let answer = hooked.cluster.node(other).ask(&stop);
    let is_named = answer.stderr.contains(&format!("but {master} may still be running"));
    assert!(answer.code == 75 && is_named, "{answer:?}");
    hooked.let_it(&master, "backup", "plain");
    eventually("it is undone", || (hooked.cluster.node(other).ask(&stop).code == 0).then_some(()));
}

/// The committed record on the disk of `node`.
fn stored(hooked: &mut HookedCluster, node: &str) -> Option<HolderRecord> {
    let bytes = fs::read(hooked.cluster.node(node).state().join("state")).unwrap();
    // The daemon may overwrite the file while it is read.
    let state = record::decode_marked(&bytes, &parse_config).ok();
    let named = |(durable, _): (Durable, _)| holder_record::read(&durable.committed).unwrap();
    state.map(named)
}

/// Loses the master as soon as its hook begins, and restarts the other nodes so that they forget
/// its reports. Returns the master and those nodes.
fn after_an_early_loss() -> (HookedCluster, String, Vec<&'static str>) {
    let mut hooked = HookedCluster::of(3, "  retries: 0");
    let begun = hooked.succeeds(0, "");
    let lost = hooked.deeds()[begun].node.clone();
    hooked.let_it(&lost, "backup", "fails");
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != lost);
    let others: Vec<&str> = names.collect();
    hooked.cluster.crash(&lost);
    others.iter().for_each(|node| hooked.cluster.crash(node));
    let seen = hooked.deeds().len();
    others.iter().for_each(|node| hooked.cluster.node(node).start());
    let next = hooked.succeeds(seen, &lost);
    hooked.gives_up(&hooked.deeds()[next].node, &["transfer"]);
    for node in &others {
        let answer = hooked.cluster.node(node).ask(&STOP);
        let is_named = answer.stderr.contains(&format!("but {lost} may still be running"));
        assert!(answer.code == 75 && is_named, "{answer:?}");
    }
    (hooked, lost, others)
}

/// R77
#[test]
fn a_master_that_is_lost_at_once_delays_a_stop_until_an_operator_confirms_it() {
    let (mut hooked, lost, others) = after_an_early_loss();
    let confirms = |node: &&str| hooked.cluster.node(node).ask(&["fence-confirm", &lost]).code == 0;
    assert!(others.iter().any(confirms));
    assert_eq!(hooked.cluster.node(others[0]).ask(&STOP).code, 0);
}

/// R77
#[test]
fn a_master_that_is_lost_at_once_delays_a_stop_until_it_is_back_and_undone() {
    let (mut hooked, lost, others) = after_an_early_loss();
    hooked.let_it(&lost, "backup", "plain");
    hooked.cluster.node(&lost).start();
    let stops = |hooked: &mut HookedCluster| hooked.cluster.node(others[0]).ask(&STOP).code == 0;
    eventually("it is undone", || stops(&mut hooked).then_some(()));
    eventually("no holder is left", || {
        stored(&mut hooked, others[0]).filter(|record| record.holders.is_empty())
    });
    hooked.cluster.crash(&lost);
    eventually("it stays undone", || stops(&mut hooked).then_some(()));
}

/// R77
#[test]
fn a_master_that_is_lost_at_once_delays_a_stop_until_it_is_removed() {
    let (mut hooked, lost, others) = after_an_early_loss();
    hooked.cluster.node(others[0]).ask(&["node", "remove", &lost, "--wait", "60s"]).printed();
    assert_eq!(hooked.cluster.node(others[0]).ask(&STOP).code, 0);
}

/// R84
#[test]
fn a_node_that_is_not_undone_is_named_after_restarts_until_an_operator_confirms_it() {
    let (mut hooked, first, _) = with_master("  retries: 0");
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != first);
    let others: Vec<&str> = names.collect();
    hooked.let_it(&first, "backup", "fails");
    let moved = eventually("the transfer", || {
        let answer = hooked.cluster.node(&first).ask(&["transfer", others[0], "--force"]);
        (answer.code == 0).then_some(answer)
    });
    assert!(moved.stdout.contains(&format!("warning: {first} may still be running")), "{moved:?}");
    hooked.cluster.crash(&first);
    let is_named = |hooked: &mut HookedCluster, node: &str| {
        hooked.cluster.node(node).ask(&["doctor", "--json"]).stdout.contains("\"not-undone\"")
    };
    let is_recorded = |record: &HolderRecord| record.former().any(|it| it.as_str() == first);
    eventually("it is on disk", || stored(&mut hooked, others[1]).filter(is_recorded));
    for node in &others {
        hooked.cluster.crash(node);
    }
    for node in &others {
        hooked.cluster.node(node).start();
    }
    for node in &others {
        eventually("it is named", || is_named(&mut hooked, node).then_some(()));
    }
    eventually("the master takes the confirmation", || {
        let confirms =
            |node: &&str| hooked.cluster.node(node).ask(&["fence-confirm", &first]).code == 0;
        others.iter().any(confirms).then_some(())
    });
    for node in &others {
        eventually("it is not named", || (!is_named(&mut hooked, node)).then_some(()));
    }
}

/// R165
#[test]
fn a_master_that_is_lost_with_hooks_raises_the_alarm_on_every_node_until_it_is_back() {
    let (mut hooked, lost, _) = with_master("");
    hooked.cluster.crash(&lost);
    for node in hooked.cluster.nodes.iter().filter(|node| node.name != lost) {
        eventually("the alarm", || {
            node.ask(&["events", "--json"]).stdout.contains("alarm-not-undone").then_some(())
        });
    }
    hooked.cluster.node(&lost).start();
    hooked.cluster.until("no node is named", |view| {
        view.values().all(|it| it.as_ref().is_some_and(|it| it.not_undone.is_empty())).then_some(())
    });
}

/// R167
#[test]
fn a_confirmation_lets_an_only_voter_give_up_a_backup_that_fails() {
    let mut hooked = HookedCluster::founded(1, "  retries: 0");
    hooked.let_it("alpha", "backup", "fails");
    hooked.cluster.start();
    let is_confirmed = || hooked.cluster.nodes[0].ask(&["fence-confirm", "alpha"]).code == 0;
    hooked.waits_for(1, "alpha", "backup", "begin");
    assert!(hooked.deeds().iter().all(|deed| deed.what != "master"));
    eventually("it leads, and takes the confirmation", || is_confirmed().then_some(()));
    hooked.waits_for(0, "alpha", "master", "end");
    assert!(!is_confirmed());
}

/// R221
#[test]
fn a_crashed_master_whose_backup_fails_is_the_only_one_to_run_master_again() {
    let (mut hooked, master, term) = with_master("  retries: 0");
    let state = hooked.cluster.node(&master).state();
    eventually("the master's record is written", || {
        fs::read_to_string(state.join("hooks.json")).ok()?.contains("\"master\"").then_some(())
    });
    hooked.let_it(&master, "backup", "fails");
    let seen = hooked.deeds().len();
    hooked.cluster.crash(&master);
    hooked.cluster.node(&master).start();
    let next = hooked.succeeds(seen, "");
    let deed = &hooked.deeds()[next];
    assert!(deed.node == master && deed.term > term, "{:?}", hooked.deeds());
}
