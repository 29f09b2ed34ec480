//! When one node probes one check, and when a result is confirmed (M1, M2).

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::time::{LocalTime, WallTime, as_ms};

use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::{Observation, ProbeOutcome, ProbeResult};
use crate::time::Now;

/// The shortest time between two probes out of turn.
const EARLY_PROBE_PAUSE: Duration = Duration::from_secs(10);
/// The longest interval while this node reports a failure. It is the default interval, so failing
/// checks cost no more than as many ordinary ones (M31).
const FAILING_INTERVAL: Duration = Duration::from_secs(30);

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
        let place = check.nodes.iter().position(|it| **it == *node).filter(|_| !check.is_paused)?;
        let place = if keeps(MonitorRule::Stagger) { place as u64 } else { 0 };
        let mix = |sum: u64, byte| (sum ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Some(Self {
            offset_ms: name.bytes().fold(0, mix) >> 32,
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
        self.next.filter(|_| self.running.is_none())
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

    /// The same, unless this node has also found `outcome`, or that is no finding. An error of
    /// this node may have passed, like an overload, and its vote may be needed.
    pub fn probe_early_unless(&mut self, outcome: ProbeOutcome, time: LocalTime) {
        let own = self.confirmed.as_ref().map_or(outcome, |known| known.result.outcome);
        if own != outcome && outcome != ProbeOutcome::Error {
            self.probe_early(time);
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
        let needed = match outcome {
            _ if before == Some(outcome) || !keeps(MonitorRule::Confirm) => 1,
            ProbeOutcome::Warning if before == Some(ProbeOutcome::Down) => check.rises,
            ProbeOutcome::Down | ProbeOutcome::Warning => check.fails,
            ProbeOutcome::Up => check.rises,
            ProbeOutcome::Error => 1,
        };
        let seen = self.streak.take().filter(|(it, _)| *it == outcome).map_or(1, |(_, n)| n + 1);
        if seen == 1 {
            self.streak_began = began.wall;
        }
        self.unconfirmed = self.unconfirmed.saturating_add(1);
        // A warning lies between up and down, so every other change is evidence for it too (M19).
        let is_between = outcome == ProbeOutcome::Warning && keeps(MonitorRule::MixedStreak);
        if (if is_between { self.unconfirmed } else { seen }) < needed {
            self.streak = Some((outcome, seen));
            self.next = Some(now.local.after(check.confirm));
            return None;
        }
        // A dependency that has failed too briefly to be down may still explain a failure (M5).
        let has_wavered = mem::take(&mut self.unconfirmed) > 1
            && outcome.is_up()
            && keeps(MonitorRule::BriefFailure);
        let same = self.confirmed.as_ref().filter(|_| before == Some(outcome));
        let (confirmed, since) =
            same.map_or((began.local, self.streak_began), |o| (o.confirmed, o.since));
        let confirmed = if has_wavered { began.local } else { confirmed };
        let result =
            Arc::new(if keeps(MonitorRule::PlainText) { result.bounded() } else { result });
        self.confirmed = Some(Observation { result, probed: began.local, confirmed, since });
        let turn = self.next_turn(check, now);
        self.next = Some(self.next.map_or(turn, |early| early.min(turn)));
        self.observation()
    }

    /// The present interval between the probes of this node.
    pub fn interval(&self, check: &CheckPolicy) -> Duration {
        if self.awaits_recovery() { check.every.min(FAILING_INTERVAL) } else { check.every }
    }

    /// More probes would only prolong the refusal of a target that limits its rate.
    fn awaits_recovery(&self) -> bool {
        let Some(Observation { result, .. }) = &self.confirmed else { return false };
        result.outcome == ProbeOutcome::Down
            && !result.is_rate_limited
            && keeps(MonitorRule::FailingInterval)
    }

    /// This node's next place in the interval. One that is less than a tenth of the interval away
    /// is skipped: the probe that has just ended serves for it.
    fn next_turn(&self, check: &CheckPolicy, now: Now) -> LocalTime {
        let every_ms = as_ms(self.interval(check)).max(1);
        let share_ms = every_ms * self.place / check.nodes.len() as u64;
        let left_ms = every_ms - (now.wall.0 + self.offset_ms + share_ms) % every_ms;
        let may_skip = !self.awaits_recovery() || left_ms + every_ms <= as_ms(FAILING_INTERVAL);
        let skipped_ms = if may_skip && left_ms < every_ms / 10 { every_ms } else { 0 };
        LocalTime(now.local.0 + left_ms + skipped_ms)
    }
}
