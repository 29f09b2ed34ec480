//! Slow tests that extend `tests/process/daemon/hooks/fence.rs`.

use rustix::process::Signal;

use crate::support::command::Running;
use crate::support::fencing::{fenced, has_acted, held_after, runs, waiting_after};
use crate::support::hooked_cluster::{Deed, HookedCluster};
use crate::support::polling::eventually;

#[test]
fn a_lost_master_that_comes_back_and_follows_needs_no_fence_any_more() {
    let (mut hooked, first) = fenced();
    let seen = hooked.deeds().len();
    let held = held_after(&mut hooked, &first);
    hooked.cluster.node(&first).start();
    hooked.waits_for(seen, &held, "master", "begin");
    assert!(
        !hooked.deeds().iter().skip(seen).any(|deed| deed.what == "fence" && deed.step == "end")
    );
}

/// R95, R222
#[test]
fn neither_a_transfer_nor_a_step_down_confirms_a_fence() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.deeds().len();
    held_after(&mut hooked, &lost);
    let (first, term) = waiting_after(&hooked, 0, &lost);
    assert_eq!(hooked.cluster.node(&first).ask(&["transfer", &lost]).code, 1);
    hooked.cluster.node(&first).ask(&["step-down", "--for", "1s"]);
    let (second, second_term) = waiting_after(&hooked, term, &lost);
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.deeds());
    let runs_before = runs(&hooked);
    eventually("its hook has failed", || (runs(&hooked) >= runs_before + 2).then_some(()));
    let remedy = format!("quorate fence-confirm {lost} on {second}");
    hooked.cluster.node(&second).ask(&["online", &first]);
    for node in [&first, &second] {
        let refusal = hooked.cluster.node(node).ask(&["transfer", &first]);
        assert!(refusal.code == 1 && refusal.stderr.contains(&remedy), "{refusal:?}");
    }
    let waiting = hooked.cluster.node(&second);
    eventually("a forced transfer hands over", || {
        (waiting.ask(&["transfer", &first, "--force"]).code == 0).then_some(())
    });
    waiting_after(&hooked, second_term, &lost);
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.deeds());
}

/// R77
#[test]
fn without_the_hook_a_master_that_was_recorded_with_it_is_reported_once() {
    let (mut hooked, lost) = fenced();
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != lost);
    let others: Vec<&str> = names.collect();
    for name in &others {
        hooked.cluster.crash(name);
        let node = hooked.cluster.node(name);
        let file = node.home.join("node.yaml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, text.split_once("  fence:").unwrap().0).unwrap();
        node.start();
        hooked.cluster.settles();
    }
    hooked.cluster.crash(&lost);
    let node = hooked.cluster.node(others[0]);
    let answer = node.ask(&["maintenance", "on", "--stop", "--wait", "60s"]);
    assert!(answer.code == 75 && answer.stderr.contains("fence-confirm"), "{answer:?}");
    let findings = node.ask(&["doctor", "--json"]).stdout;
    assert!(findings.contains("\"not-undone\"") && !findings.contains("not-fenced"), "{findings}");
}

/// R77
#[test]
fn maintenance_with_stop_is_complete_only_once_a_lost_master_is_fenced_or_confirmed() {
    let (mut hooked, lost) = fenced();
    held_after(&mut hooked, &lost);
    let (held, term) = waiting_after(&hooked, 0, &lost);
    let log = tempfile::tempfile().unwrap();
    let line = hooked.cluster.node(&held).line(&["maintenance", "on", "--stop"]);
    let mut stop = Running::start(&[], line, log);
    let (winner, _) = waiting_after(&hooked, term, &lost);
    hooked.waits_for(hooked.deeds().len(), &winner, "fence", "begin");
    assert!(!stop.has_ended());
    hooked.cluster.node(&winner).ask(&["fence-confirm", &lost]).printed();
    assert_eq!(stop.wait(), 0);
    let seen = hooked.deeds().len();
    assert_eq!(hooked.cluster.node(&held).ask(&["maintenance", "off"]).code, 0);
    hooked.succeeds(seen, &lost);
}

/// Starts all nodes but `last`, the master before the stop, and checks that they act without it.
fn start_without(hooked: &mut HookedCluster, last: &str) {
    let (seen, before) = (hooked.deeds().len(), runs(hooked));
    let others = hooked.cluster.nodes.iter_mut().filter(|node| node.name != last);
    others.for_each(|node| node.start());
    hooked.succeeds(seen, last);
    assert_eq!(runs(hooked), before, "{:?}", hooked.deeds());
}

/// R168, R169
#[test]
fn a_master_whose_followers_were_stopped_first_finishes_a_slow_stop_and_is_not_fenced() {
    let (mut hooked, master) = fenced();
    hooked.let_it(&master, "backup", "slower");
    let seen = hooked.deeds().len();
    for node in hooked.cluster.nodes.iter_mut().filter(|node| node.name != master) {
        assert_eq!(node.end(Signal::TERM), 0);
    }
    let is_undone = |it: &Deed| it.node == master && it.what == "backup" && it.step == "end";
    assert!(hooked.deeds()[seen..].iter().any(is_undone), "{:?}", hooked.deeds());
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
