//! The limit on messages about one subject, for a contact that people read (N4).
//!
//! Only the incidents of a subject count against it, so no other subject can delay its first alert.
//! A check rarely reaches the limit, because it flaps first. Nodes, services and jobs do not flap.
//! An outage that lasts waits for no summary (R255), and neither does further news of one that was told.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, Record, Subject, SubjectState};

/// Flapping and the hourly limit together hold an outage back for at most this long. The rest of the
/// five minutes of R255 is for dependencies and the uplink.
pub(crate) const HOLD_MAX: Duration = Duration::from_secs(180);
/// Most outages of one subject that a contact is told of one by one in an hour, and most warnings.
pub const HOURLY_INCIDENTS_MAX: usize = 5;
/// The time between the summaries that follow them.
pub const SUMMARY_INTERVAL: Duration = Duration::from_secs(15 * 60);
const HOUR: Duration = Duration::from_secs(3600);

/// The incidents that are counted together. Warnings do not count against outages (M20).
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Source<'a> {
    subject: Option<&'a Subject>,
    is_warning: bool,
}

/// The incidents that one contact was told of in the last hour: their numbers, and the time of the
/// last notice of each.
pub(crate) struct RecentIncidents<'a> {
    told: BTreeMap<Source<'a>, Vec<(u64, WallTime)>>,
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
                recent.entry(source(incident)).or_default().push((incident.number, recipient.at));
            }
        }
        Self { told: recent, record, contact, now }
    }

    /// The time of the summary for which the notices of `incident` wait; none within the limit.
    pub(crate) fn next_summary(&self, incident: &'a Incident) -> Option<WallTime> {
        let told = self.told.get(&source(incident))?;
        let earlier = told.partition_point(|(number, _)| *number < incident.number);
        if earlier < HOURLY_INCIDENTS_MAX || !keeps(MonitorRule::HourlyLimit) {
            return None;
        }
        let is_told = told.get(earlier).is_some_and(|(number, _)| *number == incident.number);
        if is_told && keeps(MonitorRule::PromptRecovery) {
            return None;
        }
        if self.is_overdue(incident) {
            return None;
        }
        told.iter().map(|(_, time)| time.after(SUMMARY_INTERVAL)).max()
    }

    /// Whether `incident` is an open outage that was kept from the contact for too long (R255).
    fn is_overdue(&self, incident: &Incident) -> bool {
        if incident.ended.is_some() || incident.is_warning {
            return false;
        }
        let state = self.record.states.get(&incident.subject);
        let has_waited = self.now.since(incident.since) >= HOLD_MAX
            || state.is_some_and(|it| has_waited_for_dependency(it, self.now));
        let is_untold = incident.recipient(self.contact).is_some_and(|it| !it.was_reached());
        has_waited && is_untold && keeps(MonitorRule::LimitIsBounded)
    }
}

/// Whether a failure that a dependency explained at first has used up the longest hold. The alert
/// about that dependency may have been held back too, and holds must not add up (R255).
pub(crate) fn has_waited_for_dependency(state: &SubjectState, now: WallTime) -> bool {
    state.unreachable_since.is_some_and(|since| now.since(since) >= HOLD_MAX)
        && keeps(MonitorRule::HoldsOverlap)
}

fn source(incident: &Incident) -> Source<'_> {
    Source {
        subject: if keeps(MonitorRule::LimitPerSubject) { Some(&incident.subject) } else { None },
        is_warning: incident.is_warning && keeps(MonitorRule::MessagesForOutages),
    }
}
