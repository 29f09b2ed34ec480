//! Rate limiting for password checks. It limits the failed attempts of each client, and allows only
//! one hash to be computed at a time.
//!
//! Each client has a debt, which is a duration. A failure adds `ATTEMPT_COST` to it, and it shrinks
//! as time passes. A client with too much debt is rejected. Accounts have no debt, so an attacker
//! cannot lock an operator out.
//!
//! Clients are normally identified by their address. But a browser that has signed in before is
//! identified by a cookie, so an attacker at the same address cannot lock it out (OWASP, "Slow Down
//! Online Guessing Attacks with Device Cookies"). Such browsers go first in the queue for hashing,
//! followed by the clients with the fewest failures.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// How long one failed attempt counts against a client.
const ATTEMPT_COST: Duration = Duration::from_mins(1);
/// The number of failed attempts in quick succession after which a client has to wait.
pub const ATTEMPTS_MAX: u32 = 5;
/// The maximum number of tracked clients. To make room for another, the client whose failed
/// attempts expire first is forgotten.
const CLIENTS_MAX: usize = 4096;
/// The maximum number of attempts in the queue for hashing.
const WAITING_MAX: usize = 16;
/// How long an attempt waits in the queue before it is rejected.
const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// The client that a failed password attempt counts against.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Guesser {
    /// A browser with a device cookie or a session, identified by the id in its cookie.
    Known(u128),
    Address(IpAddr),
}

impl Guesser {
    /// Returns the client for an IP address. An IPv6 address is reduced to its /64 network, because
    /// one subscriber controls at least that many addresses.
    pub(crate) fn at(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
            v4 @ IpAddr::V4(_) => v4,
        })
    }
}

/// Limits the password checks of all clients of one node.
#[derive(Debug, Default)]
pub(crate) struct LoginThrottle {
    state: Mutex<State>,
    /// Signalled when the queue or `is_hashing` changes.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// For each client, the time at which all its failed attempts will have expired. The time left
    /// until then is called the client's *debt*.
    paid_at: BTreeMap<Guesser, Deadline>,
    /// The queue for hashing, in ascending order. The first ticket is served next.
    waiting: Vec<Ticket>,
    /// The sequence number of the most recent ticket.
    newest: u64,
    is_hashing: bool,
}

/// A place in the queue for hashing. Tickets are ordered by priority, and then by arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Ticket {
    /// The rank in the queue; lower values are served first. It is the time until the client's
    /// failed attempts expire, plus a penalty if the client has never signed in.
    priority: Duration,
    sequence: u64,
}

impl LoginThrottle {
    /// Waits for the turn of `client`, then runs the password check `hash` and returns its result.
    /// A result of false counts as a failed attempt.
    ///
    /// If the client is throttled or the queue is overloaded, `hash` is not run. The error is then
    /// the time to wait before trying again.
    pub(crate) fn attempt(
        &self,
        client: Guesser,
        hash: &mut dyn FnMut() -> bool,
    ) -> Result<bool, Duration> {
        let mut state = lock(&self.state);
        let debt = state.charge(client)?;

        // Join the queue. If it is full, this pushes out the last entry, which may belong to
        // another thread. Wake all waiting threads, so that the affected one notices and gives up.
        let ticket = state.enqueue(client, debt);
        self.changed.notify_all();

        // Wait for this ticket's turn, which comes when it is first in the queue and no hash is
        // being computed. Stop waiting if the ticket is dropped from the queue, or after
        // `WAIT_LIMIT`.
        let has_turn = |state: &State| !state.is_hashing && state.waiting.first() == Some(&ticket);
        let must_wait = |state: &mut State| state.waiting.contains(&ticket) && !has_turn(state);
        let waited = self.changed.wait_timeout_while(state, WAIT_LIMIT, must_wait);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let is_served = has_turn(&state);
        state.waiting.retain(|other| *other != ticket);

        // If this client's turn has come, compute the hash without holding the lock. Otherwise the
        // client is asked to retry in a second.
        let mut outcome = Err(Duration::from_secs(1));
        if is_served {
            state.is_hashing = true;
            drop(state);
            outcome = Ok(hash());
            state = lock(&self.state);
            state.is_hashing = false;
        }

        // `charge` has counted this attempt as a failure in advance. Keep that charge if the
        // password was wrong (`Ok(false)`), and undo it for any other outcome.
        if outcome != Ok(false)
            && let Some(paid_at) = state.paid_at.get_mut(&client)
        {
            *paid_at = paid_at.minus(ATTEMPT_COST);
        }

        self.changed.notify_all();
        outcome
    }
}

impl State {
    /// Adds a ticket for `client` to the queue, and returns it. If the queue is then too long, the
    /// last ticket is dropped, which may be the new one.
    fn enqueue(&mut self, client: Guesser, debt: Duration) -> Ticket {
        // Browsers that have signed in before (`Known`) must be served first. So every other client
        // is ranked as if it had `ATTEMPTS_MAX` more failures. A known browser in the queue always
        // has fewer than that, or it would have been rejected.
        let penalty = if matches!(client, Guesser::Known(_)) { 0 } else { ATTEMPTS_MAX };
        self.newest += 1;
        let ticket = Ticket { priority: debt + ATTEMPT_COST * penalty, sequence: self.newest };

        let place = self.waiting.partition_point(|other| *other < ticket);
        self.waiting.insert(place, ticket);
        self.waiting.truncate(WAITING_MAX);
        ticket
    }

    /// Records a failure for `client` before its password has even been checked. This keeps
    /// parallel attempts from exceeding the limit.
    ///
    /// On success, returns the time until the client's earlier failures expire. If the client has
    /// already failed too often, the error is the time that it must wait.
    fn charge(&mut self, client: Guesser) -> Result<Duration, Duration> {
        let now = Deadline::now();
        let debt = self.paid_at.get(&client).map_or(Duration::ZERO, |it| it.since(now));
        // Refuse the attempt if one more failure would take the client over the limit of
        // `ATTEMPTS_MAX`. Failures are counted as time: each adds `ATTEMPT_COST` to `debt`, the
        // time until they have all expired.
        let excess = debt.saturating_sub(ATTEMPT_COST * (ATTEMPTS_MAX - 1));
        if !excess.is_zero() {
            return Err(excess);
        }

        // `paid_at` holds, for each client, the time at which all its failed attempts will have
        // expired. Remove the entries whose time has passed. If the table is still full, also
        // remove the entry with the earliest time.
        self.paid_at.retain(|_, paid_at| *paid_at > now);
        if self.paid_at.len() >= CLIENTS_MAX
            && let Some((&least_indebted, _)) =
                self.paid_at.iter().min_by_key(|(_, paid_at)| **paid_at)
        {
            self.paid_at.remove(&least_indebted);
        }

        self.paid_at.insert(client, now.plus(debt + ATTEMPT_COST));
        Ok(debt)
    }
}
