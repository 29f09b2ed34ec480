//! Tests of the `fence` hook with real daemons. After a master is lost, the winner of the election
//! must not act as master until its `fence` hook has succeeded.
//!
//! The hooks log their start and end to a shared file. The tests use these methods of
//! `HookedCluster`:
//!
//! - `hook_log` returns the lines of that file.
//! - `await_hook` skips a given number of lines, waits for a matching line, and returns its index.
//! - `set_hook_mode` sets how a hook behaves on one node.
//! - `saved_file` returns the input that a hook has received.

use crate::support::cluster::Cluster;
use crate::support::fencing::{fenced, has_acted, held_after, runs, waiting_after};
use crate::support::hooked_cluster::HookLogLine;
use crate::support::polling::eventually;

/// R66
#[test]
fn the_winner_does_not_act_until_it_has_fenced_the_lost_master() {
    let (mut hooked, first) = fenced();

    // A planned transfer needs no fencing.
    let before = runs(&hooked);
    hooked.give_up_mastership(&first, &["transfer"]);
    let (second, _) = hooked.cluster.await_settled();
    hooked.await_hook(0, &second, "master", "end");
    assert_eq!(runs(&hooked), before, "{first} handed over voluntarily and needs no fencing");

    // The master crashes, and the `fence` hook of the election's winner fails. The winner keeps
    // retrying the hook, and does not act as master.
    let seen = hooked.hook_log().len();
    let winner = held_after(&mut hooked, &second);
    eventually("the hook receives the name of the lost master", || {
        let environment = hooked.saved_file(&winner, "fence", "env");
        environment.contains(&format!("QUORATE_PREV_MASTER={second}\n")).then_some(())
    });
    assert_eq!(hooked.cluster.node(&winner).ask(&["is-master"]).code, 1);

    let first_run = hooked.await_hook(seen, &winner, "fence", "begin");
    let second_run = hooked.await_hook(first_run + 1, &winner, "fence", "begin");
    let acted = hooked.hook_log().iter().skip(seen).any(|deed| deed.what == "master");
    assert!(!acted, "the winner acted before fencing: {:?}", hooked.hook_log());
    let events = hooked.cluster.node(&winner).ask(&["events"]).printed();
    assert!(events.contains("hook-gave-up"), "{events}");

    // Let the `fence` hook succeed. The election's winner then starts its `master` hook, but only
    // after the `fence` hook has ended.
    hooked.set_hook_mode(&winner, "fence", "plain");
    let fence_end = hooked.await_hook(second_run, &winner, "fence", "end");
    let master_begin = hooked.await_hook(seen, &winner, "master", "begin");
    assert!(fence_end < master_begin, "{:?}", hooked.hook_log());
}

/// R95
#[test]
fn a_pending_fence_survives_restarts_and_failovers_until_an_operator_confirms_it() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.hook_log().len();
    // `held_after` crashes the master, and makes the `fence` hook of the election's winner fail.
    held_after(&mut hooked, &lost);
    let (mut winner_name, mut term) = waiting_after(&hooked, 0, &lost);

    let follower = ["alpha", "bravo", "charlie"]
        .into_iter()
        .find(|name| *name != lost && *name != winner_name);
    let follower = hooked.cluster.node(follower.unwrap());
    eventually("doctor on a follower reports the pending fence", || {
        follower.ask(&["doctor", "--json"]).stdout.contains("not-fenced").then_some(())
    });

    let hint = format!("run it on {winner_name}");
    eventually("the follower rejects fence-confirm and names the winner", || {
        let refusal = follower.ask(&["fence-confirm", &lost]);
        assert_eq!(refusal.code, 1);
        refusal.stderr.contains(&hint).then_some(())
    });
    // `fence-confirm` must fail if it names the election's winner, because only the lost master is
    // waiting to be fenced.
    assert_eq!(hooked.cluster.node(&winner_name).ask(&["fence-confirm", &winner_name]).code, 1);

    // Restart the election's winner twice, first after a clean stop and then after a crash.
    // Whichever node wins the following election must still wait for the lost master to be fenced.
    for end in [Cluster::stop, Cluster::crash] {
        end(&mut hooked.cluster, &winner_name);
        hooked.cluster.node(&winner_name).start();
        (winner_name, term) = waiting_after(&hooked, term, &lost);
    }
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.hook_log());

    // `fence-confirm` declares that the lost master is fenced. The command fails until the newly
    // elected node has recorded its term, so retry it. After the first success, that node must
    // become master.
    let winner = hooked.cluster.node(&winner_name);
    eventually("fence-confirm succeeds", || {
        (winner.ask(&["fence-confirm", &lost]).code == 0).then_some(())
    });
    hooked.await_hook(seen, &winner_name, "master", "end");
    let events = hooked.cluster.node(&winner_name).ask(&["events"]).printed();
    assert!(events.contains("fence-waived"), "{events}");
}

/// R95
#[test]
fn a_transfer_is_rejected_during_the_first_run_of_the_fence_hook() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.hook_log().len();
    for node in ["alpha", "bravo", "charlie"] {
        hooked.set_hook_mode(node, "fence", "hangs");
    }

    hooked.cluster.crash(&lost);
    let (first, term) = waiting_after(&hooked, 0, &lost);

    let refusal = hooked.cluster.node(&first).ask(&["transfer"]);
    assert!(refusal.code == 1 && refusal.stderr.contains("fence-confirm"), "{refusal:?}");
    assert_eq!(waiting_after(&hooked, 0, &lost), (first, term));
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.hook_log());
}

/// R95
#[test]
fn a_master_whose_backup_hook_fails_is_fenced_even_after_a_planned_transfer() {
    let (mut hooked, first) = fenced();
    let seen = hooked.hook_log().len();

    hooked.set_hook_mode(&first, "backup", "fails");
    hooked.give_up_mastership(&first, &["transfer"]);
    let master_begin = hooked.await_successor(seen, &first);

    let second = hooked.hook_log()[master_begin].node.clone();
    assert!(
        hooked.await_hook(seen, &second, "fence", "end") < master_begin,
        "{:?}",
        hooked.hook_log()
    );
    let environment = hooked.saved_file(&second, "fence", "env");
    assert!(environment.contains(&format!("QUORATE_PREV_MASTER={first}\n")), "{environment}");

    hooked.cluster.crash(&first);
}

/// Alpha is down while mastership moves from bravo to charlie. Then charlie crashes, and alpha and
/// bravo restart. The winner of the election must fence charlie.
#[test]
fn the_last_master_is_fenced_even_if_the_winner_never_saw_it_as_master() {
    let (mut hooked, first) = fenced();
    if first != "bravo" {
        hooked.give_up_mastership(&first, &["transfer", "bravo"]);
    }
    hooked.cluster.await_settled_on("bravo", &["alpha", "charlie"]);

    hooked.cluster.stop("alpha");
    hooked.give_up_mastership("bravo", &["transfer", "charlie"]);
    hooked.cluster.await_settled_on("charlie", &["bravo"]);

    for node in ["charlie", "bravo"] {
        hooked.cluster.crash(node);
    }
    let seen = hooked.hook_log().len();
    for node in ["alpha", "bravo"] {
        hooked.set_hook_mode(node, "fence", "fails");
        hooked.cluster.node(node).start();
    }

    let next = eventually("a winner runs its fence or master hook", || {
        let deeds = hooked.hook_log();
        // Ignore charlie's lines in the hooks' log, because a hook that charlie started before its
        // crash may still write a line.
        let is_winners_hook = |deed: &&HookLogLine| {
            deed.node != "charlie" && matches!(deed.what.as_str(), "fence" | "master")
        };
        deeds.iter().skip(seen).find(is_winners_hook).cloned()
    });
    assert_eq!(next.what, "fence", "{} acts, and nobody fenced charlie", next.node);
    eventually("the hook receives the name of the lost master", || {
        let environment = hooked.saved_file(&next.node, "fence", "env");
        environment.contains("QUORATE_PREV_MASTER=charlie\n").then_some(())
    });
}
