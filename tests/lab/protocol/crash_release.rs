//! Tests that a crashed master can be replaced early once its daemon has restarted (R80).
//!
//! Each voter has promised the master not to vote for another node for some time. Normally no new
//! master is elected until those promises have expired. The restarted daemon can *release* its old
//! term, which ends the promises early. It does so only if the file `processes.json` proves that
//! nothing from that term still runs.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

/// With this timing, the voters wait five minutes before they replace a crashed master. No test
/// waits that long. A new master can therefore appear only if the old one restarts and releases its
/// term early.
const TIMING: &str = "{heartbeat: 1500ms, dead_after: 300s, stop: 100ms, stagger: 20ms}";

/// Starts three nodes and makes alpha the master. `more` is added to alpha's node.yaml, with `HOME`
/// replaced by alpha's directory.
fn led_by_alpha(more: &str) -> RunCluster {
    let mut cluster = ClusterBuilder::of(3).timing(TIMING).found_after(|nodes| {
        nodes[0].more = more.replace("HOME", nodes[0].home.to_str().unwrap());
    });
    cluster.start();
    cluster.await_settled();
    cluster.hand_to("alpha");
    RunCluster::over(cluster)
}

/// Waits until alpha's `processes.json` records its current term and exactly `clients` processes of
/// `quorate run`. Returns that record.
fn await_record(cluster: &Cluster, clients: usize) -> Value {
    let term = cluster.await_settled_on("alpha", &["bravo", "charlie"]);
    eventually("the mastership is recorded", || {
        let bytes = fs::read(cluster.nodes[0].state().join("processes.json")).ok()?;
        let record: Value = serde_json::from_slice(&bytes).unwrap();
        let master = &record["master"];
        let is_current = master["term"] == term && master["clients"].as_array()?.len() == clients;
        is_current.then_some(record)
    })
}

/// Starts alpha's daemon again, and waits until the new process answers.
fn restart(cluster: &mut Cluster) {
    cluster.node("alpha").start();
    let pid = cluster.node("alpha").pid().as_raw_pid().cast_unsigned();
    cluster.until("alpha is back", |view| (report(view, "alpha")?.pid == pid).then_some(()));
}

/// Asserts that alpha has not released its term: after half a second, bravo still reports that it
/// has promised its vote to alpha.
fn assert_still_promised(cluster: &Cluster) {
    cluster.let_run_for("alpha", 500);
    let promised =
        cluster.until("bravo answers", |view| Some(report(view, "bravo")?.promised_to.clone()));
    assert_eq!(promised.as_deref(), Some("alpha"), "{}", cluster.nodes[0].log());
}

/// Waits for a master, and asserts that it is not alpha.
fn assert_replaced(cluster: &Cluster) {
    let (master, _) = cluster.await_settled();
    assert_ne!(master, "alpha");
}

#[test]
fn after_a_crash_a_program_that_ignores_sigterm_moves_before_the_lease_expires() {
    led_by_alpha("").assert_fails_over_after(|cluster, _| {
        await_record(cluster, 1);
        cluster.crash("alpha");
        restart(cluster);
        assert_replaced(cluster);

        let status = cluster.node("bravo").ask(&["status"]).stdout;
        assert!(status.contains("the daemon of alpha crashed"), "{status}");
    });
}

/// R80
#[test]
fn a_client_that_has_not_read_its_grant_delays_the_release() {
    let mut stage = led_by_alpha("");
    stage.cluster.hand_to("bravo");
    let client = stage.start("alpha", &["--restart"], "plain");
    eventually("quorate run waits for mastership", || {
        let log = whole_lines(stage.cluster.place().join("alpha.run")).ok()?;
        log.contains("waiting until").then_some(())
    });

    // Freeze the client, a `quorate run` process, so that it cannot receive the daemon's permission
    // to start the program.
    client.signal(Signal::STOP);
    stage.cluster.hand_to("alpha");

    // The daemon records a client in `processes.json` first, and the client's program later.
    // Simulate a crash between these two writes, by removing the program from the file.
    let mut record = await_record(&stage.cluster, 1);
    record["runs"] = json!([]);
    stage.cluster.crash("alpha");
    fs::write(stage.cluster.nodes[0].state().join("processes.json"), record.to_string()).unwrap();

    restart(&mut stage.cluster);
    assert_still_promised(&stage.cluster);

    client.signal(Signal::CONT);
    assert_replaced(&stage.cluster);
}

/// R80
#[test]
fn the_term_is_not_released_before_the_backup_hook_has_succeeded() {
    let hooks = "hooks:\n  master: [/bin/true]\n  backup: [/bin/sh, -c, '[ ! -e HOME/fails ]']\n";
    let mut cluster = led_by_alpha(hooks).cluster;
    await_record(&cluster, 0);

    // The `backup` hook fails for as long as this file exists.
    let fails = cluster.nodes[0].home.join("fails");
    fs::write(&fails, "").unwrap();
    cluster.crash("alpha");
    restart(&mut cluster);
    assert_still_promised(&cluster);

    fs::remove_file(fails).unwrap();
    assert_replaced(&cluster);
}

/// R80
#[test]
fn a_record_that_is_copied_stale_or_incomplete_releases_nothing() {
    let mut cluster = led_by_alpha("").cluster;
    let record = await_record(&cluster, 0);

    let restart_with = |cluster: &mut Cluster, record: &Value, file_mode| {
        cluster.crash("alpha");
        let file = cluster.nodes[0].state().join("processes.json");
        fs::write(&file, record.to_string()).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(file_mode)).unwrap();
        restart(cluster);
    };

    // Each of the following changes to `processes.json` must prevent the early release of the term.
    // In order, they mean:
    // - the file is from another boot;
    // - it is from another state directory;
    // - it is from another term;
    // - the daemon that wrote it is still alive;
    // - the process of a client is unknown.
    let living = quorate_system::procfs::Process::own().unwrap().id();
    for (key, value) in [
        ("/numbered_by", json!("another-boot pid:[1]")),
        ("/master/directory", json!([1, 2])),
        ("/master/term", json!(0)),
        ("/master/daemon", json!(living)),
        ("/master/clients", json!([null])),
    ] {
        let mut changed = record.clone();
        *changed.pointer_mut(key).unwrap() = value;
        restart_with(&mut cluster, &changed, 0o600);
        assert_still_promised(&cluster);
    }

    // A daemon that cannot update `processes.json` marks the file as outdated by making it
    // read-only. With such a file, the restarted daemon must not release its term early.
    restart_with(&mut cluster, &record, 0o400);
    assert_still_promised(&cluster);

    // With the unchanged `processes.json`, the restarted daemon releases its term, and another node
    // takes over.
    restart_with(&mut cluster, &record, 0o600);
    assert_replaced(&cluster);
}
