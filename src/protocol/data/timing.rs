//! The timing of heartbeats, promises and leases, validated once, in [`Timing::new`].
//!
//! These are durations only; nothing here reads a clock.
//!
//! ```text
//! heartbeat sent                                lease end (Lm after sending)
//!   |-------------- may act ---------------|stop|kill|margin|
//!                                      begin_stop           |   promise end (P after receipt)
//! ```

use core::fmt;
use core::time::Duration;

/// How long a fault or an outage waits for programs and jobs, unless `timing.stop` is longer (R178).
pub(crate) const FAULT_STOP_MAX: Duration = Duration::from_secs(5);

/// Parts per million.
const MILLION: u64 = 1_000_000;
/// Subtracted from every lease for rounding and for the time between two clock readings (R22).
const LEASE_SLACK: Duration = Duration::from_millis(2);
/// Followers report to each other at least this often, unless heartbeats are rarer.
const BEAT_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The validated timing of a cluster. Only that of the committed document is in force (R42).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    heartbeat: Duration,
    dead_after: Duration,
    stop: Duration,
    drift_ppm: u64,
    stagger: Duration,
    adapt: Option<Duration>,
    shortest_promise: Duration,
}

/// Why a combination of values cannot work (R28).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimingError {
    /// `dead_after` is outside 200 ms to 300 s.
    DeadAfterOutOfRange,
    /// `heartbeat` is more than a quarter of `dead_after`.
    HeartbeatTooSlow,
    /// `heartbeat` is below 10 ms or below a two-hundredth of `dead_after`.
    HeartbeatTooFast,
    /// `drift` is zero or above 5 %.
    DriftOutOfRange,
    /// `stagger` is below 20 ms or above `dead_after`.
    StaggerOutOfRange,
    /// `adapt` is below `dead_after`.
    AdaptTooShort,
    /// A lease less the stop budget leaves less than three heartbeats.
    NoTimeToAct {
        /// The part of a lease in which a master may act.
        left: Duration,
        /// The minimum: three heartbeats.
        needed: Duration,
    },
}

impl fmt::Display for TimingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DeadAfterOutOfRange => f.write_str("dead_after must be between 200ms and 300s"),
            Self::HeartbeatTooSlow => {
                f.write_str("heartbeat must be at most a quarter of dead_after")
            }
            Self::HeartbeatTooFast => f.write_str(
                "heartbeat must be at least 10ms and at least a two-hundredth of dead_after",
            ),
            Self::DriftOutOfRange => f.write_str("drift must be above 0% and at most 5%"),
            Self::StaggerOutOfRange => {
                f.write_str("stagger must be at least 20ms and at most dead_after")
            }
            Self::AdaptTooShort => f.write_str("adapt must be at least dead_after"),
            Self::NoTimeToAct { left, needed } => write!(
                f,
                "a lease leaves {left:?} to act before stopping begins, and three heartbeats need \
                 {needed:?}: raise dead_after, or lower heartbeat or stop"
            ),
        }
    }
}

impl Timing {
    /// Heartbeat 100 ms, `dead_after` 600 ms: for nodes on one switch.
    pub const LAN: Self = Self::preset(100, 600, 150, 20);
    /// Heartbeat 500 ms, `dead_after` 4 s: the default.
    pub const DEFAULT: Self = Self::preset(500, 4_000, 500, 50);
    /// Heartbeat 1 s, `dead_after` 8 s: for nodes at different sites.
    pub const WAN: Self = Self::preset(1_000, 8_000, 2_000, 100);

    const fn preset(heartbeat: u64, dead_after: u64, stop: u64, stagger: u64) -> Self {
        Self {
            heartbeat: Duration::from_millis(heartbeat),
            dead_after: Duration::from_millis(dead_after),
            stop: Duration::from_millis(stop),
            drift_ppm: 10_000,
            stagger: Duration::from_millis(stagger),
            adapt: None,
            shortest_promise: Duration::from_millis(dead_after),
        }
    }

    /// The preset `auto`: heartbeat 100 ms, and promises between 1 s and 4 s.
    pub fn auto() -> Self {
        let adapting = Self::preset(100, 4_000, 500, 20).adapting(Duration::from_secs(3_600));
        adapting.expect("an hour is longer than dead_after")
    }

    /// The same timing with promises that adapt to the delays of the last `memory` (R82). The
    /// shortest one leaves three and a half heartbeats to act, so that two may be lost.
    pub fn adapting(mut self, memory: Duration) -> Result<Self, TimingError> {
        if memory < self.dead_after {
            return Err(TimingError::AdaptTooShort);
        }
        self.adapt = Some(memory);
        let acting = self.heartbeat * 7 / 2;
        self.shortest_promise = self.stop + acting;
        // K and σ grow with the promise.
        while self.lease_length(self.shortest_promise) < self.stop_budget() + acting {
            self.shortest_promise += Duration::from_millis(10);
        }
        self.shortest_promise = self.shortest_promise.min(self.dead_after);
        Ok(self)
    }

    /// For how long delays lengthen promises; none if their length is fixed.
    pub fn adapt(&self) -> Option<Duration> {
        self.adapt
    }

    /// The shortest promise that a master asks for: P, unless promises adapt.
    pub fn shortest_promise(&self) -> Duration {
        self.shortest_promise
    }

    /// How long a reply is waited for: a heartbeat. An adapting timing has quick heartbeats, but
    /// has to work on any link that the default timing works on.
    pub fn reply_time(&self) -> Duration {
        if self.adapt.is_none() {
            return self.heartbeat;
        }
        self.heartbeat.max(self.dead_after / 8)
    }

    /// How long all others wait for the successor of a handover (R40). It is silent while it writes
    /// its own vote (R2), and disks stall for longer than networks. If it has died instead, that
    /// still costs much less than the loss of a master.
    pub(crate) fn head_start(&self) -> Duration {
        self.reply_time().max(self.shortest_promise / 3)
    }

    /// How often followers without news report to each other: a whole number of heartbeats.
    pub(crate) fn beat_interval(&self) -> Duration {
        let longest = (self.dead_after * 2 / 5).min(BEAT_INTERVAL_MAX).subsec_nanos();
        let heartbeat = u32::try_from(self.heartbeat.as_nanos()).unwrap_or(u32::MAX);
        self.heartbeat * (longest / heartbeat).max(1)
    }

    /// The default of `stagger`: a tenth of a heartbeat, at least 20 ms.
    pub fn default_stagger(heartbeat: Duration) -> Duration {
        (heartbeat / 10).max(Duration::from_millis(20))
    }

    /// Validates the values (R28). `drift_ppm` is ρ in parts per million (1 % = 10,000).
    pub fn new(
        heartbeat: Duration,
        dead_after: Duration,
        stop: Duration,
        drift_ppm: u64,
        stagger: Duration,
    ) -> Result<Self, TimingError> {
        let timing = Self {
            heartbeat,
            dead_after,
            stop,
            drift_ppm,
            stagger,
            adapt: None,
            shortest_promise: dead_after,
        };
        let range = Duration::from_millis(200)..=Duration::from_secs(300);
        if !range.contains(&dead_after) {
            return Err(TimingError::DeadAfterOutOfRange);
        }
        if heartbeat > dead_after / 4 {
            return Err(TimingError::HeartbeatTooSlow);
        }
        if heartbeat < Duration::from_millis(10) || heartbeat < dead_after / 200 {
            return Err(TimingError::HeartbeatTooFast);
        }
        if drift_ppm == 0 || drift_ppm > MILLION / 20 {
            return Err(TimingError::DriftOutOfRange);
        }
        if stagger < Duration::from_millis(20) || stagger > dead_after {
            return Err(TimingError::StaggerOutOfRange);
        }
        let left = timing.lease_length(dead_after).saturating_sub(timing.stop_budget());
        // Two heartbeats to begin acting (R30), and one for the round trip (R28).
        let needed = heartbeat * 3;
        if left < needed {
            return Err(TimingError::NoTimeToAct { left, needed });
        }
        Ok(timing)
    }

    /// H: the interval between heartbeats.
    pub fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    /// P: the length of a voter's promise, and the silence after which a peer counts as gone.
    pub fn dead_after(&self) -> Duration {
        self.dead_after
    }

    /// T: how long hooks and programs may take to stop by themselves.
    pub fn stop(&self) -> Duration {
        self.stop
    }

    /// ρ in parts per million: the maximum rate error of each clock.
    pub fn drift_ppm(&self) -> u64 {
        self.drift_ppm
    }

    /// How far the slowest and the fastest clock within the bound advance in one second, in
    /// microseconds (R22).
    pub(crate) fn clock_rates(&self) -> [u64; 2] {
        [MILLION - self.drift_ppm, MILLION + self.drift_ppm]
    }

    /// Δ: how long a node waits for each better-ranked one before it stands for election.
    pub fn stagger(&self) -> Duration {
        self.stagger
    }

    /// K: how long killing may take, a twelfth of the shortest promise within 20 to 250 ms (R29).
    pub fn kill(&self) -> Duration {
        (self.shortest_promise / 12).clamp(Duration::from_millis(20), Duration::from_millis(250))
    }

    /// σ: the margin at the end of a lease in which nothing may run, a twentieth of the shortest
    /// promise within 10 to 100 ms (R29).
    pub fn margin(&self) -> Duration {
        (self.shortest_promise / 20).clamp(Duration::from_millis(10), Duration::from_millis(100))
    }

    /// T + K + σ: how long before the end of a lease stopping begins (R31).
    pub fn stop_budget(&self) -> Duration {
        self.stop + self.kill() + self.margin()
    }

    /// The remaining lease that a master needs to begin acting, and to propose new voters (R25,
    /// R30).
    pub fn activation_reserve(&self) -> Duration {
        self.stop_budget() + self.heartbeat * 2
    }

    /// The longest round trip with which a node can win an election, begin to act and remain master
    /// (R28, R30). Requests wait that long for replies, and a lease leaves that much beyond the
    /// activation reserve.
    pub fn slack(&self) -> Duration {
        let spare = self.lease_length(self.dead_after).saturating_sub(self.activation_reserve());
        spare.min(self.round_limit())
    }

    /// Lm(P) = P·(1−ρ)/(1+ρ) − 2 ms: the lease that `promise` is worth once it is acknowledged,
    /// counted from the sending of the heartbeat (R22).
    pub fn lease_length(&self, promise: Duration) -> Duration {
        let [slowest, fastest] = self.clock_rates();
        let scaled = promise.as_nanos() * u128::from(slowest) / u128::from(fastest);
        let lease = Duration::from_nanos(u64::try_from(scaled).unwrap_or(u64::MAX));
        lease.saturating_sub(LEASE_SLACK)
    }

    /// The real duration of a promise by the slowest clock within the bound. After the loss of a
    /// master, no other node can replace it earlier.
    pub fn longest_promise(&self) -> Duration {
        let [slowest, _] = self.clock_rates();
        let truly = self.dead_after.as_nanos() * u128::from(MILLION) / u128::from(slowest);
        Duration::from_nanos(u64::try_from(truly).unwrap_or(u64::MAX))
    }

    /// The longest timeout that a hardware watchdog may have. It is pinged after each renewal of
    /// the lease, and must fire σ before the end of the lease, with two heartbeats to spare (R31).
    pub fn reset_reach(&self) -> Duration {
        let reserve = self.margin() + self.heartbeat * 2;
        self.lease_length(self.shortest_promise).saturating_sub(reserve)
    }

    /// How long a candidate waits for votes, each of which is written to disk first. A voter does
    /// not stand itself for as long after it has granted one.
    pub fn vote_limit(&self) -> Duration {
        self.dead_after
    }

    /// How long a candidate waits for replies that need no disk write, such as pre-votes.
    pub(crate) fn round_limit(&self) -> Duration {
        self.reply_time().max(self.stagger * 2)
    }
}
