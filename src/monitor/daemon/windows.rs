//! Converts the maintenance windows in `silences` to absolute times, using this machine's time zone
//! database.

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
/// An upper bound on the number of days between two occurrences of a schedule. The rarest schedule
/// is "the fifth Sunday of the month", which can skip about four months.
const GAP_DAYS_MAX: i64 = 125;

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
        return Ok(TimeZone::utc());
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
    // Days are counted since 1970. `today` is in UTC, so the local date may differ by one day.
    let today = i64::try_from(now.0 / 1000).ok()? / DAY_S;
    let wall = |seconds| Some(WallTime(u64::try_from(seconds).ok()?.checked_mul(1000)?));

    // An occurrence that began before yesterday may still be running. Only the latest of these
    // matters, because it ends last, so search backwards for its start day. If every day is an end
    // day (`Days::ALL`), an occurrence lasts at most a day, and looking back two days is enough.
    let lookback_days = if *end_days == Days::ALL { 2 } else { GAP_DAYS_MAX };
    let earlier = (today - lookback_days..=today - 2).rfind(|day| is_among(*days, *day));
    // Also consider the occurrences that begin between yesterday and eight days from today. The
    // local date can be a day behind or ahead of `today`, so this range covers the coming week in
    // every time zone.
    let starts = (today - 1..=today + 8).filter(|day| is_among(*days, *day));

    earlier.into_iter().chain(starts).find_map(|day| {
        // If the end time is not after the start time, as in 22:00-02:00, the window ends on the
        // next day at the earliest.
        let earliest_end = if until_s <= from_s { day + 1 } else { day };
        let end = end_day(*end_days, day, earliest_end)?;

        let (earliest_from, _) = instants(zone, day * DAY_S + from_s)?;
        let (_, latest_until) = instants(zone, end * DAY_S + until_s)?;
        let from = wall(earliest_from)?;
        let until = wall(latest_until)?;
        (now < until).then_some((from, until))
    })
}

/// Returns the day on which a maintenance window ends that began on the day `start`. This is the
/// first day from `earliest` on that matches `end_days`. If the window should end on the 31st and
/// the month is too short, it ends on the first of the next month.
fn end_day(end_days: Days, start: i64, earliest: i64) -> Option<i64> {
    (earliest..earliest + GAP_DAYS_MAX)
        .find(|&day| is_among(end_days, day) || (day > start && follows_gap(end_days, day)))
}

/// Returns the date of `day`, which counts days since 1970.
fn date_of(day: i64) -> Option<UtcDateTime> {
    UtcDateTime::from_timespec(day * DAY_S, 0).ok()
}

/// Returns whether `day` is the first of a month, and the previous month contained none of `days`.
/// For example, if `days` is "the 31st", this is true for May 1, because April has no 31st.
fn follows_gap(days: Days, day: i64) -> bool {
    let month_day = |day| date_of(day).map_or(0, |it| i64::from(it.month_day()));
    if month_day(day) != 1 {
        return false;
    }

    let previous_month_len = month_day(day - 1);
    !(day - previous_month_len..day).any(|it| is_among(days, it))
}

/// Returns whether `day`, which counts days since 1970, is one of `days`.
fn is_among(days: Days, day: i64) -> bool {
    if days == Days::ALL {
        return true;
    }
    let Some(date) = date_of(day) else { return false };

    // Compute the length of the month from its "day 32", which always falls into the next month.
    // For example, April 32 is May 2, so April has 30 days.
    let day_32 = date_of(day - i64::from(date.month_day()) + 32);
    let month_len = 32 - day_32.map_or(1, |it| it.month_day());

    // `week_day` is 0 for Sunday, whereas `contains` expects 0 for Monday.
    days.contains(usize::from(date.week_day() + 6) % 7, date.month_day(), month_len)
}

/// Returns the earliest and the latest Unix time that the local time `local_s` can mean. They
/// differ if a daylight saving change repeats or skips that local time. A maintenance window starts
/// at the earlier time and ends at the later one, so that it is never cut short.
fn instants(zone: &TimeZone, local_s: i64) -> Option<(i64, i64)> {
    // `to_utc` converts `local_s` to UTC, using the zone's offset at the Unix time `at`.
    let to_utc = |at| Some(local_s - i64::from(zone.find_local_time_type(at).ok()?.ut_offset()));

    // Near a daylight saving change, either of two UTC offsets may apply. So compute one result
    // starting from the offset of the day before, and one from that of the day after. In each line,
    // the inner `to_utc` estimates the UTC time, and the outer one converts with the offset in
    // force at that time.
    let one = to_utc(to_utc(local_s - DAY_S)?)?;
    let other = to_utc(to_utc(local_s + DAY_S)?)?;
    Some((one.min(other), one.max(other)))
}
