//! Parses and formats the timestamps in configuration files.
//!
//! The canonical form is RFC 3339 in UTC, such as `2026-03-01T22:00:00Z`. The variants that people
//! and YAML tools write are accepted too. A timestamp without a UTC offset is rejected, because it
//! could be meant as local time.

use std::time::{Duration, SystemTime};

use humantime::{TimestampError, parse_rfc3339, parse_rfc3339_weak};
use humantime::{format_rfc3339_millis, format_rfc3339_seconds};
use jiff::civil::{Date, date};

/// Parses a timestamp that ends in `Z` or a UTC offset, such as `2026-03-01 23:00:00+01:00`.
pub fn parse(text: &str) -> Option<SystemTime> {
    let text = text.trim();
    if let Some(utc) = text.strip_suffix(['Z', 'z']) {
        return parse_as_utc(utc.trim_end(), parse_rfc3339_weak);
    }

    // Without a `Z`, the text must end in an offset of the form `+HH:MM` or `-HH:MM`.
    let (local, zone) = text.split_at_checked(text.len().checked_sub("+00:00".len())?)?;
    let local = parse_as_utc(local.trim_end(), parse_rfc3339_weak)?;
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;

    let two_digits = |digits: &str, most: u64| {
        let is_number = digits.len() == 2 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u64>().ok().filter(|number| is_number && *number <= most)
    };
    let offset = Duration::from_secs(two_digits(hours, 23)? * 3600 + two_digits(minutes, 59)? * 60);

    match zone.as_bytes()[0] {
        b'+' => local.checked_sub(offset),
        b'-' => local.checked_add(offset),
        _ => None,
    }
}

/// Returns whether `text` is in the strict RFC 3339 form, in which timestamps are stored.
pub(super) fn is_usual(text: &str) -> bool {
    parse_as_utc(text, parse_rfc3339).is_some()
}

/// Parses the date in `text` with jiff, and the time of day with the humantime function `parse`.
///
/// Neither library can read all of it. humantime rejects dates after January 2038 on 32-bit
/// processors, but all nodes must be able to read the same configuration. jiff rejects times that a
/// stored file may contain, such as those with more than nine decimals.
fn parse_as_utc(
    text: &str,
    parse: fn(&str) -> Result<SystemTime, TimestampError>,
) -> Option<SystemTime> {
    let (day, time_of_day) = text.split_at_checked("YYYY-MM-DD".len())?;
    let midnight = day.parse::<Date>().ok()?.duration_since(date(1970, 1, 1));
    let on_first_day = parse(&format!("1970-01-01{time_of_day}")).ok()?;
    on_first_day.checked_add(midnight.try_into().ok()?)
}

/// Formats `time` as RFC 3339 in UTC. Milliseconds are included only if they are not zero.
pub fn show(time: SystemTime) -> String {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    match since.subsec_millis() {
        0 => format_rfc3339_seconds(time).to_string(),
        _ => format_rfc3339_millis(time).to_string(),
    }
}
