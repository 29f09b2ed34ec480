//! Membership changes: one voter at a time, and none that could leave the cluster without a
//! majority.

use alloc::sync::Arc;
use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, ClientRequest, EditOutcome, Rejection};
use crate::membership::{ChangeRefusal, Failback, Member, MemberRole, Membership, Unheard};
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;
use crate::types::Pin;

const D: usize = 3;
const E: usize = 4;
const V: MemberRole = MemberRole::Voter;
const O: MemberRole = MemberRole::Observer;
const SETTINGS: Settings = Settings::plain(Timing::LAN, Failback::Never);
const SECOND: Duration = Duration::from_secs(1);

/// Nodes for these roles, of which the preferred one leads, and who know each other well.
fn settled(roles: &[MemberRole]) -> TestCluster {
    let mut cluster = TestCluster::lacking(None, roles, SETTINGS);
    cluster.run_for(SECOND * 5);
    cluster
}

fn refused(answer: &ClientReply) -> &ChangeRefusal {
    match answer {
        ClientReply::Edited(EditOutcome::Rejected(Rejection::Members(refusal))) => refusal,
        other => panic!("not refused for its members: {other:?}"),
    }
}

fn assert_committed(answer: &ClientReply) {
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. })), "{answer:?}");
}

/// The names of those whose vote counts, by what `node` has on disk.
fn voters(cluster: &TestCluster, node: usize) -> Vec<String> {
    let document = cluster.disk(node).accepted;
    document.config.members.voters().map(|member| member.id.to_string()).collect()
}

/// The next document of `node` with its members changed by hand.
fn with_members(
    cluster: &mut TestCluster,
    node: usize,
    change: impl Fn(&mut Member),
) -> ClientRequest {
    let roles = configs::roles(&cluster.disk(node).accepted);
    let ClientRequest::Propose { revision, mut document } = cluster.next_roles(node, &roles) else {
        panic!("an edit is proposed");
    };
    let mut members: Vec<Member> = document.config.members.all().cloned().collect();
    members.iter_mut().for_each(change);
    let members = Membership::new(members).expect("each is there once");
    Arc::make_mut(&mut document.config).members = members;
    ClientRequest::Propose { revision, document }
}

/// Promises: P4, P7
#[test]
fn an_observer_that_is_connected_and_up_to_date_becomes_a_voter() {
    let mut cluster = settled(&[V, V, V, O]);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, V]));
    assert_eq!(voters(&cluster, A), ["a", "b", "c", "d"]);
    cluster.run_for(SECOND);
    // Three of four are needed now: without the vote of the new one nobody would lead.
    cluster.crash(A);
    cluster.await_master(B);
    cluster.assert_only_acting(B, SECOND * 5);
}

/// Promises: P4, P7
/// F116
#[test]
fn a_voter_that_is_removed_counts_no_more() {
    let mut cluster = settled(&[V, V, V, V]);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, O]));
    assert_eq!(voters(&cluster, A), ["a", "b", "c"]);
    cluster.crash(B);
    cluster.assert_only_acting(A, SECOND * 5);
    cluster.crash(C);
    cluster.await_no_master();
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.acting(), None, "a and the removed one are no majority of three");
}

/// Promises: P1, P4
/// F67
#[test]
fn two_voters_never_come_or_go_in_one_edit() {
    let mut cluster = settled(&[V, V, V, V, O, O]);
    for roles in [[V, V, V, V, V, V], [V, V, O, O, O, O], [V, V, V, O, V, O]] {
        assert_eq!(refused(&cluster.edit_roles(A, &roles)), &ChangeRefusal::TwoAtOnce);
    }
    cluster.assert_only_acting(A, SECOND * 5);
}

/// F63
/// Promises: P10
#[test]
fn another_disk_under_the_name_of_a_voter_is_one_that_comes_and_one_that_goes() {
    let mut cluster = settled(&[V, V, V]);
    let replaced = with_members(&mut cluster, A, |member| {
        if member.id == configs::name(C) {
            member.storage = configs::storage(8);
        }
    });
    assert_eq!(refused(&cluster.ask(A, replaced)), &ChangeRefusal::TwoAtOnce);
}

/// F71
/// Promises: P1, P7
#[test]
fn a_master_is_removed_only_after_it_handed_over() {
    let mut cluster = settled(&[V, V, V]);
    for mine in [O, MemberRole::Witness] {
        let answer = cluster.edit_roles(A, &[mine, V, V]);
        assert_eq!(refused(&answer), &ChangeRefusal::MasterMustLead);
    }
    assert!(refused(&cluster.edit_roles(A, &[O, V, V])).to_string().contains("transfer"));
    cluster.ask(A, ClientRequest::Transfer { to: Some(configs::name(B)) });
    cluster.await_master(B);
    cluster.run_for(SECOND);
    assert_committed(&cluster.edit_roles(B, &[O, V, V]));
    assert_eq!(voters(&cluster, B), ["b", "c"]);
}

/// F69, F70
/// Promises: P1, P10
#[test]
fn whoever_was_never_an_observer_becomes_no_voter() {
    let mut cluster = settled(&[V, V, V]);
    let answer = cluster.edit_roles(A, &[V, V, V, V]);
    let node = configs::name(D);
    assert_eq!(refused(&answer), &ChangeRefusal::NotAnObserver { node });
    let mut cluster = settled(&[V, V, V, O]);
    let other_disk = with_members(&mut cluster, A, |member| {
        if member.id == configs::name(D) {
            (member.role, member.storage) = (V, configs::storage(8));
        }
    });
    let node = configs::name(D);
    assert_eq!(refused(&cluster.ask(A, other_disk)), &ChangeRefusal::NotAnObserver { node });
}

/// R46, F70
/// Promises: P7
#[test]
fn an_observer_that_is_down_or_just_back_or_lags_becomes_no_voter() {
    let late = ChangeRefusal::NotCaughtUp { node: configs::name(D), unheard: None };
    let mut cluster = settled(&[V, V, V, O]);
    cluster.crash(D);
    cluster.run_for(SECOND);
    assert_eq!(refused(&cluster.edit_roles(A, &[V, V, V, V])), &late, "it is down");
    cluster.restart(D);
    cluster.await_that("d is heard again", |cluster| cluster.status(A).peers[2].is_heard);
    assert_eq!(refused(&cluster.edit_roles(A, &[V, V, V, V])), &late, "it is just back");
    cluster.run_for(SECOND * 3);
    // It is heard as before, and hears nothing: the next document never reaches it.
    cluster.cut_one_way(A, D);
    assert_committed(&cluster.edit(A, Failback::After(SECOND * 77)));
    assert_eq!(refused(&cluster.edit_roles(A, &[V, V, V, V])), &late, "it lags");
    cluster.heal();
    cluster.run_for(SECOND * 3);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, V]));
}

/// F70
/// Promises: P7
#[test]
fn an_observer_becomes_a_voter_only_where_it_and_every_voter_hear_each_other() {
    let mut cluster = settled(&[V, V, V, O]);
    for (speaker, listener) in [(A, D), (B, D), (D, C)] {
        cluster.cut_one_way(speaker, listener);
        cluster.run_for(SECOND * 3);
        let [node, by, at] = [D, speaker, listener].map(configs::name);
        let unheard = Some(Unheard { speaker: by, listener: at });
        let refusal = ChangeRefusal::NotCaughtUp { node, unheard };
        assert_eq!(refused(&cluster.edit_roles(A, &[V, V, V, V])), &refusal);
        cluster.heal();
        cluster.run_for(SECOND * 3);
    }
    cluster.assert_only_acting(A, SECOND);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, V]));
}

/// F69
/// Promises: P4, P7
#[test]
fn a_voter_comes_only_when_every_voter_could_know_its_key() {
    let mut cluster = settled(&[V, V, V, O]);
    cluster.cut_one_way(A, B);
    assert_committed(&cluster.edit(A, Failback::After(SECOND * 77)));
    cluster.run_for(Timing::LAN.heartbeat() * 2);
    let at = configs::name(B);
    let answer = cluster.edit_roles(A, &[V, V, V, V]);
    assert_eq!(refused(&answer), &ChangeRefusal::DocumentMissing { at });
}

/// Promises: P7
#[test]
fn a_master_whose_own_disk_came_last_takes_a_voter_all_the_same() {
    let mut cluster = settled(&[V, V, V, O]);
    cluster.slow_disk(A, Duration::from_millis(30));
    assert_committed(&cluster.edit_timing(A, Timing::LAN));
    assert_ne!(
        cluster.disk(A).accepted.revision,
        cluster.disk(B).accepted.revision,
        "not yet there"
    );
    cluster.run_for(SECOND * 5);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, V]));
}

/// R48, F69
/// Promises: P4, P7
#[test]
fn a_voter_that_missed_the_newcomers_arrival_elects_it_all_the_same() {
    let mut cluster = settled(&[V, V, O]);
    cluster.cut(A, B);
    assert_committed(&cluster.edit_roles(A, &[V, V, V]));
    assert_eq!(voters(&cluster, B), ["a", "b"], "b missed it");
    cluster.crash(A);
    cluster.await_no_master();
    cluster.await_that("one of the two acts", |cluster| cluster.acting().is_some());
    assert_eq!(voters(&cluster, B), ["a", "b", "c"]);
}

/// R45, F74
/// Promises: P7
#[test]
fn a_voter_whose_leaving_would_leave_no_majority_stays() {
    let mut cluster = settled(&[V, V, V, V, V]);
    cluster.crash(D);
    cluster.crash(E);
    cluster.run_for(SECOND);
    let answer = cluster.edit_roles(A, &[V, V, O, V, V]);
    assert_eq!(refused(&answer), &ChangeRefusal::NoMajority { have: 2, need: 3 });
    cluster.assert_only_acting(A, SECOND * 5);
}

/// F74
/// Promises: P4, P7
#[test]
fn two_dead_voters_are_replaced_one_after_the_other_under_a_master_that_stays() {
    let mut cluster = settled(&[V, V, V, V, V, O, O]);
    cluster.crash(D);
    cluster.crash(E);
    cluster.run_for(SECOND);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, O, V, O, O]));
    cluster.run_for(SECOND);
    let early = cluster.edit_roles(A, &[V, V, V, O, V, V, O]);
    let at = configs::name(E);
    assert_eq!(refused(&early), &ChangeRefusal::DocumentMissing { at }, "the dead go first");
    for roles in [[V, V, V, O, O, O, O], [V, V, V, O, O, V, O], [V, V, V, O, O, V, V]] {
        assert_committed(&cluster.edit_roles(A, &roles));
        cluster.assert_only_acting(A, SECOND * 5);
    }
    assert_eq!(voters(&cluster, A), ["a", "b", "c", "f", "g"]);
}

/// F72
/// Promises: P10
#[test]
fn a_voter_that_was_removed_while_it_was_away_disturbs_nobody_on_its_return() {
    let mut cluster = settled(&[V, V, V, V]);
    cluster.isolate(D);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, O]));
    cluster.run_for(SECOND * 60);
    let term = cluster.term(A);
    cluster.heal();
    cluster.assert_only_acting(A, SECOND * 20);
    assert_eq!(cluster.term(A), term);
    assert_eq!(voters(&cluster, D), ["a", "b", "c"], "it was told");
}

/// F73
/// Promises: P4, P10
#[test]
fn a_voter_removed_by_a_master_that_is_cut_off_is_not_acknowledged_and_votes_on() {
    let mut cluster = settled(&[V, V, V, V, V]);
    for other in [C, D, E] {
        cluster.cut(A, other);
        cluster.cut(B, other);
    }
    assert_eq!(cluster.edit_roles(A, &[V, V, V, V, O]), ClientReply::Edited(EditOutcome::Unknown));
    cluster.await_master(C);
    cluster.heal();
    cluster.await_that("all have the majority's document", |cluster| {
        (A..=E).all(|node| cluster.disk(node).accepted == cluster.disk(C).accepted)
    });
    assert_eq!(voters(&cluster, A), ["a", "b", "c", "d", "e"]);
}

/// R42, F45
/// Promises: P1, P6
#[test]
fn a_lease_leans_on_those_who_vote_now_and_not_on_those_who_went() {
    // d and e renew their promises, b and c do not: with e gone, one of these two must do.
    let half = || {
        let settings = Settings::plain(Timing::DEFAULT, Failback::Never);
        let mut cluster = TestCluster::lacking(None, &[V; 5], settings);
        cluster.run_for(SECOND * 10);
        cluster.cut_one_way(A, B);
        cluster.cut_one_way(A, C);
        cluster
    };
    let mut cluster = half();
    cluster.run_for(SECOND * 3);
    let answer = cluster.edit_roles(A, &[V, V, V, V, O]);
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(Rejection::LeaseTooShort)));
    cluster.assert_only_acting(A, SECOND * 5);
    let mut cluster = half();
    cluster.run_for(SECOND);
    let before = cluster.status(A).lease_left.expect("a leads");
    cluster.propose_roles(A, &[V, V, V, V, O]);
    cluster.await_that("the document is on a's disk", |cluster| voters(cluster, A).len() == 4);
    let after = cluster.status(A).lease_left.expect("a leads");
    assert!(after + SECOND / 4 < before, "{before:?} before, {after:?} after");
    cluster.await_no_master();
    cluster.heal();
    cluster.await_that("somebody acts", |cluster| cluster.acting().is_some());
}

/// Promises: P7
#[test]
fn an_edit_that_would_leave_the_lease_to_a_clock_nobody_leans_on_is_refused() {
    let mut cluster = settled(&[V, V, V]);
    cluster.run_clocks_off(C, 30_000);
    cluster.run_for(SECOND * 90);
    let answer = cluster.edit_roles(A, &[V, O, V]);
    assert!(matches!(answer, ClientReply::Edited(EditOutcome::Rejected(_))), "{answer:?}");
    cluster.assert_only_acting(A, SECOND * 5);
}

/// Promises: P7
#[test]
fn a_voter_too_far_away_to_lead_with_is_not_taken() {
    let ms = Duration::from_millis;
    let timing = Timing::new(ms(50), ms(1_000), ms(100), 10_000, ms(20)).expect("it fits");
    let settings = Settings::plain(timing, Failback::Never);
    let mut cluster = TestCluster::lacking(None, &[V, O], settings);
    cluster.set_delay(ms(60));
    cluster.run_for(SECOND * 5);
    let answer = cluster.edit_roles(A, &[V, V]);
    assert!(
        matches!(answer, ClientReply::Edited(EditOutcome::Rejected(Rejection::TooFarApart { .. }))),
        "{answer:?}"
    );
    cluster.assert_only_acting(A, SECOND * 5);
}

/// F81
/// Promises: P7
#[test]
fn the_key_of_a_voter_is_not_changed_under_those_who_have_not_heard_of_it() {
    let mut cluster = settled(&[V, V, V]);
    let client_request = with_members(&mut cluster, A, |member| {
        if member.id == configs::name(B) {
            member.pin.0[0] ^= 0xff;
        }
    });
    let answer = cluster.ask(A, client_request);
    assert_eq!(*refused(&answer), ChangeRefusal::OtherKey { node: configs::name(B) });
}

/// The next document of A, in which B has these keys.
fn with_keys(cluster: &mut TestCluster, pin: Pin, next_pin: Option<Pin>) -> ClientRequest {
    with_members(cluster, A, |member| {
        if member.id == configs::name(B) {
            (member.pin, member.next_pin) = (pin, next_pin);
        }
    })
}

/// F81
/// Promises: P7, P10
#[test]
fn the_key_of_a_voter_changes_to_its_next_one_once_every_voter_has_heard_of_that() {
    let mut cluster = settled(&[V, V, V]);
    let [next, other] = [Pin([0xee; 32]), Pin([0xdd; 32])];
    let old = cluster.disk(A).accepted.config.members.find(&configs::name(B)).unwrap().pin;
    cluster.crash(C);
    cluster.run_for(SECOND);
    let named = with_keys(&mut cluster, old, Some(next));
    assert_committed(&cluster.ask(A, named));
    let early = with_keys(&mut cluster, next, None);
    let at = configs::name(C);
    assert_eq!(*refused(&cluster.ask(A, early)), ChangeRefusal::DocumentMissing { at });
    cluster.restart(C);
    cluster.run_for(SECOND * 5);
    let third = with_keys(&mut cluster, other, None);
    let node = configs::name(B);
    assert_eq!(*refused(&cluster.ask(A, third)), ChangeRefusal::OtherKey { node });
    let changed = with_keys(&mut cluster, next, None);
    assert_committed(&cluster.ask(A, changed));
    cluster.assert_only_acting(A, SECOND * 5);
}

/// F81
/// Promises: P7
#[test]
fn only_the_voter_itself_takes_its_next_key_back() {
    let mut cluster = settled(&[V, V, V]);
    let old = cluster.disk(A).accepted.config.members.find(&configs::name(B)).unwrap().pin;
    let [next, other] = [Pin([0xee; 32]), Pin([0xdd; 32])];
    let named = with_keys(&mut cluster, old, Some(next));
    assert_committed(&cluster.ask(A, named));
    for next_pin in [None, Some(other)] {
        let dropped = with_keys(&mut cluster, old, next_pin);
        let refusal = ChangeRefusal::OtherKey { node: configs::name(B) };
        assert_eq!(*refused(&cluster.ask(A, dropped.clone())), refusal);
        assert_eq!(*refused(&cluster.ask(C, dropped)), refusal);
    }
    cluster.run_for(SECOND);
    let dropped = with_keys(&mut cluster, old, None);
    assert_committed(&cluster.ask(B, dropped));
}
