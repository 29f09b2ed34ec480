//! Normalizes alternative spellings of periods, cron schedules, times and time zones. Each function
//! returns `None` if it has no replacement for the text.

use crate::keys::in_days;
use crate::{duration, time};

/// Named periods and their durations. The longest possible month and year are used.
const PERIODS: [(&str, &str); 6] = [
    ("hourly", "1h"),
    ("daily", "24h"),
    ("nightly", "24h"),
    ("weekly", "7d"),
    ("monthly", "31d"),
    ("yearly", "366d"),
];

/// Converts a named period such as `daily` to a duration. Also converts weeks to days, because the
/// unit `w` is not canonical.
pub(super) fn period(text: &str) -> Option<String> {
    let named = PERIODS.iter().find(|(word, _)| word.eq_ignore_ascii_case(text.trim()));
    if let Some((_, usual)) = named {
        return Some((*usual).to_owned());
    }

    let has_weeks = text.contains(['w', 'W']);
    if has_weeks { duration::parse(text).ok().map(in_days) } else { None }
}

/// Normalizes the period or cron schedule at which a job is expected to report. Accepts `@every`,
/// `@midnight` and the `CRON_TZ=` prefix of other cron implementations.
pub(super) fn beat(_: &str, text: &str) -> Option<String> {
    let mut words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    let first = words.first()?.clone();
    if let Some(name) = first.strip_prefix("CRON_TZ=").or(first.strip_prefix("TZ=")) {
        // The canonical form has the time zone after the schedule.
        words.remove(0);
        words.push(name.to_owned());
    } else if first == "@every" || first == "every" {
        words.remove(0);
    } else if first == "@midnight" {
        words[0] = "@daily".into();
    }

    // The last word may be a time zone.
    let last = words.pop()?;
    words.push(zone(&last).unwrap_or(last));

    let usual = words.join(" ");
    let has_changed = !text.split_whitespace().eq(usual.split(' '));
    period(&usual).or(has_changed.then_some(usual))
}

/// Converts a time of day such as `2am`, `2:30 pm`, `02.30` or `02:30:00` to `HH:MM`.
pub fn clock(text: &str) -> Option<String> {
    let text = text.to_lowercase().replace(' ', "").replace('.', ":");

    // `first_hour` is 0 for `am`, 12 for `pm`, and `None` for a 24-hour time.
    let (digits, first_hour) = if let Some(digits) = text.strip_suffix("am") {
        (digits, Some(0_u8))
    } else if let Some(digits) = text.strip_suffix("pm") {
        (digits, Some(12))
    } else {
        (text.as_str(), None)
    };

    // The minutes may be omitted only if the time ends in `am` or `pm`, as in `2am`.
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if first_hour.is_some() => (digits, "00"),
        None => return None,
    };
    // Drop the seconds if they are zero.
    let minutes = minutes.trim_suffix(":00");

    let hours = hours.parse::<u8>().ok()?;
    let hours = match first_hour {
        Some(first_hour) if (1..=12).contains(&hours) => hours % 12 + first_hour,
        Some(_) => return None,
        None => hours,
    };

    (minutes.len() == 2).then(|| format!("{hours:02}:{minutes}"))
}

/// Converts a timestamp that lacks seconds or has a non-standard UTC offset, such as `2027-03-01
/// 22:00 +0100`, to RFC 3339.
pub fn instant(text: &str) -> Option<String> {
    if time::parse(text).is_some() {
        return None;
    }

    // Split the text into the date (`YYYY-MM-DD`), the time of day, and the offset. The offset
    // starts with `Z`, `UTC` or a sign.
    let (date, rest) = text.trim().split_at_checked(10)?;
    let rest = rest.trim_start_matches(['T', 't', ' ']).to_uppercase().replace("GMT", "UTC");
    let (local, offset) = rest.split_at(rest.find(['Z', 'U', '+', '-'])?);
    let local = clock(local).map_or_else(|| local.trim().to_owned(), |hh_mm| hh_mm + ":00");

    // Convert the offsets `+H`, `+HH` and `+HHMM` to `+HH:MM`.
    let offset = offset.trim_start_matches("UTC").replace(':', "");
    let offset = match offset.len() {
        0 => "Z".to_owned(),
        2 | 3 => format!("{}{:0>2}:00", offset.get(..1)?, offset.get(1..)?),
        5 => format!("{}:{}", offset.get(..3)?, offset.get(3..)?),
        _ => offset,
    };

    Some(format!("{date}T{local}{offset}")).filter(|usual| time::parse(usual).is_some())
}

/// Capitalizes a time zone, such as `europe/berlin` to `Europe/Berlin`. Zone names are file names
/// in the time zone database, so their case matters.
pub fn zone(text: &str) -> Option<String> {
    // Leave names under `posix/` and `right/` unchanged. In the time zone database, these two
    // directories have lower-case names.
    let (area, city) =
        text.split_once('/').filter(|(area, _)| !["posix", "right"].contains(area))?;
    // The part before the slash must be a word of at least four letters. This excludes cron fields
    // such as `mon-fri/2`, which also contain a slash.
    let is_name = area.len() > 3 && area.chars().all(char::is_alphabetic);
    if !is_name || ![area, city].iter().any(|part| part.starts_with(char::is_lowercase)) {
        return None;
    }

    let capitalized = |word: &str| Some(word.get(..1)?.to_uppercase() + word.get(1..)?);
    text.split_inclusive(['/', '_']).map(capitalized).collect()
}
