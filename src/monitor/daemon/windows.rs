//! The maintenance windows of `silences` as wall-clock times, by this machine's time zones.

use std::collections::BTreeSet;

use quorate_alerting::record::WHOLE_CLUSTER;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_system::time_zone;
use tz::{TimeZone, UtcDateTime};

use crate::settings::Monitoring;
use crate::settings::silences::{Window, WindowTime};
use crate::settings::window_time::{Days, Recurrence};

const DAY_S: i64 = 86_400;
/// More than the days from one fifth Sunday of a month to the next.
const GAP_DAYS_MAX: i64 = 125;

/// The windows of one document.
#[derive(Debug, Default)]
pub struct Windows {
    /// Those whose zone this machine has. The others silence nothing.
    windows: Vec<(Window, TimeZone)>,
    /// What a window without `checks` covers.
    everything: Vec<Name>,
    problems: Vec<String>,
}

impl Windows {
    /// Reads the time zones that `settings` names.
    pub fn new(settings: &Monitoring) -> Self {
        let names = settings.config.checks.keys().chain(&settings.config.watch.voters);
        let everything = names.cloned().chain([WHOLE_CLUSTER.into()]).collect();
        let mut it = Self { everything, ..Self::default() };
        for window in &settings.silences {
            match zone_of(window) {
                Ok(zone) => it.windows.push((window.clone(), zone)),
                Err(problem) if it.problems.contains(&problem) => {}
                Err(problem) => it.problems.push(problem),
            }
        }
        it
    }

    /// The checks and voters that are in a window at `now`.
    pub fn active(&self, now: WallTime) -> BTreeSet<Name> {
        let mut active = BTreeSet::new();
        for (window, zone) in &self.windows {
            if occurrence(&window.time, zone, now).is_some_and(|(from, _)| from <= now) {
                active.extend(window.checks.as_ref().unwrap_or(&self.everything).iter().cloned());
            }
        }
        active
    }

    /// The beginning and end of the current window of `check`, or else of its next within a week.
    pub fn next(&self, check: &str, now: WallTime) -> Option<(WallTime, WallTime)> {
        let has_it = |names: &Vec<Name>| names.iter().any(|name| **name == *check);
        let own = self.windows.iter().filter(|(it, _)| it.checks.as_ref().is_none_or(has_it));
        own.filter_map(|(window, zone)| occurrence(&window.time, zone, now)).min()
    }

    /// The zones that this machine lacks, each with the remedy.
    pub fn problems(&self) -> Vec<String> {
        self.problems.clone()
    }
}

fn zone_of(window: &Window) -> Result<TimeZone, String> {
    let WindowTime::Recurring(Recurrence { zone, .. }) = &window.time else {
        return Ok(TimeZone::utc());
    };
    time_zone::named(zone).ok_or_else(|| {
        format!(
            "this machine has no time zone {zone}, so its silences do not apply; correct the \
             name, or install tzdata and restart quorate"
        )
    })
}

/// The first occurrence that ends after `now`. A recurring one is found at least a week ahead.
fn occurrence(time: &WindowTime, zone: &TimeZone, now: WallTime) -> Option<(WallTime, WallTime)> {
    let Recurrence { days, from_s, end_days, until_s, .. } = match time {
        WindowTime::Once(from, until) => return (now < *until).then_some((*from, *until)),
        WindowTime::Recurring(recurrence) => recurrence,
    };
    let today = i64::try_from(now.0 / 1000).ok()? / DAY_S;
    let wall = |seconds| Some(WallTime(u64::try_from(seconds).ok()?.checked_mul(1000)?));
    // Of the windows that began before yesterday, the latest one lasts longest.
    let reach = if *end_days == Days::ALL { 2 } else { GAP_DAYS_MAX };
    let earlier = (today - reach..=today - 2).rfind(|day| is_among(*days, *day));
    let starts = (today - 1..=today + 8).filter(|day| is_among(*days, *day));
    earlier.into_iter().chain(starts).find_map(|day| {
        let first = day + i64::from(until_s <= from_s);
        let is_end = |end| is_among(*end_days, end) || end > day && follows_gap(*end_days, end);
        let end = (first..first + GAP_DAYS_MAX).find(|end| is_end(*end))?;
        let from = wall(instants(zone, day * DAY_S + from_s)?.0)?;
        let until = wall(instants(zone, end * DAY_S + until_s)?.1)?;
        (now < until).then_some((from, until))
    })
}

/// `day` counts from 1970.
fn date_of(day: i64) -> Option<UtcDateTime> {
    UtcDateTime::from_timespec(day * DAY_S, 0).ok()
}

/// Whether `day` is the first after a month that has none of `days`.
fn follows_gap(days: Days, day: i64) -> bool {
    let date = |day| date_of(day).map_or(0, |it| i64::from(it.month_day()));
    date(day) == 1 && !(day - date(day - 1)..day).any(|it| is_among(days, it))
}

fn is_among(days: Days, day: i64) -> bool {
    days == Days::ALL
        || date_of(day).is_some_and(|it| {
            // Day 32 of a month is in the next one.
            let beyond = date_of(day - i64::from(it.month_day()) + 32);
            let length = 32 - beyond.map_or(1, |it| it.month_day());
            // `week_day` is 0 for Sunday.
            days.contains(usize::from(it.week_day() + 6) % 7, it.month_day(), length)
        })
}

/// The earliest and the latest meaning of a local time. They differ if the clocks repeat or skip
/// it; a window then covers both.
fn instants(zone: &TimeZone, local_s: i64) -> Option<(i64, i64)> {
    let as_at = |at| Some(local_s - i64::from(zone.find_local_time_type(at).ok()?.ut_offset()));
    let one = as_at(as_at(local_s - DAY_S)?)?;
    let other = as_at(as_at(local_s + DAY_S)?)?;
    Some((one.min(other), one.max(other)))
}
