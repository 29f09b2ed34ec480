//! Builds the reports on checks and incidents for the command line and for HTTP. If no master
//! confirms that this node's incident record is current, its states may be outdated and are
//! reported as `unknown` (M13).
//!
//! Throughout this file, `view.master.is_some()` is the test for that confirmation. It can be false
//! although the cluster has a master, if the master's commits do not reach this node.
//!
//! A report has two sources. `view.record` has the master's verdicts, which give a check its state.
//! `view.reports` has the probe results of the individual nodes, which explain that state. The
//! reports add what `Monitor` keeps only for display: recent probes and the last beat.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_alerting::checks::{beats, reach};
use quorate_alerting::config::{CheckMode, CheckPolicy, MonitorConfig};
use quorate_alerting::observation::{Observation, ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::NodeReport;
use quorate_alerting::record::{
    CheckState, Incident, Note, NoticeKind, Recipient, Subject, SubjectState,
};
use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_system::clock;
use quorate_system::thread::lock;
use quorate_wire::control::SCHEMA;
use quorate_wire::monitoring::{MonitoringReport, ObstacleReport, count_states};
use quorate_wire::words::Word;

use crate::daemon::received_beats::ReceivedBeat;
use crate::daemon::recent_probes::{ProbeList, RecentProbe};
use crate::daemon::{Monitor, MonitorView, obstacles};
use crate::formats::{
    CheckDetailReport, CheckReport, ChecksReport, IncidentReport, IncidentsReport, NoteReport,
    NoticeDelivery, NoticeReport, NoticeState, ProbeReport, RecentProbeReport, ReportedOutcome,
    ReportedSeverity, ReportedState, SilenceReport, UptimeReport, UptimesReport,
};
use crate::history::UptimeHistory;
use crate::settings::{Check, pages};

const DAY: Duration = Duration::from_hours(24);
/// How long a failed try is mentioned in the list of checks.
const TRIES_COUNTED_FOR: Duration = Duration::from_hours(1);
/// The maximum number of ended incidents in the report on one check.
const RECENT_INCIDENTS_MAX: usize = 10;
/// The maximum number of names in each list of the status report.
const NAMES_MAX: usize = 5;

/// Returns the report that lists all checks.
pub fn checks(monitor: &Monitor, view: &MonitorView) -> ChecksReport {
    let planned = planned_work(view);
    let rows = subjects(view).map(|(check, it)| row(monitor, view, check, &it, &planned));
    ChecksReport {
        schema: SCHEMA,
        master: text(view.master.as_ref()),
        checks: rows.collect(),
        isolated: if view.master.is_some() { texts(&view.record.isolated) } else { Vec::new() },
    }
}

/// Returns the detailed report on the check `name`, or `None` if there is no such check.
pub fn check(monitor: &Monitor, view: &MonitorView, name: &str) -> Option<CheckDetailReport> {
    let history = monitor.history();
    let check = view.settings.check(name)?;
    let config = &view.settings.config;
    let policy = config.checks.get(name)?;

    let planned = planned_work(view);
    let states = Subject::all_of(&check.name, policy);
    let states = states.map(|it| row(monitor, view, check, &it, &planned));

    let mut notify = texts(&policy.notify);
    notify.retain(|name| config.contacts.get(name.as_str()).is_some_and(|it| !it.is_paused));

    let mut own_incidents = view.all_incidents(history);
    own_incidents.retain(|incident| incident.subject.check() == Some(&check.name));
    let recorded = view.record.states.get(&Subject::Check(check.name.clone(), None));
    let received = recorded.and_then(|it| received_beat(monitor, view, name, it));

    Some(CheckDetailReport {
        schema: SCHEMA,
        master: text(view.master.as_ref()),
        states: states.collect(),
        every_ms: as_ms(policy.every),
        notify,
        needs: texts(&policy.needs),
        last_beat: recorded.and_then(|it| it.beat).map(time),
        last_received_beat: received.map(|it| time(it.time)),
        next_beat_due: recorded.and_then(|it| next_beat_due(view, policy, it, received)).map(time),
        schedule: policy.beat.schedule.as_ref().map(ToString::to_string),
        started: recorded.and_then(|it| it.beat_started).map(time),
        log: text(recorded.and_then(|it| it.beat_log.as_ref())),
        probes: policy.nodes.iter().map(|node| latest_probe(view, name, policy, node)).collect(),
        recent_probes: recent_probes(monitor, view, ProbeList::Confirmed, name, policy),
        failed_tries: recent_probes(monitor, view, ProbeList::FailedTries, name, policy),
        last_failure: last_failure(view, name),
        incidents: newest(view, &own_incidents, RECENT_INCIDENTS_MAX),
    })
}

/// Returns the last beat of the job `name`, or `None` if only the recorded beat is known.
fn received_beat(
    monitor: &Monitor,
    view: &MonitorView,
    name: &str,
    state: &SubjectState,
) -> Option<ReceivedBeat> {
    let recorded = state.beat?;
    let beat = lock(&monitor.received_beats).get(name)?;
    // Only the latest master can know that no later beat has arrived. That master may be unable to
    // reach this node.
    (beat.term >= view.term && beat.time >= recorded).then_some(beat)
}

/// Returns when the master expects the next beat of a job, or `None` if it expects none.
fn next_beat_due(
    view: &MonitorView,
    policy: &CheckPolicy,
    state: &SubjectState,
    received: Option<ReceivedBeat>,
) -> Option<WallTime> {
    if !matches!(policy.mode, CheckMode::Beat(_)) || policy.is_paused || view.master.is_none() {
        return None;
    }

    let announced = received.and_then(|beat| beat.next_slot);
    let arrived = received.map(|beat| beat.time);
    announced.or_else(|| beats::next_due(policy, state, arrived, view.now.wall))
}

/// Returns the current result of `node` for the check `name`. If there is none, the outcome is
/// `unknown`.
fn latest_probe(view: &MonitorView, name: &str, policy: &CheckPolicy, node: &Name) -> ProbeReport {
    match current_result(view, name, policy, node) {
        Ok(report) => ProbeReport {
            no_vote: is_outsider(view, name, report),
            ..observed(node, &report.observation)
        },
        Err(why) => ProbeReport {
            node: node.to_string(),
            outcome: ReportedOutcome::Unknown.into(),
            reason: why.to_owned(),
            ..ProbeReport::default()
        },
    }
}

/// Returns the last few results of the check `name`, newest first. Nodes without a vote are left
/// out. They repeat their failing probes often, and would displace the results that count.
fn recent_probes(
    monitor: &Monitor,
    view: &MonitorView,
    which: ProbeList,
    name: &str,
    policy: &CheckPolicy,
) -> Vec<RecentProbeReport> {
    let voters: Vec<_> = policy.nodes.iter().filter(|it| !has_no_vote(view, name, it)).collect();
    let list = lock(&monitor.recent_probes).list(which, name, &voters);

    let reports = list.into_iter().map(|(node, probe)| RecentProbeReport {
        time: time(view.now.wall.before(view.now.local.since(probe.began))),
        node: node.to_string(),
        outcome: ReportedOutcome::from(probe.outcome).into(),
        reason: probe.reason.to_string(),
        latency_us: (probe.outcome != ProbeOutcome::Error).then_some(probe.latency_us.into()),
    });
    reports.collect()
}

/// Returns the most recent failure of the check `name`, ongoing or past. Failures on nodes that
/// have never reached the target are ignored.
fn last_failure(view: &MonitorView, name: &str) -> Option<ProbeReport> {
    let voting = view.reports.of(name).iter().filter(|report| !is_outsider(view, name, report));
    let failures = voting.filter_map(|report| {
        let ongoing = (report.outcome() == ProbeOutcome::Down).then_some(&report.observation);
        let failure = ongoing.or(report.earlier_failure.as_ref())?;
        Some((&report.node, failure))
    });

    let (node, failure) = failures.max_by_key(|(_, failure)| failure.since)?;
    Some(observed(node, failure))
}

/// Returns the report with all open incidents, at most `ended_max` ended ones, the silences and the
/// notes.
pub fn incidents(view: &MonitorView, history: &UptimeHistory, ended_max: usize) -> IncidentsReport {
    let silences = view.record.silences.iter().filter(|it| view.now.wall < it.until);
    let silences = silences.map(|silence| SilenceReport {
        check: text(silence.check.as_ref()),
        group: text(silence.group.as_ref()),
        until: time(silence.until),
        by: silence.by.to_string(),
    });
    let all = view.all_incidents(history);
    let notes = view.record.notes.iter().rev().map(|note| {
        let of_check = all
            .iter()
            .filter(|it| note.check.is_some() && it.subject.check() == note.check.as_ref());
        let during = of_check.filter(|it| note.is_within(it.began(), it.ended));
        // An outage takes precedence over a warning, and a lasting outage over its flapping.
        let incident = during.max_by_key(|it| (!it.is_warning, it.number)).map(|it| it.number);
        let pages = note.pages(&view.settings.config).map(|name| pages::path_of(name)).collect();
        NoteReport { pages: Some(pages), ..self::note(note, incident) }
    });

    IncidentsReport {
        schema: SCHEMA,
        master: text(view.master.as_ref()),
        incidents: newest(view, &all, ended_max),
        silences: silences.collect(),
        notes: notes.collect(),
    }
}

/// Returns what a visitor may know about `note`, which was written during `incident`.
pub fn note(note: &Note, incident: Option<u64>) -> NoteReport {
    NoteReport {
        number: note.number,
        check: text(note.check.as_ref()),
        time: time(note.at),
        text: note.text.to_string(),
        incident,
        pages: None,
    }
}

pub fn incident(view: &MonitorView, incident: &Incident) -> IncidentReport {
    // `told` is the last notice that the contact got. Without one, the first alert is still due.
    let notice = |recipient: &Recipient| NoticeReport {
        contact: recipient.contact.to_string(),
        state: NoticeState::from(recipient.told.unwrap_or(NoticeKind::Down)).into(),
        delivery: Word::Known(match recipient.told {
            None => NoticeDelivery::Due,
            Some(_) if recipient.is_given_up => NoticeDelivery::GivenUp,
            Some(_) if !recipient.missed_by.is_empty() => NoticeDelivery::PartlyDelivered,
            Some(_) => NoticeDelivery::Delivered,
        }),
        time: time(recipient.at),
        alerted: recipient.alerted.map(time),
    };

    IncidentReport {
        number: incident.number,
        key: incident.key(&view.settings.cluster),
        subject: incident.subject.to_string(),
        check: text(incident.subject.check()),
        since: time(incident.began()),
        ended: incident.ended.map(time),
        lasted_ms: as_ms(incident.ended.unwrap_or(view.now.wall).since(incident.began())),
        reason: incident.explanation(),
        seen_by: texts(&incident.seen_by),
        withdrawn: incident.is_withdrawn,
        flapping: incident.is_flapping,
        warning: incident.is_warning,
        severity: ReportedSeverity::from(incident.severity).into(),
        planned: incident.is_planned,
        acknowledged_by: text(incident.acknowledged.as_ref().map(|(by, _)| by)),
        acknowledged_at: incident.acknowledged.as_ref().map(|(_, at)| time(*at)),
        notices: incident.recipients.iter().map(notice).collect(),
    }
}

/// Returns the uptime of all checks between `from` and `until`.
pub(crate) fn uptimes(
    view: &MonitorView,
    history: &UptimeHistory,
    from: WallTime,
    until: WallTime,
) -> UptimesReport {
    // Keep the incidents that overlap the period. Ignore the part of an incident that fell into
    // planned work, such as a maintenance window.
    let mut incidents = view.all_incidents(history);
    incidents.retain(|incident| {
        let span = incident.unplanned_span();
        span.is_some_and(|(since, ended)| since < until && ended.is_none_or(|ended| ended > from))
    });

    let rows = subjects(view).map(|(check, subject)| {
        let uptime = history.uptime(&view.history_of(&subject), from, until);
        let own_incidents = incidents.iter().filter(|it| it.subject == subject);
        let warnings = own_incidents.clone().filter(|it| it.is_warning).count();
        UptimeReport {
            name: check.name.to_string(),
            node: text(subject.node()),
            uptime_ppm: uptime.up_ppm(),
            up_ms: uptime.up_s * 1000,
            down_ms: uptime.down_s * 1000,
            incidents: own_incidents.count() - warnings,
            warnings,
            latency_us: uptime.latency_us,
        }
    });
    UptimesReport { schema: SCHEMA, from: time(from), until: time(until), checks: rows.collect() }
}

/// Returns the monitoring section of `quorate status`.
pub fn status(view: &MonitorView, obstacles: &[ObstacleReport]) -> MonitoringReport {
    let mut states = Vec::new();
    let mut down = Vec::new();
    let mut partly = Vec::new();
    let mut warned = Vec::new();

    for (_, subject) in subjects(view) {
        let state = state(view, &subject);
        states.push(state.word());
        if state == CheckState::Down {
            down.push(subject);
        } else if state == CheckState::Partly || awaits_verdict_on_failure(view, &subject) {
            partly.push(subject);
        } else if state == CheckState::Warning {
            warned.push(subject);
        }
    }

    // Add the open incidents that are not about checks, such as failing contacts, to `down`. Skip
    // `Subject::Finding` incidents, because `quorate status` lists those problems elsewhere.
    let is_listed = |it: &Subject| it.check().is_none() && !matches!(it, Subject::Finding(_));
    if view.master.is_some() {
        let others = view.record.open_incidents().filter(|it| is_listed(&it.subject));
        down.extend(others.map(|it| it.subject.clone()));
    }

    MonitoringReport {
        states: count_states(&states),
        down: down.len(),
        down_names: first_names(&down),
        blind_spot: obstacles::blind_spot(view, obstacles),
        partly: partly.len(),
        partly_names: first_names(&partly),
        warnings: warned.len(),
        warning_names: first_names(&warned),
        sender: text(view.master.as_ref()),
    }
}

fn first_names(subjects: &[Subject]) -> Vec<String> {
    subjects.iter().take(NAMES_MAX).map(Subject::to_string).collect()
}

/// Returns whether `subject` is `unknown` only because a probe has just failed, and the master's
/// verdict is still pending. The master first waits for the other nodes' probe results, and for the
/// results of the checks that this check depends on.
pub(super) fn awaits_verdict_on_failure(view: &MonitorView, subject: &Subject) -> bool {
    let Some(name) = subject.check() else { return false };
    let Some(recorded) = view.record.states.get(subject) else { return false };
    let Some(policy) = view.settings.config.checks.get(name) else { return false };

    // `confirmation_time` is the longest time that a node needs to confirm a changed outcome.
    let is_newly_unknown = view.master.is_some()
        && recorded.state == CheckState::Unknown
        && view.now.wall.since(recorded.since) < policy.confirmation_time();
    let sees_failure = |node| {
        current_result(view, name, policy, node).is_ok_and(|report| {
            report.outcome() == ProbeOutcome::Down && !is_outsider(view, name, report)
        })
    };
    is_newly_unknown && subject.nodes(policy).iter().any(sees_failure)
}

/// Returns the current state of `subject`. Without a master, every check that is not paused is
/// `unknown`.
pub fn state(view: &MonitorView, subject: &Subject) -> CheckState {
    let policy = subject.check().and_then(|name| view.settings.config.checks.get(name));
    if policy.is_some_and(|policy| policy.is_paused) {
        CheckState::Paused
    } else if view.master.is_some() {
        view.record.state_of(subject)
    } else {
        CheckState::Unknown
    }
}

/// Returns the checks that are under planned work, which is a maintenance window or a silence
/// (M22). If the incident record is not current, only the maintenance windows are considered.
pub fn planned_work(view: &MonitorView) -> BTreeSet<Name> {
    let windows = view.windows.active(view.now.wall);
    if view.master.is_some() {
        view.record.planned_work(&view.settings.config, windows, view.now.wall)
    } else {
        windows
    }
}

/// Returns the reports on the `results` of an on-demand probe of the check `name`. `tested` are the
/// settings that define the check, which may not be saved yet.
///
/// A failure is marked `no_vote` if the master would ignore it once the check runs with these
/// settings (M27).
pub(super) fn on_demand_probes(
    view: Option<&MonitorView>,
    tested: &MonitorConfig,
    name: &str,
    results: &[(Name, ProbeResult)],
) -> Vec<ProbeReport> {
    // Nodes keep their votes through an edit, even if the edit renames the check.
    let state_of = |name: &str| view?.record.states.get(&Subject::Check(name.into(), None));
    let former_name = tested.definitions.checks.get(name).and_then(|it| it.was.as_deref());
    let state = state_of(name).or_else(|| state_of(former_name?));
    let outsiders = reach::outsiders_among(state, &tested.checks[name], results);

    let report = |(node, result): &(Name, ProbeResult)| ProbeReport {
        no_vote: outsiders.contains(&node),
        ..probe(node, result)
    };
    results.iter().map(report).collect()
}

/// Returns the report on a single probe by `node`.
fn probe(node: &str, result: &ProbeResult) -> ProbeReport {
    ProbeReport {
        node: node.to_owned(),
        outcome: ReportedOutcome::from(result.outcome).into(),
        since: None,
        reason: result.reason.clone(),
        latency_us: (result.outcome != ProbeOutcome::Error).then_some(result.latency_us),
        detail: result.detail.clone(),
        certificate_expires: result.certificate_expiry.map(time),
        no_vote: false,
    }
}

/// Formats `time` as all reports do: RFC 3339 in UTC, in whole seconds.
pub fn time(time: WallTime) -> String {
    clock::wall_text_of_seconds(time.min(WallTime::LAST_PRINTABLE).0)
}

/// Returns the current result of `node` for the check `name`, or the reason why that node has no
/// result that counts (M3).
pub(super) fn current_result<'a>(
    view: &'a MonitorView,
    name: &str,
    policy: &CheckPolicy,
    node: &Name,
) -> Result<&'a NodeReport, &'static str> {
    if policy.is_paused {
        return Err("the check is paused");
    }
    if !view.reports.is_reporting(node, view.now.local) {
        return Err("its results do not reach this node");
    }
    let is_isolated = view.master.is_some() && view.record.isolated.contains(node);
    if is_isolated && policy.mode == CheckMode::Majority {
        return Err("its own network is down");
    }

    match view.reports.of(name).iter().find(|report| report.node == *node) {
        Some(report) if report.is_valid(policy, view.now.local) => Ok(report),
        Some(_) => Err("its last result is too old"),
        None => Err("no result yet"),
    }
}

/// Returns whether `report` comes from a node that has never reached the target of the check
/// `name`. Such a node's result is ignored (M27).
fn is_outsider(view: &MonitorView, name: &str, report: &NodeReport) -> bool {
    let state = view.record.states.get(&Subject::Check(name.into(), None));
    state.is_some_and(|state| reach::is_outsider(state, &view.settings.config.checks[name], report))
}

/// Returns whether the latest report from `node`, however old, shows that the node has no vote on
/// the check `name`.
fn has_no_vote(view: &MonitorView, name: &str, node: &Name) -> bool {
    view.reports.of(name).iter().any(|it| it.node == *node && is_outsider(view, name, it))
}

/// Returns each check with its subjects, in the order of cluster.yaml. A check with `on: each` has
/// one subject for each node, and any other check has a single subject.
fn subjects(view: &MonitorView) -> impl Iterator<Item = (&Check, Subject)> {
    view.settings.checks.iter().flat_map(|check| {
        let policy = &view.settings.config.checks[&check.name];
        Subject::all_of(&check.name, policy).map(move |subject| (&**check, subject))
    })
}

/// Returns the summary of one subject, which is one row in the list of checks.
fn row(
    monitor: &Monitor,
    view: &MonitorView,
    check: &Check,
    subject: &Subject,
    planned: &BTreeSet<Name>,
) -> CheckReport {
    let now = view.now.wall;
    let state = state(view, subject);
    let recorded = view.record.states.get(subject);
    // Report since when the check has been in its state. That time comes from the incident record.
    // Leave it out if the record may be outdated (there is no master), or if the record has a
    // different state than this row.
    let since = recorded.filter(|it| view.master.is_some() && it.state == state).map(|it| it.since);

    // If both an outage and a warning are open, show the outage.
    let open = view.record.open_incidents().filter(|incident| incident.subject == *subject);
    let open = open.min_by_key(|incident| incident.is_warning);

    let window = view.windows.next(&check.name, now).filter(|(start, _)| *start <= now);
    let silence = view.record.silence_of(&check.name, now).map(|silence| silence.until);
    // If both a silence and a maintenance window apply, the later end counts.
    let silenced_until = silence.into_iter().chain(window.map(|(_, end)| end)).max();

    let history = monitor.history();
    let history_subject = view.history_of(subject);
    let uptime = |days: u32| history.uptime(&history_subject, now.before(DAY * days), now).up_ppm();

    let mut row = CheckReport {
        name: check.name.to_string(),
        node: text(subject.node()),
        kind: check.kind().to_owned(),
        target: check.target(),
        group: text(check.group.as_ref()),
        state: ReportedState::from(state).into(),
        last_state: match view.master {
            Some(_) => None,
            None => Some(ReportedState::from(view.record.state_of(subject)).into()),
        },
        since: since.map(time),
        since_ms: since.map(|since| as_ms(now.since(since))),
        uptime_24h_ppm: uptime(1),
        uptime_30d_ppm: uptime(30),
        incident: open.map(|incident| incident.number),
        acknowledged: open.is_some_and(|incident| incident.acknowledged.is_some()),
        flapping: open.is_some_and(|incident| incident.is_flapping),
        silenced_until: silenced_until.map(time),
        planned: planned.contains(&check.name),
        severity: ReportedSeverity::from(view.settings.config.checks[&check.name].severity).into(),
        description: check.description.clone(),
        runbook: check.runbook.clone(),
        ..CheckReport::default()
    };

    let probe_reason = add_results(view, &check.name, &mut row);

    // Choose the reason to show for the check's state. It normally comes from the current probe
    // results. If they do not explain the state, it comes from the incident record. For example, a
    // beat check has no probe results at all.
    let incident_reason = open.map(|incident| &incident.reason);
    let is_beat = check.probe.is_none();
    row.reason = if state == CheckState::Warning && probe_reason.is_none() {
        text(incident_reason)
    } else if state == CheckState::Down && row.down_at.is_empty() {
        let beat_failure = recorded.and_then(|it| it.beat_failure.as_ref());
        text(beat_failure.or(incident_reason))
    } else if state == CheckState::Unknown && is_beat && view.master.is_some() {
        Some("no beat yet".to_owned())
    } else {
        probe_reason
    };

    if !matches!(state, CheckState::Down | CheckState::Unreachable | CheckState::Paused) {
        add_failed_tries(monitor, view, subject, &mut row);
    }
    row
}

/// Adds the failed tries of the nodes that have a vote on `subject` to its `row`.
fn add_failed_tries(
    monitor: &Monitor,
    view: &MonitorView,
    subject: &Subject,
    row: &mut CheckReport,
) {
    let name = row.name.as_str();
    let nodes = subject.nodes(&view.settings.config.checks[name]);
    let voters: Vec<_> = nodes.iter().filter(|it| !has_no_vote(view, name, it)).collect();
    let recent = lock(&monitor.recent_probes);

    let tries = recent.list(ProbeList::FailedTries, name, &voters);
    // The tries in an earlier state may have led to an outage, and were not harmless then.
    let counted_for = row.since_ms.map_or(Duration::MAX, Duration::from_millis);
    let counted_for = counted_for.min(TRIES_COUNTED_FOR);
    let is_recent = |probe: &RecentProbe| view.now.local.since(probe.began) < counted_for;
    row.recent_failed_tries = tries.iter().filter(|(_, probe)| is_recent(probe)).count();

    if voters.contains(&&monitor.node)
        && let Some((reason, since)) = recent.unconfirmed_failure(name, &monitor.node)
    {
        row.unconfirmed_failure = Some(reason.to_owned());
        row.failing_ms = Some(as_ms(view.now.local.since(since)));
    }
}

/// Adds the probe results of the individual nodes to `row`, and returns a reason to show for the
/// check. It returns the first of these that exists: the reason for a failure, the reason for a
/// warning, or the reason why a node cannot probe.
fn add_results(view: &MonitorView, name: &str, row: &mut CheckReport) -> Option<String> {
    let policy = &view.settings.config.checks[name];
    // For a check with `on: each`, there is one row per node, so use only the result of this row's
    // node.
    let is_concerned = |node: &&Name| row.node.as_deref().is_none_or(|own| *own == ***node);
    let mut total_us = 0_u64;
    let mut last_failure: Option<&String> = None;
    let mut last_warning: Option<&String> = None;
    let mut first_error: Option<String> = None;

    for node in policy.nodes.iter().filter(is_concerned) {
        if has_no_vote(view, name, node) {
            row.unknown_at.push(node.to_string());
            row.no_vote_at.push(node.to_string());
            continue;
        }
        let Ok(report) = current_result(view, name, policy, node) else {
            row.unknown_at.push(node.to_string());
            continue;
        };

        // Keep the earliest expiry. The times are in RFC 3339 format, so they sort as text.
        let expires = report.observation.result.certificate_expiry.map(time);
        row.certificate_expires = row.certificate_expires.take().into_iter().chain(expires).min();

        let ProbeResult { outcome, reason, latency_us, .. } = &*report.observation.result;
        match outcome {
            ProbeOutcome::Up | ProbeOutcome::Warning => {
                if *outcome == ProbeOutcome::Warning {
                    last_warning = Some(reason);
                    row.warning_at.push(node.to_string());
                }
                total_us = total_us.saturating_add(*latency_us);
                row.up_at.push(node.to_string());
            }
            ProbeOutcome::Down => {
                last_failure = Some(reason);
                row.down_at.push(node.to_string());
            }
            ProbeOutcome::Error => {
                first_error.get_or_insert_with(|| format!("{node} cannot probe: {reason}"));
                row.unknown_at.push(node.to_string());
            }
        }
    }

    row.latency_us = total_us.checked_div(row.up_at.len() as u64);
    last_failure.or(last_warning).cloned().or(first_error)
}

/// Returns the report on a confirmed probe result of `node`. The report includes when the node
/// first saw this outcome.
fn observed(node: &str, observation: &Observation) -> ProbeReport {
    ProbeReport { since: Some(time(observation.since)), ..probe(node, &observation.result) }
}

/// Returns the open incidents, followed by at most `ended_max` ended ones. Both groups are sorted
/// newest first.
fn newest(view: &MonitorView, all: &[Incident], ended_max: usize) -> Vec<IncidentReport> {
    let open = all.iter().rev().filter(|it| it.ended.is_none());
    let ended = all.iter().rev().filter(|it| it.ended.is_some() && !is_continued(it, all));
    open.chain(ended.take(ended_max)).map(|it| incident(view, it)).collect()
}

/// Returns whether `incident` is a flapping incident that a later incident in `all` has taken over
/// (R255). What looks like flapping can turn out to be one lasting outage. A new incident is then
/// opened for the outage, and is dated back to cover the flapping.
pub fn is_continued(incident: &Incident, all: &[Incident]) -> bool {
    if !incident.is_flapping {
        return false;
    }
    all.iter().any(|later| {
        later.number > incident.number
            && later.subject == incident.subject
            && later.is_warning == incident.is_warning
            && later.since <= incident.since
    })
}

fn text(name: Option<&Name>) -> Option<String> {
    name.map(ToString::to_string)
}

fn texts(names: &[Name]) -> Vec<String> {
    names.iter().map(ToString::to_string).collect()
}
