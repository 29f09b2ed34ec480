//! Tests of edits that would undo an operator's work as a side effect: a maintenance, a standby, a
//! service stop or the addition of a voter.

use std::fs;

use crate::support::cluster::Cluster;
use crate::support::command::Outcome;
use crate::support::node::Node;

const NEEDS_FORCE: i32 = 107;

fn ask(node: &Node, line: &str) -> Outcome {
    node.ask(&line.split(' ').collect::<Vec<_>>())
}

fn text_of(node: &Node) -> String {
    ask(node, "show").printed()
}

/// Runs a command that must succeed without a warning about its side effects.
fn assert_silent(node: &Node, line: &str) {
    let outcome = ask(node, line);
    assert_eq!(outcome.code, 0, "{line}: {}", outcome.stderr);
    assert!(!outcome.stderr.contains("this edit"), "{line}: {}", outcome.stderr);
}

/// Runs a command that must be refused, and must name `effects` and both ways on.
fn assert_refused(node: &Node, line: &str, effects: &[&str]) {
    let before = text_of(node);
    ask(node, line).refused(NEEDS_FORCE, &[effects, &["--force", "--keep-overrides"]].concat());
    assert_eq!(text_of(node), before, "{line}");
}

/// Writes `text` to a file, and returns the command that applies it.
fn apply(node: &Node, text: &str) -> String {
    let path = node.home.join("from-git.yaml");
    fs::write(&path, text).unwrap();
    format!("apply {}", path.display())
}

#[test]
fn apply_ends_an_override_only_by_force_and_keeps_them_on_request() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];
    let first = text_of(alpha);
    ask(alpha, &(apply(alpha, &format!("{first}stopped_services: [db]\n")) + " --force")).printed();
    for line in ["standby alpha", "maintenance on --stop --for 2h"] {
        assert_silent(alpha, line);
    }

    let from_git = apply(alpha, &format!("{first}# a remark\n"));
    let effects = [
        "ends the stop of all services for maintenance",
        "ends the standby of alpha",
        "ends the stop of service db",
    ];
    assert_refused(alpha, &from_git, &effects);
    assert_refused(alpha, "apply --revision 1", &effects);
    ask(alpha, &format!("{from_git} --dry-run")).refused(0, &effects);

    assert_silent(alpha, &format!("{from_git} --keep-overrides"));
    let kept = text_of(alpha);
    assert!(
        ["# a remark", "standby", "stop: true", "db"].iter().all(|it| kept.contains(it)),
        "{kept}"
    );

    ask(alpha, &format!("{from_git} --force")).printed();
    assert_eq!(text_of(alpha), format!("{first}# a remark\n"));
    assert_silent(alpha, "apply --revision 1");
}

#[test]
fn an_old_text_brings_an_override_back_only_by_force() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];
    let first = text_of(alpha);
    assert_silent(alpha, "maintenance on --stop");
    let saved = text_of(alpha) + "stopped_services: [db]\n# a remark\n";
    assert_silent(alpha, "maintenance off");

    let stop = "brings back the stop of all services";
    assert_refused(alpha, "apply --revision 2", &[stop]);
    assert_refused(alpha, &apply(alpha, &saved), &[stop, "brings back the stop of service db"]);
    assert_silent(alpha, &(apply(alpha, &saved) + " --keep-overrides"));
    let kept = text_of(alpha);
    assert!(
        kept.contains("# a remark") && !kept.contains("maintenance:") && !kept.contains("[db]")
    );

    // Somebody has written this one by hand.
    assert_silent(alpha, &apply(alpha, &format!("{first}maintenance: true\n")));
}

#[test]
fn a_second_maintenance_cuts_a_stop_short_only_by_force() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];

    for line in
        ["standby alpha", "standby alpha --for 1h", "maintenance on", "maintenance on --for 1h"]
    {
        assert_silent(alpha, line);
    }
    assert_silent(alpha, "maintenance on --stop --for 2h");
    assert_refused(alpha, "maintenance on --stop --for 1h", &["shortens the stop of all services"]);
    assert_refused(alpha, "maintenance on --for 3h", &["ends the stop of all services"]);

    let stopped = text_of(alpha);
    assert_silent(alpha, "maintenance on --for 3h --keep-overrides");
    assert_eq!(text_of(alpha), stopped);
    ask(alpha, "maintenance on --force").printed();
    assert!(!text_of(alpha).contains("stop: true"));

    for line in ["maintenance on --stop", "maintenance off", "online alpha"] {
        assert_silent(alpha, line);
    }
}

#[test]
fn apply_takes_the_vote_of_a_running_node_only_by_force() {
    let mut cluster = Cluster::of(3);
    cluster.await_settled();
    cluster.make_master("alpha");
    let alpha = &cluster.nodes[0];
    let text = text_of(alpha);
    let without_charlie: Vec<_> = text.lines().filter(|line| !line.contains("charlie")).collect();
    let line = apply(alpha, &(without_charlie.join("\n") + "\n"));
    assert_refused(alpha, &line, &["takes the vote of charlie, which is running"]);
    assert_refused(alpha, &format!("{line} --keep-overrides"), &["charlie"]);

    cluster.stop("charlie");
    cluster.until("alpha misses charlie", |view| {
        (!crate::support::cluster::report(view, "alpha")?.is_reachable("charlie")).then_some(())
    });
    assert_silent(&cluster.nodes[0], &line);
}

#[test]
fn a_maintenance_without_an_end_is_a_risk_after_a_day() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];
    let is_risk = || ask(alpha, "status --json").stdout.contains("long-maintenance");
    let first = text_of(alpha);
    assert_silent(alpha, "maintenance on");
    assert!(!is_risk());

    let old = format!("{first}maintenance: {{since: \"2020-01-01T00:00:00Z\"}}\n");
    assert_silent(alpha, &apply(alpha, &old));
    assert!(is_risk());
    assert_silent(alpha, "maintenance on --for 30d");
    assert!(!is_risk());
}
