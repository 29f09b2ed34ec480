//! Tests which cluster continues when a *recovered* cluster (one created by a forced recovery)
//! meets the old cluster, or another recovered cluster.
//!
//! A node of the old cluster may *stay out* in favour of a recovered cluster: it then neither votes
//! nor runs for election. If the old master *yields*, its whole cluster stays out. A `Claim` is
//! what a recovered cluster tells an old node about itself, and a `Standing` is the old node's own
//! state.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::meeting::{
    Claim, Completion, DECISION_WITHIN, DecisionWait, ESTABLISHED_AFTER, Exclusions, Leadership,
    Standing, StartCause, Tag, Verdict, ends_beside_rival,
};
use crate::recovery::Recovery;
use crate::types::{Hash, Term};

/// The identifier of a recovered cluster.
const TAG: Tag = Hash([1; 32]);
const OTHER_TAG: Tag = Hash([2; 32]);
/// A claim that is strong enough to make an old cluster give way. The operator has completed the
/// recovery, and the sender has authenticated with the key of an old member.
const COMPLETE: Claim = Claim { tag: TAG, is_complete: true, has_member_key: true };
const SECOND: Duration = Duration::from_secs(1);

/// Returns the state of a node of the old cluster, five seconds after that cluster was started.
fn just_back(leadership: Leadership) -> Standing {
    Standing { leadership, uptime: SECOND * 5 }
}

/// Lets a node of the old cluster meet a recovered cluster for the first time. Returns the node's
/// verdict, and whether it stays out of elections afterwards.
fn first_meeting(ours: Standing, claim: Claim) -> (Verdict, bool) {
    let mut exclusions = Exclusions::default();
    (exclusions.meet(ours, claim), exclusions.is_out())
}

/// Returns whether `node` has a master, and for how long its cluster has been running.
fn standing(cluster: &TestCluster, node: usize) -> Standing {
    let machine = &cluster.world.machines[node];
    machine.node.as_ref().unwrap().standing(machine.clocks.read(cluster.world.now))
}

/// Promises: P1
/// R102
#[test]
fn only_a_freshly_started_master_yields_and_only_to_a_complete_recovery_with_a_key() {
    let master = just_back(Leadership::Master);
    assert_eq!(first_meeting(master, COMPLETE), (Verdict::Yields, true));

    // An old cluster that has been running for at least `ESTABLISHED_AFTER` does not give way to a
    // recovered cluster.
    let established = Standing { uptime: ESTABLISHED_AFTER, ..master };
    assert_eq!(first_meeting(established, COMPLETE), (Verdict::Continues, false));

    // An old master does not give way to a cluster whose recovery is incomplete.
    let incomplete = Claim { is_complete: false, ..COMPLETE };
    assert_eq!(first_meeting(master, incomplete), (Verdict::Continues, false));

    // If the recovered cluster has not authenticated with the key of an old member, the old master
    // does not decide yet.
    let keyless = Claim { has_member_key: false, ..COMPLETE };
    assert_eq!(first_meeting(master, keyless), (Verdict::Undecided, false));

    // A follower leaves the decision to its master.
    let follower = just_back(Leadership::Follower);
    assert_eq!(first_meeting(follower, COMPLETE), (Verdict::Undecided, false));
}

/// R104
#[test]
fn a_node_stays_out_if_it_never_had_a_master_or_lost_it_and_the_claim_has_a_key() {
    let keyless = Claim { has_member_key: false, ..COMPLETE };
    let is_out = |leadership, claim| {
        let (_verdict, is_out) = first_meeting(just_back(leadership), claim);
        is_out
    };
    assert!(is_out(Leadership::NeverLed, keyless) && is_out(Leadership::Lost, COMPLETE));
    assert!(!is_out(Leadership::Pending, COMPLETE) && !is_out(Leadership::Lost, keyless));
}

/// R104
#[test]
fn a_master_counts_as_lost_after_twice_dead_after_without_a_successor() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND * 10);
    cluster.crash(A);
    cluster.restart(A);

    cluster.await_that("every node knows the master", |cluster| {
        cluster.acting().is_some()
            && [A, B, C].iter().all(|node| cluster.status(*node).master.is_some())
    });
    assert!(standing(&cluster, A).uptime >= SECOND * 10, "the uptime of the peers counts too");

    cluster.crash(A);
    cluster.crash(B);
    cluster.await_that("c has no master", |cluster| cluster.status(C).master.is_none());
    assert_eq!(standing(&cluster, C).leadership, Leadership::Pending);

    cluster.run_for(cluster.status(C).timing.dead_after() * 2 + SECOND / 10);
    assert_eq!(standing(&cluster, C).leadership, Leadership::Lost);
}

/// Promises: P1, P7
/// R160
#[test]
fn an_exclusion_with_a_key_survives_a_power_cut_but_only_a_yield_survives_a_restart() {
    // `is_out_after` presents a node of the old cluster with the `claims` of recovered clusters. It
    // returns whether the node still stays out of elections after a power cut (first flag), and
    // after an orderly restart (second flag).
    let is_out_after = |leadership, claims: &[Claim]| {
        let mut exclusions = Exclusions::default();
        for claim in claims {
            exclusions.meet(just_back(leadership), *claim);
        }
        [StartCause::Interruption, StartCause::Restart]
            .map(|cause| exclusions.after(cause).is_out())
    };

    let keyless = Claim { has_member_key: false, ..COMPLETE };
    assert_eq!(is_out_after(Leadership::NeverLed, &[keyless]), [false, false]);
    assert_eq!(is_out_after(Leadership::NeverLed, &[keyless, COMPLETE, keyless]), [true, false]);
    assert_eq!(is_out_after(Leadership::Lost, &[COMPLETE]), [true, false]);
    assert_eq!(is_out_after(Leadership::Master, &[COMPLETE]), [true, true]);
}

/// Promises: P7
/// R103
#[test]
fn an_old_node_resumes_once_every_recovery_that_it_met_has_ended() {
    // Give this node of the old cluster two reasons to stay out of elections. First, it meets the
    // recovered cluster `OTHER_TAG`. Second, a peer reports that the old cluster has given way to
    // the recovered cluster `TAG`.
    let mut exclusions = Exclusions::default();
    exclusions.meet(just_back(Leadership::NeverLed), Claim { tag: OTHER_TAG, ..COMPLETE });
    exclusions.peer_yielded(TAG);

    // Report that both recovered clusters have ended. Only the notice about `TAG` comes from a
    // member (`recovery_ended`). The others are unauthenticated (`stranger_ended`), and are
    // ignored. So the node still stays out of elections because of `OTHER_TAG`.
    exclusions.stranger_ended(TAG);
    exclusions.stranger_ended(OTHER_TAG);
    exclusions.recovery_ended(TAG);
    assert!(exclusions.is_out() && exclusions.yielded_to().is_none());

    exclusions.recovery_ended(OTHER_TAG);

    // Both recovered clusters have ended. Nodes that do not know that yet may still send messages
    // about them. Such messages must not make this node stay out of elections again.
    exclusions.peer_yielded(TAG);
    assert_eq!(exclusions.meet(just_back(Leadership::Master), COMPLETE), Verdict::Continues);
    assert!(!exclusions.is_out());
}

/// Promises: P1
/// R102
#[test]
fn only_a_complete_recovery_waits_for_the_old_master_and_not_for_long() {
    let undecided = [Verdict::NoMaster, Verdict::Undecided];
    // A recovered cluster has met nodes of the old cluster. `ends` takes their replies
    // (`verdicts`), and whether the recovery is complete (`ours`). It returns `Some` if a reply
    // forces the recovered cluster to shut down.
    let ends =
        |verdicts: &[Verdict], ours| DecisionWait::default().ends_for(verdicts, ours, SECOND);
    assert!(ends(&undecided, Completion::Incomplete).is_some());
    assert!(ends(&[Verdict::Continues], Completion::Complete).is_some());
    assert!(ends(&[Verdict::Yields, Verdict::NoMaster], Completion::Incomplete).is_none());

    // The old cluster replies `Undecided` until its master has decided whether to give way. A
    // cluster whose recovery is complete waits up to `DECISION_WITHIN` for that decision, and shuts
    // down if none comes. The second call below has no `Undecided` reply, which restarts that wait.
    let mut wait = DecisionWait::default();
    let mut ends = |verdicts: &[Verdict], at| wait.ends_for(verdicts, Completion::Complete, at);
    assert!(ends(&undecided, SECOND).is_none() && ends(&[], SECOND * 2).is_none());
    assert!(ends(&undecided, DECISION_WITHIN * 2).is_none(), "the wait starts again");
    assert!(ends(&undecided, DECISION_WITHIN * 3).is_some());
}

/// Promises: P1
/// R105
#[test]
fn exactly_one_of_two_recoveries_with_the_same_first_term_ends() {
    let same = Recovery { began: Term(100), newest: Term(101) };
    // The two recovered clusters have the same terms, so the tie is broken by their tags (unique
    // identifiers). The one with the higher tag, `OTHER_TAG`, shuts down.
    //
    // A rival without a tag runs an old release, which always shuts down in a tie. Our cluster then
    // continues, whatever its tag.
    assert!(ends_beside_rival((same, OTHER_TAG), (same, TAG)));
    assert!(!ends_beside_rival((same, TAG), (same, OTHER_TAG)));
}
