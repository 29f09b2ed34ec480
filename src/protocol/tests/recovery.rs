//! The new generation of a recovered cluster begins above every term, and after every promise, of
//! the old one.

use core::time::Duration;

use crate::durable::{Durable, Identity};
use crate::membership::Failback;
use crate::recovery::{Recovery, Survivor, first_state, first_term};
use crate::tests::sim::configs::{self, Settings};
use crate::timing::Timing;
use crate::types::Term;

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
fn a_survivor_that_never_promised_anything_is_quiet_for_as_long_as_the_others_may_have() {
    let settings = Settings::plain(Timing::WAN, Failback::Never);
    let document = configs::document(3, settings, 0);
    let left = configs::founding(2, &document);
    assert_eq!(left.promise_high_water, Duration::ZERO);
    let identity = Identity { generation: 2, ..left.identity.clone() };
    let first = first_state(identity, document, &[survivor(&left)]);
    assert_eq!(first.promise_high_water, Timing::WAN.dead_after());
}

/// Promises: P2
#[test]
fn the_term_of_a_new_generation_is_above_that_of_every_survivor() {
    let settings = Settings::plain(Timing::LAN, Failback::Never);
    let document = configs::document(3, settings, 0);
    let left =
        [4, 9, 7].map(|term| Durable { term: Term(term), ..configs::founding(0, &document) });
    let left = left.each_ref().map(survivor);
    assert_eq!(first_term(&left, 1_800_000_000_000), Term(1_800_000_000_000));
    // The clock was never set, and shows how long the machine runs: a later one could be below.
    for wall_ms in [3, 600_000, 86_400_000] {
        assert_eq!(first_term(&left, wall_ms), Term(9 + (1 << 19)));
    }
}

/// Promises: P2
/// R63
#[test]
fn two_recoveries_whose_clocks_are_behind_the_known_term_begin_in_different_terms() {
    let document = configs::document(3, Settings::plain(Timing::LAN, Failback::Never), 0);
    let left = Durable { term: Term(1_900_000_000_000), ..configs::founding(0, &document) };
    let [one, other] = [0, 5_000].map(|ms| first_term(&[survivor(&left)], 1_800_000_000_000 + ms));
    assert!(one.min(other) > left.term && one.0.abs_diff(other.0) >= 5_000, "{one} and {other}");
}

/// Promises: P1
#[test]
fn of_two_recoveries_exactly_one_ends_the_later_one_or_one_that_had_no_master() {
    let unled = |began| Recovery { began: Term(began), newest: Term(began) };
    let led = |began| Recovery { began: Term(began), newest: Term(began + 3) };
    let all = [led(100), led(200), unled(50), unled(150)];
    for (rank, older) in all.iter().enumerate() {
        for younger in &all[rank + 1..] {
            assert!(younger.ends_beside(older), "{younger:?} beside {older:?}");
            assert!(!older.ends_beside(younger), "{older:?} beside {younger:?}");
        }
    }
}
