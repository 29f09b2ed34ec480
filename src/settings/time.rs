//! Parses and formats the timestamps in configuration files.
//!
//! The canonical form is RFC 3339 in UTC, such as `2026-03-01T22:00:00Z`. The variants that people
//! and YAML tools write are accepted too. A timestamp without a UTC offset is rejected, because it
//! could be meant as local time.

use std::time::{Duration, SystemTime};

use humantime::{format_rfc3339_millis, format_rfc3339_seconds};
use humantime::{parse_rfc3339, parse_rfc3339_weak};
use quorate_system::clock::parse_in_any_year;

/// Parses a timestamp that ends in `Z` or a UTC offset, such as `2026-03-01 23:00:00+01:00`.
pub fn parse(text: &str) -> Option<SystemTime> {
    let text = text.trim();
    if let Some(utc) = text.strip_suffix(['Z', 'z']) {
        return parse_in_any_year(utc.trim_end(), parse_rfc3339_weak);
    }

    // Without a `Z`, the text must end in an offset of the form `+HH:MM` or `-HH:MM`.
    let (local, zone) = text.split_at_checked(text.len().checked_sub("+00:00".len())?)?;
    let local = parse_in_any_year(local.trim_end(), parse_rfc3339_weak)?;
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

/// Returns whether `text` is in the strict RFC 3339 form, which is the canonical one.
pub(super) fn is_usual(text: &str) -> bool {
    parse_in_any_year(text, parse_rfc3339).is_some()
}

/// Formats `time` as RFC 3339 in UTC. Milliseconds are included only if they are not zero.
pub fn show(time: SystemTime) -> String {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    match since.subsec_millis() {
        0 => format_rfc3339_seconds(time).to_string(),
        _ => format_rfc3339_millis(time).to_string(),
    }
}
