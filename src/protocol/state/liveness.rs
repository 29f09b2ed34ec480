//! What a node knows of the connection with each peer: silence, direction, round trip, clock rate.
//!
//! Silence alone takes mastership from no node.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use crate::data::message::{Echo, PeerState};
use crate::data::status::ClockRate;
use crate::data::timing::Timing;
use crate::data::types::{Moment, NodeId};

/// The shortest interval over which the rate of a clock is judged (R27).
const RATE_WINDOW: Duration = Duration::from_secs(30);

/// What this node knows of one peer.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Peer {
    pub(crate) last_heard: Moment,
    pub(crate) streak_start: Moment,
    /// Since when it could have led without a break: heard, with the same disk, not held off, and
    /// without a failed attempt.
    pub(crate) fit_since: Moment,
    pub(crate) presence: PeerState,
    /// When `presence` arrived.
    pub(crate) reported: Moment,
    /// Whether `presence` came with a heartbeat or with the acknowledgement of one.
    is_renewal: bool,
    /// Whether it reports that it hears this node.
    pub(crate) hears_us: bool,
    pub(crate) round_trip: Option<Duration>,
    rate: RateWatch,
}

impl Peer {
    /// Whether it was heard within `dead_after`.
    pub(crate) fn is_heard(&self, now: Moment, dead_after: Duration) -> bool {
        !now.has_surely_reached(self.last_heard.after(dead_after))
    }

    /// How much longer it does not stand after a step-down, by its last report.
    pub(crate) fn hold_off_left(&self, now: Moment) -> Option<Duration> {
        let said = self.presence.outlook.as_ref()?.hold_off?;
        said.checked_sub(now.held_since(self.reported)).filter(|left| !left.is_zero())
    }

    /// How late the peer's next report is at `now`. `is_renewal` is whether that report renews a
    /// promise: two renewals are a heartbeat apart, and other reports may be rarer.
    pub(crate) fn overdue(&self, is_renewal: bool, timing: &Timing, now: Moment) -> Duration {
        let pause =
            if self.is_renewal && is_renewal { Duration::ZERO } else { timing.beat_interval() };
        now.held_since(self.reported).saturating_sub(timing.heartbeat() + pause)
    }

    pub(crate) fn is_clock_deviant(&self) -> bool {
        self.rate.is_deviant
    }

    pub(crate) fn clock_rate(&self) -> Option<ClockRate> {
        self.rate.measured.0
    }
}

/// The voters that this node last reported to hear, kept so that the list need not be built again.
/// It never influences what a node does.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportedPeers(pub(crate) Arc<[NodeId]>);

impl Hash for ReportedPeers {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// All peers that were ever heard.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    /// Records a message that does not contain the state of its sender.
    pub(crate) fn touch(&mut self, from: &NodeId, now: Moment, dead_after: Duration) {
        if let Some(peer) = self.0.get_mut(from) {
            if !peer.is_heard(now, dead_after) {
                peer.streak_start = now;
                peer.fit_since = now;
            }
            peer.last_heard = now;
        }
    }

    /// Records the state that `from` sent to `me`. Returns whether its clock was just found to
    /// deviate by more than half the bound (R27).
    pub(crate) fn note_report(
        &mut self,
        from: &NodeId,
        me: &NodeId,
        presence: PeerState,
        is_renewal: bool,
        now: Moment,
        timing: &Timing,
    ) -> bool {
        self.touch(from, now, timing.dead_after());
        let peer = self.0.entry(from.clone()).or_insert_with(|| Peer {
            last_heard: now,
            streak_start: now,
            fit_since: now,
            presence: presence.clone(),
            reported: now,
            is_renewal,
            hears_us: false,
            round_trip: None,
            rate: RateWatch::default(),
        });
        if peer.presence.storage != presence.storage {
            // It has another disk. The history of the earlier one does not count for it (R52).
            peer.streak_start = now;
            peer.fit_since = now;
        }
        if !presence.is_electable {
            peer.fit_since = now;
        }
        peer.hears_us = presence.hears.contains(me);
        peer.presence = presence;
        peer.reported = now;
        peer.is_renewal = is_renewal;
        let PeerState { echo, reading, .. } = peer.presence;
        let Some(echo) = echo else { return false };
        if !now.has_surely_reached(echo.reading) {
            // The reading is from before this machine was last booted.
            return false;
        }
        let round_trip = now.held_since(echo.reading).saturating_sub(echo.held);
        peer.round_trip = Some(round_trip);
        let asked = now.before(round_trip);
        peer.rate.note(Sample { asked, answered: now, reading }, timing)
    }

    /// The peer `id` has failed to lead, so its failback delay starts again.
    pub(crate) fn restart_eligibility(&mut self, id: &NodeId, now: Moment) {
        if let Some(peer) = self.0.get_mut(id) {
            peer.fit_since = now;
        }
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&Peer> {
        self.0.get(id)
    }

    /// The peer, if it was heard within `dead_after`.
    pub(crate) fn heard(&self, id: &NodeId, now: Moment, dead_after: Duration) -> Option<&Peer> {
        self.0.get(id).filter(|peer| peer.is_heard(now, dead_after))
    }

    /// All peers heard within `dead_after`, ordered by name.
    pub(crate) fn all_heard(
        &self,
        now: Moment,
        dead_after: Duration,
    ) -> impl Iterator<Item = (&NodeId, &Peer)> {
        self.0.iter().filter(move |(_, peer)| peer.is_heard(now, dead_after))
    }

    /// The clock reading to return to `to`, so that it can measure the round trip.
    pub(crate) fn echo_for(&self, to: &NodeId, now: Moment) -> Option<Echo> {
        let peer = self.0.get(to)?;
        Some(Echo { reading: peer.presence.reading, held: now.held_since(peer.reported) })
    }

    /// When the next peer falls silent, to wake up then.
    pub(crate) fn silences(
        &self,
        now: Moment,
        dead_after: Duration,
    ) -> impl Iterator<Item = Moment> {
        self.all_heard(now, dead_after).map(move |(_, peer)| peer.last_heard.after(dead_after))
    }
}

/// A peer's clock reading, taken at some moment between two readings of this node's clocks.
#[derive(Clone, Copy, Hash, Debug)]
struct Sample {
    asked: Moment,
    answered: Moment,
    reading: Moment,
}

/// Compares a peer's clocks with this node's, over windows of 30 s or more (R27).
///
/// The master's lease, on its clock, must end before the voter's promise, on the voter's clock.
/// Only the ratio of the two rates matters, and only in one direction: a slow voter promises for
/// longer, a fast one for less. The rates of two clocks that are both within ρ differ by a factor
/// of at most (1 + ρ)/(1 − ρ). That is slightly more than 1 + 2ρ, and exactly what R22 subtracts. A
/// voter beyond this does not count for the lease; people are told from a quarter of it on. Of the
/// peer's two clocks the one that advanced less counts, as for the promise itself.
///
/// The peer read its clocks at an unknown moment between `asked` and `answered`. A deviation counts
/// only if no moment in between explains it, and only in two windows in a row, because a reading
/// from before a restart can spoil one.
#[derive(Clone, Hash, Debug, Default)]
struct RateWatch {
    anchor: Option<Sample>,
    was_off: bool,
    was_beyond: bool,
    is_deviant: bool,
    measured: MeasuredRate,
}

/// The measured rate of a peer's clock, for people. It never influences what a node does.
#[derive(Clone, Copy, Debug, Default)]
struct MeasuredRate(Option<ClockRate>);

impl Hash for MeasuredRate {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl MeasuredRate {
    /// The peer's clock advanced by `theirs`, and this node's by at least `least` and at most
    /// `most`.
    fn of(theirs: Duration, least: Duration, most: Duration) -> Self {
        let theirs = theirs.as_nanos();
        let least = least.as_nanos();
        let most = most.as_nanos();
        let ours = (least + most) / 2;
        let parts = |part: u128| part.saturating_mul(1_000_000).checked_div(ours);
        let off = parts(theirs.abs_diff(ours)).and_then(|off| i64::try_from(off).ok());
        let within = parts(most.saturating_sub(least) / 2);
        let rate = off.zip(within).map(|(off, within)| ClockRate {
            off_ppm: if theirs < ours { -off } else { off },
            within_ppm: u64::try_from(within).unwrap_or(u64::MAX),
        });
        Self(rate)
    }
}

impl RateWatch {
    /// Returns true if the peer's clock was just found to deviate.
    fn note(&mut self, sample: Sample, timing: &Timing) -> bool {
        let Some(anchor) = self.anchor else {
            self.anchor = Some(sample);
            return false;
        };
        let rebooted = sample.reading.boot_ns < anchor.reading.boot_ns
            || sample.reading.raw_ns < anchor.reading.raw_ns;
        if rebooted {
            *self = Self { anchor: Some(sample), ..Self::default() };
            return false;
        }
        let least = sample.asked.waited_since(anchor.answered);
        if least < RATE_WINDOW {
            return false;
        }
        let most = sample.answered.held_since(anchor.asked);
        let theirs = sample.reading.waited_since(anchor.reading);
        let measured = MeasuredRate::of(theirs, least, most);
        let theirs = theirs.as_nanos();
        let most = most.as_nanos();
        let is_off = theirs > most + most * u128::from(timing.drift_ppm()) / 2_000_000;
        let [slowest, fastest] = timing.clock_rates();
        let is_beyond = theirs * u128::from(slowest) > most * u128::from(fastest);
        let is_news = is_off && !self.was_off;
        *self = Self {
            anchor: Some(sample),
            was_off: is_off,
            was_beyond: is_beyond,
            is_deviant: is_beyond && self.was_beyond,
            measured,
        };
        is_news
    }
}
