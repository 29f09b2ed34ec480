//! Opens, updates and ends the incident about one outage or one warning (M5, M20, M22).
//!
//! The parent module has already updated the subject's state in the record. The functions here make
//! the incident agree with that state.
//!
//! A subject can have an outage and a warning at the same time, each with its own incident. The
//! same functions handle both kinds. *The problem* means the outage or the warning, depending on
//! which kind is being handled.
//!
//! | name | meaning |
//! |---|---|
//! | `is_warning` | selects the kind to handle: `true` for the warning, `false` for the outage |
//! | `has_problem` | the subject currently has the selected kind of problem |
//! | `SubjectState::is_failing` | the subject currently has an outage |
//! | `SubjectState::state` | the `CheckState`, which can become `Unknown` while an outage lasts |
//! | `Incident::ended` | when the incident was closed |
//! | `Incident::recovered` | for a flapping incident, when its last failure ended |
//!
//! An ordinary incident ends as soon as its problem is over. A flapping incident stays open until
//! the subject has settled, so its `recovered` is earlier than its `ended`.
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::sync::Arc;

use quorate_protocol::time::WallTime;

use super::Ballot;
use crate::checks::beats;
use crate::checks::{flapping, spreading, uplink};
use crate::config::{CheckMode, CheckPolicy, MonitorConfig};
use crate::mutant::{MonitorRule, keeps};
use crate::probing::reports::UNSERVED_AFTER;
use crate::probing::schedule::FAILING_INTERVAL;
use crate::record::{CheckState, Incident, REASON_OMITTED, Record, Subject, SubjectState};

/// The votes on either the outage or the warning of a subject.
#[derive(Clone, Copy)]
pub(super) struct SubjectVotes<'a> {
    pub(super) subject: &'a Subject,
    pub(super) check: &'a CheckPolicy,
    pub(super) is_warning: bool,
    pub(super) ballot: &'a Ballot<'a>,
}

/// Opens an incident for the outage or warning that `votes` describes, and returns it.
pub(super) fn open_incident<'a>(
    record: &'a mut Record,
    config: &MonitorConfig,
    votes: SubjectVotes<'_>,
    is_planned: bool,
    now: WallTime,
) -> &'a mut Incident {
    let SubjectVotes { subject, check, is_warning, ballot } = votes;
    let state = &record.states[subject];
    let is_partial = is_warning && state.warning.is_partial;
    let mut reason = incident_reason(state, check, ballot);
    let mut first_failure = first_failure(record, votes);
    if is_partial {
        let nodes: Vec<&str> = ballot.reports.iter().map(|report| &*report.node).collect();
        reason = format!("it works from other nodes, but not from {}: {reason}", nodes.join(", "))
            .into();
        first_failure = Some(state.since);
    }

    let is_behind_uplink = !is_warning && uplink::explains(record, config, subject, check);
    let is_minor = !is_warning && state.state == CheckState::Partly;

    let incident = record.begin_incident(subject.clone(), reason, now);
    incident.first_failure = first_failure;
    incident.is_minor = is_minor;
    incident.is_behind_uplink = is_behind_uplink;
    incident.classify(check, is_warning);
    incident.is_partial = is_partial;
    incident.is_planned = is_planned && keeps(MonitorRule::PlannedIncident);
    incident.opening = ballot.tally.counts();
    incident.seen_by = ballot.reports.iter().map(|report| report.node.clone()).collect();
    incident
}

/// Returns the text that describes the current cause of an incident.
fn incident_reason(state: &SubjectState, check: &CheckPolicy, ballot: &Ballot<'_>) -> Arc<str> {
    // Prefer a report of a failure to a report of a warning (`false` sorts before `true`).
    let worst = ballot.reports.iter().min_by_key(|report| report.outcome().is_up());

    if let Some(report) = worst {
        let failure = &report.observation.result.reason;
        match ballot.host {
            Some(host) => {
                format!("{failure}; {host} hosts the target, and reaches it itself").into()
            }
            None => failure.as_str().into(),
        }
    } else if let Some(failure) = &state.beat_failure {
        failure.clone()
    } else if matches!(check.mode, CheckMode::Beat(_)) {
        beats::reason(check).into()
    } else {
        "its probes failed".into()
    }
}

/// Returns the reason that the probes now give for the open `incident`, if they give any.
pub(super) fn present_reason(
    incident: &Incident,
    state: &SubjectState,
    votes: SubjectVotes<'_>,
) -> Option<Arc<str>> {
    if votes.is_warning {
        return spreading::present_warning(incident, votes.ballot).map(Arc::from);
    }
    if votes.ballot.reports.is_empty() {
        return None;
    }
    Some(incident_reason(state, votes.check, votes.ballot))
}

/// Returns when the first probe of the current outage failed, or `None` for a warning.
fn first_failure(record: &Record, votes: SubjectVotes<'_>) -> Option<WallTime> {
    if votes.is_warning {
        return None;
    }

    let state = &record.states[votes.subject];
    let mut noticed = state.unreachable_since.or(state.changes.last().copied())?;
    let failures = votes.ballot.reports.iter().map(|report| report.observation.since);

    // A node that hosts the target outvotes the others until they probe again after
    // `UNSERVED_AFTER` (M31). Date the outage from the failure of the last other node, and not from
    // the end of that wait.
    if votes.ballot.host.is_some()
        && let Some(latest) = failures.clone().max()
        && keeps(MonitorRule::OutvotedFailureCounts)
    {
        noticed = latest.clamp(noticed.before(UNSERVED_AFTER + FAILING_INTERVAL), noticed);
    }

    // Ignore failures that began before `earliest`. An outage is declared (`noticed`) at most two
    // `confirmation_time`s after it begins: one for the first node to confirm it, and one for the
    // other nodes. An older failure is a separate problem, such as an access rule that blocks one
    // node.
    let earliest = noticed.before(votes.check.confirmation_time() * 2);

    // A probe that failed before the last recovery belongs to an earlier outage. The time of a
    // recovery is `recovered` for a flapping incident, and `ended` for an ordinary one.
    let earlier =
        record.incidents.iter().filter(|it| it.subject == *votes.subject && !it.is_warning);
    let recovered = earlier.filter_map(|it| it.recovered.or(it.ended)).max();

    failures
        .chain(state.unreachable_since)
        .filter(|failed| *failed >= earliest && recovered.is_none_or(|it| *failed >= it))
        .min()
}

/// Updates the open incident at `index`, and ends it as this table shows (M5).
///
/// | incident | the subject has the problem | the problem is over |
/// |---|---|---|
/// | ordinary | stays open | ends |
/// | flapping, not settled | stays open | stays open |
/// | flapping, settled | ends, and an ordinary incident replaces it | ends |
///
/// The exception is an incident about a warning, which cannot end during an outage.
///
/// `is_planned` is whether planned work covers the subject now. It has no effect on when the
/// incident ends.
pub(super) fn continue_incident(
    record: &mut Record,
    config: &MonitorConfig,
    index: usize,
    votes: SubjectVotes<'_>,
    is_planned: bool,
    now: WallTime,
) {
    let SubjectVotes { subject, check, is_warning, ballot } = votes;
    let state = &record.states[subject];
    let incident = &mut record.incidents[index];
    let has_problem = state.has_problem(is_warning);
    incident.is_minor &= state.state != CheckState::Down;

    // Keep the reason for an outage up to date with the job's latest error message.
    if !is_warning && let Some(failure) = &state.beat_failure {
        incident.reason = failure.clone();
    }

    // An outage that began while the nodes' own connection was down has that failure as its reason.
    // Follow the probes, so that the delayed alert names the problem of the target (M28).
    let is_seen_down = !is_warning && has_problem && !ballot.reports.is_empty();
    if is_seen_down && may_have_reason_of_line(incident) && keeps(MonitorRule::CurrentReason) {
        incident.reason = incident_reason(state, check, ballot);
    }

    // An incident that outlasts the planned work no longer counts as planned (M22).
    let has_planned_work_ended = incident.is_planned && !is_planned;
    if has_problem && has_planned_work_ended && keeps(MonitorRule::Overrun) {
        incident.is_planned = false;
        incident.overran = Some(now);
    }

    // During an outage, a warning neither gains new causes nor ends (M20).
    let is_warning_during_outage = is_warning && state.is_failing;
    if is_warning_during_outage && keeps(MonitorRule::WarningWaitsForOutage) {
        return;
    }
    if is_warning && has_problem && !state.warning.is_partial {
        incident.is_partial = false;
        if keeps(MonitorRule::NewCause) {
            spreading::update_warning(incident, ballot, now);
        }
    }

    // A flapping incident has a time of recovery only while its subject is not failing.
    let last_change = state.problem_changes(is_warning).last().copied().unwrap_or(now);
    if has_problem && incident.recovered.is_some() {
        incident.relapsed = Some(last_change);
    }
    incident.recovered =
        if incident.is_flapping && !has_problem { Some(last_change) } else { None };

    let should_end = if incident.is_flapping {
        is_confirmed(state, votes) && flapping::has_settled(state, check, is_warning, now)
    } else {
        !has_problem
    };
    if !should_end {
        return;
    }

    incident.ended = Some(now);
    incident.closing = ballot.tally.counts();
    incident.state_after = if has_problem { None } else { unless_up(state.state) };

    // Only a flapping incident can end while the subject still has the problem.
    if has_problem {
        replace_flapping_incident(record, config, index, votes, is_planned, now);
    } else if incident.is_behind_uplink
        && let Some(state) = record.states.get_mut(subject)
    {
        // Failures that the uplink caused do not count as flapping (M28).
        flapping::forget_changes(state);
    }
}

/// Returns whether the reason of `incident` may describe a failure of the nodes' own connection.
/// Without an uplink check, the only sign of such a failure is that the alert cannot be delivered.
///
/// Other incidents keep their reason until a reminder, because each change costs a commit.
fn may_have_reason_of_line(incident: &Incident) -> bool {
    // Restoring an omitted reason would make the record too large again.
    if *incident.reason == *REASON_OMITTED {
        return false;
    }

    let is_undelivered =
        incident.recipients.iter().any(|it| it.told.is_none() && it.retry.is_some());
    incident.is_behind_uplink || is_undelivered
}

/// Opens an ordinary incident to replace the flapping incident at `index`. The subject has stopped
/// flapping and has stayed in the failed state, so the caller has just ended the flapping incident
/// (M5). The ongoing failure counts only towards the new incident.
fn replace_flapping_incident(
    record: &mut Record,
    config: &MonitorConfig,
    index: usize,
    votes: SubjectVotes<'_>,
    is_planned: bool,
    now: WallTime,
) {
    let replaced = &mut record.incidents[index];

    // `changes` lists the times at which the subject failed or recovered. The last entry is the
    // start of the current failure. The entry before it is the last recovery, which is taken as the
    // end of the flapping.
    let changes = record.states[votes.subject].problem_changes(votes.is_warning);
    let failing_since = changes.last().copied().unwrap_or(now);
    let last_recovery = changes.iter().rev().nth(1).copied().unwrap_or(replaced.since);
    replaced.recovered = Some(last_recovery.max(replaced.since));

    // The new incident inherits the acknowledgement only if that was given during the current
    // failure (N5).
    let acknowledged = replaced.acknowledged.clone();
    let acknowledged =
        acknowledged.filter(|(_, at)| *at >= failing_since || !keeps(MonitorRule::OneOutage));

    let lasting = open_incident(record, config, votes, is_planned, now);
    lasting.since = failing_since;
    lasting.acknowledged = acknowledged;
}

/// Returns whether the nodes' current votes agree with the recorded `state`. That state may be
/// stale, because it keeps its value when no votes arrive.
fn is_confirmed(state: &SubjectState, votes: SubjectVotes<'_>) -> bool {
    let SubjectVotes { check, is_warning, ballot, .. } = votes;
    // A beat check has no probing nodes, so there are no votes to wait for.
    let has_no_probes = check.nodes.is_empty();

    if state.has_problem(is_warning) {
        // One current report is enough to confirm that the problem persists. Do not wait for probes
        // of the check's dependencies, which would delay the alert. The subject was already
        // failing, so a dependency that fails now cannot be the cause (R255).
        return has_no_probes || !ballot.reports.is_empty();
    }

    if matches!(state.state, CheckState::Unknown | CheckState::Unreachable) {
        return false;
    }
    has_no_probes || is_warning || ballot.tally.has_recovered(check)
}

/// Converts `state` to the `Option` that an incident stores as `state_before` or `state_after`,
/// where `None` means up.
///
/// `Partly` (only some nodes see a failure) also becomes `None`. The nodes probe in turn, so most
/// outages briefly pass through that state when they begin and end.
pub(super) fn unless_up(state: CheckState) -> Option<CheckState> {
    if matches!(state, CheckState::Up | CheckState::Partly) { None } else { Some(state) }
}
