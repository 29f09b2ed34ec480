//! An incident that spreads: from some nodes to most (M4), or to a further cause (M32).
//!
//! With `alert_partly`, an incident is open as soon as one node fails. If most nodes fail later, its
//! contacts get a reminder at once, and its acknowledgement ends: that was given for a lesser fault.
//! The same happens when a warning gets a new cause.

use quorate_protocol::time::WallTime;

use crate::checks::incidents::Ballot;
use crate::config::CheckPolicy;
use crate::mutant::{MonitorRule, keeps};
use crate::observation::WARNING_SEPARATOR;
use crate::policy::causes::{CAUSES_MAX, add_cause, has_been_quiet, tell_again};
use crate::probing::reports::SILENT_AFTER;
use crate::record::{Incident, IncidentCause};

/// Updates the open `incident` of a check that was partly down since `partly_since`, and is down now.
pub(super) fn follow(
    incident: &mut Incident,
    check: &CheckPolicy,
    Ballot { tally, reports, .. }: &Ballot<'_>,
    partly_since: WallTime,
    now: WallTime,
) {
    // Every outage is partial for a moment, because nodes probe and report one after the other.
    let has_lasted = now.since(partly_since) >= check.confirmation_time() + SILENT_AFTER;
    let is_news = match &incident.acknowledged {
        Some((_, at)) => has_lasted || *at >= partly_since,
        None => has_lasted && has_been_quiet(incident, now),
    };
    if !is_news || tally.down <= tally.up || !keeps(MonitorRule::Spreading) {
        return;
    }
    tell_again(incident, now);
    if let Some(latest) = reports.iter().max_by_key(|report| report.confirmed()) {
        incident.reason = latest.observation.result.reason.as_str().into();
        incident.opening = tally.counts();
        incident.seen_by = reports.iter().map(|report| report.node.clone()).collect();
    }
}

/// Updates an open warning. A probe lists all its warnings in its reason, and a further one counts
/// once most nodes report it.
pub(super) fn follow_warning(incident: &mut Incident, ballot: &Ballot<'_>, now: WallTime) {
    for report in &ballot.reports {
        let reason = report.observation.result.reason.as_str();
        if reason == &*incident.reason {
            continue;
        }
        let told = causes_in(&incident.reason);
        let mut new = causes_in(reason);
        new.retain(|cause| !told.contains(cause) && !incident.causes.contains(cause));
        new.retain(|cause| is_reported_by_most(cause, ballot));
        if new.is_empty() || incident.causes.len() >= CAUSES_MAX || !has_been_quiet(incident, now) {
            continue;
        }
        for cause in told.into_iter().chain(new) {
            add_cause(incident, cause);
        }
        incident.reason = reason.into();
        tell_again(incident, now);
    }
}

/// The warnings that a probe has listed in its `reason`.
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
