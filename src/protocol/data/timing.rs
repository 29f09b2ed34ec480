//! The timing of heartbeats, promises and leases. It is validated once, in [`Timing::new`].
//!
//! A voter that acknowledges a heartbeat *promises* to vote for no other node for some time. The
//! promises of a majority give the master a slightly shorter *lease*. The master must stop its
//! services before the lease ends. This module only computes durations, and never reads a clock.
//!
//! The comments here and the protocol's rules use these symbols:
//!
//! | symbol | meaning |
//! |---|---|
//! | H | the heartbeat interval |
//! | P | the length of a promise, `dead_after` |
//! | Lm | the length of the master's lease |
//! | T | the time for a graceful stop |
//! | K | the time for killing |
//! | σ | the safety margin at the end of a lease |
//! | ρ | the maximum drift of a clock |
//! | Δ | the delay of a candidacy for each better-ranked node |
//!
//! ```text
//! heartbeat sent                                lease end (Lm after sending)
//!   |-------------- may act ---------------|stop|kill|margin|
//!                                      begin_stop           |   promise end (P after receipt)
//! ```

use core::fmt;
use core::time::Duration;

/// How long programs and jobs get to stop when the master steps down because of a fault or an
/// outage. If `timing.stop` is longer than this, they get `timing.stop` (R178).
pub(crate) const FAULT_STOP_MAX: Duration = Duration::from_secs(5);

/// How long a master that cannot write to its disk may keep the lease in order to stop. No node can
/// send alerts meanwhile (R179).
pub(crate) const UNWRITABLE_STOP_MAX: Duration = Duration::from_secs(30);

/// Parts per million.
const MILLION: u64 = 1_000_000;
/// The time that is subtracted from every lease, to allow for rounding and for the delay between
/// reading the two clocks (R22).
const LEASE_SLACK: Duration = Duration::from_millis(2);
/// The longest interval between the state reports that followers send each other. If the heartbeat
/// interval is longer than this, the reports use the heartbeat interval instead.
const BEAT_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The validated timing of a cluster. The timing in force is always that of the committed
/// cluster.yaml (R42).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Timing {
    heartbeat: Duration,
    dead_after: Duration,
    stop: Duration,
    drift_ppm: u64,
    stagger: Duration,
    /// With adaptive timing, how long an observed message delay keeps the promises longer. `None`
    /// if promises have a fixed length.
    adapt: Option<Duration>,
    /// The shortest promise that a master requests. It equals `dead_after`, unless `adapting` has
    /// lowered it. The kill time and the safety margin are derived from it.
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
    /// The lease is too short. After the time for stopping, killing and the safety margin is
    /// subtracted, less than three heartbeat intervals remain.
    NoTimeToAct {
        /// The part of a lease in which the master may run its services.
        left: Duration,
        /// The minimum for `left`, which is three heartbeat intervals.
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
    /// The preset for nodes on one switch: heartbeat 100 ms, `dead_after` 600 ms.
    pub const LAN: Self = Self::preset(100, 600, 150, 20);
    /// The default preset: heartbeat 500 ms, `dead_after` 4 s.
    pub const DEFAULT: Self = Self::preset(500, 4_000, 500, 50);
    /// The preset for nodes at different sites: heartbeat 1 s, `dead_after` 8 s.
    pub const WAN: Self = Self::preset(1_000, 8_000, 2_000, 100);

    /// Builds a timing from values in milliseconds, without validating them.
    const fn preset(heartbeat: u64, dead_after: u64, stop: u64, stagger: u64) -> Self {
        Self {
            heartbeat: Duration::from_millis(heartbeat),
            dead_after: Duration::from_millis(dead_after),
            stop: Duration::from_millis(stop),
            // The default drift is 1 %.
            drift_ppm: 10_000,
            stagger: Duration::from_millis(stagger),
            adapt: None,
            shortest_promise: Duration::from_millis(dead_after),
        }
    }

    /// Returns the preset `auto`: heartbeat 100 ms, and adaptive promises between 1 s and 4 s.
    pub fn auto() -> Self {
        let adapting = Self::preset(100, 4_000, 500, 20).adapting(Duration::from_hours(1));
        adapting.expect("an hour is longer than dead_after")
    }

    /// Returns a copy of this timing in which the length of promises adapts to observed message
    /// delays (R82). `memory` is how long an observed delay is remembered.
    ///
    /// The lower bound for promises is chosen so that the master survives the loss of two
    /// heartbeats. It can run its services for 3.5 heartbeat intervals without renewing its lease.
    pub fn adapting(mut self, memory: Duration) -> Result<Self, TimingError> {
        if memory < self.dead_after {
            return Err(TimingError::AdaptTooShort);
        }
        self.adapt = Some(memory);

        let acting = self.heartbeat * 7 / 2;
        self.shortest_promise = self.stop + acting;
        // Find the shortest promise whose lease is long enough to run the services for the time
        // `acting`, and then to stop them. Search in steps of 10 ms, because the time to stop
        // (`stop_budget`) itself grows with the promise.
        while self.lease_length(self.shortest_promise) < self.stop_budget() + acting {
            self.shortest_promise += Duration::from_millis(10);
        }
        self.shortest_promise = self.shortest_promise.min(self.dead_after);

        Ok(self)
    }

    /// Returns how long an observed message delay keeps the promises longer under adaptive timing.
    /// Returns `None` if promises have a fixed length.
    pub fn adapt(&self) -> Option<Duration> {
        self.adapt
    }

    /// Returns the shortest promise that a master requests. This is `dead_after` unless the timing
    /// is adaptive.
    pub fn shortest_promise(&self) -> Duration {
        self.shortest_promise
    }

    /// Returns how long a node waits for a reply, which is normally one heartbeat interval.
    ///
    /// Adaptive timing uses such frequent heartbeats that one interval may be too short for a slow
    /// link. With adaptive timing, the wait is therefore at least an eighth of `dead_after`. By
    /// default that gives 500 ms, as in the default preset with fixed timing.
    pub fn reply_time(&self) -> Duration {
        if self.adapt.is_none() {
            return self.heartbeat;
        }
        self.heartbeat.max(self.dead_after / 8)
    }

    /// Returns how long the other nodes wait for the successor in a handover before they run for
    /// election themselves (R40).
    ///
    /// The successor asks for votes only after it has written its own vote to disk (R2). The wait
    /// must therefore cover a slow disk, not just a network round trip. If the successor has died,
    /// the wait still costs much less than a failover.
    pub(crate) fn head_start(&self) -> Duration {
        self.reply_time().max(self.shortest_promise / 3)
    }

    /// Returns the interval at which followers send each other their state if it has not changed.
    /// The interval is a multiple of the heartbeat interval.
    pub(crate) fn beat_interval(&self) -> Duration {
        // `longest_ns` is the upper limit of the interval. It is below one second, so
        // `subsec_nanos` returns the whole duration.
        let longest_ns = (self.dead_after * 2 / 5).min(BEAT_INTERVAL_MAX).subsec_nanos();
        let heartbeat_ns = u32::try_from(self.heartbeat.as_nanos()).unwrap_or(u32::MAX);

        // Round down to whole heartbeat intervals, but use at least one.
        self.heartbeat * (longest_ns / heartbeat_ns).max(1)
    }

    /// Returns the default for `stagger`, which is a tenth of the heartbeat interval but at least
    /// 20 ms.
    pub fn default_stagger(heartbeat: Duration) -> Duration {
        (heartbeat / 10).max(Duration::from_millis(20))
    }

    /// Creates a timing, and validates the values (R28). `drift_ppm` is the maximum clock drift in
    /// parts per million, so 1 % is 10,000.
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

        let range = Duration::from_millis(200)..=Duration::from_mins(5);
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
        // A master needs two heartbeat intervals of lease to start its services (R30), and one more
        // for the round trip (R28).
        let needed = heartbeat * 3;
        if left < needed {
            return Err(TimingError::NoTimeToAct { left, needed });
        }

        Ok(timing)
    }

    /// Returns the interval between heartbeats (H).
    pub fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    /// Returns how long a voter that has acknowledged a heartbeat will vote for no other node (the
    /// promise, P). A peer that sends nothing for this long counts as unreachable.
    pub fn dead_after(&self) -> Duration {
        self.dead_after
    }

    /// Returns how long hooks and programs get to stop before they are killed (T).
    pub fn stop(&self) -> Duration {
        self.stop
    }

    /// Returns the maximum rate error of each clock (ρ), in parts per million.
    pub fn drift_ppm(&self) -> u64 {
        self.drift_ppm
    }

    /// Returns how many microseconds the slowest and the fastest permitted clock advance in one
    /// real second (R22).
    pub(crate) fn clock_rates(&self) -> [u64; 2] {
        [MILLION - self.drift_ppm, MILLION + self.drift_ppm]
    }

    /// Returns how long a node delays its candidacy for each node that ranks above it. The rules
    /// call this delay Δ.
    pub fn stagger(&self) -> Duration {
        self.stagger
    }

    /// Returns the time reserved for killing processes (K). It is a twelfth of the shortest
    /// promise, clamped to between 20 and 250 ms (R29).
    pub fn kill(&self) -> Duration {
        (self.shortest_promise / 12).clamp(Duration::from_millis(20), Duration::from_millis(250))
    }

    /// Returns the safety margin at the end of a lease, in which nothing may run (σ). It is a
    /// twentieth of the shortest promise, clamped to between 10 and 100 ms (R29).
    pub fn margin(&self) -> Duration {
        (self.shortest_promise / 20).clamp(Duration::from_millis(10), Duration::from_millis(100))
    }

    /// Returns how long before the end of its lease a master begins to stop. This is the sum of the
    /// stop time, the kill time and the margin (R31).
    pub fn stop_budget(&self) -> Duration {
        self.stop + self.kill() + self.margin()
    }

    /// Returns how much of its lease a master must have left to start its services, or to propose
    /// new voters. This is `stop_budget` plus two heartbeat intervals (R25, R30).
    pub fn activation_reserve(&self) -> Duration {
        self.stop_budget() + self.heartbeat * 2
    }

    /// Returns the longest network round trip at which a node can still win an election, start its
    /// services and remain master (R28, R30).
    ///
    /// A round trip must fit into two limits: the time that a candidate waits for replies, and the
    /// part of a lease that remains after subtracting `activation_reserve`.
    pub fn slack(&self) -> Duration {
        let spare = self.lease_length(self.dead_after).saturating_sub(self.activation_reserve());
        spare.min(self.round_limit())
    }

    /// Returns the length of the lease that an acknowledged `promise` gives the master, counted
    /// from when the heartbeat was sent (R22).
    ///
    /// The formula is Lm(P) = P·(1−ρ)/(1+ρ) − 2 ms, where ρ is the maximum drift. It assumes that
    /// the master has the slowest permitted clock, and the voter the fastest.
    pub fn lease_length(&self, promise: Duration) -> Duration {
        let [slowest, fastest] = self.clock_rates();
        let scaled = promise.as_nanos() * u128::from(slowest) / u128::from(fastest);
        let lease = Duration::from_nanos(u64::try_from(scaled).unwrap_or(u64::MAX));
        lease.saturating_sub(LEASE_SLACK)
    }

    /// Returns how long a promise lasts in real time on the slowest permitted clock. After a master
    /// is lost, its replacement may have to wait this long.
    pub fn longest_promise(&self) -> Duration {
        let [slowest, _] = self.clock_rates();
        let real_ns = self.dead_after.as_nanos() * u128::from(MILLION) / u128::from(slowest);
        Duration::from_nanos(u64::try_from(real_ns).unwrap_or(u64::MAX))
    }

    /// Returns the longest allowed timeout of a hardware watchdog, which is the time from its last
    /// ping until it resets the machine (R31).
    ///
    /// The watchdog is pinged after each renewal of the lease, and must fire before that lease
    /// ends. The timeout is thus the length of the shortest lease, minus the safety margin and two
    /// heartbeat intervals.
    pub fn reset_reach(&self) -> Duration {
        let reserve = self.margin() + self.heartbeat * 2;
        self.lease_length(self.shortest_promise).saturating_sub(reserve)
    }

    /// Returns how long a candidate waits for votes. The wait is long, because each voter first
    /// writes its vote to disk. A voter that has granted its vote waits equally long before it runs
    /// for election itself.
    pub fn vote_limit(&self) -> Duration {
        self.dead_after
    }

    /// Returns how long a candidate waits for replies that need no disk write, such as pre-votes.
    pub(crate) fn round_limit(&self) -> Duration {
        self.reply_time().max(self.stagger * 2)
    }
}
