//! Slow tests of the `fence` hook, which extend `tests/process/daemon/hooks/fence.rs`.
//!
//! The `fence` hook makes sure that an unreachable former master, the "lost" master, is really
//! down. The winner of the next election may act as master only after that. In most of these tests
//! the hook fails, so the winner keeps waiting.
//!
//! All hooks log their start and end to a shared file, and `hook_log()` returns its lines. A test
//! stores the number of lines in `seen` before it acts, and then examines only the later lines.

use rustix::process::Signal;

use crate::support::command::Running;
use crate::support::fencing::{fenced, has_acted, held_after, runs, waiting_after};
use crate::support::hooked_cluster::{HookLogLine, HookedCluster};
use crate::support::polling::eventually;

#[test]
fn a_lost_master_that_returns_as_a_follower_need_not_be_fenced() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.hook_log().len();
    let winner = held_after(&mut hooked, &lost);

    hooked.cluster.node(&lost).start();
    hooked.await_hook(seen, &winner, "master", "begin");

    assert!(
        !hooked.hook_log().iter().skip(seen).any(|deed| deed.what == "fence" && deed.step == "end")
    );
}

/// R95, R222
#[test]
fn neither_a_transfer_nor_a_step_down_confirms_a_fence() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.hook_log().len();
    held_after(&mut hooked, &lost);
    let (first, term) = waiting_after(&hooked, 0, &lost);

    // The former master, `lost`, is unreachable and has not been fenced. A transfer to it fails. A
    // step-down causes a new election, but the winner must wait for the fencing too.
    assert_eq!(hooked.cluster.node(&first).ask(&["transfer", &lost]).code, 1);
    hooked.cluster.node(&first).ask(&["step-down", "--for", "1s"]);
    let (second, second_term) = waiting_after(&hooked, term, &lost);
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.hook_log());

    let runs_before = runs(&hooked);
    eventually("the fence hook has failed and run again", || {
        (runs(&hooked) >= runs_before + 2).then_some(())
    });

    // A transfer to a running node is refused too, and the error message suggests `quorate
    // fence-confirm`.
    let remedy = format!("quorate fence-confirm {lost} on {second}");
    hooked.cluster.node(&second).ask(&["online", &first]);
    for node in [&first, &second] {
        let refusal = hooked.cluster.node(node).ask(&["transfer", &first]);
        assert!(refusal.code == 1 && refusal.stderr.contains(&remedy), "{refusal:?}");
    }

    // Even with `--force`, the `fence` hook must succeed before any node acts as master. The target
    // of the transfer wins the election, but then has to wait for that hook too.
    let waiting = hooked.cluster.node(&second);
    eventually("a forced transfer hands over", || {
        (waiting.ask(&["transfer", &first, "--force"]).code == 0).then_some(())
    });
    waiting_after(&hooked, second_term, &lost);
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.hook_log());
}

/// R77
#[test]
fn without_a_fence_hook_a_lost_master_is_reported_as_not_cleaned_up_but_not_as_unfenced() {
    let (mut hooked, lost) = fenced();
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != lost);
    let others: Vec<&str> = names.collect();

    // Restart the two followers without a `fence` hook.
    for name in &others {
        hooked.cluster.crash(name);
        let node = hooked.cluster.node(name);
        let file = node.home.join("node.yaml");
        let text = std::fs::read_to_string(&file).unwrap();
        let (before_fence, _) = text.split_once("  fence:").unwrap();
        std::fs::write(&file, before_fence).unwrap();
        node.start();
        hooked.cluster.await_settled();
    }

    hooked.cluster.crash(&lost);
    let node = hooked.cluster.node(others[0]);
    let answer = node.ask(&["maintenance", "on", "--stop", "--wait", "60s"]);
    // The command must fail with exit code 75 ("try again"). The crashed master never ran its
    // `backup` hook, so the cluster cannot be sure that the services have stopped.
    assert!(answer.code == 75 && answer.stderr.contains("fence-confirm"), "{answer:?}");

    let findings = node.ask(&["doctor", "--json"]).stdout;
    assert!(findings.contains("\"not-undone\"") && !findings.contains("not-fenced"), "{findings}");
}

/// R77
#[test]
fn maintenance_with_stop_is_complete_only_once_a_lost_master_is_fenced_or_confirmed() {
    let (mut hooked, lost) = fenced();
    held_after(&mut hooked, &lost);
    let (first_winner, term) = waiting_after(&hooked, 0, &lost);

    // Run `maintenance on --stop` in the background. It must not finish as long as the `fence` hook
    // fails.
    let log = tempfile::tempfile().unwrap();
    let line = hooked.cluster.node(&first_winner).line(&["maintenance", "on", "--stop"]);
    let mut stop = Running::start(&[], line, log);
    let (winner, _) = waiting_after(&hooked, term, &lost);
    hooked.await_hook(hooked.hook_log().len(), &winner, "fence", "begin");
    assert!(!stop.has_ended());

    hooked.cluster.node(&winner).ask(&["fence-confirm", &lost]).printed();
    assert_eq!(stop.wait(), 0);

    // After the maintenance, a node other than the unreachable former master `lost` takes over.
    let seen = hooked.hook_log().len();
    assert_eq!(hooked.cluster.node(&first_winner).ask(&["maintenance", "off"]).code, 0);
    hooked.await_successor(seen, &lost);
}

/// Starts all nodes except `last`, which was master before the cluster stopped. Asserts that one of
/// the started nodes becomes master without running the `fence` hook.
fn start_without(hooked: &mut HookedCluster, last: &str) {
    let seen = hooked.hook_log().len();
    let before = runs(hooked);
    let others = hooked.cluster.nodes.iter_mut().filter(|node| node.name != last);
    others.for_each(|node| node.start());
    hooked.await_successor(seen, last);
    assert_eq!(runs(hooked), before, "{:?}", hooked.hook_log());
}

/// R168, R169
#[test]
fn a_master_whose_followers_were_stopped_first_finishes_a_slow_stop_and_is_not_fenced() {
    let (mut hooked, master) = fenced();
    hooked.set_hook_mode(&master, "backup", "slower");
    let seen = hooked.hook_log().len();

    // Stop the followers before the master. The master is about to lose its quorum, and therefore
    // runs its slow `backup` hook. The followers must delay their exit until that hook has
    // finished.
    for node in hooked.cluster.nodes.iter_mut().filter(|node| node.name != master) {
        assert_eq!(node.end(Signal::TERM), 0);
    }
    let is_backup_end =
        |it: &HookLogLine| it.node == master && it.what == "backup" && it.step == "end";
    assert!(hooked.hook_log()[seen..].iter().any(is_backup_end), "{:?}", hooked.hook_log());

    assert_eq!(hooked.cluster.node(&master).end(Signal::TERM), 0);
    start_without(&mut hooked, &master);
}

/// R168, R169
#[test]
fn a_master_that_was_stopped_together_with_all_others_is_not_fenced() {
    let (mut hooked, master) = fenced();
    std::thread::scope(|scope| {
        for node in &mut hooked.cluster.nodes {
            scope.spawn(|| assert_eq!(node.end(Signal::TERM), 0));
        }
    });
    start_without(&mut hooked, &master);
}
