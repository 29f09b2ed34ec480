//! The schedules of recurring maintenance windows: `DAYS HH:MM-[DAY ]HH:MM [ZONE]`.

const DAY_S: i64 = 86_400;
pub(crate) const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
/// Each at the index of its bit in [`Days`].
const ORDINALS: [[&str; 2]; 6] = [
    ["last", "last"],
    ["first", "1st"],
    ["second", "2nd"],
    ["third", "3rd"],
    ["fourth", "4th"],
    ["fifth", "5th"],
];

/// A window that recurs, by the clocks of a time zone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recurrence {
    /// The days on which it begins.
    pub days: Days,
    /// Its beginning, in seconds after midnight.
    pub from_s: i64,
    /// It ends when it is `until_s` after midnight on one of these days for the first time.
    pub end_days: Days,
    pub until_s: i64,
    /// The name of its time zone.
    pub zone: String,
}

/// A set of days. In both masks bit N is the Nth of a month, and bit 0 the last.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Days {
    /// Monday is the first.
    weekdays: [u8; 7],
    dates: u32,
}

impl Days {
    pub const ALL: Self = Self { weekdays: [u8::MAX; 7], dates: 0 };

    /// Whether it has the day `date` of a month of `length` days. `weekday` is 0 for Monday.
    pub fn contains(self, weekday: usize, date: u8, length: u8) -> bool {
        let ordinals = 1 << date.div_ceil(7) | u8::from(date + 7 > length);
        let dates = 1 << date | u32::from(date == length);
        self.weekdays[weekday] & ordinals != 0 || self.dates & dates != 0
    }

    /// Parses `Mon-Fri,Sun`.
    fn of_week(text: &str) -> Option<Self> {
        let mut days = Self::default();
        for range in text.split(',') {
            let (first, last) = range.split_once(['-', '–']).unwrap_or((range, range));
            let first = weekday(first)?;
            let last = weekday(last)?;
            let range = (0..=(last + 7 - first) % 7).map(|later| (first + later) % 7);
            range.for_each(|day| days.weekdays[day] = u8::MAX);
        }
        Some(days)
    }

    /// Parses `1,15,last,second Tue`.
    fn of_month(text: &str) -> Option<Self> {
        let mut days = Self::default();
        for item in text.to_ascii_lowercase().split(',').map(str::trim) {
            match item.split_once(' ') {
                None | Some((_, "day")) if item.split(' ').next() == Some("last") => {
                    days.dates |= 1
                }
                None => {
                    let number =
                        ["st", "nd", "rd", "th"].iter().find_map(|it| item.strip_suffix(it));
                    let date =
                        number.unwrap_or(item).parse().ok().filter(|it| (1..=31).contains(it));
                    days.dates |= 1_u32.checked_shl(date?)?;
                }
                Some((ordinal, name)) => {
                    let bit = ORDINALS.iter().position(|it| it.contains(&ordinal))?;
                    days.weekdays[weekday(name)?] |= 1 << bit;
                }
            }
        }
        Some(days)
    }
}

impl Recurrence {
    /// Parses `02:00-04:00 Europe/Berlin`.
    pub(crate) fn daily(text: &str) -> Option<Self> {
        let every_day = |days: &str| days.is_empty().then_some(Days::ALL);
        Self::parse(text, every_day, every_day)
    }

    /// Parses `Sat,Sun 02:00-04:00` and `Fri 18:00-Mon 08:00`.
    pub(crate) fn weekly(text: &str) -> Option<Self> {
        Self::parse(text, Days::of_week, Days::of_week)
    }

    /// Parses `1,15 02:00-04:00` and `last Fri 18:00-Mon 08:00`.
    pub(crate) fn monthly(text: &str) -> Option<Self> {
        Self::parse(text, Days::of_month, |day| Days::of_week(day).or_else(|| Days::of_month(day)))
    }

    /// Whether releases before 0.9 can read it as a daily or weekly window.
    pub(super) fn is_short(&self) -> bool {
        self.end_days == Days::ALL && self.from_s != self.until_s
    }

    fn parse(
        text: &str,
        read_days: fn(&str) -> Option<Days>,
        read_end: fn(&str) -> Option<Days>,
    ) -> Option<Self> {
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
            _ if end.contains([',', '-', '–']) => return None,
            _ => read_end(end)?,
        };
        (is_zone(zone) && from_s < DAY_S).then(|| Self {
            days,
            from_s,
            end_days,
            until_s,
            zone: zone.to_owned(),
        })
    }
}

/// Splits `text` before its first time of day.
fn before_time(text: &str) -> Option<(&str, &str)> {
    let before = text[..text.find(':')?].trim_end_matches(|c: char| c.is_ascii_digit());
    Some((before.trim(), text[before.len()..].trim_end()))
}

fn weekday(name: &str) -> Option<usize> {
    let name = name.trim().to_ascii_lowercase();
    WEEKDAYS.iter().position(|day| name.len() >= 3 && day.starts_with(&name))
}

fn seconds(time: &str) -> Option<i64> {
    let (hours, minutes) = time.trim().split_once(':').filter(|(_, minutes)| minutes.len() == 2)?;
    let hours: u16 = hours.parse().ok()?;
    let minutes: u16 = minutes.parse().ok()?;
    let seconds = i64::from(hours) * 3600 + i64::from(minutes) * 60;
    (minutes < 60 && seconds <= DAY_S).then_some(seconds)
}

/// Whether `name` can be a path below the directory of time zones.
pub(super) fn is_zone(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/_+-".contains(c);
    name.starts_with(char::is_alphabetic) && name.chars().all(is_allowed)
}
