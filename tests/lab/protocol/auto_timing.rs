//! Tests of `timing: auto` on real daemons (R82).
//!
//! With each heartbeat, a voter promises not to vote for any other node for a certain time. With
//! automatic timing, the master adapts the length of this promise to the measured delays.

use rustix::process::Signal;

use crate::support::cluster::{Cluster, acting};
use crate::support::cluster_builder::ClusterBuilder;

#[test]
fn promises_shrink_then_grow_when_a_voter_stalls_and_the_status_gives_the_reason() {
    let mut cluster =
        ClusterBuilder::of(3).timing("{heartbeat: 400ms, dead_after: 4s, adapt: 4s}").found();
    cluster.start();
    let (master, _) = cluster.await_settled();

    // Waits until the master reports a long promise (the maximum of 4 s) or, if `is_long` is false,
    // a shorter one. The reported reason must contain `reason`.
    //
    // A promise is the time for which a voter will not vote for any node but the master.
    let await_promise = |cluster: &Cluster, is_long: bool, reason: &str| {
        cluster.until(reason, |view| {
            let report = acting(view, &master)?;
            let has_length = (report.promise_ms == 4_000) == is_long;
            (has_length && report.promise_reason.as_ref()?.contains(reason)).then_some(())
        });
    };

    // While all voters respond quickly, the master asks them for a short promise. (A voter promises
    // not to vote for another node for some time.) The empty string matches any reason.
    await_promise(&cluster, false, "");

    // When a follower stalls, the master extends the promise to its maximum, and names that
    // follower as the reason. The promise is the time for which voters support only this master.
    let follower = if master == "charlie" { "bravo" } else { "charlie" };
    cluster.node(follower).signal(Signal::STOP);
    await_promise(&cluster, true, follower);
    cluster.node(follower).signal(Signal::CONT);
}

#[test]
fn the_auto_preset_is_stored_as_keys_that_earlier_releases_ignore() {
    let mut cluster = ClusterBuilder::of(3).timing("auto").found();
    cluster.start();
    cluster.await_settled();

    let text = cluster.node("alpha").ask(&["show"]).stdout;
    let status = cluster.node("alpha").ask(&["status"]).stdout;
    assert!(text.contains("timing: {heartbeat: 100ms, adapt: 1h}"), "{text}");
    assert!(status.contains("still measuring delays"), "{status}");
}
