//! The keys of a `beat` check: a period or a cron schedule, and the time limits of its job.

use std::time::Duration;

use quorate_alerting::checks::beats::{BeatPolicy, BeatSchedule, JobScheduler};
use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_config::settings::duration::LONGEST;
use quorate_config::settings::error::ConfigError;
use quorate_config::settings::keys::{
    Key, Kind, Release, Spelling, Type, choice, duration, hours, keys, seconds,
};
use quorate_config::settings::reader::{Field, Table};
use quorate_probe::settings::secret::{SECRET, Secret};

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
    .label("Beat")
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
                  minutes; with a schedule, at most an hour."]
        grace: Option<Duration> = duration(Duration::ZERO, LONGEST).without(
            "a tenth of the period, between 1s and 5m; with a schedule, half of its shortest \
             interval, at most 1h",
        ),
        /// The longest time from the reported start of a job to its result. Until then, the job is not
        /// late.
        #[label = "Longest run time"]
        max_run: Option<Duration> = PERIOD.since(Release::V0_9).without("the grace if that is set, or 1h"),
        /// What starts a job with a schedule. Schedulers differ on the days when the clocks change.
        #[label = "Scheduler"]
        scheduler: JobScheduler = SCHEDULER.since(Release::V0_10).or("cron"),
        /// The token that a `beat` over HTTP must present.
        #[label = "Token"]
        #[help = "The secret part of the address to which the job reports."]
        token: Option<Secret> = SECRET,
    }
}

/// The policy and the token of the check in `table`, whose `beat` is `field`.
pub(super) fn read(
    table: &Table<'_>,
    field: &Field<'_>,
) -> Result<(CheckPolicy, Option<Secret>), ConfigError> {
    let BeatKeys { grace, max_run, scheduler, token } = BeatKeys::read(table)?;
    let (every, limit, schedule) = match field.as_text().filter(|text| is_schedule(text)) {
        Some(text) => {
            let (schedule, every) = schedule(field, text, scheduler)?;
            field.names_zone(&schedule.zone);
            let usual = (every / 2).clamp(seconds(1), hours(1));
            (every, grace.unwrap_or(usual), Some(Box::new(schedule)))
        }
        None => {
            let every = PERIOD.parse(field).map_err(|problem| match problem.hint {
                Some(_) => problem,
                None => problem.hint("write a period like 26h, or a schedule like \"0 2 * * *\""),
            })?;
            (every, every + grace.unwrap_or((every / 10).clamp(seconds(1), seconds(300))), None)
        }
    };
    // As in healthchecks.io, the grace also limits a run.
    let run_max = max_run.or(grace.filter(|it| !it.is_zero())).unwrap_or(hours(1));
    let beat = BeatPolicy { schedule, run_max, is_run_max_stated: max_run.is_some() };
    let plain = CheckPolicy::new([].into());
    Ok((CheckPolicy { mode: CheckMode::Beat(limit), every, beat, ..plain }, token))
}

/// A duration may have several words too, but the second of them is a unit or has one.
fn is_schedule(text: &str) -> bool {
    let second = text.split_whitespace().nth(1).unwrap_or_default();
    text.contains(['*', '@']) || !second.is_empty() && !second.contains(char::is_alphabetic)
}

/// The schedule, and its shortest interval.
fn schedule(
    field: &Field<'_>,
    text: &str,
    scheduler: JobScheduler,
) -> Result<(BeatSchedule, Duration), ConfigError> {
    field.requires(Release::V0_9);
    cron::read(text, scheduler).map_err(|why| {
        let message =
            format!("`beat` is `{}`, which is not a schedule: {why}", text.escape_debug());
        field.problem(message).hint(
            "write minute, hour, day, month and weekday as in a crontab, and then a time zone \
             unless it is UTC: \"0 2 * * 1-5 Europe/Berlin\"",
        )
    })
}
