//! Tests of starting new clusters of one, three and five nodes, as the README describes.
//!
//! A node is *founded* when `quorate init --from` initializes it from a cluster.yaml. Some tests
//! initialize the nodes from different versions of that file. This must not leave two clusters
//! running.

use std::fs;
use std::path::PathBuf;

use crate::process::cli::node_commands::words_of;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::{SHORT_LEASE, TIMING};
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;

/// The exit code with which `quorate init` refuses to create a cluster.
const CANNOT_CREATE: i32 = 73;

/// F13
#[test]
fn a_cluster_of_one_elects_itself() {
    let cluster = Cluster::of(1);
    let (master, _) = cluster.await_settled();
    assert_eq!(master, "alpha");
}

#[test]
fn a_cluster_of_three_elects_one_master_that_all_nodes_know() {
    let cluster = Cluster::of(3);
    let (master, term) = cluster.await_settled();

    for node in &cluster.nodes {
        assert_eq!(node.ask(&["master"]).printed().trim(), master);
        let json = node.ask(&["status", "--json"]).printed();
        assert!(json.contains("\"schema\":1") || json.contains("\"schema\": 1"), "{json}");
    }
    assert!(term > 0);
}

/// R90: the monitoring state is replicated together with cluster.yaml. When it changes, the hash of
/// the replicated data changes too, although cluster.yaml is still at its first revision. charlie
/// was initialized with the original hash, and first starts after such a change. It must still be
/// accepted.
#[test]
fn a_founding_node_that_starts_after_the_first_incident_is_accepted() {
    let with_check: fn(&str) -> Vec<u8> =
        |text| format!("{text}checks: [{{name: job, beat: 1h}}]\n").into_bytes();
    let mut cluster = ClusterBuilder::of(3).found_from_copies(&[with_check; 3]);
    cluster.start_without(&["charlie"]);

    let alpha = cluster.node("alpha");
    eventually("a beat is committed", || (alpha.ask(&["beat", "job"]).code == 0).then_some(()));

    let charlie = cluster.node("charlie");
    charlie.start();
    eventually("charlie knows the master", || (charlie.ask(&["master"]).code == 0).then_some(()));
}

#[test]
fn a_cluster_of_five_elects_one_master_that_all_nodes_know() {
    let cluster = Cluster::of(5);
    cluster.await_settled();
}

#[test]
fn is_master_exits_with_zero_only_on_the_master() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();

    for node in &cluster.nodes {
        let wanted = if node.name == master { 0 } else { 1 };
        assert_eq!(node.ask(&["is-master"]).code, wanted, "{}", node.name);
        assert_eq!(node.ask(&["has-quorum"]).code, 0, "{}", node.name);
    }

    // The exit code 69 means that the daemon is unreachable.
    cluster.stop("charlie");
    assert_eq!(cluster.node("charlie").ask(&["is-master"]).code, 69);
}

/// F12
#[test]
fn without_a_majority_no_node_is_master() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();

    let others: Vec<_> =
        cluster.nodes.iter().map(|node| node.name.clone()).filter(|name| *name != master).collect();
    others.iter().for_each(|name| cluster.crash(name));
    cluster.until("the last node steps down and reports no quorum", |view| {
        let report = view[&master].as_ref()?;
        (report.role.as_str() != "master" && !report.quorum.ok && report.master.is_none())
            .then_some(())
    });

    // The exit codes mean: no (1), temporary failure (75) and timeout (124).
    let alone = cluster.node(&master);
    assert_eq!(alone.ask(&["is-master"]).code, 1);
    assert_eq!(alone.ask(&["has-quorum"]).code, 1);
    assert_eq!(alone.ask(&["master"]).code, 75);
    assert_eq!(alone.ask(&["wait", "--for", "master", "--timeout", "1s"]).code, 124);
}

#[test]
fn the_election_is_listed_in_the_events_as_a_json_line() {
    let cluster = Cluster::of(1);
    cluster.await_settled();

    let printed = cluster.nodes[0].ask(&["events", "--json"]).printed();
    let elected = printed.lines().find(|line| line.contains("\"elected\""));
    let event: quorate_wire::control::EventReport =
        serde_json::from_str(elected.expect("the events include the election")).unwrap();
    assert_eq!((event.schema, event.node.as_str()), (1, "alpha"));
}

/// Writes two versions of cluster.yaml and returns their paths. The first lists only alpha. The
/// second is the same file with bravo and charlie added.
fn write_both_versions(cluster: &mut Cluster) -> [PathBuf; 2] {
    let one_node_file = cluster.place().join("one.yaml");
    let three_node_file = cluster.place().join("three.yaml");

    // `identify` runs `quorate init`. With `--cluster` it prints a whole cluster.yaml, and
    // otherwise one entry for `nodes`.
    let text = cluster.node("alpha").identify(&["--cluster", "shop"]);

    let mut text = text.replace("nodes:\n", &format!("timing: {}\nnodes:\n", *TIMING));
    fs::write(&one_node_file, &text).unwrap();

    let newcomers = ["bravo", "charlie"];
    newcomers.iter().for_each(|name| text.push_str(&cluster.node(name).identify(&[])));
    fs::write(&three_node_file, &text).unwrap();
    [one_node_file, three_node_file]
}

/// Adds the nodes `names` to alpha's cluster as observers. The nodes get an identity, but no state
/// file.
fn add_observers(cluster: &mut Cluster, names: &[&str]) {
    for name in names {
        let line = words_of(&cluster.node(name).identify(&[]));
        let line = line.iter().map(String::as_str);
        let args: Vec<&str> = ["node", "add", name].into_iter().chain(line).collect();
        cluster.node("alpha").ask(&args).printed();
    }
}

/// Deletes the logs in which the nodes `names` recorded their masterships. This excludes them from
/// the check for overlapping masters at the end of the test.
fn forget_acting(cluster: &mut Cluster, names: &[&str]) {
    let logs = names.iter().map(|name| cluster.node(name).acting_log());
    logs.filter(|log| log.exists()).for_each(|log| fs::remove_file(log).unwrap());
}

/// Alpha already runs as a one-node cluster. The operator then adds two nodes to alpha's original
/// cluster.yaml, and tries to initialize them from that file.
#[test]
fn two_new_nodes_cannot_create_a_second_cluster_next_to_the_running_one() {
    let mut cluster = Cluster::unfounded(3);
    let [one_node_file, three_node_file] = write_both_versions(&mut cluster);
    cluster.node("alpha").found(&one_node_file);
    cluster.start_without(&["bravo", "charlie"]);
    let (master, _) = cluster.await_settled();
    assert_eq!(master, "alpha");

    for name in ["bravo", "charlie"] {
        let node = cluster.node(name);
        let refused = node.ask(&["init", "--from", three_node_file.to_str().unwrap()]);
        refused.refused(
            CANNOT_CREATE,
            &["no cluster was created", "on alpha", "quorate invite", "quorate join"],
        );
        assert!(!node.state().join("state").exists());

        // Joining with an invitation, as the error message advises, succeeds.
        let token = cluster.node("alpha").ask(&["invite"]).printed();
        cluster.node(name).ask(&["join", token.trim()]).printed();
        cluster.node(name).start();
    }

    eventually("all three vote", || {
        let report = try_status(cluster.node("alpha"))?;
        (report.quorum.have == 3).then_some(())
    });
    assert_eq!(cluster.node("alpha").ask(&["is-master"]).code, 0);
}

/// While alpha was stopped, an operator may have added nodes to a copy of alpha's cluster.yaml and
/// initialized them from it. Those nodes would form a second cluster. So after a restart, alpha
/// must give them time to contact it before it becomes master.
#[test]
fn a_cluster_of_one_that_was_never_edited_waits_after_a_clean_restart() {
    let mut cluster = ClusterBuilder::of(1).timing(SHORT_LEASE).start();
    cluster.await_settled();

    cluster.stop("alpha");
    cluster.node("alpha").start();
    let alpha = cluster.node("alpha");
    let report = eventually("alpha leads again", || {
        try_status(alpha).filter(|it| it.role.as_str() == "master")
    });

    assert!(report.uptime_ms >= 3_000, "it led after {} ms", report.uptime_ms);
}

/// An observer must not be able to initialize itself as a voter. Otherwise, observers could elect a
/// second master while the real master, alpha, is unreachable.
#[test]
fn a_node_that_the_cluster_lists_as_an_observer_cannot_be_initialized_as_a_voter() {
    let mut cluster = Cluster::unfounded(3);
    let [one_node_file, three_node_file] = write_both_versions(&mut cluster);
    cluster.node("alpha").found(&one_node_file);
    cluster.start_without(&["bravo", "charlie"]);
    let (master, _) = cluster.await_settled();
    assert_eq!(master, "alpha");

    add_observers(&mut cluster, &["bravo"]);
    let bravo = cluster.node("bravo");
    let refused = bravo.ask(&["init", "--from", three_node_file.to_str().unwrap()]);
    refused.refused(
        CANNOT_CREATE,
        &["no cluster was created", "on alpha", "as an observer", "quorate join"],
    );
    assert!(!bravo.state().join("state").exists());

    let token = cluster.node("alpha").ask(&["invite"]).printed();
    cluster.node("bravo").ask(&["join", token.trim()]).printed();
}

/// Alpha is down while bravo and charlie are initialized, so they cannot detect that it has a
/// different cluster.yaml. Alpha starts only after they have elected a master. It must then stop
/// taking part in elections (*withdraw*), and report the reason.
#[test]
fn a_node_initialized_alone_withdraws_if_the_other_cluster_already_has_a_master() {
    let mut cluster = Cluster::unfounded(3);
    let [one_node_file, three_node_file] = write_both_versions(&mut cluster);
    cluster.node("alpha").found(&one_node_file);
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).found(&three_node_file));
    cluster.start_without(&["alpha"]);
    let (master, _) = cluster.await_settled();

    cluster.node("alpha").start();
    eventually("alpha reports why it has withdrawn", || {
        let report = try_status(cluster.node("alpha"))?;
        report
            .identity_problems
            .iter()
            .any(|problem| problem.contains("this cluster") && problem.contains("file"))
            .then_some(())
    });

    assert_ne!(cluster.node("alpha").ask(&["is-master"]).code, 0);
    assert_eq!(cluster.node(&master).ask(&["is-master"]).code, 0);
    let events = cluster.node("alpha").ask(&["events"]).printed();
    assert!(events.contains("created twice") && !events.contains("elected"), "{events}");

    // After withdrawing, the daemon refuses to start, with the exit code for a configuration error.
    cluster.stop("alpha");
    cluster.node("alpha").fail_to_start().refused(78, &["created twice", "init --renew"]);
}

/// Alpha is master of a one-node cluster. While it is down, bravo and charlie are initialized and
/// form a second cluster. When alpha is back, they must notice alpha's older cluster and stop
/// taking part in elections.
#[test]
fn a_cluster_created_next_to_an_older_one_withdraws_when_they_connect() {
    let mut cluster = Cluster::unfounded(3);
    let [one_node_file, three_node_file] = write_both_versions(&mut cluster);
    cluster.node("alpha").found(&one_node_file);
    cluster.node("alpha").start();
    eventually("alpha leads", || {
        (cluster.node("alpha").ask(&["is-master"]).code == 0).then_some(())
    });

    // Make sure that alpha's cluster prevails when it meets the second cluster. A cluster whose
    // configuration has been edited prevails over one that is still unedited, and creating an
    // invitation is such an edit.
    cluster.node("alpha").ask(&["invite"]).printed();
    cluster.crash("alpha");

    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).found(&three_node_file));
    cluster.start_without(&["alpha"]);
    cluster.await_settled();

    cluster.node("alpha").start();
    for name in ["bravo", "charlie"] {
        eventually(&format!("{name} reports why it has withdrawn"), || {
            let report = try_status(cluster.node(name))?;
            report
                .identity_problems
                .iter()
                .any(|problem| problem.contains("this cluster") && problem.contains("file"))
                .then_some(())
        });
    }
    eventually("alpha leads again", || {
        (cluster.node("alpha").ask(&["is-master"]).code == 0).then_some(())
    });

    // Delete the mastership logs of bravo and charlie. Both clusters started at term 1, so the test
    // harness would report the combined logs as a fault.
    forget_acting(&mut cluster, &["bravo", "charlie"]);
}

/// An operator who initialized alpha alone, but never started it, may initialize it again together
/// with the other nodes.
#[test]
fn all_nodes_can_be_initialized_from_an_extended_file_before_any_daemon_has_run() {
    let mut cluster = Cluster::unfounded(3);
    let [one_node_file, three_node_file] = write_both_versions(&mut cluster);
    cluster.node("alpha").found(&one_node_file);
    ["alpha", "bravo", "charlie"]
        .iter()
        .for_each(|name| cluster.node(name).found(&three_node_file));
    cluster.start();
    cluster.await_settled();
}
