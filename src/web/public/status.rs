//! The data that visitors of a public page may see.
//!
//! The page, its feeds and its badges are rendered from `PublicStatus` alone. That type has no
//! field for a check's target, a node or a failure reason, so these details cannot leak.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_alerting::config::CheckPolicy;
use quorate_alerting::record::{Announcement, CheckState, Note, Subject};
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

use crate::public::incidents::{self, PublicIncident};

/// The number of days of history that a page covers.
const DAYS: u64 = 365;
/// The number of days that the fields `down_ms` and `uptime_ppm` of `status.json` cover.
const RECENT_DAYS: usize = 90;
const DAY: Duration = Duration::from_hours(24);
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
    /// The incidents that were open when the page lost their check.
    pub(super) withdrawn: Vec<Announcement>,
}

#[derive(Clone, Debug)]
pub(super) struct PublicCheck {
    pub(super) name: Name,
    pub(super) state: PublicState,
    /// Whether the check was paused during an outage or a warning, whose end is therefore unknown.
    is_unresolved: bool,
    /// When the check last began to be up, if it is up now.
    pub(super) up_since: Option<WallTime>,
    /// The gravest open incident of the check, or else the one that has ended last.
    pub(super) latest: Option<PublicIncident>,
    /// The uptime over the last 30 days, in parts per million.
    pub(super) uptime_ppm: Option<u64>,
    /// The mean latency over today and yesterday, in microseconds.
    pub(super) latency_us: Option<u64>,
    /// The check's entry in `status.json`. It is `None` after `take_json`.
    report: Option<Box<PublicCheckReport>>,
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
    /// The incidents that overlap the period that the pages cover, in the order of a page.
    incidents: Vec<PublicIncident>,
    latest: BTreeMap<Name, PublicIncident>,
    /// The checks that have been evaluated so far.
    checks: BTreeMap<Name, PublicCheck>,
}

impl<'a> PublicFacts<'a> {
    pub(super) fn new(view: &'a MonitorView, history: &'a UptimeHistory) -> Self {
        let now = view.now.wall;
        let planned = report::planned_work(view);
        let from = now.before(Duration::from_secs(DAYS * DAY.as_secs()));
        let mut incidents = view.with_dependent_outages(history);
        incidents.retain(|incident| incident.ended.unwrap_or(now) >= from);
        let incidents = incidents::of_visitors(&incidents);
        let latest = incidents::latest_of_each(&incidents);
        Self { view, history, planned, from, incidents, latest, checks: BTreeMap::new() }
    }

    /// Returns the public form of `check`, which is evaluated on first use and then cached.
    fn evaluate_once(&mut self, check: &Check) -> Option<PublicCheck> {
        let policy = self.view.settings.config.checks.get(&check.name)?;
        let is_planned = self.planned.contains(&check.name);
        let latest = self.latest.get(&check.name);
        let assess = || PublicCheck::of(check, policy, is_planned, latest, self.view, self.history);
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

        let announcements = view.record.announcements.iter();
        let withdrawn = announcements.filter(|it| *it.page == *name && it.withdrawn.is_some());
        // A page may lose a check twice during one incident, which has only one closing entry.
        let withdrawn: BTreeMap<_, _> = withdrawn.map(|it| (it.incident, it)).collect();

        Self {
            name: name.to_owned(),
            title: head.title().to_owned(),
            now: view.now.wall,
            incidents: incidents::on_page(&facts.incidents, &names),
            notes: notes.cloned().collect(),
            withdrawn: withdrawn.into_values().cloned().collect(),
            checks,
        }
    }

    /// Returns the most serious state among the page's checks.
    pub(super) fn state(&self) -> PublicState {
        self.checks.iter().map(PublicCheck::state_for_page).max().unwrap_or(PublicState::Unknown)
    }

    /// Returns a one-line summary, which names the checks that are in the most serious state.
    pub(super) fn headline(&self) -> String {
        let state = self.state();
        let names: Vec<&str> = self
            .checks
            .iter()
            .filter(|it| it.state_for_page() == state)
            .map(|it| &*it.name)
            .collect();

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
            withdrawn: incident.is_withdrawn,
            flapping: incident.relapsed.is_some(),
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

impl PublicCheck {
    /// Returns the state with which the check counts in the state of its page.
    fn state_for_page(&self) -> PublicState {
        if self.is_unresolved { PublicState::Unknown } else { self.state }
    }

    /// Computes the public state and uptime of `check`. A check with `on: each` runs separately on
    /// every node, but is shown as one entry. That entry combines the nodes by taking the worst
    /// state, and the worst uptime of each day.
    fn of(
        check: &Check,
        policy: &CheckPolicy,
        is_planned: bool,
        latest: Option<&PublicIncident>,
        view: &MonitorView,
        history: &UptimeHistory,
    ) -> Self {
        let name = check.name.clone();
        let now = view.now.wall;
        let days = worst_days(&name, policy, view, history);
        let recorded =
            || Subject::all_of(&name, policy).filter_map(|it| view.record.states.get(&it));
        let changed = recorded().map(|it| it.since).max();

        // Only an incident makes a check down or degraded. A failure without one is planned work, or
        // has a cause that says nothing about the target, such as the nodes' own uplink.
        let is_up =
            |subject| matches!(report::state(view, &subject), CheckState::Up | CheckState::Partly);
        let state = match latest.filter(|it| it.ended.is_none() && view.master.is_some()) {
            _ if policy.is_paused => PublicState::Paused,
            Some(open) => open.state,
            None if is_planned => PublicState::Maintenance,
            None if Subject::all_of(&name, policy).all(is_up) => PublicState::Up,
            None => PublicState::Unknown,
        };

        let mut maintenance = AnnouncedMaintenance::next_window(view, &name);
        if state == PublicState::Maintenance
            && let Some(silence) = view.record.silence_of(&name, now)
        {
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
        // The incident is open until the master has noticed the pause.
        let was_cut_short =
            |it: &PublicIncident| it.ended.is_none() || (it.is_withdrawn && it.ended >= changed);
        let is_unresolved = policy.is_paused && latest.is_some_and(was_cut_short);
        let up_since = changed.filter(|_| state == PublicState::Up);
        let latest = latest.cloned();
        Self { name, state, is_unresolved, up_since, latest, uptime_ppm, latency_us, report }
    }
}

/// Returns the worst uptime of the check `name` on any node for each day, oldest first.
///
/// A check with `on: each` has a separate `Subject`, with its own history, for each node. Any other
/// check has a single subject.
fn worst_days(
    name: &Name,
    policy: &CheckPolicy,
    view: &MonitorView,
    history: &UptimeHistory,
) -> Vec<Uptime> {
    let now = view.now.wall;
    let mut days = Vec::new();

    for subject in Subject::all_of(name, policy) {
        let series = history.series(&view.history_of(&subject), SampleStep::Day, DAYS, now);
        days.resize(series.len(), Uptime::default());
        for (worst, day) in days.iter_mut().zip(series) {
            // More downtime is worse. With equal downtime, take the day with more measured time.
            *worst = core::cmp::max_by_key(*worst, day, |it| (it.down_s, it.up_s));
        }
    }
    days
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
