//! Tracks the failures of a service, and decides when the service has recovered.
//!
//! Failures are tracked at three levels:
//!
//! | field | meaning | effect |
//! |---|---|---|
//! | `master_failures`, `backup_failures` | recent failures in that role | delays the restart |
//! | `keeps_failing` | repeated failures on this master | this master is unfit |
//! | `failed_run` | the last failure as master, kept on disk | unfit while another node is master |
//!
//! A node that becomes master with a `failed_run` is *on trial*: the failure is cleared once the
//! service has worked for long enough (R252). This is unrelated to a *trial run*, which starts,
//! checks and stops the service outside of this state machine.
//!
//! These events change the master's three fields. An empty cell means no change. The functions
//! marked with (p) are in the parent module.
//!
//! | event | function | `master_failures` | `keeps_failing` | `failed_run` |
//! |---|---|---|---|---|
//! | a step or check fails | `note_failure` | counted | set if repeated, unless `on_fail: alert` | set |
//! | the same, during a network fault | `note_failure` | counted | | |
//! | mastership ends while `left_down` is set | `advance_sequence` (p) | | | set |
//! | the daemon blames a shared cause | `note_shared_failure` | | | marked as shared |
//! | the role or term changes | `follow_role` (p) | reason and pause cleared | cleared unless master | |
//! | the network recovers | `observe` (p) | count and pause cleared | | |
//! | the pause ends | `start_wanted` (p) | pause cleared | | |
//! | the service works again | `note_working_on_master` | reason cleared | cleared if it has no steps | |
//! | it works, and no `trial_end` lies ahead | `note_working_on_master` | | cleared | cleared |
//! | it failed during another's slow start | `retry_after_start_of` | reset | cleared | cleared |
//! | a trial run passes | `note_passed_trial_run` | `last` cleared | cleared | cleared |
//! | the definition changes | `define` (p) | reset | cleared | cleared if the digest differs |
//! | an operator restarts the service | `restart` (p) | reset | cleared | |
//!
//! When the runner starts, `Machine` restores `failed_run` from disk.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use core::time::Duration;

use super::{Failures, ServiceRun};
use crate::data::backoff::restart_pause;
use crate::data::text::{REASON_BYTES_MAX, one_line};
use crate::data::time::as_ms;
use crate::data::types::Moment;
use crate::runner::definition::{Role, Step};
use crate::runner::effects::{FailureCause, ProbeState, UnitTransition};
use crate::runner::mutant::{RunnerRule, keeps};
use crate::runner::record::FailedRun;
use crate::runner::round::Round;
use crate::runner::sequence::Sequence;
use crate::runner::short_runs::LONG_RUN;
use crate::runner::slow_failures::{SLOW_RUN, SlowFailures};
use crate::state::selection::placement::outages::RECOVERED_AFTER;

/// Failures count as consecutive if less than this time passes between them.
const CONSECUTIVE_WITHIN: Duration = Duration::from_mins(10);
/// The longest time allowed for stopping a failed service. It is short because the service may
/// hang.
const FAILED_STOP_MAX: Duration = Duration::from_secs(5);
/// A start counts as slow if it takes at least this long. Services that depend on the starting
/// service may have failed meanwhile.
const SLOW_START: Duration = Duration::from_secs(1);

impl ServiceRun {
    /// Stops the steps if a step or a check has failed. During maintenance a service that went down
    /// is left alone, because an operator may have stopped it by hand (R144).
    pub(super) fn stop_if_failed(&mut self, sequence: &mut Sequence, round: &mut Round<'_>) {
        let Some(why) = self.failure_of(sequence) else { return };

        let may_be_stopped_by_hand = round.situation.maintenance.is_some()
            && sequence.was_started
            && sequence.has_runs()
            && sequence
                .failures()
                .all(|it| matches!(it.cause, FailureCause::WentDown | FailureCause::CleanExit))
            && keeps(RunnerRule::MaintenanceLeavesDown);
        if may_be_stopped_by_hand {
            self.left_down = Some(format!("not restarted during maintenance: {why}"));
            return;
        }

        self.note_failure(sequence, why, round);
        if sequence.has_overdue_unit() {
            self.note_overrun(sequence, round.now);
        }

        // A step may have failed because it needs a unit that the init system is stopping. That
        // unit keeps its time to stop (R296).
        if sequence.transition() == Some(UnitTransition::Stopping) {
            sequence.stop_in_order(round.now);
        } else {
            sequence.stop(round.now.after(sequence.stop_time.min(FAILED_STOP_MAX)));
        }
    }

    /// Returns the error message if a step of `sequence` or a check has failed.
    pub(super) fn failure_of(&self, sequence: &Sequence) -> Option<String> {
        if let Some(failure) = sequence.failures().next() {
            return Some(failure.message.clone());
        }
        let Some(ProbeState::Fails(why)) = &self.observed.checks else { return None };
        Some(format!("check {why}"))
    }

    /// Records a failure of the service, schedules its restart, and decides whether the failure
    /// makes this node unfit.
    fn note_failure(&mut self, sequence: &Sequence, why: String, round: &mut Round<'_>) {
        let role = sequence.context.role;
        let has_steps = self.definition.as_ref().is_some_and(|it| !it.steps(role).is_empty());
        let has_failed_before = role == Role::Master && self.failed_run.is_some();
        let now = round.now;

        // Count the failure, and schedule the restart if there are steps to restart.
        let failures = self.failures(role);
        let is_consecutive =
            failures.last.is_some_and(|last| now.waited_since(last) < CONSECUTIVE_WITHIN);
        failures.last = Some(now);
        failures.in_a_row = if is_consecutive { failures.in_a_row.saturating_add(1) } else { 1 };
        let count = failures.in_a_row;
        failures.restart_at = has_steps.then(|| now.after(restart_pause(count)));

        // Log every restart. A service without steps is not restarted, so log only its first
        // failure.
        let is_new_failure = failures.reason.is_none();
        failures.reason = Some(why.clone());
        if is_new_failure || has_steps {
            round.effects.warnings.push(format!("service {}: {why}", self.name));
        }

        // Do not record the failure against the service if the network is at fault. The node cannot
        // be master during a network fault in any case. A recorded failure would keep it from being
        // master even after the network has recovered.
        let is_own_fault = role == Role::Master && self.observed.network_fault.is_none();
        if is_own_fault {
            self.note_failed_run(sequence, &why, now);
        }

        // Set `keeps_failing`, which moves mastership to another node. This normally takes a
        // repeated failure, because a restart may fix the first one. A service without steps has
        // nothing to restart, so its first failure is enough.
        let is_repeated = count > 1 || has_failed_before || !has_steps;
        let moves_on_failure = self.definition.as_ref().is_some_and(|it| it.moves_on_failure);
        if is_own_fault && is_repeated && moves_on_failure {
            self.keeps_failing = true;
        }
    }

    /// Sets `failed_run`, which the runner stores on disk (R177), and counts a slow failure (R305).
    pub(super) fn note_failed_run(&mut self, sequence: &Sequence, why: &str, now: Moment) {
        let worked = self.works_since.take().map(|since| now.held_since(since)).unwrap_or_default();
        let worked_ms = as_ms(worked);
        let reason = one_line(why, REASON_BYTES_MAX);
        if worked >= SLOW_RUN {
            let earlier = self.slow_failures.take().map_or(0, |(failures, _)| failures.count);
            let failures =
                SlowFailures { count: earlier.saturating_add(1), reason: reason.clone() };
            self.slow_failures = Some((failures, now));
        }

        let digest = self.definition.as_ref().map(|it| it.digest.clone());
        let step = sequence.failed_step().map(Step::to_string);
        self.failed_run =
            digest.map(|digest| FailedRun { digest, reason, step, worked_ms, is_shared: false });
    }

    /// Records the daemon's verdict that the last failure had a cause that affected all nodes, and
    /// so does not count against this node (R177).
    pub(super) fn note_shared_failure(&mut self, round: &Round<'_>) {
        if round.lease.is_none()
            && round.situation.shared_failures.contains(&self.name)
            && keeps(RunnerRule::SharedFailureEnds)
            && let Some(run) = &mut self.failed_run
        {
            run.is_shared = true;
        }
    }

    /// Clears the service's recorded failures when it recovers. Some are cleared as soon as it
    /// works, others only after it has worked for long enough.
    pub(super) fn note_recovery(&mut self, now: Moment) {
        if self.master_sequence().is_none() {
            self.works_since = None;
        }

        if self.works() && self.is_master() {
            self.note_working_on_master(now);
        }

        if self.is_started() {
            self.backup_failures.reason = None;
        }

        let is_quiet = self.quiet_minute_end().is_some_and(|end| now.may_have_reached(end));
        // During maintenance, `works_since` is still set after a failure, so also check that the
        // service works now.
        self.has_worked_for_a_minute = is_quiet && self.is_master() && self.works();
        if is_quiet {
            self.slow_failures = None;
        }
    }

    /// Returns when the slow failures expire: once the service has worked on this master for a
    /// minute, or on a follower a minute after the last one.
    pub(super) fn quiet_minute_end(&self) -> Option<Moment> {
        let began =
            if self.is_master() { self.works_since? } else { self.slow_failures.as_ref()?.1 };
        Some(began.after(LONG_RUN))
    }

    /// Updates the failure state of a service that currently works on this master.
    fn note_working_on_master(&mut self, now: Moment) {
        // A service without steps has only checks, so it has recovered as soon as they pass again.
        let has_steps = self.sequence.as_ref().is_some_and(Sequence::has_runs);
        if self.master_failures.reason.is_some() && !has_steps {
            self.keeps_failing = false;
        }
        self.master_failures.reason = None;

        // A service that keeps crashing also works briefly after each start, so it counts as
        // recovered only after `RECOVERED_AFTER`. At that point, clear `restarted_after`, the list
        // of other services for whose slow start this one has already had an extra retry.
        let works_since = *self.works_since.get_or_insert(now);
        if now.waited_since(works_since) >= RECOVERED_AFTER {
            self.restarted_after.clear();
        }

        // If the service took long to start, record when the start began. `Machine` then retries
        // the other services that failed in the meantime, because they may depend on this one
        // (R176).
        if let Some(began) = self.start_began.take()
            && now.waited_since(began) >= SLOW_START
        {
            self.finished_slow_start = Some(began);
        }

        let is_trial_over = self.trial_end().is_none_or(|end| now.may_have_reached(end));
        if is_trial_over {
            self.keeps_failing = false;
            self.failed_run = None;
            self.is_on_trial = false;
        }
    }

    /// Returns how long the service has to work before its recorded failure (`failed_run`) is
    /// cleared (R252). This is twice as long as it had worked before the failure, but at most
    /// `RECOVERED_AFTER`. Returns `None` if no failure is recorded, or if the service had not
    /// worked at all.
    pub(super) fn trial_time(&self) -> Option<Duration> {
        let worked_ms = self.failed_run.as_ref()?.worked_ms;
        if worked_ms == 0 {
            return None;
        }

        Some(Duration::from_millis(worked_ms.saturating_mul(2)).min(RECOVERED_AFTER))
    }

    /// Returns when the service will count as recovered, provided that it keeps working on this
    /// master. At that time, `keeps_failing` and `failed_run` are cleared.
    ///
    /// Returns `None` if the service does not work yet, or if there is no such time to wait for.
    pub(super) fn trial_end(&self) -> Option<Moment> {
        let works_since = self.works_since?;
        if self.keeps_failing {
            return Some(works_since.after(RECOVERED_AFTER));
        }
        if !self.is_on_trial {
            return None;
        }
        Some(works_since.after(self.trial_time()?))
    }

    /// Forgets this service's failures if it failed while the service `other` was starting slowly.
    /// That start began at `began`. This service may simply have needed `other`, as an application
    /// needs its database (R176).
    ///
    /// This happens only once for each `other`. Otherwise two services that keep crashing could
    /// clear each other's failures, and mastership would never move.
    pub(in crate::runner) fn retry_after_start_of(&mut self, other: &str, began: Moment) {
        let has_failed_meanwhile =
            self.master_failures.last.is_some_and(|at| at.has_surely_reached(began));
        if other != self.name
            && self.is_master()
            && has_failed_meanwhile
            && keeps(RunnerRule::RetryAfterSlowStart)
            && self.restarted_after.insert(other.to_owned())
        {
            self.master_failures = Failures::default();
            self.keeps_failing = false;
            self.failed_run = None;
        }
    }

    /// Clears the recorded failure, because a trial run has shown that the definition with this
    /// `digest` works on this node (R177).
    pub(in crate::runner) fn note_passed_trial_run(&mut self, digest: &str) {
        if self.failed_run.as_ref().is_some_and(|run| run.digest == digest) {
            self.failed_run = None;
            self.master_failures.last = None;
            self.keeps_failing = false;
        }
    }
}
