//! Cluster time: the time of day that the voters' clocks agree on (M14, M15).
//!
//! Every report carries its sender's clock. A node follows each of them on its own monotonic clock,
//! so it can still read the clock of a voter that has stopped. Cluster time is, in this order:
//!
//! 1. the time of a majority of the voters;
//! 2. that of a clock that is not behind the record, as after a boot without a hardware clock;
//! 3. that of a majority of the known clocks;
//! 4. that of the clock which is nearest to the cluster time of the longest-running node.
//!
//! If the chosen clock is behind the record, cluster time continues on the monotonic clock.

use std::cmp::Reverse;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, WallTime, as_ms};
use serde::{Deserialize, Serialize};

use crate::mutant::{MonitorRule, keeps};
use crate::time::Now;

/// Clocks that differ by at most this much agree.
pub(crate) const TOLERANCE: Duration = Duration::from_secs(2);
/// How long a node that has just started waits for the clocks of a majority. Releases before 0.7
/// send none.
const STARTUP_WAIT: Duration = Duration::from_secs(3);
/// A peer's clock counts as set back only after this long: reports that were delayed look the same.
const SET_BACK_AFTER: Duration = Duration::from_secs(3);
/// After this long, clocks that are behind the record are believed, and the record is taken to come
/// from a clock that was ahead.
pub(crate) const BEHIND_RECORD_MAX: Duration = Duration::from_secs(3600);
/// 2020-01-01. A clock that shows an earlier time has not been set, and is never believed.
const UNSET_BEFORE: WallTime = WallTime(1_577_836_800_000);

/// The clocks of a node at the moment when it sends a report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClockSample {
    /// The time of day of its machine.
    pub machine: WallTime,
    pub cluster: WallTime,
    /// For how long it has kept cluster time, in milliseconds.
    pub age_ms: u64,
}

/// A time of day minus this machine's monotonic time, in milliseconds.
type Offset = i128;

#[derive(Clone, Debug)]
struct PeerClock {
    node: Name,
    machine: Offset,
    cluster: Offset,
    /// When it began to keep cluster time, by this machine's monotonic clock.
    started: i128,
    /// Since when its samples have been behind `machine`.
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

/// Cluster time on one node.
#[derive(Clone, Debug, Default)]
pub struct ClusterClock {
    node: Name,
    voters: Vec<Name>,
    peers: Vec<PeerClock>,
    /// When it was first read, and its offset at the last reading.
    running: Option<(LocalTime, Offset)>,
    /// The latest time in the committed record.
    recorded: WallTime,
    /// Since when the chosen clock has been behind that.
    behind_since: Option<LocalTime>,
    is_estimated: bool,
}

impl ClusterClock {
    pub fn new(node: Name) -> Self {
        Self { node, ..Self::default() }
    }

    /// Follows a committed document with these voters, whose record has no time after `recorded`.
    pub fn follow(&mut self, voters: Vec<Name>, recorded: WallTime) {
        self.peers.retain(|peer| voters.contains(&peer.node));
        self.voters = voters;
        self.recorded = recorded;
    }

    /// Takes the sample that has just arrived from `node`.
    pub fn receive(&mut self, node: &Name, sample: ClockSample, now: LocalTime) {
        let new = PeerClock {
            node: node.clone(),
            machine: offset(sample.machine, now),
            cluster: offset(sample.cluster, now),
            started: i128::from(now.0) - i128::from(sample.age_ms),
            behind_since: None,
        };
        let Some(known) = self.peers.iter_mut().find(|peer| peer.node == *node) else {
            if *node != self.node && self.voters.contains(node) {
                self.peers.push(new);
            }
            return;
        };
        let is_behind = new.machine < known.machine && !agree(new.machine, known.machine);
        if is_behind {
            let behind_since = *known.behind_since.get_or_insert(now);
            if now.since(behind_since) < SET_BACK_AFTER {
                return;
            }
        }
        *known = new;
    }

    /// The sample for this node's reports, given the clocks of its machine.
    pub fn sample(&mut self, machine: Now) -> ClockSample {
        let cluster = self.read(machine).wall;
        ClockSample { machine: machine.wall, cluster, age_ms: as_ms(self.age(machine.local)) }
    }

    /// The present time, given the clocks of this machine.
    pub fn read(&mut self, machine: Now) -> Now {
        let own = offset(machine.wall, machine.local);
        let local = machine.local;
        let (started, last) = *self.running.get_or_insert((local, own));
        let recorded = if keeps(MonitorRule::RecordedTimeHolds) { self.recorded.0 } else { 0 };
        let recorded = offset(WallTime(recorded), local);
        // The longest-running node, which may be this one, has the cluster time so far.
        let peers = self.peers.iter().map(|it| (it.started, &it.node, it.cluster));
        let oldest = peers.chain([(i128::from(started.0), &self.node, last)]).min();
        let previous = oldest.map_or(last, |(_, _, cluster)| cluster).max(recorded);
        let chosen = self.choose(own, previous, recorded, local);
        let is_held = if chosen < recorded {
            let is_unset = time(chosen, local) < UNSET_BEFORE && self.recorded >= UNSET_BEFORE;
            let behind_since = *self.behind_since.get_or_insert(local);
            local.since(behind_since) < BEHIND_RECORD_MAX || is_unset
        } else {
            self.behind_since = None;
            false
        };
        let cluster = if is_held { previous } else { chosen };
        self.is_estimated = !agree(cluster, chosen);
        self.running = Some((started, cluster));
        Now { wall: time(cluster, local), local }
    }

    /// Whether enough clocks are known, or no more can be expected. Nothing is judged before.
    pub fn is_settled(&self, now: LocalTime) -> bool {
        let known = self.peers.len() + usize::from(self.voters.contains(&self.node));
        known * 2 > self.voters.len() || self.age(now) >= STARTUP_WAIT
    }

    /// Whether the last reading continued from the record, because no clock was credible. Durations
    /// are right then, but the time of day is not known.
    pub fn is_estimated(&self) -> bool {
        self.is_estimated
    }

    fn age(&self, now: LocalTime) -> Duration {
        self.running.map_or(Duration::ZERO, |(started, _)| now.since(started))
    }

    /// The clock to follow. This machine's is read most exactly, and is preferred if it agrees.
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

fn time(offset: Offset, now: LocalTime) -> WallTime {
    WallTime(u64::try_from((offset + i128::from(now.0)).max(0)).unwrap_or(u64::MAX))
}

fn agree(one: Offset, other: Offset) -> bool {
    one.abs_diff(other) <= TOLERANCE.as_millis()
}
