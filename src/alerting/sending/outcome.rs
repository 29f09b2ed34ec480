//! Records the outcome of an attempt to send a message, and decides what happens to its notices
//! (N3, N8, N11, N13).
//!
//! The parent module has a diagram of the states of a notice, and explains the terms *given up*,
//! *revived*, *overtaken* and *unconfirmed*. This module makes the transitions:
//!
//! | event | function | the notice is then |
//! |---|---|---|
//! | the provider confirms the delivery | `mark_delivered` | delivered |
//! | the sender is lost, or gets no response | `abandon` | unconfirmed |
//! | an attempt fails | `fail_attempt` | tried again at once, or its round ends |
//! | a round ends without a delivery | `end_round` | waiting, or given up |
//! | another message reaches the contact | `note_success` | overtaken, and perhaps revived |
//! | the contact is edited or tested, or the uplink returns | `retry_now` | due, or revived |
//!
//! A *round* is a series of attempts with one message, by one voter after another. Only a round in
//! which all attempts have failed counts against the notices and the contact. A *copy* is one
//! sending of a notice to which the provider did not respond. The first few copies are the *quick
//! copies*, which are sent without a pause.
//!
//! Two fields hold a `BacklogPlan`, which says how the waiting notices are sent (N17).
//! `message.plan` is the plan that this message used, and is only read here. `failures.plan` is the
//! contact's plan for its next message, and changes as follows:
//!
//! | event | function | `failures.plan` is then |
//! |---|---|---|
//! | a failed round counts against the contact | `note_failure` | the result of `next_plan` |
//! | a connection test succeeds | `note_connection` | `Whole` |
//! | a `WholeThenParts` message is refused | `fail_attempt` | `Parts` |
//! | a message is delivered | `note_success` | removed with `failures`, which means `Parts` |
//!
//! Three fields are called `pause_ms`. They delay different things:
//!
//! | field of | delays | set after a failure in |
//! |---|---|---|
//! | `Retry` | one notice | `end_round` |
//! | the contact's `FailureStreak` | the contact's next message | `note_failure` |
//! | the `FailureStreak` of an address | the resend to that mail address | `note_refusal` |
//!
//! Begin reading at `OutcomeRecorder::receive`. The child module `pauses` decides how long a notice
//! waits after a failed round, and `revival` ends such a wait early.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod pauses;
mod revival;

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

use pauses::{FailedRound, NextTry, Relevance, backoff};
use revival::note_success;
pub(crate) use revival::{note_test, retry_now, retry_unreachable};

const MINUTE: Duration = Duration::from_mins(1);

/// How long a failing notice is retried before it is given up (N3).
pub(crate) const RETRY_FOR: Duration = Duration::from_hours(24);

/// The number of failed rounds after which a message is split into smaller messages (N10).
pub(crate) const TOGETHER_FOR: u32 = 3;

/// How many times a notice is sent in quick succession if the provider does not respond. With more
/// than three voters, the limit is raised so that each voter gets one try (N11).
pub(crate) const QUICK_COPIES: u32 = 3;

/// How long deliveries to a contact may fail before an incident about that contact is opened (N3).
const FAILING_AFTER: Duration = MINUTE;

/// Writes the outcomes of one contact's messages into the record.
pub(crate) struct OutcomeRecorder<'a> {
    pub(crate) record: &'a mut Record,
    /// The index of the contact's state in `record.contacts`.
    pub(crate) index: usize,
    pub(crate) contact: &'a ContactPolicy,
    /// The voters that can be asked to send.
    pub(crate) senders: &'a [Name],
    pub(crate) now: WallTime,
}

impl OutcomeRecorder<'_> {
    /// Records the `outcome` of the attempt by `sender` to send `message`.
    ///
    /// The caller has already removed `message` from the record. Notices that `sender` did not get
    /// to need no handling: they are no longer part of any message, and so become due again.
    pub(crate) fn receive(&mut self, message: &OpenMessage, sender: &Name, outcome: &SendOutcome) {
        if let Some(address) = &message.only {
            self.receive_for_address(message, address, outcome);
            return;
        }
        if message.plan == BacklogPlan::Connect && *outcome == SendOutcome::CONNECTED {
            self.note_connection(sender);
            return;
        }

        // Each notice can have its own outcome. The notices that have failed in the same way stay
        // together as one message. `LeaseEnded` is not in the list, because neither the notices nor
        // the contact are at fault.
        self.receive_deliveries(message, sender, outcome);
        for kind in
            [SendFailureKind::Temporary, SendFailureKind::Rejected, SendFailureKind::Unanswered]
        {
            self.receive_failures(kind, message, sender, outcome);
        }

        // The master's lease ended before this message could be resent. An earlier copy may have
        // arrived, so queue the message again unchanged. It then keeps its id when the next master
        // sends it, and the receiver can recognize the duplicate.
        if outcome.has_lease_ended() && message.is_repetition {
            let unchanged = OpenMessage { attempt: None, ..message.clone() };
            self.record.contacts[self.index].messages.push(unchanged);
        }
    }

    /// Records the notices of `message` that were delivered.
    fn receive_deliveries(&mut self, message: &OpenMessage, sender: &Name, outcome: &SendOutcome) {
        let mut has_delivered = false;
        for (index, &(number, kind)) in message.notices.iter().enumerate() {
            if *outcome.of(index) == NoticeOutcome::Delivered {
                self.mark_delivered(number, kind, &outcome.refused);
                has_delivered = true;
            }
        }

        if has_delivered {
            self.note_delivery(sender, &outcome.refused);
        }
    }

    /// Records the notices of `message` that have failed with a failure of the given `kind`.
    fn receive_failures(
        &mut self,
        kind: SendFailureKind,
        message: &OpenMessage,
        sender: &Name,
        outcome: &SendOutcome,
    ) {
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

        // Treat all notices that failed with `kind` as one failed message, and report the last
        // failure as the cause. If the provider has asked for a pause, that request is in the last
        // failure, because the sender sends nothing more after it.
        if let Some(failure) = last_failure {
            let failed = OpenMessage { notices, attempt: None, ..message.clone() };
            let untried = untried_notices(kind, message, outcome);
            self.fail_attempt(failed, untried, sender, failure);
        }
    }

    /// Returns this contact's delivery status for the incident with the given `number`.
    fn recipient(&mut self, number: u64) -> Option<&mut Recipient> {
        let incident = self.record.index_of(number)?;
        let name = &self.record.contacts[self.index].name;
        self.record.incidents[incident].recipients.iter_mut().find(|it| it.contact == *name)
    }

    /// Records that the notice `kind` about the incident `number` was delivered, except to the
    /// `refused` mail addresses.
    fn mark_delivered(&mut self, number: u64, kind: NoticeKind, refused: &[RefusedAddress]) {
        let now = self.now;
        let Some(recipient) = self.recipient(number) else { return };

        mark_sent(recipient, kind, now);
        // Clear `unconfirmed`, unless it refers to a later notice than the one that was delivered.
        recipient.unconfirmed.take_if(|unconfirmed| *unconfirmed <= kind);
        recipient.retry = None;
        recipient.is_given_up = false;
        recipient.missed_by = refused.iter().map(|refusal| refusal.address.clone()).collect();
    }

    /// Updates the contact's state after `sender` has delivered a message, except to the `refused`
    /// mail addresses.
    fn note_delivery(&mut self, sender: &Name, refused: &[RefusedAddress]) {
        let state = &mut self.record.contacts[self.index];
        // Record the time of this delivery only if the contact combines notices. No other contact
        // needs it.
        if self.contact.combine.is_some() {
            state.delivered = vec![self.now];
        }
        state.unable.retain(|unable| unable.node != *sender);

        // Forget the failures of the addresses that have accepted this mail.
        state.addresses.retain(|entry| refused.iter().any(|it| it.address == entry.address));
        for refusal in refused {
            self.note_refusal(&refusal.address, &refusal.failure);
        }

        note_success(self.record, self.index, self.now);
    }

    /// Records that `sender` has made a successful test connection to the contact's server (N17).
    ///
    /// If the network has just come back, the monitored targets may be reachable again too. So the
    /// next message is only composed after the nodes have had time to probe them.
    fn note_connection(&mut self, sender: &Name) {
        let state = &mut self.record.contacts[self.index];
        state.unable.retain(|unable| unable.node != *sender);
        state.connected = Some(self.now);

        if let Some(failures) = &mut state.failures {
            failures.plan = BacklogPlan::Whole;
            failures.pause_ms = 0;
        }
    }

    /// Records the outcome of a mail that went to a single `address`, which had missed its notices.
    ///
    /// A failed mail is not passed to another voter, because the cause is the mailbox and not the
    /// sender.
    fn receive_for_address(&mut self, message: &OpenMessage, address: &str, outcome: &SendOutcome) {
        match outcome.failure().map(|failure| (failure.kind, failure)) {
            Some((SendFailureKind::LeaseEnded, _)) => {}
            Some((SendFailureKind::Temporary | SendFailureKind::Rejected, failure)) => {
                self.note_refusal(address, failure);
            }
            // Treat the mail as delivered if it succeeded, or if the server did not respond.
            // Without a response, the mail has probably arrived, and resending it to this one
            // address would risk a duplicate.
            Some((SendFailureKind::Unanswered, _)) | None => {
                self.record.contacts[self.index].addresses.retain(|it| it.address != address);
                for (number, _) in &message.notices {
                    let Some(recipient) = self.recipient(*number) else { continue };
                    recipient.missed_by.retain(|it| it != address);
                }
            }
        }
    }

    /// Records that a mail to `address` was deferred or rejected, and sets the pause before that
    /// address is tried again.
    fn note_refusal(&mut self, address: &str, failure: &SendFailure) {
        let addresses = &mut self.record.contacts[self.index].addresses;
        // Replace the address's entry, and continue its streak of failures if it has one.
        let position = addresses.iter().position(|entry| entry.address == address);
        let previous = position.map(|index| addresses.remove(index).failures);

        let mut failures = extend_streak(previous.as_ref(), failure, self.now);
        failures.pause_ms = as_ms(backoff(failures.count, self.now.since(failures.since)));

        let is_refused = failure.kind == SendFailureKind::Rejected;
        addresses.push(AddressFailure { address: address.to_owned(), is_refused, failures });
    }

    /// Records that `sender` has failed to deliver any notice of `message`. Then either queues the
    /// message for the next attempt, or ends the round.
    ///
    /// The next attempt also carries the `untried` notices, which `sender` did not get to.
    fn fail_attempt(
        &mut self,
        mut message: OpenMessage,
        untried: &[(u64, NoticeKind)],
        sender: &Name,
        failure: &SendFailure,
    ) {
        let now = self.now;
        let is_unanswered = failure.kind == SendFailureKind::Unanswered;

        // The plan `WholeThenParts` first tries all waiting notices in one message (N17). If the
        // provider has read and refused that message, switch to smaller messages. Do not record
        // this as a failure, because the resulting retry pause would delay them.
        let is_refusal = !is_unanswered && !failure.is_unread && failure.retry_after_ms.is_none();
        if message.plan == BacklogPlan::WholeThenParts && is_refusal {
            if let Some(failures) = &mut self.record.contacts[self.index].failures {
                failures.plan = BacklogPlan::Parts;
            }
            return;
        }

        // Record the failure for the notices.
        let copies = self.update_retries(&message, failure.kind);
        if is_unanswered {
            message = self.abandon(message);
        }

        // Record the failure in the message. Of all failures in this round of attempts, the message
        // keeps the most informative.
        message.failed_on.push(sender.clone());
        let reason = one_line(&failure.reason, REASON_BYTES_MAX);
        let most_specific = match message.failure.take() {
            Some(earlier) if is_at_least_as_specific(&earlier, failure) => earlier,
            Some(_) | None => SendFailure { reason: reason.clone(), ..failure.clone() },
        };

        // Record the failure for the sender, which becomes the last choice for later messages (N8).
        let quick_copies = self.quick_copies();
        let state = &mut self.record.contacts[self.index];
        state.unable.retain(|unable| unable.node != *sender);
        state.unable.push(UnableSender { node: sender.clone(), at: now, reason: reason.into() });

        // Decide whether to try again at once:
        // - If the provider did not respond, the message is sent up to `quick_copies` times (N11).
        // - After any other failure, each voter gets one try (N8).
        // - If the provider has asked for a pause, there is no immediate retry.
        let has_attempts_left = if is_unanswered {
            copies < quick_copies || !keeps(MonitorRule::BoundedRepetition)
        } else {
            self.senders.iter().any(|voter| !message.failed_on.contains(voter))
        };
        if has_attempts_left && failure.retry_after_ms.is_none() && keeps(MonitorRule::Retry) {
            message.notices.extend(untried);
            state.messages.push(OpenMessage { failure: Some(most_specific), ..message });
        } else {
            self.end_round(&message, &most_specific);
        }
    }

    /// Marks the notices of `message` as unconfirmed, because it is unknown whether the message has
    /// arrived (N2). Returns the message, labelled as a repetition for the next attempt.
    pub(crate) fn abandon(&mut self, mut message: OpenMessage) -> OpenMessage {
        for (number, kind) in message.notices.clone() {
            if !keeps(MonitorRule::Resend) {
                // This branch only runs if a mutation test has disabled resending. It treats the
                // notice as delivered.
                self.mark_delivered(number, kind, &[]);
                message.notices.clear();
            } else if message.only.is_none()
                && let Some(recipient) = self.recipient(number)
            {
                // Remember the latest notice that may have arrived. The condition above skips a
                // mail that was resent to a single address (`message.only`). The contact's other
                // addresses have received its notices, so these already count as delivered.
                recipient.unconfirmed = recipient.unconfirmed.max(Some(kind));
            }
        }

        OpenMessage { is_repetition: true, ..message }
    }

    /// Updates the retry states after `message` has failed, and creates the missing ones. Of each
    /// incident's notices, only the first has a retry state.
    ///
    /// If the provider did not respond, increments `copies`, the number of unanswered sends.
    /// Returns the highest `copies` among the notices of the message.
    fn update_retries(&mut self, message: &OpenMessage, failure: SendFailureKind) -> u32 {
        let now = self.now;
        let mut most_copies = 0;
        for (number, kind) in first_notices(&message.notices) {
            let Some(recipient) = self.recipient(number) else { continue };

            // A retry state that belongs to another notice is replaced.
            let existing = recipient.retry.take().filter(|retry| retry.kind == kind);
            let retry = recipient.retry.insert(existing.unwrap_or_else(|| Retry::new(kind, now)));
            if failure == SendFailureKind::Unanswered {
                retry.copies = retry.copies.saturating_add(1);
            }
            most_copies = most_copies.max(retry.copies);
        }

        most_copies
    }

    /// Returns how many copies of an unanswered notice are sent without a pause (N11).
    fn quick_copies(&self) -> u32 {
        u32::try_from(self.senders.len()).unwrap_or(u32::MAX).max(QUICK_COPIES)
    }

    /// Ends a round in which no voter could deliver `message`. Each notice either waits for a retry
    /// or is given up.
    fn end_round(&mut self, message: &OpenMessage, failure: &SendFailure) {
        let now = self.now;
        let notices = first_notices(&message.notices);
        let round = FailedRound {
            failure: failure.kind,
            has_several_incidents: self.contact.combine.is_some() && notices.len() > 1,
            quick_copies: self.quick_copies(),
            now,
        };

        // Update the retry state of each notice. Also decide whether the failure counts against the
        // contact as a whole, and not only against these notices. A failure in which the provider
        // asks for a pause always counts against the contact.
        let mut newly_given_up = 0;
        let mut counts_against_contact = failure.retry_after_ms.is_some();
        for (number, kind) in notices {
            let has_ended = self.record.incident(number).is_some_and(|it| it.ended.is_some());
            let Some(recipient) = self.recipient(number) else { continue };
            let Some(retry) = &mut recipient.retry else { continue };

            // Decide whether this failure suggests that the contact as a whole is broken. A failed
            // first alert (`Down`) always counts. Any other notice counts only until another
            // message gets through to the contact (`is_overtaken`). For example, a script that
            // accepts alerts but fails on every recovery notice is still considered to work.
            counts_against_contact |= kind == NoticeKind::Down || !retry.is_overtaken;

            let relevance = if has_ended && kind != NoticeKind::Up {
                Relevance::Outdated
            } else {
                Relevance::Current
            };
            match round.count_against(retry, relevance) {
                NextTry::After(pause) => retry.pause_ms = Some(as_ms(pause)),
                NextTry::GiveUp { revival_pause } => {
                    // A notice that was given up is still retried if it has a `pause_ms`. Only the
                    // first alert about an incident (`Down`) gets one (N13).
                    let may_revive = kind == NoticeKind::Down && keeps(MonitorRule::Revival);
                    retry.pause_ms = if may_revive { revival_pause.map(as_ms) } else { None };

                    // Count each notice only once, even if it is given up again after a further
                    // try.
                    let was_given_up = recipient.is_given_up && recipient.told == Some(kind);
                    if !was_given_up {
                        newly_given_up += 1;
                    }
                    give_up(recipient, kind, now);
                }
            }
        }

        let state = &mut self.record.contacts[self.index];
        state.given_up += newly_given_up;
        if counts_against_contact {
            self.note_failure(failure, next_plan(message.plan, failure));
        } else {
            // These particular notices caused the failure, and the contact itself works. So forget
            // which voters have failed to reach it.
            state.unable.clear();
        }
    }

    /// Counts a failed round against the contact, and sets the contact's pause and the `plan` for
    /// its next message. Opens an incident about a contact that keeps failing (N3).
    fn note_failure(&mut self, failure: &SendFailure, plan: BacklogPlan) {
        let state = &mut self.record.contacts[self.index];
        let now = self.now;

        // Pause for the usual backoff, or for longer if the provider has requested that.
        let mut failures = extend_streak(state.failures.as_ref(), failure, now);
        if let Some(asked_ms) = failure.retry_after_ms
            && keeps(MonitorRule::RetryAfter)
        {
            failures.asked_ms = asked_ms.min(as_ms(RETRY_FOR));
        }
        failures.pause_ms = as_ms(backoff(failures.count, Duration::ZERO)).max(failures.asked_ms);

        // Decide whether to open an incident about this contact. Do so at once if the provider has
        // rejected the message or has asked for a long pause. Otherwise wait until the failures
        // have lasted for `FAILING_AFTER`.
        let is_failing = failure.kind == SendFailureKind::Rejected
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

/// Returns whether the `earlier` failure in a round is at least as informative as a `later` one.
///
/// For example, the provider's response to one voter is more informative than another voter's
/// failure to reach the provider.
fn is_at_least_as_specific(earlier: &SendFailure, later: &SendFailure) -> bool {
    // Prefer the later failure if the provider rejected the message, did not respond to it, or
    // requested a pause.
    if later.kind != SendFailureKind::Temporary || later.retry_after_ms.is_some() {
        return false;
    }

    // `later` is a temporary failure. It is the more informative one only if its attempt got as far
    // as the provider reading the message, and the earlier attempt did not.
    let is_first_response = earlier.is_unread && !later.is_unread;
    !is_first_response
}

/// Chooses how to send a contact's waiting notices after a round of attempts has ended with
/// `failure`. `last` is the plan that this round used (N17).
fn next_plan(last: BacklogPlan, failure: &SendFailure) -> BacklogPlan {
    // The attempt failed before the provider read the message, so the content is not at fault and
    // splitting would not help. Test the connection before the next try. If the provider has asked
    // for a pause, it is evidently reachable, so skip the test and resend the whole message.
    if failure.is_unread {
        return match failure.retry_after_ms {
            None => BacklogPlan::Connect,
            Some(_) => BacklogPlan::Whole,
        };
    }

    // Switch to several smaller messages in two cases:
    // - The last message got no response. It may have arrived, so resending it whole could deliver
    //   every notice twice (N11).
    // - A message with all notices has just failed (`WholeThenParts`).
    if failure.kind == SendFailureKind::Unanswered || last == BacklogPlan::WholeThenParts {
        return BacklogPlan::Parts;
    }

    BacklogPlan::WholeThenParts
}

/// Returns the notices of `message` that were never tried, because the attempt ran out of time on
/// an earlier notice. Such a slow failure suggests that the sender cannot reach the server. The
/// untried notices are therefore passed to the next voter, together with the failed ones (N8).
///
/// Returns an empty slice unless both `kind` and the attempt's last failure are `Temporary`.
fn untried_notices<'a>(
    kind: SendFailureKind,
    message: &'a OpenMessage,
    outcome: &SendOutcome,
) -> &'a [(u64, NoticeKind)] {
    let last_failure = outcome.each.last().and_then(NoticeOutcome::failure);
    let was_cut_short = kind == SendFailureKind::Temporary
        && last_failure.is_some_and(|failure| failure.kind == kind)
        && outcome.rest == NoticeOutcome::NotTried
        && keeps(MonitorRule::UntriedPassOn);
    if !was_cut_short {
        return &[];
    }

    message.notices.get(outcome.each.len()..).unwrap_or_default()
}

/// Returns the first notice of each incident in `notices`. Only that notice has a retry state,
/// because the incident's later notices wait for it.
fn first_notices(notices: &[(u64, NoticeKind)]) -> Vec<(u64, NoticeKind)> {
    notices
        .chunk_by(|(number, _), (next_number, _)| number == next_number)
        .map(|same_incident| same_incident[0])
        .collect()
}

/// Records that the notice `kind` for `recipient` was either delivered or given up.
fn mark_sent(recipient: &mut Recipient, kind: NoticeKind, now: WallTime) {
    if kind == NoticeKind::Acknowledged {
        recipient.knows_acknowledgement = true;
        return;
    }

    // Save the time at which the first alert (`Down`) was delivered, before `at` is overwritten.
    if recipient.told == Some(NoticeKind::Down) && !recipient.is_given_up {
        recipient.alerted.get_or_insert(recipient.at);
    }

    recipient.told = Some(kind);
    recipient.at = now;
    if kind == NoticeKind::StillDown {
        recipient.reminders += 1;
    }
}

/// Gives up the notice `kind` for `recipient`.
///
/// A `Down` or `Up` notice keeps its retry state, so that it can be tried again when the contact
/// works (N13). A reminder or an acknowledgement is never tried again.
fn give_up(recipient: &mut Recipient, kind: NoticeKind, now: WallTime) {
    mark_sent(recipient, kind, now);
    // `is_given_up` always refers to the notice in `recipient.told`. Acknowledgements are never
    // stored there, so do not set the flag for one: it would mark an earlier notice as given up.
    recipient.is_given_up = kind != NoticeKind::Acknowledged;

    if matches!(kind, NoticeKind::StillDown | NoticeKind::Acknowledged) {
        recipient.retry = None;
        recipient.unconfirmed = None;
    }
}

/// Returns the `previous` streak of failures with `failure` added, or a new streak if there was
/// none. The pauses and the plan are reset, for the caller to fill in.
fn extend_streak(
    previous: Option<&FailureStreak>,
    failure: &SendFailure,
    now: WallTime,
) -> FailureStreak {
    let since = previous.map_or(now, |streak| streak.since);
    let count = previous.map_or(0, |streak| streak.count);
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
