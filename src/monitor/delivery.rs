//! Delivery to one contact: when an attempt begins, and what follows from its outcome (N2-N4).
//!
//! ```text
//! due ──► sending (committed) ──► accepted ──► delivered (committed)
//!  ▲         │  ▲   └─ no answer, or its master is gone ─┐
//!  └ failed ─┘  └────── the same notices, marked ────────┘
//! ```

use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use crate::monitor::config::{ContactPolicy, MonitorConfig, Name};
use crate::monitor::message::{
    ContactMessage, Notice, NoticeOutcome, Receipt, SEPARATE_MAX, SendFailure, SendFailureKind,
};
use crate::monitor::mutant::{MonitorRule, keeps};
use crate::monitor::observation::{REASON_BYTES_MAX, one_line};
use crate::monitor::record::{ContactState, FailureStreak, Incident, NoticeKind, Record, Subject};
use crate::monitor::time::{WallTime, as_ms};
use crate::monitor::{incidents, notify};

/// Most messages in an hour for a contact that people read (N4).
pub const HOURLY_MAX: usize = 20;
/// The time between the summaries that follow them.
pub const SUMMARY_INTERVAL: Duration = Duration::from_secs(15 * 60);
const HOUR: Duration = Duration::from_secs(3600);
/// The pause after the first failure. It doubles with each further one (N3).
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long a notice is tried (N3).
const RETRY_FOR: Duration = Duration::from_secs(24 * 3600);
/// The same if the provider rejects it: time to correct a password, after which the notice must no
/// longer hold up those behind it.
const RETRY_REJECTED_FOR: Duration = Duration::from_secs(15 * 60);
/// A contact that has failed for this long is an incident (N3).
const FAILING_AFTER: Duration = Duration::from_secs(60);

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

/// The notices of the attempt that has to begin now; none if there is nothing to send, or it is too
/// early.
pub(super) fn next_attempt(
    record: &Record,
    (state, contact): (&ContactState, &ContactPolicy),
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> Option<Vec<(u64, NoticeKind)>> {
    let is_pausing = |it: &FailureStreak| as_ms(now.since(it.last)) < it.pause_ms;
    if contact.is_paused || state.attempt.is_some() || state.failures.iter().any(is_pausing) {
        return None;
    }
    if state.is_repetition {
        return Some(state.sending.clone());
    }
    let (mut notices, mut oldest) = (Vec::new(), now);
    for incident in &record.incidents {
        let Some(recipient) = incident.recipient(&state.name) else { continue };
        for (kind, due) in notify::pending(incident, recipient, contact) {
            if due <= now && !notify::is_silenced(record, incident, windows, now) {
                notices.push((incident.number, kind));
                oldest = oldest.min(due);
            }
        }
    }
    let is_early = contact.combine.is_some_and(|span| {
        let is_recent = |last: &WallTime| now.since(*last) < SUMMARY_INTERVAL;
        now.since(oldest) < span && keeps(MonitorRule::Combine)
            || is_at_limit(state, now) && state.delivered.last().is_some_and(is_recent)
    });
    if contact.combine.is_none() {
        notices.truncate(SEPARATE_MAX);
    }
    (!is_early && !notices.is_empty()).then_some(notices)
}

fn is_at_limit(state: &ContactState, now: WallTime) -> bool {
    state.delivered.iter().filter(|time| now.since(**time) < HOUR).count() >= HOURLY_MAX
        && keeps(MonitorRule::HourlyLimit)
}

/// The message of the contact's present attempt.
pub(super) fn message(record: &Record, state: &ContactState, now: WallTime) -> ContactMessage {
    let notices = state.sending.iter().filter_map(|(number, kind)| {
        record.incident(*number).map(|incident| notice(incident, *kind, &state.name))
    });
    ContactMessage {
        contact: state.name.clone(),
        notices: notices.collect(),
        is_repetition: state.is_repetition && keeps(MonitorRule::MarkRepetition),
        is_summary: is_at_limit(state, now),
        only: None,
    }
}

/// The incidents that `contact` believes to be open, for a receiver that forgets them unless they
/// are sent again and again.
#[must_use]
pub fn refresh(record: &Record, contact: &Name) -> Option<ContactMessage> {
    let is_known = |it: &&Incident| it.recipient(contact).is_some_and(|it| it.told.is_some());
    let known = record.open_incidents().filter(is_known);
    let notices: Vec<_> = known.map(|it| notice(it, NoticeKind::Down, contact)).collect();
    (!notices.is_empty()).then(|| ContactMessage::new(contact.clone(), notices))
}

fn notice(incident: &Incident, kind: NoticeKind, contact: &Name) -> Notice {
    let reminders = incident.recipient(contact).map_or(0, |recipient| recipient.reminders);
    Notice { kind, reminders, incident: incident.clone() }
}

/// The master of the attempt to the contact at `index` is gone, and nobody knows its outcome (N2).
pub(super) fn abandon(record: &mut Record, index: usize, now: WallTime) {
    let state = &mut record.contacts[index];
    (state.attempt, state.is_repetition) = (None, true);
    if !keeps(MonitorRule::Resend) {
        state.is_repetition = false;
        let name = state.name.clone();
        for sent in mem::take(&mut state.sending) {
            conclude(record, &name, sent, Conclusion::Delivered, now);
        }
    }
}

/// Records the outcome of an attempt, unless that was recorded or abandoned before.
pub(super) fn receive(
    record: &mut Record,
    config: &MonitorConfig,
    Receipt { attempt, outcome }: &Receipt,
    now: WallTime,
) {
    let Some(index) = record.contacts.iter().position(|it| it.attempt == Some(*attempt)) else {
        return;
    };
    let state = &mut record.contacts[index];
    let Some((name, contact)) = config.contacts.get_key_value(&state.name) else { return };
    state.attempt = None;
    let (mut delivered, mut rest) = (Vec::new(), Vec::new());
    for (index, sent) in mem::take(&mut state.sending).into_iter().enumerate() {
        let is_delivered = *outcome.of(index) == NoticeOutcome::Delivered;
        if is_delivered { delivered.push(sent) } else { rest.push(sent) }
    }
    if !delivered.is_empty() {
        if contact.combine.is_some() {
            state.delivered.drain(..state.delivered.len().saturating_sub(HOURLY_MAX - 1));
            state.delivered.push(now);
        }
        note_success(record, name, now);
    }
    for sent in delivered {
        conclude(record, name, sent, Conclusion::Delivered, now);
    }
    let mut is_repetition = record.contacts[index].is_repetition;
    let failure =
        outcome.failure().filter(|it| it.kind != SendFailureKind::LeaseEnded && !rest.is_empty());
    if let Some(failure) = failure {
        // Of separate notices only the first was tried.
        let tried = if contact.combine.is_some() { rest.len() } else { rest.len().min(1) };
        if failure.kind == SendFailureKind::Unanswered && !is_repetition {
            is_repetition = true;
            rest.truncate(tried);
        }
        let since = note_failure(record, index, failure, now);
        let fallback = contact.otherwise.as_ref();
        let fallback = fallback.filter(|it| config.contacts.get(*it).is_some_and(|c| !c.is_paused));
        let (limit, affected) = match (failure.kind == SendFailureKind::Rejected, fallback) {
            _ if !keeps(MonitorRule::Retry) => (Duration::ZERO, tried),
            (true, Some(_)) => (Duration::ZERO, tried),
            (true, None) => (RETRY_REJECTED_FOR, tried),
            (false, _) => (RETRY_FOR, rest.len()),
        };
        let untried = rest.split_off(affected);
        rest.retain(|sent| {
            let due = due_since(record, (name, contact), *sent).unwrap_or(since);
            let is_over = now.since(due.max(since)) >= limit;
            if is_over {
                record.contacts[index].given_up += 1;
                conclude(record, name, *sent, Conclusion::GivenUp(fallback), now);
            }
            !is_over
        });
        rest.extend(untried);
    }
    // What certainly did not arrive is due again, and is combined with what has come up since.
    let state = &mut record.contacts[index];
    state.is_repetition = is_repetition && !rest.is_empty();
    state.sending = if is_repetition { rest } else { Vec::new() };
}

/// Since when a notice is due. That of an end is not due before that of its beginning.
fn due_since(
    record: &Record,
    (name, contact): (&Name, &ContactPolicy),
    (number, kind): (u64, NoticeKind),
) -> Option<WallTime> {
    let incident = record.incident(number)?;
    let pending = notify::pending(incident, incident.recipient(name)?, contact);
    pending.filter(|(other, _)| *other <= kind).map(|(_, due)| due).max()
}

/// What became of a notice.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Conclusion<'a> {
    Delivered,
    /// This contact, if any, is told instead (N3).
    GivenUp(Option<&'a Name>),
}

fn conclude(
    record: &mut Record,
    contact: &Name,
    (number, kind): (u64, NoticeKind),
    conclusion: Conclusion<'_>,
    now: WallTime,
) {
    let Some(index) = record.index_of(number) else { return };
    let incident = &mut record.incidents[index];
    if let Some(recipient) = incident.recipients.iter_mut().find(|it| it.contact == *contact) {
        (recipient.told, recipient.at, recipient.settled) = (Some(kind), now, None);
        recipient.reminders += u32::from(kind == NoticeKind::StillDown);
        recipient.is_given_up = conclusion != Conclusion::Delivered;
    }
    if let Conclusion::GivenUp(Some(fallback)) = conclusion {
        notify::add_recipient(incident, fallback, now);
    }
}

/// Something has reached `contact`: it is not failing.
pub(super) fn note_success(record: &mut Record, contact: &Name, now: WallTime) {
    for state in record.contacts.iter_mut().filter(|state| state.name == *contact) {
        state.failures = None;
    }
    for incident in record.incidents.iter_mut().filter(|it| it.subject.is_contact(contact)) {
        incident.ended.get_or_insert(now);
    }
}

/// Sets the pause before the next attempt, and opens an incident about a contact that keeps failing
/// (N3). Returns since when it fails.
fn note_failure(
    record: &mut Record,
    index: usize,
    failure: &SendFailure,
    now: WallTime,
) -> WallTime {
    let state = &mut record.contacts[index];
    let (since, before) = state.failures.as_ref().map_or((now, 0), |it| (it.since, it.count));
    let backoff = PAUSE_MIN.saturating_mul(2_u32.saturating_pow(before)).min(PAUSE_MAX);
    let asked_ms = if keeps(MonitorRule::RetryAfter) { failure.retry_after_ms } else { None };
    let failures = state.failures.insert(FailureStreak {
        since,
        last: now,
        count: before.saturating_add(1),
        pause_ms: as_ms(backoff).max(asked_ms.unwrap_or(0).min(as_ms(RETRY_FOR))),
        reason: one_line(&failure.reason, REASON_BYTES_MAX).into(),
    });
    let is_failing = failure.kind == SendFailureKind::Rejected
        || now.since(since) >= FAILING_AFTER
        || failures.pause_ms > as_ms(PAUSE_MAX);
    let (subject, reason) = (Subject::Contact(state.name.clone()), failures.reason.clone());
    if is_failing && !record.open_incidents().any(|incident| incident.subject == subject) {
        incidents::begin(record, subject, reason, now);
    }
    since
}
