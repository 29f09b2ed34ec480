//! Tests the linearizability checker with hand-written histories.

#[allow(dead_code, reason = "the check of real daemons in `tests/lab` uses the rest")]
pub(crate) mod checker;

use checker::{Edit, Look, Outcome, Record};

/// Returns an edit that is based on revision `over`, was requested at the time `asked`, and got its
/// reply at the time `answered`.
///
/// By convention, revision 1 has the content `founded`, and revision `n` has the content `edit-n`.
fn edit((asked, answered): (u64, u64), over: u64, outcome: Outcome) -> Edit {
    let base = Some(if over == 1 { "founded".to_owned() } else { format!("edit-{over}") });
    let tag = match outcome {
        Outcome::Committed(number) => format!("edit-{number}"),
        _ => format!("edit of {}", asked),
    };
    Edit { asked, answered, over: (over, base), tag, outcome }
}

/// Returns a history of `edits` that starts at revision 1, whose content is `founded`.
fn record(edits: &[Edit]) -> Record {
    Record { before: (1, "founded".to_owned()), edits: edits.to_vec(), looks: Vec::new() }
}

/// Returns a read at time `at` that saw revision `number` with the content `tag`.
fn look(at: u64, number: u64, tag: &str) -> Look {
    Look { at, seen: (number, tag.to_owned()) }
}

#[test]
fn edits_that_overlap_may_take_effect_in_either_order() {
    let first = edit((5, 30), 1, Outcome::Committed(2));
    let second = edit((1, 40), 2, Outcome::Committed(3));
    let moved = edit((2, 35), 1, Outcome::Moved(2));
    assert!(record(&[second.clone(), first.clone(), moved.clone()]).is_linearizable());

    // This refusal reports revision 2 at time 3. That is impossible, because the edit that creates
    // revision 2 is only requested at time 5.
    let early = Edit { asked: 1, answered: 3, ..moved };
    assert!(!record(&[second, first, early]).is_linearizable());
}

#[test]
fn only_one_of_two_edits_based_on_the_same_revision_can_be_committed() {
    let one = edit((1, 10), 1, Outcome::Committed(2));
    let other = Edit { tag: "another".to_owned(), ..one.clone() };
    assert!(record(std::slice::from_ref(&one)).is_linearizable());
    assert!(!record(&[one, other]).is_linearizable());
}

#[test]
fn a_committed_edit_that_is_lost_is_noticed() {
    let first = edit((1, 10), 1, Outcome::Committed(2));
    // This edit claims that revision 2 had the initial content (`founded`). But revision 2 is what
    // the first edit wrote, so that edit would have been lost.
    let ignores_first =
        Edit { over: (2, Some("founded".to_owned())), ..edit((20, 30), 2, Outcome::Committed(3)) };
    assert!(!record(&[first.clone(), ignores_first]).is_linearizable());

    let mut history = record(&[first]);
    history.looks = vec![look(11, 2, "edit-2")];
    assert!(history.is_linearizable());

    history.looks.push(look(12, 1, "founded"));
    assert!(!history.is_linearizable(), "revision 1 was read after revision 2");
}

#[test]
fn a_refused_edit_that_takes_effect_is_noticed() {
    let refused = edit((1, 10), 1, Outcome::Refused);
    let mut history = record(std::slice::from_ref(&refused));
    assert!(history.is_linearizable());

    history.looks = vec![look(20, 2, &refused.tag)];
    assert!(!history.is_linearizable());

    history.edits[0].outcome = Outcome::Unknown;
    assert!(history.is_linearizable(), "an edit with an unknown outcome may take effect");
}

#[test]
fn an_edit_with_unknown_outcome_may_apply_late_or_never_but_not_before_its_request() {
    let unknown = edit((10, 12), 1, Outcome::Unknown);
    let mut history = record(std::slice::from_ref(&unknown));

    history.looks = vec![look(99, 1, "founded")];
    assert!(history.is_linearizable(), "the edit may never take effect");

    history.looks.push(look(100, 2, &unknown.tag));
    assert!(history.is_linearizable(), "the edit may take effect late");

    history.looks = vec![look(9, 2, &unknown.tag)];
    assert!(!history.is_linearizable(), "the edit cannot take effect before its request");
}

#[test]
fn a_revision_that_no_edit_made_is_noticed() {
    // The edit skips revision 2.
    assert!(!record(&[edit((1, 10), 1, Outcome::Committed(3))]).is_linearizable());
    // The edit is refused on the grounds that the current revision is 2, but no edit has created
    // that revision.
    assert!(!record(&[edit((1, 10), 1, Outcome::Moved(2))]).is_linearizable());
    // The edit is based on revision 1, yet it is refused on the grounds that the current revision
    // has changed to 1. That is contradictory.
    assert!(!record(&[edit((1, 10), 1, Outcome::Moved(1))]).is_linearizable());
}
