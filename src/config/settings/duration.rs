//! Durations as people write them: `250ms`, `5s`, `2m`, `1h`, `1m30s`, but also `4.5 s` or `5 sec`.
//! The unit is required.

use std::fmt;
use std::time::Duration;

/// Longest duration. Deadlines computed from it do not overflow.
pub const LONGEST: Duration = Duration::from_secs(366 * 24 * 3600);

/// The units, largest first, with their length in nanoseconds.
const UNITS: [(&str, u128); 6] = [
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("ns", 1),
];

/// A day, which no release writes into a document.
const DAY: u128 = 24 * 3_600_000_000_000;

/// Other names of units. A plural is accepted, too.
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
    // The micro sign, and the Greek letter.
    ("\u{b5}s", "us"),
    ("\u{3bc}s", "us"),
    ("nanosecond", "ns"),
    ("nanosec", "ns"),
    ("nsec", "ns"),
];

/// Why a text is not a duration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DurationError {
    /// A number without a unit.
    NoUnit(String),
    /// Not a duration at all.
    Malformed(String),
    /// Longer than [`LONGEST`].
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

/// Parses a duration: numbers, each with a unit. Blanks between them have no meaning.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let mut rest = text.trim();
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    if rest.starts_with(|c: char| c.is_ascii_digit()) && rest.chars().all(is_number) {
        return Err(DurationError::NoUnit(rest.into()));
    }
    let malformed = || DurationError::Malformed(text.into());
    let too_long = || DurationError::TooLong(text.into());
    let mut total = 0_u128;
    loop {
        let (number, behind) = split(rest, |c| c.is_ascii_digit() || c == '.');
        let (unit, behind) = split(behind.trim_start(), char::is_alphabetic);
        let length = length_of(unit).ok_or_else(malformed)?;
        let (whole, part) = number.split_once('.').unwrap_or((number, "0"));
        if whole.is_empty() || part.is_empty() || part.contains('.') {
            return Err(malformed());
        }
        let whole: u128 = whole.parse().map_err(|_| too_long())?;
        let exact = fraction(part, length).ok_or_else(malformed)?;
        let span = whole.checked_mul(length).and_then(|span| span.checked_add(exact));
        total = span.and_then(|span| total.checked_add(span)).ok_or_else(too_long)?;
        rest = behind.trim_start();
        if rest.is_empty() {
            let span = u64::try_from(total).map(Duration::from_nanos);
            return span.ok().filter(|span| *span <= LONGEST).ok_or_else(too_long);
        }
    }
}

/// The part of `text` whose characters are all `wanted`, and the rest.
fn split(text: &str, wanted: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !wanted(c)).unwrap_or(text.len()))
}

/// The length of a unit in nanoseconds. `M` could be a minute, a month or a million.
fn length_of(unit: &str) -> Option<u128> {
    let name = unit.to_lowercase();
    if ["d", "day", "days"].contains(&name.as_str()) {
        return Some(DAY);
    }
    if ["w", "wk", "week", "weeks"].contains(&name.as_str()) {
        return Some(7 * DAY);
    }
    let is_it = |other: &str| name == other || name.strip_suffix('s') == Some(other);
    let other = OTHER_NAMES.iter().find(|(other, _)| is_it(other)).map(|(_, usual)| *usual);
    let name = other.unwrap_or(&name);
    UNITS.iter().find(|(usual, _)| *usual == name && unit != "M").map(|(_, length)| *length)
}

/// The digits `part` after the decimal point, in nanoseconds; none if that is not exact.
fn fraction(part: &str, length: u128) -> Option<u128> {
    let part = part.trim_end_matches('0');
    if part.is_empty() {
        return Some(0);
    }
    let scale = 10_u128.checked_pow(u32::try_from(part.len()).ok()?)?;
    let product = part.parse::<u128>().ok()?.checked_mul(length)?;
    product.is_multiple_of(scale).then_some(product / scale)
}

/// Whether release 0.2.0 reads this duration, too: integers, each with the usual name of its unit,
/// without blanks.
pub(super) fn is_usual(text: &str) -> bool {
    let mut rest = text;
    while !rest.is_empty() {
        let (number, behind) = split(rest, |c| c.is_ascii_digit());
        let (unit, next) = split(behind, |c| c.is_ascii_alphabetic());
        if number.is_empty() || !UNITS.iter().any(|(name, _)| *name == unit) {
            return false;
        }
        rest = next;
    }
    !text.is_empty()
}

/// Formats a duration in its shortest exact form, which `parse` accepts.
pub fn show(span: Duration) -> String {
    let ns = span.as_nanos();
    let exact = UNITS.iter().find(|(_, length)| ns > 0 && ns.is_multiple_of(*length));
    exact.map_or_else(|| "0s".into(), |(name, length)| format!("{}{name}", ns / length))
}
