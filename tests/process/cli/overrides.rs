//! Tests of edits that end a maintenance, a standby or a service stop as a side effect.

use std::fs;

use crate::support::cluster::Cluster;
use crate::support::node::Node;

/// Runs a command that must succeed. Returns its warnings about overrides, without their authors.
fn ended_by(node: &Node, line: &str) -> Vec<String> {
    let outcome = node.ask(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(outcome.code, 0, "{line}: {}", outcome.stderr);
    let warnings = outcome.stderr.lines().filter_map(|it| it.strip_prefix("warning: this edit "));
    warnings.map(|it| it.split(',').next().unwrap().to_owned()).collect()
}

/// Writes the first cluster.yaml with `addition` to a file, and returns the command that applies it.
fn apply_with(node: &Node, addition: &str) -> String {
    let path = node.home.join("from-git.yaml");
    fs::write(&path, node.ask(&["show", "--revision", "1"]).printed() + addition).unwrap();
    format!("apply {}", path.display())
}

#[test]
fn apply_warns_of_each_override_that_it_ends_and_keeps_them_on_request() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];
    let stop = apply_with(alpha, "stopped_services: [db]\n");
    for line in [&stop, "standby alpha", "maintenance on --stop --for 2h"] {
        assert!(ended_by(alpha, line).is_empty(), "{line}");
    }

    let apply = apply_with(alpha, "# a remark\n");
    let keep = format!("{apply} --keep-overrides");
    assert!(ended_by(alpha, &keep).is_empty());
    let kept = alpha.ask(&["show", "--json"]).printed();
    assert!(kept.contains("# a remark"));
    assert!(ended_by(alpha, &keep).is_empty());
    assert_eq!(alpha.ask(&["show", "--json"]).printed(), kept);
    assert!(ended_by(alpha, "apply --revision 1 --keep-overrides").is_empty());

    let all = [
        "ends the stop of all services for maintenance",
        "ends the standby of alpha",
        "ends the stop of service db",
    ];
    assert_eq!(ended_by(alpha, "apply --revision 1 --dry-run"), all);
    assert_eq!(ended_by(alpha, &format!("{apply} --json")), all);
    assert!(ended_by(alpha, "apply --revision 1 --dry-run").is_empty());
}

#[test]
fn keeping_overrides_still_applies_those_that_the_file_adds() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];

    for addition in [
        "maintenance: true\nstopped_services: [db]\n",
        "maintenance: false\nstopped_services: [web]\n",
    ] {
        assert!(ended_by(alpha, &(apply_with(alpha, addition) + " --keep-overrides")).is_empty());
    }
    assert_eq!(
        ended_by(alpha, "apply --revision 1"),
        ["ends the maintenance", "ends the stop of service db", "ends the stop of service web"]
    );
}

#[test]
fn a_repeated_override_warns_only_if_it_restricts_less() {
    let cluster = Cluster::of(1);
    cluster.await_settled();

    for (line, warning) in [
        ("standby alpha", ""),
        ("standby alpha --for 1h", "shortens the standby of alpha"),
        ("online alpha", ""),
        ("maintenance on --for 1h", ""),
        ("maintenance on --stop --for 2h", ""),
        ("maintenance on --stop --for 1h", "shortens the stop of all services for maintenance"),
        ("maintenance on --for 3h", "ends the stop of all services for maintenance"),
        ("maintenance on", ""),
        ("maintenance off", ""),
    ] {
        assert_eq!(ended_by(&cluster.nodes[0], line).concat(), warning, "{line}");
    }
}
