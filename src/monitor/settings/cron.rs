//! Cron schedules in a time zone, by croner on tz-rs.
//!
//! When the clocks change, a beat is due only if the job's scheduler is sure to start the job:
//!
//! | scheduler | a skipped time | a repeated time | source |
//! |---|---|---|---|
//! | cron | after the gap, unless the minute or hour begins with `*` | twice if the hour is `*` | Debian's cron(8); cronie's src/entry.c |
//! | BusyBox | never | the same | miscutils/crond.c |
//! | systemd | never | once | `systemd-analyze calendar` of version 252 |
//!
//! The first two repeat some other times too, but `quorate run --once` does not.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use croner::parser::{CronParser, FixedTimeRule, Year};
use croner::{CivilDateTime, Cron, CronDateTime, CronError, Resolution, Weekday};
use quorate_alerting::checks::beats::{BeatSchedule, Calendar, JobScheduler};
use quorate_alerting::config::MonitorConfig;
use quorate_config::settings::duration::LONGEST;
use quorate_protocol::time::WallTime;
use tz::datetime::FoundDateTimeKind;
use tz::{DateTime, TimeZone};

use super::window_time::is_zone;

const TEXT_BYTES_MAX: usize = 200;
/// How many intervals are compared to find the shortest.
const INTERVALS: usize = 8;
/// Where that search begins, the same on all nodes: 2027-01-01.
const SEARCH_FROM: WallTime = WallTime(1_798_761_600_000);

/// Reads an expression that a zone may follow. Returns it with its shortest interval.
pub(super) fn read(
    text: &str,
    scheduler: JobScheduler,
) -> Result<(BeatSchedule, Duration), String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("it has more than {TEXT_BYTES_MAX} bytes"));
    }
    let mut words: Vec<_> = text.split_whitespace().collect();
    let fields = if text.trim_start().starts_with('@') { 1 } else { 5 };
    // A sixth field, for the seconds, comes first; so the last word may still be a weekday.
    let has_zone = words.len() > fields && !is_valid(text);
    let zone = words.pop_if(|last| has_zone && is_zone(last)).unwrap_or("UTC").to_owned();
    let expression = words.join(" ");
    let schedule = BeatSchedule { expression, zone, scheduler, calendar: None };
    let in_utc = CronCalendar::new(&schedule, Arc::new(TimeZone::utc()));
    let in_utc = in_utc.ok_or_else(|| mistake(&words))?;
    let times = std::iter::successors(in_utc.next_after(SEARCH_FROM), |it| in_utc.next_after(*it));
    let times: Vec<_> = times.take(INTERVALS + 1).collect();
    let shortest = times.windows(2).map(|pair| pair[1].since(pair[0])).min();
    let every = shortest.ok_or("no day matches it")?.min(LONGEST);
    Ok((schedule, every))
}

/// Gives each schedule its calendar, with the zones that `find` returns for their names. Returns
/// the names for which it has none.
pub(crate) fn set_zones(
    config: &mut MonitorConfig,
    find: fn(&str) -> Option<TimeZone>,
) -> Vec<String> {
    let mut zones = BTreeMap::new();
    for schedule in config.checks.values_mut().filter_map(|it| it.beat.schedule.as_mut()) {
        let name = &schedule.zone;
        let zone = zones.entry(name.clone()).or_insert_with(|| find(name).map(Arc::new));
        if let Some(calendar) = zone.clone().and_then(|zone| CronCalendar::new(schedule, zone)) {
            schedule.calendar = Some(Arc::new(calendar));
        }
    }
    zones.into_iter().filter(|(_, zone)| zone.is_none()).map(|(name, _)| name).collect()
}

fn is_valid(expression: &str) -> bool {
    parse(expression, FixedTimeRule::All).is_some()
}

fn parse(expression: &str, rule: FixedTimeRule) -> Option<Cron> {
    // As in crontab(5), both days must match if one of the two fields begins with `*`.
    let is_star = |field: Option<&str>| field.is_some_and(|it| it.starts_with('*'));
    let mut fields = expression.split_whitespace().rev();
    let needs_both = is_star(fields.next()) | is_star(fields.nth(1));
    let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true);
    let parser = parser.fixed_time_rule(rule).dom_and_dow(needs_both);
    parser.build().parse(expression).ok()
}

/// What is wrong with these fields. The errors of croner do not name the field.
fn mistake(fields: &[&str]) -> String {
    const NAMES: [&str; 6] = ["second", "minute", "hour", "day", "month", "weekday"];
    match fields {
        [first, ..] if first.starts_with('@') => {
            "it is not @hourly, @daily, @weekly, @monthly or @yearly, with at most a time zone"
                .into()
        }
        [five @ .., last] if five.len() == 5 && is_valid(&five.join(" ")) => {
            format!("`{}` is neither a weekday nor a time zone", last.escape_debug())
        }
        _ if !matches!(fields.len(), 5 | 6) => {
            format!("it needs 5 fields, and has {}", fields.len())
        }
        _ => {
            let mut named = fields.iter().zip(&NAMES[6 - fields.len()..]).enumerate();
            let wrong = named.find(|(place, (field, _))| {
                let mut alone = vec!["*"; fields.len()];
                alone[*place] = **field;
                !is_valid(&alone.join(" "))
            });
            match wrong {
                Some((_, (field, name))) => {
                    format!("`{}` is no valid {name}", field.escape_debug())
                }
                None => "its fields do not fit together".into(),
            }
        }
    }
}

#[derive(Debug)]
struct CronCalendar {
    cron: Cron,
    zone: Arc<TimeZone>,
    /// Whether a time that the clocks skip is due right after the gap.
    catches_up: bool,
}

impl CronCalendar {
    fn new(schedule: &BeatSchedule, zone: Arc<TimeZone>) -> Option<Self> {
        let BeatSchedule { expression, scheduler, .. } = schedule;
        let fields: Vec<_> = expression.split_whitespace().collect();
        let (minute, hour) = match fields[..] {
            [.., minute, hour, _, _, _] => (minute, hour),
            _ if expression.eq_ignore_ascii_case("@hourly") => ("0", "*"),
            _ => ("0", "0"),
        };
        let repeats = matches!(hour, "*" | "*/1") && *scheduler != JobScheduler::Systemd;
        let rule = if repeats { FixedTimeRule::NoWildcard } else { FixedTimeRule::All };
        let is_fixed = !minute.starts_with('*') && !hour.starts_with('*');
        let catches_up = is_fixed && *scheduler == JobScheduler::Cron;
        Some(Self { cron: parse(expression, rule)?, zone, catches_up })
    }
}

impl Calendar for CronCalendar {
    fn next_after(&self, time: WallTime) -> Option<WallTime> {
        let from = ZonedTime::at(i64::try_from(time.0 / 1000).ok()?, &self.zone)?;
        let after = |time: &_| self.cron.find_next_occurrence(time, false).ok();
        let is_due =
            |time: &_| self.catches_up || matches!(self.cron.is_time_matching(time), Ok(true));
        // Only the end of a gap does not match. A schedule that has nothing else is due there.
        let first = after(&from)?;
        let next = if is_due(&first) { first } else { after(&first)? };
        Some(WallTime(u64::try_from(next.unix_s).ok()?.checked_mul(1000)?))
    }
}

/// An instant with its local time.
#[derive(Clone)]
struct ZonedTime<'a> {
    unix_s: i64,
    civil: CivilDateTime,
    weekday: Weekday,
    zone: &'a TimeZone,
}

impl<'a> ZonedTime<'a> {
    fn at(unix_s: i64, zone: &'a TimeZone) -> Option<Self> {
        let local = DateTime::from_timespec(unix_s, 0, zone.as_ref()).ok()?;
        let [month, day, hour, minute, second, weekday] = [
            local.month(),
            local.month_day(),
            local.hour(),
            local.minute(),
            local.second(),
            local.week_day(),
        ]
        .map(u32::from);
        let civil =
            CivilDateTime::from_ymd_hms_opt(local.year(), month, day, hour, minute, second)?;
        Some(Self { unix_s, civil, weekday: Weekday::from_days_from_sunday(weekday), zone })
    }
}

impl CronDateTime for ZonedTime<'_> {
    fn to_civil(&self) -> CivilDateTime {
        self.civil
    }

    fn civil_weekday(&self) -> Weekday {
        self.weekday
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let [month, day, hour, minute, second] =
            [civil.month(), civil.day(), civil.hour(), civil.minute(), civil.second()]
                .map(|field| u8::try_from(field).unwrap_or(u8::MAX));
        let found =
            DateTime::find(civil.year(), month, day, hour, minute, second, 0, self.zone.as_ref());
        let found = found.map_err(|_| CronError::InvalidTime)?.into_inner();
        let mut instants = found.iter().filter_map(|kind| match kind {
            FoundDateTimeKind::Normal(time) => Self::at(time.unix_time(), self.zone),
            FoundDateTimeKind::Skipped { .. } => None,
        });
        Ok(match (instants.next(), instants.next()) {
            (Some(earlier), Some(later)) => Resolution::Ambiguous(earlier, later),
            (Some(only), None) => Resolution::Single(only),
            (None, _) => Resolution::Gap,
        })
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        Self::at(self.unix_s.checked_add(seconds)?, self.zone)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.unix_s.cmp(&other.unix_s)
    }
}
