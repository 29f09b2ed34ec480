//! Tests of `quorate doctor` in a healthy cluster, in an unhealthy cluster, and on a node whose
//! daemon is down.
//!
//! The tests ignore findings such as alarms and slow disks, because a busy test machine can cause
//! them.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::command::Outcome;
use crate::support::polling::eventually;

/// The codes of findings that the test machine can cause, if it is busy with other tests or keeps
/// /tmp in memory.
const CAUSED_BY_MACHINE: [&str; 6] =
    ["alarms-lately", "disk-slow", "far-apart", "clock-off", "limits-low", "state-volatile"];

/// Runs `doctor --json` on the node `name`. Returns the outcome and the parsed report.
fn run_doctor(cluster: &mut Cluster, name: &str) -> (Outcome, Value) {
    let outcome = cluster.node(name).ask(&["doctor", "--json"]);
    let report = serde_json::from_str(&outcome.stdout).unwrap();
    (outcome, report)
}

/// Returns the code and message of each finding in `report`, except those in `CAUSED_BY_MACHINE`.
fn relevant_findings(report: &Value) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let findings = report["findings"].as_array().unwrap().iter();
    let pairs = findings.map(|finding| (text(&finding["code"]), text(&finding["message"])));
    pairs.filter(|(code, _)| !CAUSED_BY_MACHINE.contains(&code.as_str())).collect()
}

#[test]
fn a_healthy_cluster_has_no_findings_and_doctor_predicts_each_single_failure() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");

    let report = eventually("`doctor` has no findings", || {
        let (outcome, report) = run_doctor(&mut cluster, "bravo");
        // The exit code is 1 if the report says that something is wrong, and 0 otherwise.
        assert_eq!(outcome.code, i32::from(report["well"] == false));
        relevant_findings(&report).is_empty().then_some(report)
    });

    // The outlook predicts what would happen after each single failure.
    let outlook = report["outlook"].as_array().unwrap();
    let events: Vec<_> =
        outlook.iter().map(|prediction| prediction["event"].as_str().unwrap()).collect();
    assert_eq!(
        events[..4],
        ["alpha fails", "bravo fails", "charlie fails", "the link alpha - bravo is cut"]
    );
    let successors = outlook[0]["outcome"].as_str().unwrap();
    // A promise lasts longest on a clock that is 1 % slow.
    let failover = format!("{} ms", DEAD_AFTER_MS * 100 / 99);
    assert!(successors.contains("bravo or charlie") && successors.contains(&failover), "{report}");
    assert!(outlook.iter().all(|prediction| prediction["fatal"] == false), "{outlook:?}");

    let page = cluster.node("bravo").ask(&["doctor", "--all"]).stdout;
    // Snapshot tests cover the layout of the whole page. This test only checks the facts that come
    // from the daemon.
    let charlie = format!("charlie fails: {}", outlook[2]["outcome"].as_str().unwrap());
    for expected in
        ["connectivity", &charlie, "2 of 3", "alpha stays", "3 other links", "disk: last"]
    {
        assert!(page.contains(expected), "`{expected}` is not in\n{page}");
    }
    assert!(!page.contains(" NO "), "{page}");
}

#[test]
fn doctor_reports_a_crashed_node_and_predicts_that_the_next_failure_is_fatal() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.crash("charlie");

    let report = eventually("`doctor` reports that charlie is down", || {
        let (outcome, report) = run_doctor(&mut cluster, "alpha");
        // Wait for the exact message "charlie is down". At first alpha only knows that the
        // connection was closed. It reports charlie as down once a new connection attempt is
        // refused.
        let is_down = |finding: &Value| finding["message"] == "charlie is down";
        let is_complete = report["findings"].as_array()?.iter().any(is_down)
            && relevant_findings(&report).iter().any(|(code, _)| code == "one-failure");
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
fn without_a_daemon_doctor_reports_whether_the_daemon_could_start() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster.stop("charlie");

    let codes = |cluster: &mut Cluster| -> Vec<String> {
        let (outcome, report) = run_doctor(cluster, "charlie");
        assert_eq!((outcome.code, &report["daemon"]), (1, &Value::Null));
        relevant_findings(&report).into_iter().map(|(code, _)| code).collect()
    };

    assert_eq!(codes(&mut cluster), ["daemon-down"]);
    let page = cluster.node("charlie").ask(&["doctor", "--all"]).stdout;
    assert!(page.contains("cluster shop: term "), "{page}");

    // The private key is readable by other users.
    let key = cluster.node("charlie").state().join("keys/node.key");
    fs::set_permissions(&key, Permissions::from_mode(0o644)).unwrap();
    assert_eq!(codes(&mut cluster), ["file-wrong", "cannot-start", "daemon-down"]);
    fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();

    // Another process listens on the daemon's port.
    let address = cluster.node("charlie").listen.clone();
    let other = TcpListener::bind(&address).unwrap();
    assert_eq!(codes(&mut cluster), ["cannot-start", "daemon-down"]);
    drop(other);

    // The state directory is accessible to other users.
    let state = cluster.node("charlie").state();
    fs::set_permissions(&state, Permissions::from_mode(0o755)).unwrap();
    assert!(codes(&mut cluster).contains(&"file-wrong".to_owned()));
    let mode = fs::metadata(&state).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o755, "`doctor` changed the permissions");
    fs::set_permissions(&state, Permissions::from_mode(0o700)).unwrap();

    cluster.node("charlie").start();
    cluster.await_settled();
}

#[test]
fn a_member_that_advertises_another_address_causes_a_finding_and_one_event() {
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");

    let charlie = cluster.node("charlie");
    let file = charlie.home.join("node.yaml");
    let address = charlie.address.clone();
    let elsewhere = "charlie.elsewhere.example:9901";
    let text = fs::read_to_string(&file).unwrap();
    let advertise = format!("advertise: \"{address}\"");
    fs::write(&file, text.replace(&advertise, &format!("advertise: \"{elsewhere}\""))).unwrap();
    cluster.stop("charlie");
    cluster.node("charlie").start();

    let message = eventually("`doctor` on bravo reports the address", || {
        let (_, report) = run_doctor(&mut cluster, "bravo");
        let (_, message) = relevant_findings(&report)
            .into_iter()
            .find(|(code, message)| code == "other-address" && message.contains(elsewhere))?;
        Some(message)
    });
    assert!(message.starts_with("charlie ") && message.ends_with(&address), "{message}");

    cluster.await_settled_on("alpha", &["bravo", "charlie"]);
    let events = cluster.node("bravo").ask(&["events", "--json"]).printed();
    let matching = events.lines().filter(|line| line.contains("address-differs"));
    assert_eq!(matching.count(), 1, "{events}");
}

#[test]
fn on_an_uninitialized_machine_doctor_only_reports_the_missing_setup() {
    let mut cluster = Cluster::unfounded(1);
    let node = cluster.node("alpha");

    // If node.yaml exists but the state file does not, `doctor` assumes that the node has lost its
    // state.
    let lost = node.ask(&["doctor"]).stdout;
    assert!(lost.contains("set up again"), "with a node.yaml: {lost}");

    fs::remove_file(node.home.join("node.yaml")).unwrap();
    let Outcome { code, stdout, .. } = node.ask(&["doctor"]);
    assert_eq!((code, stdout.lines().count()), (1, 3), "{stdout}");
    assert!(stdout.contains("node.yaml") && stdout.contains("--start"), "{stdout}");
}
