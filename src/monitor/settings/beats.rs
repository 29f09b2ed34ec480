//! The settings of a `beat` check, which alerts if an external job does not report in time. The
//! check has either a period or a cron schedule, and time limits for the job.

use std::time::Duration;

use quorate_alerting::checks::beats::{BeatPolicy, BeatSchedule, JobScheduler};
use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_probe::settings::secret::{SECRET, Secret};
use quorate_settings::duration::LONGEST;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Kind, Spelling, Type, choice, duration, hours, keys, seconds};
use quorate_settings::reader::{Field, Table};

use super::cron;

const PERIOD: Type<Duration> = duration(seconds(1), LONGEST);
const SCHEDULER: Type<JobScheduler> = choice![
    "cron" => JobScheduler::Cron,
    "busybox" => JobScheduler::BusyBox,
    "systemd" => JobScheduler::Systemd,
];
pub(super) const KEY: Key = PERIOD
    .format("1s to 366d, or a cron schedule")
    .spelled(Spelling::Beat)
    .key(
        "beat",
        "The period within which a job must report, or its schedule and time zone, such as \
     `\"0 2 * * 1-5 Europe/Berlin\"`.",
    )
    .label("Beat (cron job)")
    .help(
        "How often the job must report, or its cron schedule, such as `0 2 * * 1-5 \
         Europe/Berlin`.",
    )
    .target("Period");
pub(super) const KIND: Kind = Kind { key: KEY, options: &[BeatKeys::KEYS] };

keys! {
    struct BeatKeys {
        /// How late a `beat` may be.
        #[label = "Grace time"]
        #[help = "How late the job may report. Default: a tenth of the period, at most 5 \
                  minutes, and an hour more for whole days; with a schedule, at most an hour."]
        grace: Option<Duration> = duration(Duration::ZERO, LONGEST).without(
            "a tenth of the period, between 1s and 5m, and 1h more for whole days; with a \
             schedule, half of its shortest interval, at most 1h",
        ),
        /// The longest time from the reported start of a job to its result. Until then, the job is not
        /// late.
        #[label = "Longest run time"]
        max_run: Option<Duration> = PERIOD.without("the grace if that is set, or 1h"),
        /// What starts a job with a schedule. Schedulers differ on the days when the clocks change.
        #[label = "Scheduler"]
        scheduler: JobScheduler = SCHEDULER.or("cron"),
        /// The token that a `beat` over HTTP must present.
        #[label = "Token"]
        #[help = "The secret part of the address to which the job reports."]
        token: Option<Secret> = SECRET,
    }
}

/// Parses the beat check `table`, and returns its policy and its token. `field` is the value of the
/// check's `beat` key.
pub(super) fn read(
    table: &Table<'_>,
    field: &Field<'_>,
) -> Result<(CheckPolicy, Option<Secret>), ConfigError> {
    let BeatKeys { grace, max_run, scheduler, token } = BeatKeys::read(table)?;

    // `limit` is how long the check waits for the job's report. With a cron schedule, the wait
    // begins at the scheduled time. With a fixed period, it begins at the previous report.
    let (every, limit, schedule) = match field.as_text().filter(|text| is_schedule(text)) {
        Some(text) => {
            let (schedule, every) = schedule(field, text, scheduler)?;
            field.names_zone(&schedule.zone);
            let default_grace = (every / 2).clamp(seconds(1), hours(1));
            (every, grace.unwrap_or(default_grace), Some(Box::new(schedule)))
        }
        None => {
            let every = PERIOD.parse(field).map_err(|problem| match problem.hint {
                Some(_) => problem,
                None => problem.hint("write a period like 26h, or a schedule like \"0 2 * * *\""),
            })?;
            let mut default_grace = (every / 10).clamp(seconds(1), seconds(300));
            // A job with a period of whole days follows the local time, and one day of the year has
            // 25 hours.
            if quorate_settings::duration::is_whole_days(every) {
                default_grace += hours(1);
            }
            (every, every + grace.unwrap_or(default_grace), None)
        }
    };

    // `run_max` is how long the job may run after it has reported its start. It is `max_run` if
    // that is set. Otherwise it is `grace`, as in healthchecks.io. If `grace` is unset or zero, it
    // is one hour.
    let run_max = max_run.or(grace.filter(|it| !it.is_zero())).unwrap_or(hours(1));
    let beat = BeatPolicy { schedule, run_max, is_run_max_stated: max_run.is_some() };
    let defaults = CheckPolicy::new([].into());
    Ok((CheckPolicy { mode: CheckMode::Beat(limit), every, beat, ..defaults }, token))
}

/// Returns whether `text` is a cron schedule rather than a duration. A schedule contains `*` or
/// `@`, or has a second word without letters, as in `0 3 1 1 0`. If a duration has a second word,
/// that word contains a unit, as in `2 hours` or `1h 30m`.
fn is_schedule(text: &str) -> bool {
    let second = text.split_whitespace().nth(1).unwrap_or_default();
    let has_second_field = !second.is_empty() && !second.contains(char::is_alphabetic);
    text.contains(['*', '@']) || has_second_field
}

/// Parses the cron schedule `text`. Also returns the shortest interval between two of its runs.
fn schedule(
    field: &Field<'_>,
    text: &str,
    scheduler: JobScheduler,
) -> Result<(BeatSchedule, Duration), ConfigError> {
    cron::read(text, scheduler).map_err(|why| {
        let message =
            format!("`beat` is `{}`, which is not a schedule: {why}", text.escape_debug());
        field.problem(message).hint(
            "write minute, hour, day, month and weekday as in a crontab, and then the time zone \
             of the job: \"0 2 * * 1-5 Europe/Berlin\"",
        )
    })
}
