//! Name resolution for alerts, which may be about the name server itself.
//!
//! ```text
//! /etc/hosts, /etc/resolv.conf ─ fail ─► the cluster's `resolvers` ─ fail ─► the last answer
//! ```
//!
//! "No such name" is a failure too: a public server that stands in for that of the LAN gives this
//! answer for every local name. TLS verifies the name, wherever the address comes from.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

use super::resolver::Resolver;
use super::{Client, ClientError};

/// For how many days an answer is used. An address that a server has given up may go to another.
const AGE_DAYS_MAX: u64 = 7;
/// How long name servers are waited for if there is an earlier answer.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// How long they are not asked after a failure, so that the waits of many notices do not add up.
const RECHECK_AFTER: Duration = Duration::from_secs(30);

/// For each name, the day of its last answer, counted from 1970, and the addresses in it.
pub type LastAnswers = BTreeMap<String, (u64, Vec<IpAddr>)>;

/// What stands in for the name servers of the machine. No lock is held during a lookup.
#[derive(Debug, Default)]
pub struct KnownAddresses(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    resolvers: Vec<SocketAddr>,
    answers: LastAnswers,
    /// The names in `answers` whose last lookup has failed: why, and when the next one is due.
    failures: BTreeMap<String, (String, Deadline)>,
}

impl KnownAddresses {
    /// Sets the servers that are asked after those of the machine.
    pub fn set_resolvers(&self, resolvers: &[SocketAddr]) {
        resolvers.clone_into(&mut lock(&self.0).resolvers);
    }

    pub fn answers(&self) -> LastAnswers {
        lock(&self.0).answers.clone()
    }

    /// Takes the [`Self::answers`] of an earlier process.
    pub fn restore(&self, answers: LastAnswers) {
        lock(&self.0).answers = answers;
    }

    /// Why an earlier answer is used for `host`, if one is.
    pub fn failure(&self, host: &str) -> Option<String> {
        lock(&self.0).failures.get(host).map(|(why, _)| why.clone())
    }

    /// The addresses of a name; at least one.
    pub(super) fn resolve(
        &self,
        client: Client<'_>,
        host: &str,
    ) -> Result<Vec<IpAddr>, ClientError> {
        let Some(known) = self.last_answer(client, host) else { return self.refresh(client, host) };
        if lock(&self.0).failures.get(host).is_some_and(|(_, due)| !due.has_passed()) {
            return Ok(known);
        }
        let deadline = Deadline::after(WAIT_MAX.min(client.deadline.left() / 3));
        Ok(self.refresh(Client { deadline, ..client }, host).unwrap_or(known))
    }

    /// Looks `host` up, and keeps the answer or the failure.
    pub fn refresh(&self, client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
        let found = self.look_up(client, host);
        let is_known = self.last_answer(client, host).is_some();
        let mut state = lock(&self.0);
        match &found {
            Ok(addresses) => {
                // Servers rotate the order, which is no reason to store the answer again.
                let mut sorted = addresses.clone();
                sorted.sort();
                state.answers.insert(host.to_owned(), (today(client), sorted));
                state.failures.remove(host);
            }
            Err(error) if is_known => {
                let failure = (error.message.clone(), Deadline::after(RECHECK_AFTER));
                state.failures.insert(host.to_owned(), failure);
            }
            Err(_) => {}
        }
        found
    }

    /// Asks the name servers, and keeps nothing. An error is that of the machine's own.
    pub fn look_up(&self, client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
        let servers = lock(&self.0).resolvers.clone();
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

    /// The last answer for `host`, unless it is too old.
    pub fn last_answer(&self, client: Client<'_>, host: &str) -> Option<Vec<IpAddr>> {
        let today = today(client);
        let state = &mut *lock(&self.0);
        state.answers.retain(|_, (day, _)| today.saturating_sub(*day) <= AGE_DAYS_MAX);
        state.failures.retain(|host, _| state.answers.contains_key(host));
        state.answers.get(host).map(|(_, addresses)| addresses.clone())
    }
}

/// A filtering name server answers with 0.0.0.0 or `::` for a name that it blocks.
fn usable(mut addresses: Vec<IpAddr>) -> Result<Vec<IpAddr>, ClientError> {
    addresses.retain(|ip| !ip.is_unspecified());
    if addresses.is_empty() {
        return Err(ClientError::remote("the name is blocked: its address is 0.0.0.0 or ::"));
    }
    Ok(addresses)
}

fn today(client: Client<'_>) -> u64 {
    client.context.now().0 / 86_400_000
}
