//! The senders and providers of the simulated cluster: what the daemon does with an attempt on
//! any voter, the route from each voter to the providers, and what these do with a message.

use std::collections::BTreeSet;
use std::mem;

use quorate_protocol::types::Rng;

use super::world::World;
use crate::message::{
    ContactMessage, Notice, NoticeOutcome, Receipt, RefusedAddress, SendFailure, SendFailureKind,
    SendOutcome,
};
use crate::record::{AttemptId, NoticeKind, SendAttempt};
use crate::sending::delivery;
use crate::sending::dispatch::{MESSAGES_MAX, PermitRequest};

/// The pause that a provider asks for when it limits the rate, in seconds.
pub(crate) const RETRY_AFTER: u64 = 20;
/// The timeout of every contact, in seconds.
const TIMEOUT: u64 = 10;
/// How long [`Provider::Dawdles`] takes to confirm a message, in seconds.
const DAWDLE: u64 = 100;

/// What the provider of the contact at the same index does with a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Provider {
    Accepts,
    /// It accepts the first request of an attempt, and fails at the others.
    AcceptsOne,
    Fails,
    /// No connection to its server is established.
    Unreachable,
    Limits,
    Rejects,
    /// It accepts every request, and answers none.
    Hangs,
    /// It accepts, and says so after a long time.
    Dawdles,
    /// It fails at every request with a recovery in it.
    FailsAtRecoveries,
    /// It fails at every request that is about the target at this index.
    FailsAbout(usize),
    /// It accepts a mail for all addresses but one.
    Defers,
}

/// How a voter reaches providers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Route {
    #[default]
    Works,
    /// It has no route, no DNS, or lacks a file.
    Missing,
    /// Its connections are never established.
    Dropped,
    /// Its connections wait, and are established if the route returns before their timeout.
    Stalled,
    /// Its requests are read by something that neither passes them on nor answers.
    Swallowed,
}

/// A message, as far as its provider has accepted it.
pub(crate) struct Arrival {
    pub(crate) second: u64,
    pub(crate) node: usize,
    pub(crate) attempt: AttemptId,
    /// Whether its attempt was committed, and its master held the lease.
    pub(crate) is_authorized: bool,
    pub(crate) is_answered: bool,
    pub(crate) message: ContactMessage,
}

/// The part of a daemon that sends.
#[derive(Default)]
pub(crate) struct Sender {
    pub(crate) route: Route,
    /// It runs a release that does not send for others.
    pub(crate) is_old: bool,
    /// Begun, and written in the next second.
    outgoing: Vec<(SendAttempt, ContactMessage)>,
    /// For how many seconds those have waited for a stalled route.
    stalled_for: u64,
    /// Written, and ended at this second.
    running: Vec<(u64, Receipt)>,
    claimed: BTreeSet<AttemptId>,
    pub(super) receipts: Vec<Receipt>,
}

impl Sender {
    pub(super) fn restart(&mut self) {
        *self = Self { route: self.route, is_old: self.is_old, ..Self::default() };
    }

    pub(super) fn begin(&mut self, messages: Vec<(SendAttempt, ContactMessage)>) {
        self.outgoing.extend(messages);
    }
}

impl World {
    pub(super) fn strike_provider(&mut self, rng: &mut Rng) {
        let all = [
            Provider::AcceptsOne,
            Provider::Fails,
            Provider::Limits,
            Provider::Hangs,
            Provider::Dawdles,
            Provider::FailsAtRecoveries,
            Provider::FailsAbout(0),
            Provider::Defers,
            Provider::Unreachable,
        ];
        let provider = all.get(rng.bits() as usize % 14).copied();
        let place = rng.bits() as usize % self.providers.len();
        self.providers[place] = provider.unwrap_or(Provider::Accepts);
    }

    /// Half of these faults strike the master.
    pub(super) fn strike_route(&mut self, rng: &mut Rng) {
        let master =
            self.master.as_ref().map(|it| it.node).filter(|_| rng.bits().is_multiple_of(2));
        let node = master.unwrap_or_else(|| rng.bits() as usize % self.machines.len());
        let sender = &mut self.machines[node].sender;
        match rng.bits() % 8 {
            0 | 1 => sender.route = Route::Missing,
            2 => sender.route = Route::Dropped,
            3 => sender.route = Route::Swallowed,
            4 => sender.is_old ^= true,
            _ => sender.route = Route::Works,
        }
    }

    /// One second of every sender.
    pub(super) fn send(&mut self) {
        for node in 0..self.machines.len() {
            if self.machines[node].is_stopped {
                continue;
            }
            self.claim(node);
            for (end, receipt) in mem::take(&mut self.machines[node].sender.running) {
                if end <= self.second {
                    self.machines[node].sender.receipts.push(receipt);
                } else {
                    self.permit(node, PermitRequest::Renew(receipt.attempt));
                    self.machines[node].sender.running.push((end, receipt));
                }
            }
            for (attempt, message) in self.take_outgoing(node) {
                let (seconds, outcome) = self.write(node, &attempt, &message);
                let receipt = Receipt { attempt: attempt.id, outcome };
                self.machines[node].sender.running.push((self.second + seconds, receipt));
            }
            let receipts = &mut self.machines[node].sender.receipts;
            receipts.drain(..receipts.len().saturating_sub(MESSAGES_MAX * self.providers.len()));
        }
    }

    /// The attempts that `node` writes in this second, or that fail now.
    fn take_outgoing(&mut self, node: usize) -> Vec<(SendAttempt, ContactMessage)> {
        let sender = &mut self.machines[node].sender;
        let waiting: Vec<_> = sender.outgoing.iter().map(|(attempt, _)| attempt.id).collect();
        if sender.route != Route::Stalled || sender.stalled_for >= TIMEOUT || waiting.is_empty() {
            sender.stalled_for = 0;
            return mem::take(&mut sender.outgoing);
        }

        sender.stalled_for += 1;
        for attempt in waiting {
            self.permit(node, PermitRequest::Renew(attempt));
        }
        Vec::new()
    }

    pub(super) fn is_master(&self, node: usize) -> bool {
        self.master.as_ref().is_some_and(|master| master.node == node)
    }

    fn permit(&mut self, node: usize, request: PermitRequest) -> bool {
        let Some(now) = self.master.as_ref().map(|master| self.now(master.node)) else {
            return false;
        };
        let machine = &self.machines[node];
        let coordinator = &mut self.master.as_mut().unwrap().coordinator;
        machine.is_connected() && coordinator.permit(&machine.name, request, now)
    }

    /// A voter finds its attempts in the committed record.
    fn claim(&mut self, node: usize) {
        let machine = &self.machines[node];
        if self.is_master(node) || machine.sender.is_old || machine.is_lagging {
            return;
        }
        let record = self.committed.clone();
        for (state, open, attempt) in record.attempts() {
            let machine = &mut self.machines[node];
            let is_new =
                attempt.sender == machine.name && machine.sender.claimed.insert(attempt.id);
            if is_new && self.permit(node, PermitRequest::Claim(attempt.id)) {
                let message = delivery::message(&record, state, open, self.now(node).wall);
                self.machines[node].sender.outgoing.push((attempt.clone(), message));
            }
        }
    }

    /// Returns how many seconds it takes, and the outcome.
    fn write(
        &mut self,
        node: usize,
        attempt: &SendAttempt,
        message: &ContactMessage,
    ) -> (u64, SendOutcome) {
        let is_permitted = match self.is_master(node) {
            true => attempt.id.0 == self.term,
            false => self.permit(node, PermitRequest::Renew(attempt.id)),
        };
        let place = self.config.contacts.keys().position(|name| *name == message.contact);
        let Some(place) = place.filter(|_| is_permitted) else {
            return (0, SendOutcome::of_all(Err(failure(SendFailureKind::LeaseEnded))));
        };
        let provider = self.providers[place];
        let route = self.machines[node].sender.route;
        let is_unreachable = provider == Provider::Unreachable && route != Route::Missing;
        let route = if is_unreachable { Route::Dropped } else { route };
        if message.only_connects && matches!(route, Route::Works | Route::Swallowed) {
            return (1, SendOutcome::CONNECTED);
        }
        let timeout = |limit_ms: Option<u64>| limit_ms.map_or(TIMEOUT, |ms| TIMEOUT.min(ms / 1000));
        let seconds = match (route, provider) {
            (Route::Dropped, _) => timeout(attempt.reach_within_ms),
            (Route::Swallowed, _) | (Route::Works, Provider::Hangs) => {
                timeout(attempt.answer_within_ms)
            }
            (Route::Works, Provider::Dawdles) => DAWDLE,
            (Route::Works | Route::Missing | Route::Stalled, _) => 1,
        };
        let mut accepted = Vec::new();
        let mut requests = 0;
        let mut request = |notices: &[Notice]| {
            requests += 1;
            let answer = match route {
                Route::Works => self.answer(provider, notices, requests),
                Route::Missing | Route::Dropped | Route::Stalled => {
                    return Err(SendFailure::temporary("no route".into()));
                }
                Route::Swallowed => return Err(failure(SendFailureKind::Unanswered)),
            };
            if answer.is_ok() || provider == Provider::Hangs {
                accepted.extend_from_slice(notices);
            }
            answer
        };
        let is_deferred = provider == Provider::Defers;
        let mut outcome = match self.config.contacts[&message.contact].combine {
            Some(_) if is_deferred && message.only.is_some() => {
                SendOutcome::of_all(Err(failure(SendFailureKind::Temporary)))
            }
            Some(_) => SendOutcome::of_all(request(&message.notices).map(|()| Vec::new())),
            None => SendOutcome::of_each(
                &message.notices,
                |it| request(std::slice::from_ref(it)),
                || seconds > 5,
            ),
        };
        if is_deferred && outcome.rest == NoticeOutcome::Delivered {
            let failure = failure(SendFailureKind::Temporary);
            outcome.refused.push(RefusedAddress { address: "ann@example.net".into(), failure });
        }
        if route == Route::Works {
            let is_committed = self.committed.attempts().any(|(.., it)| it.id == attempt.id);
            self.arrivals.push(Arrival {
                second: self.second,
                node,
                attempt: attempt.id,
                is_authorized: is_committed && self.master.is_some() && attempt.id.0 == self.term,
                is_answered: provider != Provider::Hangs,
                message: ContactMessage { notices: accepted, ..message.clone() },
            });
        }
        (seconds, outcome)
    }

    /// The answer to one request, which is number `count` of its attempt.
    pub(super) fn answer(
        &self,
        provider: Provider,
        notices: &[Notice],
        count: usize,
    ) -> Result<(), SendFailure> {
        let is_about = |target: usize, notice: &Notice| {
            notice.incident.subject.check() == self.config.checks.keys().nth(target)
        };
        let fails = match provider {
            Provider::Accepts | Provider::Dawdles | Provider::Defers => false,
            Provider::AcceptsOne => count > 1,
            Provider::Fails | Provider::Unreachable => true,
            Provider::FailsAtRecoveries => notices.iter().any(|it| it.kind == NoticeKind::Up),
            Provider::FailsAbout(target) => notices.iter().any(|it| is_about(target, it)),
            Provider::Rejects => return Err(failure(SendFailureKind::Rejected)),
            Provider::Hangs => return Err(failure(SendFailureKind::Unanswered)),
            Provider::Limits => {
                let retry_after_ms = Some(RETRY_AFTER * 1000);
                return Err(SendFailure { retry_after_ms, ..failure(SendFailureKind::Temporary) });
            }
        };
        if fails { Err(failure(SendFailureKind::Temporary)) } else { Ok(()) }
    }
}

fn failure(kind: SendFailureKind) -> SendFailure {
    SendFailure { kind, reason: "it failed".into(), retry_after_ms: None, is_unread: false }
}
