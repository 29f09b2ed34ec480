//! Converts a maintenance of uptime-kuma (server/model/maintenance.js). One that would silence more
//! than it does there is left out.

use std::time::SystemTime;

use quorate_config::settings::time;
use quorate_system::{clock, time_zone};

use crate::draft::{self, DAY_MINUTES, EntryDraft};
use crate::foreign::Foreign;

const WEEKDAYS: [&str; 8] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

/// Whether it lasts until it is ended by hand, like the pause of a check.
pub(super) fn is_manual(row: &Foreign) -> bool {
    row.text("strategy") == "manual" && !row.is_off("active")
}

/// None if it is paused, manual or has ended. `server_zone` is empty if it is not known.
pub(super) fn window(row: &Foreign, server_zone: &str) -> Result<Option<EntryDraft>, String> {
    if row.is_off("active") || is_manual(row) {
        return Ok(None);
    }
    let zone = match row.text("timezone") {
        // Before 1.21 all times are in UTC.
        _ if !row.has("timezone") => "UTC",
        "" | "SAME_AS_SERVER" => server_zone,
        own => own,
    };
    if zone.is_empty() {
        return Err("it is in the server's time zone, which the file does not name".to_owned());
    }
    let strategy = row.text("strategy");
    let from = unix_s(row.text("start_date"), zone)?;
    let until = unix_s(row.text("end_date"), zone)?;
    let now = clock::read().wall_ns / 1_000_000_000;
    let mut window = match (strategy, from, until) {
        (_, _, Some(until)) if until < now => Ok(None),
        ("single", Some(from), Some(until)) => {
            let mut window = EntryDraft::default();
            window.text("from", &clock::wall_text_of_seconds(from * 1000));
            window.text("until", &clock::wall_text_of_seconds(until * 1000));
            Ok(Some(window))
        }
        (_, _, None) if from < Some(now) => recurring(row, zone).map(Some).ok_or_else(|| {
            "it is not a daily, weekly or monthly window of at most a day".to_owned()
        }),
        _ => Err("a recurring window cannot begin or end on a date".to_owned()),
    }?;
    // `getTimezone` in server/uptime-kuma-server.js prefers the variable to the setting.
    if let Some(window) = &mut window
        && row.has("timezone")
        && row.text("timezone") != zone
    {
        window.note(&format!("it is in {zone}; change that if uptime-kuma runs with another TZ"));
    }
    Ok(window)
}

fn recurring(row: &Foreign, zone: &str) -> Option<EntryDraft> {
    let times = || {
        let start = draft::minutes(row.text("start_time"))?;
        let end = draft::minutes(row.text("end_time"))?;
        Some([start, (end + DAY_MINUTES).checked_sub(start)? % DAY_MINUTES])
    };
    let (times, dates, weekdays) = match row.text("strategy") {
        "recurring-interval" if row.number("interval_day") == Some(1) => {
            (times()?, "*".into(), "*".into())
        }
        "recurring-weekday" => (times()?, "*".into(), row.texts("weekdays").join(",")),
        "recurring-day-of-month" => {
            // It ignores the days before the last.
            let mut dates = row.texts("days_of_month");
            dates.retain(|date| *date == "lastDay1" || !date.starts_with("lastDay"));
            (times()?, dates.join(",").replace("lastDay1", "L"), "*".into())
        }
        "cron" => {
            let [minute, hour, dates, "*", weekdays] =
                Vec::from_iter(row.text("cron").split_whitespace())[..]
            else {
                return None;
            };
            let start = draft::minutes(&format!("{hour}:{minute}"))?;
            ([start, row.number("duration")? / 60], dates.to_owned(), weekdays.to_owned())
        }
        _ => return None,
    };
    (1..=DAY_MINUTES).contains(&times[1]).then_some(())?;
    let (key, days) = match (&*dates, &*weekdays) {
        ("*", "*") => ("daily", String::new()),
        (dates, "*") => ("monthly", dates.replace('L', "last")),
        ("*", "0-7") => ("daily", String::new()),
        ("*", weekdays) => {
            let named = |days: String, (number, name): (usize, &&str)| {
                days.replace(&number.to_string(), name)
            };
            ("weekly", WEEKDAYS.iter().enumerate().fold(weekdays.to_owned(), named))
        }
        _ => return None,
    };
    Some(draft::window(key, &days, times, zone))
}

/// The time of a date such as `2027-03-01 22:00` in `zone`; none for an empty one.
fn unix_s(date: &str, zone: &str) -> Result<Option<u64>, String> {
    if date.is_empty() {
        return Ok(None);
    }
    let missing = || format!("this machine has no time zone `{zone}`; install tzdata");
    let zone = time_zone::named(zone).ok_or_else(missing)?;
    let as_utc = date.get(..16).and_then(|minute| time::parse(&format!("{minute}:00Z")));
    let local = as_utc.and_then(|it| it.duration_since(SystemTime::UNIX_EPOCH).ok());
    let local = local.ok_or_else(|| format!("`{date}` is not a date and a time"))?.as_secs();
    // The offset at the first guess is wrong if daylight saving time begins or ends in between.
    let guess =
        |near| local.saturating_add_signed(-i64::from(time_zone::offset_at(Some(&zone), near).0));
    Ok(Some(guess(guess(local))))
}
