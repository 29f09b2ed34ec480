//! Reports on checks and incidents, for the command line and HTTP. Unless a master confirms the
//! record, its states may be out of date, so they are reported as `unknown` (M13).

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_alerting::checks::reach;
use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_alerting::observation::{Observation, ProbeOutcome, ProbeResult};
use quorate_alerting::probing::reports::NodeReport;
use quorate_alerting::record::{CheckState, Incident, NoticeKind, Recipient, Subject};
use quorate_config::wire::control::SCHEMA;
use quorate_config::wire::monitoring::{MonitoringReport, ObstacleReport, count_states};
use quorate_config::wire::words::Word;
use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_system::clock;

use crate::daemon::{MonitorView, obstacles};
use crate::formats::{
    CheckDetailReport, CheckReport, ChecksReport, IncidentReport, IncidentsReport, NoteReport,
    NoticeDelivery, NoticeReport, NoticeState, ProbeReport, ReportedOutcome, ReportedSeverity,
    ReportedState, SilenceReport, UptimeReport, UptimesReport,
};
use crate::history::UptimeHistory;
use crate::settings::Check;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Most ended incidents in the report on one check.
const RECENT_INCIDENTS_MAX: usize = 10;
/// Most names in each list of the status.
const NAMES_MAX: usize = 5;

pub fn checks(view: &MonitorView, history: &UptimeHistory) -> ChecksReport {
    let planned = planned_work(view);
    let rows = subjects(view).map(|(check, it)| row(view, history, check, &it, &planned));
    ChecksReport {
        schema: SCHEMA,
        master: text(view.master.as_ref()),
        checks: rows.collect(),
        isolated: if view.master.is_some() { texts(&view.record.isolated) } else { Vec::new() },
    }
}

/// The check of that name in full.
pub fn check(view: &MonitorView, history: &UptimeHistory, name: &str) -> Option<CheckDetailReport> {
    let check = view.settings.check(name)?;
    let config = &view.settings.config;
    let policy = config.checks.get(name)?;
    let planned = planned_work(view);
    let states = Subject::all_of(&check.name, policy);
    let states = states.map(|it| row(view, history, check, &it, &planned));
    let mut notify = texts(&policy.notify);
    notify.retain(|name| config.contacts.get(name.as_str()).is_some_and(|it| !it.is_paused));
    let latest = |node: &Name| match current(view, name, policy, node) {
        Ok(report) if is_outsider(view, name, report) => ProbeReport {
            reason: format!(
                "{} (no vote: it has never reached the target)",
                report.observation.result.reason
            ),
            ..observed(node, &report.observation)
        },
        Ok(report) => observed(node, &report.observation),
        Err(why) => ProbeReport {
            node: node.to_string(),
            outcome: ReportedOutcome::Unknown.into(),
            reason: why.to_owned(),
            ..ProbeReport::default()
        },
    };
    let voting = view.reports.of(name).iter().filter(|report| !is_outsider(view, name, report));
    let failures = voting.filter_map(|report| {
        let ongoing = (report.outcome() == ProbeOutcome::Down).then_some(&report.observation);
        Some((&report.node, ongoing.or(report.earlier_failure.as_ref())?))
    });
    let mut own = view.all_incidents(history);
    own.retain(|incident| incident.subject.check() == Some(&check.name));
    let recorded = view.record.states.get(&Subject::Check(check.name.clone(), None));
    Some(CheckDetailReport {
        schema: SCHEMA,
        master: text(view.master.as_ref()),
        states: states.collect(),
        every_ms: as_ms(policy.every),
        notify,
        needs: texts(&policy.needs),
        last_beat: recorded.and_then(|known| known.beat).map(time),
        schedule: policy.beat.schedule.as_ref().map(ToString::to_string),
        started: recorded.and_then(|known| known.beat_started).map(time),
        log: text(recorded.and_then(|known| known.beat_log.as_ref())),
        probes: policy.nodes.iter().map(latest).collect(),
        last_failure: failures.max_by_key(|(_, it)| it.since).map(|(node, it)| observed(node, it)),
        incidents: newest(view, &own, RECENT_INCIDENTS_MAX),
    })
}

/// All open incidents, at most `ended_max` ended ones, the silences and the notes.
pub fn incidents(view: &MonitorView, history: &UptimeHistory, ended_max: usize) -> IncidentsReport {
    let silences = view.record.silences.iter().filter(|it| view.now.wall < it.until);
    let silences = silences.map(|silence| SilenceReport {
        check: text(silence.check.as_ref()),
        until: time(silence.until),
        by: silence.by.to_string(),
    });
    let notes = view.record.notes.iter().rev().map(|note| NoteReport {
        number: note.number,
        check: text(note.check.as_ref()),
        time: time(note.at),
        text: note.text.to_string(),
    });
    IncidentsReport {
        schema: SCHEMA,
        master: text(view.master.as_ref()),
        incidents: newest(view, &view.all_incidents(history), ended_max),
        silences: silences.collect(),
        notes: notes.collect(),
    }
}

pub fn incident(view: &MonitorView, incident: &Incident) -> IncidentReport {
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

/// The uptime of all checks in a period.
pub(crate) fn uptimes(
    view: &MonitorView,
    history: &UptimeHistory,
    from: WallTime,
    until: WallTime,
) -> UptimesReport {
    let mut incidents = view.all_incidents(history);
    incidents.retain(|it| {
        let span = it.unplanned_span();
        span.is_some_and(|(since, ended)| since < until && ended.is_none_or(|ended| ended > from))
    });
    let rows = subjects(view).map(|(check, subject)| {
        let uptime = history.uptime(&view.history_of(&subject), from, until);
        let own = incidents.iter().filter(|it| it.subject == subject);
        let warnings = own.clone().filter(|it| it.is_warning).count();
        UptimeReport {
            name: check.name.to_string(),
            node: text(subject.node()),
            uptime_ppm: uptime.up_ppm(),
            up_ms: uptime.up_s * 1000,
            down_ms: uptime.down_s * 1000,
            incidents: own.count() - warnings,
            warnings,
            latency_us: uptime.latency_us,
        }
    });
    UptimesReport { schema: SCHEMA, from: time(from), until: time(until), checks: rows.collect() }
}

/// The section of the status.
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
    // A finding is shown by itself.
    let is_down = |it: &Subject| it.check().is_none() && !matches!(it, Subject::Finding(_));
    if view.master.is_some() {
        let contacts = view.record.open_incidents().filter(|it| is_down(&it.subject));
        down.extend(contacts.map(|it| it.subject.clone()));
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

/// Whether `subject` is `unknown` only because the master has yet to count a new failure. That
/// waits for the probes of the other nodes, and of the dependencies.
pub(super) fn awaits_verdict_on_failure(view: &MonitorView, subject: &Subject) -> bool {
    let Some((name, known)) = subject.check().zip(view.record.states.get(subject)) else {
        return false;
    };
    let Some(policy) = view.settings.config.checks.get(name) else { return false };
    let is_newly_unknown = view.master.is_some()
        && known.state == CheckState::Unknown
        && view.now.wall.since(known.since) < policy.confirmation_time();
    let sees_failure = |node| {
        current(view, name, policy, node).is_ok_and(|report| {
            report.outcome() == ProbeOutcome::Down && !is_outsider(view, name, report)
        })
    };
    is_newly_unknown && subject.nodes(policy).iter().any(sees_failure)
}

/// The current state of `subject`.
pub fn state(view: &MonitorView, subject: &Subject) -> CheckState {
    let policy = subject.check().and_then(|name| view.settings.config.checks.get(name));
    match view.master {
        _ if policy.is_some_and(|policy| policy.is_paused) => CheckState::Paused,
        Some(_) => view.record.state_of(subject),
        None => CheckState::Unknown,
    }
}

/// The checks that are under planned work now (M22). A record that is not current adds none.
pub fn planned_work(view: &MonitorView) -> BTreeSet<Name> {
    let windows = view.windows.active(view.now.wall);
    if view.master.is_some() {
        view.record.planned_work(&view.settings.config, windows, view.now.wall)
    } else {
        windows
    }
}

/// The result of a single probe.
pub fn probe(node: &str, result: &ProbeResult) -> ProbeReport {
    ProbeReport {
        node: node.to_owned(),
        outcome: ReportedOutcome::from(result.outcome).into(),
        since: None,
        reason: result.reason.clone(),
        latency_us: (result.outcome != ProbeOutcome::Error).then_some(result.latency_us),
        detail: result.detail.clone(),
        certificate_expires: result.certificate_expiry.map(time),
    }
}

/// A time as all reports have it.
pub fn time(time: WallTime) -> String {
    clock::wall_text_of_seconds(time.min(WallTime::LAST_PRINTABLE).0)
}

/// The report of `node` about a check, or why it has none that counts (M3).
pub(super) fn current<'a>(
    view: &'a MonitorView,
    name: &str,
    policy: &CheckPolicy,
    node: &Name,
) -> Result<&'a NodeReport, &'static str> {
    let is_isolated = view.master.is_some() && view.record.isolated.contains(node);
    match view.reports.of(name).iter().find(|report| report.node == *node) {
        _ if policy.is_paused => Err("the check is paused"),
        _ if !view.reports.is_heard(node, view.now.local) => {
            Err("its results do not reach this node")
        }
        _ if is_isolated && policy.mode == CheckMode::Majority => Err("its own network is down"),
        Some(report) if report.is_valid(policy, view.now.local) => Ok(report),
        Some(_) => Err("its last result is too old"),
        None => Err("no result yet"),
    }
}

/// Whether `report` does not count, because its node has never reached the target (M27).
fn is_outsider(view: &MonitorView, name: &str, report: &NodeReport) -> bool {
    let state = view.record.states.get(&Subject::Check(name.into(), None));
    state.is_some_and(|state| reach::is_outsider(state, &view.settings.config.checks[name], report))
}

/// All subjects with their checks, in the order of the document.
fn subjects(view: &MonitorView) -> impl Iterator<Item = (&Check, Subject)> {
    view.settings.checks.iter().flat_map(|check| {
        let policy = &view.settings.config.checks[&check.name];
        Subject::all_of(&check.name, policy).map(move |subject| (&**check, subject))
    })
}

fn row(
    view: &MonitorView,
    history: &UptimeHistory,
    check: &Check,
    subject: &Subject,
    planned: &BTreeSet<Name>,
) -> CheckReport {
    let now = view.now.wall;
    let state = state(view, subject);
    let recorded = view.record.states.get(subject);
    let since = recorded.filter(|it| view.master.is_some() && it.state == state).map(|it| it.since);
    let open = view.record.open_incidents().filter(|incident| incident.subject == *subject);
    let open = open.min_by_key(|incident| incident.is_warning);
    let window = view.windows.next(&check.name, now).filter(|(start, _)| *start <= now);
    let silence = view.record.silence_of(&check.name, now).map(|silence| silence.until);
    let kept_as = view.history_of(subject);
    let uptime = |days: u32| history.uptime(&kept_as, now.before(DAY * days), now).up_ppm();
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
        silenced_until: silence.max(window.map(|(_, end)| end)).map(time),
        planned: planned.contains(&check.name),
        severity: ReportedSeverity::from(view.settings.config.checks[&check.name].severity).into(),
        description: check.description.clone(),
        runbook: check.runbook.clone(),
        ..CheckReport::default()
    };
    add_results(view, &check.name, &mut row);
    if row.reason.is_none() && state == CheckState::Warning {
        row.reason = text(open.map(|incident| &incident.reason));
    } else if row.down_at.is_empty() && state == CheckState::Down {
        let failure = recorded.and_then(|known| known.beat_failure.as_ref());
        row.reason = text(failure.or(open.map(|incident| &incident.reason)));
    } else if check.probe.is_none() && state == CheckState::Unknown && view.master.is_some() {
        row.reason = Some("no beat yet".to_owned());
    }
    row
}

/// Fills in which node sees what.
fn add_results(view: &MonitorView, name: &str, row: &mut CheckReport) {
    let policy = &view.settings.config.checks[name];
    let is_concerned = |node: &&Name| row.node.as_deref().is_none_or(|own| *own == ***node);
    let mut total_us = 0_u64;
    let mut warning = None;
    for node in policy.nodes.iter().filter(is_concerned) {
        let Ok(report) = current(view, name, policy, node) else {
            row.unknown_at.push(node.to_string());
            continue;
        };
        let expires = report.observation.result.certificate_expiry.map(time);
        row.certificate_expires = row.certificate_expires.take().into_iter().chain(expires).min();
        let ProbeResult { outcome, reason, latency_us, .. } = &*report.observation.result;
        match outcome {
            ProbeOutcome::Up | ProbeOutcome::Warning => {
                if *outcome == ProbeOutcome::Warning {
                    warning = Some(reason);
                    row.warning_at.push(node.to_string());
                }
                total_us = total_us.saturating_add(*latency_us);
                row.up_at.push(node.to_string());
            }
            ProbeOutcome::Down if is_outsider(view, name, report) => {
                row.reason
                    .get_or_insert_with(|| format!("{node} has never reached it, and has no vote"));
                row.unknown_at.push(node.to_string());
            }
            ProbeOutcome::Down => {
                row.reason = Some(reason.clone());
                row.down_at.push(node.to_string());
            }
            ProbeOutcome::Error => {
                row.reason.get_or_insert_with(|| format!("{node} cannot probe: {reason}"));
                row.unknown_at.push(node.to_string());
            }
        }
    }
    if row.down_at.is_empty()
        && let Some(reason) = warning
    {
        row.reason = Some(reason.clone());
    }
    row.latency_us = total_us.checked_div(row.up_at.len() as u64);
}

fn observed(node: &str, observation: &Observation) -> ProbeReport {
    ProbeReport { since: Some(time(observation.since)), ..probe(node, &observation.result) }
}

fn newest(view: &MonitorView, all: &[Incident], ended_max: usize) -> Vec<IncidentReport> {
    let open = all.iter().rev().filter(|it| it.ended.is_none());
    let ended = all.iter().rev().filter(|it| it.ended.is_some() && !is_continued(it, all));
    open.chain(ended.take(ended_max)).map(|it| incident(view, it)).collect()
}

/// Whether `incident` began as flapping, but was one lasting outage. That outage has an incident of
/// its own, which covers the same time (R255).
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
