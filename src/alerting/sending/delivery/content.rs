//! Builds the content of a message. For each notice in a message, the replicated incident record
//! stores only an incident number and a kind, so the details are looked up here.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::message::{ContactMessage, Notice};
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::RecentIncidents;
use crate::record::{BacklogPlan, ContactState, Incident, NoticeKind, OpenMessage, Record};

/// How long a resolved alert keeps being resent. Alertmanager expects this of its clients (see
/// `docs/alerts_api.md` in its repository).
const RESOLVED_REFRESHED_FOR: Duration = Duration::from_mins(5);

/// Builds the content of the pending message `open`. Every voter derives the same content from the
/// committed record (N8).
pub fn message(
    record: &Record,
    state: &ContactState,
    open: &OpenMessage,
    now: WallTime,
) -> ContactMessage {
    let notices = open.notices.iter().filter_map(|(number, kind)| {
        let mut notice = notice(record.incident(*number)?, *kind, &state.name);
        if open.only.is_some() {
            // This mail repeats a notice for one address that missed it. If the notice is a
            // reminder, it shows the number of earlier reminders. That number has gone up by one
            // since the other addresses got their copy, so undo the increment.
            notice.reminders = notice.reminders.saturating_sub(1);
        }
        Some(notice)
    });

    let recent = RecentIncidents::of(record, &state.name, now);
    let mut incidents = open.notices.iter().filter_map(|(number, _)| record.incident(*number));
    // A message is a summary if all its incidents are over the hourly limit on alerts. Only
    // contacts with the `combine` option get summaries. `delivered` is only ever filled for these
    // contacts, so it stands in for that option here.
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

/// Builds a message that repeats the open and the recently ended incidents that were reported to
/// `contact`. This is for receivers such as Alertmanager, which forget an alert unless it is resent
/// regularly.
pub fn refresh(record: &Record, contact: &Name, now: WallTime) -> Option<ContactMessage> {
    let mut notices = Vec::new();
    for incident in &record.incidents {
        let Some(recipient) = incident.recipient(contact) else { continue };
        let Some(last_notice) = recipient.told else { continue };
        if last_notice == NoticeKind::Up && now.since(recipient.at) < RESOLVED_REFRESHED_FOR {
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
