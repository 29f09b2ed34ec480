//! Mastership that an operator moved stays where it is: for the whole failback delay, through
//! faults during `maintenance`, and after a step-down through restarts of every daemon.

use std::fs::{self, File};
use std::time::Duration;

use quorate_system::clock::Stopwatch;
use rustix::process::Signal;

use crate::support::cluster::{Cluster, acting, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::Running;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

#[test]
fn a_transfer_stays_for_a_whole_failback_delay_and_says_when_it_ends() {
    let mut cluster = ClusterBuilder::of(3).failback("5s").start();
    cluster.settles_on("alpha", &["bravo", "charlie"]);
    // Long enough for alpha to be preferred at once, if only its own time counted.
    cluster.outlives("alpha", 6_000);
    let asked = Stopwatch::start();
    let said = cluster.node("charlie").ask(&["transfer", "bravo"]).printed();
    assert!(said.starts_with("bravo is now master, term "), "{said}");
    assert!(said.contains("; alpha gets it back in "), "{said}");
    assert!(
        said.contains("`quorate standby alpha` or `quorate set election.failback=never`"),
        "{said}"
    );
    cluster.until("every node tells of the failback", |view| {
        let next = |name| report(view, name)?.ranking.failback.clone();
        let all = ["alpha", "bravo", "charlie"].map(next);
        all.iter().all(|next| next.as_ref().is_some_and(|next| next.to == "alpha")).then_some(())
    });
    let who = cluster.node("charlie").ask(&["explain", "who"]).printed();
    assert!(who.contains("alpha gets mastership back "), "{who}");
    cluster.settles_on("alpha", &["bravo", "charlie"]);
    assert!(asked.left_of(Duration::from_secs(5)).is_zero(), "alpha is back early");
}

#[test]
fn a_step_down_outlives_restarts_of_all_daemons_until_it_is_taken_back() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.node("alpha").ask(&["step-down", "--for", "10m"]).printed();
    cluster.settles_on("bravo", &["alpha", "charlie"]);
    let left = |cluster: &Cluster| {
        cluster.until("alpha holds off", |view| report(view, "alpha")?.hold_off_left_ms)
    };
    let first = left(&cluster);
    assert!(first <= 600_000);
    for name in ["alpha", "bravo", "charlie"] {
        cluster.stop(name);
    }
    for name in ["alpha", "bravo", "charlie"] {
        cluster.node(name).start();
    }
    let master = cluster.settles().0;
    assert_ne!(master, "alpha", "it leaves the field to others");
    assert!(left(&cluster) < first, "the time goes on");
    let refused = cluster.node("charlie").ask(&["transfer", "alpha"]);
    refused.refused(1, &["nothing was changed", "`quorate online alpha`"]);
    let other = if master == "bravo" { "charlie" } else { "bravo" };
    cluster.node(other).ask(&["online", "alpha"]).printed();
    cluster.node(other).ask(&["transfer", "alpha"]).printed();
    cluster.settles_on("alpha", &["bravo", "charlie"]);
}

#[test]
fn in_maintenance_a_program_that_keeps_failing_moves_nothing_and_is_told_of() {
    let mut stage = RunCluster::of(3);
    let (master, term) = stage.cluster.settles();
    stage.cluster.node(&master).ask(&["maintenance", "on"]).printed();
    let (prefix, line) = stage.line(&master, &["--restart"], &["false"]);
    let path = stage.cluster.place().join("false.run");
    let front = Running::start(&prefix, line, File::create(&path).unwrap());
    eventually("the front says that mastership stays", || {
        let said = whole_lines(&path).unwrap();
        said.contains("mastership moves only on request").then_some(())
    });
    stage.cluster.until("the status names the fault, and the same node leads", |view| {
        let acting = acting(view, &master).filter(|acting| acting.term == term)?;
        acting.objections.iter().any(|one| one.starts_with("mastership: ")).then_some(())
    });
    let events = stage.cluster.node(&master).ask(&["events"]).printed();
    assert!(events.contains("alarm-stays-master"), "{events}");
    let doctor = stage.cluster.node(&master).ask(&["doctor", "--all"]).stdout;
    assert!(doctor.contains("alarm-stays-master"), "{doctor}");
    front.signal(Signal::TERM);
}

#[test]
fn an_only_node_that_was_stopped_owes_nobody_a_quiet_period() {
    let mut cluster = Cluster::of(1);
    cluster.settles_on("alpha", &[]);
    let state = cluster.node("alpha").state().join("state");
    let nothing = "\"promise_high_water_ns\":0";
    assert!(!fs::read_to_string(&state).unwrap().contains(nothing));
    cluster.stop("alpha");
    let text = fs::read_to_string(&state).unwrap();
    assert!(text.contains(nothing), "{text}");
    cluster.node("alpha").start();
    cluster.settles_on("alpha", &[]);
}
