//! Clusters of one, three and five nodes start, and answer as the README says.

use std::fs;
use std::path::PathBuf;

use crate::process::cli::node_commands::words_of;
use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::polling::eventually;
use crate::support::rejoining::told;

/// F13
#[test]
fn a_cluster_of_one_elects_itself() {
    let cluster = Cluster::of(1);
    assert_eq!(cluster.settles().0, "alpha");
}

#[test]
fn a_cluster_of_three_elects_one_master_that_all_know() {
    let cluster = Cluster::of(3);
    let (master, term) = cluster.settles();
    for node in &cluster.nodes {
        assert_eq!(node.ask(&["master"]).printed().trim(), master);
        let json = node.ask(&["status", "--json"]).printed();
        assert!(json.contains("\"schema\":1") || json.contains("\"schema\": 1"), "{json}");
    }
    assert!(term > 0);
}

/// R90: the incident record changes the document's hash, and leaves it at its first revision.
#[test]
fn a_founder_that_starts_after_the_first_incident_takes_part() {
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
fn a_cluster_of_five_elects_one_master_that_all_know() {
    let cluster = Cluster::of(5);
    cluster.settles();
}

#[test]
fn only_the_master_says_yes_by_its_exit_code() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.settles();
    for node in &cluster.nodes {
        let wanted = if node.name == master { 0 } else { 1 };
        assert_eq!(node.ask(&["is-master"]).code, wanted, "{}", node.name);
        assert_eq!(node.ask(&["has-quorum"]).code, 0, "{}", node.name);
    }
    cluster.stop("charlie");
    assert_eq!(cluster.node("charlie").ask(&["is-master"]).code, 69);
}

/// F12
#[test]
fn without_a_majority_nobody_is_master() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.settles();
    let others: Vec<_> =
        cluster.nodes.iter().map(|n| n.name.clone()).filter(|name| *name != master).collect();
    others.iter().for_each(|name| cluster.crash(name));
    cluster.until("the last node gives up and says so", |view| {
        let report = view[&master].as_ref()?;
        (report.role.as_str() != "master" && !report.quorum.ok && report.master.is_none())
            .then_some(())
    });
    let alone = cluster.node(&master);
    assert_eq!(alone.ask(&["is-master"]).code, 1);
    assert_eq!(alone.ask(&["has-quorum"]).code, 1);
    assert_eq!(alone.ask(&["master"]).code, 75);
    assert_eq!(alone.ask(&["wait", "--for", "master", "--timeout", "1s"]).code, 124);
}

#[test]
fn the_events_tell_the_election_as_json_lines() {
    let cluster = Cluster::of(1);
    cluster.settles();
    let printed = cluster.nodes[0].ask(&["events", "--json"]).printed();
    let elected = printed.lines().find(|line| line.contains("\"elected\""));
    let event: quorate_config::wire::control::EventReport =
        serde_json::from_str(elected.expect("the election is told")).unwrap();
    assert_eq!((event.schema, event.node.as_str()), (1, "alpha"));
}

/// The file that alpha was founded from alone, and the same with the lines of bravo and charlie.
fn grown_file(cluster: &mut Cluster) -> [PathBuf; 2] {
    let [one, three] = ["one.yaml", "three.yaml"].map(|name| cluster.place().join(name));
    let text = cluster.node("alpha").identify(&["--cluster", "shop"]);
    // Long enough for a call to get through on a busy machine before a restarted node acts.
    let timing = "timing: {heartbeat: 500ms, dead_after: 8s, stop: 500ms}\nnodes:\n";
    let mut text = text.replace("nodes:\n", timing);
    fs::write(&one, &text).unwrap();
    let newcomers = ["bravo", "charlie"];
    newcomers.iter().for_each(|name| text.push_str(&cluster.node(name).identify(&[])));
    fs::write(&three, &text).unwrap();
    [one, three]
}

/// alpha lists these nodes, which have no state yet.
fn add_observers(cluster: &mut Cluster, names: &[&str]) {
    for name in names {
        let line = words_of(&cluster.node(name).identify(&[]));
        let line = line.iter().map(String::as_str);
        let words: Vec<&str> = ["node", "add", name].into_iter().chain(line).collect();
        cluster.node("alpha").ask(&words).printed();
    }
}

/// What these nodes did as masters is not compared with the others.
fn forget_acting(cluster: &mut Cluster, names: &[&str]) {
    let logs = names.iter().map(|name| cluster.node(name).acting_log());
    logs.filter(|log| log.exists()).for_each(|log| fs::remove_file(log).unwrap());
}

/// alpha is a cluster of its own already when two more lines are added to the file it came from.
#[test]
fn two_new_nodes_found_no_second_cluster_beside_the_one_that_runs() {
    let mut cluster = Cluster::unfounded(3);
    let [one, three] = grown_file(&mut cluster);
    cluster.node("alpha").found(&one);
    cluster.start_without(&["bravo", "charlie"]);
    assert_eq!(cluster.settles().0, "alpha");
    for name in ["bravo", "charlie"] {
        let node = cluster.node(name);
        let refused = node.ask(&["init", "--from", three.to_str().unwrap()]);
        refused
            .refused(73, &["no cluster was created", "on alpha", "quorate invite", "quorate join"]);
        assert!(!node.state().join("state").exists());
        let token = cluster.node("alpha").ask(&["invite"]).printed();
        cluster.node(name).ask(&["join", token.trim()]).printed();
        cluster.node(name).start();
    }
    eventually("all three vote", || {
        let report = told(cluster.node("alpha"))?;
        (report.quorum.have == 3).then_some(())
    });
    assert_eq!(cluster.node("alpha").ask(&["is-master"]).code, 0);
}

/// However short the stop was, other nodes may have been founded from a longer file during it.
#[test]
fn a_cluster_of_one_that_was_never_edited_waits_after_a_clean_restart() {
    let mut cluster = Cluster::of(1);
    cluster.settles();
    cluster.stop("alpha");
    cluster.node("alpha").start();
    let alpha = cluster.node("alpha");
    let report =
        eventually("alpha leads again", || told(alpha).filter(|it| it.role.as_str() == "master"));
    assert!(report.uptime_ms >= 3_000, "it led after {} ms", report.uptime_ms);
}

/// With others like it, such a node could elect a second master while alpha is not heard.
#[test]
fn a_node_that_the_cluster_lists_as_an_observer_is_not_founded_as_a_voter() {
    let mut cluster = Cluster::unfounded(3);
    let [one, three] = grown_file(&mut cluster);
    cluster.node("alpha").found(&one);
    cluster.start_without(&["bravo", "charlie"]);
    assert_eq!(cluster.settles().0, "alpha");
    add_observers(&mut cluster, &["bravo"]);
    let bravo = cluster.node("bravo");
    let refused = bravo.ask(&["init", "--from", three.to_str().unwrap()]);
    refused.refused(73, &["no cluster was created", "on alpha", "as an observer", "quorate join"]);
    assert!(!bravo.state().join("state").exists());
    let token = cluster.node("alpha").ask(&["invite"]).printed();
    cluster.node("bravo").ask(&["join", token.trim()]).printed();
}

/// Nobody could ask alpha, which was down; it comes up after the others have a master.
#[test]
fn a_node_that_was_founded_alone_stays_silent_beside_a_cluster_that_came_further() {
    let mut cluster = Cluster::unfounded(3);
    let [one, three] = grown_file(&mut cluster);
    cluster.node("alpha").found(&one);
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).found(&three));
    cluster.start_without(&["alpha"]);
    let (master, _) = cluster.settles();
    cluster.node("alpha").start();
    eventually("alpha says why it is silent", || {
        let report = told(cluster.node("alpha"))?;
        report
            .identity_problems
            .iter()
            .any(|doubt| doubt.contains("this cluster") && doubt.contains("file"))
            .then_some(())
    });
    assert_ne!(cluster.node("alpha").ask(&["is-master"]).code, 0);
    assert_eq!(cluster.node(&master).ask(&["is-master"]).code, 0);
    let events = cluster.node("alpha").ask(&["events"]).printed();
    assert!(events.contains("created twice") && !events.contains("elected"), "{events}");
    cluster.stop("alpha");
    cluster.node("alpha").fail_to_start().refused(78, &["created twice", "init --renew"]);
}

/// alpha leads alone, and is cut off while the others are founded and started: they learn of it
/// when their calls get through.
#[test]
fn a_cluster_that_was_founded_beside_an_older_one_ends_when_they_meet() {
    let mut cluster = Cluster::unfounded(3);
    let [one, three] = grown_file(&mut cluster);
    cluster.node("alpha").found(&one);
    cluster.node("alpha").start();
    eventually("alpha leads", || {
        (cluster.node("alpha").ask(&["is-master"]).code == 0).then_some(())
    });
    // Once edited, it is the older one wherever the others have come.
    cluster.node("alpha").ask(&["invite"]).printed();
    cluster.crash("alpha");
    ["bravo", "charlie"].iter().for_each(|name| cluster.node(name).found(&three));
    cluster.start_without(&["alpha"]);
    cluster.settles();
    cluster.node("alpha").start();
    for name in ["bravo", "charlie"] {
        eventually(&format!("{name} says why it is silent"), || {
            let report = told(cluster.node(name))?;
            report
                .identity_problems
                .iter()
                .any(|doubt| doubt.contains("this cluster") && doubt.contains("file"))
                .then_some(())
        });
    }
    eventually("alpha leads again", || {
        (cluster.node("alpha").ask(&["is-master"]).code == 0).then_some(())
    });
    // Two clusters that never met both began with term 1: their logs are no one story.
    forget_acting(&mut cluster, &["bravo", "charlie"]);
}

/// Whoever founded alpha alone and never started it may still found it with the others.
#[test]
fn a_file_that_grew_before_any_daemon_ran_founds_all_nodes_anew() {
    let mut cluster = Cluster::unfounded(3);
    let [one, three] = grown_file(&mut cluster);
    cluster.node("alpha").found(&one);
    ["alpha", "bravo", "charlie"].iter().for_each(|name| cluster.node(name).found(&three));
    cluster.start();
    cluster.settles();
}
