//! Other spellings of periods, cron schedules, times and time zones.

use crate::settings::duration;
use crate::settings::keys::in_days;
use crate::settings::time;

/// A month and a year are as long as they can be.
const PERIODS: [(&str, &str); 6] = [
    ("hourly", "1h"),
    ("daily", "24h"),
    ("nightly", "24h"),
    ("weekly", "7d"),
    ("monthly", "31d"),
    ("yearly", "366d"),
];

/// `daily`, and weeks, which earlier releases do not read.
pub(super) fn period(text: &str) -> Option<String> {
    let named = PERIODS.iter().find(|(word, _)| word.eq_ignore_ascii_case(text.trim()));
    if let Some((_, usual)) = named {
        return Some((*usual).to_owned());
    }
    let has_weeks = text.contains(['w', 'W']);
    if has_weeks { duration::parse(text).ok().map(in_days) } else { None }
}

/// A period, or a schedule with `@every`, `@midnight` or the `CRON_TZ` of other crons.
pub(super) fn beat(_: &str, text: &str) -> Option<String> {
    let mut words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    let first = words.first()?.clone();
    if let Some(name) = first.strip_prefix("CRON_TZ=").or(first.strip_prefix("TZ=")) {
        words.remove(0);
        words.push(name.to_owned());
    } else if first == "@every" || first == "every" {
        words.remove(0);
    } else if first == "@midnight" {
        words[0] = "@daily".into();
    }
    let last = words.pop()?;
    words.push(zone(&last).unwrap_or(last));
    let usual = words.join(" ");
    period(&usual).or_else(|| (!text.split_whitespace().eq(usual.split(' '))).then_some(usual))
}

/// `2am`, `2:30 pm`, `02.30` or `02:30:00` as `HH:MM`.
pub fn clock(text: &str) -> Option<String> {
    let text = text.to_lowercase().replace(' ', "").replace('.', ":");
    let half =
        [("am", 0), ("pm", 12)].iter().find_map(|(it, at)| Some((text.strip_suffix(it)?, *at)));
    let digits = half.map_or(&*text, |(digits, _)| digits);
    let (hours, minutes) = digits.split_once(':').or(half.map(|_| (digits, "00")))?;
    let hours = hours.parse::<u8>().ok()?;
    let minutes = minutes.strip_suffix(":00").unwrap_or(minutes);
    let hours = match half {
        Some((_, start)) => (1..=12).contains(&hours).then_some(hours % 12 + start)?,
        None => hours,
    };
    (minutes.len() == 2).then(|| format!("{hours:02}:{minutes}"))
}

/// A time without seconds, or with another form of its offset, such as `2027-03-01 22:00 +0100`.
pub fn instant(text: &str) -> Option<String> {
    if time::parse(text).is_some() {
        return None;
    }
    let (date, rest) = text.trim().split_at_checked(10)?;
    let rest = rest.trim_start_matches(['T', 't', ' ']).to_uppercase().replace("GMT", "UTC");
    let (local, offset) = rest.split_at(rest.find(['Z', 'U', '+', '-'])?);
    let local = clock(local).map_or_else(|| local.trim().to_owned(), |it| it + ":00");
    let offset = offset.trim_start_matches("UTC").replace(':', "");
    let offset = match offset.len() {
        0 => "Z".to_owned(),
        2 | 3 => format!("{}{:0>2}:00", offset.get(..1)?, offset.get(1..)?),
        5 => format!("{}:{}", offset.get(..3)?, offset.get(3..)?),
        _ => offset,
    };
    Some(format!("{date}T{local}{offset}")).filter(|usual| time::parse(usual).is_some())
}

/// `europe/berlin` with the capitals of the time zone database, whose names are file names.
pub fn zone(text: &str) -> Option<String> {
    let (area, city) =
        text.split_once('/').filter(|(area, _)| !["posix", "right"].contains(area))?;
    // `mon-fri/2` is a field of a schedule.
    let is_name = area.len() > 3 && area.chars().all(char::is_alphabetic);
    if !is_name || ![area, city].iter().any(|part| part.starts_with(char::is_lowercase)) {
        return None;
    }
    let capitalized = |word: &str| Some(word.get(..1)?.to_uppercase() + word.get(1..)?);
    text.split_inclusive(['/', '_']).map(capitalized).collect()
}
