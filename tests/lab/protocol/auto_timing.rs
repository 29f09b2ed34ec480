//! `timing: auto` on real daemons (R82).

use rustix::process::Signal;

use crate::support::cluster::{Cluster, acting};

#[test]
fn promises_shrink_grow_when_a_voter_stalls_and_say_why() {
    let mut cluster = Cluster::timed(3, "{heartbeat: 400ms, dead_after: 4s, adapt: 4s}");
    cluster.start();
    let (master, _) = cluster.settles();
    let has_promise = |cluster: &Cluster, is_long: bool, reason: &str| {
        cluster.until(reason, |view| {
            let report = acting(view, &master)?;
            let is_so = (report.promise_ms == 4_000) == is_long;
            (is_so && report.promise_reason.as_ref()?.contains(reason)).then_some(())
        });
    };
    has_promise(&cluster, false, "");
    let follower = if master == "charlie" { "bravo" } else { "charlie" };
    cluster.node(follower).signal(Signal::STOP);
    has_promise(&cluster, true, follower);
    cluster.node(follower).signal(Signal::CONT);
}

#[test]
fn the_preset_is_stored_as_keys_that_earlier_releases_pass_over() {
    let mut cluster = Cluster::timed(3, "auto");
    cluster.start();
    cluster.settles();
    let [text, status] = ["show", "status"].map(|word| cluster.node("alpha").ask(&[word]).stdout);
    assert!(text.contains("timing: {heartbeat: 100ms, adapt: 1h}"), "{text}");
    assert!(status.contains("still measuring delays"), "{status}");
}
