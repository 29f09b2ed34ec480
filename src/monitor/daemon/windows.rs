//! Converts the maintenance windows in `silences` to absolute times, using this machine's time zone
//! database.

use std::collections::BTreeSet;
use std::iter;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use quorate_alerting::record::WHOLE_CLUSTER;
use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use quorate_system::time_zone;

use crate::settings::Monitoring;
use crate::settings::silences::{Window, WindowTime};
use crate::settings::window_time::{Days, Recurrence};

/// An upper bound on the number of days between two occurrences of a schedule. The rarest schedule
/// is "the fifth Sunday of the month", which can skip about four months.
const GAP_DAYS_MAX: usize = 125;

/// The maintenance windows of one revision of cluster.yaml.
#[derive(Debug, Default)]
pub struct Windows {
    /// The windows whose time zone is installed on this machine. Other windows have no effect.
    windows: Vec<(Window, TimeZone)>,
    /// The names that a maintenance window covers if it has no `checks` key: all checks, all
    /// voters, and the cluster itself.
    everything: Vec<Name>,
    problems: Vec<String>,
}

impl Windows {
    /// Loads the time zones that the windows in `settings` refer to.
    pub fn new(settings: &Monitoring) -> Self {
        let names = settings.config.checks.keys().chain(&settings.config.watch.voters);
        let everything = names.cloned().chain([WHOLE_CLUSTER.into()]).collect();

        let mut result = Self { everything, ..Self::default() };
        for window in &settings.silences {
            match zone_of(window) {
                Ok(zone) => result.windows.push((window.clone(), zone)),
                Err(problem) if result.problems.contains(&problem) => {}
                Err(problem) => result.problems.push(problem),
            }
        }
        result
    }

    /// Returns the checks and voters that a window covers at `now`.
    pub fn active(&self, now: WallTime) -> BTreeSet<Name> {
        let mut active = BTreeSet::new();
        for (window, zone) in &self.windows {
            if occurrence(&window.time, zone, now).is_some_and(|(from, _)| from <= now) {
                active.extend(window.checks.as_ref().unwrap_or(&self.everything).iter().cloned());
            }
        }
        active
    }

    /// Returns the start and the end of the current window of `check`, or else of its next window.
    /// Recurring windows are searched about a week ahead.
    pub fn next(&self, check: &str, now: WallTime) -> Option<(WallTime, WallTime)> {
        let includes_check = |names: &Vec<Name>| names.iter().any(|name| **name == *check);
        let covering =
            self.windows.iter().filter(|(it, _)| it.checks.as_ref().is_none_or(includes_check));
        covering.filter_map(|(window, zone)| occurrence(&window.time, zone, now)).min()
    }

    /// Returns an error message, with advice, for each time zone that this machine lacks.
    pub fn problems(&self) -> Vec<String> {
        self.problems.clone()
    }
}

fn zone_of(window: &Window) -> Result<TimeZone, String> {
    let WindowTime::Recurring(Recurrence { zone, .. }) = &window.time else {
        return Ok(TimeZone::UTC);
    };
    time_zone::named(zone).ok_or_else(|| {
        format!(
            "this machine has no time zone {zone}, so its silences do not apply; correct the \
             name, or install tzdata (tzdata-legacy for a former name) and restart quorate"
        )
    })
}

/// Returns the start and the end of the window's current occurrence at `now`, or else of its next
/// one. Recurring windows are searched at least a week ahead.
fn occurrence(time: &WindowTime, zone: &TimeZone, now: WallTime) -> Option<(WallTime, WallTime)> {
    let Recurrence { days, from_s, end_days, until_s, .. } = match time {
        WindowTime::Once(from, until) => return (now < *until).then_some((*from, *until)),
        WindowTime::Recurring(recurrence) => recurrence,
    };
    // `today` is in UTC, so the local date may differ by one day.
    let now_s = i64::try_from(now.0 / 1000).ok()?;
    let today = TimeZone::UTC.to_datetime(Timestamp::from_second(now_s).ok()?).date();
    let yesterday = today.yesterday().ok()?;

    // An occurrence that began before yesterday may still be running. Only the latest of these
    // matters, because it ends last, so search backwards for its start day. If every day is an end
    // day (`Days::ALL`), an occurrence lasts at most a day, and looking back one more is enough.
    let lookback_days = if *end_days == Days::ALL { 1 } else { GAP_DAYS_MAX - 1 };
    let backwards = iter::successors(yesterday.yesterday().ok(), |day| day.yesterday().ok());
    let earlier = backwards.take(lookback_days).find(|day| is_among(*days, *day));
    // Also consider the occurrences that begin between yesterday and eight days from today. The
    // local date can be a day behind or ahead of `today`, so this range covers the coming week in
    // every time zone.
    let starts = days_from(yesterday).take(10).filter(|day| is_among(*days, *day));

    earlier.into_iter().chain(starts).find_map(|day| {
        // If the end time is not after the start time, as in 22:00-02:00, the window ends on the
        // next day at the earliest.
        let earliest_end = if until_s <= from_s { day.tomorrow().ok()? } else { day };
        let end = end_day(*end_days, day, earliest_end)?;

        let (from, _) = instants(zone, day, *from_s)?;
        let (_, until) = instants(zone, end, *until_s)?;
        (now < until).then_some((from, until))
    })
}

/// Returns the day on which a maintenance window ends that began on the day `start`. This is the
/// first day from `earliest` on that matches `end_days`. If the window should end on the 31st and
/// the month is too short, it ends on the first of the next month.
fn end_day(end_days: Days, start: Date, earliest: Date) -> Option<Date> {
    days_from(earliest)
        .take(GAP_DAYS_MAX)
        .find(|&day| is_among(end_days, day) || (day > start && follows_gap(end_days, day)))
}

fn days_from(first: Date) -> impl Iterator<Item = Date> {
    iter::successors(Some(first), |day| day.tomorrow().ok())
}

/// Returns whether `day` is the first of a month, and the previous month contained none of `days`.
/// For example, if `days` is "the 31st", this is true for May 1, because April has no 31st.
fn follows_gap(days: Days, day: Date) -> bool {
    if day.day() != 1 {
        return false;
    }

    let Ok(previous_day) = day.yesterday() else { return false };
    let mut previous_month = days_from(previous_day.first_of_month()).take_while(|it| *it < day);
    !previous_month.any(|it| is_among(days, it))
}

fn is_among(days: Days, day: Date) -> bool {
    let weekday = day.weekday().to_monday_zero_offset().unsigned_abs();
    days == Days::ALL
        || days.contains(
            weekday.into(),
            day.day().unsigned_abs(),
            day.days_in_month().unsigned_abs(),
        )
}

/// Returns the earliest and the latest time that `second_of_day` on `day` can mean in `zone`. They
/// differ if a daylight saving change repeats or skips that local time. A maintenance window starts
/// at the earlier time and ends at the later one, so that it is never cut short.
fn instants(zone: &TimeZone, day: Date, second_of_day: i64) -> Option<(WallTime, WallTime)> {
    let local = day.at(0, 0, 0, 0).checked_add(SignedDuration::from_secs(second_of_day)).ok()?;
    let time = zone.to_ambiguous_timestamp(local);

    let wall = |time: Timestamp| time.as_millisecond().try_into().ok().map(WallTime);
    Some((wall(time.earlier().ok()?)?, wall(time.later().ok()?)?))
}
