//! Simulates the delivery of alerts: the part of each voter's daemon that sends messages, the
//! network route from each voter to the providers, and the providers' responses.
//!
//! A send attempt passes through three lists of a `Sender`. It waits in `outgoing` until it is
//! written to the provider, which decides its outcome at once. It then stays in `running` for its
//! simulated duration. Finally its outcome moves to `receipts`, where the master collects it.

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
/// A send attempt makes one request per notice. If the first request takes longer than this many
/// seconds, the attempt makes no further ones.
const FURTHER_REQUESTS_WITHIN: u64 = 5;

/// How a simulated provider responds to a message. Each contact has its own provider.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Provider {
    Accepts,
    /// The provider accepts the first request of an attempt, and fails the later ones.
    AcceptsOne,
    /// Every request fails with a temporary error.
    Fails,
    /// No connection to the provider's server can be established.
    Unreachable,
    /// The provider applies a rate limit, and asks the sender to retry later.
    Limits,
    /// The provider rejects every request with a permanent error.
    Rejects,
    /// The provider accepts every request, but never responds.
    Hangs,
    /// The provider accepts the message, but responds only after a long delay.
    Dawdles,
    /// Every request that contains a recovery notice fails.
    FailsAtRecoveries,
    /// Every request that contains a notice about the target with this index fails.
    FailsAbout(usize),
    /// The provider accepts a mail for all addresses except one, which gets a temporary error.
    Defers,
}

/// The state of a voter's network route to the providers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Route {
    #[default]
    Works,
    /// Sending fails at once, as it does when a route, DNS or a required file is missing.
    Missing,
    /// Connection attempts time out.
    Dropped,
    /// Connection attempts hang, but succeed if the route recovers before they time out.
    Stalled,
    /// Something on the route reads the requests, but neither forwards them nor responds.
    Swallowed,
}

/// A message that has reached its provider. It contains only the notices that the provider
/// accepted.
pub(crate) struct Arrival {
    pub(crate) second: u64,
    pub(crate) node: usize,
    pub(crate) attempt: AttemptId,
    /// Whether the node was entitled to send this message. This requires that the send attempt was
    /// committed, and that the master which assigned it still held the lease.
    pub(crate) is_authorized: bool,
    /// Whether the provider responded to the sender.
    pub(crate) is_answered: bool,
    pub(crate) message: ContactMessage,
}

/// The part of a simulated daemon that sends messages.
#[derive(Default)]
pub(crate) struct Sender {
    pub(crate) route: Route,
    /// Whether the daemon never claims the attempts that the master assigns to it.
    pub(crate) ignores_attempts: bool,
    /// The attempts that have begun, and will be written to the provider in the next second.
    outgoing: Vec<(SendAttempt, ContactMessage)>,
    /// For how many seconds the attempts in `outgoing` have waited for a stalled route.
    stalled_for: u64,
    /// The attempts that have been written to the provider, each with the second in which it will
    /// finish.
    running: Vec<(u64, Receipt)>,
    /// The attempts for which this daemon has already requested the master's permission.
    claimed: BTreeSet<AttemptId>,
    /// The results of finished attempts, which the master collects.
    pub(super) receipts: Vec<Receipt>,
}

impl Sender {
    pub(super) fn restart(&mut self) {
        *self =
            Self { route: self.route, ignores_attempts: self.ignores_attempts, ..Self::default() };
    }

    pub(super) fn begin(&mut self, messages: Vec<(SendAttempt, ContactMessage)>) {
        self.outgoing.extend(messages);
    }
}

/// The simulated result of sending the notices of one message.
struct Transmission {
    /// The outcome as the sender sees it.
    outcome: SendOutcome,
    /// The notices that the provider has really accepted.
    accepted: Vec<Notice>,
}

impl World {
    /// Gives a random provider a random fault, or repairs it.
    pub(super) fn strike_provider(&mut self, rng: &mut Rng) {
        let faults = [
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

        // If the random index is beyond the end of `faults` (a chance of 5 in 14), repair the
        // provider.
        let provider = faults.get(rng.bits() as usize % 14).copied();
        let index = rng.bits() as usize % self.providers.len();
        self.providers[index] = provider.unwrap_or(Provider::Accepts);
    }

    /// Injects or repairs a random sending fault on one node. Half of the time the master is
    /// chosen, and otherwise any node.
    pub(super) fn strike_route(&mut self, rng: &mut Rng) {
        let node = match &self.master {
            Some(master) if rng.bits().is_multiple_of(2) => master.node,
            _ => rng.bits() as usize % self.machines.len(),
        };

        let sender = &mut self.machines[node].sender;
        match rng.bits() % 8 {
            0 | 1 => sender.route = Route::Missing,
            2 => sender.route = Route::Dropped,
            3 => sender.route = Route::Swallowed,
            4 => sender.ignores_attempts ^= true,
            _ => sender.route = Route::Works,
        }
    }

    /// Advances the sender of every running node by one second.
    pub(super) fn send(&mut self) {
        for node in 0..self.machines.len() {
            if self.machines[node].is_stopped {
                continue;
            }

            self.claim(node);

            // Finish the attempts that are due, and renew the master's permission for the others.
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

            // Keep only the newest receipts.
            let receipts = &mut self.machines[node].sender.receipts;
            receipts.drain(..receipts.len().saturating_sub(MESSAGES_MAX * self.providers.len()));
        }
    }

    /// Removes and returns the queued attempts that `node` writes to the providers in this second.
    /// While the node's route is stalled, the attempts stay queued until they time out.
    fn take_outgoing(&mut self, node: usize) -> Vec<(SendAttempt, ContactMessage)> {
        let sender = &mut self.machines[node].sender;
        let waiting: Vec<_> = sender.outgoing.iter().map(|(attempt, _)| attempt.id).collect();
        let keeps_waiting = sender.route == Route::Stalled && sender.stalled_for < TIMEOUT;
        if !keeps_waiting || waiting.is_empty() {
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

    /// Asks the master whether `node` may send. Returns false if the node cannot reach a master.
    fn permit(&mut self, node: usize, request: PermitRequest) -> bool {
        let Some(now) = self.master.as_ref().map(|master| self.now(master.node)) else {
            return false;
        };
        let machine = &self.machines[node];
        let coordinator = &mut self.master.as_mut().unwrap().coordinator;
        machine.is_connected() && coordinator.permit(&machine.name, request, now)
    }

    /// Makes the follower `node` ask the master for permission to send each new attempt that the
    /// committed record assigns to it. The permitted attempts are queued for sending.
    fn claim(&mut self, node: usize) {
        let machine = &self.machines[node];
        if self.is_master(node) || machine.sender.ignores_attempts || machine.is_lagging {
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

    /// Writes `message` to its provider. Returns the duration of the attempt in seconds, and its
    /// outcome.
    fn write(
        &mut self,
        node: usize,
        attempt: &SendAttempt,
        message: &ContactMessage,
    ) -> (u64, SendOutcome) {
        // Check that the node may still send. The master may send only the attempts of its own
        // term. Any other node must renew its permit from the master.
        let (attempt_term, _) = attempt.id;
        let is_permitted = if self.is_master(node) {
            attempt_term == self.term
        } else {
            self.permit(node, PermitRequest::Renew(attempt.id))
        };
        // Send nothing if the attempt is not permitted, or if its contact has been renamed or
        // removed.
        let index = match self.config.contacts.keys().position(|name| *name == message.contact) {
            Some(index) if is_permitted => index,
            _ => return (0, SendOutcome::of_all(Err(failure(SendFailureKind::LeaseEnded)))),
        };

        // Simulate an unreachable provider as `Route::Dropped`, because in both cases the sender's
        // connections time out.
        let provider = self.providers[index];
        let route = self.machines[node].sender.route;
        let is_unreachable = provider == Provider::Unreachable && route != Route::Missing;
        let route = if is_unreachable { Route::Dropped } else { route };
        if message.only_connects && matches!(route, Route::Works | Route::Swallowed) {
            return (1, SendOutcome::CONNECTED);
        }

        let seconds = attempt_seconds(attempt, route, provider);
        let Transmission { outcome, accepted } = self.transmit(message, route, provider, seconds);

        if route == Route::Works {
            let is_committed = self.committed.attempts().any(|(.., it)| it.id == attempt.id);
            self.arrivals.push(Arrival {
                second: self.second,
                node,
                attempt: attempt.id,
                is_authorized: is_committed && self.master.is_some() && attempt_term == self.term,
                is_answered: provider != Provider::Hangs,
                message: ContactMessage { notices: accepted, ..message.clone() },
            });
        }

        (seconds, outcome)
    }

    /// Simulates the requests that carry `message`. `seconds` is the duration of the attempt.
    fn transmit(
        &self,
        message: &ContactMessage,
        route: Route,
        provider: Provider,
        seconds: u64,
    ) -> Transmission {
        // `request` simulates one request, and collects the notices that the provider accepts.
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

        // A contact that combines notices gets one request. Any other contact gets one per notice.
        let is_deferred = provider == Provider::Defers;
        let mut outcome = match self.config.contacts[&message.contact].combine {
            // This mail is a retry for the one address that the provider refused with a temporary
            // error. That address fails again.
            Some(_) if is_deferred && message.only.is_some() => {
                SendOutcome::of_all(Err(failure(SendFailureKind::Temporary)))
            }
            Some(_) => SendOutcome::of_all(request(&message.notices).map(|()| Vec::new())),
            None => {
                let is_late = || seconds > FURTHER_REQUESTS_WITHIN;
                SendOutcome::of_each(
                    &message.notices,
                    |it| request(std::slice::from_ref(it)),
                    is_late,
                )
            }
        };

        if is_deferred && outcome.rest == NoticeOutcome::Delivered {
            let failure = failure(SendFailureKind::Temporary);
            outcome.refused.push(RefusedAddress { address: "ann@example.net".into(), failure });
        }

        Transmission { outcome, accepted }
    }

    /// Returns the provider's response to one request. `count` is the number of this request within
    /// its attempt, starting at 1.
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

/// Returns how many seconds `attempt` takes until it succeeds, fails or times out.
fn attempt_seconds(attempt: &SendAttempt, route: Route, provider: Provider) -> u64 {
    let timeout = |limit_ms: Option<u64>| limit_ms.map_or(TIMEOUT, |ms| TIMEOUT.min(ms / 1000));
    match (route, provider) {
        (Route::Dropped, _) => timeout(attempt.reach_within_ms),
        (Route::Swallowed, _) | (Route::Works, Provider::Hangs) => {
            timeout(attempt.answer_within_ms)
        }
        (Route::Works, Provider::Dawdles) => DAWDLE,
        (Route::Works | Route::Missing | Route::Stalled, _) => 1,
    }
}

fn failure(kind: SendFailureKind) -> SendFailure {
    SendFailure { kind, reason: format!("{kind:?}"), retry_after_ms: None, is_unread: false }
}
