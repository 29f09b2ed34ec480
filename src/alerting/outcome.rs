//! What follows from the outcome of an attempt: a notice is delivered, passes to another voter,
//! waits, or is given up (N3, N8, N11, N13).
//!
//! A round is the attempts with one message, by one voter after another. Only a round in which all
//! have failed counts against the notice and the contact.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::text::{Name, REASON_BYTES_MAX, one_line};
use quorate_protocol::time::{WallTime, as_ms};

use crate::config::ContactPolicy;
use crate::incidents;
use crate::message::{NoticeOutcome, RefusedAddress, SendFailure, SendFailureKind, SendOutcome};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{
    AddressFailure, BacklogPlan, FailureStreak, NoticeKind, OpenMessage, Recipient, Record, Retry,
    Subject, UnableSender,
};

const MINUTE: Duration = Duration::from_secs(60);
/// How long a notice is tried (N3).
pub(super) const RETRY_FOR: Duration = Duration::from_secs(24 * 3600);
/// The same if the provider rejects it: time to correct a password. It is also the longest pause
/// between such attempts, which are few, since providers block clients that repeat them
/// (<https://pushover.net/api#friendly>).
const RETRY_REJECTED_FOR: Duration = Duration::from_secs(15 * 60);
/// The pause after the first failure. It doubles with each further one up to [`PAUSE_SHORT`], and
/// later grows with the time since the first (N3).
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_SHORT: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// For how many failed rounds all notices are tried together (N10).
pub(super) const TOGETHER_FOR: u32 = 3;
/// How many copies of an unanswered notice are sent without a pause; or one by each voter (N11).
pub(super) const QUICK_COPIES: u32 = 3;
/// The pauses before the further copies. After the last one the notice is given up.
const COPY_PAUSES_MINUTES: [u32; 4] = [1, 2, 5, 15];
/// How often a notice that was given up, or waits for its next copy, is sent early because its
/// contact works again (N13).
const REVIVALS_MAX: u32 = 3;
/// A contact that has failed for this long is an incident (N3).
const FAILING_AFTER: Duration = MINUTE;

/// The contact and the moment of an outcome.
pub(super) struct Recording<'a> {
    pub(super) record: &'a mut Record,
    /// The place of the contact's state in the record.
    pub(super) index: usize,
    pub(super) contact: &'a ContactPolicy,
    /// The voters that can be asked to send.
    pub(super) senders: &'a [Name],
    pub(super) now: WallTime,
}

impl Recording<'_> {
    /// It is unknown whether `message` has arrived, because its sender is gone (N2).
    pub(super) fn abandon(&mut self, mut message: OpenMessage) -> OpenMessage {
        for (number, kind) in message.notices.clone() {
            if !keeps(MonitorRule::Resend) {
                self.conclude((number, kind), &[]);
                message.notices.clear();
            } else if let Some(recipient) =
                self.recipient(number).filter(|_| message.only.is_none())
            {
                recipient.unconfirmed = recipient.unconfirmed.max(Some(kind));
            }
        }
        OpenMessage { is_repetition: true, ..message }
    }

    /// Records the outcome of `message`, which was taken out of the record. Notices that were not
    /// tried are simply due again.
    pub(super) fn receive(&mut self, message: &OpenMessage, sender: &Name, outcome: &SendOutcome) {
        if let Some(address) = &message.only {
            return self.receive_for_address(message, address, outcome);
        }
        if message.plan == BacklogPlan::Connect && *outcome == SendOutcome::CONNECTED {
            return self.note_connection(sender);
        }
        let all = message.notices.iter().enumerate().map(|(index, it)| (*it, outcome.of(index)));
        let delivered = all.clone().filter(|(_, outcome)| **outcome == NoticeOutcome::Delivered);
        let delivered: Vec<_> = delivered.map(|(notice, _)| notice).collect();
        delivered.iter().for_each(|notice| self.conclude(*notice, &outcome.refused));
        if !delivered.is_empty() {
            self.note_delivery(sender, &outcome.refused);
        }
        for kind in
            [SendFailureKind::Temporary, SendFailureKind::Rejected, SendFailureKind::Unanswered]
        {
            let failed = all.clone().filter_map(|(notice, it)| Some((notice, it.failure()?)));
            let (notices, failures): (Vec<_>, Vec<_>) =
                failed.filter(|it| it.1.kind == kind).unzip();
            // A request for a pause ends the attempt, so it is the last.
            if let Some(failure) = failures.last() {
                let failed = OpenMessage { notices, attempt: None, ..message.clone() };
                let untried = untried_behind(kind, message, outcome);
                self.fail(failed, untried, sender, failure);
            }
        }
        let has_lease_ended =
            outcome.of(0).failure().is_some_and(|it| it.kind == SendFailureKind::LeaseEnded);
        if has_lease_ended && message.is_repetition {
            // The next master sends the same message, which has the same id.
            let same = OpenMessage { attempt: None, ..message.clone() };
            self.record.contacts[self.index].messages.push(same);
        }
    }

    fn recipient(&mut self, number: u64) -> Option<&mut Recipient> {
        let incident = self.record.index_of(number)?;
        let name = &self.record.contacts[self.index].name;
        self.record.incidents[incident].recipients.iter_mut().find(|it| it.contact == *name)
    }

    fn conclude(&mut self, (number, kind): (u64, NoticeKind), refused: &[RefusedAddress]) {
        let now = self.now;
        let Some(recipient) = self.recipient(number) else { return };
        mark_sent(recipient, kind, now);
        recipient.unconfirmed.take_if(|last| *last <= kind);
        (recipient.retry, recipient.is_given_up) = (None, false);
        recipient.missed_by = refused.iter().map(|it| it.address.clone()).collect();
    }

    fn note_delivery(&mut self, sender: &Name, refused: &[RefusedAddress]) {
        let state = &mut self.record.contacts[self.index];
        if self.contact.combine.is_some() {
            state.delivered = vec![self.now];
        }
        state.unable.retain(|it| it.node != *sender);
        state.addresses.retain(|known| refused.iter().any(|it| it.address == known.address));
        refused.iter().for_each(|it| self.note_refusal(&it.address, &it.failure));
        note_success(self.record, self.index, self.now);
    }

    /// The server is reachable again. The targets may be so too, so the notices are collected once
    /// more, while the nodes probe (N17).
    fn note_connection(&mut self, sender: &Name) {
        let state = &mut self.record.contacts[self.index];
        state.unable.retain(|it| it.node != *sender);
        state.connected = Some(self.now);
        state.failures.iter_mut().for_each(|it| (it.plan, it.pause_ms) = (BacklogPlan::Whole, 0));
    }

    /// One address gets no round: a deferral concerns its mailbox, not the sender.
    fn receive_for_address(&mut self, message: &OpenMessage, address: &str, outcome: &SendOutcome) {
        match outcome.failure().map(|failure| (failure.kind, failure)) {
            Some((SendFailureKind::LeaseEnded, _)) => {}
            Some((SendFailureKind::Temporary | SendFailureKind::Rejected, failure)) => {
                self.note_refusal(address, failure);
            }
            // The server has the mail. It is not repeated for one address.
            Some((SendFailureKind::Unanswered, _)) | None => {
                self.record.contacts[self.index].addresses.retain(|it| it.address != address);
                for (number, _) in &message.notices {
                    let Some(recipient) = self.recipient(*number) else { continue };
                    recipient.missed_by.retain(|it| it != address);
                }
            }
        }
    }

    fn note_refusal(&mut self, address: &str, failure: &SendFailure) {
        let addresses = &mut self.record.contacts[self.index].addresses;
        let known = addresses.iter().position(|it| it.address == address);
        let before = known.map(|index| addresses.remove(index).failures);
        let mut failures = longer_streak(before.as_ref(), failure, self.now);
        failures.pause_ms = as_ms(backoff(failures.count, self.now.since(failures.since)));
        let is_refused = failure.kind == SendFailureKind::Rejected;
        addresses.push(AddressFailure { address: address.to_owned(), is_refused, failures });
    }

    /// `sender` has failed with all notices of `message`. The next voter gets the `untried` ones too.
    fn fail(
        &mut self,
        mut message: OpenMessage,
        untried: &[(u64, NoticeKind)],
        sender: &Name,
        failure: &SendFailure,
    ) {
        let (now, is_unanswered) = (self.now, failure.kind == SendFailureKind::Unanswered);
        let is_refusal = !is_unanswered && !failure.is_unread && failure.retry_after_ms.is_none();
        if message.plan == BacklogPlan::WholeThenParts && is_refusal {
            // This was no round, so the part that it has replaced is still due.
            let failures = self.record.contacts[self.index].failures.iter_mut();
            return failures.for_each(|it| it.plan = BacklogPlan::Parts);
        }
        let mut copies = 0;
        for (number, kind) in first_notices(&message.notices) {
            let Some(recipient) = self.recipient(number) else { continue };
            let known = recipient.retry.take().filter(|retry| retry.kind == kind);
            let retry = recipient.retry.insert(known.unwrap_or_else(|| Retry::new(kind, now)));
            retry.copies = retry.copies.saturating_add(is_unanswered.into());
            copies = copies.max(retry.copies);
        }
        if is_unanswered {
            message = self.abandon(message);
        }
        message.failed_on.push(sender.clone());
        // The provider's answer is more specific than another voter's failure to reach it.
        let earlier = message.failure.take().filter(|earlier| {
            failure.kind == SendFailureKind::Temporary && (failure.is_unread || !earlier.is_unread)
        });
        let reason = one_line(&failure.reason, REASON_BYTES_MAX);
        let own = SendFailure { reason: reason.clone(), ..failure.clone() };
        let specific = earlier.filter(|_| failure.retry_after_ms.is_none()).unwrap_or(own);
        let quick_copies = self.quick_copies();
        let state = &mut self.record.contacts[self.index];
        state.unable.retain(|it| it.node != *sender);
        state.unable.push(UnableSender { node: sender.clone(), at: now, reason: reason.into() });
        let goes_on = match is_unanswered {
            true => copies < quick_copies || !keeps(MonitorRule::BoundedRepetition),
            false => self.senders.iter().any(|it| !message.failed_on.contains(it)),
        };
        if goes_on && failure.retry_after_ms.is_none() && keeps(MonitorRule::Retry) {
            message.notices.extend(untried);
            state.messages.push(OpenMessage { failure: Some(specific), ..message });
        } else {
            self.end_round(&message, &specific);
        }
    }

    fn quick_copies(&self) -> u32 {
        u32::try_from(self.senders.len()).unwrap_or(u32::MAX).max(QUICK_COPIES)
    }

    /// No voter could deliver `message`: each of its notices waits, or is given up.
    fn end_round(&mut self, message: &OpenMessage, failure: &SendFailure) {
        let (now, quick_copies, firsts) =
            (self.now, self.quick_copies(), first_notices(&message.notices));
        let is_shared = self.contact.combine.is_some() && firsts.len() > 1;
        let (mut given_up, mut concerns_contact) = (0, failure.retry_after_ms.is_some());
        for (number, kind) in firsts {
            let has_ended = self.record.incident(number).is_some_and(|it| it.ended.is_some());
            let Some(recipient) = self.recipient(number) else { continue };
            let Some(retry) = &mut recipient.retry else { continue };
            // A script that fails for every recovery is no failing contact, if outages reach it.
            concerns_contact |= kind == NoticeKind::Down || !retry.is_overtaken;
            (retry.last, retry.rounds) = (now, retry.rounds.saturating_add(1));
            retry.is_rejected = failure.kind == SendFailureKind::Rejected;
            let lasted = now.since(retry.since);
            let (pause, is_over) = match failure.kind {
                _ if !keeps(MonitorRule::Retry) => (None, true),
                SendFailureKind::Unanswered if retry.copies >= quick_copies => {
                    // An early copy replaces no later one, so the last is never sent too soon.
                    let pauses = (retry.copies - quick_copies).saturating_sub(retry.revivals);
                    let minutes = COPY_PAUSES_MINUTES.get(pauses as usize);
                    // The end of an incident does not wait for further copies of its beginning.
                    let minutes = minutes.filter(|_| kind == NoticeKind::Up || !has_ended);
                    (minutes.map(|minutes| MINUTE * *minutes), minutes.is_none())
                }
                SendFailureKind::Rejected if is_shared && lasted < RETRY_REJECTED_FOR => {
                    retry.rounds = retry.rounds.max(TOGETHER_FOR);
                    (Some(backoff(retry.rounds, lasted)), false)
                }
                SendFailureKind::Rejected => {
                    let pause = lasted.saturating_mul(3).clamp(MINUTE, RETRY_REJECTED_FOR);
                    (Some(pause), lasted >= RETRY_REJECTED_FOR)
                }
                SendFailureKind::Temporary
                | SendFailureKind::Unanswered
                | SendFailureKind::LeaseEnded => {
                    (Some(backoff(retry.rounds, lasted)), lasted >= RETRY_FOR)
                }
            };
            // An outage is tried for as long as it lasts (N13).
            let goes_on = !is_over || kind == NoticeKind::Down && keeps(MonitorRule::Revival);
            retry.pause_ms = pause.filter(|_| goes_on).map(as_ms);
            if is_over {
                given_up += u64::from(!recipient.is_given_up || recipient.told != Some(kind));
                give_up(recipient, kind, now);
            }
        }
        let state = &mut self.record.contacts[self.index];
        state.given_up += given_up;
        if concerns_contact {
            self.note_failure(failure, next_plan(message.plan, failure));
        } else {
            state.unable.clear();
        }
    }

    /// Sets the pause before the next retry, and opens an incident about a contact that keeps
    /// failing (N3).
    fn note_failure(&mut self, failure: &SendFailure, plan: BacklogPlan) {
        let (state, now) = (&mut self.record.contacts[self.index], self.now);
        let is_rejected = failure.kind == SendFailureKind::Rejected;
        let mut failures = longer_streak(state.failures.as_ref(), failure, now);
        let asked_ms = failure.retry_after_ms.filter(|_| keeps(MonitorRule::RetryAfter));
        failures.asked_ms = asked_ms.unwrap_or(0).min(as_ms(RETRY_FOR));
        failures.pause_ms = as_ms(backoff(failures.count, Duration::ZERO)).max(failures.asked_ms);
        let is_failing = is_rejected
            || now.since(failures.since) >= FAILING_AFTER
            || failures.asked_ms > as_ms(FAILING_AFTER);
        let (subject, reason) = (Subject::Contact(state.name.clone()), failures.reason.clone());
        state.failures = Some(FailureStreak { plan, ..failures });
        if is_failing && !self.record.open_incidents().any(|it| it.subject == subject) {
            incidents::begin(self.record, subject, reason, now);
        }
    }
}

/// The plan after a round that has carried out the `last` one, and ended with `failure` (N17).
fn next_plan(last: BacklogPlan, failure: &SendFailure) -> BacklogPlan {
    match (failure.is_unread, failure.retry_after_ms) {
        (true, None) => BacklogPlan::Connect,
        (true, Some(_)) => BacklogPlan::Whole,
        // A further attempt would be a further copy (N11).
        (false, _) if failure.kind == SendFailureKind::Unanswered => BacklogPlan::Parts,
        (false, _) if last == BacklogPlan::WholeThenParts => BacklogPlan::Parts,
        (false, _) => BacklogPlan::WholeThenParts,
    }
}

/// The notices that an attempt did not get to, because a temporary failure took long. Its sender may
/// be unable to reach the server, so they must not wait for that sender again (N8).
fn untried_behind<'a>(
    kind: SendFailureKind,
    message: &'a OpenMessage,
    outcome: &SendOutcome,
) -> &'a [(u64, NoticeKind)] {
    let last = outcome.each.last().and_then(NoticeOutcome::failure);
    let is_behind = kind == SendFailureKind::Temporary
        && last.is_some_and(|it| it.kind == kind)
        && outcome.rest == NoticeOutcome::NotTried
        && keeps(MonitorRule::UntriedPassOn);
    message.notices.get(outcome.each.len()..).filter(|_| is_behind).unwrap_or_default()
}

/// The first notice of each incident, for which its others wait.
fn first_notices(notices: &[(u64, NoticeKind)]) -> Vec<(u64, NoticeKind)> {
    notices.chunk_by(|a, b| a.0 == b.0).map(|run| run[0]).collect()
}

fn mark_sent(recipient: &mut Recipient, kind: NoticeKind, now: WallTime) {
    if kind == NoticeKind::Acknowledged {
        recipient.knows_acknowledgement = true;
    } else {
        if recipient.told == Some(NoticeKind::Down) && !recipient.is_given_up {
            recipient.alerted.get_or_insert(recipient.at);
        }
        (recipient.told, recipient.at) = (Some(kind), now);
        recipient.reminders += u32::from(kind == NoticeKind::StillDown);
    }
}

/// A beginning and an end keep their failures, so that they can be sent after all (N13).
fn give_up(recipient: &mut Recipient, kind: NoticeKind, now: WallTime) {
    mark_sent(recipient, kind, now);
    recipient.is_given_up = kind != NoticeKind::Acknowledged;
    if matches!(kind, NoticeKind::StillDown | NoticeKind::Acknowledged) {
        (recipient.retry, recipient.unconfirmed) = (None, None);
    }
}

/// The pause after `count` failures within `lasted`.
fn backoff(count: u32, lasted: Duration) -> Duration {
    let doubled = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(count.saturating_sub(1)));
    doubled.min((lasted / 10).clamp(PAUSE_SHORT, PAUSE_MAX))
}

fn longer_streak(
    before: Option<&FailureStreak>,
    failure: &SendFailure,
    now: WallTime,
) -> FailureStreak {
    let (since, count) = before.map_or((now, 0), |it| (it.since, it.count));
    let reason: Arc<str> = one_line(&failure.reason, REASON_BYTES_MAX).into();
    FailureStreak {
        since,
        last: now,
        count: count.saturating_add(1),
        pause_ms: 0,
        asked_ms: 0,
        reason,
        plan: BacklogPlan::Parts,
    }
}

/// A test message has reached all addresses of `contact`.
pub(super) fn note_test(record: &mut Record, contact: &Name, now: WallTime) {
    if let Some(index) = record.contacts.iter().position(|state| state.name == *contact) {
        record.contacts[index].addresses.clear();
        record.contacts[index].unable.clear();
        note_success(record, index, now);
        retry_now(record, index);
    }
}

/// A message has reached the contact at `index`. That revives what was given up, also if those
/// failures did not count against the contact (N13).
fn note_success(record: &mut Record, index: usize, now: WallTime) {
    let state = &mut record.contacts[index];
    let was_failing = state.failures.take().is_some();
    if was_failing {
        state.unable.clear();
    }
    let name = state.name.clone();
    for incident in &mut record.incidents {
        if incident.subject.is_contact(&name) {
            incident.ended.get_or_insert(now);
        }
        let recipients = incident.recipients.iter_mut().filter(|it| it.contact == name);
        for retry in recipients.filter_map(|it| it.retry.as_mut()) {
            if was_failing && !retry.is_overtaken {
                retry.rounds = 0;
            }
            retry.is_overtaken = true;
            if was_failing || retry.pause_ms.is_none() {
                end_pause(retry);
            }
        }
    }
}

/// Ends the pauses of the contact at `index`, also for what was given up (N13).
pub(super) fn retry_now(record: &mut Record, index: usize) {
    let state = &mut record.contacts[index];
    state.failures.iter_mut().for_each(|it| (it.pause_ms, it.asked_ms) = (0, 0));
    let recipients = record.incidents.iter_mut().flat_map(|it| &mut it.recipients);
    let own = recipients.filter(|it| it.contact == state.name);
    own.filter_map(|it| it.retry.as_mut()).for_each(end_pause);
}

/// Ends the pauses of the contacts whose servers were unreachable, since the uplink is back (M28).
pub(super) fn retry_unreachable(record: &mut Record) {
    for index in 0..record.contacts.len() {
        if record.contacts[index].plan() == BacklogPlan::Connect {
            retry_now(record, index);
        }
    }
}

fn end_pause(retry: &mut Retry) {
    let awaits_copy = |pause_ms| retry.copies >= QUICK_COPIES && pause_ms >= as_ms(MINUTE);
    if !retry.pause_ms.is_none_or(awaits_copy) {
        retry.pause_ms = Some(0);
    } else if retry.revivals < REVIVALS_MAX && keeps(MonitorRule::Revival) {
        (retry.pause_ms, retry.revivals) = (Some(0), retry.revivals + 1);
    }
}
