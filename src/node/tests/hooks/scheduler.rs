//! Tests of the hook scheduler: which hook runs when, and what happens when a hook fails.
//!
//! `SchedulerHarness` simulates the clock, the election and the supervisor, which is the process
//! that runs the hooks. No real hook runs: a started hook stays running until the test ends it with
//! `OK` or `FAILED`. The *cleanup* is the run of `backup` with which the supervisor ends a
//! mastership. The policy `ALL` allows two retries, and then steps down.
//!
//! The tests simulate events with these methods of the harness:
//!
//! | method | event |
//! |---|---|
//! | `grant_next_term` | the node becomes master in the next term |
//! | `order_stop`, `order_drain` | the node is ordered to stop, at once or in a planned way |
//! | `finish_hook` | the running hook exits |
//! | `finish_cleanup` | the supervisor performs the cleanup, and reports that no process is left |
//! | `crash_supervisor` | the supervisor crashes |
//!
//! The field `started_hooks` lists the states whose hooks were started, and `is_ready` is whether
//! the hooks allow the node to be elected. The field `actions` lists the scheduler's other actions
//! by these names:
//!
//! | name | the scheduler has |
//! |---|---|
//! | `stop` | ordered the supervisor to stop the hooks and clean up |
//! | `confirm` | confirmed that no hook process of the mastership is alive |
//! | `end` | ended the mastership on its own initiative |
//! | `abandon` | killed a supervisor that did not stop in time |
//! | `late` | reported that the mastership ended without a successful cleanup |
//! | `give-up` | reported that a hook has used up its configured retries |
//! | `step-down` | requested a handover to another node |
//! | `check` | started the `check` hook |
//! | `lost` | reported that `check` still fails after `master` has run again |
//! | `found` | withdrawn the report `lost` |

use std::time::Duration;

use quorate_node::hooks::scheduler::{CHECK_EVERY, HookPolicy, SchedulerInput, State};
use quorate_protocol::types::{Rng, Term};
use quorate_protocol::undo::UndoState;
use quorate_settings::hooks::OnFail;
use quorate_supervisor::hooks::messages::HookExit;

use super::harness::{ALL, STOP, SchedulerHarness};

const OK: HookExit = HookExit::Code(0);
const FAILED: HookExit = HookExit::Code(3);
const SECOND: Duration = Duration::from_secs(1);

#[test]
fn backup_runs_once_at_startup_before_the_node_may_be_elected() {
    let mut harness = SchedulerHarness::new(ALL);
    assert_eq!(harness.started_hooks, [State::Backup]);
    assert_eq!(harness.is_ready, Some(false));

    harness.finish_hook(OK);
    assert_eq!(harness.is_ready, Some(true));

    // Nothing runs again while the role stays the same.
    harness.advance_time(SECOND * 100);
    assert_eq!(harness.started_hooks, [State::Backup]);
    assert_eq!(harness.recorded, Some(State::Backup));
}

#[test]
fn a_node_without_hooks_is_ready_and_runs_none() {
    let no_hooks = HookPolicy { has_master: false, has_backup: false, has_no_quorum: false, ..ALL };
    let mut harness = SchedulerHarness::new(no_hooks);
    assert_eq!(harness.is_ready, Some(true));

    harness.grant_next_term();
    harness.order_stop();

    assert_eq!(harness.acts_in(), None);
    assert!(harness.started_hooks.is_empty());
}

/// Promises: P6
#[test]
fn a_stop_is_confirmed_only_after_the_supervisor_reports_that_no_process_is_left() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.grant_next_term();
    harness.finish_hook(OK);

    // After the order to stop, the node stays master until the supervisor reports that no process
    // is left.
    harness.order_stop();
    harness.advance_time(SECOND / 2);
    assert_eq!(harness.acts_in(), Some(term));

    harness.finish_cleanup(OK);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.actions, ["stop", "confirm"]);
    assert_eq!(harness.started_hooks, [State::Master(term)], "the cleanup is not a separate run");
    assert_eq!(harness.applied(), Some(State::Backup));
}

/// If the daemon dies or hangs, the supervisor runs the cleanup command that it got with `Arm`.
#[test]
fn a_cleanup_without_the_daemon_gets_a_higher_sequence_number_than_master() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.grant_next_term();
    assert_eq!(harness.started_hooks, [State::Master(term)]);
    assert_eq!(harness.cleanup_seq, Some(harness.seq + 1));

    // The next daemon continues after the number of `master`, even if that hook has not ended.
    assert_eq!(harness.recorded_seq, harness.seq);
}

/// R83, R84
#[test]
fn a_planned_stop_retries_backup_and_is_confirmed_once_backup_succeeds() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.grant_next_term();
    harness.finish_hook(OK);

    // The first run of the cleanup hook fails. The node stays master, so that the hook supervisor
    // can run the cleanup again.
    harness.drain_for(SECOND * 10);
    harness.finish_cleanup(FAILED);
    harness.drain_for(SECOND);
    assert_eq!((harness.acts_in(), harness.undo_state()), (Some(term), UndoState::Pending(term)));

    // The retry succeeds.
    harness.finish_cleanup(OK);
    assert_eq!((harness.acts_in(), harness.undo_state()), (None, UndoState::Done));
}

/// R85
#[test]
fn master_runs_again_in_the_next_term_after_a_planned_stop_whose_cleanup_failed() {
    let mut harness = SchedulerHarness::ready(HookPolicy { retries: 0, ..ALL });
    let term = harness.grant_next_term();
    harness.finish_hook(OK);

    harness.order_drain();
    harness.finish_cleanup(FAILED);
    assert_eq!((harness.acts_in(), harness.undo_state()), (None, UndoState::Failed(term)));

    // In the next term, the `master` hook runs although the failed cleanup has left resources
    // behind. No `backup` hook runs in between.
    let next = harness.grant_next_term();
    assert_eq!(harness.started_hooks, [State::Master(term), State::Master(next)]);
    assert_eq!(harness.is_ready, Some(true));
}

/// R84
#[test]
fn a_newly_started_node_counts_as_cleaned_up_only_after_backup_succeeds() {
    let mut harness = SchedulerHarness::new(ALL);
    assert_eq!(harness.undo_state(), UndoState::Pending(Term(0)));

    harness.finish_hook(FAILED);
    harness.advance_time(SECOND);
    assert_eq!(harness.undo_state(), UndoState::Failed(Term(0)));

    harness.finish_hook(OK);
    assert_eq!(harness.undo_state(), UndoState::Done);
}

#[test]
fn after_five_role_changes_during_one_hook_only_the_last_role_is_set_up() {
    let mut harness = SchedulerHarness::new(ALL);

    // The role changes five times (two rounds of promotion and stop, and a final promotion) while
    // the initial `backup` hook is still running.
    for _ in 0..2 {
        harness.grant_next_term();
        harness.order_stop();
        assert_eq!(harness.acts_in(), None, "`master` never ran, so the stop is immediate");
    }
    let last = harness.grant_next_term();

    harness.finish_hook(OK);
    assert_eq!(harness.started_hooks, [State::Backup, State::Master(last)]);

    harness.finish_hook(OK);
    assert_eq!(harness.applied(), Some(State::Master(last)));
    assert_eq!(last, Term(3));
}

#[test]
fn a_state_that_was_wanted_only_while_another_hook_ran_is_skipped() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.send_input(SchedulerInput::Quorum(false));
    assert_eq!(harness.started_hooks, [State::NoQuorum]);

    // While the `no_quorum` hook is still running, the node regains the majority twice, and then
    // becomes master. Regaining the majority normally starts the `backup` hook. Here that hook is
    // skipped, because the node is master by the time it could run.
    harness.send_input(SchedulerInput::Quorum(true));
    harness.send_input(SchedulerInput::Quorum(false));
    harness.send_input(SchedulerInput::Quorum(true));
    harness.grant_next_term();

    harness.finish_hook(OK);
    assert_eq!(harness.started_hooks, [State::NoQuorum, State::Master(Term(1))]);
}

#[test]
fn a_hook_that_is_killed_because_mastership_ended_does_not_count_as_failed() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.grant_next_term();

    // The stop arrives while `master` is still running.
    harness.order_stop();
    harness.finish_cleanup(OK);

    assert_eq!(harness.actions, ["stop", "confirm"]);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn a_failed_hook_is_retried_after_one_two_and_four_seconds() {
    let mut harness = SchedulerHarness::ready(HookPolicy { retries: 3, ..ALL });
    harness.grant_next_term();

    for (pause_seconds, attempts) in [(1, 2), (2, 3), (4, 4)] {
        harness.finish_hook(FAILED);
        harness.advance_time(SECOND * pause_seconds - Duration::from_millis(1));
        assert!(!harness.is_hook_running(), "the retry started before the pause was over");

        harness.advance_time(Duration::from_millis(1));
        assert_eq!(harness.started_hooks.len(), attempts);
    }

    assert!(harness.actions.is_empty());
}

/// F102, F104
#[test]
fn a_master_hook_without_retries_left_steps_down_and_is_retried_until_the_stop() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.grant_next_term();

    // The first attempt and both retries fail.
    for _ in 0..3 {
        harness.finish_hook(FAILED);
        harness.advance_time(SECOND * 10);
    }
    assert_eq!(harness.actions, ["give-up", "step-down"]);

    // No other node takes over, so each further failure requests another step-down.
    harness.finish_hook(FAILED);
    assert_eq!(harness.actions, ["give-up", "step-down", "step-down"]);

    harness.order_stop();
    harness.finish_cleanup(OK);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.applied(), Some(State::Backup));
}

#[test]
fn with_on_fail_retry_a_failing_master_hook_is_retried_without_limit() {
    let mut harness = SchedulerHarness::ready(HookPolicy { on_fail: OnFail::Retry, ..ALL });
    harness.grant_next_term();

    for _ in 0..20 {
        harness.finish_hook(FAILED);
        harness.advance_time(SECOND * 60);
        assert!(harness.is_hook_running());
    }

    assert_eq!(harness.actions, ["give-up"]);
}

#[test]
fn with_on_fail_ignore_a_failed_master_hook_counts_as_applied() {
    let mut harness =
        SchedulerHarness::ready(HookPolicy { on_fail: OnFail::Ignore, retries: 0, ..ALL });
    let term = harness.grant_next_term();

    harness.finish_hook(FAILED);
    assert_eq!(harness.applied(), Some(State::Master(term)));
    assert_eq!(harness.actions, ["give-up"]);
}

#[test]
fn a_node_whose_backup_hook_fails_may_not_be_elected_until_the_hook_succeeds() {
    let mut harness = SchedulerHarness::new(ALL);

    for _ in 0..10 {
        harness.finish_hook(FAILED);
        assert_eq!(harness.is_ready, Some(false));
        harness.advance_time(SECOND * 60);
    }
    assert_eq!(harness.actions, ["give-up"]);

    harness.finish_hook(OK);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn a_cleanup_that_misses_its_deadline_is_repeated_before_the_node_may_be_elected() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.grant_next_term();
    harness.finish_hook(OK);

    // The cleanup hook is still running at the stop deadline, so it is killed.
    harness.order_stop();
    harness.finish_cleanup(HookExit::Stopped);
    assert_eq!(harness.actions, ["stop", "late", "confirm"]);
    assert_eq!(harness.is_ready, Some(false));
    assert_eq!(harness.recorded, None);

    // After the failed cleanup, the scheduler runs the `backup` hook again as an ordinary hook.
    // This run succeeds, so the node may be elected again.
    harness.finish_hook(OK);
    assert_eq!(harness.started_hooks.last(), Some(&State::Backup));
    assert_eq!(harness.is_ready, Some(true));
}

/// Promises: P6
#[test]
fn a_mastership_that_the_supervisor_ends_on_its_own_is_not_resumed() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.grant_next_term();
    harness.finish_hook(OK);

    // The hook supervisor cleans up on its own, without an order to stop. A real supervisor does
    // this when the master's lease runs out.
    harness.finish_cleanup(OK);
    assert_eq!(harness.actions, ["end", "confirm"]);

    harness.advance_time(SECOND * 100);
    assert_eq!(harness.started_hooks, [State::Master(Term(1))]);
}

/// Promises: P6
#[test]
fn a_supervisor_crash_ends_mastership_and_the_next_supervisor_cleans_up_first() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.grant_next_term();

    // The crash of the hook supervisor ends the mastership, but the scheduler does not confirm the
    // stop yet.
    harness.crash_supervisor();
    assert_eq!(harness.actions, ["end"]);
    assert_eq!(harness.is_ready, Some(false));
    assert_eq!(harness.acts_in(), Some(term));

    // A new supervisor starts, and is told to clean up after the mastership. The stop is confirmed
    // only after that cleanup.
    harness.send_input(SchedulerInput::Ready);
    assert!(harness.is_armed());
    harness.finish_cleanup(OK);
    assert_eq!(harness.actions, ["end", "stop", "confirm"]);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn without_a_new_supervisor_in_time_the_stop_is_confirmed_and_backup_runs_later() {
    let mut harness = SchedulerHarness::ready(ALL);
    harness.grant_next_term();
    harness.finish_hook(OK);

    // The hook supervisor crashes, and the kill deadline passes before a new one is ready.
    harness.crash_supervisor();
    harness.advance_time(SECOND);
    assert_eq!(harness.actions, ["end", "late", "confirm"]);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.is_ready, Some(false));

    harness.send_input(SchedulerInput::Ready);
    assert_eq!(harness.started_hooks, [State::Master(Term(1)), State::Backup]);
}

/// Promises: P6
/// F35: after the stop deadline, the hook supervisor has half of `kill_time` to kill the hooks. If
/// it fails to do so, the daemon kills the supervisor in the remaining half.
#[test]
fn a_supervisor_that_misses_the_stop_deadline_is_killed_and_backup_runs_later() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.grant_next_term();
    harness.finish_hook(OK);

    // The supervisor misses the stop deadline. A quarter of `kill_time` later, the scheduler is
    // still waiting for it.
    harness.order_stop();
    harness.advance_time(STOP + ALL.kill_time / 4);
    assert_eq!(harness.acts_in(), Some(term));

    // Another quarter of `kill_time` passes, so the hook supervisor is overdue by half of
    // `kill_time`. At that point the scheduler kills the supervisor, and a new one runs the
    // `backup` hook.
    harness.advance_time(ALL.kill_time / 4);
    assert_eq!(harness.actions, ["stop", "abandon", "late", "confirm"]);
    assert_eq!(harness.acts_in(), None);
    assert_eq!(harness.started_hooks, [State::Master(term), State::Backup]);
    assert_eq!(harness.is_ready, Some(false));

    harness.finish_hook(OK);
    assert_eq!(harness.is_ready, Some(true));
}

/// Promises: P6
/// F97
#[test]
fn a_stop_is_not_confirmed_while_processes_of_a_broken_supervisor_may_be_alive() {
    let mut harness = SchedulerHarness::ready(ALL);
    let term = harness.grant_next_term();

    // Report the supervisor as broken, but never send `Swept`, which would confirm that all its
    // processes are dead. This simulates a process that cannot be killed.
    harness.send_input(SchedulerInput::Broken);
    harness.advance_time(SECOND * 100);
    assert_eq!(harness.acts_in(), Some(term));
}

#[test]
fn the_crash_of_an_idle_supervisor_does_not_make_any_hook_run_again() {
    let mut harness = SchedulerHarness::ready(ALL);

    harness.crash_supervisor();
    assert_eq!(harness.is_ready, Some(false));

    harness.send_input(SchedulerInput::Ready);
    assert_eq!(harness.is_ready, Some(true));
    assert!(harness.started_hooks.is_empty());
}

#[test]
fn a_node_without_a_backup_hook_stops_by_only_killing_its_processes() {
    let mut harness = SchedulerHarness::ready_without_backup();
    harness.grant_next_term();
    harness.finish_hook(OK);

    harness.order_stop();
    harness.finish_cleanup(OK);

    assert_eq!(harness.applied(), Some(State::Backup));
    assert_eq!(harness.is_ready, Some(true));
}

/// F79. Feeds random events to the scheduler. Throughout, the harness checks that hooks run one at
/// a time, that `master` never starts in a stopped term, and that no stop is confirmed too early.
#[test]
fn after_any_sequence_of_events_the_last_role_is_applied() {
    let mut ended_as_master = 0;
    for seed in 0..2_000 {
        let mut rng = Rng::new(seed);
        let mut harness = SchedulerHarness::new(ALL);
        let mut has_supervisor = true;

        for _ in 0..60 {
            let index = usize::try_from(rng.bits() % RANDOM_EVENTS.len() as u64).unwrap();
            simulate_event(&mut harness, &mut has_supervisor, RANDOM_EVENTS[index]);
        }
        settle(&mut harness, has_supervisor);

        let wanted = harness.acts_in().map_or(State::Backup, State::Master);
        assert_eq!(harness.applied(), Some(wanted), "seed {seed}");
        assert_eq!(harness.is_ready, Some(true), "seed {seed}");
        ended_as_master += u32::from(harness.acts_in().is_some());
    }

    assert!(ended_as_master > 100, "too few sequences ended with this node as master");
}

/// An event in the test with random sequences.
#[derive(Clone, Copy)]
enum RandomEvent {
    Grant,
    Stop,
    HookSucceeds,
    HookFails,
    CleanupSucceeds,
    CleanupFails,
    SupervisorCrashes,
    SupervisorStarts,
    QuorumIsLost,
    SecondPasses,
}

/// The events to draw from. An event that is listed twice is drawn twice as often.
const RANDOM_EVENTS: [RandomEvent; 12] = [
    RandomEvent::Grant,
    RandomEvent::Stop,
    RandomEvent::HookSucceeds,
    RandomEvent::HookSucceeds,
    RandomEvent::HookFails,
    RandomEvent::CleanupSucceeds,
    RandomEvent::CleanupFails,
    RandomEvent::SupervisorCrashes,
    RandomEvent::SupervisorStarts,
    RandomEvent::SupervisorStarts,
    RandomEvent::QuorumIsLost,
    RandomEvent::SecondPasses,
];

/// Simulates `event`. If it is impossible in the current state, sends `Quorum(true)` instead.
fn simulate_event(harness: &mut SchedulerHarness, has_supervisor: &mut bool, event: RandomEvent) {
    let is_master = harness.acts_in().is_some();
    match event {
        RandomEvent::Grant if !is_master => drop(harness.grant_next_term()),
        RandomEvent::Stop if is_master && !harness.is_stopping() => harness.order_stop(),
        RandomEvent::HookSucceeds if harness.is_hook_running() => harness.finish_hook(OK),
        RandomEvent::HookFails if harness.is_hook_running() => harness.finish_hook(FAILED),
        RandomEvent::CleanupSucceeds if harness.is_armed() => harness.finish_cleanup(OK),
        RandomEvent::CleanupFails if harness.is_armed() => harness.finish_cleanup(FAILED),
        RandomEvent::SupervisorCrashes if *has_supervisor => {
            harness.crash_supervisor();
            *has_supervisor = false;
        }
        RandomEvent::SupervisorStarts if !*has_supervisor => {
            harness.send_input(SchedulerInput::Ready);
            *has_supervisor = true;
        }
        RandomEvent::QuorumIsLost => harness.send_input(SchedulerInput::Quorum(false)),
        RandomEvent::SecondPasses => harness.advance_time(SECOND),
        RandomEvent::Grant
        | RandomEvent::Stop
        | RandomEvent::HookSucceeds
        | RandomEvent::HookFails
        | RandomEvent::CleanupSucceeds
        | RandomEvent::CleanupFails
        | RandomEvent::SupervisorCrashes
        | RandomEvent::SupervisorStarts => harness.send_input(SchedulerInput::Quorum(true)),
    }
}

/// Brings the node to a stable state: replaces a crashed supervisor, reports that the majority is
/// reachable, and lets every hook succeed until none is pending.
fn settle(harness: &mut SchedulerHarness, has_supervisor: bool) {
    if !has_supervisor {
        harness.send_input(SchedulerInput::Ready);
    }
    harness.send_input(SchedulerInput::Quorum(true));

    for _ in 0..20 {
        if harness.is_armed() && harness.is_stopping() {
            harness.finish_cleanup(OK);
        }
        if harness.is_hook_running() {
            harness.finish_hook(OK);
        }
        harness.advance_time(SECOND * 60);
    }
}

/// Creates a master with a `check` hook, and returns it with its term. Its `master` hook has
/// already succeeded, and `started_hooks`, the list of started hooks, has been cleared.
fn master_with_check(on_fail: OnFail) -> (SchedulerHarness, Term) {
    let mut harness = SchedulerHarness::ready(HookPolicy { has_check: true, on_fail, ..ALL });
    let term = harness.grant_next_term();
    harness.finish_hook(OK);
    harness.started_hooks.clear();
    (harness, term)
}

#[test]
fn a_link_that_comes_up_during_a_failing_master_hook_skips_the_pause_three_times() {
    let mut harness = SchedulerHarness::ready(HookPolicy { on_fail: OnFail::Retry, ..ALL });
    harness.grant_next_term();

    // In each round, a network link comes up while the `master` hook is running, and the hook then
    // fails. Only the first three rounds skip the pause before the retry.
    for is_retried_at_once in [true, true, true, false] {
        harness.send_input(SchedulerInput::LinkUp);
        harness.finish_hook(FAILED);
        assert_eq!(harness.is_hook_running(), is_retried_at_once);
    }

    // A network link comes up while the scheduler waits to retry the `master` hook, so the hook
    // runs at once. It fails again. This time the scheduler waits for the full retry delay, because
    // no further link has come up.
    harness.send_input(SchedulerInput::LinkUp);
    harness.finish_hook(FAILED);
    assert!(
        !harness.is_hook_running(),
        "a link that came up before the run must not skip the pause"
    );
}

#[test]
fn a_link_that_comes_up_ends_the_pause_after_a_failed_check() {
    let (mut harness, _) = master_with_check(OnFail::Retry);

    // The `check` hook fails, so the `master` hook runs again and succeeds. Then `check` fails a
    // second time, and the scheduler pauses before it retries `master`.
    harness.advance_time(CHECK_EVERY);
    harness.finish_hook(FAILED);
    harness.finish_hook(OK);
    harness.finish_hook(FAILED);
    assert!(!harness.is_hook_running());

    // A network link comes up during the pause between retries, so the `master` hook runs
    // immediately.
    harness.send_input(SchedulerInput::LinkUp);
    harness.finish_hook(OK);

    // A network link comes up while the next check is running. When that check fails, `master` is
    // retried without a pause.
    harness.send_input(SchedulerInput::LinkUp);
    harness.finish_hook(FAILED);
    assert!(harness.is_hook_running());
}

#[test]
fn check_runs_periodically_and_master_runs_again_when_the_check_fails() {
    let (mut harness, term) = master_with_check(OnFail::StepDown);

    for _ in 0..3 {
        assert!(!harness.is_hook_running());
        harness.advance_time(CHECK_EVERY);
        harness.finish_hook(OK);
    }
    assert_eq!(harness.actions, ["check"; 3]);

    // One check fails.
    harness.advance_time(CHECK_EVERY);
    harness.finish_hook(FAILED);
    assert_eq!(harness.started_hooks, [State::Master(term)], "`master` runs again immediately");

    // `master` repairs the resources, and the next check passes.
    harness.finish_hook(OK);
    assert!(harness.is_hook_running(), "the repair is checked immediately");
    harness.finish_hook(OK);
    assert_eq!(harness.actions, ["check"; 5]);
    assert_eq!(harness.is_ready, Some(true));
}

#[test]
fn the_master_steps_down_if_the_check_still_fails_after_a_repair() {
    let (mut harness, term) = master_with_check(OnFail::StepDown);

    // The `check` hook fails, so the scheduler runs the `master` hook again to repair the
    // resources. `master` succeeds, but the next `check` fails too.
    harness.advance_time(CHECK_EVERY);
    harness.finish_hook(FAILED);
    harness.finish_hook(OK);
    harness.finish_hook(FAILED);
    assert_eq!(harness.actions, ["check", "check", "lost", "step-down"]);
    assert!(!harness.is_hook_running(), "the second repair must wait for a pause");

    // Until another node takes over, the `master` hook is run again after each pause, in order to
    // repair the resources.
    harness.advance_time(CHECK_EVERY);
    assert_eq!(harness.started_hooks, [State::Master(term); 2]);

    // When the mastership ends, the scheduler withdraws its report that the `check` hook keeps
    // failing. The harness records that withdrawal as the action `found`.
    harness.order_stop();
    harness.finish_cleanup(OK);
    assert!(harness.actions.ends_with(&["found", "confirm"]), "{:?}", harness.actions);

    harness.advance_time(SECOND * 100);
    assert!(!harness.is_hook_running(), "`check` does not run after the mastership has ended");
}

#[test]
fn with_on_fail_retry_or_ignore_the_master_keeps_repairing_and_never_steps_down() {
    for on_fail in [OnFail::Retry, OnFail::Ignore] {
        let (mut harness, _) = master_with_check(on_fail);
        harness.advance_time(CHECK_EVERY);

        // In each round the check fails, and after a pause the `master` hook runs again and
        // succeeds.
        for _ in 0..5 {
            harness.finish_hook(FAILED);
            harness.advance_time(SECOND * 60);
            harness.finish_hook(OK);
        }

        assert!(harness.actions.iter().all(|action| *action == "check"), "{:?}", harness.actions);
        assert_eq!(harness.started_hooks.len(), 5);
    }
}

/// R167
#[test]
fn an_operator_confirmation_ends_a_failing_backup_but_does_not_cover_a_later_term() {
    // While the initial `backup` hook is still running, the operator declares the cleanup done
    // (`Confirmed`). The cleanup stays pending until the hook ends. It then counts as done,
    // although the hook fails.
    let mut harness = SchedulerHarness::new(ALL);
    harness.send_input(SchedulerInput::Confirmed);
    assert_eq!(harness.undo_state(), UndoState::Pending(Term(0)));
    harness.finish_hook(FAILED);
    assert_eq!(harness.undo_state(), UndoState::Done);

    // The operator confirms the cleanup (`Confirmed`) while the node is still master, so the
    // confirmation is ignored. The cleanup then fails, and its state is `Failed`.
    let term = harness.grant_next_term();
    harness.finish_hook(OK);
    harness.send_input(SchedulerInput::Confirmed);
    harness.order_stop();
    harness.finish_cleanup(FAILED);
    harness.finish_hook(FAILED);
    assert_eq!(harness.undo_state(), UndoState::Failed(term));

    // If the operator confirms the cleanup after `backup` has already failed, it counts as done
    // immediately.
    harness.send_input(SchedulerInput::Confirmed);
    assert_eq!(harness.undo_state(), UndoState::Done);
}
