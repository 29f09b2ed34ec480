//! Decides whether a passing `check` proves that its step runs on this node (R330).
//!
//! A check such as `mountpoint -q /srv` does prove that. A check that connects to the floating
//! address passes on every node, and the `stop` of its step might take that address from the master.
//! The two differ on a follower while the service runs on the master: only the first one fails.
//!
//! ```text
//! untrusted ── confirmed ──► trusted ── passes: stop the step ──► on probation
//!     ▲                         ▲                                   │     │
//!     │                         └──────────── confirmed ────────────┘     │
//!     └──── still passes, or passes again after the master's run ended ───┘
//! ```
//!
//! A check is *confirmed* by several failures in a row during one run of the service on the master.
//! That can mislead, as when a firewall blocks the floating address for a while. The probation keeps
//! such a check from causing one stop after another.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use core::time::Duration;

use crate::data::types::Moment;
use crate::runner::effects::{StepState, WatchResult};
use crate::runner::messages::MasterRun;
use crate::runner::mutant::{RunnerRule, keeps};

/// The number of failures in a row that confirm a check.
const FAILURES_NEEDED: u32 = 3;
/// How much longer than `dead_after` these failures must last. A check that passes everywhere also
/// fails between a fault of the master and the moment at which this node learns of it.
const FAILURES_MARGIN: Duration = Duration::from_secs(10);

/// What this node knows about the `check` of one step.
#[derive(Debug, Default)]
pub(super) struct CheckTrust {
    pub(super) is_trusted: bool,
    /// The current run of the service on the master, and when this node learned of it.
    master_run: Option<(MasterRun, Moment)>,
    /// When the last check began whose result was judged.
    last_judged: Option<Moment>,
    /// The number of failures in a row during `master_run`, and when the first one began.
    failures: Option<(u32, Moment)>,
    probation: Option<Probation>,
}

/// The state of a check that has caused a stop, and has not been confirmed since.
#[derive(Debug)]
struct Probation {
    /// The run of the service on the master at the time of the stop, if one was known.
    master_run: Option<MasterRun>,
    /// Whether the check has failed since the stop.
    has_failed: bool,
}

/// The consequence of one result of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CheckVerdict {
    Nothing,
    /// The check has just become trusted.
    Trusted,
    /// The step runs on this node, and must be stopped.
    Stray,
    /// The check has just lost its trust, for this reason.
    Distrusted(&'static str),
}

impl CheckTrust {
    pub(super) fn trusted() -> Self {
        Self { is_trusted: true, ..Self::default() }
    }

    /// Sets the run during which failures count. With `None`, they do not count.
    pub(super) fn follow(&mut self, run: Option<&MasterRun>, now: Moment) {
        if self.current_run() != run {
            self.master_run = run.map(|run| (run.clone(), now));
            self.failures = None;
        }
    }

    /// Returns whether `result` is new. Every result is judged at most once.
    pub(super) fn take_if_new(&mut self, result: WatchResult) -> bool {
        let is_new = self.last_judged.is_none_or(|last| !last.may_have_reached(result.began));
        if is_new {
            self.last_judged = Some(result.began);
        }
        is_new
    }

    pub(super) fn judge(&mut self, result: WatchResult, dead_after: Duration) -> CheckVerdict {
        match result.state {
            StepState::Stopped => self.judge_failure(result.began, dead_after),
            StepState::Running => {
                self.failures = None;
                self.judge_pass()
            }
            StepState::Unknown => {
                self.failures = None;
                CheckVerdict::Nothing
            }
        }
    }

    fn judge_failure(&mut self, began: Moment, dead_after: Duration) -> CheckVerdict {
        if let Some(probation) = &mut self.probation {
            probation.has_failed = true;
        }

        let is_evidence =
            self.master_run.as_ref().is_some_and(|(_, since)| began.has_surely_reached(*since));
        if !is_evidence && keeps(RunnerRule::TrustNeedsRunningService) {
            return CheckVerdict::Nothing;
        }

        let (count, first) = self.failures.get_or_insert((0, began));
        *count = count.saturating_add(1);
        let is_confirmed =
            *count >= FAILURES_NEEDED && began.waited_since(*first) >= dead_after + FAILURES_MARGIN;
        if !is_confirmed && keeps(RunnerRule::TrustNeedsLastingFailure) {
            return CheckVerdict::Nothing;
        }

        self.probation = None;
        let was_trusted = core::mem::replace(&mut self.is_trusted, true);
        if was_trusted { CheckVerdict::Nothing } else { CheckVerdict::Trusted }
    }

    fn judge_pass(&mut self) -> CheckVerdict {
        if !self.is_trusted {
            return CheckVerdict::Nothing;
        }

        let current_run = self.current_run();
        if let Some(probation) = &self.probation
            && keeps(RunnerRule::TrustIsWithdrawn)
        {
            if !probation.has_failed {
                return self.withdraw("it still passes after `stop`");
            }
            // Without news of the master, the effect of the last stop is unknown.
            if current_run.is_none() {
                return CheckVerdict::Nothing;
            }
            if probation.master_run.as_ref().is_some_and(|run| Some(run) != current_run) {
                return self.withdraw("the service was interrupted on the master after `stop`");
            }
        }

        self.probation = Some(Probation { master_run: current_run.cloned(), has_failed: false });
        CheckVerdict::Stray
    }

    fn withdraw(&mut self, reason: &'static str) -> CheckVerdict {
        self.is_trusted = false;
        self.probation = None;
        CheckVerdict::Distrusted(reason)
    }

    fn current_run(&self) -> Option<&MasterRun> {
        self.master_run.as_ref().map(|(run, _)| run)
    }
}
