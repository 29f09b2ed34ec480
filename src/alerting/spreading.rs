//! An outage that spreads from some nodes to most (M4).
//!
//! With `alert_partly`, an incident is open as soon as one node fails. If most nodes fail later, its
//! contacts get a reminder at once, and its acknowledgement ends: that was given for a lesser fault.

use quorate_protocol::time::WallTime;

use crate::config::CheckPolicy;
use crate::incidents::Ballot;
use crate::mutant::{MonitorRule, keeps};
use crate::noise::SUMMARY_INTERVAL;
use crate::record::{Incident, Recipient};
use crate::reports::SILENT_AFTER;

/// Updates the open `incident` of a check that was partly down since `partly_since`, and is down now.
pub(super) fn follow(
    incident: &mut Incident,
    check: &CheckPolicy,
    Ballot { tally, reports }: &Ballot<'_>,
    partly_since: WallTime,
    now: WallTime,
) {
    // Every outage is partial for a moment, because nodes probe and report one after the other.
    let has_lasted = now.since(partly_since) >= check.confirmation_time() + SILENT_AFTER;
    let is_news = match &incident.acknowledged {
        Some((_, at)) => has_lasted || *at >= partly_since,
        None => has_lasted && incident.spread.is_none_or(|it| now.since(it) >= SUMMARY_INTERVAL),
    };
    if !is_news || tally.down <= tally.up || !keeps(MonitorRule::Spreading) {
        return;
    }
    (incident.spread, incident.acknowledged) = (Some(now), None);
    incident.recipients.iter_mut().for_each(|it| it.knows_acknowledgement = false);
    if let Some(latest) = reports.iter().max_by_key(|report| report.confirmed()) {
        incident.reason = latest.observation.result.reason.as_str().into();
        incident.opening = tally.counts();
        incident.seen_by = reports.iter().map(|report| report.node.clone()).collect();
    }
}

/// When `incident` spread, if `recipient` has heard nothing since.
pub(super) fn untold(incident: &Incident, recipient: &Recipient) -> Option<WallTime> {
    incident.spread.filter(|spread| recipient.at < *spread)
}
