//! Tests that a deadline stays safe although its supervisor never learns of a later edit, and that
//! changes of voters wait no longer than this requires (R304).

use std::assert_matches;

use core::time::Duration;

use super::test_cluster::{A, B, C, TestCluster};
use crate::effects::{ClientReply, EditOutcome, Rejection};
use crate::membership::{ChangeRefusal, Failback, MemberRole};
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;

// The tests list the role of each node in the order of their names: `V` is a voter, and `O` an
// observer.
const V: MemberRole = MemberRole::Voter;
const O: MemberRole = MemberRole::Observer;

const SECOND: Duration = Duration::from_secs(1);

/// R304, F173: the simulator's invariants check that the program on `A` never runs beside another.
/// Promises: P1
#[test]
fn two_new_voters_cannot_elect_a_master_while_a_hung_supervisor_has_its_old_deadline() {
    let mut cluster = two_voters_after_a_long_timing();
    cluster.propose_roles(A, &[V, V, V]);
    cluster.run_for(SECOND);

    cluster.pause(A);
    cluster.run_for(SECOND * 10);
    assert_eq!(cluster.acting(), Some(A), "the supervisor has kept its deadline");
    cluster.await_no_master();
}

/// R304
#[test]
fn after_a_shortened_timing_the_second_new_voter_waits_until_the_long_lease_has_ended() {
    let mut cluster = two_voters_after_a_long_timing();

    let shortfall = shortfall_in(&cluster.edit_roles(A, &[V, V, V]));
    assert!((SECOND * 10..SECOND * 13).contains(&shortfall), "{shortfall:?}");
    assert_eq!(cluster.status(A).lease_shortfall, Some(shortfall));

    // A follower that forwards the edit learns the reason too.
    cluster.assert_only_acting(A, shortfall - SECOND);
    assert!(shortfall_in(&cluster.edit_roles(B, &[V, V, V])) < SECOND * 2);

    cluster.assert_only_acting(A, SECOND * 2);
    assert_eq!(cluster.status(A).lease_shortfall, None);
    assert_committed(&cluster.edit_roles(A, &[V, V, V]));
}

/// R304
#[test]
fn an_edit_that_keeps_the_voters_does_not_wait_for_an_earlier_lease() {
    let mut cluster = two_voters_after_a_long_timing();

    assert!(cluster.status(A).lease_shortfall.is_some());
    assert_committed(&cluster.edit_roles(A, &[V, MemberRole::Witness, O]));
}

/// R304
#[test]
fn while_the_timing_stays_no_change_of_voters_delays_the_next() {
    for timing in [Timing::LAN, Timing::DEFAULT, Timing::WAN, Timing::auto()] {
        let mut cluster = settled(&[V, O, O], timing);
        for roles in [[V, V, O], [V, V, V], [V, O, V], [V, O, O]] {
            assert_committed(&cluster.edit_roles(A, &roles));
            assert_eq!(cluster.status(A).lease_shortfall, None, "{timing:?}");

            // The next voter has to connect to all others first (R46).
            cluster.run_for(SECOND * 3);
        }
    }
}

/// R304: the surviving voter has promised as long as the old lease lasts.
#[test]
fn a_dead_voter_is_replaced_at_once_after_a_shortened_timing() {
    let mut cluster = settled(&[V, V, V, O], Timing::WAN);
    cluster.crash(C);
    cluster.run_for(SECOND * 10);
    set_timing(&mut cluster, Timing::LAN);

    assert_committed(&cluster.edit_roles(A, &[V, V, O, O]));
    cluster.run_for(SECOND / 4);
    assert_committed(&cluster.edit_roles(A, &[V, V, O, V]));
}

fn settled(roles: &[MemberRole], timing: Timing) -> TestCluster {
    let settings = Settings::plain(timing, Failback::Never);
    let mut cluster = TestCluster::led_by_a_with(None, roles, settings);
    cluster.run_for(SECOND * 5);
    cluster
}

/// Returns a cluster with the default timing, in which `B` has just become the second voter. The
/// supervisor of `A` has kept a deadline from a `dead_after` of 20 s, under which `A` was alone.
fn two_voters_after_a_long_timing() -> TestCluster {
    let short = Timing::DEFAULT;
    let long = Timing::new(
        short.heartbeat(),
        SECOND * 20,
        short.stop(),
        short.drift_ppm(),
        short.stagger(),
    );
    let mut cluster = settled(&[V, O, O], short);

    cluster.isolate(A);
    set_timing(&mut cluster, long.expect("longer promises are legal"));
    cluster.hang_client(A);
    set_timing(&mut cluster, short);
    cluster.heal();
    cluster.run_for(SECOND * 2);

    // The first change does not wait, because `B` cannot be elected without the vote of `A`.
    assert_committed(&cluster.edit_roles(A, &[V, V, O]));
    cluster.run_for(SECOND * 2);
    cluster
}

fn set_timing(cluster: &mut TestCluster, timing: Timing) {
    cluster.propose_timing(A, timing);
    cluster.await_that("the timing is committed", |cluster| {
        configs::settings(&cluster.disk(A).committed).timing == timing
    });
}

#[track_caller]
fn assert_committed(reply: &ClientReply) {
    assert_matches!(reply, ClientReply::Edited(EditOutcome::Committed { .. }));
}

/// Returns the wait that a refusal for an earlier lease announces.
#[track_caller]
fn shortfall_in(reply: &ClientReply) -> Duration {
    match reply {
        ClientReply::Edited(EditOutcome::Rejected(Rejection::Members(
            ChangeRefusal::NotCaughtUp { lease_shortfall: Some(shortfall), .. },
        ))) => *shortfall,
        _ => panic!("the edit does not wait for a lease: {reply:?}"),
    }
}
