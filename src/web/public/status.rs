//! The data that visitors of a public page may see.
//!
//! The page, its feeds and its badges are rendered from `PublicStatus` alone. That type has no
//! field for a check's target, a node or a failure reason, so these details cannot leak.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_alerting::config::CheckPolicy;
use quorate_alerting::record::{CheckState, Incident, Note, Subject};
use quorate_monitor::daemon::http::uptime::{downtimes, total};
use quorate_monitor::daemon::{MonitorView, report};
use quorate_monitor::formats::{
    PublicCheckReport, PublicIncidentReport, PublicState, PublicStatusReport,
};
use quorate_monitor::history::{SampleStep, Uptime, UptimeHistory};
use quorate_monitor::settings::{Check, PublicPage};
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_wire::control::SCHEMA;
use quorate_wire::json;
use quorate_wire::words::Vocabulary;

/// The number of days of history that a page covers.
const DAYS: u64 = 365;
/// The number of days that the fields `down_ms` and `uptime_ppm` of `status.json` cover.
const RECENT_DAYS: usize = 90;
const DAY: Duration = Duration::from_secs(86_400);
/// The maximum number of incidents on a page. Open incidents take precedence, followed by the most
/// recent ended ones.
const INCIDENTS_MAX: usize = 50;
/// The maximum number of ended warnings among a page's incidents, so that warnings do not displace
/// outages.
const WARNINGS_MAX: usize = 10;
/// How many days in advance a maintenance window is announced.
const ANNOUNCED_DAYS: u32 = 7;

#[derive(Debug)]
pub(super) struct PublicStatus {
    /// The name of the page. It is empty for the main page.
    pub(super) name: String,
    pub(super) title: String,
    pub(super) now: WallTime,
    pub(super) checks: Vec<PublicCheck>,
    pub(super) incidents: Vec<PublicIncident>,
    /// The notes that were posted for this page, newest first.
    pub(super) notes: Vec<Note>,
}

#[derive(Clone, Debug)]
pub(super) struct PublicCheck {
    pub(super) name: Name,
    pub(super) state: PublicState,
    /// The uptime over the last 30 days, in parts per million.
    pub(super) uptime_ppm: Option<u64>,
    /// The mean latency over today and yesterday, in microseconds.
    pub(super) latency_us: Option<u64>,
    /// The check's entry in `status.json`. It is `None` after `take_json`.
    report: Option<Box<PublicCheckReport>>,
}

#[derive(Debug)]
pub(super) struct PublicIncident {
    pub(super) number: u64,
    pub(super) check: Name,
    pub(super) since: WallTime,
    pub(super) ended: Option<WallTime>,
    /// Whether the incident ended without a recovery, because the check was removed or paused.
    pub(super) is_withdrawn: bool,
    /// `Down` for an outage, or `Degraded` for a warning.
    pub(super) state: PublicState,
}

/// The input from which all public pages are built. It caches the result for each check, so that a
/// check on several pages is evaluated only once.
pub(super) struct PublicFacts<'a> {
    view: &'a MonitorView,
    history: &'a UptimeHistory,
    /// The checks that are currently under planned maintenance.
    planned: BTreeSet<Name>,
    /// The start of the period that the pages cover.
    from: WallTime,
    /// The incidents that overlap the period that the pages cover, oldest first.
    incidents: Vec<Incident>,
    /// The checks that have been evaluated so far.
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

    /// Returns the public form of `check`, which is evaluated on first use and then cached.
    fn evaluate_once(&mut self, check: &Check) -> Option<PublicCheck> {
        let policy = self.view.settings.config.checks.get(&check.name)?;
        let is_planned = self.planned.contains(&check.name);
        let assess = || PublicCheck::of(check, policy, is_planned, self.view, self.history);
        Some(self.checks.entry(check.name.clone()).or_insert_with(assess).clone())
    }
}

impl PublicStatus {
    /// Builds the status of the page that shows `checks`. The `name` of the main page is empty.
    pub(super) fn of(
        facts: &mut PublicFacts<'_>,
        name: &str,
        head: &PublicPage,
        checks: &[&Check],
    ) -> Self {
        let checks: Vec<_> = checks.iter().filter_map(|check| facts.evaluate_once(check)).collect();
        let names: BTreeSet<_> = checks.iter().map(|check| check.name.clone()).collect();

        let view = facts.view;
        let recent_notes = view.record.notes.iter().rev().filter(|note| note.at >= facts.from);
        let notes = recent_notes.filter(|note| note.is_on(name, &view.settings.config));

        Self {
            name: name.to_owned(),
            title: head.title().to_owned(),
            now: view.now.wall,
            incidents: shown_incidents(&facts.incidents, &names),
            notes: notes.cloned().collect(),
            checks,
        }
    }

    /// Returns the most serious state among the page's checks.
    pub(super) fn state(&self) -> PublicState {
        self.checks.iter().map(|check| check.state).max().unwrap_or(PublicState::Unknown)
    }

    /// Returns a one-line summary, which names the checks that are in the most serious state.
    pub(super) fn headline(&self) -> String {
        let state = self.state();
        let names: Vec<&str> =
            self.checks.iter().filter(|it| it.state == state).map(|it| &*it.name).collect();

        let (subject, verb) = match names[..] {
            [] => return "No services are listed yet".to_owned(),
            [one] => (one.to_owned(), "is"),
            [one, other] => (format!("{one} and {other}"), "are"),
            _ => (format!("{} services", names.len()), "are"),
        };

        match state {
            PublicState::Paused => "Monitoring is paused".to_owned(),
            PublicState::Up => "All systems operational".to_owned(),
            PublicState::Maintenance => format!("{subject} {verb} under maintenance"),
            PublicState::Unknown => format!("The status of {subject} is unknown"),
            PublicState::Degraded | PublicState::Down => {
                format!("{subject} {verb} {}", state.word())
            }
        }
    }

    /// Renders `status.json`. Call this only once: to avoid a large copy, it takes the `report`
    /// field out of each check, so a second call would list no checks.
    pub(super) fn take_json(&mut self) -> String {
        let incident = |incident: &PublicIncident| PublicIncidentReport {
            number: incident.number,
            check: incident.check.to_string(),
            since: report::time(incident.since),
            ended: incident.ended.map(report::time),
            state: incident.state.into(),
        };
        let note = |note: &Note| {
            let of_check =
                self.incidents.iter().filter(|it| Some(&it.check) == note.check.as_ref());
            let during = of_check.filter(|it| note.is_within(it.since, it.ended));
            report::note(note, during.max_by_key(|it| it.state).map(|it| it.number))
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

/// Returns the incidents to show on the page of `checks`: first open outages, then open warnings,
/// then ended incidents. Each group is sorted newest first.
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

/// Returns whether visitors see `incident` as ended. The incident of a flapping check stays open
/// internally between failures, but visitors see it as ended whenever the check has recovered.
fn is_over(incident: &Incident) -> bool {
    incident.recovered.is_some() || incident.ended.is_some()
}

impl PublicIncident {
    /// Converts `incident` to its public form. Returns `None` unless it is an unplanned problem of
    /// one of `checks`. A partial warning is left out, because the fault may lie with a node (M34).
    fn of(incident: &Incident, checks: &BTreeSet<Name>) -> Option<Self> {
        let Subject::Check(check, _) = &incident.subject else { return None };
        if !checks.contains(check) || incident.is_partial {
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
    /// Computes the public state and uptime of `check`. A check with `on: each` runs separately on
    /// every node, but is shown as one entry. That entry combines the nodes by taking the worst
    /// state, and the worst uptime of each day.
    fn of(
        check: &Check,
        policy: &CheckPolicy,
        is_planned: bool,
        view: &MonitorView,
        history: &UptimeHistory,
    ) -> Self {
        let name = check.name.clone();
        let now = view.now.wall;
        let (measured, days) = worst_of_subjects(&name, policy, view, history);

        // Planned maintenance hides every measured state except `Paused`.
        let is_hidden = is_planned && measured != PublicState::Paused;
        let state = if is_hidden { PublicState::Maintenance } else { measured };

        let mut maintenance = AnnouncedMaintenance::next_window(view, &name);
        if is_planned && let Some(silence) = view.record.silence_of(&name, now) {
            maintenance = maintenance.with_silence(silence.until, now);
        }

        let (earlier, recent) = days.split_at(days.len().saturating_sub(RECENT_DAYS));
        // The report omits the leading days on which the check was not yet monitored.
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

/// Returns the worst state of the check `name` on any node, and its worst uptime for each day,
/// oldest first.
///
/// A check with `on: each` has a separate `Subject`, with its own state and history, for each node.
/// Any other check has a single subject.
fn worst_of_subjects(
    name: &Name,
    policy: &CheckPolicy,
    view: &MonitorView,
    history: &UptimeHistory,
) -> (PublicState, Vec<Uptime>) {
    let now = view.now.wall;
    // `PublicState` is ordered by seriousness, and `Paused` is the least serious state.
    let mut state = PublicState::Paused;
    let mut days = Vec::new();

    for subject in Subject::all_of(name, policy) {
        state = state.max(public_state(report::state(view, &subject), policy));

        let series = history.series(&view.history_of(&subject), SampleStep::Day, DAYS, now);
        days.resize(series.len(), Uptime::default());
        for (worst, day) in days.iter_mut().zip(series) {
            // More downtime is worse. With equal downtime, take the day with more measured time.
            *worst = core::cmp::max_by_key(*worst, day, |it| (it.down_s, it.up_s));
        }
    }

    (state, days)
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

/// The current or next maintenance period of a check. The period is either a scheduled window or a
/// silence (an operator has muted the check's alerts). For a silence, only `until` is set.
struct AnnouncedMaintenance {
    from: Option<WallTime>,
    until: Option<WallTime>,
}

impl AnnouncedMaintenance {
    /// Returns the current or next maintenance window of `check`, if it begins within
    /// `ANNOUNCED_DAYS`. Otherwise both times are `None`.
    fn next_window(view: &MonitorView, check: &str) -> Self {
        let now = view.now.wall;
        if let Some((from, until)) = view.windows.next(check, now)
            && from < now.after(DAY * ANNOUNCED_DAYS)
        {
            return Self { from: Some(from), until: Some(until) };
        }
        Self { from: None, until: None }
    }

    /// Combines this maintenance window with a silence, a period until `silence_end` in which the
    /// check's alerts are muted.
    ///
    /// If the window has already begun, returns the window, extended to `silence_end` if that is
    /// later. Otherwise returns just the silence.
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
