//! Limits how many control socket clients are served at once, and how long a new client waits for a
//! free slot. A client that follows the event stream keeps its slot indefinitely, so only some of
//! the slots are open to such clients.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// The maximum number of clients that are served at once.
pub(crate) const CLIENTS_MAX: usize = 32;
/// The maximum number of clients that may follow the event stream at once.
pub(crate) const FOLLOWERS_MAX: usize = 16;
/// How long a new client waits for a free slot before it is rejected.
pub(crate) const SEAT_WITHIN: Duration = Duration::from_secs(2);

/// A pool of slots, one of which each client needs while it is served.
#[derive(Debug, Default)]
pub(crate) struct ClientLimit {
    taken: Mutex<Taken>,
    slot_released: Condvar,
}

/// The slots that are in use.
#[derive(Debug, Default)]
struct Taken {
    clients: usize,
    /// The number of clients that follow the event stream.
    followers: usize,
    /// When a client first found all slots occupied. It is reset to `None` whenever a client gets a
    /// slot.
    ///
    /// The timeout of every waiting client runs from this time, and not from its own call of
    /// `take`. That way, the time that a client has spent in the socket's backlog counts too.
    full_since: Option<Deadline>,
}

impl ClientLimit {
    /// Waits for a free slot, and takes it. Returns `None` once all slots have been occupied for
    /// `SEAT_WITHIN`.
    pub(crate) fn take(self: &Arc<Self>) -> Option<ClientSlot> {
        let mut taken = self.lock();
        if taken.clients >= CLIENTS_MAX {
            let full_since = *taken.full_since.get_or_insert_with(Deadline::now);
            let timeout = full_since.plus(SEAT_WITHIN).left();
            let is_full = |taken: &mut Taken| taken.clients >= CLIENTS_MAX;
            let waited = self.slot_released.wait_timeout_while(taken, timeout, is_full);
            (taken, _) = waited.unwrap_or_else(PoisonError::into_inner);
        }

        if taken.clients >= CLIENTS_MAX {
            return None;
        }

        taken.full_since = None;
        taken.clients += 1;
        Some(ClientSlot { client_limit: Arc::clone(self), follows: false })
    }

    fn lock(&self) -> MutexGuard<'_, Taken> {
        lock(&self.taken)
    }
}

/// The slot of one client. Dropping it releases the slot.
#[derive(Debug)]
pub(crate) struct ClientSlot {
    client_limit: Arc<ClientLimit>,
    /// Whether this client is subscribed to the event stream, and is therefore counted in
    /// `Taken::followers`.
    follows: bool,
}

impl ClientSlot {
    /// Registers this client as a follower of the event stream. Returns false if there are already
    /// too many followers.
    pub(crate) fn try_add_follower(&mut self) -> bool {
        let mut taken = self.client_limit.lock();
        if !self.follows && taken.followers < FOLLOWERS_MAX {
            taken.followers += 1;
            self.follows = true;
        }
        self.follows
    }
}

impl Drop for ClientSlot {
    fn drop(&mut self) {
        let mut taken = self.client_limit.lock();
        taken.clients -= 1;
        taken.followers -= usize::from(self.follows);
        self.client_limit.slot_released.notify_one();
    }
}
