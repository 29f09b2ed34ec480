//! Which cluster continues when a recovered one meets the old one, or another recovery.

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::meeting::{
    Claim, Completion, DECISION_WITHIN, DecisionWait, ESTABLISHED_AFTER, Exclusions, Leadership,
    Standing, StartCause, Tag, Verdict, ends_beside_rival,
};
use crate::recovery::Recovery;
use crate::types::{Hash, Term};

const TAG: Tag = Hash([1; 32]);
const OTHER_TAG: Tag = Hash([2; 32]);
const COMPLETE: Claim = Claim { tag: Some(TAG), is_complete: true, has_member_key: true };
const SECOND: Duration = Duration::from_secs(1);

fn just_back(leadership: Leadership) -> Standing {
    Standing { leadership, uptime: SECOND * 5 }
}

/// The verdict of a node that has met no recovery before, and whether it stays out.
fn first_meeting(ours: Standing, claim: Claim) -> (Verdict, bool) {
    let mut exclusions = Exclusions::default();
    (exclusions.meet(ours, claim), exclusions.is_out())
}

fn standing(cluster: &TestCluster, node: usize) -> Standing {
    let machine = &cluster.world.machines[node];
    machine.node.as_ref().unwrap().standing(machine.clocks.read(cluster.world.now))
}

/// Promises: P1
/// R102
#[test]
fn only_a_master_that_just_came_back_yields_and_only_to_a_complete_recovery_with_a_key() {
    let master = just_back(Leadership::Master);
    assert_eq!(first_meeting(master, COMPLETE), (Verdict::Yields, true));
    let established = Standing { uptime: ESTABLISHED_AFTER, ..master };
    assert_eq!(first_meeting(established, COMPLETE), (Verdict::Continues, false));
    for claim in [Claim { is_complete: false, ..COMPLETE }, Claim { tag: None, ..COMPLETE }] {
        assert_eq!(first_meeting(master, claim), (Verdict::Continues, false));
    }
    let keyless = Claim { has_member_key: false, ..COMPLETE };
    assert_eq!(first_meeting(master, keyless), (Verdict::Undecided, false));
    let follower = just_back(Leadership::Follower);
    assert_eq!(first_meeting(follower, COMPLETE), (Verdict::Undecided, false));
}

/// R104
#[test]
fn a_node_that_lost_its_master_stays_out_but_not_in_a_failover_and_not_for_a_stranger() {
    let keyless = Claim { has_member_key: false, ..COMPLETE };
    let is_out = |leadership, claim| first_meeting(just_back(leadership), claim).1;
    assert!(is_out(Leadership::NeverLed, keyless) && is_out(Leadership::Lost, COMPLETE));
    assert!(!is_out(Leadership::Pending, COMPLETE) && !is_out(Leadership::Lost, keyless));
}

/// R104
#[test]
fn a_master_counts_as_lost_two_promises_after_its_end() {
    let mut cluster = TestCluster::led_by_a(3);
    cluster.run_for(SECOND * 10);
    cluster.crash(A);
    cluster.restart(A);
    cluster.await_that("all know a master", |cluster| {
        cluster.acting().is_some()
            && [A, B, C].iter().all(|it| cluster.status(*it).master.is_some())
    });
    assert!(standing(&cluster, A).uptime >= SECOND * 10, "the other daemons count");
    [A, B].into_iter().for_each(|node| cluster.crash(node));
    cluster.await_that("c has no master", |cluster| cluster.status(C).master.is_none());
    assert_eq!(standing(&cluster, C).leadership, Leadership::Pending);
    cluster.run_for(cluster.status(C).timing.dead_after() * 2 + SECOND / 10);
    assert_eq!(standing(&cluster, C).leadership, Leadership::Lost);
}

/// Promises: P1, P7
/// R160
#[test]
fn a_proved_recovery_outlasts_a_power_cut_and_only_a_yield_outlasts_a_restart() {
    let is_out_after = |leadership, claims: &[Claim]| {
        let mut exclusions = Exclusions::default();
        for claim in claims {
            exclusions.meet(just_back(leadership), *claim);
        }
        [StartCause::Interruption, StartCause::Restart].map(|it| exclusions.after(it).is_out())
    };
    let keyless = Claim { has_member_key: false, ..COMPLETE };
    assert_eq!(is_out_after(Leadership::NeverLed, &[keyless]), [false, false]);
    assert_eq!(is_out_after(Leadership::NeverLed, &[keyless, COMPLETE, keyless]), [true, false]);
    assert_eq!(is_out_after(Leadership::Lost, &[Claim { tag: None, ..COMPLETE }]), [true, false]);
    assert_eq!(is_out_after(Leadership::Master, &[COMPLETE]), [true, true]);
}

/// Promises: P7
/// R103
#[test]
fn an_old_node_resumes_once_every_recovery_that_it_met_has_ended() {
    let mut exclusions = Exclusions::default();
    exclusions.meet(just_back(Leadership::NeverLed), Claim { tag: Some(OTHER_TAG), ..COMPLETE });
    exclusions.peer_yielded(TAG);
    exclusions.stranger_ended(TAG);
    exclusions.stranger_ended(OTHER_TAG);
    exclusions.recovery_ended(TAG);
    assert!(exclusions.is_out() && exclusions.yielded_to().is_none());
    exclusions.recovery_ended(OTHER_TAG);
    // Nodes of either side that have not heard of the end yet.
    exclusions.peer_yielded(TAG);
    assert_eq!(exclusions.meet(just_back(Leadership::Master), COMPLETE), Verdict::Continues);
    assert!(!exclusions.is_out());
}

/// Promises: P1
/// R102
#[test]
fn only_a_complete_recovery_waits_for_the_old_master_and_not_for_long() {
    let undecided = [Verdict::NoMaster, Verdict::Undecided];
    let ends =
        |verdicts: &[Verdict], ours| DecisionWait::default().ends_for(verdicts, ours, SECOND);
    assert!(ends(&undecided, Completion::Incomplete).is_some());
    assert!(ends(&[Verdict::Continues], Completion::Complete).is_some());
    assert!(ends(&[Verdict::Yields, Verdict::NoMaster], Completion::Incomplete).is_none());
    let mut wait = DecisionWait::default();
    let mut ends = |verdicts: &[Verdict], at| wait.ends_for(verdicts, Completion::Complete, at);
    assert!(ends(&undecided, SECOND).is_none() && ends(&[], SECOND * 2).is_none());
    assert!(ends(&undecided, DECISION_WITHIN * 2).is_none(), "the wait begins anew");
    assert!(ends(&undecided, DECISION_WITHIN * 3).is_some());
}

/// Promises: P1
/// R105
#[test]
fn of_two_recoveries_with_one_first_term_exactly_one_ends() {
    let same = Recovery { began: Term(100), newest: Term(101) };
    assert!(ends_beside_rival((same, OTHER_TAG), (same, Some(TAG))));
    assert!(!ends_beside_rival((same, TAG), (same, Some(OTHER_TAG))));
    assert!(!ends_beside_rival((same, OTHER_TAG), (same, None)), "an older release ends itself");
}
