//! The checker of linearizability, on made-up records.

#[allow(dead_code, reason = "the check of real daemons in `tests/lab` uses the rest")]
pub(crate) mod checker;

use checker::{Edit, Look, Outcome, Record};

fn edit(span: (u64, u64), over: u64, outcome: Outcome) -> Edit {
    let base = Some(if over == 1 { "founded".to_owned() } else { format!("edit-{over}") });
    let tag = match outcome {
        Outcome::Committed(number) => format!("edit-{number}"),
        _ => format!("edit of {}", span.0),
    };
    Edit { asked: span.0, answered: span.1, over: (over, base), tag, outcome }
}

fn record(edits: &[Edit]) -> Record {
    Record { before: (1, "founded".to_owned()), edits: edits.to_vec(), looks: Vec::new() }
}

fn look(at: u64, number: u64, tag: &str) -> Look {
    Look { at, seen: (number, tag.to_owned()) }
}

#[test]
fn edits_that_overlap_may_take_effect_in_either_order() {
    let first = edit((5, 30), 1, Outcome::Committed(2));
    let second = edit((1, 40), 2, Outcome::Committed(3));
    let moved = edit((2, 35), 1, Outcome::Moved(2));
    assert!(record(&[second.clone(), first.clone(), moved.clone()]).is_linearizable());
    // The refusal came before the edit that it speaks of was even asked for.
    let early = Edit { asked: 1, answered: 3, ..moved };
    assert!(!record(&[second, first, early]).is_linearizable());
}

#[test]
fn of_two_edits_of_one_revision_only_one_can_be_committed() {
    let one = edit((1, 10), 1, Outcome::Committed(2));
    let other = Edit { tag: "another".to_owned(), ..one.clone() };
    assert!(record(std::slice::from_ref(&one)).is_linearizable());
    assert!(!record(&[one, other]).is_linearizable());
}

#[test]
fn a_committed_edit_that_is_lost_is_noticed() {
    let first = edit((1, 10), 1, Outcome::Committed(2));
    let over_nothing =
        Edit { over: (2, Some("founded".to_owned())), ..edit((20, 30), 2, Outcome::Committed(3)) };
    assert!(!record(&[first.clone(), over_nothing]).is_linearizable());
    let mut seen = record(&[first]);
    seen.looks = vec![look(11, 2, "edit-2")];
    assert!(seen.is_linearizable());
    seen.looks.push(look(12, 1, "founded"));
    assert!(!seen.is_linearizable(), "it was seen, and then it was not");
}

#[test]
fn a_refused_edit_that_takes_effect_is_noticed() {
    let refused = edit((1, 10), 1, Outcome::Refused);
    let mut seen = record(std::slice::from_ref(&refused));
    assert!(seen.is_linearizable());
    seen.looks = vec![look(20, 2, &refused.tag)];
    assert!(!seen.is_linearizable());
    seen.edits[0].outcome = Outcome::Unknown;
    assert!(seen.is_linearizable(), "an unknown one may take effect");
}

#[test]
fn an_unknown_edit_takes_effect_late_or_never_and_not_before_it_was_asked_for() {
    let unknown = edit((10, 12), 1, Outcome::Unknown);
    let mut seen = record(std::slice::from_ref(&unknown));
    seen.looks = vec![look(99, 1, "founded")];
    assert!(seen.is_linearizable(), "never");
    seen.looks.push(look(100, 2, &unknown.tag));
    assert!(seen.is_linearizable(), "late");
    seen.looks = vec![look(9, 2, &unknown.tag)];
    assert!(!seen.is_linearizable(), "early");
}

#[test]
fn a_revision_that_no_edit_made_is_noticed() {
    assert!(!record(&[edit((1, 10), 1, Outcome::Committed(3))]).is_linearizable());
    assert!(!record(&[edit((1, 10), 1, Outcome::Moved(2))]).is_linearizable());
    assert!(!record(&[edit((1, 10), 1, Outcome::Moved(1))]).is_linearizable());
}
