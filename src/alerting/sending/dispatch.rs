//! Assigns messages to voters, and follows their attempts (N8, N9).
//!
//! An attempt names its sender in the committed record. A sender other than the master finds it
//! there, claims it from the master, and keeps asking for a permit to write. A permit is a span of
//! time that the sender counts from its own request, so no clocks are compared.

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
use crate::sending::outcome::Recording;
use crate::time::Now;

/// The longest permit. It ends well before its attempt counts as lost.
pub const PERMIT_MAX: Duration = Duration::from_secs(2);
/// How often a sender asks for a permit while its attempt lasts.
pub const PERMIT_INTERVAL: Duration = Duration::from_secs(1);
/// An attempt whose sender has not asked for this long is lost. A new master waits as long for the
/// receipts of its predecessor's attempts (N2).
const LOST_AFTER: Duration = Duration::from_secs(5);
/// How long a voter has to claim an attempt. One of an earlier release never does.
const CLAIM_WITHIN: Duration = Duration::from_secs(3);
/// How long all voters but the last may take together to find that they cannot reach a server.
const REACH_BUDGET: Duration = Duration::from_secs(24);
const REACH_MAX: Duration = Duration::from_secs(12);
/// An attempt that has taken this long no longer keeps the next message waiting (N10).
const OVERTAKE_AFTER: Duration = Duration::from_secs(5);
/// A contact gets no further message while it has this many.
pub const MESSAGES_MAX: usize = 8;
/// For how long a voter that has failed is asked last.
const UNABLE_FOR: Duration = Duration::from_secs(3600);

/// What a voter asks of the master before it writes to a provider.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PermitRequest {
    /// To begin this attempt. It is granted once, so a voter that restarts does not begin it again.
    Claim(AttemptId),
    /// To go on with it.
    Renew(AttemptId),
}

/// An attempt of this term whose outcome is not known.
#[derive(Clone, Debug)]
struct Assignment {
    sender: Name,
    /// When it was committed.
    released: Option<LocalTime>,
    /// When its sender last got a permit.
    permitted: Option<LocalTime>,
}

/// The attempts of one mastership.
#[derive(Clone, Debug)]
pub(crate) struct Dispatcher {
    term: u64,
    took_over: LocalTime,
    /// The master, the voters that it reaches directly, and then those behind a peer.
    senders: Vec<Name>,
    count: u64,
    assignments: BTreeMap<AttemptId, Assignment>,
    pub(crate) is_draining: bool,
}

impl Dispatcher {
    /// Takes over the messages in `record`.
    pub(crate) fn new(term: u64, master: Name, record: &mut Record, now: Now) -> Self {
        record.adopt_messages();
        Self {
            term,
            took_over: now.local,
            senders: vec![master],
            count: 0,
            assignments: BTreeMap::new(),
            is_draining: false,
        }
    }

    pub(crate) fn senders(&self) -> &[Name] {
        &self.senders
    }

    pub(crate) fn follow_voters(
        &mut self,
        voters: &[Name],
        reports: &ReportTable,
        roster: &Roster,
        now: Now,
    ) {
        self.senders.truncate(1);
        if !keeps(MonitorRule::AnyVoterSends) {
            return;
        }
        let master = self.senders[0].clone();
        let mut relayed = Vec::new();
        for voter in voters.iter().filter(|it| **it != master) {
            if reports.is_heard(voter, now.local) {
                self.senders.push(voter.clone());
            } else if roster.is_behind_peer(voter) && keeps(MonitorRule::SenderBehindPeer) {
                relayed.push(voter.clone());
            }
        }
        self.senders.append(&mut relayed);
    }

    /// Ends the attempts that are lost, and begins those that are due.
    pub(crate) fn step(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        windows: &BTreeSet<Name>,
        now: Now,
    ) {
        let uplink_outage = uplink::last_outage(record, config);
        let uplink_outage = uplink_outage.filter(|it| it.ended.is_none()).map(|it| it.number);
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
            let overdue = if fallback.is_some() { outbox.overdue() } else { Vec::new() };
            record.contacts[index].messages = self.next_messages(&outbox, now);
            record.contacts[index].summarize();
            let Some(fallback) = fallback else { continue };
            for incident in &mut record.incidents {
                if overdue.contains(&incident.number) && !incident.subject.is_contact(fallback) {
                    incident.add_recipient(fallback, now.wall);
                }
            }
        }
        let open: BTreeSet<_> = record.attempts().map(|(.., attempt)| attempt.id).collect();
        self.assignments.retain(|id, _| open.contains(id));
    }

    fn end_lost(&mut self, record: &mut Record, index: usize, contact: &ContactPolicy, now: Now) {
        let messages = &mut record.contacts[index].messages;
        let lost: Vec<_> = messages.extract_if(.., |it| self.is_lost(it, now.local)).collect();
        let mut recording =
            Recording { record, index, contact, senders: &self.senders, now: now.wall };
        for mut message in lost {
            let assignment = message.attempt.take().and_then(|it| self.assignments.remove(&it.id));
            let may_have_been_sent = message.plan != BacklogPlan::Connect
                && assignment.as_ref().is_none_or(|it| it.permitted.is_some());
            if may_have_been_sent {
                message = recording.abandon(message);
            }
            match assignment {
                Some(Assignment { sender, .. }) => {
                    recording.receive(&message, &sender, &lost_contact_with(&sender));
                }
                None if message.notices.is_empty() => {}
                None => recording.record.contacts[index].messages.push(message),
            }
        }
    }

    /// Whether `message` has an attempt whose outcome can no longer be expected.
    fn is_lost(&self, message: &OpenMessage, now: LocalTime) -> bool {
        let Some(attempt) = &message.attempt else { return false };
        let Some(assignment) = self.assignments.get(&attempt.id) else {
            // An earlier master has assigned the attempt.
            return now.since(self.took_over) >= LOST_AFTER;
        };
        if assignment.sender == self.senders[0] || !keeps(MonitorRule::LostSender) {
            return false;
        }
        match assignment.permitted {
            Some(last) => now.since(last) >= LOST_AFTER,
            None => assignment.released.is_some_and(|it| now.since(it) >= CLAIM_WITHIN),
        }
    }

    /// The messages of a contact after this step.
    fn next_messages(&mut self, outbox: &Outbox<'_>, now: Now) -> Vec<OpenMessage> {
        let mut messages = outbox.state.messages.clone();
        if outbox.is_closed() || self.is_draining {
            return messages;
        }
        messages.retain(|it| it.attempt.is_some() || it.is_repetition || !outbox.is_withheld(it));
        let is_busy = messages.iter().any(|it| self.delays_next_message(it, now.local));
        if !is_busy && messages.len() < MESSAGES_MAX {
            messages.extend(outbox.next_message());
        }
        for message in messages.iter_mut().filter(|it| it.attempt.is_none()) {
            outbox.add_ends(message);
            message.attempt = Some(self.assign(outbox.state, message));
        }
        messages
    }

    /// Whether the next message for a contact has to wait for this open `message` (N10).
    fn delays_next_message(&self, message: &OpenMessage, now: LocalTime) -> bool {
        if !keeps(MonitorRule::Overtake) {
            return true;
        }
        let Some(attempt) = &message.attempt else {
            // A message that passes to another voter goes first, unless it has taken long already.
            return message.failed_on.len() <= 1;
        };
        let released = self.assignments.get(&attempt.id).and_then(|it| it.released);
        released.is_none_or(|at| now.since(at) < OVERTAKE_AFTER)
    }

    /// Chooses the voter that has tried this message least often, and among those the one whose
    /// last failure is the oldest.
    fn assign(&mut self, state: &ContactState, message: &OpenMessage) -> SendAttempt {
        let sender = self
            .senders
            .iter()
            .min_by_key(|node| (count_tries(message, node), failure_rank(state, node)))
            .expect("the master is a sender")
            .clone();
        let has_next =
            self.senders.iter().any(|it| *it != sender && !message.failed_on.contains(it));
        self.count += 1;
        let id = (self.term, self.count);
        self.assignments
            .insert(id, Assignment { sender: sender.clone(), released: None, permitted: None });
        let mut attempt = SendAttempt { id, sender, ..SendAttempt::default() };
        if !has_next {
            return attempt;
        }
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

    /// Notes that `attempt` is committed. Returns whether the master has to begin it now.
    pub(crate) fn release(&mut self, attempt: AttemptId, now: LocalTime) -> bool {
        let Some(assignment) = self.assignments.get_mut(&attempt) else { return false };
        if assignment.released.is_some() {
            return false;
        }
        assignment.released = Some(now);
        assignment.sender == self.senders[0]
    }

    /// Whether `node` may write, for at most [`PERMIT_MAX`] and within the lease (N9). It can know
    /// of an attempt only from the committed record.
    pub(crate) fn permit(&mut self, node: &Name, request: PermitRequest, now: LocalTime) -> bool {
        let (PermitRequest::Claim(id) | PermitRequest::Renew(id)) = request;
        let Some(assignment) = self.assignments.get_mut(&id) else { return false };
        if assignment.sender != *node || assignment.sender == self.senders[0] {
            return false;
        }
        let is_in_order = match request {
            PermitRequest::Claim(_) => assignment.permitted.is_none(),
            PermitRequest::Renew(_) => assignment.permitted.is_some(),
        };
        let is_granted = is_in_order || !keeps(MonitorRule::ClaimOnce);
        if is_granted {
            assignment.permitted = Some(now);
        }
        is_granted
    }

    /// Records the outcome of an attempt, unless that was recorded or abandoned before.
    pub(crate) fn receive(
        &mut self,
        record: &mut Record,
        config: &MonitorConfig,
        Receipt { attempt, outcome }: &Receipt,
        now: Now,
    ) {
        let Some((index, place)) = find_attempt(record, *attempt) else { return };
        let Some(contact) = config.contacts.get(&record.contacts[index].name) else { return };
        let message = record.contacts[index].messages.remove(place);
        let sender = message.attempt.as_ref().map(|it| it.sender.clone()).unwrap_or_default();
        let assignment = self.assignments.remove(attempt);
        let is_from_other_voter = assignment.is_some_and(|it| it.sender != self.senders[0]);
        // The lease of this term holds, so that voter has got no answer from the master.
        let is_cut_off = is_from_other_voter && outcome.has_lease_ended();
        let outcome = if is_cut_off { &lost_contact_with(&sender) } else { outcome };
        Recording { record, index, contact, senders: &self.senders, now: now.wall }
            .receive(&message, &sender, outcome);
        record.contacts[index].summarize();
    }
}

/// How long one of `senders` voters may take to reach a server, while another could try.
pub fn reach_within(senders: usize) -> Duration {
    let others = u32::try_from(senders.saturating_sub(1)).unwrap_or(u32::MAX);
    (REACH_BUDGET / others.max(1)).min(REACH_MAX)
}

/// Forgets that voters could not send before the uplink returned: those failures were not theirs.
pub(crate) fn clear_sender_failures(record: &mut Record, config: &MonitorConfig) {
    let Some(recovered) = uplink::recovered_at(record, config) else { return };
    for contact in &mut record.contacts {
        // An attempt that began before the recovery may time out after it.
        contact.unable.retain(|sender| sender.at > recovered.after(REACH_MAX));
    }
}

fn count_tries(message: &OpenMessage, node: &Name) -> usize {
    message.failed_on.iter().filter(|it| *it == node).count()
}

/// The place of `node` among the voters that have failed to reach a contact, the earliest first.
/// None, which sorts before every place, if `node` has not failed.
fn failure_rank(state: &ContactState, node: &Name) -> Option<usize> {
    if !keeps(MonitorRule::UnableLast) {
        return None;
    }
    state.unable.iter().position(|it| it.node == *node)
}

/// The index of the contact that has the attempt `id`, and the index of its message there.
fn find_attempt(record: &Record, id: AttemptId) -> Option<(usize, usize)> {
    for (index, state) in record.contacts.iter().enumerate() {
        for (place, message) in state.messages.iter().enumerate() {
            if message.attempt.as_ref().is_some_and(|attempt| attempt.id == id) {
                return Some((index, place));
            }
        }
    }
    None
}

fn lost_contact_with(sender: &Name) -> SendOutcome {
    let reason = format!("the sender, {sender}, lost its connection to the master");
    SendOutcome::of_all(Err(SendFailure::temporary(reason)))
}
