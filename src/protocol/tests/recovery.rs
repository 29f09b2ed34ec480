//! Tests the start of a new generation after a forced recovery.
//!
//! The new generation begins with a term above every term of the old one. It also waits until every
//! promise that an old voter may have given has expired.

use core::time::Duration;

use crate::durable::{Durable, Identity};
use crate::membership::Failback;
use crate::recovery::{Recovery, Survivor, first_state, first_term};
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;
use crate::types::Term;

/// Returns the parts of an old node's stored state that a recovery uses.
fn survivor(record: &Durable) -> Survivor<'_> {
    Survivor {
        generation: record.identity.generation,
        term: record.term,
        accepted: &record.accepted,
        committed: &record.committed,
        promise_high_water: record.promise_high_water,
    }
}

/// Promises: P1
#[test]
fn a_survivor_that_gave_no_promise_still_waits_for_the_promises_of_other_voters() {
    let settings = Settings::plain(Timing::WAN, Failback::Never);
    let document = configs::document(3, settings, 0);
    let old_state = configs::founding(2, &document);
    assert_eq!(old_state.promise_high_water, Duration::ZERO);

    let identity = Identity { generation: 2, ..old_state.identity.clone() };
    let first = first_state(identity, document, &[survivor(&old_state)]);
    assert_eq!(first.promise_high_water, Timing::WAN.dead_after());
}

/// Promises: P2
#[test]
fn the_term_of_a_new_generation_is_above_that_of_every_survivor() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let document = configs::document(3, settings, 0);
    let states =
        [4, 9, 7].map(|term| Durable { term: Term(term), ..configs::founding(0, &document) });
    let survivors = states.each_ref().map(survivor);
    // Normally, the first term is the wall-clock time in milliseconds.
    assert_eq!(first_term(&survivors, 1_800_000_000_000), Term(1_800_000_000_000));

    // A wall clock that was never set shows only the uptime, so it is useless as a source of terms.
    // The first term is then the highest known term (9) plus a fixed step of 2^19.
    for wall_ms in [3, 600_000, 86_400_000] {
        assert_eq!(first_term(&survivors, wall_ms), Term(9 + (1 << 19)));
    }
}

/// Promises: P2
/// R63
#[test]
fn two_recoveries_whose_clocks_are_behind_the_known_term_begin_in_different_terms() {
    let document = configs::document(3, Settings::plain(Timing::LAN, Failback::Never), 0);
    let old_state = Durable { term: Term(1_900_000_000_000), ..configs::founding(0, &document) };
    // A recovery normally uses the wall-clock time in milliseconds as its first term. Here the
    // clock (1.8e12) is behind the old cluster's term (1.9e12), so that would not do. Two
    // recoveries that begin 5 s apart must still get first terms that are above the old term, and
    // at least 5,000 apart.
    let [one, other] =
        [0, 5_000].map(|ms| first_term(&[survivor(&old_state)], 1_800_000_000_000 + ms));
    assert!(
        one.min(other) > old_state.term && one.0.abs_diff(other.0) >= 5_000,
        "{one} and {other}"
    );
}

/// Promises: P1
#[test]
fn of_two_recoveries_the_one_without_a_master_or_else_the_later_one_ends() {
    let never_had_master = |began| Recovery { began: Term(began), newest: Term(began) };
    let had_master = |began| Recovery { began: Term(began), newest: Term(began + 3) };

    // The recovered clusters are listed from strongest to weakest. When two meet, the weaker one
    // ends. A cluster that has had a master beats one that has not. If that does not decide, the
    // lower first term wins.
    let all = [had_master(100), had_master(200), never_had_master(50), never_had_master(150)];
    for (rank, prevailing) in all.iter().enumerate() {
        for ending in &all[rank + 1..] {
            assert!(ending.ends_beside(prevailing), "{ending:?} beside {prevailing:?}");
            assert!(!prevailing.ends_beside(ending), "{prevailing:?} beside {ending:?}");
        }
    }
}
