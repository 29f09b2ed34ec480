//! Delivery to one contact: which notices go into the next message, and when (N2, N4, N10, N17).
//! `outcome` records what became of them.
//!
//! ```text
//! due ──► message ──► attempt (committed) ──► delivered (committed)
//!  ▲         ▲           │ failed
//!  │         └───────────┤ another voter can try the same message (N8)
//!  └── after a pause ────┘ none can: each notice waits for itself (N3)
//! ```
//!
//! Notices that have failed and new ones go into different messages, and a message that takes long
//! has others beside it. So only an earlier notice of its own incident holds up a notice.
//! While the whole contact is failing, it is first offered all waiting notices in one message.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};

use crate::config::{ContactPolicy, MonitorConfig};
use crate::message::{ContactMessage, Notice, SEPARATE_MAX};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::RecentIncidents;
use crate::policy::{causes, silences};
use crate::record::{
    BacklogPlan, ContactState, Incident, NoticeKind, OpenMessage, Recipient, Record, Retry,
};
use crate::sending::outcome::{QUICK_COPIES, RETRY_FOR, TOGETHER_FOR};
use crate::sending::{cuts, notify};

/// `otherwise` gets what has failed for this long (N12). Of the three minutes in which an alert has
/// to arrive, the rest is for detection (30 s), the first attempt (15 s), the voters that cannot
/// reach the fallback (24 s), and a failover.
const OTHERWISE_AFTER: Duration = Duration::from_secs(90);
/// How long a failure delays new notices at most, unless the provider asks for more (N10).
const NEW_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long an open outage is retried together with other notices at most (N10). Rounds alone are no
/// limit: with several voters that time out, three of them take minutes.
const TOGETHER_MAX: Duration = Duration::from_secs(30);
/// The shortest time in which the nodes probe again after a server has become reachable (N17).
pub(crate) const PROBING_MIN: Duration = Duration::from_secs(5);
/// A connection that takes longer, with the commits around it, has probably waited for the line.
const CONNECTION_WITHIN: Duration = Duration::from_secs(5);
/// Alertmanager expects a resolved alert again for this long (its `docs/alerts_api.md`).
const RESOLVED_REFRESHED_FOR: Duration = Duration::from_secs(5 * 60);

/// Gives each contact of `config` its state, and drops those of removed contacts.
pub(crate) fn follow_config(record: &mut Record, config: &MonitorConfig) {
    if record.contacts.iter().map(|state| &state.name).eq(config.contacts.keys()) {
        return;
    }
    let mut states = Vec::new();
    for name in config.contacts.keys() {
        states.push(match record.contacts.iter().find(|state| state.name == *name) {
            Some(known) => known.clone(),
            None => ContactState { name: name.clone(), ..ContactState::default() },
        });
    }
    record.contacts = states;
}

/// What may be sent to one contact at one moment.
pub(crate) struct Outbox<'a> {
    pub(crate) record: &'a Record,
    pub(crate) state: &'a ContactState,
    pub(crate) contact: &'a ContactPolicy,
    /// The checks that are in a maintenance window.
    pub(crate) windows: &'a BTreeSet<Name>,
    /// The number of the open outage of the uplink.
    pub(crate) uplink_outage: Option<u64>,
    pub(crate) now: WallTime,
}

/// The notices of one incident that are due, in order.
struct Waiting<'a> {
    incident: &'a Incident,
    recipient: &'a Recipient,
    kinds: Vec<NoticeKind>,
    since: WallTime,
    /// The failures of the first of them.
    retry: Option<&'a Retry>,
}

impl Waiting<'_> {
    fn may_have_arrived(&self, kind: NoticeKind) -> bool {
        self.recipient.unconfirmed.is_some_and(|last| last >= kind)
    }

    fn is_open_outage(&self) -> bool {
        self.incident.ended.is_none() && self.kinds[0] == NoticeKind::Down
    }

    fn is_new_reminder(&self) -> bool {
        self.kinds[0] == NoticeKind::StillDown
            && self.retry.is_none()
            && causes::untold(self.incident, self.recipient).is_none()
    }

    fn is_repetition(&self) -> bool {
        self.may_have_arrived(self.kinds[0])
    }

    /// Whether these notices may go into a message of the whole backlog (N17). They may not if they
    /// have failed while others arrived, or if their copies are limited (N11).
    fn may_join_backlog(&self) -> bool {
        let Some(retry) = self.retry else { return true };
        retry.pause_ms.is_some() && !retry.is_overtaken && retry.copies < QUICK_COPIES
    }

    /// Whether these notices have failed, and get one more try in front of the `new` ones. That
    /// keeps the incidents of one subject in order.
    fn precedes(&self, new: &Waiting<'_>) -> bool {
        let Some(retry) = self.retry else { return false };
        let is_earlier = self.incident.subject == new.incident.subject
            && self.incident.number < new.incident.number;
        is_earlier && !self.is_repetition() && retry.pause_ms.is_some() && retry.last <= new.since
    }
}

impl<'a> Outbox<'a> {
    /// Whether the provider has asked for a pause that still lasts, or an operator has.
    pub(crate) fn is_closed(&self) -> bool {
        if self.contact.is_paused {
            return true;
        }
        let Some(failures) = &self.state.failures else { return false };
        as_ms(self.now.since(failures.last)) < failures.asked_ms
    }

    /// Whether a silence has begun for one of the notices of `message`.
    pub(crate) fn is_withheld(&self, message: &OpenMessage) -> bool {
        message.notices.iter().any(|(number, kind)| {
            self.record.incident(*number).is_none_or(|it| self.is_silenced(it, *kind))
        })
    }

    /// The message to begin now, if any.
    pub(crate) fn next_message(&self) -> Option<OpenMessage> {
        let mut waiting = self.waiting();
        let is_held = |it: &Waiting<'_>| {
            cuts::awaits_other_side(self.record, it.incident, it.recipient, self.now)
        };
        // The whole backlog waits, so that it shares one message with the other side's recovery.
        if self.contact.combine.is_some() && waiting.iter().any(is_held) {
            waiting.retain(|it| it.retry.is_none());
        }
        waiting.retain(|it| !is_held(it));

        // A server behind the uplink is reached at the very moment when that outage ends (M28). The
        // loss of a voter may have the same cause, which a slow connection reveals (M10).
        if self.awaits_probes() {
            let usual = self.contact.combine.unwrap_or_default() + CONNECTION_WITHIN;
            let first_due =
                waiting.iter().filter(|it| self.may_be_cut(it)).map(|it| it.since).min();
            let was_slow =
                first_due.is_some_and(|due| self.state.connected > Some(due.after(usual)));
            waiting.retain(|it| !(self.is_about_uplink(it) || was_slow && self.may_be_cut(it)));
        }
        let mut message = self.choose(&waiting)?;
        let needs_connection = |it: &Waiting<'_>| {
            (self.is_about_uplink(it) || self.may_be_cut(it))
                && message.notices.contains(&(it.incident.number, NoticeKind::Down))
                && self.state.connected.is_none_or(|connected| connected < it.incident.since)
        };
        if message.only.is_none()
            && waiting.iter().any(needs_connection)
            && keeps(MonitorRule::ConnectFirst)
        {
            message.plan = BacklogPlan::Connect;
        }
        Some(message)
    }

    fn is_about_uplink(&self, notices: &Waiting<'_>) -> bool {
        self.contact.combine.is_some() && self.uplink_outage == Some(notices.incident.number)
    }

    /// Whether these notices report an open outage that may end with the return of the line.
    fn may_be_cut(&self, notices: &Waiting<'_>) -> bool {
        notices.is_open_outage() && cuts::may_be_due_to_cut(self.record, notices.incident)
    }

    /// Whether a voter has only just connected, so that the nodes are still probing (N17).
    fn awaits_probes(&self) -> bool {
        let wait = self.contact.combine.unwrap_or_default().max(PROBING_MIN);
        self.state.connected.is_some_and(|time| self.now.since(time) < wait)
    }

    /// New notices go first, then failed ones, then those that a mail address has missed.
    fn choose(&self, waiting: &[Waiting<'_>]) -> Option<OpenMessage> {
        if !keeps(MonitorRule::NoticesApart) && waiting.first()?.retry.is_some() {
            return self.of_failed(&waiting[..1]);
        }
        let is_combined = self.contact.combine.is_some() && keeps(MonitorRule::WholeBacklog);
        let plan = if is_combined { self.state.plan() } else { BacklogPlan::Parts };
        // A further message could not arrive sooner than the connection that is being tried.
        if plan == BacklogPlan::Connect && self.state.messages.iter().any(|it| it.plan == plan) {
            return None;
        }
        if let Some(new) = self.of_new(waiting) {
            // A new notice does not wait for another probe.
            let plan = if plan == BacklogPlan::Connect { BacklogPlan::Whole } else { plan };
            return Some(self.with_backlog(new, waiting, plan));
        }
        let has_to_wait = match plan {
            // The notices of the open messages are going to join the others.
            BacklogPlan::Connect => !self.state.messages.is_empty(),
            BacklogPlan::Whole => self.awaits_probes(),
            BacklogPlan::WholeThenParts | BacklogPlan::Parts => false,
        };
        if !has_to_wait && let Some(failed) = self.of_failed(waiting) {
            return Some(self.with_backlog(failed, waiting, plan));
        }
        self.of_missed(waiting)
    }

    /// Adds the ends of its incidents to a combined message that has not reached the provider, and
    /// passes to another voter. It would otherwise report an outage that is over (N17).
    pub(crate) fn add_ends(&self, message: &mut OpenMessage) {
        let is_unread = message.failure.as_ref().is_some_and(|it| it.is_unread);
        if !is_unread || message.is_repetition || self.contact.combine.is_none() {
            return;
        }
        let ends: Vec<_> = message
            .notices
            .iter()
            .filter_map(|(number, _)| self.record.incident(*number))
            .filter_map(|incident| self.due(incident))
            .filter(|due| due.kinds.contains(&NoticeKind::Up))
            .map(|due| (due.incident.number, NoticeKind::Up))
            .collect();
        message.notices.extend(ends);
        message.notices.sort();
        message.notices.dedup();
    }

    /// The incidents that the contact has failed to get for too long (N12).
    pub(crate) fn overdue(&self) -> Vec<u64> {
        if self.contact.is_paused || !keeps(MonitorRule::Otherwise) {
            return Vec::new();
        }
        let all = self.record.incidents.iter().filter_map(|it| self.due(it));
        // The streak of a contact begins only when all voters have failed, which may take a minute.
        let has_old_retry = all
            .clone()
            .filter_map(|it| it.retry)
            .any(|retry| !retry.is_overtaken && self.is_time_for_fallback(retry.since));
        let has_old_streak =
            self.state.failures.as_ref().is_some_and(|it| self.is_time_for_fallback(it.since));
        let is_broken = has_old_streak || (has_old_retry && keeps(MonitorRule::FirstFailureCounts));
        let overdue = all.filter(|it| match it.kinds[0] {
            NoticeKind::Acknowledged => false,
            NoticeKind::Down if is_broken => true,
            NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Up => it
                .retry
                .is_some_and(|retry| retry.is_rejected || self.is_time_for_fallback(retry.since)),
        });
        overdue.map(|it| it.incident.number).collect()
    }

    fn is_time_for_fallback(&self, failing_since: WallTime) -> bool {
        self.now.since(failing_since) >= OTHERWISE_AFTER
    }

    /// Whether that notice about `incident` must not be sent at present.
    fn is_silenced(&self, incident: &Incident, kind: NoticeKind) -> bool {
        if kind == NoticeKind::StillDown && notify::is_dormant(self.record, incident) {
            return true;
        }
        if kind == NoticeKind::Up && notify::awaits_success(self.record, incident) {
            return true;
        }
        // A receiver that keeps alerts open goes on escalating until it is told otherwise, so a
        // silence holds back only what raises an alert (N5).
        if self.contact.keeps_alerts && matches!(kind, NoticeKind::Acknowledged | NoticeKind::Up) {
            return false;
        }
        silences::is_silenced(self.record, incident, self.windows, self.now)
    }

    fn due(&self, incident: &'a Incident) -> Option<Waiting<'a>> {
        let recipient = incident.recipient(&self.state.name)?;
        let due = notify::pending(incident, recipient, self.contact)
            .take_while(|(kind, due)| *due <= self.now && !self.is_silenced(incident, *kind));
        let (kinds, times): (Vec<_>, Vec<_>) = due.unzip();
        let since = times.into_iter().min()?;
        let retry = recipient.retry.as_ref().filter(|retry| retry.kind == kinds[0]);
        Some(Waiting { incident, recipient, kinds, since, retry })
    }

    fn being_sent(&self) -> BTreeSet<u64> {
        self.state.messages.iter().flat_map(|it| &it.notices).map(|(number, _)| *number).collect()
    }

    /// What is due and in no message, in the order of the incidents.
    fn waiting(&self) -> Vec<Waiting<'a>> {
        let being_sent = self.being_sent();
        let free = self.record.incidents.iter().filter(|it| !being_sent.contains(&it.number));
        let mut waiting: Vec<_> = free.filter_map(|incident| self.due(incident)).collect();
        if self.contact.combine.is_some() && !waiting.is_empty() {
            waiting.retain(|it| it.incident.ended.is_none() || !self.is_superseded(it.incident));
            let recent = RecentIncidents::of(self.record, &self.state.name, self.now);
            waiting.retain(|it| recent.next_summary(it.incident).is_none_or(|due| due <= self.now));
            if self.was_reminded() && keeps(MonitorRule::RemindersTogether) {
                waiting.retain(|it| !it.is_new_reminder());
            }
        }
        waiting
    }

    /// Whether the contact knows of an open incident with the subject of the `ended` one. People
    /// would take the late end of the earlier outage for that of the present one. They do need that
    /// end if only a warning is left (M20).
    fn is_superseded(&self, ended: &Incident) -> bool {
        self.record.open_incidents().filter(|open| open.subject == ended.subject).any(|open| {
            let is_milder =
                open.is_warning && !ended.is_warning && keeps(MonitorRule::RecoveryToWarning);
            !is_milder && open.recipient(&self.state.name).is_some_and(Recipient::was_reached)
        })
    }

    /// Whether the contact has got a reminder within its `repeat`. The next ones then wait, and
    /// share a message, however many incidents are open (N4).
    fn was_reminded(&self) -> bool {
        let Some(repeat) = self.contact.repeat else { return false };
        self.record
            .open_incidents()
            .filter_map(|incident| incident.recipient(&self.state.name))
            .any(|it| it.told == Some(NoticeKind::StillDown) && self.now.since(it.at) < repeat)
    }

    /// Whether the pause after the last failure still lasts, if it is cut to `longest`.
    fn is_pausing(&self, longest: Duration) -> bool {
        let Some(failures) = &self.state.failures else { return false };
        as_ms(self.now.since(failures.last)) < failures.pause_ms.min(as_ms(longest))
    }

    /// The message that replaces `part` according to `plan` (N17).
    fn with_backlog(
        &self,
        part: OpenMessage,
        waiting: &[Waiting<'_>],
        plan: BacklogPlan,
    ) -> OpenMessage {
        let numbers: BTreeSet<_> = part.notices.iter().map(|(number, _)| *number).collect();
        let all: Vec<_> = waiting
            .iter()
            .filter(|it| numbers.contains(&it.incident.number) || it.may_join_backlog())
            .collect();
        let may_be_over =
            all.iter().any(|it| it.incident.ended.is_none()) && keeps(MonitorRule::ConnectFirst);
        let plan = match plan {
            BacklogPlan::Parts => return part,
            BacklogPlan::WholeThenParts if all.len() == numbers.len() => return part,
            BacklogPlan::Connect if !may_be_over => BacklogPlan::Whole,
            BacklogPlan::Connect | BacklogPlan::Whole | BacklogPlan::WholeThenParts => plan,
        };
        OpenMessage { plan, ..self.message_of(all) }
    }

    /// A message of notices that have not failed yet.
    fn of_new(&self, waiting: &[Waiting<'_>]) -> Option<OpenMessage> {
        let new: Vec<_> = waiting.iter().filter(|it| it.retry.is_none()).collect();
        let oldest = new.iter().map(|it| it.since).min()?;
        let is_early = self.contact.combine.is_some_and(|span| self.now.since(oldest) < span);
        if is_early && keeps(MonitorRule::Combine) {
            return None;
        }
        if self.is_pausing(NEW_PAUSE_MAX) {
            return None;
        }
        let chosen = waiting
            .iter()
            .filter(|it| it.retry.is_none() || new.iter().any(|new| it.precedes(new)));
        Some(self.message_of(chosen.collect()))
    }

    /// A message of notices whose pause is over. The longer they fail, the fewer go together: that
    /// separates one that the provider cannot take from the others, and spares a provider that is
    /// down. Open outages go first, and among them the one that has waited longest (N10).
    fn of_failed(&self, waiting: &[Waiting<'_>]) -> Option<OpenMessage> {
        let mut due = Vec::new();
        for notices in waiting {
            if let Some(retry) = notices.retry
                && self.is_retry_due(notices.recipient, retry)
            {
                due.push((retry, notices));
            }
        }
        due.sort_by_key(|(retry, it)| (!it.is_open_outage(), retry.last));
        let &(first_retry, first) = due.first()?;
        let is_open_outage = first.is_open_outage();
        let rounds = first_retry.rounds;

        // New notices that keep failing renew the pause. An open outage waits out only one.
        let waited_ms = as_ms(self.now.since(first_retry.last));
        let has_waited = self.state.failures.as_ref().is_none_or(|it| waited_ms >= it.pause_ms);
        let pause_max = if is_open_outage && has_waited { NEW_PAUSE_MAX } else { Duration::MAX };
        if self.is_pausing(pause_max) {
            return None;
        }

        let mut retries = waiting.iter().filter_map(|it| it.retry);
        let is_late = is_open_outage && self.now.since(first_retry.since) >= TOGETHER_MAX;
        let is_split = is_late || retries.any(|it| it.rounds >= TOGETHER_FOR);
        // Without a failed round since the contact has recovered, no notice is under suspicion.
        if is_split && rounds > 0 && keeps(MonitorRule::SplitMessages) {
            let halvings = rounds.saturating_sub(TOGETHER_FOR) + 1;
            due.retain(|(retry, it)| {
                it.is_open_outage() == is_open_outage && retry.rounds == rounds
            });
            due.truncate(due.len().checked_shr(halvings).unwrap_or(0).max(1));
        }
        due.sort_by_key(|(_, it)| it.incident.number);
        Some(self.message_of(due.into_iter().map(|(_, it)| it).collect()))
    }

    /// Whether the pause after the last failure of a notice is over.
    fn is_retry_due(&self, recipient: &Recipient, retry: &Retry) -> bool {
        let Some(pause_ms) = retry.pause_ms else { return false };
        let mut last = retry.last;
        // A notice that was given up only tests whether the contact works, as any attempt does.
        if recipient.is_given_up
            && let Some(failures) = &self.state.failures
        {
            last = last.max(failures.last);
        }
        as_ms(self.now.since(last)) >= pause_ms
    }

    /// The message for `chosen`, which is not empty. Notices that are sent one by one share a
    /// message only if all or none of them are repetitions.
    fn message_of(&self, chosen: Vec<&Waiting<'_>>) -> OpenMessage {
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

    /// A mail for one address, with what only the other addresses have got (N10).
    fn of_missed(&self, waiting: &[Waiting<'_>]) -> Option<OpenMessage> {
        if self.is_pausing(Duration::MAX) || !keeps(MonitorRule::EachAddress) {
            return None;
        }
        let mut excluded = self.being_sent();
        excluded.extend(waiting.iter().map(|it| it.incident.number));
        let mut missed = Vec::new();
        for incident in &self.record.incidents {
            let Some(recipient) = incident.recipient(&self.state.name) else { continue };
            let Some(kind) = recipient.told else { continue };
            if recipient.missed_by.is_empty() || excluded.contains(&incident.number) {
                continue;
            }
            let is_current = incident.ended.is_none() || self.now.since(recipient.at) < RETRY_FOR;
            if is_current && !self.is_silenced(incident, kind) {
                missed.push((&recipient.missed_by, (incident.number, kind)));
            }
        }
        let address = missed
            .iter()
            .flat_map(|(addresses, _)| *addresses)
            .find(|address| self.may_retry_address(address))?;
        let notices = missed
            .iter()
            .filter(|(addresses, _)| addresses.contains(address))
            .map(|(_, notice)| *notice)
            .collect();
        Some(OpenMessage { notices, only: Some(address.clone()), ..OpenMessage::default() })
    }

    /// Whether the server has not refused `address` for good, and the pause for it is over.
    fn may_retry_address(&self, address: &str) -> bool {
        self.state.addresses.iter().filter(|it| it.address == address).all(|it| {
            !it.is_refused && as_ms(self.now.since(it.failures.last)) >= it.failures.pause_ms
        })
    }
}

/// What is sent for `open`. Every voter derives the same from the committed record (N8).
pub fn message(
    record: &Record,
    state: &ContactState,
    open: &OpenMessage,
    now: WallTime,
) -> ContactMessage {
    let notices = open.notices.iter().filter_map(|(number, kind)| {
        let mut notice = notice(record.incident(*number)?, *kind, &state.name);
        if open.only.is_some() {
            // The other addresses have got this reminder, so it is counted already.
            notice.reminders = notice.reminders.saturating_sub(1);
        }
        Some(notice)
    });
    let recent = RecentIncidents::of(record, &state.name, now);
    let mut incidents = open.notices.iter().filter_map(|(number, _)| record.incident(*number));
    // Deliveries are dated only for a contact that combines notices, and only that has a limit.
    let is_summary =
        !state.delivered.is_empty() && incidents.all(|it| recent.next_summary(it).is_some());
    ContactMessage {
        contact: state.name.clone(),
        notices: notices.collect(),
        is_repetition: open.is_repetition && keeps(MonitorRule::MarkRepetition),
        is_summary,
        only_connects: open.plan == BacklogPlan::Connect,
        only: open.only.clone(),
    }
}

/// The incidents that `contact` believes to be open or to have just ended, for a receiver that
/// forgets them unless they are sent again and again.
pub fn refresh(record: &Record, contact: &Name, now: WallTime) -> Option<ContactMessage> {
    let mut notices = Vec::new();
    for incident in &record.incidents {
        let Some(recipient) = incident.recipient(contact) else { continue };
        let Some(told) = recipient.told else { continue };
        if told == NoticeKind::Up && now.since(recipient.at) < RESOLVED_REFRESHED_FOR {
            notices.push(notice(incident, NoticeKind::Up, contact));
        } else if incident.ended.is_none() {
            notices.push(notice(incident, NoticeKind::Down, contact));
        }
    }
    if notices.is_empty() {
        return None;
    }
    Some(ContactMessage::new(contact.clone(), notices))
}

fn notice(incident: &Incident, kind: NoticeKind, contact: &Name) -> Notice {
    let reminders = incident.recipient(contact).map_or(0, |recipient| recipient.reminders);
    Notice { kind, reminders, incident: incident.clone() }
}
