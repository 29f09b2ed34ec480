//! The `silences` key of cluster.yaml, which lists maintenance windows. No alerts are sent during a
//! window (N5).

use std::time::SystemTime;

use quorate_alerting::config::MonitorConfig;
use quorate_protocol::text::Name;
use quorate_protocol::time::{WallTime, as_ms};
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Mapping, Spelling, TEXT, entries, keys, text};
use quorate_settings::reader::{Field, Table};
use quorate_settings::suggest;

use super::window_time::Recurrence;
use super::{NAME, checks, window_spelling};

/// The maximum number of maintenance windows.
pub const SILENCES_MAX: usize = 200;

pub(super) const KEY: Key = entries(&SILENCE, SILENCES_MAX).key("silences", "Maintenance windows.");
/// The keys of an entry of `silences`.
pub const SILENCE: Mapping =
    Mapping::new("silences", &[&[TITLE], Schedule::KEYS, &[CHECKS, GROUP]]).about(
        "Each has `monthly`, `weekly` or `daily`, or `from` and `until`. The default zone is UTC.",
    );
const TITLE: Key = NAME
    .key("title", "What the work is. Operators see the title; the public page does not show it.")
    .label("Title");
const CHECKS: Key = TEXT
    .format("a list of checks")
    .list()
    .without("without `group`, all checks and nodes")
    .key("checks", "The checks that do not alert during the window.")
    .label("Checks")
    .help("If no check and no group is ticked, the window covers all checks and nodes.");
const GROUP: Key = TEXT
    .format("a group, or a list")
    .list()
    .key("group", "The checks of this `group` do not alert during the window.")
    .label("Groups")
    .help("The window also covers checks that join these groups later.");

keys! {
    struct Schedule {
        /// A window that begins on these days of each month.
        #[label = "Every month"]
        #[help = "For example `1,15`, `last` or `second Tue`."]
        #[target = "Days of the month"]
        monthly: Option<WindowTime> =
            text("days, times and zone: `\"1,last Sun 02:00-04:00 UTC\"`", read_monthly)
                .spelled(Spelling::Own(window_spelling::window)),
        /// A window that begins on these days. For a window of several days, also name the last
        /// day: `"Fri 18:00-Mon 08:00"`.
        #[label = "Every week"]
        #[help = "The window begins on these days."]
        #[target = "Weekdays"]
        weekly: Option<WindowTime> =
            text("days, times and zone: `\"Sat,Sun 02:00-04:00 Europe/Berlin\"`", read_weekly).spelled(Spelling::Own(window_spelling::window)),
        /// A window on every day.
        #[label = "Every day"]
        daily: Option<WindowTime> = text("times and zone: `\"23:30-00:15 UTC\"`", read_daily).spelled(Spelling::Own(window_spelling::window)),
        /// The start of a single window.
        #[label = "Once"]
        #[help = "In your time zone."]
        #[target = "From"]
        from: Option<WallTime> = text("a time", wall).spelled(Spelling::Instant),
        /// Its end.
        #[label = "Until"]
        #[help = "In your time zone."]
        until: Option<WallTime> = text("a time", wall).spelled(Spelling::Instant),
    }
}

/// A maintenance window.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Window {
    /// When the window is active.
    pub time: WindowTime,
    /// The checks that the window silences. `None` means all checks.
    pub checks: Option<Vec<Name>>,
}

/// When a maintenance window is active.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WindowTime {
    /// A single window, with its start and its end.
    Once(WallTime, WallTime),
    /// A window that recurs daily, weekly or monthly.
    Recurring(Recurrence),
}

pub(super) fn read(top: &Table<'_>, config: &MonitorConfig) -> Result<Vec<Window>, ConfigError> {
    let mut windows = Vec::new();
    for item in top.list(&KEY)? {
        windows.extend(item.if_understood(|| window(&item, config))?);
    }
    Ok(windows)
}

fn window(item: &Field<'_>, config: &MonitorConfig) -> Result<Window, ConfigError> {
    let table = item.table(&SILENCE)?;
    // The title is only validated here, and not stored.
    if let Some(title) = table.field(&TITLE) {
        NAME.parse(&title)?;
    }
    table.require_together("from", "until")?;

    let Schedule { monthly, weekly, daily, from, until } = Schedule::read(&table)?;
    // Exactly one schedule must be given: one recurring schedule, or `from` and `until`.
    let mut recurring = [monthly, weekly, daily].into_iter().flatten();
    let time = match (recurring.next(), recurring.next(), from.zip(until)) {
        (Some(time), None, None) => time,
        (None, None, Some((from, until))) if from < until => WindowTime::Once(from, until),
        (None, None, Some(_)) => {
            return Err(table.problem_with("until", "`until` is not after `from`"));
        }
        _ => {
            let hint = "write either `monthly`, `weekly` or `daily`, or `from` and `until`";
            return Err(item.problem("a silence needs exactly one schedule").hint(hint));
        }
    };

    // The window covers the checks in the `checks` key, and the checks of the groups in the `group`
    // key. If both keys are absent, the result is `None`, which means all checks.
    let mut checks = table.field(&CHECKS).map(|field| checks::names(&field, config)).transpose()?;
    if let Some(field) = table.field(&GROUP) {
        checks.get_or_insert_default().extend(checks_of_groups(&field, config)?);
    }
    Ok(Window { time, checks })
}

/// Returns the checks that belong to the groups listed in `field`. Rejects a group that has no
/// checks.
fn checks_of_groups(field: &Field<'_>, config: &MonitorConfig) -> Result<Vec<Name>, ConfigError> {
    let mut names = Vec::new();
    for item in field.one_or_more() {
        let group = item.text()?;
        let before = names.len();
        names.extend(config.checks_in(group).cloned());
        if names.len() == before {
            let known: Vec<_> =
                config.checks.values().filter_map(|it| it.group.as_deref()).collect();
            let meant = suggest::did_you_mean(group, &known);
            let problem = format!("no check has the group `{}`{meant}", group.escape_debug());
            return Err(item.problem(problem).hint("give a check this `group`, or remove it here"));
        }
    }
    Ok(names)
}

fn read_monthly(field: &Field<'_>) -> Result<WindowTime, ConfigError> {
    let hint = "write \"1,15 02:00-04:00 Europe/Berlin\", \"last 22:00-23:00\" or \
                \"second Fri 18:00-Mon 08:00\"";
    recurring(field, Recurrence::monthly, "a monthly window", hint)
}

fn read_weekly(field: &Field<'_>) -> Result<WindowTime, ConfigError> {
    let hint = "write \"Sun 02:00-04:00 Europe/Berlin\", \"Mon-Fri,Sun 23:00-01:00 UTC\" or \
                \"Fri 18:00-Mon 08:00\"";
    recurring(field, Recurrence::weekly, "a weekly window", hint)
}

fn read_daily(field: &Field<'_>) -> Result<WindowTime, ConfigError> {
    recurring(field, Recurrence::daily, "a daily window", "write \"02:00-04:00 Europe/Berlin\"")
}

/// Parses a recurring window with `parse`. `what` and `hint` go into the error message.
fn recurring(
    field: &Field<'_>,
    parse: fn(&str) -> Option<Recurrence>,
    what: &str,
    hint: &'static str,
) -> Result<WindowTime, ConfigError> {
    let recurrence = parse(field.text()?).ok_or_else(|| field.invalid(what, hint))?;

    field.names_zone(&recurrence.zone);
    Ok(WindowTime::Recurring(recurrence))
}

fn wall(field: &Field<'_>) -> Result<WallTime, ConfigError> {
    Ok(WallTime(as_ms(field.time()?.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())))
}
