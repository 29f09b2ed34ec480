//! Cron schedules of `beat` checks, which expect a report from each run of an external job. The
//! `croner` crate parses and evaluates the expressions, and `jiff` supplies the time zones.
//!
//! A daylight saving change skips or repeats an hour, and schedulers differ in how they handle
//! that. A check expects a report only if the job's scheduler is certain to start the job. The
//! table shows whether and when a job runs:
//!
//! | scheduler | if its time is skipped | if its time is repeated | source |
//! |---|---|---|---|
//! | cron | after the gap, unless the minute or hour begins with `*` | twice if the hour is `*` | Debian's cron(8); cronie's src/entry.c |
//! | BusyBox | never | twice if the hour is `*` | miscutils/crond.c |
//! | systemd | never | once | `systemd-analyze calendar` of version 252 |
//!
//! In a repeated hour, cron and BusyBox may even start a job with a fixed hour twice. The check
//! does not expect a second report from such a job, because the job may be wrapped in `quorate run
//! --once`, which skips the second run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_alerting::checks::beats::{BeatSchedule, Calendar, JobScheduler};
use quorate_alerting::config::MonitorConfig;
use quorate_protocol::time::WallTime;
use quorate_settings::duration::LONGEST;

use super::window_time::is_zone;

const TEXT_BYTES_MAX: usize = 200;
/// The number of consecutive intervals that are compared to find the shortest interval of a
/// schedule.
const INTERVALS: usize = 8;
/// The fixed time, 2027-01-01, from which a schedule is evaluated to find the shortest interval
/// between its runs. It is fixed so that all nodes get the same result.
const SEARCH_FROM: WallTime = WallTime(1_798_761_600_000);

/// Parses a cron expression that is optionally followed by a time zone. Returns the schedule, and
/// the shortest interval between two of its runs.
pub(super) fn read(
    text: &str,
    scheduler: JobScheduler,
) -> Result<(BeatSchedule, Duration), String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("it has more than {TEXT_BYTES_MAX} bytes"));
    }

    let mut words: Vec<_> = text.split_whitespace().collect();
    // An expression is either one word such as `@daily`, or five fields.
    let field_count = if text.trim_start().starts_with('@') { 1 } else { 5 };
    // A sixth word is ambiguous: the text is either five fields and a time zone, or six fields of
    // which the first is the seconds. Take the last word as a time zone only if the whole text is
    // not a valid expression.
    let has_zone = words.len() > field_count && !is_valid(text);
    let zone = words.pop_if(|last| has_zone && is_zone(last)).unwrap_or("UTC").to_owned();
    let expression = words.join(" ");
    let schedule = BeatSchedule { expression, zone, scheduler, calendar: None };

    // Validate the expression in UTC. The real time zone is only loaded later, by `set_zones`.
    let in_utc = CronCalendar::new(&schedule, TimeZone::UTC);
    let in_utc = in_utc.ok_or_else(|| describe_error(&words))?;

    // Find the shortest interval among the first few runs.
    let times = std::iter::successors(in_utc.next_after(SEARCH_FROM), |it| in_utc.next_after(*it));
    let times: Vec<_> = times.take(INTERVALS + 1).collect();
    let shortest = times.windows(2).map(|pair| pair[1].since(pair[0])).min();
    let every = shortest.ok_or("no day matches it")?.min(LONGEST);
    Ok((schedule, every))
}

/// Prepares each cron schedule in `config` for evaluation in its time zone, by setting its
/// `calendar`. `find` loads a time zone by name. Returns the names of the time zones that were not
/// found.
pub(crate) fn set_zones(
    config: &mut MonitorConfig,
    find: fn(&str) -> Option<TimeZone>,
) -> Vec<String> {
    // Each time zone is loaded once. `None` means that it was not found.
    let mut zones = BTreeMap::new();
    for schedule in config.checks.values_mut().filter_map(|it| it.beat.schedule.as_mut()) {
        let name = &schedule.zone;
        let zone = zones.entry(name.clone()).or_insert_with(|| find(name));
        if let Some(calendar) = zone.clone().and_then(|zone| CronCalendar::new(schedule, zone)) {
            schedule.calendar = Some(Arc::new(calendar));
        }
    }

    zones.into_iter().filter(|(_, zone)| zone.is_none()).map(|(name, _)| name).collect()
}

/// Returns whether `expression` is a valid cron expression, without a time zone.
pub(super) fn is_valid(expression: &str) -> bool {
    parse(expression, FixedTimeRule::All).is_some()
}

fn parse(expression: &str, rule: FixedTimeRule) -> Option<Cron> {
    // As in crontab(5), the day of the month and the weekday must both match if either field begins
    // with `*`. Otherwise it is enough that one of them matches.
    let is_star = |field: Option<&str>| field.is_some_and(|it| it.starts_with('*'));
    let from_end = |position| expression.split_whitespace().nth_back(position);
    let weekday = from_end(0);
    let day_of_month = from_end(2);
    let needs_both = is_star(weekday) || is_star(day_of_month);

    let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true);
    let parser = parser.fixed_time_rule(rule).dom_and_dow(needs_both);
    parser.build().parse(expression).ok()
}

/// Returns an error message for the invalid cron expression `fields`. The errors of croner itself
/// do not name the invalid field.
fn describe_error(fields: &[&str]) -> String {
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
        _ => describe_invalid_field(fields),
    }
}

/// Returns an error message that names the first invalid field of an expression with five or six
/// `fields`. Each field is parsed alone, with `*` in all other positions.
fn describe_invalid_field(fields: &[&str]) -> String {
    const NAMES: [&str; 6] = ["second", "minute", "hour", "day", "month", "weekday"];
    // A five-field expression has no field for seconds, so skip the first name in that case.
    let names = &NAMES[NAMES.len() - fields.len()..];

    for (position, (field, name)) in fields.iter().zip(names).enumerate() {
        let mut alone = vec!["*"; fields.len()];
        alone[position] = *field;
        if !is_valid(&alone.join(" ")) {
            return format!("`{}` is no valid {name}", field.escape_debug());
        }
    }
    "its fields do not fit together".into()
}

/// A parsed cron expression, with the time zone in which it is evaluated.
#[derive(Debug)]
struct CronCalendar {
    cron: Cron,
    zone: TimeZone,
    /// What happens to a run whose time is skipped by a daylight saving change. If true, it is due
    /// right after the skipped hour. If false, it is left out.
    catches_up: bool,
}

impl CronCalendar {
    fn new(schedule: &BeatSchedule, zone: TimeZone) -> Option<Self> {
        let BeatSchedule { expression, scheduler, .. } = schedule;
        let fields: Vec<_> = expression.split_whitespace().collect();
        let (minute, hour) = match fields[..] {
            [.., minute, hour, _, _, _] => (minute, hour),
            _ if expression.eq_ignore_ascii_case("@hourly") => ("0", "*"),
            // The other shorthands, such as `@daily`, run at midnight.
            _ => ("0", "0"),
        };

        // Whether the scheduler runs the job twice when a daylight saving change repeats an hour
        // (see the module documentation).
        let repeats = matches!(hour, "*" | "*/1") && *scheduler != JobScheduler::Systemd;
        // Tell the `croner` crate how to treat the hour that is repeated when daylight saving time
        // ends. `FixedTimeRule::All` runs every job only once. `NoWildcard` runs a job twice if its
        // hour field is `*`.
        let rule = if repeats { FixedTimeRule::NoWildcard } else { FixedTimeRule::All };
        let is_fixed = !minute.starts_with('*') && !hour.starts_with('*');
        let catches_up = is_fixed && *scheduler == JobScheduler::Cron;
        Some(Self { cron: parse(expression, rule)?, zone, catches_up })
    }
}

impl Calendar for CronCalendar {
    fn next_after(&self, time: WallTime) -> Option<WallTime> {
        let from = Timestamp::from_second(i64::try_from(time.0 / 1000).ok()?).ok()?;
        let from = from.to_zoned_datetime(self.zone.clone());
        let after = |time: &_| self.cron.find_next_occurrence(time, false).ok();
        let is_due =
            |time: &_| self.catches_up || matches!(self.cron.is_time_matching(time), Ok(true));

        // If a daylight saving change skips a scheduled time, croner returns the end of the skipped
        // hour instead. That is right only if the job's scheduler makes up for the missed run
        // (`catches_up`). Otherwise take the next occurrence.
        //
        // Do this only once. A loop would never end for a schedule whose times are all skipped.
        let first = after(&from)?;
        let next = if is_due(&first) { first } else { after(&first)? };
        Some(WallTime(next.timestamp().as_millisecond().try_into().ok()?))
    }
}
