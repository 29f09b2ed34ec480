//! An incident that spreads: from some nodes to most (M4), or to a further cause (M32).
//!
//! With `alert_partly`, an incident is open as soon as one node fails. If most nodes fail later, its
//! contacts get a reminder at once, and its acknowledgement ends: that was given for a lesser fault.
//! The same happens when a warning or a finding gets a new cause.

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::config::CheckPolicy;
use crate::hash::stable_hash;
use crate::incidents::Ballot;
use crate::mutant::{MonitorRule, keeps};
use crate::noise::SUMMARY_INTERVAL;
use crate::record::{Incident, IncidentCause, Recipient};
use crate::reports::SILENT_AFTER;

/// Most causes that an incident keeps. It also limits the messages about a text that keeps changing.
const CAUSES_MAX: usize = 16;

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
    reason.split("; ").map(|text| IncidentCause::new("", text, None)).collect()
}

fn is_reported_by_most(cause: &IncidentCause, ballot: &Ballot<'_>) -> bool {
    let votes = ballot
        .reports
        .iter()
        .filter(|report| causes_in(&report.observation.result.reason).contains(cause))
        .count();
    votes * 2 > ballot.tally.able
}

/// Whether the contacts of `incident` have to be told of `cause` now. One that returns waits for a
/// pause, since it may come and go.
pub(super) fn is_news(incident: &Incident, cause: &IncidentCause, now: WallTime) -> bool {
    let causes = &incident.causes;
    let is_news = match causes.iter().find(|it| it.key == cause.key) {
        Some(known) => known.is_over && has_been_quiet(incident, now),
        None if causes.len() < CAUSES_MAX => true,
        None => causes.iter().any(|it| it.is_over) && has_been_quiet(incident, now),
    };
    is_news && keeps(MonitorRule::NewCause)
}

/// Records a present cause. If there is no room, it replaces one that is over.
pub(super) fn add_cause(incident: &mut Incident, cause: IncidentCause) {
    let causes = &mut incident.causes;
    causes.retain(|it| it.key != cause.key);
    if causes.len() < CAUSES_MAX {
        causes.push(cause);
    } else if let Some(old) = causes.iter_mut().find(|it| it.is_over) {
        *old = cause;
    }
}

/// Makes a reminder due at once, and ends the acknowledgement.
pub(super) fn tell_again(incident: &mut Incident, now: WallTime) {
    incident.spread = Some(now);
    incident.acknowledged = None;
    for recipient in &mut incident.recipients {
        recipient.knows_acknowledgement = false;
    }
}

/// Whether `incident` has not been told again within the interval of summaries.
fn has_been_quiet(incident: &Incident, now: WallTime) -> bool {
    incident.spread.is_none_or(|it| now.since(it) >= SUMMARY_INTERVAL)
}

impl IncidentCause {
    /// The cause with that `id`, of which a probe has printed `text`. Only the words of the text
    /// count: its figures change while the cause stays the same.
    pub fn new(id: &str, text: &str, node: Option<Name>) -> Self {
        let words = text.split_whitespace().filter(|word| !word.contains(char::is_numeric));
        let key = stable_hash(words.chain([id]).flat_map(str::bytes));
        Self { key, node, is_over: false }
    }
}

/// When `incident` spread, if `recipient` has got no notice since.
pub(super) fn untold(incident: &Incident, recipient: &Recipient) -> Option<WallTime> {
    incident.spread.filter(|spread| recipient.at < *spread)
}
