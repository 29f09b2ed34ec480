//! Disks that are lost, damaged, foreign, cloned or rolled back, with real daemons.
//!
//! There are never two masters, the other nodes continue, and doing what the message says repairs
//! the node.

use std::fs;

use crate::support::cloning::{RENEW, copy};
use crate::support::cluster::{Cluster, report, unused_address};
use crate::support::command::Outcome;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::{comes_back, stored, told};

/// The line that an identity-making command printed, and that it said how to go on.
fn line_of(outcome: Outcome) -> String {
    assert!(outcome.stderr.contains("role: observer"), "{}", outcome.stderr);
    outcome.printed()
}

fn renewed(cluster: &mut Cluster, name: &str) -> String {
    let outcome = cluster.node(name).ask(&["init", "--renew"]);
    assert!(outcome.stderr.contains("state.old-1"), "{}", outcome.stderr);
    line_of(outcome)
}

/// Every voter counts: with `name` and one other there is a majority.
fn counts_again(mut cluster: Cluster, name: &str) {
    cluster.settles();
    let other = cluster.nodes.iter().find(|node| node.name != name).unwrap().name.clone();
    let third = cluster.nodes.iter().map(|node| node.name.clone());
    let third = third.into_iter().find(|node| *node != name && *node != other).unwrap();
    cluster.crash(&other);
    cluster.until("the other two have a master", |view| {
        let knows = |node: &str| report(view, node).is_some_and(|one| one.master.is_some());
        let acts = |node: &str| report(view, node).is_some_and(|one| one.role.as_str() == "master");
        (knows(name) && knows(&third) && (acts(name) || acts(&third))).then_some(())
    });
}

/// R52, F63
#[test]
fn a_wiped_disk_comes_back_under_a_new_storage_id_by_what_the_messages_say() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.stop("charlie");
    let state = cluster.node("charlie").state();
    fs::remove_dir_all(&state).unwrap();
    fs::create_dir(&state).unwrap();
    let words = ["keys", "quorate init"];
    let refused = cluster.node("charlie").fail_to_start();
    assert!(words.iter().all(|word| refused.stderr.contains(word)), "{}", refused.stderr);
    let line = line_of(cluster.node("charlie").ask(&["init"]));
    cluster.settles_on("alpha", &["bravo"]);
    comes_back(&mut cluster, "bravo", "charlie", &line);
    counts_again(cluster, "charlie");
}

/// F54, F63
#[test]
fn a_damaged_a_foreign_and_a_neighbours_state_are_named_and_left_out() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let strangers = Cluster::founded(3);
    cluster.stop("charlie");
    let file = cluster.node("charlie").state().join("state");
    let own = fs::read(&file).unwrap();
    let neighbour = cluster.node("bravo").state().join("state");
    copy(&neighbour, &file);
    let refused = cluster.node("charlie").fail_to_start();
    refused.refused(78, &["is that of node bravo of cluster shop", RENEW]);
    copy(&strangers.nodes[2].state().join("state"), &file);
    let refused = cluster.node("charlie").fail_to_start();
    refused.refused(78, &["of charlie in cluster shop", "another key", RENEW]);
    let mut damaged = own;
    damaged[200] ^= 1;
    fs::write(&file, damaged).unwrap();
    cluster.node("charlie").fail_to_start().refused(65, &["votes are lost", "init --renew"]);
    let line = renewed(&mut cluster, "charlie");
    comes_back(&mut cluster, "alpha", "charlie", &line);
    counts_again(cluster, "charlie");
}

/// R55, F65
#[test]
fn of_two_live_instances_neither_counts_until_one_is_gone() {
    let mut cluster = Cluster::of(3);
    let term = cluster.make_master("alpha");
    // A copy from before the last write would be refused as rolled back.
    eventually("charlie has written all of the election", || {
        stored(cluster.node("charlie")).filter(|state| state.committed.position.term.0 == term)
    });
    let home = cluster.place().join("clone");
    copy(&cluster.node("charlie").home.clone(), &home);
    let address = unused_address();
    // Whoever says that a state may move has only this net left.
    let settings = format!("id: charlie\nlisten: \"{address}\"\nmay_move: true\n");
    fs::write(home.join("node.yaml"), settings).unwrap();
    let mut clone = Node::new("charlie", &address, &home, &[]);
    clone.start();
    for name in ["alpha", "bravo"] {
        eventually("both are named, and neither is heard", || {
            let report = told(cluster.node(name))?;
            let charlie = report.peers.iter().find(|peer| peer.id == "charlie")?;
            let is_named = report.identity_problems.iter().any(|doubt| {
                doubt.contains("two processes use the key of charlie") && doubt.contains(" and ")
            });
            (is_named && !charlie.heard).then_some(())
        });
        let events = cluster.node(name).ask(&["events"]).printed();
        assert!(events.contains("two processes use the key of charlie"), "{events}");
    }
    let copies = [told(cluster.node("charlie")).unwrap(), told(&clone).unwrap()];
    for copy in copies {
        assert!(
            copy.identity_problems.iter().any(|doubt| doubt.contains("stop the one")),
            "{:?}",
            copy.identity_problems
        );
    }
    cluster.settles_on("alpha", &["bravo"]);
    // Without bravo there is no majority, though both copies are there.
    cluster.crash("bravo");
    cluster.until("alpha has nobody", |view| {
        let alpha = report(view, "alpha")?;
        (alpha.role.as_str() != "master" && !alpha.quorum.ok).then_some(())
    });
    clone.end(rustix::process::Signal::KILL);
    cluster.until("charlie counts again, alone", |view| {
        let alpha = report(view, "alpha")?;
        (alpha.master.is_some() && alpha.identity_problems.is_empty()).then_some(())
    });
    let events = cluster.node("alpha").ask(&["events"]).printed();
    assert!(events.contains("only one process uses the key of charlie now"), "{events}");
    cluster.until("charlie knows that alpha hears only one", |view| {
        let charlie = report(view, "charlie")?;
        let is_told = |doubt: &String| doubt.starts_with("alpha sees two");
        (!charlie.identity_problems.iter().any(is_told)).then_some(())
    });
}

/// R54, F55, F64
#[test]
fn a_disk_that_was_rolled_back_is_known_even_to_those_who_restarted_meanwhile() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.stop("charlie");
    let file = cluster.node("charlie").state().join("state");
    let snapshot = cluster.place().join("snapshot");
    copy(&file, &snapshot);
    cluster.node("charlie").start();
    cluster.settles_on("alpha", &["bravo", "charlie"]);
    for _ in 0..3 {
        let (master, _) = cluster.settles();
        cluster.node(&master).ask(&["transfer"]).printed();
    }
    cluster.settles();
    cluster.stop("charlie");
    copy(&snapshot, &file);
    // Nobody who saw the rest is the same process any more.
    for name in ["alpha", "bravo"] {
        cluster.stop(name);
        cluster.node(name).start();
        cluster.until("two of them have a master", |view| {
            view.values().flatten().any(|one| one.role.as_str() == "master").then_some(())
        });
    }
    cluster.node("charlie").start();
    let suspended = cluster.until("charlie knows, and is mute", |view| {
        let charlie = report(view, "charlie")?;
        charlie.storage_failed.then(|| charlie.identity_problems.clone())
    });
    assert!(suspended.iter().any(|doubt| doubt.contains("was rolled back")), "{suspended:?}");
    cluster.until("whoever saw it says so", |view| {
        let told = |name| {
            report(view, name).map(|one| one.identity_problems.join(" ")).unwrap_or_default()
        };
        let identity_problems = format!("{} {}", told("alpha"), told("bravo"));
        identity_problems.contains("the disk of charlie was rolled back").then_some(())
    });
    // It is silent at once, and writes that down afterwards.
    eventually("its state says so", || {
        String::from_utf8_lossy(&fs::read(&file).ok()?).contains("was rolled back").then_some(())
    });
    // However often it starts, it does not grow into what was seen.
    cluster.crash("charlie");
    for _ in 0..2 {
        cluster.node("charlie").fail_to_start().refused(78, &["was rolled back", RENEW]);
    }
    cluster.node("charlie").ask(&["confirm-moved"]).refused(78, &["was rolled back"]);
    let line = renewed(&mut cluster, "charlie");
    comes_back(&mut cluster, "alpha", "charlie", &line);
    counts_again(cluster, "charlie");
}
