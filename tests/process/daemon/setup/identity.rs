//! Tests of real daemons whose disk is lost, damaged, cloned or rolled back, or belongs to another
//! node.
//!
//! In every case, there are never two masters and the other nodes keep working. Following the
//! advice in the error message repairs the node; `comes_back` performs these steps.
//!
//! A daemon exits with 65 if its state file is damaged, and with 78 if the file is intact but must
//! not be used.

use std::fs;

use crate::support::cloning::{RENEW, copy};
use crate::support::cluster::{Cluster, report, unused_address};
use crate::support::command::Outcome;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::{comes_back, stored, try_status};

/// Returns the node entry for cluster.yaml that `quorate init` printed. Asserts that the command
/// also advised adding the node as an observer.
fn node_entry(outcome: Outcome) -> String {
    assert!(outcome.stderr.contains("role: observer"), "{}", outcome.stderr);
    outcome.printed()
}

/// Runs `quorate init --renew` on the node `name`, and returns its new entry for cluster.yaml.
fn renewed(cluster: &mut Cluster, name: &str) -> String {
    let outcome = cluster.node(name).ask(&["init", "--renew"]);
    assert!(outcome.stderr.contains("state.old-1"), "{}", outcome.stderr);
    node_entry(outcome)
}

/// Asserts that the vote of `name` counts again: after another node has crashed, `name` and the
/// third node still have a master.
fn assert_vote_counts(mut cluster: Cluster, name: &str) {
    cluster.await_settled();
    let other = cluster.nodes.iter().find(|node| node.name != name).unwrap().name.clone();
    let third = cluster
        .nodes
        .iter()
        .find(|node| node.name != name && node.name != other)
        .unwrap()
        .name
        .clone();

    cluster.crash(&other);
    cluster.until("the other two have a master", |view| {
        let knows_master =
            |node: &str| report(view, node).is_some_and(|status| status.master.is_some());
        let is_master =
            |node: &str| report(view, node).is_some_and(|status| status.role.as_str() == "master");
        let both_know_master = knows_master(name) && knows_master(&third);
        let one_is_master = is_master(name) || is_master(&third);
        (both_know_master && one_is_master).then_some(())
    });
}

/// R52, F63
#[test]
fn a_node_with_a_wiped_disk_rejoins_with_a_new_storage_id_as_the_messages_advise() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");

    cluster.stop("charlie");
    let state = cluster.node("charlie").state();
    fs::remove_dir_all(&state).unwrap();
    fs::create_dir(&state).unwrap();

    let expected = ["keys", "quorate init"];
    let refused = cluster.node("charlie").fail_to_start();
    assert!(expected.iter().all(|word| refused.stderr.contains(word)), "{}", refused.stderr);

    let entry = node_entry(cluster.node("charlie").ask(&["init"]));
    cluster.await_settled_on("alpha", &["bravo"]);
    comes_back(&mut cluster, "bravo", "charlie", &entry);
    assert_vote_counts(cluster, "charlie");
}

/// F54, F63
#[test]
fn a_daemon_refuses_to_start_on_a_damaged_state_or_that_of_another_node() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let strangers = Cluster::founded(3);
    cluster.stop("charlie");
    let file = cluster.node("charlie").state().join("state");
    let own = fs::read(&file).unwrap();

    // Case: the state file comes from another node of the same cluster.
    let neighbour = cluster.node("bravo").state().join("state");
    copy(&neighbour, &file);
    let refused = cluster.node("charlie").fail_to_start();
    refused.refused(78, &["is that of node bravo of cluster shop", RENEW]);

    // Case: the state file comes from a node with the same name in another cluster.
    copy(&strangers.nodes[2].state().join("state"), &file);
    let refused = cluster.node("charlie").fail_to_start();
    refused.refused(78, &["of charlie in cluster shop", "another key", RENEW]);

    // Case: the state file is the node's own, but has one bit flipped.
    let mut damaged = own;
    damaged[200] ^= 1;
    fs::write(&file, damaged).unwrap();
    cluster.node("charlie").fail_to_start().refused(65, &["votes are lost", "init --renew"]);

    let entry = renewed(&mut cluster, "charlie");
    comes_back(&mut cluster, "alpha", "charlie", &entry);
    assert_vote_counts(cluster, "charlie");
}

/// R55, F65
#[test]
fn neither_a_node_nor_its_running_clone_counts_until_one_of_them_stops() {
    let mut cluster = Cluster::of(3);
    let term = cluster.make_master("alpha");

    // Wait for charlie's last write before copying its state. An earlier copy would be outdated,
    // and would be rejected as a rollback.
    eventually("charlie has stored the result of the election", || {
        stored(cluster.node("charlie")).filter(|state| state.committed.position.term.0 == term)
    });

    let home = cluster.place().join("clone");
    copy(&cluster.node("charlie").home.clone(), &home);
    let address = unused_address();
    // `may_move: true` disables the check that the state is still on its original machine. Only the
    // peers can then detect the clone.
    let settings = format!("id: charlie\nlisten: \"{address}\"\nmay_move: true\n");
    fs::write(home.join("node.yaml"), settings).unwrap();
    let mut clone = Node::new("charlie", &address, &home, &[]);
    clone.start();

    for name in ["alpha", "bravo"] {
        eventually("the clone is reported and charlie counts as unreachable", || {
            let report = try_status(cluster.node(name))?;
            let charlie = report.peers.iter().find(|peer| peer.id == "charlie")?;
            // The problem's message lists the addresses of both processes, joined by "and".
            let is_reported = report.identity_problems.iter().any(|problem| {
                problem.contains("two processes use the key of charlie")
                    && problem.contains(" and ")
            });
            (is_reported && !charlie.heard).then_some(())
        });
        let events = cluster.node(name).ask(&["events"]).printed();
        assert!(events.contains("two processes use the key of charlie"), "{events}");
    }

    // The original and the clone both advise stopping the copy.
    let copies = [try_status(cluster.node("charlie")).unwrap(), try_status(&clone).unwrap()];
    for copy in copies {
        assert!(
            copy.identity_problems.iter().any(|problem| problem.contains("stop the one")),
            "{:?}",
            copy.identity_problems
        );
    }
    cluster.await_settled_on("alpha", &["bravo"]);

    // The two copies of charlie are both running, but neither counts as a voter. So alpha has no
    // majority once bravo has crashed.
    cluster.crash("bravo");
    cluster.until("alpha has lost the quorum", |view| {
        let alpha = report(view, "alpha")?;
        (alpha.role.as_str() != "master" && !alpha.quorum.ok).then_some(())
    });

    clone.end(rustix::process::Signal::KILL);
    cluster.until("charlie's vote counts again", |view| {
        let alpha = report(view, "alpha")?;
        (alpha.master.is_some() && alpha.identity_problems.is_empty()).then_some(())
    });
    let events = cluster.node("alpha").ask(&["events"]).printed();
    assert!(events.contains("only one process uses the key of charlie now"), "{events}");

    cluster.until("charlie learns that alpha sees only one process", |view| {
        let charlie = report(view, "charlie")?;
        let is_clone_warning = |problem: &String| problem.starts_with("alpha sees two");
        (!charlie.identity_problems.iter().any(is_clone_warning)).then_some(())
    });
}

/// R54, F55, F64
#[test]
fn a_rolled_back_disk_is_detected_even_by_peers_that_have_restarted_since() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.stop("charlie");
    let file = cluster.node("charlie").state().join("state");
    let snapshot = cluster.place().join("snapshot");
    copy(&file, &snapshot);

    // Let charlie's state advance beyond the snapshot, and then restore the snapshot.
    cluster.node("charlie").start();
    cluster.await_settled_on("alpha", &["bravo", "charlie"]);
    for _ in 0..3 {
        let (master, _) = cluster.await_settled();
        cluster.node(&master).ask(&["transfer"]).printed();
    }
    cluster.await_settled();
    cluster.stop("charlie");
    copy(&snapshot, &file);

    // Peers detect a rolled-back disk because the node's write counter has gone down. Restart both
    // peers, to check that they remember charlie's counter on disk and not only in memory.
    for name in ["alpha", "bravo"] {
        cluster.stop(name);
        cluster.node(name).start();
        cluster.until("alpha or bravo is master", |view| {
            view.values().flatten().any(|status| status.role.as_str() == "master").then_some(())
        });
    }

    cluster.node("charlie").start();
    let problems = cluster.until("charlie detects the rollback and stops voting", |view| {
        let charlie = report(view, "charlie")?;
        charlie.storage_failed.then(|| charlie.identity_problems.clone())
    });
    assert!(problems.iter().any(|problem| problem.contains("was rolled back")), "{problems:?}");

    cluster.until("a peer reports the rollback", |view| {
        let problems_of = |name| {
            report(view, name).map(|status| status.identity_problems.join(" ")).unwrap_or_default()
        };
        let identity_problems = format!("{} {}", problems_of("alpha"), problems_of("bravo"));
        identity_problems.contains("the disk of charlie was rolled back").then_some(())
    });

    // Charlie stops voting as soon as it learns of the rollback, but records that in its state file
    // only a little later.
    eventually("the state file records the rollback", || {
        String::from_utf8_lossy(&fs::read(&file).ok()?).contains("was rolled back").then_some(())
    });

    // Charlie must refuse to start, however often it is tried. Each start would raise its write
    // counter. Its peers know of the rollback only because that counter is too low, so enough
    // starts would hide the rollback.
    cluster.crash("charlie");
    for _ in 0..2 {
        cluster.node("charlie").fail_to_start().refused(78, &["was rolled back", RENEW]);
    }
    cluster.node("charlie").ask(&["confirm-moved"]).refused(78, &["was rolled back"]);

    let entry = renewed(&mut cluster, "charlie");
    comes_back(&mut cluster, "alpha", "charlie", &entry);
    assert_vote_counts(cluster, "charlie");
}
