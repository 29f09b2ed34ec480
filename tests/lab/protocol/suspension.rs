//! Tests of `quorate maintenance on --stop` with real programs.

use crate::support::polling::eventually;
use crate::support::run_cluster::{RunCluster, SHORT_GRACE};

/// R77
#[test]
fn maintenance_with_stop_succeeds_once_all_programs_are_dead_and_any_node_can_end_it() {
    let mut stage = RunCluster::of(3);
    let (master, _) = stage.cluster.await_settled();
    let names: Vec<_> = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let _runs: Vec<_> = names
        .iter()
        .map(|name| stage.start(name, &["--restart", SHORT_GRACE], "stubborn"))
        .collect();
    let term = stage.await_term_after(0);
    let other = names.iter().find(|name| **name != master).unwrap();

    // The second round shows that the command can be repeated.
    for _ in 0..2 {
        let outcome = stage.cluster.node(other).ask(&["maintenance", "on", "--stop"]);
        assert!(outcome.stderr.contains("everything has stopped"), "{}", outcome.stderr);
        assert_eq!((outcome.code, stage.running_pids().len()), (0, 0));
    }

    for name in &names {
        assert_eq!(stage.cluster.node(name).ask(&["is-master"]).code, 1, "{name}");
    }
    let status = stage.cluster.node(other).ask(&["status"]).printed();
    assert!(status.contains("maintenance: nothing runs as master"), "{status}");
    let doctor = stage.cluster.node(other).ask(&["doctor", "--all"]).stdout;
    assert!(doctor.contains("suspended") && !doctor.contains("no-master"), "{doctor}");

    stage.cluster.crash(&master);
    // The command is retried: until the other nodes notice the loss of the master, the outcome of
    // an edit is unknown.
    eventually("another node ends the maintenance", || {
        (stage.cluster.node(other).ask(&["maintenance", "off"]).code == 0).then_some(())
    });

    assert!(stage.await_term_after(term) > term);
    stage.assert_no_overlap();
}
