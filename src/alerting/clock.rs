//! Computes cluster time: the time of day on which the voters' clocks agree (M14, M15).
//!
//! Every report contains its sender's wall clock time. A node stores each peer's clock as an offset
//! from its own monotonic clock, so it can still read the clock of a voter that has stopped.
//! Cluster time follows the best clock according to these criteria, in order of priority:
//!
//! 1. The clock agrees with a majority of the voters.
//! 2. The clock is not behind the latest time in the replicated record. A clock can be behind after
//!    a machine without a hardware clock has booted.
//! 3. The clock agrees with a majority of the known clocks.
//! 4. The clock is closest to the cluster time of the longest-running node.
//!
//! If the chosen clock is behind the record, cluster time keeps advancing with the monotonic clock
//! instead.

use std::cmp::Reverse;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime, as_ms};
use serde::{Deserialize, Serialize};

use crate::mutant::{MonitorRule, keeps};
use crate::time::Now;

/// The maximum difference at which two clocks are considered to agree.
pub(crate) const TOLERANCE: Duration = Duration::from_secs(2);
/// How long a newly started node waits for clock samples from a majority of the voters. The wait is
/// limited because that majority may be unreachable.
const STARTUP_WAIT: Duration = Duration::from_secs(3);
/// How long a peer must keep reporting an earlier time than expected before its clock is considered
/// to have been set back. A delayed report also shows an earlier time, but only briefly.
const SET_BACK_AFTER: Duration = Duration::from_secs(3);
/// How long cluster time ignores clocks that are behind the latest time in the replicated record.
/// After that, the clocks are trusted, and the recorded time is assumed to be wrong.
pub(crate) const BEHIND_RECORD_MAX: Duration = Duration::from_hours(1);
/// The timestamp of 2020-01-01. A clock that shows an earlier time has not been set, and is never
/// trusted.
const UNSET_BEFORE: WallTime = WallTime(1_577_836_800_000);

/// The clock readings of a node at the moment when it sends a report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClockSample {
    /// The wall clock time of the sender's machine.
    pub machine: WallTime,
    /// The cluster time, as computed by the sender.
    pub cluster: WallTime,
    /// How long the sender has been tracking cluster time, in milliseconds.
    pub age_ms: u64,
}

/// A wall clock time minus this machine's monotonic time, in milliseconds.
type Offset = i128;

/// A peer's clock readings, from its last accepted `ClockSample`. They are stored as offsets from
/// this machine's monotonic clock.
#[derive(Clone, Debug)]
struct PeerClock {
    node: Name,
    machine: Offset,
    cluster: Offset,
    /// When the peer began to track cluster time, on this machine's monotonic clock. The value is
    /// negative if that was before this machine booted.
    started: i128,
    /// Since when the peer's clock has appeared to be set back: its samples show an earlier time
    /// than `machine` predicts. `None` if the latest sample was not behind.
    behind_since: Option<LocalTime>,
}

/// How credible a clock is. The fields are compared in this order, and the greatest value wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Credibility {
    is_set: bool,
    agrees_with_most_voters: bool,
    has_reached_record: bool,
    agrees_with_most_known: bool,
    distance_from_previous: Reverse<u128>,
}

/// When this node first read the cluster time, and the value of its latest reading.
#[derive(Clone, Copy, Debug)]
struct Readings {
    /// When the node first read cluster time.
    started: LocalTime,
    /// Cluster time at the latest reading, as an offset from the monotonic clock.
    latest: Offset,
}

/// Tracks cluster time on one node.
#[derive(Clone, Debug, Default)]
pub struct ClusterClock {
    node: Name,
    voters: Vec<Name>,
    peers: Vec<PeerClock>,
    /// This node's own readings. `None` before the first reading.
    readings: Option<Readings>,
    /// The latest time in the committed record.
    recorded: WallTime,
    /// The time since which even the most credible clock has been behind `recorded`. `None` while
    /// that clock is not behind.
    behind_since: Option<LocalTime>,
    is_estimated: bool,
}

impl ClusterClock {
    pub fn new(node: Name) -> Self {
        Self { node, ..Self::default() }
    }

    /// Updates the voters and the latest recorded time from the committed cluster state.
    pub fn follow(&mut self, voters: Vec<Name>, recorded: WallTime) {
        self.peers.retain(|peer| voters.contains(&peer.node));
        self.voters = voters;
        self.recorded = recorded;
    }

    /// Stores a clock sample that has just arrived from `node`.
    pub fn receive(&mut self, node: &Name, sample: ClockSample, now: LocalTime) {
        let new = PeerClock {
            node: node.clone(),
            machine: offset(sample.machine, now),
            cluster: offset(sample.cluster, now),
            started: i128::from(now.0) - i128::from(sample.age_ms),
            behind_since: None,
        };

        let Some(stored) = self.peers.iter_mut().find(|peer| peer.node == *node) else {
            // Only the clocks of the other voters are tracked.
            if *node != self.node && self.voters.contains(node) {
                self.peers.push(new);
            }
            return;
        };

        // A sample that shows an earlier time than expected may merely have been delayed. Ignore
        // such samples until they have persisted for `SET_BACK_AFTER`.
        let is_behind = new.machine < stored.machine && !agree(new.machine, stored.machine);
        if is_behind {
            let behind_since = *stored.behind_since.get_or_insert(now);
            if now.since(behind_since) < SET_BACK_AFTER {
                return;
            }
        }

        *stored = new;
    }

    /// Returns the sample to include in this node's reports. `machine` is the local clock reading.
    pub fn sample(&mut self, machine: Now) -> ClockSample {
        let cluster = self.read(machine).wall;
        ClockSample { machine: machine.wall, cluster, age_ms: as_ms(self.age(machine.local)) }
    }

    /// Returns the current cluster time. `machine` is the local clock reading.
    pub fn read(&mut self, machine: Now) -> Now {
        let own = offset(machine.wall, machine.local);
        let local = machine.local;
        let readings = *self.readings.get_or_insert(Readings { started: local, latest: own });
        let recorded = if keeps(MonitorRule::RecordedTimeHolds) { self.recorded.0 } else { 0 };
        let recorded = offset(WallTime(recorded), local);

        // Use the latest recorded time as a lower bound, so that cluster time never falls behind it
        // (M15).
        let previous = self.time_of_longest_running(readings).max(recorded);

        // The real time cannot be earlier than the latest time in the replicated record. If the
        // most credible clock (`chosen`) shows an earlier time, ignore it and extrapolate from the
        // previous cluster time. After `BEHIND_RECORD_MAX`, accept the clock anyway, unless its
        // date shows that it was never set.
        let chosen = self.choose(own, previous, recorded, local);
        let is_extrapolated = if chosen < recorded {
            let is_unset = time(chosen, local) < UNSET_BEFORE && self.recorded >= UNSET_BEFORE;
            let behind_since = *self.behind_since.get_or_insert(local);
            local.since(behind_since) < BEHIND_RECORD_MAX || is_unset
        } else {
            self.behind_since = None;
            false
        };

        let cluster = if is_extrapolated { previous } else { chosen };
        self.is_estimated = !agree(cluster, chosen);
        self.readings = Some(Readings { latest: cluster, ..readings });
        Now { wall: time(cluster, local), local }
    }

    /// Returns whether the clocks of a majority are known, or the wait for them has timed out. No
    /// checks are evaluated until then.
    pub fn is_settled(&self, now: LocalTime) -> bool {
        let known = self.peers.len() + usize::from(self.voters.contains(&self.node));
        known * 2 > self.voters.len() || self.age(now) >= STARTUP_WAIT
    }

    /// Returns whether the last reading was extrapolated from the record because no clock was
    /// credible. In that case durations are correct, but the time of day is unknown.
    pub fn is_estimated(&self) -> bool {
        self.is_estimated
    }

    /// Returns how long this node has been tracking cluster time.
    fn age(&self, now: LocalTime) -> Duration {
        self.readings.map_or(Duration::ZERO, |readings| now.since(readings.started))
    }

    /// Finds the node that has been tracking cluster time the longest, which may be this node, and
    /// returns its last known cluster time. Ties are broken by node name.
    fn time_of_longest_running(&self, own: Readings) -> Offset {
        let peers = self.peers.iter().map(|it| (it.started, &it.node, it.cluster));
        let this_node = (i128::from(own.started.0), &self.node, own.latest);
        let longest_running = peers.chain([this_node]).min();
        longest_running.map_or(own.latest, |(_, _, cluster)| cluster)
    }

    /// Returns the offset of the most credible clock. The local clock is preferred if it agrees
    /// with that clock, because it can be read most precisely.
    fn choose(&self, own: Offset, previous: Offset, recorded: Offset, now: LocalTime) -> Offset {
        if self.peers.iter().all(|peer| agree(peer.machine, own)) {
            return own;
        }

        let mut clocks: Vec<_> = self.peers.iter().map(|peer| peer.machine).collect();
        if self.voters.contains(&self.node) {
            clocks.push(own);
        }

        let best = clocks.iter().copied().max_by_key(|&clock| {
            let votes = clocks.iter().filter(|other| agree(clock, **other)).count();
            Credibility {
                is_set: time(clock, now) >= UNSET_BEFORE,
                agrees_with_most_voters: votes * 2 > self.voters.len(),
                has_reached_record: clock >= recorded,
                agrees_with_most_known: votes * 2 > clocks.len(),
                distance_from_previous: Reverse(clock.abs_diff(previous)),
            }
        });

        match best {
            Some(best) if !agree(best, own) && keeps(MonitorRule::ClusterTime) => best,
            Some(_) | None => own,
        }
    }
}

fn offset(wall: WallTime, now: LocalTime) -> Offset {
    i128::from(wall.0) - i128::from(now.0)
}

/// Converts `offset` back to the wall clock time at the monotonic time `now`.
fn time(offset: Offset, now: LocalTime) -> WallTime {
    WallTime(u64::try_from((offset + i128::from(now.0)).max(0)).unwrap_or(u64::MAX))
}

fn agree(one: Offset, other: Offset) -> bool {
    one.abs_diff(other) <= TOLERANCE.as_millis()
}
