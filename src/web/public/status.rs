//! All that the visitors of one page may know. The page, its feeds and its badges are made from this
//! alone, and it has no field for a target, a node or a reason.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_alerting::config::CheckPolicy;
use quorate_alerting::record::{CheckState, Incident, Note, Subject};
use quorate_config::wire::control::SCHEMA;
use quorate_config::wire::json;
use quorate_config::wire::words::Vocabulary;
use quorate_monitor::daemon::http::uptime::{downtimes, total};
use quorate_monitor::daemon::{MonitorView, report};
use quorate_monitor::formats::{NoteReport, PublicState};
use quorate_monitor::formats::{PublicCheckReport, PublicIncidentReport, PublicStatusReport};
use quorate_monitor::history::{SampleStep, Uptime, UptimeHistory};
use quorate_monitor::settings::{Check, PublicPage};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

const DAYS: u64 = 365;
/// The days of `down_ms` and `uptime_ppm`.
const RECENT_DAYS: usize = 90;
const DAY: Duration = Duration::from_secs(86_400);
/// Most incidents that are shown: open ones, then the latest.
const INCIDENTS_MAX: usize = 50;
/// Most ended warnings among them, so that they do not displace outages.
const WARNINGS_MAX: usize = 10;
/// How many days ahead maintenance is announced.
const ANNOUNCED_DAYS: u32 = 7;

#[derive(Debug)]
pub(super) struct PublicStatus {
    /// Empty for the main page.
    pub(super) name: String,
    pub(super) title: String,
    pub(super) now: WallTime,
    pub(super) checks: Vec<PublicCheck>,
    pub(super) incidents: Vec<PublicIncident>,
    /// Newest first.
    pub(super) notes: Vec<Note>,
}

#[derive(Clone, Debug)]
pub(super) struct PublicCheck {
    pub(super) name: Name,
    pub(super) state: PublicState,
    /// Of the last 30 days.
    pub(super) uptime_ppm: Option<u64>,
    /// Of today and yesterday.
    pub(super) latency_us: Option<u64>,
    report: Option<Box<PublicCheckReport>>,
}

#[derive(Debug)]
pub(super) struct PublicIncident {
    pub(super) number: u64,
    pub(super) check: Name,
    pub(super) since: WallTime,
    pub(super) ended: Option<WallTime>,
    pub(super) is_withdrawn: bool,
    /// `Down`, or `Degraded` for a warning.
    pub(super) state: PublicState,
}

/// What all pages are made from. A check that several pages show is assessed once.
pub(super) struct PublicFacts<'a> {
    view: &'a MonitorView,
    history: &'a UptimeHistory,
    planned: BTreeSet<Name>,
    /// The beginning of the time that pages show.
    from: WallTime,
    incidents: Vec<Incident>,
    checks: BTreeMap<Name, PublicCheck>,
}

impl<'a> PublicFacts<'a> {
    pub(super) fn new(view: &'a MonitorView, history: &'a UptimeHistory) -> Self {
        let now = view.now.wall;
        let planned = report::planned_work(view);
        let from = now.before(Duration::from_secs(DAYS * DAY.as_secs()));
        let mut incidents = view.all_incidents(history);
        incidents.retain(|incident| incident.ended.unwrap_or(now) >= from);
        Self { view, history, planned, from, incidents, checks: BTreeMap::new() }
    }

    fn check(&mut self, check: &Check) -> Option<PublicCheck> {
        let policy = self.view.settings.config.checks.get(&check.name)?;
        let is_planned = self.planned.contains(&check.name);
        let assess = || PublicCheck::of(check, policy, is_planned, self.view, self.history);
        Some(self.checks.entry(check.name.clone()).or_insert_with(assess).clone())
    }
}

impl PublicStatus {
    /// The status of the page that shows these checks. The `name` of the main page is empty.
    pub(super) fn of(
        facts: &mut PublicFacts<'_>,
        name: &str,
        head: &PublicPage,
        checks: &[&Check],
    ) -> Self {
        let checks: Vec<_> = checks.iter().filter_map(|check| facts.check(check)).collect();
        let names: BTreeSet<_> = checks.iter().map(|check| check.name.clone()).collect();
        let view = facts.view;
        let recent_notes = view.record.notes.iter().rev().filter(|note| note.at >= facts.from);
        let notes = recent_notes.filter(|note| match &note.check {
            Some(check) => names.contains(check),
            // A general note may name any customer, so only the main page has it.
            None => name.is_empty(),
        });
        Self {
            name: name.to_owned(),
            title: head.title().to_owned(),
            now: view.now.wall,
            incidents: shown_incidents(&facts.incidents, &names),
            notes: notes.cloned().collect(),
            checks,
        }
    }

    /// The most serious state.
    pub(super) fn state(&self) -> PublicState {
        self.checks.iter().map(|check| check.state).max().unwrap_or(PublicState::Unknown)
    }

    pub(super) fn headline(&self) -> String {
        let state = self.state();
        let names: Vec<&str> =
            self.checks.iter().filter(|it| it.state == state).map(|it| &*it.name).collect();
        let (who, verb) = match names[..] {
            [] => return "No services are listed yet".to_owned(),
            [one] => (one.to_owned(), "is"),
            [one, other] => (format!("{one} and {other}"), "are"),
            _ => (format!("{} services", names.len()), "are"),
        };
        match state {
            PublicState::Paused => "Monitoring is paused".to_owned(),
            PublicState::Up => "All systems operational".to_owned(),
            PublicState::Maintenance => format!("{who} {verb} under maintenance"),
            PublicState::Unknown => format!("The status of {who} is unknown"),
            PublicState::Degraded | PublicState::Down => format!("{who} {verb} {}", state.word()),
        }
    }

    /// `status.json`. Takes the large report of each check, which nothing else needs.
    pub(super) fn take_json(&mut self) -> String {
        let incident = |it: &PublicIncident| PublicIncidentReport {
            number: it.number,
            check: it.check.to_string(),
            since: report::time(it.since),
            ended: it.ended.map(report::time),
            state: it.state.into(),
        };
        let note = |it: &Note| NoteReport {
            number: it.number,
            check: it.check.as_deref().map(str::to_owned),
            time: report::time(it.at),
            text: it.text.to_string(),
        };
        json::of(&PublicStatusReport {
            schema: SCHEMA,
            time: report::time(self.now),
            title: self.title.clone(),
            state: self.state().into(),
            headline: self.headline(),
            checks: self.checks.iter_mut().filter_map(|it| Some(*it.report.take()?)).collect(),
            incidents: self.incidents.iter().map(incident).collect(),
            notes: self.notes.iter().map(note).collect(),
        })
    }
}

/// The incidents on the page of `checks`: open outages, open warnings, and then the ended incidents.
/// Within each part, the latest comes first.
fn shown_incidents(all: &[Incident], checks: &BTreeSet<Name>) -> Vec<PublicIncident> {
    let open_outages = all.iter().rev().filter(|it| !is_over(it) && !it.is_warning);
    let open_warnings = all.iter().rev().filter(|it| !is_over(it) && it.is_warning);
    let ended = all.iter().rev().filter(|it| is_over(it));
    let mut shown = Vec::new();
    let mut ended_warnings = 0;
    for incident in open_outages.chain(open_warnings).chain(ended) {
        let Some(public) = PublicIncident::of(incident, checks) else { continue };
        if incident.is_warning && public.ended.is_some() {
            ended_warnings += 1;
            if ended_warnings > WARNINGS_MAX {
                continue;
            }
        }
        shown.push(public);
        if shown.len() == INCIDENTS_MAX {
            break;
        }
    }
    shown
}

/// For visitors, a flapping incident is over between its failures.
fn is_over(incident: &Incident) -> bool {
    incident.recovered.is_some() || incident.ended.is_some()
}

impl PublicIncident {
    /// None unless `incident` is an unplanned problem of one of `checks`.
    fn of(incident: &Incident, checks: &BTreeSet<Name>) -> Option<Self> {
        let Subject::Check(check, _) = &incident.subject else { return None };
        if !checks.contains(check) {
            return None;
        }
        let (since, ended) = incident.unplanned_span()?;
        Some(Self {
            number: incident.number,
            check: check.clone(),
            since,
            ended,
            is_withdrawn: incident.is_withdrawn && incident.recovered.is_none(),
            state: if incident.is_warning { PublicState::Degraded } else { PublicState::Down },
        })
    }
}

impl PublicCheck {
    /// A check with `on: each` is one entry, with the worst state and day of any of its nodes.
    fn of(
        check: &Check,
        policy: &CheckPolicy,
        is_planned: bool,
        view: &MonitorView,
        history: &UptimeHistory,
    ) -> Self {
        let name = check.name.clone();
        let now = view.now.wall;
        let mut state = PublicState::Paused;
        let mut days = Vec::new();
        for subject in Subject::all_of(&name, policy) {
            state = state.max(public_state(report::state(view, &subject), policy));
            let own = history.series(&view.history_of(&subject), SampleStep::Day, DAYS, now);
            days.resize(own.len(), Uptime::default());
            for (day, own) in days.iter_mut().zip(own) {
                *day = core::cmp::max_by_key(*day, own, |it| (it.down_s, it.up_s));
            }
        }
        let mut maintenance = AnnouncedMaintenance::next_window(view, &name);
        if is_planned && let Some(silence) = view.record.silence_of(&name, now) {
            maintenance = maintenance.with_silence(silence.until, now);
        }
        if state != PublicState::Paused && is_planned {
            state = PublicState::Maintenance;
        }
        let (earlier, recent) = days.split_at(days.len().saturating_sub(RECENT_DAYS));
        let unmonitored = earlier.iter().take_while(|day| day.decided_s() == 0).count();
        let report = Some(Box::new(PublicCheckReport {
            name: name.to_string(),
            group: check.group.as_deref().map(str::to_owned),
            state: state.into(),
            maintenance_from: maintenance.from.map(report::time),
            maintenance_until: maintenance.until.map(report::time),
            uptime_ppm: total(recent).up_ppm(),
            down_ms: downtimes(recent),
            earlier_down_ms: downtimes(&earlier[unmonitored..]),
            year_uptime_ppm: total(&days).up_ppm(),
        }));
        let uptime_ppm = total(last_days(&days, 30)).up_ppm();
        let latency_us = total(last_days(&days, 2)).latency_us;
        Self { name, state, uptime_ppm, latency_us, report }
    }
}

fn public_state(state: CheckState, policy: &CheckPolicy) -> PublicState {
    match state {
        CheckState::Partly if policy.alerts_if_partly => PublicState::Degraded,
        CheckState::Warning => PublicState::Degraded,
        CheckState::Up | CheckState::Partly => PublicState::Up,
        CheckState::Down | CheckState::Unreachable => PublicState::Down,
        CheckState::Paused => PublicState::Paused,
        CheckState::Unknown => PublicState::Unknown,
    }
}

fn last_days(days: &[Uptime], count: usize) -> &[Uptime] {
    &days[days.len().saturating_sub(count)..]
}

/// The present or next maintenance of a check. A silence has only an end.
struct AnnouncedMaintenance {
    from: Option<WallTime>,
    until: Option<WallTime>,
}

impl AnnouncedMaintenance {
    fn next_window(view: &MonitorView, check: &str) -> Self {
        let now = view.now.wall;
        if let Some((from, until)) = view.windows.next(check, now)
            && from < now.after(DAY * ANNOUNCED_DAYS)
        {
            return Self { from: Some(from), until: Some(until) };
        }
        Self { from: None, until: None }
    }

    /// A silence extends a window that has begun, and is shown instead of a later one.
    fn with_silence(self, silence_end: WallTime, now: WallTime) -> Self {
        if let Some(from) = self.from
            && let Some(until) = self.until
            && from <= now
        {
            return Self { from: Some(from), until: Some(until.max(silence_end)) };
        }
        Self { from: None, until: Some(silence_end) }
    }
}
