//! Parsing and formatting of durations such as `250ms`, `5s`, `2m`, `1h` and `1m30s`.
//!
//! Forms such as `4.5 s` and `5 sec` are accepted too. The unit is required.

use std::fmt;
use std::time::Duration;

/// The longest accepted duration, 366 days. Deadlines that are computed from it do not overflow.
pub const LONGEST: Duration = Duration::from_hours(366 * 24);

/// The units, largest first, with their length in nanoseconds.
const UNITS: [(&str, u128); 6] = [
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

/// The length of a day in nanoseconds. Days are accepted as input, but quorate never writes them
/// into cluster.yaml, so they are not in `UNITS`.
const DAY: u128 = 24 * 3_600_000_000_000;

/// Aliases of units, as (alias, canonical name). The plural of each alias is accepted too.
const OTHER_NAMES: [(&str, &str); 16] = [
    ("hour", "h"),
    ("hr", "h"),
    ("minute", "m"),
    ("min", "m"),
    ("second", "s"),
    ("sec", "s"),
    ("millisecond", "ms"),
    ("millisec", "ms"),
    ("msec", "ms"),
    ("microsecond", "us"),
    ("usec", "us"),
    // Both the micro sign and the Greek letter mu are accepted.
    ("\u{b5}s", "us"),
    ("\u{3bc}s", "us"),
    ("nanosecond", "ns"),
    ("nanosec", "ns"),
    ("nsec", "ns"),
];

/// The reason why a text is not a valid duration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DurationError {
    /// The text is a number without a unit.
    NoUnit(String),
    /// The text does not have the form of a duration.
    Malformed(String),
    /// The duration is longer than [`LONGEST`].
    TooLong(String),
}

impl fmt::Display for DurationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoUnit(text) => write!(
                f,
                "`{text}` has no unit: write `{text}ms` for milliseconds, `{text}s` for seconds, \
                 `{text}m` for minutes or `{text}h` for hours"
            ),
            Self::Malformed(text) => write!(
                f,
                "`{}` is not a duration: write one like 250ms, 5s, 2m, 1h or 1m30s",
                text.escape_debug()
            ),
            Self::TooLong(text) => {
                write!(f, "`{}` is longer than {}", text.escape_debug(), show(LONGEST))
            }
        }
    }
}

impl std::error::Error for DurationError {}

/// Parses a duration, which consists of one or more numbers, each followed by a unit. Whitespace
/// around numbers and units is ignored.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let mut rest = text.trim();
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    if rest.starts_with(|c: char| c.is_ascii_digit()) && rest.chars().all(is_number) {
        return Err(DurationError::NoUnit(rest.into()));
    }

    let malformed = || DurationError::Malformed(text.into());
    let too_long = || DurationError::TooLong(text.into());
    let mut total = 0_u128;

    // Each iteration consumes one number with its unit, and adds its nanoseconds to `total`.
    loop {
        let (number, tail) = split(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, tail) = split(tail.trim_start(), char::is_alphabetic);
        let unit_ns = length_of(unit).ok_or_else(malformed)?;
        let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
        if whole.is_empty() || decimals.is_empty() || decimals.contains('.') {
            return Err(malformed());
        }

        let whole: u128 = whole.parse().map_err(|_| too_long())?;
        let fraction_ns = fraction(decimals, unit_ns).ok_or_else(malformed)?;
        let span = whole.checked_mul(unit_ns).and_then(|span| span.checked_add(fraction_ns));
        total = span.and_then(|span| total.checked_add(span)).ok_or_else(too_long)?;

        rest = tail.trim_start();
        if rest.is_empty() {
            let span = u64::try_from(total).map(Duration::from_nanos);
            return span.ok().filter(|span| *span <= LONGEST).ok_or_else(too_long);
        }
    }
}

/// Splits `text` before the first character that is not `wanted`.
fn split(text: &str, wanted: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !wanted(c)).unwrap_or(text.len()))
}

/// Returns the length of `unit` in nanoseconds. Case is ignored, except that `M` is rejected
/// because it could mean minute, month or million.
fn length_of(unit: &str) -> Option<u128> {
    // Handle days and weeks here, because the table `UNITS` only goes up to hours.
    let name = unit.to_lowercase();
    if ["d", "day", "days"].contains(&name.as_str()) {
        return Some(DAY);
    }
    if ["w", "wk", "week", "weeks"].contains(&name.as_str()) {
        return Some(7 * DAY);
    }

    if unit == "M" {
        return None;
    }

    let matches_alias = |alias: &str| name == alias || name.strip_suffix('s') == Some(alias);
    let canonical =
        OTHER_NAMES.iter().find(|(alias, _)| matches_alias(alias)).map(|(_, usual)| *usual);
    let name = canonical.unwrap_or(&name);
    UNITS.iter().find(|(usual, _)| *usual == name).map(|(_, length)| *length)
}

/// Converts `digits`, the part of a number after the decimal point, to nanoseconds. The number's
/// unit is `unit_ns` nanoseconds long. Returns `None` if the result is not a whole number.
fn fraction(digits: &str, unit_ns: u128) -> Option<u128> {
    let digits = digits.trim_end_matches('0');
    if digits.is_empty() {
        return Some(0);
    }

    let scale = 10_u128.checked_pow(u32::try_from(digits.len()).ok()?)?;
    let product = digits.parse::<u128>().ok()?.checked_mul(unit_ns)?;
    product.is_multiple_of(scale).then_some(product / scale)
}

/// Returns whether `text` has the canonical form, such as `1m30s`: integers, each followed by the
/// canonical name of a unit, without whitespace.
pub(super) fn is_usual(text: &str) -> bool {
    let mut rest = text;
    while !rest.is_empty() {
        let (number, tail) = split(rest, |c| c.is_ascii_digit());
        let (unit, next) = split(tail, |c| c.is_ascii_alphabetic());
        if number.is_empty() || !UNITS.iter().any(|(name, _)| *name == unit) {
            return false;
        }
        rest = next;
    }
    !text.is_empty()
}

/// Formats a duration in the largest unit that represents it exactly, such as `90s`. `parse`
/// accepts the result.
pub fn show(span: Duration) -> String {
    let ns = span.as_nanos();
    let exact = UNITS.iter().find(|(_, length)| ns > 0 && ns.is_multiple_of(*length));
    exact.map_or_else(|| "0s".into(), |(name, length)| format!("{}{name}", ns / length))
}

/// Returns whether `period` is a whole number of days.
pub fn is_whole_days(period: Duration) -> bool {
    period.as_nanos().is_multiple_of(DAY)
}
