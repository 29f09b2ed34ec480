//! `quorate maintenance on --stop`, with real programs.

use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

/// R77
#[test]
fn maintenance_with_stop_succeeds_once_nothing_runs_anywhere_and_any_node_ends_it() {
    let mut stage = RunCluster::of(3);
    let (master, _) = stage.cluster.settles();
    let names: Vec<_> = stage.cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let _runs: Vec<_> =
        names.iter().map(|name| stage.start(name, &["--restart"], "stubborn")).collect();
    let term = stage.acts_after(0);
    let other = names.iter().find(|name| **name != master).unwrap();
    for _ in 0..2 {
        let outcome = stage.cluster.node(other).ask(&["maintenance", "on", "--stop"]);
        assert!(outcome.stderr.contains("everything has stopped"), "{}", outcome.stderr);
        assert_eq!((outcome.code, stage.living().len()), (0, 0));
    }
    for name in &names {
        assert_eq!(stage.cluster.node(name).ask(&["is-master"]).code, 1, "{name}");
    }
    let status = stage.cluster.node(other).ask(&["status"]).printed();
    assert!(status.contains("maintenance: nothing runs as master"), "{status}");
    let doctor = stage.cluster.node(other).ask(&["doctor", "--all"]).stdout;
    assert!(doctor.contains("suspended") && !doctor.contains("no-master"), "{doctor}");
    stage.cluster.crash(&master);
    // Before the loss of the master is noticed, nobody can say what became of an edit.
    eventually("another node ends it", || {
        (stage.cluster.node(other).ask(&["maintenance", "off"]).code == 0).then_some(())
    });
    assert!(stage.acts_after(term) > term);
    stage.never_overlapped();
}
