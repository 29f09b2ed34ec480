//! `quorate doctor` in a healthy cluster, in an unhealthy one, and on a node whose daemon is down.
//!
//! Alarms and slow disks are accepted as findings, because a busy machine may have them.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::command::Outcome;
use crate::support::polling::eventually;

/// What a machine that is busy with other tests, or has /tmp in memory, may bring about.
const OF_THE_MACHINE: [&str; 6] =
    ["alarms-lately", "disk-slow", "far-apart", "clock-off", "limits-low", "state-volatile"];

fn check_up(cluster: &mut Cluster, name: &str) -> (Outcome, Value) {
    let outcome = cluster.node(name).ask(&["doctor", "--json"]);
    let report = serde_json::from_str(&outcome.stdout).unwrap();
    (outcome, report)
}

/// The codes and messages of all findings that are not the machine's.
fn found(report: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let findings = report["findings"].as_array().unwrap().iter();
    let told = findings.map(|one| (text(&one["code"]), text(&one["message"])));
    told.filter(|(code, _)| !OF_THE_MACHINE.contains(&code.as_str())).collect()
}

#[test]
fn a_cluster_that_is_well_is_said_to_be_and_every_single_failure_is_foretold() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let report = eventually("nothing to complain of", || {
        let (outcome, report) = check_up(&mut cluster, "bravo");
        assert_eq!(outcome.code, i32::from(report["well"] == false));
        found(&report).is_empty().then_some(report)
    });
    let outlook = report["outlook"].as_array().unwrap();
    let told: Vec<_> = outlook.iter().map(|one| one["event"].as_str().unwrap()).collect();
    assert_eq!(
        told[..4],
        ["alpha fails", "bravo fails", "charlie fails", "the link alpha - bravo is cut"]
    );
    let successors = outlook[0]["outcome"].as_str().unwrap();
    assert!(successors.contains("bravo or charlie") && successors.contains("2020 ms"), "{report}");
    assert!(outlook.iter().all(|one| one["fatal"] == false), "{outlook:?}");
    let page = cluster.node("bravo").ask(&["doctor", "--all"]).stdout;
    // The snapshots of the doctor have the whole page; these facts come from the daemon.
    let charlie = format!("charlie fails: {}", outlook[2]["outcome"].as_str().unwrap());
    for words in ["connectivity", &charlie, "2 of 3", "alpha stays", "3 other links", "disk: last"]
    {
        assert!(page.contains(words), "`{words}` is not in\n{page}");
    }
    assert!(!page.contains(" NO "), "{page}");
}

#[test]
fn a_node_that_is_gone_is_named_and_the_next_loss_is_foretold_as_fatal() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.crash("charlie");
    let report = eventually("charlie is missed", || {
        let (outcome, report) = check_up(&mut cluster, "alpha");
        // Until the next dial is refused, alpha knows only that the connection was closed.
        let is_down = |it: &Value| it["message"] == "charlie is down";
        let is_complete = report["findings"].as_array()?.iter().any(is_down)
            && found(&report).iter().any(|(code, _)| code == "one-failure");
        (outcome.code == 1 && is_complete).then_some(report)
    });
    let findings = report["findings"].as_array().unwrap();
    let silent = findings.iter().find(|it| it["code"] == "node-silent").unwrap();
    assert_eq!([&silent["node"], &silent["message"]], ["charlie", "charlie is down"]);
    let fatal = report["outlook"].as_array().unwrap().iter().filter(|it| it["fatal"] == true);
    let fatal: Vec<_> = fatal.map(|it| &it["event"]).collect();
    assert_eq!(fatal, ["alpha fails", "bravo fails", "the link alpha - bravo is cut"]);
}

#[test]
fn without_a_daemon_it_says_whether_one_could_start() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.stop("charlie");
    let codes = |cluster: &mut Cluster| -> Vec<String> {
        let (outcome, report) = check_up(cluster, "charlie");
        assert_eq!((outcome.code, &report["daemon"]), (1, &Value::Null));
        found(&report).into_iter().map(|(code, _)| code).collect()
    };
    assert_eq!(codes(&mut cluster), ["daemon-down"]);
    let page = cluster.node("charlie").ask(&["doctor", "--all"]).stdout;
    assert!(page.contains("cluster shop: term "), "{page}");
    let key = cluster.node("charlie").state().join("keys/node.key");
    fs::set_permissions(&key, Permissions::from_mode(0o644)).unwrap();
    assert_eq!(codes(&mut cluster), ["file-wrong", "cannot-start", "daemon-down"]);
    fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    let address = cluster.node("charlie").listen.clone();
    let other = TcpListener::bind(&address).unwrap();
    assert_eq!(codes(&mut cluster), ["cannot-start", "daemon-down"]);
    drop(other);
    let state = cluster.node("charlie").state();
    fs::set_permissions(&state, Permissions::from_mode(0o755)).unwrap();
    assert!(codes(&mut cluster).contains(&"file-wrong".to_owned()));
    let mode = fs::metadata(&state).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o755, "the doctor changed what it looked at");
    fs::set_permissions(&state, Permissions::from_mode(0o700)).unwrap();
    cluster.node("charlie").start();
    cluster.settles();
}

#[test]
fn a_member_that_says_another_address_is_shown_and_told_once() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let charlie = cluster.node("charlie");
    let (file, address) = (charlie.home.join("node.yaml"), charlie.address.clone());
    let elsewhere = "charlie.elsewhere.example:9901";
    let text = fs::read_to_string(&file).unwrap();
    let advertise = format!("advertise: \"{address}\"");
    fs::write(&file, text.replace(&advertise, &format!("advertise: \"{elsewhere}\""))).unwrap();
    cluster.stop("charlie");
    cluster.node("charlie").start();
    let message = eventually("the doctor of bravo shows it", || {
        let (_, report) = check_up(&mut cluster, "bravo");
        let is_it = |it: &(String, String)| it.0 == "other-address" && it.1.contains(elsewhere);
        Some(found(&report).into_iter().find(is_it)?.1)
    });
    assert!(message.starts_with("charlie ") && message.ends_with(&address), "{message}");
    cluster.settles_on("alpha", &["bravo", "charlie"]);
    let events = cluster.node("bravo").ask(&["events", "--json"]).printed();
    let told = events.lines().filter(|line| line.contains("address-differs"));
    assert_eq!(told.count(), 1, "{events}");
}

#[test]
fn a_machine_that_is_not_set_up_is_told_only_that() {
    let mut cluster = Cluster::unfounded(1);
    let node = cluster.node("alpha");
    let lost = node.ask(&["doctor"]).stdout;
    assert!(lost.contains("set up again"), "with a node.yaml: {lost}");
    fs::remove_file(node.home.join("node.yaml")).unwrap();
    let Outcome { code, stdout, .. } = node.ask(&["doctor"]);
    assert_eq!((code, stdout.lines().count()), (1, 3), "{stdout}");
    assert!(stdout.contains("node.yaml") && stdout.contains("--start"), "{stdout}");
}
