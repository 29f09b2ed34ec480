//! A master on which the usual program of `quorate run --restart` does not run is reported.

use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

#[test]
fn every_node_reports_a_master_without_the_usual_program_until_that_is_forgotten() {
    let mut stage = RunCluster::of(3);
    stage.cluster.make_master("alpha");
    let _on_alpha_only = stage.start("alpha", &["--restart"], "stubborn");
    stage.acts_after(0);
    eventually("the program is recorded", || {
        let status = stage.cluster.node("charlie").ask(&["status", "--json"]).printed();
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        // The first version is the founding one, the second the master's own.
        (status["committed"]["version"].as_u64() > Some(2)).then_some(())
    });
    eventually("bravo takes over", || {
        (stage.cluster.node("alpha").ask(&["transfer", "bravo"]).code == 0).then_some(())
    });
    let mut is_reported = |node: &str| {
        let doctor = stage.cluster.node(node).ask(&["doctor", "--all"]);
        let status = stage.cluster.node(node).ask(&["status"]);
        let names_it = |text: &String| text.contains("does not run on the master bravo");
        doctor.code == 1 && names_it(&doctor.stdout) && names_it(&status.stdout)
    };
    eventually("a follower reports it", || is_reported("charlie").then_some(()));
    eventually("the master reports it", || is_reported("bravo").then_some(()));

    stage.cluster.node("alpha").ask(&["forget-programs"]).refused(1, &["on the master", "bravo"]);
    stage.cluster.node("bravo").ask(&["forget-programs"]).printed();
    let status = stage.cluster.node("bravo").ask(&["status"]).printed();
    assert!(!status.contains("does not run"), "{status}");
}
