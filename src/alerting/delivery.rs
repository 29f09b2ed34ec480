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
use crate::noise::RecentIncidents;
use crate::outcome::{QUICK_COPIES, RETRY_FOR, TOGETHER_FOR};
use crate::record::{
    BacklogPlan, ContactState, Incident, NoticeKind, OpenMessage, Recipient, Record, Retry,
};
use crate::{notify, spreading};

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
pub(super) const PROBING_MIN: Duration = Duration::from_secs(5);
/// Alertmanager expects a resolved alert again for this long (its `docs/alerts_api.md`).
const RESOLVED_REFRESHED_FOR: Duration = Duration::from_secs(5 * 60);

/// Gives each contact of `config` its state, and drops those of removed contacts.
pub(super) fn follow_config(record: &mut Record, config: &MonitorConfig) {
    if !record.contacts.iter().map(|state| &state.name).eq(config.contacts.keys()) {
        let state_of = |name: &Name| {
            let known = record.contacts.iter().find(|state| state.name == *name).cloned();
            known.unwrap_or_else(|| ContactState { name: name.clone(), ..ContactState::default() })
        };
        record.contacts = config.contacts.keys().map(state_of).collect();
    }
}

/// What may be sent to one contact at one moment.
pub(super) struct Outbox<'a> {
    pub(super) record: &'a Record,
    pub(super) state: &'a ContactState,
    pub(super) contact: &'a ContactPolicy,
    /// The checks that are in a maintenance window.
    pub(super) windows: &'a BTreeSet<Name>,
    /// The number of the open outage of the uplink.
    pub(super) uplink_outage: Option<u64>,
    pub(super) now: WallTime,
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
        self.recipient.unconfirmed >= Some(kind)
    }

    fn is_open_outage(&self) -> bool {
        self.incident.ended.is_none() && self.kinds[0] == NoticeKind::Down
    }

    fn is_new_reminder(&self) -> bool {
        self.kinds[0] == NoticeKind::StillDown
            && self.retry.is_none()
            && spreading::untold(self.incident, self.recipient).is_none()
    }

    fn is_repetition(&self) -> bool {
        self.may_have_arrived(self.kinds[0])
    }
}

impl<'a> Outbox<'a> {
    /// Whether the provider has asked for a pause that still lasts, or an operator has.
    pub(super) fn is_closed(&self) -> bool {
        let mut failures = self.state.failures.iter();
        self.contact.is_paused || failures.any(|it| as_ms(self.now.since(it.last)) < it.asked_ms)
    }

    /// Whether a silence has begun for one of the notices of `message`.
    pub(super) fn is_withheld(&self, message: &OpenMessage) -> bool {
        message.notices.iter().any(|(number, kind)| {
            self.record.incident(*number).is_none_or(|it| self.is_silenced(it, *kind))
        })
    }

    /// The message to begin now, if any.
    pub(super) fn next_message(&self) -> Option<OpenMessage> {
        let mut waiting = self.waiting();
        let uplink = self.uplink_outage.and_then(|number| self.record.incident(number));
        let Some(uplink) = uplink.filter(|_| self.contact.combine.is_some()) else {
            return self.choose(&waiting);
        };
        // A server behind the uplink is reached at the very moment when that outage ends (M28).
        waiting.retain(|it| it.incident.number != uplink.number || !self.awaits_probes());
        let mut message = self.choose(&waiting)?;
        if message.notices.contains(&(uplink.number, NoticeKind::Down))
            && message.only.is_none()
            && self.state.connected < Some(uplink.since)
            && keeps(MonitorRule::ConnectFirst)
        {
            message.plan = BacklogPlan::Connect;
        }
        Some(message)
    }

    /// Whether a voter has only just connected, so that the nodes are still probing (N17).
    fn awaits_probes(&self) -> bool {
        let wait = self.contact.combine.unwrap_or_default().max(PROBING_MIN);
        self.state.connected.is_some_and(|time| self.now.since(time) < wait)
    }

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
        let failed = self.of_failed(waiting).filter(|_| !has_to_wait);
        failed.map(|it| self.with_backlog(it, waiting, plan)).or_else(|| self.of_missed(waiting))
    }

    /// Adds the ends of its incidents to a combined message that has not reached the provider, and
    /// passes to another voter. It would otherwise report an outage that is over (N17).
    pub(super) fn add_ends(&self, message: &mut OpenMessage) {
        let is_unread = message.failure.as_ref().is_some_and(|it| it.is_unread);
        if !is_unread || message.is_repetition || self.contact.combine.is_none() {
            return;
        }
        let due = message.notices.iter().filter_map(|it| self.due(self.record.incident(it.0)?));
        let ended = due.filter(|it| it.kinds.contains(&NoticeKind::Up));
        let ends: Vec<_> = ended.map(|it| (it.incident.number, NoticeKind::Up)).collect();
        message.notices.extend(ends);
        message.notices.sort();
        message.notices.dedup();
    }

    /// The incidents that the contact has failed to get for too long (N12).
    pub(super) fn overdue(&self) -> Vec<u64> {
        let is_old = |since: WallTime| self.now.since(since) >= OTHERWISE_AFTER;
        if self.contact.is_paused || !keeps(MonitorRule::Otherwise) {
            return Vec::new();
        }
        let all = self.record.incidents.iter().filter_map(|it| self.due(it));
        // The streak of a contact begins only when all voters have failed, which may take a minute.
        let mut retries = all.clone().filter_map(|it| it.retry);
        let is_broken = self.state.failures.as_ref().is_some_and(|it| is_old(it.since))
            || retries.any(|it| !it.is_overtaken && is_old(it.since))
                && keeps(MonitorRule::FirstFailureCounts);
        let overdue = all.filter(|it| match it.kinds[0] {
            NoticeKind::Acknowledged => false,
            NoticeKind::Down if is_broken => true,
            NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Up => {
                it.retry.is_some_and(|retry| retry.is_rejected || is_old(retry.since))
            }
        });
        overdue.map(|it| it.incident.number).collect()
    }

    /// A receiver that keeps alerts open goes on escalating until it is told otherwise, so a
    /// silence holds back only what raises one (N5).
    fn is_silenced(&self, incident: &Incident, kind: NoticeKind) -> bool {
        let is_calming = matches!(kind, NoticeKind::Acknowledged | NoticeKind::Up);
        !(is_calming && self.contact.keeps_alerts)
            && notify::is_silenced(self.record, incident, self.windows, self.now)
            || kind == NoticeKind::StillDown && notify::is_dormant(self.record, incident)
            || kind == NoticeKind::Up && notify::awaits_success(self.record, incident)
    }

    fn due(&self, incident: &'a Incident) -> Option<Waiting<'a>> {
        let recipient = incident.recipient(&self.state.name)?;
        let due = notify::pending(incident, recipient, self.contact)
            .take_while(|(kind, due)| *due <= self.now && !self.is_silenced(incident, *kind));
        let mut due = due.peekable();
        due.peek()?;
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
        // People would take the late end of an earlier outage for that of the present one. They
        // do need it if only a warning is left (M20).
        let is_superseded = |old: &Incident| {
            self.record.open_incidents().any(|new| {
                let is_milder =
                    new.is_warning && !old.is_warning && keeps(MonitorRule::RecoveryToWarning);
                let is_alike = new.subject == old.subject && !is_milder;
                let recipient = new.recipient(&self.state.name).filter(|_| is_alike);
                recipient.is_some_and(|it| it.told.is_some() && !it.is_given_up)
            })
        };
        if self.contact.combine.is_some() && !waiting.is_empty() {
            waiting.retain(|it| it.incident.ended.is_none() || !is_superseded(it.incident));
            let recent = RecentIncidents::of(self.record, &self.state.name, self.now);
            waiting.retain(|it| recent.next_summary(it.incident) <= Some(self.now));
            if self.was_reminded() && keeps(MonitorRule::RemindersTogether) {
                waiting.retain(|it| !it.is_new_reminder());
            }
        }
        waiting
    }

    /// Whether the contact has got a reminder within its `repeat`. The next ones then wait, and
    /// share a message, however many incidents are open (N4).
    fn was_reminded(&self) -> bool {
        let mut told = self.record.open_incidents().filter_map(|it| it.recipient(&self.state.name));
        told.any(|it| {
            it.told == Some(NoticeKind::StillDown)
                && Some(self.now.since(it.at)) < self.contact.repeat
        })
    }

    /// Whether the pause after the last failure still lasts, if it is cut to `longest`.
    fn is_pausing(&self, longest: Duration) -> bool {
        let mut failures = self.state.failures.iter();
        failures.any(|it| as_ms(self.now.since(it.last)) < it.pause_ms.min(as_ms(longest)))
    }

    /// The message that replaces `part` according to `plan` (N17). It leaves out the notices that have
    /// failed while others arrived, and those whose copies are limited (N11).
    fn with_backlog(
        &self,
        part: OpenMessage,
        waiting: &[Waiting<'_>],
        plan: BacklogPlan,
    ) -> OpenMessage {
        let numbers: BTreeSet<_> = part.notices.iter().map(|(number, _)| *number).collect();
        let may_join =
            |it: &Retry| it.pause_ms.is_some() && !it.is_overtaken && it.copies < QUICK_COPIES;
        let all = waiting
            .iter()
            .filter(|it| numbers.contains(&it.incident.number) || it.retry.is_none_or(may_join));
        let all: Vec<_> = all.collect();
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
        if is_early && keeps(MonitorRule::Combine) || self.is_pausing(NEW_PAUSE_MAX) {
            return None;
        }
        // What has failed about the same subject gets one more try in front, to keep their order.
        let precedes = |old: &Waiting<'_>, retry: &Retry| {
            let is_later = |it: &&Waiting<'_>| {
                it.incident.subject == old.incident.subject
                    && it.incident.number > old.incident.number
            };
            !old.is_repetition()
                && retry.pause_ms.is_some()
                && new.iter().copied().filter(is_later).any(|it| retry.last <= it.since)
        };
        let chosen = waiting.iter().filter(|it| it.retry.is_none_or(|retry| precedes(it, retry)));
        Some(self.message_of(chosen.collect()))
    }

    /// A message of notices whose pause is over. The longer they fail, the fewer go together: that
    /// separates one that the provider cannot take from the others, and spares a provider that is
    /// down. Open outages go first, and among them the one that has waited longest (N10).
    fn of_failed(&self, waiting: &[Waiting<'_>]) -> Option<OpenMessage> {
        let contact_failed = self.state.failures.as_ref().map(|it| it.last);
        let due = waiting.iter().filter_map(|it| {
            let retry = it.retry?;
            // Any attempt shows whether the contact works again.
            let probed = contact_failed.filter(|_| it.recipient.is_given_up);
            let last = probed.map_or(retry.last, |probed| probed.max(retry.last));
            (as_ms(self.now.since(last)) >= retry.pause_ms?).then_some((retry, it))
        });
        let mut due: Vec<_> = due.collect();
        due.sort_by_key(|(retry, it)| (!it.is_open_outage(), retry.last));
        let class = |(retry, it): &(&Retry, &Waiting<'_>)| (it.is_open_outage(), retry.rounds);
        let first @ (is_open_outage, rounds) = due.first().map(class)?;
        // New notices that keep failing renew the pause. An open outage waits out only one.
        let waited = as_ms(self.now.since(due[0].0.last));
        let has_waited = self.state.failures.iter().all(|it| waited >= it.pause_ms);
        if self.is_pausing(if is_open_outage && has_waited { NEW_PAUSE_MAX } else { Duration::MAX })
        {
            return None;
        }
        let mut retries = waiting.iter().filter_map(|it| it.retry);
        let is_late = is_open_outage && self.now.since(due[0].0.since) >= TOGETHER_MAX;
        let is_split = is_late || retries.any(|it| it.rounds >= TOGETHER_FOR);
        // Without a failed round since the contact has recovered, no notice is under suspicion.
        if is_split && rounds > 0 && keeps(MonitorRule::SplitMessages) {
            let halvings = rounds.saturating_sub(TOGETHER_FOR) + 1;
            due.retain(|it| class(it) == first);
            due.truncate(due.len().checked_shr(halvings).unwrap_or(0).max(1));
        }
        due.sort_by_key(|(_, it)| it.incident.number);
        Some(self.message_of(due.into_iter().map(|(_, it)| it).collect()))
    }

    /// `chosen` is not empty. Separate notices share a message only if all or none need the mark.
    fn message_of(&self, chosen: Vec<&Waiting<'_>>) -> OpenMessage {
        let is_combined = self.contact.combine.is_some();
        let is_repetition = match is_combined {
            true => chosen.iter().any(|it| it.is_repetition()),
            false => chosen[0].is_repetition(),
        };
        let notices = chosen.iter().flat_map(|it| {
            let fits = move |kind: &&_| is_combined || it.may_have_arrived(**kind) == is_repetition;
            it.kinds.iter().take_while(fits).map(|kind| (it.incident.number, *kind))
        });
        let notices = notices.take(if is_combined { usize::MAX } else { SEPARATE_MAX }).collect();
        OpenMessage { notices, is_repetition, ..OpenMessage::default() }
    }

    /// A mail for one address, with what only the other addresses have got (N10).
    fn of_missed(&self, waiting: &[Waiting<'_>]) -> Option<OpenMessage> {
        let mut excluded = self.being_sent();
        excluded.extend(waiting.iter().map(|it| it.incident.number));
        let is_ready = |address: &&String| {
            self.state.addresses.iter().filter(|it| it.address == **address).all(|it| {
                !it.is_refused && as_ms(self.now.since(it.failures.last)) >= it.failures.pause_ms
            })
        };
        let missed = self.record.incidents.iter().filter_map(|incident| {
            let recipient = incident.recipient(&self.state.name)?;
            let kind = recipient.told.filter(|_| !recipient.missed_by.is_empty())?;
            let is_wanted = (incident.ended.is_none() || self.now.since(recipient.at) < RETRY_FOR)
                && !excluded.contains(&incident.number)
                && !self.is_silenced(incident, kind);
            is_wanted.then_some((&recipient.missed_by, (incident.number, kind)))
        });
        let missed: Vec<_> = missed.collect();
        let address = missed.iter().flat_map(|(addresses, _)| *addresses).find(is_ready)?;
        let notices = missed.iter().filter(|(addresses, _)| addresses.contains(address));
        let notices = notices.map(|(_, notice)| *notice).collect();
        let message =
            OpenMessage { notices, only: Some(address.clone()), ..OpenMessage::default() };
        (!self.is_pausing(Duration::MAX) && keeps(MonitorRule::EachAddress)).then_some(message)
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
        // The other addresses have got this reminder, so it is counted already.
        notice.reminders = notice.reminders.saturating_sub(open.only.is_some().into());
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
    let notices = record.incidents.iter().filter_map(|incident| {
        let recipient = incident.recipient(contact)?;
        let kind = match recipient.told? {
            NoticeKind::Up if now.since(recipient.at) < RESOLVED_REFRESHED_FOR => NoticeKind::Up,
            NoticeKind::Up
            | NoticeKind::Down
            | NoticeKind::StillDown
            | NoticeKind::Acknowledged => incident.ended.is_none().then_some(NoticeKind::Down)?,
        };
        Some(notice(incident, kind, contact))
    });
    let notices: Vec<_> = notices.collect();
    (!notices.is_empty()).then(|| ContactMessage::new(contact.clone(), notices))
}

fn notice(incident: &Incident, kind: NoticeKind, contact: &Name) -> Notice {
    let reminders = incident.recipient(contact).map_or(0, |recipient| recipient.reminders);
    Notice { kind, reminders, incident: incident.clone() }
}
