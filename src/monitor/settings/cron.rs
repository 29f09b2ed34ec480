//! Cron schedules in a time zone, by croner on tz-rs.
//!
//! Daylight saving time is handled as by Debian's cron(8): a job at a fixed time runs right after a
//! skipped hour, and once in a repeated one; a job with `*` in its minute or hour follows the clock.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use croner::parser::{CronParser, FixedTimeRule, Year};
use croner::{CivilDateTime, Cron, CronDateTime, CronError, Resolution, Weekday};
use quorate_alerting::beats::{BeatSchedule, Calendar};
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
pub(super) fn read(text: &str) -> Result<(BeatSchedule, Duration), String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("it has more than {TEXT_BYTES_MAX} bytes"));
    }
    let mut words: Vec<_> = text.split_whitespace().collect();
    let fields = if text.trim_start().starts_with('@') { 1 } else { 5 };
    // A sixth field, for the seconds, comes first; so the last word may still be a weekday.
    let has_zone = words.len() > fields && parse(text).is_none();
    let zone = words.pop_if(|last| has_zone && is_zone(last)).unwrap_or("UTC").to_owned();
    let expression = words.join(" ");
    let cron = parse(&expression).ok_or_else(|| mistake(&words))?;
    let in_utc = CronCalendar { cron, zone: Arc::new(TimeZone::utc()) };
    let times = std::iter::successors(in_utc.next_after(SEARCH_FROM), |it| in_utc.next_after(*it));
    let times: Vec<_> = times.take(INTERVALS + 1).collect();
    let shortest = times.windows(2).map(|pair| pair[1].since(pair[0])).min();
    let every = shortest.ok_or("no day matches it")?.min(LONGEST);
    Ok((BeatSchedule { expression, zone, calendar: None }, every))
}

/// Gives each schedule its calendar, with the zones that `find` returns for their names. Returns
/// the names for which it has none.
pub fn set_zones(config: &mut MonitorConfig, find: fn(&str) -> Option<TimeZone>) -> Vec<String> {
    let mut zones = BTreeMap::new();
    for schedule in config.checks.values_mut().filter_map(|it| it.beat.schedule.as_mut()) {
        let name = &schedule.zone;
        let zone = zones.entry(name.clone()).or_insert_with(|| find(name).map(Arc::new));
        if let (Some(zone), Some(cron)) = (zone.clone(), parse(&schedule.expression)) {
            schedule.calendar = Some(Arc::new(CronCalendar { cron, zone }));
        }
    }
    zones.into_iter().filter(|(_, zone)| zone.is_none()).map(|(name, _)| name).collect()
}

fn parse(expression: &str) -> Option<Cron> {
    // As in crontab(5), both days must match if one of the two fields begins with `*`.
    let is_star = |field: Option<&str>| field.is_some_and(|it| it.starts_with('*'));
    let mut fields = expression.split_whitespace().rev();
    let needs_both = is_star(fields.next()) | is_star(fields.nth(1));
    let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true);
    let parser = parser.fixed_time_rule(FixedTimeRule::NoWildcard).dom_and_dow(needs_both);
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
        [five @ .., last] if five.len() == 5 && parse(&five.join(" ")).is_some() => {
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
                parse(&alone.join(" ")).is_none()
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
}

impl Calendar for CronCalendar {
    fn next_after(&self, time: WallTime) -> Option<WallTime> {
        let from = ZonedTime::at(i64::try_from(time.0 / 1000).ok()?, &self.zone)?;
        let next = self.cron.find_next_occurrence(&from, false).ok()?;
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
