//! Tracks the link to each peer: whether the peer is reachable, whether it receives this node's
//! messages, the round-trip time, and the rate of its clock.
//!
//! This information never ends a mastership. A master that appears unreachable keeps its role until
//! the voters' promises to it expire.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use crate::data::message::{Echo, PeerState};
use crate::data::status::ClockRate;
use crate::data::timing::Timing;
use crate::data::types::{Moment, NodeId};

/// The shortest interval over which the rate of a peer's clock is measured (R27).
const RATE_WINDOW: Duration = Duration::from_secs(30);

/// What this node knows about one peer.
#[derive(Clone, Hash, Debug)]
pub(crate) struct Peer {
    /// When the last message from the peer arrived.
    pub(crate) last_heard: Moment,
    /// Since when the peer has been continuously reachable with the same disk.
    pub(crate) streak_start: Moment,
    /// Since when the peer has been continuously able to be master. The time is reset when the peer
    /// was unreachable, has a new disk, reports that it is not electable, or has failed as master.
    pub(crate) fit_since: Moment,
    /// The state that the peer last reported.
    pub(crate) presence: PeerState,
    /// When `presence` arrived.
    pub(crate) reported: Moment,
    /// Whether `presence` arrived in a heartbeat or in a heartbeat acknowledgement.
    is_renewal: bool,
    /// Whether the peer reports that it receives this node's messages.
    pub(crate) hears_us: bool,
    /// The last measured round-trip time to the peer.
    pub(crate) round_trip: Option<Duration>,
    rate: RateWatch,
}

impl Peer {
    /// Whether a message from the peer has arrived within the last `dead_after`.
    pub(crate) fn is_heard(&self, now: Moment, dead_after: Duration) -> bool {
        !now.has_surely_reached(self.last_heard.after(dead_after))
    }

    /// Returns for how much longer the peer will not run for election after stepping down,
    /// according to its last report.
    pub(crate) fn hold_off_left(&self, now: Moment) -> Option<Duration> {
        let hold_off = self.presence.outlook.as_ref()?.hold_off?;
        hold_off.checked_sub(now.held_since(self.reported)).filter(|left| !left.is_zero())
    }

    /// Returns by how much the peer's next report is overdue at `now`.
    ///
    /// Reports that renew the lease (heartbeats and their acknowledgements) follow each other every
    /// `timing.heartbeat()`. If the last or the next report is of another kind, the gap may be
    /// longer by `timing.beat_interval()`. `is_renewal` says whether the next report renews the
    /// lease.
    pub(crate) fn overdue(&self, is_renewal: bool, timing: &Timing, now: Moment) -> Duration {
        let pause =
            if self.is_renewal && is_renewal { Duration::ZERO } else { timing.beat_interval() };
        now.held_since(self.reported).saturating_sub(timing.heartbeat() + pause)
    }

    /// Whether the peer's clock runs so fast that its promises must not count towards a lease
    /// (R27).
    pub(crate) fn is_clock_deviant(&self) -> bool {
        self.rate.is_deviant
    }

    pub(crate) fn clock_rate(&self) -> Option<ClockRate> {
        self.rate.measured.0
    }
}

/// A cache of the list of reachable voters in this node's last report, to avoid rebuilding the
/// list. It never affects the node's behaviour, so it is not hashed.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportedPeers(pub(crate) Arc<[NodeId]>);

impl Hash for ReportedPeers {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// All peers from which this node has ever received a state report.
#[derive(Clone, Hash, Debug, Default)]
pub(crate) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    /// Records the arrival of a message from `from`, without changing the peer's reported state.
    pub(crate) fn touch(&mut self, from: &NodeId, now: Moment, dead_after: Duration) {
        if let Some(peer) = self.0.get_mut(from) {
            if !peer.is_heard(now, dead_after) {
                peer.streak_start = now;
                peer.fit_since = now;
            }
            peer.last_heard = now;
        }
    }

    /// Records a state report that `from` has sent to this node (`me`). `is_renewal` is whether it
    /// came in a heartbeat or a heartbeat acknowledgement.
    ///
    /// Returns whether the peer's clock has just been found to run fast by more than half the drift
    /// bound (R27).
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
            // The peer has a new disk, so it counts as a new node (R52). Treat it as if it had only
            // just become reachable and able to be master.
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

        // If the report echoes a clock reading of this node, measure the round trip and the clock
        // rate.
        let PeerState { echo, reading, .. } = peer.presence;
        let Some(echo) = echo else { return false };
        if !now.has_surely_reached(echo.reading) {
            // The peer has echoed a reading of this node's clock that lies in the future. The clock
            // restarts at boot, so the reading must date from before this node's last boot. Ignore
            // it.
            return false;
        }

        // The peer has echoed a clock reading that this node sent. The round-trip time is the age
        // of that reading, minus the time that the peer held it before replying (`echo.held`).
        let round_trip = now.held_since(echo.reading).saturating_sub(echo.held);
        peer.round_trip = Some(round_trip);
        let asked = now.before(round_trip);
        peer.rate.note(Sample { asked, answered: now, reading }, timing)
    }

    /// Restarts the wait before mastership may automatically move back to the peer `id` (the
    /// failback delay). Called when that peer has failed as master.
    pub(crate) fn restart_eligibility(&mut self, id: &NodeId, now: Moment) {
        if let Some(peer) = self.0.get_mut(id) {
            peer.fit_since = now;
        }
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&Peer> {
        self.0.get(id)
    }

    /// Returns the peer `id` if a message from it has arrived within the last `dead_after`.
    pub(crate) fn heard(&self, id: &NodeId, now: Moment, dead_after: Duration) -> Option<&Peer> {
        self.0.get(id).filter(|peer| peer.is_heard(now, dead_after))
    }

    /// Returns the peers from which a message has arrived within the last `dead_after`, ordered by
    /// name.
    pub(crate) fn all_heard(
        &self,
        now: Moment,
        dead_after: Duration,
    ) -> impl Iterator<Item = (&NodeId, &Peer)> {
        self.0.iter().filter(move |(_, peer)| peer.is_heard(now, dead_after))
    }

    /// Returns the last clock reading of `to`, to be echoed so that `to` can measure the round
    /// trip.
    pub(crate) fn echo_for(&self, to: &NodeId, now: Moment) -> Option<Echo> {
        let peer = self.0.get(to)?;
        Some(Echo { reading: peer.presence.reading, held: now.held_since(peer.reported) })
    }

    /// Returns the times at which each reachable peer will count as unreachable unless it sends
    /// another message. The node has to wake up at these times.
    pub(crate) fn silences(
        &self,
        now: Moment,
        dead_after: Duration,
    ) -> impl Iterator<Item = Moment> {
        self.all_heard(now, dead_after).map(move |(_, peer)| peer.last_heard.after(dead_after))
    }
}

/// A reading of a peer's clocks. The peer took it at some point between the local times `asked` and
/// `answered`.
#[derive(Clone, Copy, Hash, Debug)]
struct Sample {
    asked: Moment,
    answered: Moment,
    reading: Moment,
}

/// Compares the rate of a peer's clocks with this node's, over windows of at least 30 s (R27).
///
/// The master's lease, measured on the master's clock, must end before a voter's promise, measured
/// on the voter's clock. Only a voter whose clock runs fast is dangerous, because its promise ends
/// early. Each node has two clocks, and a promise lasts until both have reached its end. The
/// comparison therefore uses the peer's slower clock.
///
/// Let ρ be the configured drift bound. The rates of two clocks within that bound differ by a
/// factor of at most (1 + ρ)/(1 − ρ), which is slightly more than 1 + 2ρ. The lease is shortened by
/// exactly this factor (R22). A voter whose clock is faster than that does not count towards the
/// lease. Operators are warned much earlier, at a deviation of ρ/2.
///
/// The peer reads its clocks at an unknown time between this node's request and the reply. A
/// deviation counts only if it is too large to be explained by that uncertainty. It must also occur
/// in two consecutive windows, because a reading from before a restart can distort one window.
#[derive(Clone, Hash, Debug, Default)]
struct RateWatch {
    /// The clock readings at the start of the current measurement window.
    anchor: Option<Sample>,
    /// Whether, in the last measurement window, the peer's clock ran so fast that operators should
    /// be warned.
    needed_warning: bool,
    /// Whether, in the last window, the peer's clock ran faster than the lease's safety margin
    /// allows.
    was_beyond_bound: bool,
    /// Whether the peer's clock ran too fast for the lease's safety margin in both of the last two
    /// measurement windows.
    is_deviant: bool,
    measured: MeasuredRate,
}

/// The measured rate of a peer's clock, for status output. It never affects the node's behaviour,
/// so it is not hashed.
#[derive(Clone, Copy, Debug, Default)]
struct MeasuredRate(Option<ClockRate>);

impl Hash for MeasuredRate {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl MeasuredRate {
    /// Computes the peer's clock rate from one measurement window. During the window, the peer's
    /// clock advanced by `theirs`. This node's clock advanced by at least `least` and at most
    /// `most`.
    fn of(theirs: Duration, least: Duration, most: Duration) -> Self {
        let theirs = theirs.as_nanos();
        let least = least.as_nanos();
        let most = most.as_nanos();
        let ours = (least + most) / 2;

        // Express the deviation and the measurement error in parts per million of the local time.
        let to_ppm = |part: u128| part.saturating_mul(1_000_000).checked_div(ours);
        let Some(deviation) = to_ppm(theirs.abs_diff(ours)) else { return Self(None) };
        let Ok(deviation) = i64::try_from(deviation) else { return Self(None) };
        let Some(error) = to_ppm(most.saturating_sub(least) / 2) else { return Self(None) };

        Self(Some(ClockRate {
            off_ppm: if theirs < ours { -deviation } else { deviation },
            within_ppm: u64::try_from(error).unwrap_or(u64::MAX),
        }))
    }
}

impl RateWatch {
    /// Adds a sample, and evaluates the window if it is complete. Returns true if the peer's clock
    /// has just crossed the threshold for a warning.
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

        // Between the two readings, the peer's clock has advanced by `theirs`, and this node's
        // clock by at least `least` and at most `most`.
        let least = sample.asked.waited_since(anchor.answered);
        if least < RATE_WINDOW {
            return false;
        }
        let most = sample.answered.held_since(anchor.asked);
        let theirs = sample.reading.waited_since(anchor.reading);
        let measured = MeasuredRate::of(theirs, least, most);

        // The time that has passed on this node is known only within bounds, because of network
        // delays. Compare with the upper bound (`most`), so that those delays cannot make the
        // peer's clock look fast.
        let theirs = theirs.as_nanos();
        let most = most.as_nanos();
        // Warn if the peer's clock is fast by more than half the drift bound. The bound is in parts
        // per million, so half of it is `drift_ppm / 2_000_000`.
        let needs_warning = theirs > most + most * u128::from(timing.drift_ppm()) / 2_000_000;
        // Check whether the peer's clock is faster, relative to this node's, than the drift bound
        // allows. The peer's clock has advanced by `theirs`, and this node's by up to `most`. The
        // test is `theirs / most > fastest / slowest`, multiplied out to avoid the divisions.
        let [slowest, fastest] = timing.clock_rates();
        let is_beyond_bound = theirs * u128::from(slowest) > most * u128::from(fastest);
        let is_new_warning = needs_warning && !self.needed_warning;

        // This sample begins the next window.
        *self = Self {
            anchor: Some(sample),
            needed_warning: needs_warning,
            was_beyond_bound: is_beyond_bound,
            is_deviant: is_beyond_bound && self.was_beyond_bound,
            measured,
        };
        is_new_warning
    }
}
