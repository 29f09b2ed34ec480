//! The hourly limit on alerts about one subject, for contacts that people read (N4).
//!
//! Each subject has its own limit, so one noisy subject cannot delay the first alert about another.
//! Alerts beyond the limit are collected into periodic summaries. Checks rarely reach the limit,
//! because flap detection takes effect first. Nodes, services and jobs have no flap detection.
//!
//! A lasting outage does not wait for a summary (R255). Neither do updates on an incident about
//! which the contact has already been alerted.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, Record, Subject, SubjectState};

/// The maximum time for which flap detection and the hourly limit on alerts may together delay the
/// alert about an outage. R255 allows a total delay of five minutes. The remaining two are reserved
/// for waiting on dependencies and on the uplink.
pub(crate) const HOLD_MAX: Duration = Duration::from_mins(3);
/// The maximum number of outages per subject and hour that are reported individually to a contact.
/// The same limit applies separately to warnings.
pub const HOURLY_INCIDENTS_MAX: usize = 5;
/// The interval between summaries once the hourly limit has been reached.
pub const SUMMARY_INTERVAL: Duration = Duration::from_mins(15);
const HOUR: Duration = Duration::from_hours(1);

/// The key by which incidents are counted against the hourly limit. Warnings are counted separately
/// from outages (M20).
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LimitKey<'a> {
    /// The subject of the incidents. Only a mutation test sets this to `None`, to make all subjects
    /// share one limit.
    subject: Option<&'a Subject>,
    is_warning: bool,
}

/// An incident about which a contact was notified.
struct NotifiedIncident {
    number: u64,
    last_notice: WallTime,
}

/// The incidents about which one contact was notified in the last hour.
pub(crate) struct RecentIncidents<'a> {
    /// The incidents that count against the hourly limit, grouped by subject and kind. Each list is
    /// sorted by incident number.
    notified: BTreeMap<LimitKey<'a>, Vec<NotifiedIncident>>,
    record: &'a Record,
    contact: &'a Name,
    now: WallTime,
}

impl<'a> RecentIncidents<'a> {
    pub(crate) fn of(record: &'a Record, contact: &'a Name, now: WallTime) -> Self {
        let mut recent: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for incident in &record.incidents {
            let Some(recipient) = incident.recipient(contact) else { continue };
            if recipient.was_reached() && now.since(recipient.at) < HOUR {
                recent
                    .entry(limit_key(incident))
                    .or_default()
                    .push(NotifiedIncident { number: incident.number, last_notice: recipient.at });
            }
        }

        Self { notified: recent, record, contact, now }
    }

    /// Returns the time of the summary for which the notices about `incident` must wait, or `None`
    /// if they may be sent immediately.
    pub(crate) fn next_summary(&self, incident: &'a Incident) -> Option<WallTime> {
        // The hourly limit only applies if the contact was notified of at least
        // `HOURLY_INCIDENTS_MAX` earlier incidents of this subject.
        let notified = self.notified.get(&limit_key(incident))?;
        let earlier_count = notified.partition_point(|it| it.number < incident.number);
        if earlier_count < HOURLY_INCIDENTS_MAX || !keeps(MonitorRule::HourlyLimit) {
            return None;
        }

        // Updates on an incident do not wait if the contact has already been alerted about it.
        let was_notified =
            notified.get(earlier_count).is_some_and(|it| it.number == incident.number);
        if was_notified && keeps(MonitorRule::PromptRecovery) {
            return None;
        }
        if self.is_overdue(incident) {
            return None;
        }

        notified.iter().map(|it| it.last_notice.after(SUMMARY_INTERVAL)).max()
    }

    /// Returns whether `incident` is an open outage whose alert has been held back for too long
    /// (R255).
    fn is_overdue(&self, incident: &Incident) -> bool {
        if incident.ended.is_some() || incident.is_warning {
            return false;
        }

        let state = self.record.states.get(&incident.subject);
        let has_waited = self.now.since(incident.since) >= HOLD_MAX
            || state.is_some_and(|it| has_waited_for_dependency(it, self.now));
        let is_undelivered = incident.recipient(self.contact).is_some_and(|it| !it.was_reached());
        has_waited && is_undelivered && keeps(MonitorRule::LimitIsBounded)
    }
}

/// Returns whether a check's alert has already been delayed for `HOLD_MAX` because a failed
/// dependency seemed to explain its failure.
///
/// No other rule may then delay the alert further, because the delays must not add up (R255).
pub(crate) fn has_waited_for_dependency(state: &SubjectState, now: WallTime) -> bool {
    state.unreachable_since.is_some_and(|since| now.since(since) >= HOLD_MAX)
        && keeps(MonitorRule::HoldsOverlap)
}

fn limit_key(incident: &Incident) -> LimitKey<'_> {
    LimitKey {
        subject: if keeps(MonitorRule::LimitPerSubject) { Some(&incident.subject) } else { None },
        is_warning: incident.is_warning && keeps(MonitorRule::MessagesForOutages),
    }
}
