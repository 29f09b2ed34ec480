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
use crate::message::{NoticeOutcome, RefusedAddress, SendFailure, SendFailureKind, SendOutcome};
use crate::mutant::{MonitorRule, keeps};
use crate::record::{
    AddressFailure, BacklogPlan, FailureStreak, NoticeKind, OpenMessage, Recipient, Record, Retry,
    Subject, UnableSender,
};

const MINUTE: Duration = Duration::from_secs(60);
/// How long a notice is tried (N3).
pub(crate) const RETRY_FOR: Duration = Duration::from_secs(24 * 3600);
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
pub(crate) const TOGETHER_FOR: u32 = 3;
/// How many copies of an unanswered notice are sent without a pause; or one by each voter (N11).
pub(crate) const QUICK_COPIES: u32 = 3;
/// The pauses before the further copies. After the last one the notice is given up.
const COPY_PAUSES_MINUTES: [u32; 4] = [1, 2, 5, 15];
/// How often a notice that was given up, or waits for its next copy, is sent early because its
/// contact works again (N13).
const REVIVALS_MAX: u32 = 3;
/// A contact that has failed for this long is an incident (N3).
const FAILING_AFTER: Duration = MINUTE;

/// The contact and the moment of an outcome.
pub(crate) struct Recording<'a> {
    pub(crate) record: &'a mut Record,
    /// The place of the contact's state in the record.
    pub(crate) index: usize,
    pub(crate) contact: &'a ContactPolicy,
    /// The voters that can be asked to send.
    pub(crate) senders: &'a [Name],
    pub(crate) now: WallTime,
}

impl Recording<'_> {
    /// It is unknown whether `message` has arrived, because its sender is gone (N2).
    pub(crate) fn abandon(&mut self, mut message: OpenMessage) -> OpenMessage {
        for (number, kind) in message.notices.clone() {
            if !keeps(MonitorRule::Resend) {
                self.conclude((number, kind), &[]);
                message.notices.clear();
            } else if message.only.is_none()
                && let Some(recipient) = self.recipient(number)
            {
                recipient.unconfirmed = recipient.unconfirmed.max(Some(kind));
            }
        }
        OpenMessage { is_repetition: true, ..message }
    }

    /// Records the outcome of `message`, which was taken out of the record. Notices that were not
    /// tried are simply due again.
    pub(crate) fn receive(&mut self, message: &OpenMessage, sender: &Name, outcome: &SendOutcome) {
        if let Some(address) = &message.only {
            self.receive_for_address(message, address, outcome);
            return;
        }
        if message.plan == BacklogPlan::Connect && *outcome == SendOutcome::CONNECTED {
            self.note_connection(sender);
            return;
        }
        let mut has_delivered = false;
        for (index, notice) in message.notices.iter().enumerate() {
            if *outcome.of(index) == NoticeOutcome::Delivered {
                self.conclude(*notice, &outcome.refused);
                has_delivered = true;
            }
        }
        if has_delivered {
            self.note_delivery(sender, &outcome.refused);
        }
        for kind in
            [SendFailureKind::Temporary, SendFailureKind::Rejected, SendFailureKind::Unanswered]
        {
            let mut notices = Vec::new();
            let mut last_failure = None;
            for (index, notice) in message.notices.iter().enumerate() {
                if let Some(failure) = outcome.of(index).failure()
                    && failure.kind == kind
                {
                    notices.push(*notice);
                    last_failure = Some(failure);
                }
            }
            // A request for a pause ends the attempt, so only the last failure can have one.
            if let Some(failure) = last_failure {
                let failed = OpenMessage { notices, attempt: None, ..message.clone() };
                let untried = untried_behind(kind, message, outcome);
                self.fail(failed, untried, sender, failure);
            }
        }
        if outcome.has_lease_ended() && message.is_repetition {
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

    /// Records that a notice was delivered, except to the `refused` addresses.
    fn conclude(&mut self, (number, kind): (u64, NoticeKind), refused: &[RefusedAddress]) {
        let now = self.now;
        let Some(recipient) = self.recipient(number) else { return };
        mark_sent(recipient, kind, now);
        recipient.unconfirmed.take_if(|last| *last <= kind);
        recipient.retry = None;
        recipient.is_given_up = false;
        recipient.missed_by = refused.iter().map(|it| it.address.clone()).collect();
    }

    fn note_delivery(&mut self, sender: &Name, refused: &[RefusedAddress]) {
        let state = &mut self.record.contacts[self.index];
        if self.contact.combine.is_some() {
            state.delivered = vec![self.now];
        }
        state.unable.retain(|it| it.node != *sender);
        state.addresses.retain(|known| refused.iter().any(|it| it.address == known.address));
        for refusal in refused {
            self.note_refusal(&refusal.address, &refusal.failure);
        }
        note_success(self.record, self.index, self.now);
    }

    /// The server is reachable again. The targets may be so too, so the notices are collected once
    /// more, while the nodes probe (N17).
    fn note_connection(&mut self, sender: &Name) {
        let state = &mut self.record.contacts[self.index];
        state.unable.retain(|it| it.node != *sender);
        state.connected = Some(self.now);
        if let Some(failures) = &mut state.failures {
            failures.plan = BacklogPlan::Whole;
            failures.pause_ms = 0;
        }
    }

    /// Records the outcome of a mail to one address. No other voter tries it: a deferral concerns
    /// the mailbox, not the sender.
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
        let now = self.now;
        let is_unanswered = failure.kind == SendFailureKind::Unanswered;
        let is_refusal = !is_unanswered && !failure.is_unread && failure.retry_after_ms.is_none();
        if message.plan == BacklogPlan::WholeThenParts && is_refusal {
            // This was no round, so the part that it has replaced is still due.
            if let Some(failures) = &mut self.record.contacts[self.index].failures {
                failures.plan = BacklogPlan::Parts;
            }
            return;
        }
        let mut copies = 0;
        for (number, kind) in first_notices(&message.notices) {
            let Some(recipient) = self.recipient(number) else { continue };
            let known = recipient.retry.take().filter(|retry| retry.kind == kind);
            let retry = recipient.retry.insert(known.unwrap_or_else(|| Retry::new(kind, now)));
            if is_unanswered {
                retry.copies = retry.copies.saturating_add(1);
            }
            copies = copies.max(retry.copies);
        }
        if is_unanswered {
            message = self.abandon(message);
        }
        message.failed_on.push(sender.clone());
        let reason = one_line(&failure.reason, REASON_BYTES_MAX);
        let specific = match message.failure.take() {
            Some(earlier) if is_more_specific(&earlier, failure) => earlier,
            Some(_) | None => SendFailure { reason: reason.clone(), ..failure.clone() },
        };
        let quick_copies = self.quick_copies();
        let state = &mut self.record.contacts[self.index];
        state.unable.retain(|it| it.node != *sender);
        state.unable.push(UnableSender { node: sender.clone(), at: now, reason: reason.into() });
        let goes_on = if is_unanswered {
            copies < quick_copies || !keeps(MonitorRule::BoundedRepetition)
        } else {
            self.senders.iter().any(|it| !message.failed_on.contains(it))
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
        let now = self.now;
        let firsts = first_notices(&message.notices);
        let round = FailedRound {
            failure: failure.kind,
            is_shared: self.contact.combine.is_some() && firsts.len() > 1,
            quick_copies: self.quick_copies(),
            now,
        };
        let mut given_up = 0;
        let mut concerns_contact = failure.retry_after_ms.is_some();
        for (number, kind) in firsts {
            let has_ended = self.record.incident(number).is_some_and(|it| it.ended.is_some());
            let Some(recipient) = self.recipient(number) else { continue };
            let Some(retry) = &mut recipient.retry else { continue };
            // A script that fails for every recovery is no failing contact, if outages reach it.
            concerns_contact |= kind == NoticeKind::Down || !retry.is_overtaken;
            // The end of an incident does not wait for further copies of its beginning.
            let relevance = if has_ended && kind != NoticeKind::Up {
                Relevance::Outdated
            } else {
                Relevance::Current
            };
            match round.count_against(retry, relevance) {
                NextTry::After(pause) => retry.pause_ms = Some(as_ms(pause)),
                NextTry::GiveUp { pause_for_outage } => {
                    let goes_on = kind == NoticeKind::Down && keeps(MonitorRule::Revival);
                    retry.pause_ms = if goes_on { pause_for_outage.map(as_ms) } else { None };
                    let was_given_up = recipient.is_given_up && recipient.told == Some(kind);
                    if !was_given_up {
                        given_up += 1;
                    }
                    give_up(recipient, kind, now);
                }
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
        let state = &mut self.record.contacts[self.index];
        let now = self.now;
        let is_rejected = failure.kind == SendFailureKind::Rejected;
        let mut failures = longer_streak(state.failures.as_ref(), failure, now);
        if let Some(asked_ms) = failure.retry_after_ms
            && keeps(MonitorRule::RetryAfter)
        {
            failures.asked_ms = asked_ms.min(as_ms(RETRY_FOR));
        }
        failures.pause_ms = as_ms(backoff(failures.count, Duration::ZERO)).max(failures.asked_ms);
        let is_failing = is_rejected
            || now.since(failures.since) >= FAILING_AFTER
            || failures.asked_ms > as_ms(FAILING_AFTER);
        let subject = Subject::Contact(state.name.clone());
        let reason = failures.reason.clone();
        state.failures = Some(FailureStreak { plan, ..failures });
        if is_failing && !self.record.has_open_incident(&subject) {
            self.record.begin_incident(subject, reason, now);
        }
    }
}

/// A round in which no voter could deliver a message.
struct FailedRound {
    failure: SendFailureKind,
    /// Whether the message combined several incidents, any of which may have caused a rejection.
    is_shared: bool,
    quick_copies: u32,
    now: WallTime,
}

/// Whether a notice still describes its incident.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relevance {
    Current,
    Outdated,
}

/// What becomes of a notice after a failed round.
enum NextTry {
    After(Duration),
    /// The notice is given up. The beginning of an outage is still tried after this pause, if there
    /// is one, for as long as the outage lasts (N13).
    GiveUp {
        pause_for_outage: Option<Duration>,
    },
}

impl FailedRound {
    /// Adds this round to the failures of one notice, and decides on its next try (N3).
    fn count_against(&self, retry: &mut Retry, relevance: Relevance) -> NextTry {
        retry.last = self.now;
        retry.rounds = retry.rounds.saturating_add(1);
        retry.is_rejected = self.failure == SendFailureKind::Rejected;
        if !keeps(MonitorRule::Retry) {
            return NextTry::GiveUp { pause_for_outage: None };
        }
        if self.failure == SendFailureKind::Unanswered && retry.copies >= self.quick_copies {
            return self.next_copy(retry, relevance);
        }
        let lasted = self.now.since(retry.since);
        if retry.is_rejected && self.is_shared && lasted < RETRY_REJECTED_FOR {
            // The message is split at once, to find the notice that the provider rejects (N10).
            retry.rounds = retry.rounds.max(TOGETHER_FOR);
            return NextTry::After(backoff(retry.rounds, lasted));
        }
        let pause = if retry.is_rejected {
            lasted.saturating_mul(3).clamp(MINUTE, RETRY_REJECTED_FOR)
        } else {
            backoff(retry.rounds, lasted)
        };
        let limit = if retry.is_rejected { RETRY_REJECTED_FOR } else { RETRY_FOR };
        if lasted < limit {
            NextTry::After(pause)
        } else {
            NextTry::GiveUp { pause_for_outage: Some(pause) }
        }
    }

    /// The next copy of an unanswered notice that has had all of its quick copies (N11).
    fn next_copy(&self, retry: &Retry, relevance: Relevance) -> NextTry {
        // An early copy replaces no later one, so the last is never sent too soon.
        let pauses = (retry.copies - self.quick_copies).saturating_sub(retry.revivals);
        match COPY_PAUSES_MINUTES.get(pauses as usize) {
            Some(&minutes) if relevance == Relevance::Current => NextTry::After(MINUTE * minutes),
            Some(_) | None => NextTry::GiveUp { pause_for_outage: None },
        }
    }
}

/// Whether an `earlier` failure describes a round at least as well as a `later` one. The provider's
/// answer is more specific than another voter's failure to reach the provider.
fn is_more_specific(earlier: &SendFailure, later: &SendFailure) -> bool {
    if later.kind != SendFailureKind::Temporary || later.retry_after_ms.is_some() {
        return false;
    }
    later.is_unread || !earlier.is_unread
}

/// The plan after a round that has carried out the `last` one, and ended with `failure` (N17).
fn next_plan(last: BacklogPlan, failure: &SendFailure) -> BacklogPlan {
    if failure.is_unread {
        return match failure.retry_after_ms {
            None => BacklogPlan::Connect,
            Some(_) => BacklogPlan::Whole,
        };
    }
    // Without an answer, a further attempt with all notices would be a further copy (N11).
    if failure.kind == SendFailureKind::Unanswered || last == BacklogPlan::WholeThenParts {
        return BacklogPlan::Parts;
    }
    BacklogPlan::WholeThenParts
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
    if !is_behind {
        return &[];
    }
    message.notices.get(outcome.each.len()..).unwrap_or_default()
}

/// The first notice of each incident, for which its others wait.
fn first_notices(notices: &[(u64, NoticeKind)]) -> Vec<(u64, NoticeKind)> {
    notices.chunk_by(|a, b| a.0 == b.0).map(|run| run[0]).collect()
}

fn mark_sent(recipient: &mut Recipient, kind: NoticeKind, now: WallTime) {
    if kind == NoticeKind::Acknowledged {
        recipient.knows_acknowledgement = true;
        return;
    }
    if recipient.told == Some(NoticeKind::Down) && !recipient.is_given_up {
        recipient.alerted.get_or_insert(recipient.at);
    }
    recipient.told = Some(kind);
    recipient.at = now;
    if kind == NoticeKind::StillDown {
        recipient.reminders += 1;
    }
}

/// A beginning and an end keep their failures, so that they can be sent after all (N13).
fn give_up(recipient: &mut Recipient, kind: NoticeKind, now: WallTime) {
    mark_sent(recipient, kind, now);
    recipient.is_given_up = kind != NoticeKind::Acknowledged;
    if matches!(kind, NoticeKind::StillDown | NoticeKind::Acknowledged) {
        recipient.retry = None;
        recipient.unconfirmed = None;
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
    let since = before.map_or(now, |it| it.since);
    let count = before.map_or(0, |it| it.count);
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
pub(crate) fn note_test(record: &mut Record, contact: &Name, now: WallTime) {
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
pub(crate) fn retry_now(record: &mut Record, index: usize) {
    let state = &mut record.contacts[index];
    if let Some(failures) = &mut state.failures {
        failures.pause_ms = 0;
        failures.asked_ms = 0;
    }
    let recipients = record.incidents.iter_mut().flat_map(|it| &mut it.recipients);
    let own = recipients.filter(|it| it.contact == state.name);
    own.filter_map(|it| it.retry.as_mut()).for_each(end_pause);
}

/// Ends the pauses of the contacts whose servers were unreachable, since the uplink is back (M28).
pub(crate) fn retry_unreachable(record: &mut Record) {
    for index in 0..record.contacts.len() {
        if record.contacts[index].plan() == BacklogPlan::Connect {
            retry_now(record, index);
        }
    }
}

/// Makes a notice due now. If it was given up, or waits for its next copy, that uses up one of its
/// few revivals (N11, N13).
fn end_pause(retry: &mut Retry) {
    let is_revival = match retry.pause_ms {
        Some(pause_ms) => retry.copies >= QUICK_COPIES && pause_ms >= as_ms(MINUTE),
        None => true,
    };
    if !is_revival {
        retry.pause_ms = Some(0);
    } else if retry.revivals < REVIVALS_MAX && keeps(MonitorRule::Revival) {
        retry.pause_ms = Some(0);
        retry.revivals += 1;
    }
}
