//! Tests membership changes. An edit changes at most one voter, and is refused if it could leave
//! the cluster without a majority.

use std::assert_matches;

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

// The tests list the role of each node in the order of their names: `V` is a voter, and `O` an
// observer.
const V: MemberRole = MemberRole::Voter;
const O: MemberRole = MemberRole::Observer;

const SETTINGS: Settings = Settings::plain(Timing::LAN, Failback::Never);
const SECOND: Duration = Duration::from_secs(1);

/// Returns a cluster with these roles and `A` as master. It has run long enough for all nodes to be
/// connected and up to date.
fn settled(roles: &[MemberRole]) -> TestCluster {
    let mut cluster = TestCluster::led_by_a_with(None, roles, SETTINGS);
    cluster.run_for(SECOND * 5);
    cluster
}

/// Returns the reason for which a membership change was refused. Panics on any other reply.
fn refused(answer: &ClientReply) -> &ChangeRefusal {
    match answer {
        ClientReply::Edited(EditOutcome::Rejected(Rejection::Members(refusal))) => refusal,
        other => panic!("not a refused membership change: {other:?}"),
    }
}

fn assert_committed(answer: &ClientReply) {
    assert_matches!(answer, ClientReply::Edited(EditOutcome::Committed { .. }));
}

/// Returns the names of the voters in the cluster configuration that `node` has on disk.
fn voters(cluster: &TestCluster, node: usize) -> Vec<String> {
    let document = cluster.disk(node).accepted;
    document.config.members.voters().map(|member| member.id.to_string()).collect()
}

/// Returns a request that edits the cluster configuration of `node` by applying `change` to every
/// member.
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
    let members = Membership::new(members).expect("the members are unique");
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

    // A majority is three of four voters, so `B` can only be elected with the new voter's vote.
    cluster.crash(A);
    cluster.await_master(B);
    cluster.assert_only_acting(B, SECOND * 5);
}

/// Promises: P4, P7
/// F116
#[test]
fn a_removed_voter_does_not_count_towards_the_majority() {
    let mut cluster = settled(&[V, V, V, V]);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, O]));
    assert_eq!(voters(&cluster, A), ["a", "b", "c"]);

    cluster.crash(B);
    cluster.assert_only_acting(A, SECOND * 5);

    cluster.crash(C);
    cluster.await_no_master();
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.acting(), None, "the removed voter d does not count");
}

/// Promises: P1, P4
/// F67
#[test]
fn an_edit_that_adds_or_removes_two_voters_is_refused() {
    let mut cluster = settled(&[V, V, V, V, O, O]);
    // The cluster starts with four voters (`V`) and two observers (`O`). Each of these edits
    // changes two voters at once, and is refused: the first adds two, the second removes two, and
    // the third adds one and removes another.
    for roles in [[V, V, V, V, V, V], [V, V, O, O, O, O], [V, V, V, O, V, O]] {
        assert_eq!(refused(&cluster.edit_roles(A, &roles)), &ChangeRefusal::TwoAtOnce);
    }
    cluster.assert_only_acting(A, SECOND * 5);
}

/// F63
/// Promises: P10
#[test]
fn changing_the_disk_of_a_voter_counts_as_two_voter_changes() {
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
    for role_of_master in [O, MemberRole::Witness] {
        let answer = cluster.edit_roles(A, &[role_of_master, V, V]);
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
fn only_an_existing_observer_can_become_a_voter() {
    let mut cluster = settled(&[V, V, V]);
    let answer = cluster.edit_roles(A, &[V, V, V, V]);
    let node = configs::name(D);
    assert_eq!(refused(&answer), &ChangeRefusal::NotAnObserver { node });

    // This edit promotes the observer `D` and also changes its disk. It is refused, because with
    // another disk, `D` counts as a new node and not as the existing observer.
    let mut cluster = settled(&[V, V, V, O]);
    let other_disk = with_members(&mut cluster, A, |member| {
        if member.id == configs::name(D) {
            member.role = V;
            member.storage = configs::storage(8);
        }
    });

    let node = configs::name(D);
    assert_eq!(refused(&cluster.ask(A, other_disk)), &ChangeRefusal::NotAnObserver { node });
}

/// R46, F70
/// Promises: P7
#[test]
fn an_observer_that_is_down_just_restarted_or_lagging_cannot_become_a_voter() {
    let not_caught_up =
        ChangeRefusal::NotCaughtUp { node: configs::name(D), unheard: None, lease_shortfall: None };
    let mut cluster = settled(&[V, V, V, O]);

    cluster.crash(D);
    cluster.run_for(SECOND);
    assert_eq!(refused(&cluster.edit_roles(A, &[V, V, V, V])), &not_caught_up, "d is down");

    cluster.restart(D);
    // `peers[2]` in the status of `A` is node `D`.
    cluster.await_that("d is reachable again", |cluster| cluster.status(A).peers[2].is_heard);
    assert_eq!(
        refused(&cluster.edit_roles(A, &[V, V, V, V])),
        &not_caught_up,
        "d has just restarted"
    );
    cluster.run_for(SECOND * 3);

    // The messages of `D` still reach the master, but the next revision never reaches `D`.
    cluster.cut_one_way(A, D);
    assert_committed(&cluster.edit(A, Failback::After(SECOND * 77)));
    assert_eq!(refused(&cluster.edit_roles(A, &[V, V, V, V])), &not_caught_up, "d lags behind");

    cluster.heal();
    cluster.run_for(SECOND * 3);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, V]));
}

/// F70
/// Promises: P7
#[test]
fn an_observer_becomes_a_voter_only_if_its_links_to_all_voters_work_both_ways() {
    let mut cluster = settled(&[V, V, V, O]);
    for (speaker, listener) in [(A, D), (B, D), (D, C)] {
        cluster.cut_one_way(speaker, listener);
        cluster.run_for(SECOND * 3);

        let node = configs::name(D);
        let unheard =
            Some(Unheard { speaker: configs::name(speaker), listener: configs::name(listener) });
        let refusal = ChangeRefusal::NotCaughtUp { node, unheard, lease_shortfall: None };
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
fn a_voter_is_added_only_if_every_voter_has_the_latest_configuration() {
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
fn a_master_whose_disk_was_last_to_store_an_edit_can_still_add_a_voter() {
    let mut cluster = settled(&[V, V, V, O]);
    cluster.slow_disk(A, Duration::from_millis(30));
    assert_committed(&cluster.edit_timing(A, Timing::LAN));
    assert_ne!(
        cluster.disk(A).accepted.revision,
        cluster.disk(B).accepted.revision,
        "the edit has not reached a's disk yet"
    );

    cluster.run_for(SECOND * 5);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, V]));
}

/// R48, F69
/// Promises: P4, P7
#[test]
fn a_voter_that_missed_the_promotion_of_a_new_voter_still_elects_it() {
    let mut cluster = settled(&[V, V, O]);
    cluster.cut(A, B);
    assert_committed(&cluster.edit_roles(A, &[V, V, V]));
    assert_eq!(voters(&cluster, B), ["a", "b"], "b missed the edit");

    cluster.crash(A);
    cluster.await_no_master();
    cluster.await_that("b or c acts as master", |cluster| cluster.acting().is_some());
    assert_eq!(voters(&cluster, B), ["a", "b", "c"]);
}

/// R45, F74
/// Promises: P7
#[test]
fn a_voter_is_not_removed_if_the_reachable_voters_would_be_no_majority() {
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
fn two_dead_voters_are_replaced_one_after_the_other_without_a_change_of_master() {
    let mut cluster = settled(&[V, V, V, V, V, O, O]);
    cluster.crash(D);
    cluster.crash(E);
    cluster.run_for(SECOND);

    // Remove the dead voter `D`.
    assert_committed(&cluster.edit_roles(A, &[V, V, V, O, V, O, O]));
    cluster.run_for(SECOND);

    // A new voter cannot be added while the dead voter `E` lacks the latest configuration.
    let early = cluster.edit_roles(A, &[V, V, V, O, V, V, O]);
    let at = configs::name(E);
    assert_eq!(
        refused(&early),
        &ChangeRefusal::DocumentMissing { at },
        "dead voters must be removed first"
    );

    // Remove `E`, and then promote the two observers one at a time.
    for roles in [[V, V, V, O, O, O, O], [V, V, V, O, O, V, O], [V, V, V, O, O, V, V]] {
        assert_committed(&cluster.edit_roles(A, &roles));
        cluster.assert_only_acting(A, SECOND * 5);
    }

    assert_eq!(voters(&cluster, A), ["a", "b", "c", "f", "g"]);
}

/// F72
/// Promises: P10
#[test]
fn a_voter_removed_while_it_was_unreachable_causes_no_election_when_it_returns() {
    let mut cluster = settled(&[V, V, V, V]);
    cluster.isolate(D);
    assert_committed(&cluster.edit_roles(A, &[V, V, V, O]));
    cluster.run_for(SECOND * 60);

    let term = cluster.term(A);
    cluster.heal();
    cluster.assert_only_acting(A, SECOND * 20);

    assert_eq!(cluster.term(A), term);
    assert_eq!(voters(&cluster, D), ["a", "b", "c"], "d has learned of its removal");
}

/// F73
/// Promises: P4, P10
#[test]
fn the_removal_of_a_voter_by_a_master_in_a_minority_is_not_committed() {
    let mut cluster = settled(&[V, V, V, V, V]);
    for other in [C, D, E] {
        cluster.cut(A, other);
        cluster.cut(B, other);
    }

    assert_eq!(cluster.edit_roles(A, &[V, V, V, V, O]), ClientReply::Edited(EditOutcome::Unknown));
    cluster.await_master(C);

    cluster.heal();
    cluster.await_that("all nodes have the majority's configuration", |cluster| {
        (A..=E).all(|node| cluster.disk(node).accepted == cluster.disk(C).accepted)
    });
    assert_eq!(voters(&cluster, A), ["a", "b", "c", "d", "e"]);
}

/// R42, F45
/// Promises: P1, P6
#[test]
fn a_lease_rests_on_the_current_voters_and_not_on_removed_ones() {
    // Of the five voters, `B` and `C` are cut off from the master `A`. `A`, `D` and `E` are still a
    // majority, and keep renewing the lease. If `E` stops being a voter, `A` and `D` are only two
    // of four. The lease then lasts only as long as the last promise that `B` or `C` gave before
    // the cut.
    let cut_off_b_and_c = || {
        let settings = Settings::plain(Timing::DEFAULT, Failback::Never);
        let mut cluster = TestCluster::led_by_a_with(None, &[V; 5], settings);
        cluster.run_for(SECOND * 10);
        cluster.cut_one_way(A, B);
        cluster.cut_one_way(A, C);
        cluster
    };

    // `B` and `C` have been cut off for three seconds, so their promises to support the master `A`
    // are about to expire. If `E` became an observer, `A` would need one of those promises for its
    // majority, and would lose its lease almost at once. The edit is therefore refused.
    let mut cluster = cut_off_b_and_c();
    cluster.run_for(SECOND * 3);
    let answer = cluster.edit_roles(A, &[V, V, V, V, O]);
    assert_eq!(answer, ClientReply::Edited(EditOutcome::Rejected(Rejection::LeaseTooShort)));
    cluster.assert_only_acting(A, SECOND * 5);

    // This time `B` and `C` have been cut off for only one second, so their promises to support `A`
    // last long enough. The edit that makes `E` an observer is accepted. The lease then depends on
    // those promises, and so becomes shorter.
    let mut cluster = cut_off_b_and_c();
    cluster.run_for(SECOND);
    let before = cluster.status(A).lease_left.expect("a leads");
    cluster.propose_roles(A, &[V, V, V, V, O]);
    cluster.await_that("the edit is on a's disk", |cluster| voters(cluster, A).len() == 4);

    let after = cluster.status(A).lease_left.expect("a leads");
    assert!(after + SECOND / 4 < before, "{before:?} before, {after:?} after");

    cluster.await_no_master();
    cluster.heal();
    cluster.await_that("a node acts as master", |cluster| cluster.acting().is_some());
}

/// Promises: P7
#[test]
fn an_edit_that_would_make_the_lease_depend_on_a_deviant_clock_is_refused() {
    let mut cluster = settled(&[V, V, V]);
    // The clock of `C` runs 3% fast, so the master's lease cannot rely on `C`. If `B` became an
    // observer, every majority would need `C`. That edit is therefore rejected.
    cluster.run_clocks_off(C, 30_000);
    cluster.run_for(SECOND * 90);
    let answer = cluster.edit_roles(A, &[V, O, V]);
    assert_matches!(answer, ClientReply::Edited(EditOutcome::Rejected(_)));
    cluster.assert_only_acting(A, SECOND * 5);
}

/// Promises: P7
#[test]
fn a_voter_whose_round_trip_is_too_long_for_the_timing_is_not_added() {
    let ms = Duration::from_millis;
    let timing =
        Timing::new(ms(50), ms(1_000), ms(100), 10_000, ms(20)).expect("the timing is valid");
    let settings = Settings::plain(timing, Failback::Never);
    let mut cluster = TestCluster::led_by_a_with(None, &[V, O], settings);
    cluster.set_delay(ms(60));
    cluster.run_for(SECOND * 5);

    let answer = cluster.edit_roles(A, &[V, V]);
    assert_matches!(
        answer,
        ClientReply::Edited(EditOutcome::Rejected(Rejection::TooFarApart { .. }))
    );
    cluster.assert_only_acting(A, SECOND * 5);
}

/// F81
/// Promises: P7
#[test]
fn the_key_of_a_voter_cannot_change_unless_it_was_announced_as_its_next_key() {
    let mut cluster = settled(&[V, V, V]);
    let client_request = with_members(&mut cluster, A, |member| {
        if member.id == configs::name(B) {
            // `pin` identifies the member's key. Flipping some bits makes it another key.
            member.pin.0[0] ^= 0xff;
        }
    });

    let answer = cluster.ask(A, client_request);
    assert_eq!(*refused(&answer), ChangeRefusal::OtherKey { node: configs::name(B) });
}

/// Returns a request that edits the cluster configuration of `A` so that `B` has these keys.
fn with_keys(cluster: &mut TestCluster, pin: Pin, next_pin: Option<Pin>) -> ClientRequest {
    with_members(cluster, A, |member| {
        if member.id == configs::name(B) {
            member.pin = pin;
            member.next_pin = next_pin;
        }
    })
}

/// F81
/// Promises: P7, P10
#[test]
fn a_voter_switches_to_its_next_key_only_after_every_voter_has_received_that_key() {
    let mut cluster = settled(&[V, V, V]);
    let next = Pin([0xee; 32]);
    let other = Pin([0xdd; 32]);
    let old = cluster.disk(A).accepted.config.members.find(&configs::name(B)).unwrap().pin;

    // `C` is down while `B` announces its next key, so `C` would not recognize that key. The edit
    // that makes `B` start using the key is therefore refused.
    cluster.crash(C);
    cluster.run_for(SECOND);
    let announcement = with_keys(&mut cluster, old, Some(next));
    assert_committed(&cluster.ask(A, announcement));
    let early = with_keys(&mut cluster, next, None);
    let at = configs::name(C);
    assert_eq!(*refused(&cluster.ask(A, early)), ChangeRefusal::DocumentMissing { at });

    // Once `C` has caught up, `B` can switch keys, but only to the one that it announced. A switch
    // to the key `other` is refused.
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
fn only_the_voter_itself_can_withdraw_its_next_key() {
    let mut cluster = settled(&[V, V, V]);
    let old = cluster.disk(A).accepted.config.members.find(&configs::name(B)).unwrap().pin;
    let next = Pin([0xee; 32]);
    let other = Pin([0xdd; 32]);
    let announcement = with_keys(&mut cluster, old, Some(next));
    assert_committed(&cluster.ask(A, announcement));

    // Only `B` itself may withdraw or replace the key that it has announced as its next key. The
    // same requests are refused if they come through `A` or `C`.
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
