//! The `fence` hook with real daemons: nothing acts in the place of a lost master before it has
//! succeeded.

use crate::support::cluster::Cluster;
use crate::support::fencing::{fenced, has_acted, held_after, runs, waiting_after};
use crate::support::hooked_cluster::Deed;
use crate::support::polling::eventually;

/// R66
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

/// R95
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
fn a_transfer_during_the_first_run_of_the_hook_confirms_nothing() {
    let (mut hooked, lost) = fenced();
    let seen = hooked.deeds().len();
    for node in ["alpha", "bravo", "charlie"] {
        hooked.let_it(node, "fence", "hangs");
    }
    hooked.cluster.crash(&lost);
    let (first, term) = waiting_after(&hooked, 0, &lost);
    let refusal = hooked.cluster.node(&first).ask(&["transfer"]);
    assert!(refusal.code == 1 && refusal.stderr.contains("fence-confirm"), "{refusal:?}");
    assert_eq!(waiting_after(&hooked, 0, &lost), (first, term));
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
