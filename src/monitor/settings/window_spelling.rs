//! Other spellings of the days and times of a maintenance window.

use quorate_config::settings::spelling::{clock, zone};

use super::window_time::{Recurrence, WEEKDAYS};

/// Words in a window, and what each stands for.
const WINDOW_WORDS: [(&str, &str); 7] = [
    ("", "every each on at from of the month"),
    ("-", "to until till through"),
    (",", "and & +"),
    ("Mon-Fri", "weekday weekdays workdays"),
    ("Sat,Sun", "weekend weekends"),
    ("12:00", "noon"),
    ("00:00", "midnight"),
];

/// `Sundays 2am to 4am`, as `Sun 02:00-04:00`. `key` is `daily`, `weekly` or `monthly`.
pub(super) fn window(key: &str, text: &str) -> Option<String> {
    let parse = match key {
        "daily" => Recurrence::daily,
        "weekly" => Recurrence::weekly,
        _ => Recurrence::monthly,
    };
    let is_time = |word: &str| ["am", "pm", "noon", "midnight"].contains(&&*word.to_lowercase());
    let is_zone =
        |word: &str| word.contains('/') || !is_time(word) && word.chars().all(char::is_alphabetic);
    let (times, name) = text.trim().rsplit_once(' ').unwrap_or((text, ""));
    let name = name.trim_matches(['(', ')']);
    let (times, name) = if !name.is_empty() && is_zone(name) { (times, name) } else { (text, "") };
    let usual_name = zone(name);
    let times = match parse(text).filter(|it| !is_time(&it.zone)) {
        Some(_) => usual_name.as_ref().map(|_| times.to_owned())?,
        None => days_and_times(times)?,
    };
    let usual = format!("{times} {}", usual_name.as_deref().unwrap_or(name));
    parse(&usual).map(|_| usual.trim_end().to_owned())
}

fn days_and_times(text: &str) -> Option<String> {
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
    let mut usual = String::new();
    let mut follows_day = false;
    let mut halves = 0;
    for word in text.split_whitespace() {
        let stem = Some(word.trim_end_matches(['s', '.'])).filter(|it| it.len() >= 2);
        let day = WEEKDAYS.iter().find(|day| stem.is_some_and(|it| day.starts_with(it)));
        let day = day.map(|day| day[..1].to_uppercase() + &day[1..3]);
        let other = WINDOW_WORDS.iter().find(|(_, words)| words.split(' ').any(|it| it == word));
        let is_day = day.is_some();
        let part = day.or(other.map(|it| it.0.to_owned())).or_else(|| clock(word));
        let part = part.as_deref().unwrap_or(word);
        if part.is_empty() {
            continue;
        }
        if part.contains(':') && usual.ends_with(',') {
            usual.pop();
        }
        if is_day && follows_day {
            usual.push(',');
        } else if !["-", ","].contains(&part) && usual.ends_with(char::is_alphanumeric) {
            usual.push(' ');
        }
        usual += part;
        follows_day = is_day;
        halves += usize::from(["am", "pm", "noon", "night"].iter().any(|it| word.ends_with(it)));
    }
    // In `2:00-4:00pm`, the first time may be in either half of the day.
    (halves != 1 || !text.contains("am") && !text.contains("pm")).then_some(usual)
}
