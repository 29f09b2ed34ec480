//! The next daemon of a crashed master releases its term, but only on complete evidence (R80).

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::cluster::{Cluster, report};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::growing_file::whole_lines;
use crate::support::polling::eventually;
use crate::support::run_cluster::RunCluster;

/// No test waits until such a promise has expired.
const TIMING: &str = "{heartbeat: 1500ms, dead_after: 300s, stop: 100ms, stagger: 20ms}";

/// alpha leads, with these further lines in its node.yaml; HOME stands for its directory.
fn led_by_alpha(more: &str) -> RunCluster {
    let mut cluster = ClusterBuilder::of(3).timing(TIMING).found_after(|nodes| {
        nodes[0].more = more.replace("HOME", nodes[0].home.to_str().unwrap());
    });
    cluster.start();
    cluster.settles();
    cluster.hand_to("alpha");
    RunCluster::over(cluster)
}

/// Waits until alpha has recorded its mastership with that many clients.
fn recorded(cluster: &Cluster, clients: usize) -> Value {
    let term = cluster.settles_on("alpha", &["bravo", "charlie"]);
    eventually("the mastership is recorded", || {
        let bytes = fs::read(cluster.nodes[0].state().join("processes.json")).ok()?;
        let record: Value = serde_json::from_slice(&bytes).unwrap();
        let master = &record["master"];
        (master["term"] == term && master["clients"].as_array()?.len() == clients).then_some(record)
    })
}

fn restart(cluster: &mut Cluster) {
    cluster.node("alpha").start();
    let pid = cluster.node("alpha").pid().as_raw_pid().cast_unsigned();
    cluster
        .until("alpha is back", |view| report(view, "alpha").filter(|it| it.pid == pid).map(drop));
}

fn assert_still_promised(cluster: &Cluster) {
    cluster.outlives("alpha", 500);
    let promised =
        cluster.until("bravo answers", |view| Some(report(view, "bravo")?.promised_to.clone()));
    assert_eq!(promised.as_deref(), Some("alpha"), "{}", cluster.nodes[0].log());
}

fn assert_replaced(cluster: &Cluster) {
    assert_ne!(cluster.settles().0, "alpha");
}

#[test]
fn a_stubborn_program_moves_without_waiting_for_the_lease() {
    led_by_alpha("").succeeds_after(|cluster, _| {
        recorded(cluster, 1);
        cluster.crash("alpha");
        restart(cluster);
        assert_replaced(cluster);
        let status = cluster.node("bravo").ask(&["status"]).stdout;
        assert!(status.contains("the daemon of alpha crashed"), "{status}");
    });
}

/// R80
#[test]
fn a_client_that_has_not_read_its_grant_holds_the_release_back() {
    let mut stage = led_by_alpha("");
    stage.cluster.hand_to("bravo");
    let client = stage.start("alpha", &["--restart"], "plain");
    eventually("the run waits", || {
        let log = whole_lines(stage.cluster.place().join("alpha.run")).ok()?;
        log.contains("waiting until").then_some(())
    });
    client.signal(Signal::STOP);
    stage.cluster.hand_to("alpha");
    // As if the daemon had been killed before it recorded the run itself.
    let mut record = recorded(&stage.cluster, 1);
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
fn nothing_is_released_before_hook_backup_has_succeeded() {
    let hooks = "hooks:\n  master: [/bin/true]\n  backup: [/bin/sh, -c, '[ ! -e HOME/fails ]']\n";
    let mut cluster = led_by_alpha(hooks).cluster;
    recorded(&cluster, 0);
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
    let record = recorded(&cluster, 0);
    let restart_with = |cluster: &mut Cluster, record: &Value, mode| {
        cluster.crash("alpha");
        let file = cluster.nodes[0].state().join("processes.json");
        fs::write(&file, record.to_string()).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
        restart(cluster);
    };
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
    // The daemon marks a record that it could not replace.
    restart_with(&mut cluster, &record, 0o400);
    assert_still_promised(&cluster);
    restart_with(&mut cluster, &record, 0o600);
    assert_replaced(&cluster);
}
