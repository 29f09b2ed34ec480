//! Decides which notices go into the next message for a contact, and when that message is sent (N2,
//! N4, N10, N17). The module `outcome` records the result of each attempt.
//!
//! A *notice* reports one event of one incident, such as its beginning. A *message* carries one or
//! more notices. A contact with the `combine` option gets its notices batched into one text, and
//! any other contact gets each notice separately. The *backlog* is all the notices that wait for a
//! contact.
//!
//! ```text
//! due ──► message ──► attempt (committed) ──► delivered (committed)
//!  ▲         ▲           │ failed
//!  │         └───────────┤ another voter can try the same message (N8)
//!  └── after a pause ────┘ all voters have failed: each notice is retried later (N3)
//! ```
//!
//! New notices and retries go into separate messages, and a slow message does not block the next
//! one. So a notice can be held up only by an earlier notice of the same incident. The exception is
//! a contact whose deliveries all fail: its whole backlog is first tried as one message.
//!
//! Begin reading at `Outbox::next_message`. It works in three steps:
//!
//! 1. `ready_notices` collects the notices that may be sent now.
//! 2. The first of these messages that is due is built: one with new notices, a retry of failed
//!    notices, or a mail to one address that has missed notices (`missed_addresses`).
//! 3. `apply_plan` may add the rest of the backlog to the message, and sets its `BacklogPlan`.
//!
//! The waits below are independent. A notice is sent when none of them applies, so they overlap
//! and do not add up. If only the new notices have to wait, a retry may go first.
//!
//! | what waits | for what | function |
//! |---|---|---|
//! | everything | a pause by the operator or provider | `is_suspended` (called by `dispatch`) |
//! | everything | a connection test in flight | `next_message` |
//! | an incident | the end of a silence | `due` |
//! | an incident | its message in flight, or a limit on noise | `waiting` |
//! | an incident | news after connectivity has returned | the child module `reconnection` |
//! | new notices | the `combine` period | `new_message` |
//! | new notices | the contact's pause, up to `NEW_PAUSE_MAX` | `new_message` |
//! | all retries | the steps before and after a connection test | `does_plan_delay_retries` |
//! | all retries | the contact's pause | `does_pause_delay_retry` |
//! | one retry | the notice's own pause | `is_retry_due` |
//!
//! Both kinds of pause are set by `outcome` after a failed round: the contact's pause in
//! `FailureStreak`, and the notice's own pause in `Retry`.
//!
//! The child module `fallback` decides when another contact is alerted too, and `content` builds
//! what is sent.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

mod reconnection;
mod fallback;
mod missed_addresses;
mod content;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};

use crate::config::{ContactPolicy, MonitorConfig};
use crate::message::SEPARATE_MAX;
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::RecentIncidents;
use crate::policy::{causes, silences};
use crate::record::{
    BacklogPlan, ContactState, Incident, NoticeKind, OpenMessage, Recipient, Record, Retry,
};
use crate::sending::notify;
use crate::sending::outcome::{QUICK_COPIES, TOGETHER_FOR};

pub use content::{message, refresh};

/// The longest time for which a failed delivery delays new notices, unless the provider requests a
/// longer pause (N10).
const NEW_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long the alert about an open outage may be retried together with other notices before their
/// message is split (N10).
///
/// Other messages are split after three failed rounds of attempts. An outage alert cannot wait for
/// that, because three rounds take minutes if several voters time out.
const TOGETHER_MAX: Duration = Duration::from_secs(30);
/// The minimum wait between a contact's server becoming reachable again and the next message. The
/// nodes use this time to probe their targets again (N17).
pub(crate) const PROBING_MIN: Duration = Duration::from_secs(5);

/// Creates a delivery state for each new contact in `config`, and drops the states of removed
/// contacts.
pub(crate) fn sync_contact_states(record: &mut Record, config: &MonitorConfig) {
    if record.contacts.iter().map(|state| &state.name).eq(config.contacts.keys()) {
        return;
    }

    let mut states = Vec::new();
    for name in config.contacts.keys() {
        states.push(match record.contacts.iter().find(|state| state.name == *name) {
            Some(existing) => existing.clone(),
            None => ContactState { name: name.clone(), ..ContactState::default() },
        });
    }
    record.contacts = states;
}

/// A snapshot from which the next message for one contact is chosen.
pub(crate) struct Outbox<'a> {
    pub(crate) record: &'a Record,
    pub(crate) state: &'a ContactState,
    pub(crate) contact: &'a ContactPolicy,
    /// The checks that are in a maintenance window.
    pub(crate) windows: &'a BTreeSet<Name>,
    /// The incident number of the uplink outage, if the cluster's uplink is currently down.
    pub(crate) uplink_outage: Option<u64>,
    pub(crate) now: WallTime,
}

/// The notices of one incident that are due to be sent to one contact.
struct DueNotices<'a> {
    incident: &'a Incident,
    recipient: &'a Recipient,
    /// The due notices, in the order in which they must be sent. This list is never empty.
    kinds: Vec<NoticeKind>,
    /// The earliest time at which one of the notices became due.
    since: WallTime,
    /// The retry state of the first notice, if it has failed before.
    retry: Option<&'a Retry>,
}

/// The notices of one incident that are due for a retry. `retry` is the retry state of the first
/// notice.
#[derive(Clone, Copy)]
struct DueRetry<'a> {
    notices: &'a DueNotices<'a>,
    retry: &'a Retry,
}

/// The reason why a message is sent now.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    NewNotices,
    Retry,
}

impl<'a> Outbox<'a> {
    /// Returns the next message to send, if one is due.
    pub(crate) fn next_message(&self) -> Option<OpenMessage> {
        let waiting = self.ready_notices();

        // In production, a failed notice does not block the others. This branch only runs if a
        // mutation test disables that rule.
        if !keeps(MonitorRule::NoticesApart) && waiting.first()?.retry.is_some() {
            let failed = self.retry_message(&waiting[..1])?;
            return Some(self.apply_plan(BacklogPlan::Parts, failed, Trigger::Retry, &waiting));
        }

        // Start no further message while a connection test is in progress. If the test cannot reach
        // the server, a message could not either.
        let contact_plan = self.contact_plan();
        if contact_plan == BacklogPlan::Connect && self.has_connection_test_in_flight() {
            return None;
        }

        if let Some(new) = self.new_message(&waiting) {
            return Some(self.apply_plan(contact_plan, new, Trigger::NewNotices, &waiting));
        }

        if !self.does_plan_delay_retries(contact_plan)
            && let Some(failed) = self.retry_message(&waiting)
        {
            return Some(self.apply_plan(contact_plan, failed, Trigger::Retry, &waiting));
        }

        self.missed_address_message(&waiting)
    }

    /// Returns the waiting notices, except those that may be outdated because connectivity has just
    /// returned.
    fn ready_notices(&self) -> Vec<DueNotices<'a>> {
        let mut waiting = self.waiting();
        self.hold_back_after_partition(&mut waiting);
        // `awaits_probes` is true for a short time after a successful connection test.
        if self.awaits_probes() {
            self.hold_back_after_connection_test(&mut waiting);
        }
        waiting
    }

    /// Returns how to send the contact's waiting notices. The plan was chosen when a delivery last
    /// failed. It is always `Parts` if deliveries to the contact work, or if the contact lacks the
    /// `combine` option.
    fn contact_plan(&self) -> BacklogPlan {
        let is_combined = self.contact.combine.is_some() && keeps(MonitorRule::WholeBacklog);
        if is_combined { self.state.plan() } else { BacklogPlan::Parts }
    }

    fn has_connection_test_in_flight(&self) -> bool {
        self.state.messages.iter().any(|message| message.plan == BacklogPlan::Connect)
    }

    /// Returns whether retries have to wait under `contact_plan`.
    fn does_plan_delay_retries(&self, contact_plan: BacklogPlan) -> bool {
        match contact_plan {
            // Start the connection test only after the messages in flight have finished. If they
            // fail, their notices can then be retried together with all other waiting notices.
            BacklogPlan::Connect => !self.state.messages.is_empty(),
            // The plan `Whole` sends all waiting notices in one message, and follows a successful
            // connection test. The network may have only just come back, so first let the nodes
            // probe their targets again.
            BacklogPlan::Whole => self.awaits_probes(),
            BacklogPlan::WholeThenParts | BacklogPlan::Parts => false,
        }
    }

    /// Builds the next message for the contact, and sets the message's `plan` (N17).
    ///
    /// The message carries either `part`, the notices that the caller has selected, or the
    /// *backlog*, which is all notices that wait for the contact. The choice depends on
    /// `contact_plan`:
    ///
    /// | `contact_plan` | condition | content | plan of the message |
    /// |---|---|---|---|
    /// | `Parts` | | `part` | `Parts` |
    /// | `WholeThenParts` | the backlog is only `part` | `part` | `Parts` |
    /// | `WholeThenParts` | otherwise | backlog | `WholeThenParts` |
    /// | `Whole` | | backlog | `Whole` |
    /// | `Connect` | a retry, and an incident is open | backlog | `Connect` |
    /// | `Connect` | otherwise | backlog | `Whole` |
    ///
    /// If `needs_connection_test` is true for an alert in the message, the message's plan is always
    /// `Connect`. No other function sets the plan of a message.
    fn apply_plan(
        &self,
        contact_plan: BacklogPlan,
        part: OpenMessage,
        trigger: Trigger,
        waiting: &[DueNotices<'_>],
    ) -> OpenMessage {
        let in_part: BTreeSet<_> = part.notices.iter().map(|(number, _)| *number).collect();
        let backlog: Vec<_> = waiting
            .iter()
            .filter(|it| in_part.contains(&it.incident.number) || it.may_join_backlog())
            .collect();
        let adds_nothing = backlog.len() == in_part.len();

        // Decide whether to test the connection before sending. If the network has just come back,
        // a test gives the nodes time to probe again, so that the message can say which open
        // incidents have ended. Since the test delays the message, use it only for retries, and
        // only if some incident is still open.
        let is_test_useful = trigger == Trigger::Retry
            && backlog.iter().any(|it| it.incident.ended.is_none())
            && keeps(MonitorRule::ConnectFirst);

        let (content, usual_plan) = match contact_plan {
            BacklogPlan::Parts => (part, BacklogPlan::Parts),
            BacklogPlan::WholeThenParts if adds_nothing => (part, BacklogPlan::Parts),
            BacklogPlan::WholeThenParts => (self.message_of(backlog), BacklogPlan::WholeThenParts),
            BacklogPlan::Whole => (self.message_of(backlog), BacklogPlan::Whole),
            BacklogPlan::Connect if is_test_useful => {
                (self.message_of(backlog), BacklogPlan::Connect)
            }
            BacklogPlan::Connect => (self.message_of(backlog), BacklogPlan::Whole),
        };

        let needs_test = waiting.iter().any(|it| self.needs_connection_test(&content, it))
            && keeps(MonitorRule::ConnectFirst);
        let plan = if needs_test { BacklogPlan::Connect } else { usual_plan };
        OpenMessage { plan, ..content }
    }

    /// Returns whether sending is suspended, because an operator has paused the contact or because
    /// the provider has requested a pause that has not expired yet.
    pub(crate) fn is_suspended(&self) -> bool {
        if self.contact.is_paused {
            return true;
        }
        let Some(failures) = &self.state.failures else { return false };
        as_ms(self.now.since(failures.last)) < failures.asked_ms
    }

    /// Returns whether `message` contains a notice that is currently silenced, or whose incident no
    /// longer exists.
    pub(crate) fn is_withheld(&self, message: &OpenMessage) -> bool {
        message.notices.iter().any(|(number, kind)| {
            self.record.incident(*number).is_none_or(|incident| self.is_silenced(incident, *kind))
        })
    }

    /// Updates a combined message before another voter retries it. For each of its incidents that
    /// has ended in the meantime, a recovery notice is added. The message would otherwise report an
    /// outage that is already over (N17).
    ///
    /// The message is left unchanged if the provider may already have seen it.
    pub(crate) fn add_recoveries(&self, message: &mut OpenMessage) {
        let is_unread = message.failure.as_ref().is_some_and(|it| it.is_unread);
        if !is_unread || message.is_repetition || self.contact.combine.is_none() {
            return;
        }

        let recoveries: Vec<_> = message
            .notices
            .iter()
            .filter_map(|(number, _)| self.record.incident(*number))
            .filter_map(|incident| self.due(incident))
            .filter(|due| due.kinds.contains(&NoticeKind::Up))
            .map(|due| (due.incident.number, NoticeKind::Up))
            .collect();
        message.notices.extend(recoveries);
        message.notices.sort();
        message.notices.dedup();
    }

    /// Returns whether a notice of the given `kind` about `incident` must currently be suppressed.
    fn is_silenced(&self, incident: &Incident, kind: NoticeKind) -> bool {
        // Two notices are suppressed even without a silence, because they would be misleading:
        // - a reminder about a warning during an outage, or about a flapping check that is up;
        // - the end of a flapping incident, while the check is failing.
        if kind == NoticeKind::StillDown && notify::is_dormant(self.record, incident) {
            return true;
        }
        if kind == NoticeKind::Up && notify::awaits_success(self.record, incident) {
            return true;
        }

        // A receiver such as PagerDuty keeps escalating an alert until it gets an acknowledgement
        // or a recovery. So a silence does not suppress these two notices for such a receiver (N5).
        if self.contact.keeps_alerts && matches!(kind, NoticeKind::Acknowledged | NoticeKind::Up) {
            return false;
        }
        silences::is_silenced(self.record, incident, self.windows, self.now)
    }

    /// Returns the notices about `incident` that are due for this contact, if there are any.
    fn due(&self, incident: &'a Incident) -> Option<DueNotices<'a>> {
        let recipient = incident.recipient(&self.state.name)?;

        // The notices of one incident are sent in order, so stop at the first that has to wait.
        let due = notify::pending(incident, recipient, self.contact)
            .take_while(|(kind, due)| *due <= self.now && !self.is_silenced(incident, *kind));
        let (kinds, times): (Vec<_>, Vec<_>) = due.unzip();
        let since = times.into_iter().min()?;

        // A retry state that belongs to another notice does not apply.
        let retry = recipient.retry.as_ref().filter(|retry| retry.kind == kinds[0]);
        Some(DueNotices { incident, recipient, kinds, since, retry })
    }

    /// Returns the numbers of the incidents that have a notice in a message in flight.
    fn being_sent(&self) -> BTreeSet<u64> {
        self.state.messages.iter().flat_map(|it| &it.notices).map(|(number, _)| *number).collect()
    }

    /// Returns the notices that are due and not part of a message in flight, sorted by incident.
    fn waiting(&self) -> Vec<DueNotices<'a>> {
        let being_sent = self.being_sent();
        let unsent = self.record.incidents.iter().filter(|it| !being_sent.contains(&it.number));
        let mut waiting: Vec<_> = unsent.filter_map(|incident| self.due(incident)).collect();

        // The filters below only apply to contacts whose messages are read by people. These are the
        // contacts with `combine` set.
        if self.contact.combine.is_none() || waiting.is_empty() {
            return waiting;
        }

        // Hold back the recoveries that would be mistaken for the end of a later outage.
        waiting.retain(|it| it.incident.ended.is_none() || !self.is_superseded(it.incident));

        // Hold back the notices that exceed the hourly limit until the next summary is due (N4).
        let recent = RecentIncidents::of(self.record, &self.state.name, self.now);
        waiting.retain(|it| recent.next_summary(it.incident).is_none_or(|due| due <= self.now));

        if self.was_reminded() && keeps(MonitorRule::RemindersTogether) {
            waiting.retain(|it| !it.is_new_reminder());
        }
        waiting
    }

    /// Returns whether the subject of `ended` has failed again, and the contact has already been
    /// alerted to that new incident. A late recovery notice for `ended` would then be mistaken for
    /// the end of the new incident.
    ///
    /// Returns false if `ended` was an outage and the new incident is only a warning, because the
    /// contact needs to learn that the outage has ended (M20).
    fn is_superseded(&self, ended: &Incident) -> bool {
        self.record.open_incidents().filter(|open| open.subject == ended.subject).any(|open| {
            let is_milder =
                open.is_warning && !ended.is_warning && keeps(MonitorRule::RecoveryToWarning);
            !is_milder && open.recipient(&self.state.name).is_some_and(Recipient::was_reached)
        })
    }

    /// Returns whether the contact has received any reminder within the last `repeat` interval.
    /// Further reminders then wait, so that the reminders about all incidents go out in one message
    /// (N4).
    fn was_reminded(&self) -> bool {
        let Some(repeat) = self.contact.repeat else { return false };
        self.record
            .open_incidents()
            .filter_map(|incident| incident.recipient(&self.state.name))
            .any(|it| it.told == Some(NoticeKind::StillDown) && self.now.since(it.at) < repeat)
    }

    /// Returns whether the pause after the contact's last failed delivery is still running. The
    /// pause is capped at `longest`.
    fn is_pausing(&self, longest: Duration) -> bool {
        let Some(failures) = &self.state.failures else { return false };
        as_ms(self.now.since(failures.last)) < failures.pause_ms.min(as_ms(longest))
    }

    /// Returns a message with the notices that have not failed yet, or `None` if there are none or
    /// they have to wait.
    fn new_message(&self, waiting: &[DueNotices<'_>]) -> Option<OpenMessage> {
        let new: Vec<_> = waiting.iter().filter(|it| it.retry.is_none()).collect();
        let oldest = new.iter().map(|it| it.since).min()?;

        // A contact with `combine` collects notices for a while after the first one is due (N4).
        let is_early = self.contact.combine.is_some_and(|span| self.now.since(oldest) < span);
        if is_early && keeps(MonitorRule::Combine) {
            return None;
        }

        if self.is_pausing(NEW_PAUSE_MAX) {
            return None;
        }

        // Include the failed notices that must precede a new notice about the same subject.
        let chosen = waiting
            .iter()
            .filter(|it| it.retry.is_none() || new.iter().any(|new| it.precedes(new)));
        Some(self.message_of(chosen.collect()))
    }

    /// Returns a message with failed notices that are due for a retry (N10).
    ///
    /// The longer the notices keep failing, the fewer of them share a message. This isolates a
    /// notice that the provider cannot accept, and reduces the load on a provider that is down.
    fn retry_message(&self, waiting: &[DueNotices<'_>]) -> Option<OpenMessage> {
        let mut due = self.due_retries_by_priority(waiting);
        let first = *due.first()?;
        if self.does_pause_delay_retry(first) {
            return None;
        }

        if self.must_split(first, waiting) {
            due.retain(|other| other.may_share_part_with(first));
            due.truncate(size_of_part(due.len(), first.retry.rounds));
        }

        due.sort_on(|it| it.notices.incident.number);
        Some(self.message_of(due.into_iter().map(|it| it.notices).collect()))
    }

    /// Returns the `waiting` notices that are due for a retry, with the alerts about open outages
    /// first. Apart from that, they are sorted by the time of their last failure, oldest first.
    fn due_retries_by_priority<'w>(&self, waiting: &'w [DueNotices<'w>]) -> Vec<DueRetry<'w>> {
        let mut due = Vec::new();
        for notices in waiting {
            if let Some(retry) = notices.retry
                && self.is_retry_due(notices.recipient, retry)
            {
                due.push(DueRetry { notices, retry });
            }
        }

        due.sort_on(|it| (!it.notices.is_open_outage(), it.retry.last));
        due
    }

    /// Returns whether the contact's pause delays a retry whose most urgent notice is `first`.
    fn does_pause_delay_retry(&self, first: DueRetry<'_>) -> bool {
        // Retries wait for the contact's pause, which restarts whenever any notice to the contact
        // fails. If new notices keep failing, the alert about an open outage would thus never be
        // retried. So once that alert has waited for the length of one full pause, shorten the
        // pause to at most `NEW_PAUSE_MAX`.
        let waited_ms = as_ms(self.now.since(first.retry.last));
        let has_waited = self.state.failures.as_ref().is_none_or(|it| waited_ms >= it.pause_ms);
        let is_shortened = first.notices.is_open_outage() && has_waited;
        self.is_pausing(if is_shortened { NEW_PAUSE_MAX } else { Duration::MAX })
    }

    /// Returns whether a retry must be split into smaller messages, to isolate a notice that makes
    /// the whole message fail. `first` is the most urgent notice of the retry.
    fn must_split(&self, first: DueRetry<'_>, waiting: &[DueNotices<'_>]) -> bool {
        if !has_counted_round(first.retry) || !keeps(MonitorRule::SplitMessages) {
            return false;
        }

        let is_outage_late =
            first.notices.is_open_outage() && self.now.since(first.retry.since) >= TOGETHER_MAX;
        let has_any_failed_often =
            waiting.iter().filter_map(|it| it.retry).any(|retry| retry.rounds >= TOGETHER_FOR);
        is_outage_late || has_any_failed_often
    }

    /// Returns whether the pause after the last failure of a notice has expired. Returns false if
    /// no further try is scheduled (see `is_scheduled`).
    fn is_retry_due(&self, recipient: &Recipient, retry: &Retry) -> bool {
        let Some(pause_ms) = retry.pause_ms else { return false };
        let mut last = retry.last;

        // The last notice to `recipient` may have been given up. It is then retried only to test
        // whether the contact works again, which is pointless right after another message to the
        // contact has failed. So count the pause from whichever failure is more recent.
        if recipient.is_given_up
            && let Some(failures) = &self.state.failures
        {
            last = last.max(failures.last);
        }
        as_ms(self.now.since(last)) >= pause_ms
    }

    /// Builds the message for the `chosen` notices, of which there must be at least one.
    ///
    /// A notice is a repetition if an earlier attempt may have delivered it. For a contact without
    /// `combine`, a message contains either only repetitions or none.
    fn message_of(&self, chosen: Vec<&DueNotices<'_>>) -> OpenMessage {
        let is_combined = self.contact.combine.is_some();
        let is_repetition = if is_combined {
            chosen.iter().any(|it| it.is_repetition())
        } else {
            chosen[0].is_repetition()
        };

        let mut notices = Vec::new();
        for waiting in chosen {
            for &kind in &waiting.kinds {
                if !is_combined && waiting.may_have_arrived(kind) != is_repetition {
                    break;
                }
                notices.push((waiting.incident.number, kind));
            }
        }

        if !is_combined {
            notices.truncate(SEPARATE_MAX);
        }
        OpenMessage { notices, is_repetition, ..OpenMessage::default() }
    }
}

impl DueNotices<'_> {
    /// Returns the kind of the notice that must be sent first.
    fn first_kind(&self) -> NoticeKind {
        self.kinds[0]
    }

    /// Returns whether an earlier attempt may have delivered the notice `kind` without a
    /// confirmation.
    fn may_have_arrived(&self, kind: NoticeKind) -> bool {
        // `unconfirmed` is the latest notice that may have arrived. Notices are sent in the order
        // of `NoticeKind`, so any earlier kind may have arrived too.
        self.recipient.unconfirmed.is_some_and(|last| last >= kind)
    }

    /// Returns whether the first notice is the alert about an incident that is still open.
    fn is_open_outage(&self) -> bool {
        self.incident.ended.is_none() && self.first_kind() == NoticeKind::Down
    }

    /// Returns whether the first notice is a routine reminder, and no attempt to send it has
    /// failed. A reminder is not routine if it reports that the incident has got worse.
    fn is_new_reminder(&self) -> bool {
        self.first_kind() == NoticeKind::StillDown
            && self.retry.is_none()
            && causes::unreported_spread(self.incident, self.recipient).is_none()
    }

    fn is_repetition(&self) -> bool {
        self.may_have_arrived(self.first_kind())
    }

    /// Returns whether these notices may be included when all waiting notices are sent as one
    /// message (N17).
    ///
    /// They are left out in these cases:
    /// - No further try is scheduled.
    /// - They have failed while other messages were delivered.
    /// - They were sent several times without a response, so further resends are limited (N11).
    fn may_join_backlog(&self) -> bool {
        let Some(retry) = self.retry else { return true };
        is_scheduled(retry) && !retry.is_overtaken && retry.copies < QUICK_COPIES
    }

    /// Returns whether these notices, which have failed before, should be retried at the front of
    /// the message that carries `new`. The contact then receives the incidents of one subject in
    /// order.
    fn precedes(&self, new: &DueNotices<'_>) -> bool {
        let Some(retry) = self.retry else { return false };
        let is_earlier = self.incident.subject == new.incident.subject
            && self.incident.number < new.incident.number;

        // The failed notices may go ahead of `new` only once. If they have failed again since `new`
        // became due, they have already had that chance.
        let failed_before_new = retry.last <= new.since;
        is_earlier && !self.is_repetition() && is_scheduled(retry) && failed_before_new
    }
}

impl DueRetry<'_> {
    /// Returns whether these notices stay in the same part as `first` when a message is split. They
    /// must have the same number of failed rounds. Alerts about open outages are also kept apart
    /// from all other notices.
    fn may_share_part_with(self, first: DueRetry<'_>) -> bool {
        self.notices.is_open_outage() == first.notices.is_open_outage()
            && self.retry.rounds == first.retry.rounds
    }
}

/// Returns whether a retry of a failed notice is scheduled. If not, the notice was given up, and is
/// only retried once the contact works again (N13).
fn is_scheduled(retry: &Retry) -> bool {
    retry.pause_ms.is_some()
}

/// Returns whether a notice has at least one failed round (in which no voter could deliver it). The
/// count is reset when the contact seems to work again.
fn has_counted_round(retry: &Retry) -> bool {
    retry.rounds > 0
}

/// Returns how many of `count` incidents go into the next message when a failing message is split.
/// `rounds` is the number of failed rounds.
///
/// While `rounds` is at most `TOGETHER_FOR`, the result is half of `count`. Each further round
/// halves it again, down to a single incident (N10).
fn size_of_part(count: usize, rounds: u32) -> usize {
    let halvings = rounds.saturating_sub(TOGETHER_FOR) + 1;
    count.checked_shr(halvings).unwrap_or(0).max(1)
}
