//! Tests that the cluster respects an operator's choice of master.
//!
//! A transfer lasts for the whole failback delay. A step-down survives a restart of every daemon.
//! In maintenance mode, a failing program does not move mastership.

use std::fs::{self, File};
use std::time::Duration;

use quorate_system::clock::Stopwatch;
use rustix::process::Signal;

use crate::support::cluster::{Cluster, acting, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::Running;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

#[test]
fn a_transfer_lasts_for_the_whole_failback_delay_and_announces_the_failback() {
    // The delay is longer than the two leases for which any new master keeps its role.
    let delay_ms = 2 * DEAD_AFTER_MS + 1_000;
    let mut cluster = ClusterBuilder::of(3).failback(&format!("{delay_ms}ms")).start();
    cluster.await_settled_on("alpha", &["bravo", "charlie"]);

    // The failback delay must count from the transfer, not from alpha's start. To test that, first
    // let alpha run for longer than the delay. If the delay counted from the start, alpha would get
    // mastership back early.
    cluster.let_run_for("alpha", delay_ms + 1_000);

    let since_transfer = Stopwatch::start();
    let output = cluster.node("charlie").ask(&["transfer", "bravo"]).printed();
    assert!(output.starts_with("bravo is now master, term "), "{output}");
    assert!(output.contains("; alpha gets it back in "), "{output}");
    assert!(
        output.contains("`quorate standby alpha` or `quorate set election.failback=never`"),
        "{output}"
    );

    cluster.until("every node reports the pending failback", |view| {
        let expects_failback = |name: &str| {
            let failback = report(view, name).and_then(|it| it.ranking.failback.as_ref());
            failback.is_some_and(|failback| failback.to == "alpha")
        };
        ["alpha", "bravo", "charlie"].into_iter().all(expects_failback).then_some(())
    });
    let explanation = cluster.node("charlie").ask(&["explain", "who"]).printed();
    assert!(explanation.contains("alpha gets mastership back "), "{explanation}");

    cluster.await_settled_on("alpha", &["bravo", "charlie"]);
    assert!(
        since_transfer.left_of(Duration::from_millis(delay_ms)).is_zero(),
        "alpha is back early"
    );
}

#[test]
fn a_step_down_survives_restarts_of_all_daemons_until_it_is_revoked() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.node("alpha").ask(&["step-down", "--for", "10m"]).printed();
    // The successor is charlie if alpha has not yet heard that bravo is ready.
    let (successor, _) = cluster.await_settled();
    assert_ne!(successor, "alpha");

    // After its step-down, alpha does not run for election for ten minutes. This closure returns
    // how much of that time is left.
    let hold_off_left_ms = |cluster: &Cluster| {
        cluster.until("alpha reports its remaining hold-off time", |view| {
            report(view, "alpha")?.hold_off_left_ms
        })
    };
    let left_before_ms = hold_off_left_ms(&cluster);
    assert!(left_before_ms <= 600_000);

    for name in ["alpha", "bravo", "charlie"] {
        cluster.stop(name);
    }
    for name in ["alpha", "bravo", "charlie"] {
        cluster.node(name).start();
    }
    let (master, _) = cluster.await_settled();
    assert_ne!(master, "alpha", "alpha must not be elected after its step-down");
    assert!(
        hold_off_left_ms(&cluster) < left_before_ms,
        "the hold-off time must keep counting down"
    );

    let refused = cluster.node("charlie").ask(&["transfer", "alpha"]);
    refused.refused(1, &["nothing was changed", "`quorate online alpha`"]);

    // `quorate online` revokes the step-down. It works from a node that is neither alpha nor the
    // master.
    let other = if master == "bravo" { "charlie" } else { "bravo" };
    cluster.node(other).ask(&["online", "alpha"]).printed();
    cluster.node(other).ask(&["transfer", "alpha"]).printed();
    cluster.await_settled_on("alpha", &["bravo", "charlie"]);
}

#[test]
fn in_maintenance_a_program_that_keeps_failing_is_reported_but_causes_no_handover() {
    let mut fixture = RunCluster::of(3);
    let (master, term) = fixture.cluster.await_settled();
    fixture.cluster.node(&master).ask(&["maintenance", "on"]).printed();

    let (prefix, line) = fixture.line(&master, &["--restart"], &["false"]);
    let path = fixture.cluster.place().join("false.run");
    let client = Running::start(&prefix, line, File::create(&path).unwrap());
    eventually("quorate run logs that the master does not change", || {
        let log = whole_lines(&path).unwrap();
        log.contains("mastership moves only on request").then_some(())
    });

    fixture.cluster.until("the status names the fault, and the same node leads", |view| {
        let acting = acting(view, &master).filter(|acting| acting.term == term)?;
        acting
            .objections
            .iter()
            .any(|objection| objection.starts_with("mastership: "))
            .then_some(())
    });
    let events = fixture.cluster.node(&master).ask(&["events"]).printed();
    assert!(events.contains("alarm-stays-master"), "{events}");
    let doctor = fixture.cluster.node(&master).ask(&["doctor", "--all"]).stdout;
    assert!(doctor.contains("alarm-stays-master"), "{doctor}");

    client.signal(Signal::TERM);
}

#[test]
fn a_single_node_that_stopped_cleanly_need_not_wait_for_an_old_lease() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled_on("alpha", &[]);

    let state = cluster.node("alpha").state().join("state");
    // `promise_high_water_ns` in the state file is how long the node must wait after a restart, so
    // that any lease it granted can expire. Zero means no wait.
    let no_wait = "\"promise_high_water_ns\":0";
    assert!(!fs::read_to_string(&state).unwrap().contains(no_wait));

    cluster.stop("alpha");
    let text = fs::read_to_string(&state).unwrap();
    assert!(text.contains(no_wait), "{text}");

    cluster.node("alpha").start();
    cluster.await_settled_on("alpha", &[]);
}
