//! Finds the incidents whose reason must be brought up to date for a message (N5).
//!
//! An incident keeps its reason between messages, because each change costs a commit. A new attempt
//! to send has to be committed anyway, so the reason is renewed in that same commit.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::mutant::{MonitorRule, keeps};
use crate::policy::causes;
use crate::record::{AttemptId, Incident, NoticeKind, REASON_OMITTED, Record};

/// How long a reason counts as current. A contact's `after` option or a silence can delay an alert
/// beyond this.
const CURRENT_FOR: Duration = Duration::from_mins(1);

/// Returns the numbers of the incidents whose reason may be outdated, and is about to be sent by an
/// attempt that is not among the `earlier` ones.
pub(crate) fn to_renew(record: &Record, earlier: &[AttemptId], now: WallTime) -> BTreeSet<u64> {
    let mut numbers = BTreeSet::new();
    for (contact, message, attempt) in record.attempts() {
        if earlier.contains(&attempt.id) && keeps(MonitorRule::ReasonSharesCommit) {
            continue;
        }

        for &(number, kind) in &message.notices {
            let Some(incident) = record.incident(number) else { continue };
            // Restoring an omitted reason would make the record too large again.
            let is_final = incident.ended.is_some() || *incident.reason == *REASON_OMITTED;
            if !is_final && may_be_outdated(incident, &contact.name, kind, now) {
                numbers.insert(number);
            }
        }
    }
    numbers
}

fn may_be_outdated(incident: &Incident, contact: &Name, kind: NoticeKind, now: WallTime) -> bool {
    let is_old = |written: WallTime| now.since(written) >= CURRENT_FOR;
    let may_be_outdated = match kind {
        NoticeKind::Down => is_old(incident.since),
        // If the incident has just got worse, its reason was written to explain that.
        NoticeKind::StillDown => incident
            .recipient(contact)
            .and_then(|recipient| causes::unreported_spread(incident, recipient))
            .is_none_or(is_old),
        NoticeKind::Acknowledged | NoticeKind::Up => false,
    };
    may_be_outdated && keeps(MonitorRule::PresentReason)
}
