//! Assigns messages to the voters that send them, and tracks the send attempts (N8, N9).
//!
//! The master writes each attempt, with the name of its sender, into the replicated record. A
//! sender other than the master sees the committed attempt, claims it from the master, and then
//! keeps requesting a *permit* to write to the provider. A permit is a duration, which the sender
//! counts from the time of its own request. So the clocks of different nodes are never compared.
//!
//! The state of an attempt is kept in two places. `OpenMessage::attempt` is in the record, and so
//! survives a change of master. The `Assignment` is only in the memory of the master that assigned
//! the attempt. A message without an `attempt` is *queued*. Otherwise its attempt is in one of
//! these states:
//!
//! | state | entered in | its `Assignment` has | it is lost after |
//! |---|---|---|---|
//! | assigned | `assign` | no timestamp | (never) |
//! | committed | `release` | only `committed_at` | `CLAIM_WITHIN` from the commit |
//! | claimed | `permit` | `last_permit` | `LOST_AFTER` from the last permit |
//! | inherited | `new` | (there is none) | `LOST_AFTER` from the takeover |
//!
//! An attempt that the master sends itself is never claimed and never lost.
//!
//! An attempt ends in `receive` if its result arrives, and in `end_lost` if it is lost. Both remove
//! the whole message from the record. `OutcomeRecorder::receive` puts it back, queued, if it is to
//! be tried again at once. Removing a message loses no notices: their state is kept with their
//! incidents, and the `Outbox` builds a new message when they are due again.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::{LocalTime, as_ms};
use serde::{Deserialize, Serialize};

use crate::checks::uplink;
use crate::cluster::roster::Roster;
use crate::config::{ContactPolicy, MonitorConfig};
use crate::message::{Receipt, SendFailure, SendFailureKind, SendOutcome};
use crate::mutant::{MonitorRule, keeps};
use crate::probing::reports::ReportTable;
use crate::record::{AttemptId, BacklogPlan, ContactState, OpenMessage, Record, SendAttempt};
use crate::sending::delivery::Outbox;
use crate::sending::outcome::OutcomeRecorder;
use crate::time::Now;

/// The maximum duration of a permit to send. A permit expires well before the master considers the
/// attempt lost.
pub const PERMIT_MAX: Duration = Duration::from_secs(2);
/// How often a sender renews its permit while its attempt is in progress.
pub const PERMIT_INTERVAL: Duration = Duration::from_secs(1);
/// The master considers a delivery attempt lost if its sender has not renewed its permit to send
/// for this long. A new master also waits this long for the results of the attempts that its
/// predecessor assigned (N2).
const LOST_AFTER: Duration = Duration::from_secs(5);
/// How long a voter has to accept (claim) a delivery attempt that the master has assigned to it.
const CLAIM_WITHIN: Duration = Duration::from_secs(3);
/// The total time that the voters may spend connecting to a provider. It is divided among all
/// voters except the last one to try, which gets the normal timeout.
const REACH_BUDGET: Duration = Duration::from_secs(24);
/// The longest time that one voter gets to connect to a provider, if another voter could try next.
const REACH_MAX: Duration = Duration::from_secs(12);
/// Once an attempt has run for this long, the next message for the same contact may start alongside
/// it (N10).
const OVERTAKE_AFTER: Duration = Duration::from_secs(5);
/// The maximum number of messages in flight for one contact.
pub const MESSAGES_MAX: usize = 8;
/// How long a voter that has failed to reach a contact remains the last choice for sending to that
/// contact.
const UNABLE_FOR: Duration = Duration::from_hours(1);

/// The index of the master in `Dispatcher::senders`.
const MASTER: usize = 0;

/// A voter's request to the master for permission to write to a provider.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PermitRequest {
    /// Requests permission to begin the attempt. The master grants this only once, so a voter that
    /// restarts does not begin the same attempt again.
    Claim(AttemptId),
    /// Requests permission to continue the attempt.
    Renew(AttemptId),
}

/// A send attempt that this master has assigned, and whose result is still pending.
#[derive(Clone, Debug)]
struct Assignment {
    sender: Name,
    /// When the attempt was committed to the record, or `None` until then.
    committed_at: Option<LocalTime>,
    /// When the sender was last granted a permit, or `None` until it claims the attempt.
    last_permit: Option<LocalTime>,
}

impl Assignment {
    fn is_claimed(&self) -> bool {
        self.last_permit.is_some()
    }
}

/// Assigns and tracks the send attempts during one term of a master.
#[derive(Clone, Debug)]
pub(crate) struct Dispatcher {
    term: u64,
    /// When this node became master.
    took_over: LocalTime,
    /// The voters that can be asked to send. The master is first, followed by the voters that it
    /// reaches directly, and then by the voters that it reaches only through a peer.
    senders: Vec<Name>,
    /// The number of attempts that have been assigned in this term.
    attempt_count: u64,
    /// The pending attempts of this term. Attempts inherited from an earlier master have no entry.
    assignments: BTreeMap<AttemptId, Assignment>,
    /// Whether the master is in a planned stop, and so begins no new attempts.
    pub(crate) is_draining: bool,
}

impl Dispatcher {
    /// Creates the dispatcher of a new master, which takes over the messages in `record`.
    pub(crate) fn new(term: u64, master: Name, record: &mut Record, now: Now) -> Self {
        record.adopt_messages();
        Self {
            term,
            took_over: now.local,
            senders: vec![master],
            attempt_count: 0,
            assignments: BTreeMap::new(),
            is_draining: false,
        }
    }

    pub(crate) fn senders(&self) -> &[Name] {
        &self.senders
    }

    /// Rebuilds the list of senders from the `voters` that are currently reachable.
    pub(crate) fn update_senders(
        &mut self,
        voters: &[Name],
        reports: &ReportTable,
        roster: &Roster,
        now: Now,
    ) {
        // Start the list afresh with only the master, which is its first entry.
        self.senders.truncate(1);
        if !keeps(MonitorRule::AnyVoterSends) {
            return;
        }

        let master = self.senders[MASTER].clone();
        let mut relayed = Vec::new();
        for voter in voters.iter().filter(|it| **it != master) {
            if reports.is_reporting(voter, now.local) {
                self.senders.push(voter.clone());
            } else if roster.is_behind_peer(voter) && keeps(MonitorRule::SenderBehindPeer) {
                relayed.push(voter.clone());
            }
        }
        self.senders.append(&mut relayed);
    }

    /// Ends the attempts that are lost, and begins attempts for the messages that are due.
    pub(crate) fn step(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        let uplink_outage = uplink::last_outage(record, config);
        let uplink_outage = uplink_outage.filter(|it| it.ended.is_none()).map(|it| it.number);

        // `record.contacts` has the same order as `config.contacts`.
        for (index, contact) in config.contacts.values().enumerate() {
            record.contacts[index].unable.retain(|it| now.wall.since(it.at) < UNABLE_FOR);
            self.end_lost(record, index, contact, now);

            let outbox = Outbox {
                record,
                state: &record.contacts[index],
                contact,
                windows,
                uplink_outage,
                now: now.wall,
            };
            let fallback =
                contact.otherwise.as_ref().filter(|name| config.active_contact(name).is_some());
            let overdue =
                if fallback.is_some() { outbox.overdue_for_fallback() } else { Vec::new() };
            record.contacts[index].messages = self.next_messages(&outbox, now);
            record.contacts[index].summarize();

            // Pass the overdue incidents on to the fallback contact (N12).
            let Some(fallback) = fallback else { continue };
            for incident in &mut record.incidents {
                if overdue.contains(&incident.number) && !incident.subject.is_contact(fallback) {
                    incident.add_recipient(fallback, now.wall);
                }
            }
        }

        // Forget the assignments whose attempts have left the record.
        let open: BTreeSet<_> = record.attempts().map(|(.., attempt)| attempt.id).collect();
        self.assignments.retain(|id, _| open.contains(id));
    }

    /// Ends the lost attempts (those whose result can no longer be expected) of the contact at
    /// `index`.
    ///
    /// If this master assigned the attempt, it counts as a failure of its sender. If the attempt
    /// was inherited from an earlier master, its message is simply queued again.
    fn end_lost(&mut self, record: &mut Record, index: usize, contact: &ContactPolicy, now: Now) {
        // `OutcomeRecorder::receive` expects a message to be removed from the record beforehand, so
        // remove the lost messages. The `match` below decides which of them are put back.
        let messages = &mut record.contacts[index].messages;
        let lost: Vec<_> = messages.extract_if(.., |it| self.is_lost(it, now.local)).collect();
        let mut recorder =
            OutcomeRecorder { record, index, contact, senders: &self.senders, now: now.wall };

        for mut message in lost {
            let assignment = message.attempt.take().and_then(|it| self.assignments.remove(&it.id));

            // Decide whether the message may have gone out. That is impossible if the attempt was
            // only a connection test, or if the assigned sender never accepted (claimed) it.
            // `assignment` is `None` if an earlier master assigned the attempt. In that case,
            // assume that the sender claimed it.
            let may_have_been_sent = message.plan != BacklogPlan::Connect
                && assignment.as_ref().is_none_or(Assignment::is_claimed);
            if may_have_been_sent {
                // `abandon` only marks the notices as unconfirmed, and the message as a repetition.
                message = recorder.abandon(message);
            }

            match assignment {
                // The recorder queues the message again if another voter is to try it at once.
                Some(Assignment { sender, .. }) => {
                    recorder.receive(&message, &sender, &lost_contact_with(&sender));
                }
                // The message has no notices left, so drop it. This only happens in a mutation
                // test.
                None if message.notices.is_empty() => {}
                // The attempt was inherited. Queue the message again without counting a failure.
                None => recorder.record.contacts[index].messages.push(message),
            }
        }
    }

    /// Returns whether `message` has an attempt whose result can no longer be expected.
    fn is_lost(&self, message: &OpenMessage, now: LocalTime) -> bool {
        let Some(attempt) = &message.attempt else { return false };
        let Some(assignment) = self.assignments.get(&attempt.id) else {
            // The attempt was inherited from an earlier master, and its result may still arrive.
            return now.since(self.took_over) >= LOST_AFTER;
        };

        // An attempt that the master sends itself is never lost, because the master always learns
        // its result.
        if assignment.sender == self.senders[MASTER] || !keeps(MonitorRule::LostSender) {
            return false;
        }

        match assignment.last_permit {
            Some(last) => now.since(last) >= LOST_AFTER,
            None => assignment.committed_at.is_some_and(|it| now.since(it) >= CLAIM_WITHIN),
        }
    }

    /// Returns the updated list of a contact's messages in flight. Drops silenced messages, adds a
    /// new message if one is due, and assigns a sender to each message that has none.
    fn next_messages(&mut self, outbox: &Outbox<'_>, now: Now) -> Vec<OpenMessage> {
        let mut messages = outbox.state.messages.clone();
        if outbox.is_suspended() || self.is_draining {
            return messages;
        }

        // Drop the queued messages that have been silenced. Keep a message that may already have
        // arrived once (`is_repetition`), because it must be resent with the same notices (N2).
        messages.retain(|it| it.attempt.is_some() || it.is_repetition || !outbox.is_withheld(it));
        let is_busy = messages.iter().any(|it| self.delays_next_message(it, now.local));
        if !is_busy && messages.len() < MESSAGES_MAX {
            messages.extend(outbox.next_message());
        }

        for message in messages.iter_mut().filter(|it| it.attempt.is_none()) {
            outbox.add_recoveries(message);
            message.attempt = Some(self.assign(outbox.state, message));
        }
        messages
    }

    /// Returns whether `message`, which is in flight, delays the next message for the same contact
    /// (N10).
    fn delays_next_message(&self, message: &OpenMessage, now: LocalTime) -> bool {
        if !keeps(MonitorRule::Overtake) {
            return true;
        }
        let Some(attempt) = &message.attempt else {
            // `message` has failed, and is about to be passed on to another voter. The next message
            // keeps waiting if this was the first failure. After a second failure, it may go ahead.
            return message.failed_on.len() <= 1;
        };

        // The next message waits until `OVERTAKE_AFTER` after this attempt was committed. It also
        // waits if `committed_at` is `None`, which means that the attempt is not committed yet or
        // was assigned by an earlier master.
        let committed_at = self.assignments.get(&attempt.id).and_then(|it| it.committed_at);
        committed_at.is_none_or(|at| now.since(at) < OVERTAKE_AFTER)
    }

    /// Creates the next attempt for `message`.
    ///
    /// The sender is the voter that has tried this message least often. Ties go to a voter that has
    /// not failed to reach the contact, or else to the voter whose last failure is the oldest.
    fn assign(&mut self, state: &ContactState, message: &OpenMessage) -> SendAttempt {
        let sender = self
            .senders
            .iter()
            .min_by_key(|node| (count_tries(message, node), failure_rank(state, node)))
            .expect("the master is a sender")
            .clone();
        let has_next_sender =
            self.senders.iter().any(|it| *it != sender && !message.failed_on.contains(it));

        self.attempt_count += 1;
        let id = (self.term, self.attempt_count);
        self.assignments.insert(
            id,
            Assignment { sender: sender.clone(), committed_at: None, last_permit: None },
        );

        let mut attempt = SendAttempt { id, sender, ..SendAttempt::default() };
        if !has_next_sender {
            return attempt;
        }

        // Another voter could try next, so limit the time that this sender may take.
        let limit_ms = as_ms(reach_within(self.senders.len()));
        if keeps(MonitorRule::ReachLimit) {
            attempt.reach_within_ms = Some(limit_ms);
        }

        let is_unanswered =
            message.failure.as_ref().is_some_and(|it| it.kind == SendFailureKind::Unanswered);
        if is_unanswered && keeps(MonitorRule::AnswerLimit) {
            attempt.answer_within_ms = Some(limit_ms);
        }
        attempt
    }

    /// Records that `attempt` has been committed. Returns true if the master itself is the sender,
    /// and so has to begin the attempt now. Further calls for the same attempt return false.
    pub(crate) fn release(&mut self, attempt: AttemptId, now: LocalTime) -> bool {
        let Some(assignment) = self.assignments.get_mut(&attempt) else { return false };
        if assignment.committed_at.is_some() {
            return false;
        }

        assignment.committed_at = Some(now);
        assignment.sender == self.senders[MASTER]
    }

    /// Decides whether to grant `node` a permit to send its message to the provider (N9). The
    /// permit lasts at most [`PERMIT_MAX`], and never beyond the master's lease.
    ///
    /// A message may only be sent once its delivery attempt is committed. That needs no check here:
    /// `node` learns of the attempt from the committed record, so it cannot ask earlier.
    pub(crate) fn permit(&mut self, node: &Name, request: PermitRequest, now: LocalTime) -> bool {
        let (PermitRequest::Claim(id) | PermitRequest::Renew(id)) = request;
        let Some(assignment) = self.assignments.get_mut(&id) else { return false };
        // Only the assigned sender gets a permit. The master needs none, because it holds the
        // lease.
        if assignment.sender != *node || assignment.sender == self.senders[MASTER] {
            return false;
        }

        // An attempt must be claimed exactly once, before any renewal.
        let is_in_order = match request {
            PermitRequest::Claim(_) => !assignment.is_claimed(),
            PermitRequest::Renew(_) => assignment.is_claimed(),
        };
        let is_granted = is_in_order || !keeps(MonitorRule::ClaimOnce);
        if is_granted {
            assignment.last_permit = Some(now);
        }
        is_granted
    }

    /// Records the result of an attempt. Does nothing if the result was already recorded, or if the
    /// attempt was abandoned.
    pub(crate) fn receive(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        Receipt { attempt, outcome }: &Receipt,
        now: Now,
    ) {
        let Some((index, message_index)) = find_attempt(record, *attempt) else { return };
        let Some(contact) = config.contacts.get(&record.contacts[index].name) else { return };

        // Remove the message from the record. `OutcomeRecorder` puts it back if it is to be retried
        // at once.
        let message = record.contacts[index].messages.remove(message_index);
        let sender = message.attempt.as_ref().map(|it| it.sender.clone()).unwrap_or_default();
        let assignment = self.assignments.remove(attempt);
        let is_from_other_voter = assignment.is_some_and(|it| it.sender != self.senders[MASTER]);

        // Another voter sends under a permit from the master, and reports "lease ended" if it
        // cannot renew that permit. This master still holds its lease, so the renewal must have
        // failed because the voter lost its connection to the master. Record that as the cause.
        let is_cut_off = is_from_other_voter && outcome.has_lease_ended();
        let outcome = if is_cut_off { &lost_contact_with(&sender) } else { outcome };

        OutcomeRecorder { record, index, contact, senders: &self.senders, now: now.wall }
            .receive(&message, &sender, outcome);
        record.contacts[index].summarize();
    }
}

/// Returns how long one voter may take to connect to a provider while another voter could try next.
/// `senders` is the number of voters that can send.
pub fn reach_within(senders: usize) -> Duration {
    let others = u32::try_from(senders.saturating_sub(1)).unwrap_or(u32::MAX);
    (REACH_BUDGET / others.max(1)).min(REACH_MAX)
}

/// Clears the send failures that voters had before the uplink recovered. The uplink caused those
/// failures, so they should not count against the voters.
pub(crate) fn clear_sender_failures(record: &mut Record, config: &MonitorConfig) {
    let Some(recovered) = uplink::recovered_at(record, config) else { return };
    for contact in &mut record.contacts {
        // Also clear the failures from shortly after the uplink's recovery, because an attempt that
        // began before the recovery may time out after it.
        contact.unable.retain(|sender| sender.at > recovered.after(REACH_MAX));
    }
}

/// Returns how often `node` has tried and failed to send `message`.
fn count_tries(message: &OpenMessage, node: &Name) -> usize {
    message.failed_on.iter().filter(|it| *it == node).count()
}

/// Returns the position of `node` in the list of voters that have failed to reach a contact. The
/// list starts with the oldest failure.
///
/// Returns `None` if `node` has not failed. `None` sorts first, so such a node is preferred as the
/// sender.
fn failure_rank(state: &ContactState, node: &Name) -> Option<usize> {
    if !keeps(MonitorRule::UnableLast) {
        return None;
    }
    state.unable.iter().position(|it| it.node == *node)
}

/// Finds the attempt `id`. Returns the index of its contact, and the index of its message within
/// that contact's messages.
fn find_attempt(record: &Record, id: AttemptId) -> Option<(usize, usize)> {
    for (index, state) in record.contacts.iter().enumerate() {
        for (message_index, message) in state.messages.iter().enumerate() {
            if message.attempt.as_ref().is_some_and(|attempt| attempt.id == id) {
                return Some((index, message_index));
            }
        }
    }
    None
}

/// Returns the outcome of an attempt whose `sender` has lost its connection to the master.
fn lost_contact_with(sender: &Name) -> SendOutcome {
    let reason = format!("the sender, {sender}, lost its connection to the master");
    SendOutcome::of_all(Err(SendFailure::temporary(reason)))
}
