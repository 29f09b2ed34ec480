//! Schedules the probes of one check on one node, and decides when a result is confirmed (M1, M2).
//!
//! The nodes of a check take turns: each probes at its own offset within the check's interval. A
//! changed result is only reported after repeated probes have confirmed it. A node can also be
//! asked for an *early* probe, before its regular turn.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::time::{LocalTime, WallTime, as_ms};

use crate::config::CheckPolicy;
use crate::hash::stable_hash;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::{FAILED_TRIES_MAX, FailedTry, Observation, ProbeOutcome, ProbeResult};
use crate::probing::reports::{SILENT_AFTER, UNSERVED_AFTER};
use crate::time::Now;

/// The minimum time between two early probes, which run outside the regular schedule.
const EARLY_PROBE_PAUSE: Duration = Duration::from_secs(10);
/// A check that has just begun to fail is probed at least this often. The value equals the default
/// probe interval, so a failing check causes no more load than a check with default settings (M31).
pub(crate) const FAILING_INTERVAL: Duration = Duration::from_secs(30);
/// Limits the probe interval of a failing check to the duration of the failure divided by this
/// number. After 10 minutes of failure, for example, the interval may grow to 1 minute.
const INTERVALS_PER_AGE: u32 = 10;
/// After a node has regained contact with the master, it waits this long before it repeats a failed
/// probe. Traffic may flow in one direction some time before it flows in the other.
const RECONNECTED_WITHIN: Duration = Duration::from_secs(10);
/// How long a node waits for the master's verdict to follow its changed outcome.
const VERDICT_WITHIN: Duration = Duration::from_secs(10);

/// Consecutive probes that have returned the same outcome.
#[derive(Clone, Copy, Debug)]
struct Streak {
    outcome: ProbeOutcome,
    length: u32,
}

/// The probe schedule of one check on this node.
#[derive(Clone, Debug)]
pub struct ProbeSchedule {
    /// An offset derived from the check's name, in milliseconds. It spreads the probes of different
    /// checks over the interval.
    offset_ms: u64,
    /// This node's index in the check's list of nodes.
    node_index: u64,
    /// When the next probe is due. `None` while a probe is running, unless an early probe has been
    /// requested.
    next: Option<LocalTime>,
    /// When the running probe began.
    running: Option<Now>,
    /// The earliest time at which another early probe may run.
    next_early: LocalTime,
    /// The recent probes whose outcome differs from the confirmed one, while this change still
    /// awaits confirmation. `None` if no change is pending.
    streak: Option<Streak>,
    /// When the first probe of the latest streak began.
    streak_began: WallTime,
    /// The number of probes that have finished since the last confirmed result, whatever their
    /// outcomes. (`streak` counts only consecutive probes with the same outcome.)
    unconfirmed: u32,
    /// The latest failures among those probes, which the next observation carries.
    failed_tries: Vec<FailedTry>,
    /// The latest confirmed result, which this node reports to the other nodes.
    confirmed: Option<Observation>,
    /// When to compare a changed outcome with the master's verdict. `None` once that is done.
    verdict_due: Option<LocalTime>,
}

impl ProbeSchedule {
    /// Creates the schedule for `node`, with the first probe due at `first`. Returns `None` if the
    /// check is paused or `node` does not probe it.
    ///
    /// A hash of `name` spreads different checks over the interval, and the nodes of one check
    /// probe at evenly spaced times (M1).
    pub fn new(name: &str, check: &CheckPolicy, node: &str, first: LocalTime) -> Option<Self> {
        if check.is_paused {
            return None;
        }

        let node_index = check.nodes.iter().position(|it| **it == *node)?;
        let node_index = if keeps(MonitorRule::Stagger) { node_index as u64 } else { 0 };
        Some(Self {
            offset_ms: stable_hash(name.bytes()),
            node_index,
            next: Some(first),
            running: None,
            next_early: LocalTime(0),
            streak: None,
            streak_began: WallTime(0),
            unconfirmed: 0,
            failed_tries: Vec::new(),
            confirmed: None,
            verdict_due: None,
        })
    }

    /// Returns when the next probe is due, or `None` while a probe is running.
    pub fn due(&self) -> Option<LocalTime> {
        if self.running.is_some() {
            return None;
        }
        self.next
    }

    /// Returns this node's latest confirmed result.
    pub fn observation(&self) -> Option<&Observation> {
        self.confirmed.as_ref()
    }

    /// Returns the last probe if it has failed, and the failure is not confirmed yet.
    pub fn unconfirmed_failure(&self) -> Option<&FailedTry> {
        if self.streak?.outcome == ProbeOutcome::Down { self.failed_tries.last() } else { None }
    }

    /// Records that a probe has started.
    pub fn begin(&mut self, now: Now) {
        self.running = Some(now);
        self.next = None;
    }

    /// Requests an extra probe at `time`, because the master may be waiting for this node's vote.
    /// The request is ignored if a probe is due earlier anyway. It is also ignored while this node
    /// is repeating probes to confirm a changed outcome (`streak`).
    pub fn probe_early(&mut self, time: LocalTime) {
        let time = time.max(self.next_early);
        if self.streak.is_none() && self.next.is_none_or(|next| time < next) {
            self.next = Some(time);
            self.next_early = time.after(EARLY_PROBE_PAUSE);
        }
    }

    /// Requests an extra probe because another node has reported `outcome`. Does nothing if this
    /// node already has the same outcome, or if `outcome` is an error.
    ///
    /// The probe is requested even if this node's own last result was an error. That error may have
    /// been temporary, such as an overload, and this node's vote may be needed.
    pub fn probe_early_unless(&mut self, outcome: ProbeOutcome, time: LocalTime) {
        let Some(own) = &self.confirmed else { return };
        if own.result.outcome != outcome && outcome != ProbeOutcome::Error {
            self.probe_early(time);
        }
    }

    /// Requests an extra probe if an operator's test on this node had an `outcome` that differs
    /// from this node's confirmed one (M1). The test itself is no vote, so a change still needs its
    /// usual confirmation.
    pub fn probe_after_test(&mut self, outcome: ProbeOutcome, time: LocalTime) {
        if self.observation().is_some_and(|own| own.result.outcome != outcome) {
            self.probe_early(time);
        }
    }

    /// Schedules a new probe if this node's last one failed, and the node has just been cut off
    /// from the master. `returned` is when the node regained contact.
    ///
    /// The master ignores failures from before `returned`, and waits for a new result. If the
    /// check's interval is short, the regular probe comes soon enough and nothing is scheduled
    /// (M31).
    pub fn repeat_failure_after_cut(&mut self, check: &CheckPolicy, returned: LocalTime) {
        let is_failing =
            self.observation().is_some_and(|own| own.result.outcome == ProbeOutcome::Down);
        if is_failing
            && self.interval(check) > FAILING_INTERVAL
            && keeps(MonitorRule::ProbeAfterReturn)
        {
            self.probe_early(returned.after(RECONNECTED_WITHIN));
        }
    }

    /// Repeats the probe once if this node's outcome has changed, and the master's `verdict` has
    /// not followed within `VERDICT_WITHIN` (M7).
    ///
    /// The master discards a probe that began before it took over, or before it first received a
    /// batch from this node. The node cannot know these times, and its next turn may be a day away.
    /// If the check's interval is short, the regular probe comes soon enough.
    pub(crate) fn repeat_uncounted_change(
        &mut self,
        check: &CheckPolicy,
        verdict: impl FnOnce() -> ProbeOutcome,
        now: LocalTime,
    ) {
        let is_due = self.verdict_due.take_if(|due| *due <= now).is_some();
        if is_due && self.interval(check) > FAILING_INTERVAL && keeps(MonitorRule::RepeatedChange) {
            self.probe_early_unless(verdict(), now);
        }
    }

    /// Repeats a rejected request once if the node that hosts the target outvotes this node's
    /// failure (M31).
    ///
    /// Such a failure counts only if a probe finds it again after `UNSERVED_AFTER`. Other failures
    /// shorten the interval, and get that probe anyway.
    pub(crate) fn repeat_rejected_request(
        &mut self,
        check: &CheckPolicy,
        is_outvoted_by_host: impl FnOnce() -> bool,
        now: LocalTime,
    ) {
        let Some(own) = &self.confirmed else { return };
        if !own.result.is_resolved || self.interval(check) <= FAILING_INTERVAL {
            return;
        }

        // The master dates a probe from the arrival of its report, so allow for a delayed report.
        let due = own.confirmed.after(UNSERVED_AFTER + SILENT_AFTER);
        let is_due = own.probed < due && due <= now && self.running.is_none();
        if is_due && is_outvoted_by_host() {
            self.probe_early(now);
        }
    }

    /// Records the result of the running probe. Returns the observation to report, or `None` if the
    /// result must first be confirmed by another probe (M2).
    pub fn finish(
        &mut self,
        check: &CheckPolicy,
        mut result: ProbeResult,
        now: Now,
    ) -> Option<&Observation> {
        let began = self.running.take()?;
        let outcome = result.outcome;
        let before = self.confirmed.as_ref().map(|known| known.result.outcome);

        // Count the consecutive probes with this outcome.
        let streak_length = match self.streak.take() {
            Some(streak) if streak.outcome == outcome => streak.length + 1,
            Some(_) | None => 1,
        };
        if streak_length == 1 {
            self.streak_began = began.wall;
        }
        self.unconfirmed = self.unconfirmed.saturating_add(1);

        // If too few probes support this outcome so far, probe again soon. Normally only
        // consecutive probes with the same outcome support it. A warning lies between up and down,
        // so it is supported by all probes since the last confirmed result, whatever their outcomes
        // (M19).
        let is_between = outcome == ProbeOutcome::Warning && keeps(MonitorRule::MixedStreak);
        let supporting = if is_between { self.unconfirmed } else { streak_length };
        if supporting < results_needed(check, before, outcome) {
            self.streak = Some(Streak { outcome, length: streak_length });
            self.next = Some(now.local.after(check.confirm));
            if outcome == ProbeOutcome::Down {
                if self.failed_tries.len() == FAILED_TRIES_MAX {
                    self.failed_tries.remove(0);
                }
                let failed = FailedTry::new(began.local, &result.reason, result.latency_us);
                self.failed_tries.push(failed);
            }
            return None;
        }

        // Detect a success that follows a brief, unconfirmed failure. The observation must reflect
        // such a failure, because it may explain why a dependent check failed at the same time
        // (M5).
        //
        // `unconfirmed` includes the current probe, so a value above 1 means that an unconfirmed
        // probe came before it.
        let has_failed_briefly =
            self.unconfirmed > 1 && outcome.is_up() && keeps(MonitorRule::BriefFailure);
        self.unconfirmed = 0;

        // `since` is when this outcome began, and `confirmed` is when it was confirmed. If the
        // outcome is unchanged, keep both times from the previous observation. After a brief
        // failure, however, `confirmed` starts afresh: other code relies on no probe having failed
        // since then.
        let mut confirmed = began.local;
        let mut since = self.streak_began;
        if let Some(previous) = &self.confirmed
            && previous.result.outcome == outcome
        {
            since = previous.since;
            if !has_failed_briefly {
                confirmed = previous.confirmed;
            }
        }

        // A server may be the name server of its own sites, so their addresses go with it (M35).
        if result.address.is_none() && keeps(MonitorRule::LastAddress) {
            result.address = self.confirmed.as_ref().and_then(|known| known.result.address);
        }

        let result =
            Arc::new(if keeps(MonitorRule::PlainText) { result.bounded() } else { result });
        let failed_tries = std::mem::take(&mut self.failed_tries);
        self.confirmed =
            Some(Observation { result, probed: began.local, confirmed, since, failed_tries });
        if before != Some(outcome) {
            let is_vote = outcome != ProbeOutcome::Error;
            self.verdict_due = is_vote.then(|| now.local.after(VERDICT_WITHIN));
        }

        // Schedule the next regular probe, unless an early probe is due before it.
        let turn = self.next_turn(check, now);
        self.next = Some(self.next.map_or(turn, |early| early.min(turn)));
        self.observation()
    }

    /// Returns the current interval between this node's probes.
    pub fn interval(&self, check: &CheckPolicy) -> Duration {
        self.failing_interval().map_or(check.every, |interval| interval.min(check.every))
    }

    /// Returns the maximum probe interval while the check is failing. Probing more often lets the
    /// node notice a recovery sooner (M31). Returns `None` if the check is not failing, or if extra
    /// probes would be harmful.
    ///
    /// The interval grows as the failure lasts. It grows by doubling, so that the nodes arrive at
    /// the same value and their probes stay evenly spaced.
    fn failing_interval(&self) -> Option<Duration> {
        let Observation { result, probed, confirmed, .. } = self.confirmed.as_ref()?;
        let is_costly = result.keeps_interval && keeps(MonitorRule::CostlyProbes);
        if result.outcome != ProbeOutcome::Down || is_costly || !keeps(MonitorRule::FailingInterval)
        {
            return None;
        }

        // Choose the longest interval from the series 30 s, 60 s, 120 s, … that is at most the
        // duration of the failure divided by `INTERVALS_PER_AGE`.
        let limit = probed.since(*confirmed) / INTERVALS_PER_AGE;
        let mut interval = FAILING_INTERVAL;
        while interval * 2 <= limit && keeps(MonitorRule::GrowingInterval) {
            interval *= 2;
        }
        Some(interval)
    }

    /// Returns the time of this node's next regular probe. A turn that is less than a tenth of the
    /// interval away is skipped, because the probe that has just ended is recent enough.
    fn next_turn(&self, check: &CheckPolicy, now: Now) -> LocalTime {
        // A node's turns to probe follow the wall clock, which all nodes share. The nodes are
        // spread evenly over the interval: with three nodes and 30 s, their turns are shifted by 0,
        // 10 and 20 s (M1).
        let every_ms = as_ms(self.interval(check)).max(1);
        let shift_ms = every_ms * self.node_index / check.nodes.len() as u64;
        let since_last_turn_ms = (now.wall.0 + self.offset_ms + shift_ms) % every_ms;
        let left_ms = every_ms - since_last_turn_ms;

        // Skip the next regular probe if it is less than a tenth of the interval away. While the
        // check is failing, however, the wait for the next probe must not exceed
        // `failing_interval`. Do not skip if it would.
        let may_skip =
            self.failing_interval().is_none_or(|limit| left_ms + every_ms <= as_ms(limit));
        let skipped_ms = if may_skip && left_ms < every_ms / 10 { every_ms } else { 0 };
        LocalTime(now.local.0 + left_ms + skipped_ms)
    }
}

/// Returns how many consecutive results are needed to confirm a change from `before` to `outcome`
/// (M2).
fn results_needed(check: &CheckPolicy, before: Option<ProbeOutcome>, outcome: ProbeOutcome) -> u32 {
    if before == Some(outcome) || !keeps(MonitorRule::Confirm) {
        return 1;
    }

    match outcome {
        // A warning after an outage is a recovery, because the target works again.
        ProbeOutcome::Warning if before == Some(ProbeOutcome::Down) => check.rises,
        ProbeOutcome::Down | ProbeOutcome::Warning => check.fails,
        ProbeOutcome::Up => check.rises,
        ProbeOutcome::Error => 1,
    }
}
