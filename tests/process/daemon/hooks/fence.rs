//! The `fence` hook with real daemons: nothing acts in the place of a lost master before it has
//! succeeded.

use std::fs::OpenOptions;
use std::io::Write;

use rustix::process::Signal;

use crate::support::cluster::{Cluster, report};
use crate::support::command::Running;
use crate::support::hooked_cluster::{Deed, HookedCluster};
use crate::support::polling::eventually;

/// Three nodes with all hooks, the `fence` hook included, and who leads them.
fn fenced() -> (HookedCluster, String) {
    let mut hooked = HookedCluster::founded(3, "  retries: 0");
    let script = hooked.cluster.place().join("hook");
    for node in &hooked.cluster.nodes {
        let mut file = OpenOptions::new().append(true).open(node.home.join("node.yaml")).unwrap();
        writeln!(file, "  fence: [{}]", script.display()).unwrap();
    }
    hooked.cluster.start();
    let (master, _) = hooked.cluster.settles();
    hooked.waits_for(0, &master, "master", "end");
    (hooked, master)
}

/// Kills that master, whose successor cannot fence it; gives the node that won and waits.
fn held_after(hooked: &mut HookedCluster, lost: &str) -> String {
    let names = ["alpha", "bravo", "charlie"].into_iter().filter(|name| *name != lost);
    let others: Vec<&str> = names.collect();
    others.iter().for_each(|node| hooked.let_it(node, "fence", "fails"));
    let seen = hooked.deeds().len();
    hooked.cluster.crash(lost);
    let begun = |name: &&&str| {
        hooked.deeds().iter().skip(seen).any(|deed| deed.node == **name && deed.what == "fence")
    };
    let held = eventually("a winner fences", || others.iter().find(begun).copied());
    hooked.cluster.until("it waits", |view| {
        report(view, held).filter(|report| report.role == "winner").map(drop)
    });
    held.to_owned()
}

/// How often the `fence` hook began.
fn runs(hooked: &HookedCluster) -> usize {
    hooked.deeds().iter().filter(|deed| deed.what == "fence" && deed.step == "begin").count()
}

/// R66, G32
#[test]
fn nothing_acts_for_a_lost_master_before_its_fence_hook_succeeded() {
    let (mut hooked, first) = fenced();
    let before = runs(&hooked);
    hooked.gives_up(&first, &["transfer"]);
    let (second, _) = hooked.cluster.settles();
    hooked.waits_for(0, &second, "master", "end");
    assert_eq!(runs(&hooked), before, "{first} gave up by itself");
    let seen = hooked.deeds().len();
    let held = held_after(&mut hooked, &second);
    eventually("it is told whom", || {
        let told = hooked.told(&held, "fence", "env");
        told.contains(&format!("QUORATE_PREV_MASTER={second}\n")).then_some(())
    });
    assert_eq!(hooked.cluster.node(&held).ask(&["is-master"]).code, 1);
    let once = hooked.waits_for(seen, &held, "fence", "begin");
    let again = hooked.waits_for(once + 1, &held, "fence", "begin");
    let acted = hooked.deeds().iter().skip(seen).any(|deed| deed.what == "master");
    assert!(!acted, "it acted without having fenced: {:?}", hooked.deeds());
    let events = hooked.cluster.node(&held).ask(&["events"]).printed();
    assert!(events.contains("hook-gave-up"), "{events}");
    hooked.let_it(&held, "fence", "plain");
    let done = hooked.waits_for(again, &held, "fence", "end");
    let acts = hooked.waits_for(seen, &held, "master", "begin");
    assert!(done < acts, "{:?}", hooked.deeds());
}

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

/// The node that waits for its `fence` hook in a term after `term`, and that term.
fn waiting_after(hooked: &HookedCluster, term: u64, lost: &str) -> (String, u64) {
    hooked.cluster.until("a winner waits for its hook", |view| {
        let mut reports = view.values().flatten();
        let winner = reports.find(|it| it.role == "winner" && it.term > term)?;
        (winner.unfenced == [lost]).then(|| (winner.node.clone(), winner.term))
    })
}

fn has_acted(hooked: &HookedCluster, seen: usize) -> bool {
    hooked.deeds().iter().skip(seen).any(|deed| deed.what == "master")
}

/// R95, G32
#[test]
fn a_fence_outlives_restarts_and_failovers_until_an_operator_confirms_it() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.deeds().len();
    held_after(&mut hooked, &lost);
    let (mut held, mut term) = waiting_after(&hooked, 0, &lost);
    let other = ["alpha", "bravo", "charlie"].into_iter().find(|it| *it != lost && *it != held);
    let other = hooked.cluster.node(other.unwrap());
    eventually("a follower's doctor names it", || {
        other.ask(&["doctor", "--json"]).stdout.contains("not-fenced").then_some(())
    });
    let hint = format!("run it on {held}");
    eventually("a follower refuses, and names the master", || {
        let refusal = other.ask(&["fence-confirm", &lost]);
        assert_eq!(refusal.code, 1);
        refusal.stderr.contains(&hint).then_some(())
    });
    assert_eq!(hooked.cluster.node(&held).ask(&["fence-confirm", &held]).code, 1);
    for end in [Cluster::stop, Cluster::crash] {
        end(&mut hooked.cluster, &held);
        hooked.cluster.node(&held).start();
        (held, term) = waiting_after(&hooked, term, &lost);
    }
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.deeds());
    // The last winner may not have recorded its term yet. The first success has to be final.
    let winner = hooked.cluster.node(&held);
    eventually("it is confirmed", || {
        (winner.ask(&["fence-confirm", &lost]).code == 0).then_some(())
    });
    hooked.waits_for(seen, &held, "master", "end");
    let events = hooked.cluster.node(&held).ask(&["events"]).printed();
    assert!(events.contains("fence-waived"), "{events}");
}

/// R95
#[test]
fn a_transfer_confirms_the_fence_unless_it_is_refused_and_a_step_down_does_not() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.deeds().len();
    held_after(&mut hooked, &lost);
    let (first, term) = waiting_after(&hooked, 0, &lost);
    assert_eq!(hooked.cluster.node(&first).ask(&["transfer", &lost]).code, 1);
    hooked.cluster.node(&first).ask(&["step-down", "--for", "1s"]);
    let (second, _) = waiting_after(&hooked, term, &lost);
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.deeds());
    let runs_before = runs(&hooked);
    eventually("its hook has failed", || (runs(&hooked) >= runs_before + 2).then_some(()));
    let waiting = hooked.cluster.node(&second);
    eventually("it hands over", || (waiting.ask(&["transfer"]).code == 0).then_some(()));
    hooked.succeeds(seen, &second);
}

/// R95
#[test]
fn a_transfer_during_the_first_run_of_the_hook_confirms_nothing() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.deeds().len();
    for node in ["alpha", "bravo", "charlie"] {
        hooked.let_it(node, "fence", "hangs");
    }
    hooked.cluster.crash(&lost);
    let (first, term) = waiting_after(&hooked, 0, &lost);
    hooked.cluster.node(&first).ask(&["transfer"]);
    waiting_after(&hooked, term, &lost);
    assert!(!has_acted(&hooked, seen), "{:?}", hooked.deeds());
}

/// R95
#[test]
fn a_master_whose_backup_hook_fails_is_fenced_although_it_released_and_follows() {
    let (mut hooked, first) = fenced();
    let seen = hooked.deeds().len();
    hooked.let_it(&first, "backup", "fails");
    hooked.gives_up(&first, &["transfer"]);
    let acts = hooked.succeeds(seen, &first);
    let second = hooked.deeds()[acts].node.clone();
    assert!(hooked.waits_for(seen, &second, "fence", "end") < acts, "{:?}", hooked.deeds());
    let told = hooked.told(&second, "fence", "env");
    assert!(told.contains(&format!("QUORATE_PREV_MASTER={first}\n")), "{told}");
    hooked.cluster.crash(&first);
}

/// alpha was down while mastership went from bravo to charlie; then charlie is lost, and bravo
/// restarts along with alpha.
/// G32
#[test]
fn a_master_that_the_winner_never_saw_is_fenced_by_name() {
    let (mut hooked, first) = fenced();
    if first != "bravo" {
        hooked.gives_up(&first, &["transfer", "bravo"]);
    }
    hooked.cluster.settles_on("bravo", &["alpha", "charlie"]);
    hooked.cluster.stop("alpha");
    hooked.gives_up("bravo", &["transfer", "charlie"]);
    hooked.cluster.settles_on("charlie", &["bravo"]);
    for node in ["charlie", "bravo"] {
        hooked.cluster.crash(node);
    }
    let seen = hooked.deeds().len();
    for node in ["alpha", "bravo"] {
        hooked.let_it(node, "fence", "fails");
        hooked.cluster.node(node).start();
    }
    let next = eventually("a winner fences, or acts", || {
        let deeds = hooked.deeds();
        // The hook that charlie started before its crash may write its line late.
        let is_it = |it: &&Deed| it.node != "charlie" && ["fence", "master"].contains(&&*it.what);
        deeds.iter().skip(seen).find(is_it).cloned()
    });
    assert_eq!(next.what, "fence", "{} acts, and nobody fenced charlie", next.node);
    eventually("it is told whom", || {
        let told = hooked.told(&next.node, "fence", "env");
        told.contains("QUORATE_PREV_MASTER=charlie\n").then_some(())
    });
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
