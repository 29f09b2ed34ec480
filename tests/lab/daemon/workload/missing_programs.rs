//! Tests the warning about a master that does not run a program which earlier masters ran with
//! `quorate run --restart`.

use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

#[test]
fn every_node_reports_a_program_missing_on_the_master_until_forget_programs_is_run() {
    let mut stage = RunCluster::of(3);
    stage.cluster.make_master("alpha");
    // Start a long-running program under `quorate run` on alpha only, and wait until it runs.
    let _on_alpha_only = stage.start("alpha", &["--restart"], "stubborn");
    stage.await_term_after(0);

    eventually("the program is recorded", || {
        let status = stage.cluster.node("charlie").ask(&["status", "--json"]).printed();
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        // Every committed change raises `committed.version`. It is 2 after the first election, so a
        // higher value shows that the master has recorded the program.
        (status["committed"]["version"].as_u64() > Some(2)).then_some(())
    });

    eventually("bravo takes over", || {
        (stage.cluster.node("alpha").ask(&["transfer", "bravo"]).code == 0).then_some(())
    });

    let mut is_reported = |node: &str| {
        let doctor = stage.cluster.node(node).ask(&["doctor", "--all"]);
        let status = stage.cluster.node(node).ask(&["status"]);
        let has_warning = |text: &String| text.contains("does not run on the master bravo");
        doctor.code == 1 && has_warning(&doctor.stdout) && has_warning(&status.stdout)
    };
    eventually("a follower reports the missing program", || is_reported("charlie").then_some(()));
    eventually("the master reports the missing program", || is_reported("bravo").then_some(()));

    stage.cluster.node("alpha").ask(&["forget-programs"]).refused(1, &["on the master", "bravo"]);
    stage.cluster.node("bravo").ask(&["forget-programs"]).printed();
    let status = stage.cluster.node("bravo").ask(&["status"]).printed();
    assert!(!status.contains("does not run"), "{status}");
}
