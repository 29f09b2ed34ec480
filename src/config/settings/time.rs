//! Times in documents: RFC 3339 in UTC, as `2026-03-01T22:00:00Z`. Programs that rewrite YAML, and
//! people, write other forms of it. A time without a zone is refused: it could be local time.

use std::time::{Duration, SystemTime};

use humantime::{format_rfc3339_millis, format_rfc3339_seconds};
use humantime::{parse_rfc3339, parse_rfc3339_weak};
use quorate_system::clock::parse_in_any_year;

/// Parses a time with a zone, such as `2026-03-01 23:00:00+01:00`.
pub fn parse(text: &str) -> Option<SystemTime> {
    let text = text.trim();
    if let Some(utc) = text.strip_suffix(['Z', 'z']) {
        return parse_in_any_year(utc.trim_end(), parse_rfc3339_weak);
    }
    let (local, zone) = text.split_at_checked(text.len().checked_sub("+00:00".len())?)?;
    let local = parse_in_any_year(local.trim_end(), parse_rfc3339_weak)?;
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;
    let number = |digits: &str, most: u64| {
        let is_number = digits.len() == 2 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u64>().ok().filter(|number| is_number && *number <= most)
    };
    let ahead = Duration::from_secs(number(hours, 23)? * 3600 + number(minutes, 59)? * 60);
    match zone.as_bytes()[0] {
        b'+' => local.checked_sub(ahead),
        b'-' => local.checked_add(ahead),
        _ => None,
    }
}

/// Whether release 0.2.0 reads this time, too.
pub(super) fn is_usual(text: &str) -> bool {
    parse_in_any_year(text, parse_rfc3339).is_some()
}

/// The usual form of a time.
pub fn show(time: SystemTime) -> String {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    match since.subsec_millis() {
        0 => format_rfc3339_seconds(time).to_string(),
        _ => format_rfc3339_millis(time).to_string(),
    }
}
