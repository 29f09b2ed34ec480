//! The restart policy of `quorate run --restart`. It decides when the program is restarted, and
//! when the node gives up mastership instead (F104).

use core::time::Duration;

use quorate_protocol::backoff::{Backoff, RESTARTS, restart_pause};
use quorate_protocol::runner::short_runs::{LONG_RUN, SHORT_RUNS_MAX};
use quorate_protocol::types::Moment;
use quorate_wire::run_session::ProgramHealth;

/// A program that exits within this time after its start counts as having exited quickly.
const QUICK: Duration = Duration::from_secs(10);
/// The node gives up mastership after this many quick failures of the program in a row. A failure
/// is quick if the program ran for less than `QUICK`. Each mastership starts a new count.
const QUICK_MAX: u32 = 5;
/// The program is reported as failing after this many quick failures in a row. That leaves the
/// master some seconds to record the failure before it gives up (R301).
const QUICK_REPORTED: u32 = 3;
/// How long this node stays out of elections after it has given up mastership. The time starts at
/// 60 seconds, and doubles with each repetition, up to 600 seconds.
const AWAY: Backoff = Backoff::from_secs(60, 600);

/// What to do after the program has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RestartDecision {
    /// Restart the program after this pause.
    Pause(Duration),
    /// Give up mastership, so that another node can try.
    GiveAway,
}

/// Counters that track how the program has recently exited. They determine whether and when it is
/// restarted.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Restarts {
    /// How many times in a row the program has exited after running for less than `QUICK`, with any
    /// exit code. The count determines the pause before a restart.
    quick_exits: u32,
    /// How many times in a row the program has failed after running for less than `QUICK`.
    quick_failures: u32,
    /// How many times in a row the program has failed after running for less than `LONG_RUN`. This
    /// is only reported, and moves nothing.
    short_failures: u32,
    /// How often this node has given up mastership since the program last ran for at least `QUICK`.
    given_away: u32,
    /// The end of the pause after this node has given up, and the last failure of the program.
    rest: Option<(Moment, String)>,
}

impl Restarts {
    /// Resets the exit counters for a new mastership, because a program that failed in the previous
    /// one may work this time.
    pub(super) fn begin(&mut self) {
        self.quick_exits = 0;
        self.quick_failures = 0;
        self.short_failures = 0;
    }

    /// Records that the program has exited after running for `lived`, and returns what to do next.
    /// `has_failed` is whether that exit counts as a failure.
    pub(crate) fn record_exit(&mut self, lived: Duration, has_failed: bool) -> RestartDecision {
        let is_short_failure = has_failed && lived < LONG_RUN;
        self.short_failures = if is_short_failure { self.short_failures + 1 } else { 0 };

        // After a longer run, forget the quick exits, and use the shortest pause.
        if lived >= QUICK {
            *self = Self { short_failures: self.short_failures, ..Self::default() };
            return RestartDecision::Pause(restart_pause(1));
        }

        self.quick_failures = if has_failed { self.quick_failures + 1 } else { 0 };
        if self.quick_failures >= QUICK_MAX {
            self.begin();
            return RestartDecision::GiveAway;
        }

        self.quick_exits += 1;
        RestartDecision::Pause(restart_pause(self.quick_exits))
    }

    /// Returns what to tell the daemon after the exit that was just recorded, if anything (R301).
    pub(crate) fn health(&self, failure: Option<String>) -> Option<ProgramHealth> {
        let Some(why) = failure else { return Some(ProgramHealth::Working) };
        if self.quick_failures >= QUICK_REPORTED {
            return Some(ProgramHealth::Failing(why));
        }

        // A program that fails only after `QUICK` never makes another node take over.
        let is_stuck = self.quick_failures == 0 && self.short_failures >= SHORT_RUNS_MAX;
        is_stuck.then_some(ProgramHealth::Down(why))
    }

    /// Returns how long the next run must last for the program to count as working.
    pub(crate) fn works_after(&self) -> Duration {
        if self.short_failures >= SHORT_RUNS_MAX { LONG_RUN } else { QUICK }
    }

    /// Begins the pause that follows a request to give up mastership. It outlasts a change of master.
    pub(super) fn begin_rest(&mut self, failure: String, now: Moment) {
        self.rest = Some((now.after(RESTARTS.max), failure));
    }

    /// Returns what is left of that pause, and the failure that caused it.
    pub(super) fn rest(&self, now: Moment) -> Option<(Duration, &str)> {
        let (end, failure) = self.rest.as_ref()?;
        if now.may_have_reached(*end) { None } else { Some((end.waited_since(now), failure)) }
    }

    /// Records that this node gives up mastership, and returns how long it should avoid running for
    /// election.
    pub(super) fn record_give_away(&mut self) -> Duration {
        let away = AWAY.pause(self.given_away);
        self.given_away += 1;
        away
    }
}
