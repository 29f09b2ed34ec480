//! Limits the number of connections that have not completed their handshake (H01, H22). Established
//! sessions do not count.
//!
//! An address from which a peer has authenticated before has its own slots, so that unknown clients
//! elsewhere cannot lock that peer out.
//!
//! When all slots are taken, the oldest handshake is dropped if it has already taken longer than a
//! legitimate one would. Otherwise the new connection is rejected.

use std::collections::BTreeMap;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// The number of slots that all unknown source addresses share.
const TOTAL_MAX: usize = 64;
/// The maximum number of concurrent handshakes from one source address.
///
/// Loopback addresses are exempt, because all nodes of a demo cluster share one such address, and
/// because a client that uses it is on this machine anyway.
const SOURCE_MAX: usize = 8;
/// The longest time that a legitimate handshake takes, even with a slow and distant machine.
const HANDSHAKE_GRACE: Duration = Duration::from_millis(500);

/// The handshakes in progress, each of which occupies one slot.
#[derive(Debug)]
pub struct HandshakeSlots(Mutex<Inner>);

impl Default for HandshakeSlots {
    fn default() -> Self {
        Self::of(SOURCE_MAX)
    }
}

#[derive(Debug, Default)]
struct Inner {
    /// The number of slots for one source address.
    source_max: usize,
    /// The handshakes in progress, by slot number.
    handshakes: BTreeMap<u64, PendingHandshake>,
    /// The number of the next slot. Numbers increase, so the lowest number in use is the oldest
    /// handshake.
    next: u64,
    /// The address from which each peer last authenticated.
    proved: BTreeMap<NodeId, IpAddr>,
}

#[derive(Debug)]
struct PendingHandshake {
    source: IpAddr,
    /// Whether a peer has authenticated from `source` before. Such an address has its own allowance
    /// of handshakes, so this handshake does not count towards `TOTAL_MAX`.
    has_own_slots: bool,
    socket: Arc<TcpStream>,
    /// The time until which this handshake cannot be dropped to make room for another.
    protected_until: Deadline,
}

/// The slot of one handshake. Dropping this value frees the slot.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<HandshakeSlots>,
    number: u64,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.lock().handshakes.remove(&self.number);
    }
}

impl HandshakeSlots {
    /// Creates an empty set of slots, with `source_max` slots for each source address.
    pub fn of(source_max: usize) -> Self {
        Self(Mutex::new(Inner { source_max, ..Inner::default() }))
    }

    /// Returns a slot for a new connection from `source`, or `None` if the connection must be
    /// rejected.
    pub fn admit(self: &Arc<Self>, source: IpAddr, socket: &Arc<TcpStream>) -> Option<Slot> {
        let mut inner = self.lock();
        let is_known = inner.proved.values().any(|proved| *proved == source);
        let is_loopback = source.to_canonical().is_loopback();

        // Apply the limit for one source address. Loopback addresses are exempt.
        let source_max = inner.source_max;
        let is_from_source =
            |handshake: &PendingHandshake| !is_loopback && handshake.source == source;
        if !inner.make_room(source_max, is_from_source) {
            return None;
        }

        // Apply the limit `TOTAL_MAX`, which all sources share. A known peer's address is exempt,
        // so that other clients cannot lock the peer out. A loopback address is never exempt,
        // because it has already skipped the per-address limit and would have no limit at all.
        let has_own_slots = is_known && !is_loopback;
        let uses_shared_slot = |handshake: &PendingHandshake| !handshake.has_own_slots;
        if !has_own_slots && !inner.make_room(TOTAL_MAX, uses_shared_slot) {
            return None;
        }

        let number = inner.next;
        inner.next += 1;
        let protected_until = Deadline::after(HANDSHAKE_GRACE);
        let handshake =
            PendingHandshake { source, has_own_slots, socket: Arc::clone(socket), protected_until };
        inner.handshakes.insert(number, handshake);
        Some(Slot { slots: Arc::clone(self), number })
    }

    /// Records that `peer` has authenticated from `source`.
    pub(crate) fn remember(&self, peer: &NodeId, source: IpAddr) {
        self.lock().proved.insert(peer.clone(), source);
    }

    /// Forgets the addresses of nodes that are not peers any more, so that the list stays bounded.
    pub(crate) fn retain(&self, is_peer: impl Fn(&NodeId) -> bool) {
        self.lock().proved.retain(|peer, _| is_peer(peer));
    }

    /// Closes the sockets of all pending handshakes.
    pub fn close(&self) {
        self.lock().handshakes.values().for_each(PendingHandshake::end);
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.0)
    }
}

impl Inner {
    /// Tries to make room for a new handshake, and returns whether there is room. At most `limit`
    /// of the handshakes that `is_counted` selects may be in progress.
    ///
    /// If the limit is reached, the oldest of them is dropped, provided that it has already taken
    /// longer than a legitimate handshake would.
    fn make_room(&mut self, limit: usize, is_counted: impl Fn(&PendingHandshake) -> bool) -> bool {
        let mut counted = self.handshakes.iter().filter(|(_, handshake)| is_counted(handshake));
        let Some((oldest, handshake)) = counted.next() else { return true };
        let count = 1 + counted.count();
        if count < limit {
            return true;
        }

        if !handshake.protected_until.has_passed() {
            return false;
        }
        handshake.end();
        let oldest = *oldest;
        self.handshakes.remove(&oldest);
        true
    }
}

impl PendingHandshake {
    /// Shuts down the socket, which makes the handshake's thread exit immediately.
    fn end(&self) {
        // This fails only if the socket is already disconnected, so the error can be ignored.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
