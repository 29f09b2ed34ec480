//! Name resolution for alert deliveries. It has fallbacks, because an alert may be about an outage
//! of the name server itself.
//!
//! ```text
//! /etc/hosts, /etc/resolv.conf ─ fail ─► the cluster's `resolvers` ─ fail ─► the last answer
//! ```
//!
//! NXDOMAIN counts as a failure too: if the LAN's name server is down and a public one answers
//! instead, every local name gets NXDOMAIN. The fallbacks are safe with TLS, which verifies the
//! server's name regardless of where the address came from.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use super::resolver::Resolver;
use super::{Client, ClientError};

/// The number of days for which a cached answer may be used. An old address may since have been
/// assigned to another server.
const AGE_DAYS_MAX: u64 = 7;
/// The longest wait for the name servers if a cached answer is available.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// After a failed lookup, the cached answer is used for this long without a new lookup. This keeps
/// a series of alerts from each waiting for a lookup that times out.
pub const RECHECK_AFTER: Duration = Duration::from_secs(30);

/// The cached answers. Each name maps to the day of its last answer, counted from 1970, and the
/// addresses.
pub type LastAnswers = BTreeMap<String, (u64, Vec<IpAddr>)>;

/// The fallbacks that are used if the machine's name servers fail: other name servers, and cached
/// answers. The lock is not held during a lookup.
#[derive(Debug, Default)]
pub struct KnownAddresses(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The fallback name servers, which are the cluster's `resolvers`.
    resolvers: Vec<SocketAddr>,
    answers: LastAnswers,
    /// The names in `answers` whose last lookup has failed. Each maps to the error message, and to
    /// the time at which the lookup may be tried again.
    failures: BTreeMap<String, (String, Deadline)>,
}

impl KnownAddresses {
    /// Sets the name servers that are queried if those of the machine fail.
    pub fn set_resolvers(&self, resolvers: &[SocketAddr]) {
        resolvers.clone_into(&mut lock(&self.0).resolvers);
    }

    /// Returns the cached answers, so that they can be saved for the next process.
    pub fn answers(&self) -> LastAnswers {
        lock(&self.0).answers.clone()
    }

    /// Restores the cache from the [`Self::answers`] of an earlier process.
    pub fn restore(&self, answers: LastAnswers) {
        lock(&self.0).answers = answers;
    }

    /// If the cached answer is being used for `host` because a lookup has failed, returns the error
    /// message of that lookup.
    pub fn failure(&self, host: &str) -> Option<String> {
        lock(&self.0).failures.get(host).map(|(why, _)| why.clone())
    }

    /// Resolves `host` to at least one address. Falls back to the cached answer if the lookup
    /// fails.
    pub(super) fn resolve(
        &self,
        client: Client<'_>,
        host: &str,
    ) -> Result<Vec<IpAddr>, ClientError> {
        let Some(cached) = self.last_answer(client, host) else {
            return self.refresh(client, host);
        };
        // A lookup has failed recently, so use the cached answer without waiting for another.
        if lock(&self.0).failures.get(host).is_some_and(|(_, due)| !due.has_passed()) {
            return Ok(cached);
        }

        // Limit the lookup, so that most of the time is left for the delivery itself.
        let deadline = Deadline::after(WAIT_MAX.min(client.deadline.left() / 3));
        Ok(self.refresh(Client { deadline, ..client }, host).unwrap_or(cached))
    }

    /// Looks up `host`, and records the answer or the failure.
    pub fn refresh(&self, client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
        let found = self.look_up(client, host);
        let is_known = self.last_answer(client, host).is_some();

        let mut state = lock(&self.0);
        match &found {
            Ok(addresses) => {
                // Sort the addresses. Name servers return them in rotating order, which would
                // otherwise look like a change that has to be saved.
                let mut sorted = addresses.clone();
                sorted.sort();
                state.answers.insert(host.to_owned(), (today(client), sorted));
                state.failures.remove(host);
            }
            Err(error) if is_known => {
                let failure = (error.message.clone(), Deadline::after(RECHECK_AFTER));
                state.failures.insert(host.to_owned(), failure);
            }
            // The lookup has failed, and there is no cached answer, so record nothing. The caller
            // gets the error, and the next alert delivery looks the name up again.
            Err(_) => {}
        }
        found
    }

    /// Queries the machine's name servers and then the fallback servers, without caching. If both
    /// fail, returns the error of the machine's servers.
    pub fn look_up(&self, client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
        let servers = lock(&self.0).resolvers.clone();

        // If there are fallback servers, the machine's servers get only half of the time.
        let share = client.deadline.left() / if servers.is_empty() { 1 } else { 2 };
        let first = Client { deadline: Deadline::after(share), ..client };

        match Resolver::of(first).and_then(|own| usable(own.addresses(first, host)?)) {
            Err(error) if !servers.is_empty() => {
                let others = Resolver { servers, ..Resolver::default() };
                others.addresses(client, host).and_then(usable).map_err(|_| error)
            }
            outcome => outcome,
        }
    }

    /// Returns the cached answer for `host`, unless it is too old. Also removes all entries that
    /// are too old from the cache.
    pub fn last_answer(&self, client: Client<'_>, host: &str) -> Option<Vec<IpAddr>> {
        let today = today(client);
        let state = &mut *lock(&self.0);
        state.answers.retain(|_, (day, _)| today.saturating_sub(*day) <= AGE_DAYS_MAX);
        state.failures.retain(|host, _| state.answers.contains_key(host));
        state.answers.get(host).map(|(_, addresses)| addresses.clone())
    }
}

/// Removes the addresses 0.0.0.0 and `::`, which a filtering name server returns for a blocked
/// name. Fails if no address is left.
fn usable(mut addresses: Vec<IpAddr>) -> Result<Vec<IpAddr>, ClientError> {
    addresses.retain(|ip| !ip.is_unspecified());
    if addresses.is_empty() {
        return Err(ClientError::remote("the name is blocked: its address is 0.0.0.0 or ::"));
    }
    Ok(addresses)
}

/// Returns the number of days since 1970, by the cluster's clock.
fn today(client: Client<'_>) -> u64 {
    client.context.now().0 / 86_400_000
}
