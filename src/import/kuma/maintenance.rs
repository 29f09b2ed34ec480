//! Converts a maintenance window of uptime-kuma (server/model/maintenance.js) into a silence, which
//! suppresses alerts. A silence must never suppress alerts outside the original window. If no
//! silence can meet that rule, the window is not converted.

use std::time::SystemTime;

use quorate_settings::time;
use quorate_system::{clock, time_zone};

use crate::draft::{self, DAY_MINUTES, EntryDraft};
use crate::foreign::Foreign;

/// The weekdays by their number in cron, where both 0 and 7 are Sunday.
const WEEKDAYS: [&str; 8] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

/// Whether `row` is an active manual maintenance. Such a maintenance lasts until a user ends it,
/// like the pause of a check.
pub(super) fn is_manual(row: &Foreign) -> bool {
    row.text("strategy") == "manual" && !row.is_off("active")
}

/// Converts the maintenance in `row`. Returns `Ok(None)` if it is inactive, manual or has ended.
/// `server_zone` is the time zone of the uptime-kuma server, or empty if unknown.
pub(super) fn window(row: &Foreign, server_zone: &str) -> Result<Option<EntryDraft>, String> {
    if row.is_off("active") || is_manual(row) {
        return Ok(None);
    }

    let zone = match row.text("timezone") {
        // Before uptime-kuma 1.21, all times are in UTC.
        _ if !row.has("timezone") => "UTC",
        "" | "SAME_AS_SERVER" => server_zone,
        own => own,
    };
    if zone.is_empty() {
        return Err("it is in the server's time zone, which the file does not name".to_owned());
    }

    let from = unix_s(row.text("start_date"), zone)?;
    let until = unix_s(row.text("end_date"), zone)?;
    let now = clock::read().wall_ns / 1_000_000_000;
    if until.is_some_and(|until| until < now) {
        return Ok(None);
    }

    // A silence in quorate either covers a single period, or repeats without a first or last date.
    // So a recurring maintenance window can be converted only if its start date has passed and it
    // has no end date.
    let has_begun = from.is_none_or(|from| from < now);
    let mut window = if row.text("strategy") == "single"
        && let Some(from) = from
        && let Some(until) = until
    {
        single(from, until)
    } else if has_begun && until.is_none() {
        recurring(row, zone)
            .ok_or("it is not a daily, weekly or monthly window of at most a day")?
    } else {
        return Err("a recurring window cannot begin or end on a date".to_owned());
    };

    // If `zone` is not the row's own `timezone`, it comes from the settings of the uptime-kuma
    // server. The server may really run in another zone, because its environment variable `TZ`
    // overrides these settings (`getTimezone` in server/uptime-kuma-server.js). So ask the user to
    // verify the zone.
    if row.has("timezone") && row.text("timezone") != zone {
        window.note(&format!("it is in {zone}; change that if uptime-kuma runs with another TZ"));
    }
    Ok(Some(window))
}

/// Returns a window that occurs once, between two Unix times.
fn single(from_s: u64, until_s: u64) -> EntryDraft {
    let mut window = EntryDraft::default();
    window.text("from", &clock::wall_text_of_seconds(from_s * 1000));
    window.text("until", &clock::wall_text_of_seconds(until_s * 1000));
    window
}

/// Returns a daily, weekly or monthly window. Returns `None` if the schedule is more complex, or if
/// the window is empty or longer than a day.
fn recurring(row: &Foreign, zone: &str) -> Option<EntryDraft> {
    let Recurrence { start_minute, length_minutes, dates, weekdays } = Recurrence::of(row)?;
    if !(1..=DAY_MINUTES).contains(&length_minutes) {
        return None;
    }

    let (key, days) = match (dates.as_str(), weekdays.as_str()) {
        ("*", "*" | "0-7") => ("daily", String::new()),
        (dates, "*") => ("monthly", dates.replace('L', "last")),
        ("*", weekdays) => ("weekly", with_weekday_names(weekdays)),
        _ => return None,
    };
    Some(draft::window(key, &days, [start_minute, length_minutes], zone))
}

/// The schedule of a recurring maintenance. `dates` and `weekdays` are in cron notation.
struct Recurrence {
    /// The start of the window, in minutes after midnight.
    start_minute: u64,
    length_minutes: u64,
    /// The days of the month. `L` is the last day, and `*` is every day.
    dates: String,
    weekdays: String,
}

impl Recurrence {
    fn of(row: &Foreign) -> Option<Self> {
        match row.text("strategy") {
            "recurring-interval" if row.number("interval_day") == Some(1) => Self::daily(row),
            "recurring-weekday" => {
                let daily = Self::daily(row)?;
                Some(Self { weekdays: row.texts("weekdays").join(","), ..daily })
            }
            "recurring-day-of-month" => {
                // uptime-kuma writes days that count from the end of the month as `lastDay1`,
                // `lastDay2` and so on, but it implements only `lastDay1`, the last day. Drop the
                // others, and write `lastDay1` as cron's `L`.
                let mut dates = row.texts("days_of_month");
                dates.retain(|date| *date == "lastDay1" || !date.starts_with("lastDay"));
                let daily = Self::daily(row)?;
                Some(Self { dates: dates.join(",").replace("lastDay1", "L"), ..daily })
            }
            "cron" => Self::of_cron(row),
            _ => None,
        }
    }

    /// Returns a schedule that recurs every day, from the `start_time` to the `end_time` of `row`.
    fn daily(row: &Foreign) -> Option<Self> {
        let start_minute = draft::minutes(row.text("start_time"))?;
        let end_minute = draft::minutes(row.text("end_time"))?;
        // The end may be on the next day.
        let length_minutes = (end_minute + DAY_MINUTES).checked_sub(start_minute)? % DAY_MINUTES;
        Some(Self { start_minute, length_minutes, dates: "*".into(), weekdays: "*".into() })
    }

    /// Reads the cron schedule of `row`. It must have a single time of day, and apply to every
    /// month.
    fn of_cron(row: &Foreign) -> Option<Self> {
        let fields: Vec<&str> = row.text("cron").split_whitespace().collect();
        let [minute, hour, dates, "*", weekdays] = fields[..] else { return None };
        Some(Self {
            start_minute: draft::minutes(&format!("{hour}:{minute}"))?,
            length_minutes: row.number("duration")? / 60,
            dates: dates.to_owned(),
            weekdays: weekdays.to_owned(),
        })
    }
}

/// Turns `1-3,5` into `Mon-Wed,Fri`.
fn with_weekday_names(weekdays: &str) -> String {
    let mut text = weekdays.to_owned();
    for (number, name) in WEEKDAYS.iter().enumerate() {
        text = text.replace(&number.to_string(), name);
    }
    text
}

/// Converts a date such as `2027-03-01 22:00` in `zone` to Unix time, in seconds. Returns
/// `Ok(None)` if `date` is empty.
fn unix_s(date: &str, zone: &str) -> Result<Option<u64>, String> {
    if date.is_empty() {
        return Ok(None);
    }

    let missing = || {
        format!(
            "this machine has no time zone `{zone}`; install tzdata (tzdata-legacy for a \
             former name)"
        )
    };
    let zone = time_zone::named(zone).ok_or_else(missing)?;

    // Parse the first 16 characters, `YYYY-MM-DD HH:MM`, as if they were in UTC. The offset of the
    // real time zone is subtracted below.
    let as_utc = date.get(..16).and_then(|minute| time::parse(&format!("{minute}:00Z")));
    let local = as_utc.and_then(|it| it.duration_since(SystemTime::UNIX_EPOCH).ok());
    let local = local.ok_or_else(|| format!("`{date}` is not a date and a time"))?.as_secs();

    let offset_s = time_zone::offset_at_local(&zone, local);
    Ok(Some(local.saturating_add_signed(-i64::from(offset_s))))
}
