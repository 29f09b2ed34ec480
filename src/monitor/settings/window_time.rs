//! Parses the schedules of recurring maintenance windows.
//!
//! A schedule has the form `DAYS HH:MM-[DAY ]HH:MM [ZONE]`, as in `Fri 18:00-Mon 08:00
//! Europe/Berlin`. The default time zone is UTC.

const DAY_S: i64 = 86_400;
pub(crate) const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
/// The spellings of the ordinal in a day such as `second Tue`. An ordinal's index here is its bit
/// number in a weekday mask of [`Days`], so `last` is bit 0 and `second` is bit 2.
const ORDINALS: [[&str; 2]; 6] = [
    ["last", "last"],
    ["first", "1st"],
    ["second", "2nd"],
    ["third", "3rd"],
    ["fourth", "4th"],
    ["fifth", "5th"],
];

/// The schedule of a recurring window, in the local time of a time zone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recurrence {
    /// The days on which the window begins.
    pub days: Days,
    /// The time at which the window begins, in seconds after midnight.
    pub from_s: i64,
    /// The days on which the window can end. After the window has begun, it ends as soon as the
    /// clock reaches `until_s` on one of these days.
    pub end_days: Days,
    /// The time at which the window ends, in seconds after midnight.
    pub until_s: i64,
    /// The name of the time zone, such as `Europe/Berlin`.
    pub zone: String,
}

/// A set of days of a month, selected by weekday or by date.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Days {
    /// A bit mask for each weekday, starting with Monday. In Monday's mask, for example, bit N
    /// selects the Nth Monday of a month, and bit 0 selects the last Monday.
    weekdays: [u8; 7],
    /// A bit mask of dates. Bit N selects day N of a month, and bit 0 selects the last day.
    dates: u32,
}

impl Days {
    /// The set of all days. It selects every occurrence of all seven weekdays, so `dates` can stay
    /// empty.
    pub const ALL: Self = Self { weekdays: [u8::MAX; 7], dates: 0 };

    /// Returns whether the set contains day `date` of a month that has `length` days. `weekday` is
    /// the weekday of that date, with 0 for Monday.
    pub fn contains(self, weekday: usize, date: u8, length: u8) -> bool {
        // Convert this day to two bit masks. In `weekday_bits`, bit N means "the Nth Friday of the
        // month" if the day is a Friday, and so on. In `date_bits`, bit N means "day N of the
        // month". In both masks, bit 0 means "the last one".
        //
        // For example, if the 28th of a 30-day month is a Friday, it is both the fourth and the
        // last Friday. `weekday_bits` then has bits 4 and 0 set.
        let occurrence = date.div_ceil(7);
        let is_last_occurrence = date + 7 > length;
        let weekday_bits = (1 << occurrence) | u8::from(is_last_occurrence);
        let date_bits = (1 << date) | u32::from(date == length);

        self.weekdays[weekday] & weekday_bits != 0 || self.dates & date_bits != 0
    }

    /// Parses a list of weekdays, such as `Mon-Fri,Sun`.
    fn of_week(text: &str) -> Option<Self> {
        let mut days = Self::default();
        for range in text.split(',') {
            let (first, last) = range.split_once(['-', '–']).unwrap_or((range, range));
            let first = weekday(first)?;
            let last = weekday(last)?;

            // Select each weekday in the range, which may wrap around the end of the week, as in
            // `Sat-Mon`. The mask `u8::MAX` selects every occurrence of that weekday in a month.
            let days_after_first = (last + 7 - first) % 7;
            for offset in 0..=days_after_first {
                days.weekdays[(first + offset) % 7] = u8::MAX;
            }
        }
        Some(days)
    }

    /// Parses a list of days of the month, such as `1,15,last,second Tue`.
    fn of_month(text: &str) -> Option<Self> {
        let mut days = Self::default();
        for item in text.to_ascii_lowercase().split(',').map(str::trim) {
            if matches!(item, "last" | "last day") {
                days.dates |= 1;
            } else if let Some((ordinal, name)) = item.split_once(' ') {
                // The item has the form `second tue` or `last fri`. Set the ordinal's bit in that
                // weekday's mask: bit 0 for `last`, bit 1 for `first`, and so on.
                let bit = ORDINALS.iter().position(|spellings| spellings.contains(&ordinal))?;
                days.weekdays[weekday(name)?] |= 1 << bit;
            } else {
                days.dates |= 1_u32 << day_of_month(item)?;
            }
        }
        Some(days)
    }
}

impl Recurrence {
    /// Parses a daily window, such as `02:00-04:00 Europe/Berlin`.
    pub(crate) fn daily(text: &str) -> Option<Self> {
        // A daily window must not name any days.
        let every_day = |days: &str| days.is_empty().then_some(Days::ALL);
        Self::parse(text, every_day, every_day)
    }

    /// Parses a weekly window, such as `Sat,Sun 02:00-04:00` or `Fri 18:00-Mon 08:00`.
    pub(crate) fn weekly(text: &str) -> Option<Self> {
        Self::parse(text, Days::of_week, Days::of_week)
    }

    /// Parses a monthly window, such as `1,15 02:00-04:00` or `last Fri 18:00-Mon 08:00`.
    pub(crate) fn monthly(text: &str) -> Option<Self> {
        Self::parse(text, Days::of_month, |day| Days::of_week(day).or_else(|| Days::of_month(day)))
    }

    /// Parses a window, using `read_days` for the days on which it begins and `read_end` for the
    /// optional day on which it ends.
    fn parse(
        text: &str,
        read_days: fn(&str) -> Option<Days>,
        read_end: fn(&str) -> Option<Days>,
    ) -> Option<Self> {
        // Split the text. For `Fri 18:00-Mon 08:00 UTC`, the parts are `Fri`, `18:00`, `Mon`,
        // `08:00` and `UTC`.
        let (days, rest) = before_time(text)?;
        let (from, rest) = rest.split_once(['-', '–'])?;
        let (end, rest) = before_time(rest)?;
        let (until, zone) = rest.split_once(' ').unwrap_or((rest, "UTC"));

        let from_s = seconds(from)?;
        let until_s = seconds(until)?;
        let zone = zone.trim();
        let days = read_days(days)?;
        let end_days = match end {
            "" => Days::ALL,
            // The end must be a single day, not a list or a range.
            _ if end.contains([',', '-', '–']) => return None,
            _ => read_end(end)?,
        };

        // The time zone name must be well-formed. The window must not begin at `24:00` (`DAY_S`),
        // although it may end then.
        (is_zone(zone) && from_s < DAY_S).then(|| Self {
            days,
            from_s,
            end_days,
            until_s,
            zone: zone.to_owned(),
        })
    }
}

/// Splits `text` before its first time of day. For example, `Fri 18:00-Mon 08:00` becomes `Fri` and
/// `18:00-Mon 08:00`.
fn before_time(text: &str) -> Option<(&str, &str)> {
    let before = text[..text.find(':')?].trim_end_matches(|c: char| c.is_ascii_digit());
    Some((before.trim(), text[before.len()..].trim_end()))
}

/// Parses a day of the month, such as `15` or `15th`, into a number from 1 to 31.
fn day_of_month(text: &str) -> Option<u32> {
    let without_suffix = ["st", "nd", "rd", "th"].iter().find_map(|it| text.strip_suffix(it));
    let date: u32 = without_suffix.unwrap_or(text).parse().ok()?;
    (1..=31).contains(&date).then_some(date)
}

/// Parses the name of a weekday into its index, with 0 for Monday. The name may be abbreviated to
/// three or more letters.
fn weekday(name: &str) -> Option<usize> {
    let name = name.trim().to_ascii_lowercase();
    WEEKDAYS.iter().position(|day| name.len() >= 3 && day.starts_with(&name))
}

/// Parses `HH:MM` into seconds after midnight. `24:00` is allowed.
fn seconds(time: &str) -> Option<i64> {
    let (hours, minutes) = time.trim().split_once(':').filter(|(_, minutes)| minutes.len() == 2)?;
    let hours: u16 = hours.parse().ok()?;
    let minutes: u16 = minutes.parse().ok()?;
    let seconds = i64::from(hours) * 3600 + i64::from(minutes) * 60;
    (minutes < 60 && seconds <= DAY_S).then_some(seconds)
}

/// Returns whether `name` has the form of a time zone name, and is safe to use as a path within the
/// time zone directory.
pub(super) fn is_zone(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/_+-".contains(c);
    name.starts_with(char::is_alphabetic) && name.chars().all(is_allowed)
}
