//! Tests for two clusters that have the same id but were initialized from different files.
//!
//! Both sides must agree on which of them stops. A running cluster must never stop because of a
//! node that is merely out of date, or that does not belong to it.

use crate::founding::Lineage;
use crate::types::{Hash, Position, Rng, Term};

/// Builds the summary of a cluster's configuration. Revision 1 means that the configuration has
/// never been edited. Term 0 means that the cluster has never had a master. Different values of
/// `hash` stand for different files.
fn lineage(revision: u64, (term, version): (u64, u64), voters: usize, hash: u8) -> Lineage {
    let position = Position { term: Term(term), version };
    Lineage { revision, position, voters, hash: Hash([hash; 32]) }
}

/// Promises: P1
#[test]
fn a_cluster_initialized_from_an_extended_file_yields_to_the_running_cluster() {
    // `alone` is a cluster of one voter that has elected a master. `grown` is a cluster of three
    // voters that has never had one. The cluster without a master stops.
    let alone = lineage(1, (1, 2), 1, 1);
    let grown = lineage(1, (0, 1), 3, 2);
    assert!(grown.stops_for_voter(&alone) && !alone.is_superseded_by_nonmember(&grown));

    // This time the three-voter cluster (`grown`) has elected a master while the single node
    // (`alone`) was down. So it is the single node that stops.
    let grown = lineage(1, (4, 5), 3, 2);
    assert!(!grown.stops_for_voter(&alone) && alone.is_superseded_by_nonmember(&grown));
}

/// Promises: P10
#[test]
fn a_cluster_whose_configuration_was_edited_never_stops_for_another() {
    let edited = lineage(2, (1, 3), 1, 1);
    // `other` is far ahead of `edited` in term and version, but `edited` must not stop for it. That
    // holds whether the configuration of `other` is unedited (revision 1) or edited (revision 7).
    for other in [lineage(1, (90, 91), 3, 2), lineage(7, (90, 91), 3, 2)] {
        assert!(!edited.stops_for_voter(&other) && !edited.is_superseded_by_nonmember(&other));
    }
}

/// Promises: P10
#[test]
fn a_member_that_missed_edits_does_not_mistake_a_new_member_for_another_cluster() {
    // `behind` still has the initial file (revision 1), which lists three voters. `newcomer` has
    // revision 5, which lists four.
    let behind = lineage(1, (1, 2), 3, 1);
    let newcomer = lineage(5, (8, 20), 4, 2);
    assert!(!behind.is_superseded_by_nonmember(&newcomer) && !newcomer.stops_for_voter(&behind));
}

/// Promises: P1
#[test]
fn exactly_one_of_two_clusters_with_different_initial_files_stops() {
    let mut rng = Rng::new(7);
    let mut draw = |count: u64| rng.bits() % count;
    for _ in 0..10_000 {
        let mut random_lineage = |hash| {
            let voters = usize::try_from(1 + draw(3)).unwrap();
            lineage(1, (draw(3), draw(3)), voters, hash)
        };

        // `caller` has connected to `called`, because the cluster.yaml of `caller` lists that node
        // as a voter. The cluster.yaml of `called` does not list `caller`.
        let caller = random_lineage(1);
        let called = random_lineage(2);

        let caller_stops = caller.stops_for_voter(&called);
        let called_stops = called.is_superseded_by_nonmember(&caller);
        assert!(caller_stops != called_stops, "{caller:?} and {called:?}");
    }
}

/// Promises: P1
/// R90
#[test]
fn versions_that_advance_between_the_two_comparisons_do_not_stop_both_clusters() {
    let alone = |version| lineage(1, (1, version), 1, 1);
    let grown = |version| lineage(1, (1, version), 3, 2);

    // Both clusters keep raising their configuration versions, so each can find the other one
    // ahead. First `grown`, at version 5, sees `alone` at 6. Later `alone`, still at 6, sees
    // `grown` at 7. Only `grown` may stop. If the higher version won, both would.
    assert!(grown(5).stops_for_voter(&alone(6)));
    assert!(!alone(6).is_superseded_by_nonmember(&grown(7)));
}
