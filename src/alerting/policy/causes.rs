//! Tracks the causes that share one incident, and triggers a reminder when a new cause appears
//! (M32).

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::hash::stable_hash;
use crate::mutant::{MonitorRule, keeps};
use crate::policy::noise::SUMMARY_INTERVAL;
use crate::record::{Incident, IncidentCause, Recipient};

/// The maximum number of causes per incident. This also limits the number of reminders that a probe
/// with constantly changing output can trigger.
pub(crate) const CAUSES_MAX: usize = 16;

impl IncidentCause {
    /// Creates a cause whose key is derived from `id` and from a probe's output `text`. Words that
    /// contain digits are ignored, because numbers change while the cause stays the same.
    pub fn new(id: &str, text: &str, node: Option<Name>) -> Self {
        let words = text.split_whitespace().filter(|word| !word.contains(char::is_numeric));
        let key = stable_hash(words.chain([id]).flat_map(str::bytes));
        Self { key, node, is_over: false }
    }
}

/// Returns whether `cause` requires a new alert to the contacts of `incident`.
///
/// A new cause normally requires one. A cause that was resolved and has come back may be
/// intermittent, so its alerts are rate-limited by `may_remind_again`.
pub(crate) fn requires_alert(incident: &Incident, cause: &IncidentCause, now: WallTime) -> bool {
    let causes = &incident.causes;
    let requires_alert = match causes.iter().find(|it| it.key == cause.key) {
        Some(known) => known.is_over && may_remind_again(incident, now),
        None if causes.len() < CAUSES_MAX => true,
        // The cause is new, but the list is full. Alert only if it can take the place of a resolved
        // cause, and the contacts were not recently alerted about another cause.
        None => causes.iter().any(|it| it.is_over) && may_remind_again(incident, now),
    };
    requires_alert && keeps(MonitorRule::NewCause)
}

/// Adds an active cause to `incident`. If the list is full, the new cause replaces a resolved one.
pub(crate) fn add_cause(incident: &mut Incident, cause: IncidentCause) {
    let causes = &mut incident.causes;
    causes.retain(|it| it.key != cause.key);
    if causes.len() < CAUSES_MAX {
        causes.push(cause);
    } else if let Some(old) = causes.iter_mut().find(|it| it.is_over) {
        *old = cause;
    }
}

/// Schedules an immediate reminder about `incident`, and clears its acknowledgement.
pub(crate) fn schedule_reminder(incident: &mut Incident, now: WallTime) {
    incident.spread = Some(now);
    incident.acknowledged = None;
    for recipient in &mut incident.recipients {
        recipient.knows_acknowledgement = false;
    }
}

/// Returns when `incident` last got worse, or `None` if it has not got worse since the last notice
/// to `recipient`.
pub(crate) fn unreported_spread(incident: &Incident, recipient: &Recipient) -> Option<WallTime> {
    incident.spread.filter(|spread| recipient.at < *spread)
}

/// Returns whether contacts may be told again that `incident` has become worse. They are told at
/// most once per `SUMMARY_INTERVAL`, and `incident.spread` is the last time they were.
pub(crate) fn may_remind_again(incident: &Incident, now: WallTime) -> bool {
    incident.spread.is_none_or(|it| now.since(it) >= SUMMARY_INTERVAL)
}
