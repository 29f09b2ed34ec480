//! Alerts again when an open incident gets worse: it spreads from some nodes to a majority (M4), or
//! it gains another cause (M32).
//!
//! With `alert_partly`, an incident opens as soon as one node sees a failure. If a majority sees it
//! later, the contacts get a reminder at once. Any acknowledgement is cleared, because it was given
//! for a smaller problem. The same happens when a warning gains a new cause.

use quorate_protocol::time::WallTime;

use crate::checks::incidents::Ballot;
use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::WARNING_SEPARATOR;
use crate::policy::causes::{CAUSES_MAX, add_cause, may_remind_again, schedule_reminder};
use crate::probing::reports::SILENT_AFTER;
use crate::record::{Incident, IncidentCause};

/// Updates the open `incident` of a check that has changed from partly down to fully down.
/// `partly_since` is when the check became partly down.
pub(super) fn update_outage(
    incident: &mut Incident,
    check: &CheckPolicy,
    Ballot { tally, reports, .. }: &Ballot<'_>,
    partly_since: WallTime,
    now: WallTime,
) {
    // The nodes probe one after another, so every outage looks partial for a moment. Treat it as a
    // real partial outage only if it lasted longer than the nodes need to confirm and report a
    // failure.
    let has_lasted = now.since(partly_since) >= check.confirmation_time() + SILENT_AFTER;
    let needs_reminder = match &incident.acknowledged {
        // Someone has acknowledged the incident. If they did so while the outage was only partial,
        // the acknowledgement does not cover the full outage. In that case, alert again even if the
        // partial outage was brief.
        Some((_, acknowledged_at)) => has_lasted || *acknowledged_at >= partly_since,
        // Nobody has acknowledged the incident. Alert again only if the partial outage was more
        // than brief, and the rate limit on such reminders allows it.
        None => has_lasted && may_remind_again(incident, now),
    };
    let is_mostly_down = tally.down > tally.up;
    if !needs_reminder || !is_mostly_down || !keeps(MonitorRule::Spreading) {
        return;
    }

    schedule_reminder(incident, now);
    if let Some(latest) = reports.iter().max_by_key(|report| report.confirmed()) {
        incident.reason = latest.observation.result.reason.as_str().into();
        incident.opening = tally.counts();
        incident.seen_by = reports.iter().map(|report| report.node.clone()).collect();
    }
}

/// Sends a reminder about an open warning if it has gained a new cause.
///
/// The reason of a probe result lists all warnings that the probe found. A new entry in that list
/// counts as a cause once a majority of the nodes reports it.
pub(super) fn update_warning(incident: &mut Incident, ballot: &Ballot<'_>, now: WallTime) {
    for report in &ballot.reports {
        let reason = report.observation.result.reason.as_str();
        if reason == &*incident.reason {
            continue;
        }

        let current_causes = causes_in(&incident.reason);
        let mut new_causes = causes_in(reason);
        new_causes
            .retain(|cause| !current_causes.contains(cause) && !incident.causes.contains(cause));
        new_causes.retain(|cause| is_reported_by_most(cause, ballot));

        // The number of causes and the rate of reminders are limited, because a target may keep
        // changing its warning.
        if new_causes.is_empty()
            || incident.causes.len() >= CAUSES_MAX
            || !may_remind_again(incident, now)
        {
            continue;
        }

        remember_causes(incident);
        for cause in new_causes {
            add_cause(incident, cause);
        }
        incident.reason = reason.into();
        schedule_reminder(incident, now);
    }
}

/// Remembers the causes that the text of a warning lists, before that text is replaced. A
/// remembered cause does not trigger another alert if it disappears and comes back.
pub(super) fn remember_causes(incident: &mut Incident) {
    for cause in causes_in(&incident.reason) {
        add_cause(incident, cause);
    }
}

/// Returns the present text of an open warning.
///
/// A text with a new cause is left to `update_warning`, which alerts all contacts. In a routine
/// reminder, the cause would reach only some of them, and would no longer count as new.
pub(super) fn present_warning<'a>(incident: &Incident, ballot: &Ballot<'a>) -> Option<&'a str> {
    let listed = causes_in(&incident.reason);
    let is_known =
        |cause: &IncidentCause| listed.contains(cause) || incident.causes.contains(cause);
    let is_full = incident.causes.len() >= CAUSES_MAX;

    let warnings = ballot.reports.iter().filter(|report| report.outcome().is_up());
    let mut reasons = warnings.map(|report| report.observation.result.reason.as_str());
    reasons.find(|reason| is_full || causes_in(reason).iter().all(is_known))
}

/// Splits the `reason` of a probe result into the warnings that it lists.
fn causes_in(reason: &str) -> Vec<IncidentCause> {
    reason.split(WARNING_SEPARATOR).map(|text| IncidentCause::new("", text, None)).collect()
}

fn is_reported_by_most(cause: &IncidentCause, ballot: &Ballot<'_>) -> bool {
    let votes = ballot
        .reports
        .iter()
        .filter(|report| causes_in(&report.observation.result.reason).contains(cause))
        .count();
    votes * 2 > ballot.tally.able
}
