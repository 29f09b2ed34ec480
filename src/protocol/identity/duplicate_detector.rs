//! Detects two running daemons that use the identity of the same node (R55). The only inputs are
//! their handshake messages (*hellos*) and the time.
//!
//! Each hello carries a random number that identifies the sending process. If process A sends a
//! hello, then process B, and then A again, A has *returned*. This suggests that both are alive.
//!
//! A single return can be an accident, because a hello may have been buffered while its sender
//! died. Two live daemons return again and again, because each new connection replaces that of the
//! other daemon, which then reconnects. In this diagram, each letter is a hello:
//!
//! ```text
//! restart    A A A | B B B             B is new, and is accepted after one second
//! two live   A | B | A | B ...         after three returns, both are rejected
//! one left   A | A | A ...             B has been silent for long enough, so A is accepted again
//! ```

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use crate::data::types::NodeId;

/// How long a connecting process must wait before it replaces another process with the same
/// identity. If the other process is alive, it reconnects within this time, which reveals the
/// duplicate.
///
/// The wait applies only if the other process is still connected, or if the connecting process has
/// itself been replaced before.
pub const PROBATION: Duration = Duration::from_secs(1);
/// How many times a process must reconnect, after a newer process has replaced it, before both
/// count as alive. One or two reconnections can be an accident, caused by handshake messages that
/// were buffered before their sender died.
const RETURNS_MAX: u32 = 3;
/// Reconnections by a process that a newer process has replaced are counted, to detect that both
/// are alive. If this much time passes between two of them, the count starts again at one.
const RETURNS_WITHIN: Duration = Duration::from_mins(1);
/// How many earlier processes of one node are remembered.
const FORMER_MAX: usize = 8;
/// If two processes share an identity, one of them counts as gone once it has not tried to connect
/// for this long. Twice `dead_after` applies instead if that is longer. A live process is never
/// silent for so long, because it reconnects within two seconds of being rejected.
pub const ALONE_MIN: Duration = Duration::from_secs(6);

/// What a hello reveals about the processes that use a node's identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HelloVerdict {
    /// The hello (handshake) is from the node's current process, or is the first one received from
    /// this node.
    Known,
    /// The hello (handshake) is from a new process. Most likely the node has restarted.
    New,
    /// The hello (handshake) is from an earlier process that had since been replaced by a newer
    /// one. Both processes may be alive.
    Returned,
    /// Two processes are alive with the same identity. Both are rejected.
    Doubled {
        /// Whether this hello is the first to reveal the duplicate.
        is_news: bool,
        /// The address of the other process.
        other: String,
    },
    /// Two processes had this identity, but only the sender of this hello (handshake) is still
    /// alive.
    AloneAgain,
}

/// Tracks, for each peer, the processes that have connected with its identity.
#[derive(Debug, Default)]
pub struct DuplicateDetector(BTreeMap<NodeId, PeerProcesses>);

/// The processes that have connected with the identity of one peer.
///
/// For every hello after the first, `make_current` updates `current` and `former`, even if the
/// sender is then rejected. The other fields change as follows:
///
/// | state | `returns` | `returned_at` | `is_doubled` | entered by |
/// |---|---|---|---|---|
/// | no return | 0 | `None` | false | the first hello; `recheck_duplicate`, which also empties `former` |
/// | suspected | 1 to `RETURNS_MAX - 1` | set | false | `count_return` |
/// | duplicated | `RETURNS_MAX` | set | true | `count_return` |
///
/// Time alone changes no field. An old count or a vanished duplicate is noticed at a later hello.
#[derive(Debug)]
struct PeerProcesses {
    /// The process that sent the latest hello.
    current: SeenProcess,
    /// The processes that were replaced, oldest first.
    former: VecDeque<SeenProcess>,
    /// How many times a replaced process has recently come back with another hello (handshake).
    returns: u32,
    /// When a replaced process last sent a hello again.
    returned_at: Option<Duration>,
    /// Whether two processes are considered alive.
    is_doubled: bool,
}

/// A daemon process that has sent a hello.
#[derive(Clone, Debug)]
struct SeenProcess {
    /// The random number that identifies the process.
    instance: u64,
    /// The address from which the process connected.
    address: String,
    /// When the process sent its latest hello.
    at: Duration,
}

impl DuplicateDetector {
    /// Records a hello that the process `instance` sent from `address` with the identity of `peer`,
    /// and returns the verdict.
    ///
    /// A duplicate counts as gone when it has sent no hello for `timeout`. `now` is measured from
    /// any fixed moment, such as the boot.
    pub fn check_instance(
        &mut self,
        peer: &NodeId,
        instance: u64,
        address: String,
        now: Duration,
        timeout: Duration,
    ) -> HelloVerdict {
        let sighting = SeenProcess { instance, address, at: now };
        // The first process of a peer is accepted at once.
        let Some(processes) = self.0.get_mut(peer) else {
            let processes = PeerProcesses {
                current: sighting,
                former: VecDeque::new(),
                returns: 0,
                returned_at: None,
                is_doubled: false,
            };
            self.0.insert(peer.clone(), processes);
            return HelloVerdict::Known;
        };

        let is_current = processes.current.instance == instance;
        let has_returned = processes.make_current(sighting);
        if processes.is_doubled {
            return processes.recheck_duplicate(now, timeout);
        }

        if is_current {
            HelloVerdict::Known
        } else if has_returned {
            processes.count_return(now)
        } else {
            HelloVerdict::New
        }
    }

    /// Returns whether the process `instance` is the only valid process of `peer`. That is the case
    /// if it has sent the latest hello (handshake) and has no live duplicate. Also returns true if
    /// no hello from `peer` was recorded.
    pub fn is_the_one(&self, peer: &NodeId, instance: u64) -> bool {
        self.0
            .get(peer)
            .is_none_or(|processes| !processes.is_doubled && processes.current.instance == instance)
    }

    /// Returns whether two processes are alive with the identity of `peer`.
    pub fn is_doubled(&self, peer: &NodeId) -> bool {
        self.0.get(peer).is_some_and(|processes| processes.is_doubled)
    }

    /// Returns the nodes that have two live processes, each with the addresses of both processes.
    pub fn doubled(&self) -> impl Iterator<Item = (&NodeId, String)> {
        self.0.iter().filter(|(_, processes)| processes.is_doubled).map(|(peer, processes)| {
            let other = processes.former.back().map_or("", |other| &other.address);
            (peer, format!("{} and {other}", processes.current.address))
        })
    }

    /// Forgets all nodes for which `is_kept` returns false.
    pub fn keep(&mut self, is_kept: impl Fn(&NodeId) -> bool) {
        self.0.retain(|peer, _| is_kept(peer));
    }
}

impl PeerProcesses {
    /// Makes `sighting` the peer's current process. Returns true if that process has been seen
    /// before, and had since been replaced by another process.
    fn make_current(&mut self, sighting: SeenProcess) -> bool {
        if self.current.instance == sighting.instance {
            self.current = sighting;
            return false;
        }

        let former_index =
            self.former.iter().position(|former| former.instance == sighting.instance);
        if let Some(index) = former_index {
            self.former.remove(index);
        }

        let last = core::mem::replace(&mut self.current, sighting);
        self.former.push_back(last);
        if self.former.len() > FORMER_MAX {
            self.former.pop_front();
        }

        former_index.is_some()
    }

    /// Counts a hello from a replaced process. After `RETURNS_MAX` of them, the peer counts as
    /// duplicated.
    fn count_return(&mut self, now: Duration) -> HelloVerdict {
        let is_recent = self.returned_at.is_some_and(|at| now.saturating_sub(at) < RETURNS_WITHIN);
        self.returns = if is_recent { self.returns + 1 } else { 1 };
        self.returned_at = Some(now);
        if self.returns < RETURNS_MAX {
            return HelloVerdict::Returned;
        }

        self.is_doubled = true;
        HelloVerdict::Doubled { is_news: true, other: self.other_address() }
    }

    /// Handles a hello (handshake) from a peer that is marked as having two live processes. Clears
    /// that mark if all processes other than the sender have been silent for `timeout`.
    fn recheck_duplicate(&mut self, now: Duration, timeout: Duration) -> HelloVerdict {
        let is_alone = self.former.iter().all(|former| now.saturating_sub(former.at) >= timeout);
        if !is_alone {
            return HelloVerdict::Doubled { is_news: false, other: self.other_address() };
        }

        self.former.clear();
        self.is_doubled = false;
        self.returns = 0;
        self.returned_at = None;
        HelloVerdict::AloneAgain
    }

    /// Returns the address of the process that was replaced last.
    fn other_address(&self) -> String {
        self.former.back().map(|other| other.address.clone()).unwrap_or_default()
    }
}
