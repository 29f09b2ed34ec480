//! All that the public may know. The page, its feeds and its badges are made from this alone, and
//! it has no field for a target, a node or a reason.

use std::time::Duration;

use crate::daemon::http::monitoring::uptime::{total, with_series};
use crate::daemon::monitor::history::{SampleStep, Uptime, UptimeHistory};
use crate::daemon::monitor::{MonitorView, report};
use crate::monitor::config::{CheckPolicy, Name};
use crate::monitor::record::{CheckState, Note, Subject};
use crate::monitor::time::WallTime;
use crate::settings::monitoring::Check;
use crate::wire::control::SCHEMA;
use crate::wire::json::{self, Object};

const DAYS: u64 = 90;
const DAY: Duration = Duration::from_secs(86_400);
/// Most incidents that are shown: open ones, then the latest.
const INCIDENTS_MAX: usize = 50;
/// How many days ahead maintenance is announced.
const ANNOUNCED_DAYS: u32 = 7;

/// The state of a public check, from the least to the most serious.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum PublicState {
    Paused,
    Up,
    Maintenance,
    Unknown,
    Degraded,
    Down,
}

impl PublicState {
    pub(super) fn word(self) -> &'static str {
        ["paused", "up", "maintenance", "unknown", "degraded", "down"][self as usize]
    }
}

#[derive(Debug)]
pub(super) struct PublicStatus {
    pub(super) title: String,
    pub(super) now: WallTime,
    pub(super) checks: Vec<PublicCheck>,
    pub(super) incidents: Vec<PublicIncident>,
    /// Newest first.
    pub(super) notes: Vec<Note>,
}

#[derive(Debug)]
pub(super) struct PublicCheck {
    pub(super) name: Name,
    pub(super) state: PublicState,
    /// Of the last 30 days.
    pub(super) uptime_ppm: Option<u64>,
    /// Of today and yesterday.
    pub(super) latency_us: Option<u64>,
    json: String,
}

#[derive(Debug)]
pub(super) struct PublicIncident {
    pub(super) number: u64,
    pub(super) check: Name,
    pub(super) since: WallTime,
    pub(super) ended: Option<WallTime>,
    pub(super) is_withdrawn: bool,
}

impl PublicStatus {
    /// None if no check is public.
    pub(super) fn of(view: &MonitorView, history: &UptimeHistory) -> Option<Self> {
        let (settings, now) = (&view.settings, view.now.wall);
        let public = settings.checks.iter().filter(|check| check.is_public);
        let public = public.filter_map(|it| Some((&**it, settings.config.checks.get(&it.name)?)));
        let checks: Vec<_> = public.map(|it| PublicCheck::of(it, view, history)).collect();
        checks.first()?;
        let is_public = |name: &Name| checks.iter().any(|check| check.name == *name);
        let from = now.before(Duration::from_secs(DAYS * DAY.as_secs()));
        let mut all = view.all_incidents(history);
        all.retain(|incident| incident.ended.unwrap_or(now) >= from);
        let [open, ended] =
            [true, false].map(|open| all.iter().rev().filter(move |it| it.ended.is_none() == open));
        let incidents = open.chain(ended).filter_map(|it| {
            let Subject::Check(check, _) = &it.subject else { return None };
            let check = Some(check).filter(|name| is_public(name))?.clone();
            let (number, since, ended) = (it.number, it.since, it.ended);
            Some(PublicIncident { number, check, since, ended, is_withdrawn: it.is_withdrawn })
        });
        let notes = view.record.notes.iter().rev().filter(|note| note.at >= from);
        Some(Self {
            title: settings.title.clone().unwrap_or_else(|| "Status".to_owned()),
            now,
            incidents: incidents.take(INCIDENTS_MAX).collect(),
            notes: notes.filter(|it| it.check.as_ref().is_none_or(is_public)).cloned().collect(),
            checks,
        })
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

    /// `status.json`. It takes the long text of each check, which nothing else needs.
    pub(super) fn take_json(&mut self) -> String {
        let checks = json::list(self.checks.iter_mut().map(|it| core::mem::take(&mut it.json)));
        let incidents = self.incidents.iter().map(|it| {
            let object = Object::new().number("number", it.number).text("check", &*it.check);
            with_time(with_time(object, "since", Some(it.since)), "ended", it.ended).end()
        });
        let notes = self.notes.iter().map(|it| {
            let object =
                Object::new().number("number", it.number).text("check", it.check.as_deref());
            with_time(object, "time", Some(it.at)).text("text", &*it.text).end()
        });
        with_time(Object::new().number("schema", u64::from(SCHEMA)), "time", Some(self.now))
            .text("title", &*self.title)
            .text("state", self.state().word())
            .text("headline", &*self.headline())
            .raw("checks", &checks)
            .raw("incidents", &json::list(incidents))
            .raw("notes", &json::list(notes))
            .end()
    }
}

impl PublicCheck {
    /// A check with `on: each` is one entry, with the worst state and day of any of its nodes.
    fn of(
        (check, policy): (&Check, &CheckPolicy),
        view: &MonitorView,
        history: &UptimeHistory,
    ) -> Self {
        let (name, now) = (check.name.clone(), view.now.wall);
        let (mut state, mut days) = (PublicState::Paused, Vec::new());
        for subject in Subject::all_of(&name, policy) {
            state = state.max(match report::state(view, &subject) {
                CheckState::Partly if policy.alerts_if_partly => PublicState::Degraded,
                CheckState::Up | CheckState::Partly => PublicState::Up,
                CheckState::Down | CheckState::Unreachable => PublicState::Down,
                CheckState::Paused => PublicState::Paused,
                CheckState::Unknown => PublicState::Unknown,
            });
            let own = history.series(&view.history_of(&subject), (SampleStep::Day, DAYS), now);
            days.resize(own.len(), Uptime::default());
            for (day, own) in days.iter_mut().zip(own) {
                *day = core::cmp::max_by_key(*day, own, |it| (it.down_s, it.up_s));
            }
        }
        let window = view.windows.next(&name, now);
        let (from, until) = window.filter(|it| it.0 < now.after(DAY * ANNOUNCED_DAYS)).unzip();
        if state != PublicState::Paused && from.is_some_and(|from| from <= now) {
            state = PublicState::Maintenance;
        }
        let object = Object::new().text("name", &*name).text("group", check.group.as_deref());
        let object = with_time(object.text("state", state.word()), "maintenance_from", from);
        let json = with_series(with_time(object, "maintenance_until", until), &days).end();
        let last = |count| total(&days[days.len().saturating_sub(count)..]);
        Self { name, state, uptime_ppm: last(30).up_ppm(), latency_us: last(2).latency_us, json }
    }
}

fn with_time(object: Object, key: &str, time: Option<WallTime>) -> Object {
    object.text(key, time.map(report::time).as_deref())
}
