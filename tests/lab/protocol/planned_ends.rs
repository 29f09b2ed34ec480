//! Tests of planned ends of a mastership (shutdown, transfer, maintenance) with real daemons, in
//! which programs and hooks are slow or fail (R83 to R88).
//!
//! A former master cleans up by running its `backup` hook. Until that hook has succeeded, the
//! cluster reports that the node may still be running its workload.
//!
//! The hooks log their start and end to a shared file. The tests use these methods of
//! `HookedCluster`:
//!
//! - `hook_log` returns the lines of that file.
//! - `await_hook` skips a given number of lines, waits for a matching line, and returns its index.
//! - `await_successor` does the same for the start of a `master` hook on any node but the given
//!   one.
//! - `set_hook_mode` sets how a hook behaves on one node.
//!
//! Exit code 75 is `EX_TEMPFAIL`.

use std::fs;

use quorate_protocol::durable::Durable;
use quorate_protocol::holders::HolderRecord;
use quorate_wire::{holder_record, record};
use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::{Signal, kill_process};

use crate::support::hooked_cluster::HookedCluster;
use crate::support::polling::eventually;
use test_common::documents::parse_config;

/// The command that stops the workload in the whole cluster, and waits until it has stopped.
const STOP_EVERYTHING: [&str; 5] = ["maintenance", "on", "--stop", "--wait", "60s"];

/// Starts three nodes and waits until the `master` hook has finished. Returns the cluster, the
/// master's name and its term. `hook_settings` is added under `hooks` in each node.yaml.
fn with_master(hook_settings: &str) -> (HookedCluster, String, u64) {
    let hooked = HookedCluster::of(3, hook_settings);
    let (master, term) = hooked.cluster.await_settled();
    hooked.await_hook(0, &master, "master", "end");
    (hooked, master, term)
}

/// F123
#[test]
fn a_daemon_that_gets_sigterm_waits_for_a_backup_hook_that_outlasts_the_stop_time() {
    let (mut hooked, master, term) = with_master("");
    // In the mode `slower`, the `backup` hook takes 5 s, whereas the cluster's timing allows only 4
    // s for a stop.
    hooked.set_hook_mode(&master, "backup", "slower");
    let seen = hooked.hook_log().len();

    assert_eq!(hooked.cluster.node(&master).end(Signal::TERM), 0);

    let successor_began = hooked.await_successor(seen, &master);
    let cleaned_up = hooked.await_hook(seen, &master, "backup", "end");
    assert!(cleaned_up < successor_began);
    assert_eq!(hooked.hook_log()[cleaned_up].term, term);
}

/// F124, R224
#[test]
fn a_transfer_whose_backup_hook_fails_is_cancelled_unless_it_is_forced() {
    let (mut hooked, master, term) = with_master("  retries: 1");
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    hooked.set_hook_mode(&master, "backup", "fails");
    let seen = hooked.hook_log().len();

    let refused = eventually("the transfer is cancelled", || {
        let answer = hooked.cluster.node(other).ask(&["transfer", other]);
        answer.stderr.contains("called off").then_some(answer)
    });
    assert!(refused.stderr.contains("--force"), "{}", refused.stderr);

    // The old master runs its `master` hook again, in a new term. No other node runs a hook.
    let master_again = hooked.await_hook(seen, &master, "master", "end");
    let deeds = hooked.hook_log();
    assert!(deeds[master_again].term > term);
    assert!(deeds[seen..].iter().all(|deed| deed.node == master), "{deeds:?}");

    // With `--force`, the transfer goes ahead even though the `backup` hook fails. The old master
    // retries that hook afterwards.
    hooked.give_up_mastership(&master, &["transfer", other, "--force"]);
    let successor_began = hooked.await_hook(master_again, other, "master", "begin");
    let backup_retried = hooked.await_hook(successor_began, &master, "backup", "begin");
    assert_eq!(
        hooked.hook_log()[backup_retried].term,
        deeds[master_again].term,
        "`backup` must get the old term"
    );
}

/// F124, R309
#[test]
fn a_stopping_daemon_whose_backup_fails_exits_with_75_and_is_awaited_until_it_is_confirmed() {
    let (mut hooked, master, _) = with_master("  retries: 0");
    hooked.set_hook_mode(&master, "backup", "fails");
    let seen = hooked.hook_log().len();

    assert_eq!(hooked.cluster.node(&master).end(Signal::TERM), 75);

    let others: Vec<_> = hooked.cluster.nodes.iter().filter(|node| node.name != master).collect();
    for node in &others {
        eventually("the node raises the alarm", || {
            node.ask(&["events", "--json"]).stdout.contains("alarm-not-undone").then_some(())
        });
    }
    eventually("the winner waits for the unreachable node", || {
        others[0].ask(&["status"]).stdout.contains("start quorate on").then_some(())
    });
    assert!(hooked.hook_log()[seen..].iter().all(|deed| deed.what != "master"));

    eventually("the winner accepts a confirmation", || {
        others.iter().any(|node| node.ask(&["fence-confirm", &master]).code == 0).then_some(())
    });
    hooked.await_successor(seen, &master);
}

/// F125: the test simulates a hanging disk with a FIFO. Opening a FIFO for writing blocks while it
/// has no reader.
#[test]
fn a_hanging_write_of_hooks_json_does_not_delay_the_backup_hook() {
    let (mut hooked, master, _) = with_master("");
    let state = hooked.cluster.node(&master).state();
    eventually("hooks.json records the `master` hook", || {
        fs::read_to_string(state.join("hooks.json")).ok()?.contains("\"master\"").then_some(())
    });

    // The daemon writes hooks.json through a temporary file. Create a FIFO under that file's name,
    // so that the next write hangs. Then kill the hook supervisor, which makes the daemon give up
    // mastership.
    mkfifoat(CWD, state.join("hooks.json.unfinished"), Mode::RWXU).unwrap();
    let seen = hooked.hook_log().len();
    kill_process(hooked.hook_supervisor_of(&master), Signal::KILL).unwrap();

    hooked.await_successor(seen, &master);
    hooked.assert_no_overlap();
}

/// R77
#[test]
fn maintenance_with_stop_fails_while_backup_fails() {
    let (mut hooked, master, _) = with_master("  retries: 0");
    let other = if master == "alpha" { "bravo" } else { "alpha" };
    hooked.set_hook_mode(&master, "backup", "fails");

    let stop = ["maintenance", "on", "--stop"];
    let answer = hooked.cluster.node(other).ask(&stop);
    let is_named = answer.stderr.contains(&format!("but {master} may still be running"));
    assert!(answer.code == 75 && is_named, "{answer:?}");

    hooked.set_hook_mode(&master, "backup", "plain");
    eventually("the master has cleaned up", || {
        (hooked.cluster.node(other).ask(&stop).code == 0).then_some(())
    });
}

/// Reads the committed record of former masters from the state file of `node`. Returns `None` if
/// the file cannot be decoded.
fn stored_holders(hooked: &mut HookedCluster, node: &str) -> Option<HolderRecord> {
    let bytes = fs::read(hooked.cluster.node(node).state().join("state")).unwrap();
    // Decoding can fail, because the daemon may overwrite the file while it is being read.
    let (durable, _): (Durable, _) = record::decode_marked(&bytes, &parse_config).ok()?;
    Some(holder_record::read(&durable.committed).unwrap())
}

/// Simulates the loss of a master that has only just started:
///
/// 1. Crashes the master as soon as its `master` hook begins.
/// 2. Restarts the other nodes, so that they forget the master's reports.
/// 3. Asserts that `maintenance on --stop` fails, because the crashed master may still be running
///    its workload.
///
/// Returns the cluster, the name of the crashed master, and the names of the other nodes.
fn after_an_early_loss() -> (HookedCluster, String, Vec<&'static str>) {
    let mut hooked = HookedCluster::of(3, "  retries: 0");
    // Wait for the first `master` hook on any node. The empty name means that no node is excluded.
    let begun = hooked.await_successor(0, "");
    let lost = hooked.hook_log()[begun].node.clone();
    hooked.set_hook_mode(&lost, "backup", "fails");
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != lost);
    let others: Vec<&str> = names.collect();

    hooked.cluster.crash(&lost);
    others.iter().for_each(|node| hooked.cluster.crash(node));
    let seen = hooked.hook_log().len();
    others.iter().for_each(|node| hooked.cluster.node(node).start());

    // Wait for the next master, and then transfer mastership to yet another node. After both
    // changes, the cluster must still remember that the crashed master `lost` has not cleaned up.
    let next = hooked.await_successor(seen, &lost);
    hooked.give_up_mastership(&hooked.hook_log()[next].node, &["transfer"]);

    for node in &others {
        let answer = hooked.cluster.node(node).ask(&STOP_EVERYTHING);
        let is_named = answer.stderr.contains(&format!("but {lost} may still be running"));
        assert!(answer.code == 75 && is_named, "{answer:?}");
    }
    (hooked, lost, others)
}

/// R77
#[test]
fn a_master_lost_right_after_its_election_blocks_a_stop_until_fence_confirm() {
    let (mut hooked, lost, others) = after_an_early_loss();
    // Only the master accepts the confirmation, so try both nodes.
    let confirms = |node: &&str| hooked.cluster.node(node).ask(&["fence-confirm", &lost]).code == 0;
    assert!(others.iter().any(confirms));
    assert_eq!(hooked.cluster.node(others[0]).ask(&STOP_EVERYTHING).code, 0);
}

/// R77
#[test]
fn a_master_lost_right_after_its_election_blocks_a_stop_until_it_has_cleaned_up() {
    let (mut hooked, lost, others) = after_an_early_loss();

    hooked.set_hook_mode(&lost, "backup", "plain");
    hooked.cluster.node(&lost).start();

    let stops =
        |hooked: &mut HookedCluster| hooked.cluster.node(others[0]).ask(&STOP_EVERYTHING).code == 0;
    eventually("the former master has cleaned up", || stops(&mut hooked).then_some(()));
    eventually("the record lists no former master", || {
        stored_holders(&mut hooked, others[0]).filter(|record| record.holders.is_empty())
    });

    // The node `lost` has cleaned up since it was master. So `maintenance on --stop` must succeed
    // even if that node crashes again.
    hooked.cluster.crash(&lost);
    eventually("the stop still succeeds", || stops(&mut hooked).then_some(()));
}

/// R77
#[test]
fn a_master_lost_right_after_its_election_blocks_a_stop_until_it_is_removed() {
    let (mut hooked, lost, others) = after_an_early_loss();
    hooked.cluster.node(others[0]).ask(&["node", "remove", &lost, "--wait", "60s"]).printed();
    assert_eq!(hooked.cluster.node(others[0]).ask(&STOP_EVERYTHING).code, 0);
}

/// R84
#[test]
fn doctor_reports_a_failed_cleanup_across_restarts_until_an_operator_confirms_it() {
    let (mut hooked, former_master, _) = with_master("  retries: 0");
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != former_master);
    let others: Vec<&str> = names.collect();

    hooked.set_hook_mode(&former_master, "backup", "fails");
    let moved = eventually("the forced transfer succeeds", || {
        let answer = hooked.cluster.node(&former_master).ask(&["transfer", others[0], "--force"]);
        (answer.code == 0).then_some(answer)
    });
    assert!(
        moved.stdout.contains(&format!("warning: {former_master} may still be running")),
        "{moved:?}"
    );

    hooked.cluster.crash(&former_master);
    let doctor_reports_it = |hooked: &mut HookedCluster, node: &str| {
        hooked.cluster.node(node).ask(&["doctor", "--json"]).stdout.contains("\"not-undone\"")
    };
    let is_recorded =
        |record: &HolderRecord| record.former().any(|it| it.as_str() == former_master);
    eventually("the former master is recorded on disk", || {
        stored_holders(&mut hooked, others[1]).filter(is_recorded)
    });

    // `doctor` still reports the failed cleanup after both remaining nodes have restarted.
    for node in &others {
        hooked.cluster.crash(node);
    }
    for node in &others {
        hooked.cluster.node(node).start();
    }
    for node in &others {
        eventually("`doctor` reports the failed cleanup", || {
            doctor_reports_it(&mut hooked, node).then_some(())
        });
    }

    eventually("the master accepts the confirmation", || {
        let confirms = |node: &&str| {
            hooked.cluster.node(node).ask(&["fence-confirm", &former_master]).code == 0
        };
        others.iter().any(confirms).then_some(())
    });
    for node in &others {
        eventually("the finding has disappeared", || {
            (!doctor_reports_it(&mut hooked, node)).then_some(())
        });
    }
}

/// R165
#[test]
fn losing_a_master_that_has_hooks_raises_an_alarm_on_every_node_until_it_returns() {
    let (mut hooked, lost, _) = with_master("");

    hooked.cluster.crash(&lost);
    for node in hooked.cluster.nodes.iter().filter(|node| node.name != lost) {
        eventually("the node raises the alarm", || {
            node.ask(&["events", "--json"]).stdout.contains("alarm-not-undone").then_some(())
        });
    }

    hooked.cluster.node(&lost).start();
    hooked.cluster.until("no node reports a pending cleanup", |view| {
        view.values()
            .all(|report| report.as_ref().is_some_and(|report| report.not_undone.is_empty()))
            .then_some(())
    });
}

/// R167
#[test]
fn fence_confirm_lets_a_single_voter_give_up_on_a_failing_backup_hook() {
    let mut hooked = HookedCluster::founded(1, "  retries: 0");
    hooked.set_hook_mode("alpha", "backup", "fails");
    hooked.cluster.start();
    let is_confirmed = || hooked.cluster.nodes[0].ask(&["fence-confirm", "alpha"]).code == 0;

    // Before its first mastership, the node runs its `backup` hook to clean up. That hook fails, so
    // the `master` hook must not run.
    hooked.await_hook(1, "alpha", "backup", "begin");
    assert!(hooked.hook_log().iter().all(|deed| deed.what != "master"));

    eventually("alpha is elected and accepts the confirmation", || is_confirmed().then_some(()));
    hooked.await_hook(0, "alpha", "master", "end");
    // Nothing is left to confirm, so a second confirmation is rejected.
    assert!(!is_confirmed());
}

/// R221
#[test]
fn a_crashed_master_whose_backup_hook_fails_becomes_master_again_after_its_restart() {
    let (mut hooked, master, term) = with_master("  retries: 0");
    let state = hooked.cluster.node(&master).state();
    eventually("hooks.json records the `master` hook", || {
        fs::read_to_string(state.join("hooks.json")).ok()?.contains("\"master\"").then_some(())
    });

    hooked.set_hook_mode(&master, "backup", "fails");
    let seen = hooked.hook_log().len();
    hooked.cluster.crash(&master);
    hooked.cluster.node(&master).start();

    // Wait for the next `master` hook on any node. The empty name means that no node is excluded.
    let next = hooked.await_successor(seen, "");
    let deed = &hooked.hook_log()[next];
    assert!(deed.node == master && deed.term > term, "{:?}", hooked.hook_log());
}
