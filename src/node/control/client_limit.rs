//! Limits how many local clients are served at once, and how long the next one waits for a slot.
//! Clients that only follow events cannot take all slots.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// How many clients are served at once.
pub(crate) const CLIENTS_MAX: usize = 32;
/// How many of them may follow events.
pub(crate) const FOLLOWERS_MAX: usize = 16;
/// How long the next client waits while all slots are taken.
pub(crate) const SEAT_WITHIN: Duration = Duration::from_secs(2);

/// The slots for local clients.
#[derive(Debug, Default)]
pub(crate) struct ClientLimit {
    taken: Mutex<Taken>,
    given_back: Condvar,
}

#[derive(Debug, Default)]
struct Taken {
    clients: usize,
    followers: usize,
    /// Since when clients have had to wait because all slots were taken. Later clients wait less,
    /// since their connections have been waiting in the backlog all the while.
    full_since: Option<Deadline>,
}

impl ClientLimit {
    /// A slot, as soon as one is free; none if no client left for some time.
    pub(crate) fn take(self: &Arc<Self>) -> Option<ClientSlot> {
        let mut taken = self.lock();
        if taken.clients >= CLIENTS_MAX {
            let full_since = *taken.full_since.get_or_insert_with(Deadline::now);
            let timeout = full_since.plus(SEAT_WITHIN).left();
            let is_full = |taken: &mut Taken| taken.clients >= CLIENTS_MAX;
            let waited = self.given_back.wait_timeout_while(taken, timeout, is_full);
            taken = waited.unwrap_or_else(PoisonError::into_inner).0;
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

/// One slot, released when dropped.
#[derive(Debug)]
pub(crate) struct ClientSlot {
    client_limit: Arc<ClientLimit>,
    follows: bool,
}

impl ClientSlot {
    /// Whether its client may follow events.
    pub(crate) fn may_follow(&mut self) -> bool {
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
        self.client_limit.given_back.notify_one();
    }
}
