//! Limits on sockets that have not yet proved a key (H01, H22). Peers with an open session do not
//! count.
//!
//! Slots are reserved for addresses from which a key was proved before, so that strangers elsewhere
//! cannot keep them out. When all slots are taken, the oldest handshake is dropped if it has had
//! the time that an honest one needs; otherwise the new connection is refused.

use std::collections::BTreeMap;
use std::net::{IpAddr, Shutdown, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// Slots for all strangers together.
const TOTAL_MAX: usize = 64;
/// Slots for one address. The loopback address is exempt: all nodes of a demonstration share it,
/// and clients that can connect from there are on this machine already.
const SOURCE_MAX: usize = 8;
/// The longest that an honest handshake takes, on a slow machine far away.
const HONEST: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct HandshakeSlots(Mutex<Inner>);

impl Default for HandshakeSlots {
    fn default() -> Self {
        Self::of(SOURCE_MAX)
    }
}

#[derive(Debug, Default)]
struct Inner {
    /// Slots for one address.
    source_max: usize,
    handshakes: BTreeMap<u64, PendingHandshake>,
    /// The next slot number; the lowest number in use is the oldest handshake.
    next: u64,
    /// The address from which each peer last proved its key.
    proved: BTreeMap<NodeId, IpAddr>,
}

#[derive(Debug)]
struct PendingHandshake {
    source: IpAddr,
    is_proved: bool,
    socket: Arc<TcpStream>,
    honest_until: Deadline,
}

/// A slot; dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<HandshakeSlots>,
    number: u64,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.lock().handshakes.remove(&self.number);
    }
}

impl HandshakeSlots {
    /// The usual total, with `source_max` slots for one address.
    pub(crate) fn of(source_max: usize) -> Self {
        Self(Mutex::new(Inner { source_max, ..Inner::default() }))
    }

    /// A slot for `socket`, or `None` if it must be refused.
    pub(crate) fn admit(self: &Arc<Self>, source: IpAddr, socket: &Arc<TcpStream>) -> Option<Slot> {
        let mut inner = self.lock();
        let is_proved = inner.proved.values().any(|proved| *proved == source);
        let limited = !source.to_canonical().is_loopback();
        let of_source = move |handshake: &PendingHandshake| limited && handshake.source == source;
        let of_strangers = |handshake: &PendingHandshake| !handshake.is_proved;
        let source_max = inner.source_max;
        let has_room = inner.make_room(source_max, of_source)
            && (is_proved && limited || inner.make_room(TOTAL_MAX, of_strangers));
        if !has_room {
            return None;
        }
        let number = inner.next;
        inner.next += 1;
        let honest_until = Deadline::after(HONEST);
        let is_proved = is_proved && limited;
        let handshake =
            PendingHandshake { source, is_proved, socket: Arc::clone(socket), honest_until };
        inner.handshakes.insert(number, handshake);
        Some(Slot { slots: Arc::clone(self), number })
    }

    /// Remembers that `peer` proved its key from `source`.
    pub(crate) fn remember(&self, peer: &NodeId, source: IpAddr) {
        self.lock().proved.insert(peer.clone(), source);
    }

    /// Forgets all nodes that are not peers, which limits what is remembered.
    pub(crate) fn retain(&self, is_peer: impl Fn(&NodeId) -> bool) {
        self.lock().proved.retain(|peer, _| is_peer(peer));
    }

    /// Closes the sockets of all handshakes.
    pub(crate) fn close(&self) {
        self.lock().handshakes.values().for_each(PendingHandshake::end);
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.0)
    }
}

impl Inner {
    /// Whether one more fits into the `limit` slots of those that `counts` selects, if necessary by
    /// dropping the oldest.
    fn make_room(&mut self, limit: usize, counts: impl Fn(&PendingHandshake) -> bool) -> bool {
        let mut counted = self.handshakes.iter().filter(|(_, handshake)| counts(handshake));
        let Some((oldest, handshake)) = counted.next() else { return true };
        if counted.count() + 1 < limit {
            return true;
        }
        if !handshake.honest_until.has_passed() {
            return false;
        }
        handshake.end();
        let oldest = *oldest;
        self.handshakes.remove(&oldest);
        true
    }
}

impl PendingHandshake {
    /// Closes the socket; its thread notices at once and ends.
    fn end(&self) {
        // Fails only if the socket is already disconnected, which is the goal.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
