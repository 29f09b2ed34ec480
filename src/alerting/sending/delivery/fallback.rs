//! Decides when an incident is also sent to a contact's fallback, which is configured with
//! `otherwise` (N12).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::time::Duration;

use quorate_protocol::time::WallTime;

use super::Outbox;
use crate::mutant::{MonitorRule, keeps};
use crate::record::NoticeKind;

/// How long a notice may fail before its incident is also sent to the fallback contact, which is
/// configured with `otherwise` (N12).
///
/// An alert has to arrive within 180 s, and this delay takes half of that. The other half is for:
/// - detecting the outage (30 s);
/// - the first attempt (15 s);
/// - voters that cannot reach the fallback contact (24 s);
/// - a failover (the rest).
const OTHERWISE_AFTER: Duration = Duration::from_secs(90);

impl Outbox<'_> {
    /// Returns the numbers of the incidents whose delivery to this contact has failed for so long
    /// that the fallback contact must get them (N12).
    pub(crate) fn overdue_for_fallback(&self) -> Vec<u64> {
        if self.contact.is_paused || !keeps(MonitorRule::Otherwise) {
            return Vec::new();
        }

        let all_due = self.record.incidents.iter().filter_map(|it| self.due(it));

        // The contact counts as failing once either of these has lasted for `OTHERWISE_AFTER`:
        // - the failures of a single notice;
        // - the contact's streak of failed rounds.
        //
        // The first can trigger up to a minute earlier, because a streak only begins when every
        // voter has tried and failed to deliver.
        let has_old_retry = all_due
            .clone()
            .filter_map(|it| it.retry)
            .any(|retry| !retry.is_overtaken && self.is_time_for_fallback(retry.since));
        let has_old_streak =
            self.state.failures.as_ref().is_some_and(|it| self.is_time_for_fallback(it.since));
        let is_contact_failing =
            has_old_streak || (has_old_retry && keeps(MonitorRule::FirstFailureCounts));

        // If the contact as a whole is failing, every unsent alert goes to the fallback contact. In
        // all other cases, an incident only goes there if its own notice was rejected, or has been
        // failing for `OTHERWISE_AFTER`.
        let overdue = all_due.filter(|notices| match notices.first_kind() {
            NoticeKind::Acknowledged => false,
            NoticeKind::Down if is_contact_failing => true,
            NoticeKind::Down | NoticeKind::StillDown | NoticeKind::Up => notices
                .retry
                .is_some_and(|retry| retry.is_rejected || self.is_time_for_fallback(retry.since)),
        });
        overdue.map(|it| it.incident.number).collect()
    }

    fn is_time_for_fallback(&self, failing_since: WallTime) -> bool {
        self.now.since(failing_since) >= OTHERWISE_AFTER
    }
}
