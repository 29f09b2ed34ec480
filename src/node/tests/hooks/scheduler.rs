//! Which hook runs when, and what its failure means.

use std::time::Duration;

use quorate_config::settings::hooks::OnFail;
use quorate_node::hooks::scheduler::{CHECK_EVERY, HookPolicy, SchedulerInput, State};
use quorate_protocol::types::{Rng, Term};
use quorate_protocol::undo::UndoState;
use quorate_supervisor::hooks::messages::HookExit;

use super::harness::{ALL, STOP, SchedulerHarness};

const OK: HookExit = HookExit::Code(0);
const FAILED: HookExit = HookExit::Code(3);
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn the_backup_hook_runs_once_at_start_and_before_anybody_may_elect_this_node() {
    let mut harness = SchedulerHarness::new(ALL);
    assert_eq!(harness.begun, [State::Backup]);
    assert_eq!(harness.is_ready, Some(false));
    harness.ends(OK);
    assert_eq!(harness.is_ready, Some(true));
    harness.passes(SECOND * 100);
    assert_eq!(harness.begun, [State::Backup]);
    assert_eq!(harness.recorded, Some(State::Backup));
}

#[test]
fn a_node_without_hooks_is_ready_and_runs_none() {
    let none = HookPolicy { has_master: false, has_backup: false, has_no_quorum: false, ..ALL };
    let mut harness = SchedulerHarness::new(none);
    assert_eq!(harness.is_ready, Some(true));
    harness.is_granted();
    harness.is_stopped();
    assert_eq!(harness.acts_in(), None);
    assert!(harness.begun.is_empty());
}

/// Promises: P6
#[test]
fn a_stop_is_confirmed_only_when_the_guard_says_that_nothing_lives() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.is_granted();
    harness.ends(OK);
    harness.is_stopped();
    harness.passes(SECOND / 2);
    assert_eq!(harness.acts_in(), Some(term));
    harness.undoes(OK);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.said, ["stop", "confirm"]);
    assert_eq!(harness.begun, [State::Master(term)], "the guard ran backup");
    assert_eq!(harness.applied(), Some(State::Backup));
}

/// R83, R84
#[test]
fn a_planned_end_retries_backup_and_is_confirmed_when_that_has_succeeded() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.is_granted();
    harness.ends(OK);
    harness.drains_for(SECOND * 10);
    harness.undoes(FAILED);
    harness.drains_for(SECOND);
    assert_eq!((harness.acts_in(), harness.undo_state()), (Some(term), UndoState::Pending(term)));
    harness.undoes(OK);
    assert_eq!((harness.acts_in(), harness.undo_state()), (None, UndoState::Done));
}

/// R85
#[test]
fn after_a_planned_end_that_was_not_undone_master_runs_again_in_the_next_term() {
    let mut harness = SchedulerHarness::ready(HookPolicy { retries: 0, ..ALL });
    let term = harness.is_granted();
    harness.ends(OK);
    harness.is_drained();
    harness.undoes(FAILED);
    assert_eq!((harness.acts_in(), harness.undo_state()), (None, UndoState::Failed(term)));
    let next = harness.is_granted();
    assert_eq!(harness.begun, [State::Master(term), State::Master(next)]);
    assert_eq!(harness.is_ready, Some(true));
}

/// R84
#[test]
fn a_node_that_has_just_started_is_not_undone_before_backup_has_succeeded() {
    let mut harness = SchedulerHarness::new(ALL);
    assert_eq!(harness.undo_state(), UndoState::Pending(Term(0)));
    harness.ends(FAILED);
    harness.passes(SECOND);
    assert_eq!(harness.undo_state(), UndoState::Failed(Term(0)));
    harness.ends(OK);
    assert_eq!(harness.undo_state(), UndoState::Done);
}

#[test]
fn five_role_changes_during_one_hook_end_in_the_last_role_with_nothing_in_between() {
    let mut harness = SchedulerHarness::new(ALL);
    for _ in 0..2 {
        harness.is_granted();
        harness.is_stopped();
        assert_eq!(harness.acts_in(), None, "nothing acted, so nothing holds it up");
    }
    let last = harness.is_granted();
    harness.ends(OK);
    assert_eq!(harness.begun, [State::Backup, State::Master(last)]);
    harness.ends(OK);
    assert_eq!(harness.applied(), Some(State::Master(last)));
    assert_eq!(last, Term(3));
}

#[test]
fn what_was_wanted_only_while_another_hook_ran_is_never_run() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.hear(SchedulerInput::Quorum(false));
    assert_eq!(harness.begun, [State::NoQuorum]);
    harness.hear(SchedulerInput::Quorum(true));
    harness.hear(SchedulerInput::Quorum(false));
    harness.hear(SchedulerInput::Quorum(true));
    harness.is_granted();
    harness.ends(OK);
    assert_eq!(harness.begun, [State::NoQuorum, State::Master(Term(1))]);
}

#[test]
fn a_hook_killed_because_mastership_ended_has_not_failed() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.is_granted();
    harness.is_stopped();
    harness.undoes(OK);
    assert_eq!(harness.said, ["stop", "confirm"]);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn a_failed_hook_is_tried_again_after_one_two_and_four_seconds() {
    let mut harness = SchedulerHarness::ready(HookPolicy { retries: 3, ..ALL });
    harness.is_granted();
    for (pause, tries) in [(1, 2), (2, 3), (4, 4)] {
        harness.ends(FAILED);
        harness.passes(SECOND * pause - Duration::from_millis(1));
        assert!(!harness.runs(), "too early");
        harness.passes(Duration::from_millis(1));
        assert_eq!(harness.begun.len(), tries);
    }
    assert!(harness.said.is_empty());
}

/// F102, F104
#[test]
fn a_master_hook_that_failed_for_good_hands_over_and_is_tried_again_if_nobody_takes_it() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.is_granted();
    for _ in 0..3 {
        harness.ends(FAILED);
        harness.passes(SECOND * 10);
    }
    assert_eq!(harness.said, ["give-up", "step-down"]);
    harness.ends(FAILED);
    assert_eq!(harness.said, ["give-up", "step-down", "step-down"]);
    harness.is_stopped();
    harness.undoes(OK);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.applied(), Some(State::Backup));
}

#[test]
fn a_master_hook_that_failed_for_good_is_tried_for_ever_where_that_is_wanted() {
    let mut harness = SchedulerHarness::ready(HookPolicy { on_fail: OnFail::Retry, ..ALL });
    harness.is_granted();
    for _ in 0..20 {
        harness.ends(FAILED);
        harness.passes(SECOND * 60);
        assert!(harness.runs());
    }
    assert_eq!(harness.said, ["give-up"]);
}

#[test]
fn a_failed_master_hook_is_ignored_where_that_is_wanted() {
    let mut harness =
        SchedulerHarness::ready(HookPolicy { on_fail: OnFail::Ignore, retries: 0, ..ALL });
    let term = harness.is_granted();
    harness.ends(FAILED);
    assert_eq!(harness.applied(), Some(State::Master(term)));
    assert_eq!(harness.said, ["give-up"]);
}

#[test]
fn a_node_whose_backup_hook_failed_may_not_be_elected_until_it_succeeds() {
    let mut harness = SchedulerHarness::new(ALL);
    for _ in 0..10 {
        harness.ends(FAILED);
        assert_eq!(harness.is_ready, Some(false));
        harness.passes(SECOND * 60);
    }
    assert_eq!(harness.said, ["give-up"]);
    harness.ends(OK);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn a_mastership_that_was_not_undone_in_time_is_undone_later_and_the_node_not_elected_before() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.is_granted();
    harness.ends(OK);
    harness.is_stopped();
    harness.undoes(HookExit::Stopped);
    assert_eq!(harness.said, ["stop", "late", "confirm"]);
    assert_eq!(harness.is_ready, Some(false));
    assert_eq!(harness.recorded, None);
    harness.ends(OK);
    assert_eq!(harness.begun.last(), Some(&State::Backup));
    assert_eq!(harness.is_ready, Some(true));
}

/// Promises: P6
#[test]
fn a_guard_that_ends_mastership_by_its_own_clocks_ends_it_for_good() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.is_granted();
    harness.ends(OK);
    harness.undoes(OK);
    assert_eq!(harness.said, ["end", "confirm"]);
    harness.passes(SECOND * 100);
    assert_eq!(harness.begun, [State::Master(Term(1))]);
}

/// Promises: P6
#[test]
fn a_lost_guard_ends_mastership_and_the_next_one_undoes_it_before_that_is_confirmed() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.is_granted();
    harness.loses_its_guard();
    assert_eq!(harness.said, ["end"]);
    assert_eq!(harness.is_ready, Some(false));
    assert_eq!(harness.acts_in(), Some(term));
    harness.hear(SchedulerInput::Ready);
    assert!(harness.is_armed());
    harness.undoes(OK);
    assert_eq!(harness.said, ["end", "stop", "confirm"]);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn where_no_new_guard_comes_in_time_a_lost_one_is_confirmed_and_backup_runs_later() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.is_granted();
    harness.ends(OK);
    harness.loses_its_guard();
    harness.passes(SECOND);
    assert_eq!(harness.said, ["end", "late", "confirm"]);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.is_ready, Some(false));
    harness.hear(SchedulerInput::Ready);
    assert_eq!(harness.begun, [State::Master(Term(1)), State::Backup]);
}

/// Promises: P6
/// F35: half of the time that killing may take is the guard's, and half is ours.
#[test]
fn a_guard_that_does_not_end_mastership_in_time_is_killed_and_backup_runs_later() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.is_granted();
    harness.ends(OK);
    harness.is_stopped();
    harness.passes(STOP + ALL.kill_time / 4);
    assert_eq!(harness.acts_in(), Some(term));
    harness.passes(ALL.kill_time / 4);
    assert_eq!(harness.said, ["stop", "abandon", "late", "confirm"]);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.begun, [State::Master(term), State::Backup]);
    assert_eq!(harness.is_ready, Some(false));
    harness.ends(OK);
    assert_eq!(harness.is_ready, Some(true));
}

/// Promises: P6
/// F97
#[test]
fn nothing_is_confirmed_while_what_a_lost_guard_ran_may_live() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.is_granted();
    harness.hear(SchedulerInput::Broken);
    harness.passes(SECOND * 100);
    assert_eq!(harness.acts_in(), Some(term));
}

#[test]
fn a_guard_lost_while_nothing_of_it_ran_leaves_this_machine_as_it_was() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.loses_its_guard();
    assert_eq!(harness.is_ready, Some(false));
    harness.hear(SchedulerInput::Ready);
    assert_eq!(harness.is_ready, Some(true));
    assert!(harness.begun.is_empty());
}

#[test]
fn a_node_with_no_backup_hook_stops_by_killing_alone() {
    let mut harness = SchedulerHarness::ready_without_backup();
    harness.is_granted();
    harness.ends(OK);
    harness.is_stopped();
    harness.undoes(OK);
    assert_eq!(harness.applied(), Some(State::Backup));
    assert_eq!(harness.is_ready, Some(true));
}

/// F79. Whatever happens in whatever order: the harness itself checks that never two hooks run at
/// once, that none for a term begins after it was stopped, that nothing is confirmed too early.
#[test]
fn after_any_history_the_last_role_is_the_one_applied() {
    let mut masters = 0;
    for seed in 0..2_000 {
        let mut rng = Rng::new(seed);
        let mut harness = SchedulerHarness::new(ALL);
        let mut has_guard = true;
        for _ in 0..60 {
            happens(&mut harness, &mut has_guard, rng.bits() % 12);
        }
        calm(&mut harness, has_guard);
        let wanted = harness.acts_in().map_or(State::Backup, State::Master);
        assert_eq!(harness.applied(), Some(wanted), "seed {seed}");
        assert_eq!(harness.is_ready, Some(true), "seed {seed}");
        masters += u32::from(harness.acts_in().is_some());
    }
    assert!(masters > 100, "most histories ended without a master");
}

fn happens(harness: &mut SchedulerHarness, has_guard: &mut bool, what: u64) {
    match what {
        0 if harness.acts_in().is_none() => drop(harness.is_granted()),
        1 if harness.acts_in().is_some() && !harness.is_stopping() => harness.is_stopped(),
        2 | 3 if harness.runs() => harness.ends(OK),
        4 if harness.runs() => harness.ends(FAILED),
        5 if harness.is_armed() => harness.undoes(OK),
        6 if harness.is_armed() => harness.undoes(FAILED),
        7 if *has_guard => {
            harness.loses_its_guard();
            *has_guard = false;
        }
        8 | 9 if !*has_guard => {
            harness.hear(SchedulerInput::Ready);
            *has_guard = true;
        }
        10 => harness.hear(SchedulerInput::Quorum(false)),
        11 => harness.passes(SECOND),
        _ => harness.hear(SchedulerInput::Quorum(true)),
    }
}

/// Everything works from now on.
fn calm(harness: &mut SchedulerHarness, has_guard: bool) {
    if !has_guard {
        harness.hear(SchedulerInput::Ready);
    }
    harness.hear(SchedulerInput::Quorum(true));
    for _ in 0..20 {
        if harness.is_armed() && harness.is_stopping() {
            harness.undoes(OK);
        }
        if harness.runs() {
            harness.ends(OK);
        }
        harness.passes(SECOND * 60);
    }
}

/// A node whose `master` hook succeeded, and which looks after that.
fn keeper(on_fail: OnFail) -> (SchedulerHarness, Term) {
    let mut harness = SchedulerHarness::ready(HookPolicy { has_check: true, on_fail, ..ALL });
    let term = harness.is_granted();
    harness.ends(OK);
    harness.begun.clear();
    (harness, term)
}

#[test]
fn a_link_that_comes_up_during_a_failing_run_ends_the_pause_after_it() {
    let mut harness = SchedulerHarness::ready(HookPolicy { on_fail: OnFail::Retry, ..ALL });
    harness.is_granted();
    for is_repeated in [true, true, true, false] {
        harness.hear(SchedulerInput::LinkUp);
        harness.ends(FAILED);
        assert_eq!(harness.runs(), is_repeated);
    }
    harness.hear(SchedulerInput::LinkUp);
    harness.ends(FAILED);
    assert!(!harness.runs(), "a link that came up before the run explains nothing");
}

#[test]
fn a_link_that_comes_up_ends_the_pause_after_a_failed_check() {
    let (mut harness, _) = keeper(OnFail::Retry);
    harness.passes(CHECK_EVERY);
    [FAILED, OK, FAILED].into_iter().for_each(|end| harness.ends(end));
    assert!(!harness.runs());
    harness.hear(SchedulerInput::LinkUp);
    harness.ends(OK);
    harness.hear(SchedulerInput::LinkUp);
    harness.ends(FAILED);
    assert!(harness.runs());
}

#[test]
fn what_master_set_up_is_looked_at_every_few_seconds_and_set_up_again_when_it_is_gone() {
    let (mut harness, term) = keeper(OnFail::StepDown);
    for _ in 0..3 {
        assert!(!harness.runs());
        harness.passes(CHECK_EVERY);
        harness.ends(OK);
    }
    assert_eq!(harness.said, ["check"; 3]);
    harness.passes(CHECK_EVERY);
    harness.ends(FAILED);
    assert_eq!(harness.begun, [State::Master(term)], "it runs again at once");
    harness.ends(OK);
    assert!(harness.runs(), "and is looked at, at once");
    harness.ends(OK);
    assert_eq!(harness.said, ["check"; 5]);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn what_master_does_not_bring_back_is_left_to_another_node() {
    let (mut harness, term) = keeper(OnFail::StepDown);
    harness.passes(CHECK_EVERY);
    harness.ends(FAILED);
    harness.ends(OK);
    harness.ends(FAILED);
    assert_eq!(harness.said, ["check", "check", "lost", "step-down"]);
    assert!(!harness.runs(), "it is not tried again without a pause");
    harness.passes(CHECK_EVERY);
    assert_eq!(harness.begun, [State::Master(term); 2]);
    harness.is_stopped();
    harness.undoes(OK);
    assert!(harness.said.ends_with(&["found", "confirm"]), "{:?}", harness.said);
    harness.passes(SECOND * 100);
    assert!(!harness.runs(), "a backup looks after nothing");
}

#[test]
fn a_master_that_is_to_stay_restores_what_is_gone_again_and_again() {
    for on_fail in [OnFail::Retry, OnFail::Ignore] {
        let (mut harness, _) = keeper(on_fail);
        harness.passes(CHECK_EVERY);
        for _ in 0..5 {
            harness.ends(FAILED);
            harness.passes(SECOND * 60);
            harness.ends(OK);
        }
        assert!(harness.said.iter().all(|said| *said == "check"), "{:?}", harness.said);
        assert_eq!(harness.begun.len(), 5);
    }
}

/// R167
#[test]
fn a_confirmation_ends_a_failing_backup_but_not_that_of_a_later_mastership() {
    let mut harness = SchedulerHarness::new(ALL);
    harness.hear(SchedulerInput::Confirmed);
    assert_eq!(harness.undo_state(), UndoState::Pending(Term(0)));
    harness.ends(FAILED);
    assert_eq!(harness.undo_state(), UndoState::Done);
    let term = harness.is_granted();
    harness.ends(OK);
    harness.hear(SchedulerInput::Confirmed);
    harness.is_stopped();
    harness.undoes(FAILED);
    harness.ends(FAILED);
    assert_eq!(harness.undo_state(), UndoState::Failed(term));
    harness.hear(SchedulerInput::Confirmed);
    assert_eq!(harness.undo_state(), UndoState::Done);
}
