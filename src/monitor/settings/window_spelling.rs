//! Converts informal spellings of a maintenance window's days and times to the canonical form.

use quorate_settings::spelling::{clock, zone};

use super::window_time::{Recurrence, WEEKDAYS};

/// Each pair has a canonical spelling, and a space-separated list of words that are replaced by it.
/// The first pair lists filler words, which are replaced by nothing.
const WINDOW_WORDS: [(&str, &str); 7] = [
    ("", "every each on at from of the month"),
    ("-", "to until till through"),
    (",", "and & +"),
    ("Mon-Fri", "weekday weekdays workdays"),
    ("Sat,Sun", "weekend weekends"),
    ("12:00", "noon"),
    ("00:00", "midnight"),
];

/// Converts a window such as `Sundays 2am to 4am` to its canonical form, `Sun 02:00-04:00`. `key`
/// is `daily`, `weekly` or `monthly`. Returns `None` if `text` needs no change or cannot be
/// converted.
pub(super) fn window(key: &str, text: &str) -> Option<String> {
    let parse = match key {
        "daily" => Recurrence::daily,
        "weekly" => Recurrence::weekly,
        _ => Recurrence::monthly,
    };

    let (times, name) = split_zone(text);
    let canonical_zone = zone(name);

    // Test whether `text` is already valid. `parse` would mistake a trailing word such as `pm` for
    // the name of a time zone, so such a result does not count.
    let is_valid = parse(text).is_some_and(|it| !is_time_word(&it.zone));
    if is_valid && canonical_zone.is_none() {
        return None;
    }
    // If the days and times are valid already, only the time zone gets a new spelling.
    let times = if is_valid { times.to_owned() } else { days_and_times(times)? };

    let canonical = format!("{times} {}", canonical_zone.as_deref().unwrap_or(name));
    parse(&canonical).map(|_| canonical.trim_end().to_owned())
}

/// Splits `text` into its days and times, and the name of its time zone. The name is empty unless
/// the last word looks like a time zone, such as `UTC` or `(Europe/Berlin)`.
fn split_zone(text: &str) -> (&str, &str) {
    let (times, name) = text.trim().rsplit_once(' ').unwrap_or((text, ""));
    let name = name.trim_matches(['(', ')']);

    let is_word = !name.is_empty() && name.chars().all(char::is_alphabetic);
    let is_zone = name.contains('/') || (is_word && !is_time_word(name));
    if is_zone { (times, name) } else { (text, "") }
}

fn is_time_word(word: &str) -> bool {
    ["am", "pm", "noon", "midnight"].contains(&&*word.to_lowercase())
}

/// Converts the days and times of a window, without its time zone, to the canonical form. Returns
/// `None` if the times are ambiguous.
fn days_and_times(text: &str) -> Option<String> {
    // Adjust the spacing, so that each day, time and separator is one word.
    let mut text = text.to_lowercase();
    let spacing = [
        ("..", "-"),
        ("–", "-"),
        ("—", "-"),
        ("-", " - "),
        (",", " , "),
        (" am", "am"),
        (" pm", "pm"),
    ];
    for (typed, spaced) in spacing {
        text = text.replace(typed, spaced);
    }

    let mut canonical = String::new();
    // Whether the previous word was a weekday.
    let mut follows_day = false;
    // Counts the times of day that are clearly a.m. or p.m., such as `2pm`, `noon` and `midnight`.
    let mut am_pm_count = 0;
    for word in text.split_whitespace() {
        // Translate the word, which may be a weekday, one of `WINDOW_WORDS` or a time of day.
        let day = weekday(word);
        let is_day = day.is_some();
        let part = day.or_else(|| synonym(word)).or_else(|| clock(word));
        let part = part.as_deref().unwrap_or(word);
        if part.is_empty() {
            continue;
        }

        // Append `part` to `canonical`. If `part` is a time of day, first drop a preceding comma.
        // Two weekdays in a row are joined by a comma, and other words by a space.
        if part.contains(':') && canonical.ends_with(',') {
            canonical.pop();
        }
        if is_day && follows_day {
            canonical.push(',');
        } else if !["-", ","].contains(&part) && canonical.ends_with(char::is_alphanumeric) {
            canonical.push(' ');
        }
        canonical += part;
        follows_day = is_day;
        if ["am", "pm", "noon", "night"].iter().any(|it| word.ends_with(it)) {
            am_pm_count += 1;
        }
    }

    // Reject a window in which only one time has `am` or `pm`. For example, `2:00-4:00pm` could
    // begin at 02:00 or at 14:00.
    let is_ambiguous = am_pm_count == 1 && (text.contains("am") || text.contains("pm"));
    if is_ambiguous { None } else { Some(canonical) }
}

/// Converts a lower-case weekday such as `sundays`, `tues.` or `mo` to its canonical form, such as
/// `Sun`.
fn weekday(word: &str) -> Option<String> {
    let stem = word.trim_end_matches(['s', '.']);
    if stem.len() < 2 {
        return None;
    }

    let day = WEEKDAYS.iter().find(|day| day.starts_with(stem))?;
    Some(day[..1].to_uppercase() + &day[1..3])
}

/// Returns the canonical spelling of a word in `WINDOW_WORDS`.
fn synonym(word: &str) -> Option<String> {
    let (canonical, _) =
        WINDOW_WORDS.iter().find(|(_, words)| words.split(' ').any(|it| it == word))?;
    Some((*canonical).to_owned())
}
