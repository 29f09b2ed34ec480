//! Tests of `quorate set` against a real daemon.

use crate::support::cluster::Cluster;

#[test]
fn set_changes_top_level_keys_and_rejects_invalid_input_with_a_hint() {
    let mut cluster = Cluster::of(1);
    cluster.await_settled();
    let node = &*cluster.node("alpha");
    let before = node.ask(&["show"]).printed();

    // Invalid values and unknown keys are rejected with a hint.
    node.ask(&["set", "election.failback=soon"]).refused(65, &["nothing was changed", "failback"]);
    node.ask(&["set", "election.failbak=never"]).refused(65, &["did you mean `failback`"]);
    node.ask(&["set", "failback=false"]).refused(65, &["did you mean `election.failback`"]);
    for switch in ["election.failback=false", "election.failback=off"] {
        node.ask(&["set", switch]).refused(65, &["write `never`"]);
    }
    node.ask(&["set", "dead_after=8s"]).refused(65, &["did you mean `timing.dead_after`"]);
    for guess in ["election.prefer=alpha", "prefer=alpha"] {
        node.ask(&["set", guess]).refused(65, &["election.policy=priority", "priority=150"]);
    }

    node.ask(&["set", "nodes="]).refused(2, &["quorate node --help"]);
    node.ask(&["set", "timing=lan", "timing=wan"]).refused(2, &["given twice"]);
    node.ask(&["set"]).refused(2, &["KEY=VALUE is missing"]);
    for flags in [&["--dry-run"][..], &[]] {
        node.ask(&[&["set", "cluster=shed"], flags].concat()).refused(1, &["cannot be edited"]);
    }

    // Neither the rejected commands nor a dry run change cluster.yaml.
    assert!(node.ask(&["set", "election.failback=7m", "--dry-run"]).printed().contains("7m"));
    assert_eq!(node.ask(&["show"]).printed(), before);

    node.ask(&["set", "election.failback=7m", "election.policy=priority"]).printed();
    let after = node.ask(&["show"]).printed();
    assert!(after.contains("failback: 7m") && after.contains("policy: priority"), "{after}");
    assert!(node.ask(&["set", "election.failback=7m", "--json"]).printed().contains("unchanged"));
}
