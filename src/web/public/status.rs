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
        let is_public = |name: &Name| names.contains(name);
        let view = facts.view;
        let from = facts.from;
        let all = &facts.incidents;
        let those = |is_wanted: fn(&&Incident) -> bool| all.iter().rev().filter(is_wanted);
        let ordered = those(|it| it.recovered.or(it.ended).is_none() && !it.is_warning)
            .chain(those(|it| it.recovered.or(it.ended).is_none() && it.is_warning))
            .chain(those(|it| it.recovered.or(it.ended).is_some()));
        let mut warnings = 0;
        let incidents = ordered.filter_map(|it| {
            let Subject::Check(check, _) = &it.subject else { return None };
            let check = Some(check).filter(|name| is_public(name))?.clone();
            let number = it.number;
            let (since, ended) = it.unplanned_span()?;
            let state = if it.is_warning { PublicState::Degraded } else { PublicState::Down };
            let is_limited = it.is_warning && ended.is_some();
            warnings += usize::from(is_limited);
            let is_withdrawn = it.is_withdrawn && it.recovered.is_none();
            (!is_limited || warnings <= WARNINGS_MAX).then_some(PublicIncident {
                number,
                check,
                since,
                ended,
                is_withdrawn,
                state,
            })
        });
        let notes = view.record.notes.iter().rev().filter(|note| note.at >= from);
        // A general note may name any customer, so only the main page has it.
        let notes = notes.filter(|it| it.check.as_ref().map_or(name.is_empty(), is_public));
        Self {
            name: name.to_owned(),
            title: head.title().to_owned(),
            now: view.now.wall,
            incidents: incidents.take(INCIDENTS_MAX).collect(),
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
            state = state.max(match report::state(view, &subject) {
                CheckState::Partly if policy.alerts_if_partly => PublicState::Degraded,
                CheckState::Warning => PublicState::Degraded,
                CheckState::Up | CheckState::Partly => PublicState::Up,
                CheckState::Down | CheckState::Unreachable => PublicState::Down,
                CheckState::Paused => PublicState::Paused,
                CheckState::Unknown => PublicState::Unknown,
            });
            let own = history.series(&view.history_of(&subject), SampleStep::Day, DAYS, now);
            days.resize(own.len(), Uptime::default());
            for (day, own) in days.iter_mut().zip(own) {
                *day = core::cmp::max_by_key(*day, own, |it| (it.down_s, it.up_s));
            }
        }
        let window = view.windows.next(&name, now);
        let (mut from, mut until) =
            window.filter(|it| it.0 < now.after(DAY * ANNOUNCED_DAYS)).unzip();
        if is_planned && let Some(silence) = view.record.silence_of(&name, now) {
            from = from.filter(|from| *from <= now);
            until = from.and(until).max(Some(silence.until));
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
            maintenance_from: from.map(report::time),
            maintenance_until: until.map(report::time),
            uptime_ppm: total(recent).up_ppm(),
            down_ms: downtimes(recent),
            earlier_down_ms: downtimes(&earlier[unmonitored..]),
            year_uptime_ppm: total(&days).up_ppm(),
        }));
        let last = |count| total(&days[days.len().saturating_sub(count)..]);
        Self { name, state, uptime_ppm: last(30).up_ppm(), latency_us: last(2).latency_us, report }
    }
}
