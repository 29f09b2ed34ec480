//! When one node probes one check, and when a result is confirmed (M1, M2).

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::time::{LocalTime, WallTime, as_ms};

use crate::config::CheckPolicy;
use crate::hash::stable_hash;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::{Observation, ProbeOutcome, ProbeResult};
use crate::time::Now;

/// The shortest time between two probes out of turn.
const EARLY_PROBE_PAUSE: Duration = Duration::from_secs(10);
/// The longest interval at the beginning of a failure. It is the default interval, so failing checks
/// cost no more than as many ordinary ones (M31).
pub(crate) const FAILING_INTERVAL: Duration = Duration::from_secs(30);
/// Later, the interval is at most the age of the failure divided by this.
const INTERVALS_PER_AGE: u32 = 10;
/// After a cut, the connections in both directions are back within this time of each other.
const RECONNECTED_WITHIN: Duration = Duration::from_secs(10);

/// The probes of one check on this node.
#[derive(Clone, Debug)]
pub struct ProbeSchedule {
    /// The check's place within any interval, in milliseconds of the wall clock.
    offset_ms: u64,
    /// This node's place among the nodes of the check.
    place: u64,
    /// When the next probe is due; none while one runs and no other is wanted soon.
    next: Option<LocalTime>,
    /// When the running probe began.
    running: Option<Now>,
    /// The earliest time for another probe out of turn.
    next_early: LocalTime,
    /// An outcome that differs from the confirmed one, and how often in a row it was seen.
    streak: Option<(ProbeOutcome, u32)>,
    /// When the first probe of the latest streak began.
    streak_began: WallTime,
    /// How many results in a row differed from the confirmed one, in whatever way.
    unconfirmed: u32,
    confirmed: Option<Observation>,
}

impl ProbeSchedule {
    /// The schedule of `node`, whose first probe is due at `first`; none if it does not probe that
    /// check. The name spreads the checks over the interval, and the nodes divide it (M1).
    pub fn new(name: &str, check: &CheckPolicy, node: &str, first: LocalTime) -> Option<Self> {
        if check.is_paused {
            return None;
        }
        let place = check.nodes.iter().position(|it| **it == *node)?;
        let place = if keeps(MonitorRule::Stagger) { place as u64 } else { 0 };
        Some(Self {
            offset_ms: stable_hash(name.bytes()),
            place,
            next: Some(first),
            running: None,
            next_early: LocalTime(0),
            streak: None,
            streak_began: WallTime(0),
            unconfirmed: 0,
            confirmed: None,
        })
    }

    /// When the next probe is due; none while one runs.
    pub fn due(&self) -> Option<LocalTime> {
        if self.running.is_some() {
            return None;
        }
        self.next
    }

    /// The confirmed view of this node.
    pub fn observation(&self) -> Option<&Observation> {
        self.confirmed.as_ref()
    }

    /// A probe begins.
    pub fn begin(&mut self, now: Now) {
        self.running = Some(now);
        self.next = None;
    }

    /// Asks for a probe out of turn at `time`, because a decision may be waiting for it.
    pub fn probe_early(&mut self, time: LocalTime) {
        let time = time.max(self.next_early);
        if self.streak.is_none() && self.next.is_none_or(|next| time < next) {
            self.next = Some(time);
            self.next_early = time.after(EARLY_PROBE_PAUSE);
        }
    }

    /// Asks for a probe out of turn because another node has found `outcome`, unless this node
    /// agrees or `outcome` is an error. An error of this node is no reason to wait: it may have
    /// passed, like an overload, and the vote of this node may be needed.
    pub fn probe_early_unless(&mut self, outcome: ProbeOutcome, time: LocalTime) {
        let Some(own) = &self.confirmed else { return };
        if own.result.outcome != outcome && outcome != ProbeOutcome::Error {
            self.probe_early(time);
        }
    }

    /// This node hears the master again since `returned`. The master ignores a failure from before
    /// that time, so the probe is repeated unless its turn comes soon anyway (M31).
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

    /// The probe has ended. Returns what to report, unless it has to be confirmed first (M2).
    pub fn finish(
        &mut self,
        check: &CheckPolicy,
        result: ProbeResult,
        now: Now,
    ) -> Option<&Observation> {
        let began = self.running.take()?;
        let outcome = result.outcome;
        let before = self.confirmed.as_ref().map(|known| known.result.outcome);
        let seen = match self.streak.take() {
            Some((previous, count)) if previous == outcome => count + 1,
            Some(_) | None => 1,
        };
        if seen == 1 {
            self.streak_began = began.wall;
        }
        self.unconfirmed = self.unconfirmed.saturating_add(1);
        // A warning lies between up and down, so every other change is evidence for it too (M19).
        let is_between = outcome == ProbeOutcome::Warning && keeps(MonitorRule::MixedStreak);
        let supporting = if is_between { self.unconfirmed } else { seen };
        if supporting < results_needed(check, before, outcome) {
            self.streak = Some((outcome, seen));
            self.next = Some(now.local.after(check.confirm));
            return None;
        }
        // A dependency that has failed too briefly to be down may still explain a failure (M5).
        let has_failed_briefly =
            self.unconfirmed > 1 && outcome.is_up() && keeps(MonitorRule::BriefFailure);
        self.unconfirmed = 0;
        let mut confirmed = began.local;
        let mut since = self.streak_began;
        if let Some(known) = &self.confirmed
            && known.result.outcome == outcome
        {
            since = known.since;
            if !has_failed_briefly {
                confirmed = known.confirmed;
            }
        }
        let result =
            Arc::new(if keeps(MonitorRule::PlainText) { result.bounded() } else { result });
        self.confirmed = Some(Observation { result, probed: began.local, confirmed, since });
        let turn = self.next_turn(check, now);
        self.next = Some(self.next.map_or(turn, |early| early.min(turn)));
        self.observation()
    }

    /// The present interval between the probes of this node.
    pub fn interval(&self, check: &CheckPolicy) -> Duration {
        self.failing_interval().map_or(check.every, |interval| interval.min(check.every))
    }

    /// The longest interval, if this node reports a failure and may look for its end early (M31).
    /// The interval grows by doubling, so that the nodes keep their places within it.
    fn failing_interval(&self) -> Option<Duration> {
        let Observation { result, probed, confirmed, .. } = self.confirmed.as_ref()?;
        let is_costly = result.keeps_interval && keeps(MonitorRule::CostlyProbes);
        if result.outcome != ProbeOutcome::Down || is_costly || !keeps(MonitorRule::FailingInterval)
        {
            return None;
        }

        let limit = probed.since(*confirmed) / INTERVALS_PER_AGE;
        let mut interval = FAILING_INTERVAL;
        while interval * 2 <= limit && keeps(MonitorRule::GrowingInterval) {
            interval *= 2;
        }
        Some(interval)
    }

    /// This node's next place in the interval. One that is less than a tenth of the interval away
    /// is skipped: the probe that has just ended serves for it.
    fn next_turn(&self, check: &CheckPolicy, now: Now) -> LocalTime {
        let every_ms = as_ms(self.interval(check)).max(1);
        let share_ms = every_ms * self.place / check.nodes.len() as u64;
        let left_ms = every_ms - (now.wall.0 + self.offset_ms + share_ms) % every_ms;
        let may_skip =
            self.failing_interval().is_none_or(|limit| left_ms + every_ms <= as_ms(limit));
        let skipped_ms = if may_skip && left_ms < every_ms / 10 { every_ms } else { 0 };
        LocalTime(now.local.0 + left_ms + skipped_ms)
    }
}

/// How many results in a row confirm a change from `before` to `outcome` (M2).
fn results_needed(check: &CheckPolicy, before: Option<ProbeOutcome>, outcome: ProbeOutcome) -> u32 {
    if before == Some(outcome) || !keeps(MonitorRule::Confirm) {
        return 1;
    }
    match outcome {
        ProbeOutcome::Warning if before == Some(ProbeOutcome::Down) => check.rises,
        ProbeOutcome::Down | ProbeOutcome::Warning => check.fails,
        ProbeOutcome::Up => check.rises,
        ProbeOutcome::Error => 1,
    }
}
