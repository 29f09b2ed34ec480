//! Tests that a change of voters waits for the lease of an earlier, longer timing, and says so.

use crate::support::cluster::Cluster;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::polling::eventually;
use crate::support::rejoining::{await_following, try_status};

const REASON: &str = "a program may still rely on an earlier, longer lease";

/// R304
#[test]
fn an_invited_node_gets_its_vote_by_itself_after_a_shortened_timing_and_learns_why_it_waits() {
    let mut cluster = two_voters_after_a_long_timing();
    join(&mut cluster, "charlie", &[]);

    eventually("charlie shows the reason", || {
        let findings = try_status(cluster.node("charlie"))?.findings;
        findings.into_iter().find(|finding| finding.message.contains(REASON))
    });
    eventually("alpha logs the reason", || {
        let line = format!("charlie is still an observer: {REASON}");
        cluster.node("alpha").log().contains(&line).then_some(())
    });

    await_promotions(&mut cluster);
    eventually("the notice ends", || {
        let findings = try_status(cluster.node("charlie"))?.findings;
        findings.iter().all(|finding| !finding.message.contains(REASON)).then_some(())
    });
}

/// R304
#[test]
fn a_command_waits_beyond_its_time_limit_for_an_earlier_lease_and_says_why() {
    let mut cluster = two_voters_after_a_long_timing();
    join(&mut cluster, "charlie", &["--role", "observer"]);

    let outcome = cluster.node("bravo").ask(&["node", "promote", "charlie"]);

    assert_eq!(outcome.code, 0, "{outcome:?}");
    assert_eq!(outcome.stderr.matches(REASON).count(), 1, "{outcome:?}");
}

/// Returns the voters alpha and bravo. Before bravo joined, alpha had a lease of 50 s.
fn two_voters_after_a_long_timing() -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.make_master("alpha");
    for dead_after in ["50s".to_owned(), format!("{DEAD_AFTER_MS}ms")] {
        cluster.node("alpha").ask(&["set", &format!("timing.dead_after={dead_after}")]).printed();
    }

    join(&mut cluster, "bravo", &[]);
    await_promotions(&mut cluster);
    cluster
}

/// Adds the node `name` with a token from `quorate invite FLAGS`, and starts it.
fn join(cluster: &mut Cluster, name: &str, flags: &[&str]) {
    let token = cluster.node("alpha").ask(&[&["invite"], flags].concat()).printed();
    cluster.add_unfounded(name);

    let node = cluster.node(name);
    node.ask(&["join", token.trim()]).printed();
    node.start();
    await_following(node);
}

fn await_promotions(cluster: &mut Cluster) {
    eventually("no node waits for a vote", || {
        try_status(cluster.node("alpha")).filter(|report| report.newcomers.is_empty())
    });
}
