//! Tests of `quorate history` after restarts and crashes. The history records which node was
//! master, when and for how long, and why each mastership ended.
//!
//! The history is a sequence of `ReignReport`s. Each describes one period: a mastership, a gap
//! without a master, or a time that the node did not observe. `exact` is false if the node did not
//! observe both the start and the end of the period.

use quorate_wire::control::{EventReport, ReignReport, StatusReport};
use serde::de::DeserializeOwned;

use crate::support::cluster::Cluster;
use crate::support::fault_injection::FaultyCluster;
use crate::support::node::Node;

/// Runs `history --json` with `arguments` on `node`, and parses each line of the output.
fn history<T: DeserializeOwned>(node: &Node, arguments: &[&str]) -> Vec<T> {
    let printed = node.ask(&[&["history", "--json"], arguments].concat()).printed();
    printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the master's name and the term of each mastership in the history of `node`.
fn masters(node: &Node) -> Vec<(String, u64)> {
    let reigns: Vec<ReignReport> = history(node, &[]);
    reigns.into_iter().filter_map(|reign| Some((reign.master?, reign.term?))).collect()
}

#[test]
fn a_history_survives_kills_and_restarts_and_shows_who_was_master_for_how_long() {
    let mut cluster = Cluster::of(3);
    let (first, term) = cluster.await_settled();
    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let bystander = names.iter().find(|name| **name != first).unwrap().clone();

    cluster.crash(&first);
    let (second, later) = cluster.until("another node acts", |view| {
        let acting = view.values().flatten().find(|report| report.role.as_str() == "master")?;
        (acting.node != first).then(|| (acting.node.clone(), acting.term))
    });
    cluster.node(&first).start();
    assert_eq!(cluster.await_settled(), (second.clone(), later));

    // A node that kept running has recorded both masterships.
    let expected = [(first.clone(), term), (second, later)];
    assert_eq!(masters(cluster.node(&bystander)), expected, "the history must list both masters");
    let before: Vec<ReignReport> = history(cluster.node(&bystander), &[]);
    let reign = before.iter().find(|reign| reign.master.as_deref() == Some(&first)).unwrap();

    // Each voter has promised the master not to vote for another node for some time. After the
    // master's crash, no election can succeed until these promises expire. The history must show
    // that wait as a period without a master.
    let gap = before.iter().find(|gap| gap.began == "promise-expired").unwrap();
    let status = cluster.node(&bystander).ask(&["status", "--json"]).printed();
    let status: StatusReport = serde_json::from_str(&status).unwrap();
    assert!(gap.lasted_ms >= status.dead_after_ms / 2 && !gap.exact, "{before:?}");
    assert_eq!(reign.ended.as_deref(), Some("promise-expired"));

    // In the killed master's own history, the time from the crash to the restart is `not-watched`.
    // It does not count as mastership.
    let own: Vec<ReignReport> = history(cluster.node(&first), &[]);
    let after_crash =
        own.iter().skip_while(|it| it.master.as_deref() != Some(&first)).nth(1).unwrap();
    assert!(after_crash.kind == "not-watched" && !after_crash.exact, "{own:?}");
    assert!(after_crash.lasted_ms >= status.dead_after_ms / 2, "{own:?}");

    // The `daemon-started` event of the restart records when the crashed daemon last wrote its
    // state file.
    let events: Vec<EventReport> = history(cluster.node(&first), &["--all", "-n", "1000"]);
    let restart = events.iter().rfind(|event| event.code == "daemon-started").unwrap();
    assert!(restart.previous_write.is_some(), "{restart:?}");

    cluster.crash(&bystander);
    // Without a running daemon, the command reads the history file.
    let offline = cluster.node(&bystander).ask(&["history"]);
    assert!(offline.stderr.contains("history.log"), "{}", offline.stderr);
    assert!(offline.printed().contains("it stopped responding"));

    // The history survives the crash.
    cluster.node(&bystander).start();
    let (last, last_term) = cluster.await_settled();
    let recorded = masters(cluster.node(&bystander));
    assert_eq!(recorded[..1], expected[..1], "{recorded:?}");
    assert_eq!(recorded.last(), Some(&(last, last_term)));
    let events: Vec<EventReport> = history(cluster.node(&bystander), &["--all", "-n", "1000"]);
    let starts = events.iter().filter(|event| event.code == "daemon-started").count();
    assert_eq!(starts, 2);
}

#[test]
fn a_clean_shutdown_is_recorded_in_the_history() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    cluster.stop("alpha");

    let events: Vec<EventReport> = history(cluster.node("alpha"), &["--all"]);
    let codes: Vec<_> = events.iter().map(|event| event.code.as_str()).collect();
    assert_eq!(codes.first(), Some(&"daemon-started"), "{codes:?}");
    assert_eq!(codes.last(), Some(&"daemon-stopped"), "{codes:?}");
    assert!(codes.contains(&"elected") && codes.contains(&"demoted"), "{codes:?}");
}

/// R37
#[test]
fn every_node_says_that_a_transfer_has_moved_mastership() {
    let mut cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    cluster.node(&master).ask(&["transfer"]).printed();
    cluster.await_settled();

    for node in &cluster.nodes {
        let periods: Vec<ReignReport> = history(node, &[]);
        let causes = periods.iter().filter_map(|period| period.cause.as_ref());
        assert!(
            causes.map(|cause| &cause.code).any(|code| code == "ended-transfer"),
            "{periods:?}"
        );
        assert!(node.ask(&["history"]).printed().contains(" transfer\n"));
    }
}

/// F58
#[test]
fn a_history_file_that_blocks_or_fails_does_not_delay_a_handover() {
    let Some((faulty, master, term)) = FaultyCluster::settled(3) else { return };
    let state = faulty.cluster.nodes.iter().find(|node| node.name == master).unwrap().state();
    let history_faults = |lines: &str| format!("under {}/history.log\n{lines}", state.display());

    // Block every write to history.log. `1+` means the first write and all later ones, and `stall
    // 600000` delays each by ten minutes.
    faulty.order(&master, &history_faults("disk write 1+ stall 600000"));
    let other = faulty.others(&master).remove(0);
    let ask = |words: &[&str]| {
        let node = faulty.cluster.nodes.iter().find(|node| node.name == master).unwrap();
        node.ask(words)
    };

    ask(&["transfer", &other]).printed();
    faulty.cluster.until("a write to the history blocks", |_| {
        faulty.faults(&master).has_logged("hit write stall").then_some(())
    });
    let (new_master, later) = faulty.cluster.await_settled();
    assert!(new_master == other && later > term, "{new_master} {later}");
    assert!(ask(&["history"]).printed().contains(&master), "the earlier entries are missing");

    // Make every write (`1+`) fail with errno 28, which is ENOSPC.
    faulty.order(&master, &history_faults("disk write 1+ fail 28"));
    faulty.cluster.until("a write to the history fails", |_| {
        faulty.faults(&master).has_logged("hit write fail").then_some(())
    });

    // Once the disk works again, the history records that events were lost.
    faulty.order(&master, "");
    faulty.cluster.until("the history records the lost events", |_| {
        let printed = ask(&["history", "--all", "--json"]).stdout;
        let mut events =
            printed.lines().map(|line| serde_json::from_str::<EventReport>(line).unwrap());
        events.find(|event| event.code == "events-lost" && event.lost > 0)
    });
    let log = faulty.log(&master);
    assert!(log.contains("cannot write history.log"), "{log}");
}
