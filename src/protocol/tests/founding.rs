//! Two clusters with one id: both sides agree which one stops. A node that is only behind, or does
//! not belong to it, never stops a running cluster.

use crate::founding::Lineage;
use crate::types::{Hash, Position, Rng, Term};

fn lineage(revision: u64, position: (u64, u64), voters: usize, hash: u8) -> Lineage {
    let position = Position { term: Term(position.0), version: position.1 };
    Lineage { revision, position, voters, hash: Hash([hash; 32]) }
}

/// Promises: P1
#[test]
fn a_cluster_that_is_founded_from_a_longer_file_stops_beside_the_one_that_runs() {
    let alone = lineage(1, (1, 2), 1, 1);
    let grown = lineage(1, (0, 1), 3, 2);
    assert!(grown.stops_for_voter(&alone) && !alone.is_superseded_by_nonmember(&grown));
    // The same, but the lone node was off and the others have a master.
    let grown = lineage(1, (4, 5), 3, 2);
    assert!(!grown.stops_for_voter(&alone) && alone.is_superseded_by_nonmember(&grown));
}

/// Promises: P10
#[test]
fn a_cluster_that_was_edited_stops_for_nobody() {
    let edited = lineage(2, (1, 3), 1, 1);
    for other in [lineage(1, (90, 91), 3, 2), lineage(7, (90, 91), 3, 2)] {
        assert!(!edited.stops_for_voter(&other) && !edited.is_superseded_by_nonmember(&other));
    }
}

/// Promises: P10
#[test]
fn a_member_that_missed_edits_does_not_take_a_new_one_for_another_cluster() {
    let behind = lineage(1, (1, 2), 3, 1);
    let newcomer = lineage(5, (8, 20), 4, 2);
    assert!(!behind.is_superseded_by_nonmember(&newcomer) && !newcomer.stops_for_voter(&behind));
}

/// Promises: P1
#[test]
fn of_two_founding_documents_exactly_one_side_stops() {
    let mut rng = Rng::new(7);
    let mut draw = |count: u64| rng.bits() % count;
    for _ in 0..10_000 {
        let mut any = |hash| {
            let voters = usize::try_from(1 + draw(3)).unwrap();
            lineage(1, (draw(3), draw(3)), voters, hash)
        };
        let [caller, called] = [any(1), any(2)];
        let stops = [caller.stops_for_voter(&called), called.is_superseded_by_nonmember(&caller)];
        assert!(stops[0] != stops[1], "{caller:?} and {called:?}");
    }
}

/// Promises: P1
/// R90
#[test]
fn attachments_between_two_questions_do_not_stop_both_sides() {
    let [alone, grown] = [|at| lineage(1, (1, at), 1, 1), |at| lineage(1, (1, at), 3, 2)];
    assert!(grown(5).stops_for_voter(&alone(6)));
    assert!(!alone(6).is_superseded_by_nonmember(&grown(7)));
}
