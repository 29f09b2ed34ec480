//! Limits on password hashes: how many one client may cause, and that only one is computed at a
//! time.
//!
//! Failures are charged to the client and never to the account, so guessing locks no operator out.
//! A browser that has signed in before is a client of its own, even at the address of a guesser
//! (OWASP, "Slow Down Online Guessing Attacks with Device Cookies"). Those browsers go first, then
//! the clients with the fewest failures.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// How long one failure counts.
const ATTEMPT_COST: Duration = Duration::from_secs(60);
/// How many failures may count at once.
pub const ATTEMPTS_MAX: u32 = 5;
/// Most clients that are remembered; beyond that, the one with the least debt is forgotten.
const CLIENTS_MAX: usize = 4096;
/// Most attempts that wait for their turn, and for how long.
const WAITING_MAX: usize = 16;
const WAIT_LIMIT: Duration = Duration::from_secs(30);

/// Who is charged for an attempt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Guesser {
    /// A browser with a device cookie or a session, by the id in that.
    Known(u128),
    Address(IpAddr),
}

impl Guesser {
    /// One IPv6 subscriber has at least a /64.
    pub(crate) fn at(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(long) => Ipv6Addr::from_bits(long.to_bits() >> 64 << 64).into(),
            short @ IpAddr::V4(_) => short,
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct LoginThrottle {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// When the attempts of each client no longer count.
    paid_at: BTreeMap<Guesser, Deadline>,
    /// The rank and number of each waiting attempt, the next one first.
    waiting: Vec<(Duration, u64)>,
    newest: u64,
    is_hashing: bool,
}

impl LoginThrottle {
    /// Runs `hash` when it is the turn of `client`, who is charged unless that returns true. The
    /// error says when to try again.
    pub(crate) fn attempt(
        &self,
        client: Guesser,
        hash: &mut dyn FnMut() -> bool,
    ) -> Result<bool, Duration> {
        let mut state = lock(&self.state);
        let debt = state.charge(client)?;
        let behind = if matches!(client, Guesser::Known(_)) { 0 } else { ATTEMPTS_MAX };
        state.newest += 1;
        let ticket = (debt + ATTEMPT_COST * behind, state.newest);
        let place = state.waiting.partition_point(|other| *other < ticket);
        state.waiting.insert(place, ticket);
        state.waiting.truncate(WAITING_MAX);
        self.changed.notify_all();
        let has_turn = |state: &State| !state.is_hashing && state.waiting.first() == Some(&ticket);
        let waits = |state: &mut State| state.waiting.contains(&ticket) && !has_turn(state);
        let waited = self.changed.wait_timeout_while(state, WAIT_LIMIT, waits);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner).0;
        let is_served = has_turn(&state);
        state.waiting.retain(|other| *other != ticket);
        let mut outcome = Err(Duration::from_secs(1));
        if is_served {
            state.is_hashing = true;
            drop(state);
            outcome = Ok(hash());
            state = lock(&self.state);
            state.is_hashing = false;
        }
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
    /// Charges in advance, so that parallel attempts gain nothing. Returns the previous debt.
    fn charge(&mut self, client: Guesser) -> Result<Duration, Duration> {
        let now = Deadline::now();
        let debt = self.paid_at.get(&client).map_or(Duration::ZERO, |it| it.since(now));
        let excess = debt.saturating_sub(ATTEMPT_COST * (ATTEMPTS_MAX - 1));
        if !excess.is_zero() {
            return Err(excess);
        }
        self.paid_at.retain(|_, paid_at| *paid_at > now);
        if self.paid_at.len() >= CLIENTS_MAX
            && let Some(least) = self.paid_at.iter().min_by_key(|it| it.1).map(|it| *it.0)
        {
            self.paid_at.remove(&least);
        }
        self.paid_at.insert(client, now.plus(debt + ATTEMPT_COST));
        Ok(debt)
    }
}
