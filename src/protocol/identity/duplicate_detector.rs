//! Detects two running processes with the identity of one node (R55), from their hellos and the
//! time.
//!
//! Each process has a random instance number, and a hello proves that it is alive at that moment.
//! If a process says hello again after another one has, both were alive at once. One such return
//! may be a hello that was buffered while its sender died. Two live daemons return again and again,
//! since each ends the other's session.
//!
//! ```text
//! restart    A A A | B B B             B is new: it waits a second, then it is the node
//! two live   A | B | A | B ...         B waits, A returns, B returns, A returns: neither counts
//! one left   A | A | A ...             B has been silent for long enough: A is the node again
//! ```

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use crate::data::types::NodeId;

/// A process that replaces another one whose session is open, or that returns, counts only after
/// this time. If the other process is alive, it calls again within it.
pub const PROBATION: Duration = Duration::from_secs(1);
/// More returns than an accident can explain.
const RETURNS_MAX: u32 = 3;
/// Returns further apart than this count as separate accidents.
const RETURNS_WITHIN: Duration = Duration::from_secs(60);
/// How many earlier processes of one node are remembered.
const FORMER_MAX: usize = 8;
/// Of two processes, one counts as gone when it has been silent for twice dead_after, and at least
/// for this long. A node that was refused calls again within two seconds.
pub const ALONE_MIN: Duration = Duration::from_secs(6);

/// What a hello means.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HelloVerdict {
    /// It is from the known process, or from the first one.
    Known,
    /// It is from a new process: a restart, most likely.
    New,
    /// It is from an earlier process, after another one has said hello: both may be alive.
    Returned,
    /// Two processes are alive. Neither counts.
    Doubled {
        /// Whether that was not known before.
        is_news: bool,
        /// The address of the other process.
        other: String,
    },
    /// There were two processes, and this one is now the only one.
    AloneAgain,
}

/// The processes of all peers.
#[derive(Debug, Default)]
pub struct DuplicateDetector(BTreeMap<NodeId, PeerProcesses>);

#[derive(Debug)]
struct PeerProcesses {
    current: SeenProcess,
    former: VecDeque<SeenProcess>,
    returns: u32,
    returned_at: Option<Duration>,
    is_doubled: bool,
}

#[derive(Clone, Debug)]
struct SeenProcess {
    instance: u64,
    place: String,
    at: Duration,
}

impl DuplicateDetector {
    /// Process `instance` said hello as `peer`, from `place`. Two processes become one when the
    /// other has been silent for `timeout`. `now` counts from any fixed moment, such as the boot.
    pub fn check_instance(
        &mut self,
        peer: &NodeId,
        instance: u64,
        place: String,
        now: Duration,
        timeout: Duration,
    ) -> HelloVerdict {
        let sighting = SeenProcess { instance, place, at: now };
        let Some(life) = self.0.get_mut(peer) else {
            let life = PeerProcesses {
                current: sighting,
                former: VecDeque::new(),
                returns: 0,
                returned_at: None,
                is_doubled: false,
            };
            self.0.insert(peer.clone(), life);
            return HelloVerdict::Known;
        };
        let is_known = life.current.instance == instance;
        let has_returned = life.replace(sighting);
        if life.is_doubled {
            return life.still_doubled(now, timeout);
        }
        if is_known {
            HelloVerdict::Known
        } else if has_returned {
            life.returned(now)
        } else {
            HelloVerdict::New
        }
    }

    /// Whether `instance` was the last to say hello as `peer`, and is the only one.
    pub fn is_the_one(&self, peer: &NodeId, instance: u64) -> bool {
        self.0.get(peer).is_none_or(|life| !life.is_doubled && life.current.instance == instance)
    }

    /// Whether two processes are alive as `peer`.
    pub fn is_doubled(&self, peer: &NodeId) -> bool {
        self.0.get(peer).is_some_and(|life| life.is_doubled)
    }

    /// The nodes with two processes, and the addresses of both.
    pub fn doubled(&self) -> impl Iterator<Item = (&NodeId, String)> {
        self.0.iter().filter(|(_, life)| life.is_doubled).map(|(peer, life)| {
            let other = life.former.back().map_or("", |other| &other.place);
            (peer, format!("{} and {other}", life.current.place))
        })
    }

    /// Forgets all other nodes.
    pub fn keep(&mut self, is_kept: impl Fn(&NodeId) -> bool) {
        self.0.retain(|peer, _| is_kept(peer));
    }
}

impl PeerProcesses {
    /// Makes `sighting` the current process. Returns whether it was current once before.
    fn replace(&mut self, sighting: SeenProcess) -> bool {
        if self.current.instance == sighting.instance {
            self.current = sighting;
            return false;
        }
        let before = self.former.iter().position(|former| former.instance == sighting.instance);
        if let Some(index) = before {
            self.former.remove(index);
        }
        let last = core::mem::replace(&mut self.current, sighting);
        self.former.push_back(last);
        if self.former.len() > FORMER_MAX {
            self.former.pop_front();
        }
        before.is_some()
    }

    fn returned(&mut self, now: Duration) -> HelloVerdict {
        let is_recent = self.returned_at.is_some_and(|at| now.saturating_sub(at) < RETURNS_WITHIN);
        self.returns = if is_recent { self.returns + 1 } else { 1 };
        self.returned_at = Some(now);
        if self.returns < RETURNS_MAX {
            return HelloVerdict::Returned;
        }
        self.is_doubled = true;
        HelloVerdict::Doubled { is_news: true, other: self.other() }
    }

    fn still_doubled(&mut self, now: Duration, timeout: Duration) -> HelloVerdict {
        let is_alone = self.former.iter().all(|former| now.saturating_sub(former.at) >= timeout);
        if !is_alone {
            return HelloVerdict::Doubled { is_news: false, other: self.other() };
        }
        self.former.clear();
        self.is_doubled = false;
        self.returns = 0;
        self.returned_at = None;
        HelloVerdict::AloneAgain
    }

    fn other(&self) -> String {
        self.former.back().map(|other| other.place.clone()).unwrap_or_default()
    }
}
