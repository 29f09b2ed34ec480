//! Converts the list of checks from the management API of healthchecks.io (`Check.to_dict` in
//! hc/api/models.py).

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::Foreign;

const IGNORED: &str = "name slug n_pings started last_* next_ping manual_resume subject* *_kw \
                       filter_* *_url unique_key";

/// The abbreviations of systemd.time(7), as cron writes them.
const SHORTHANDS: [(&str, &str); 9] = [
    ("minutely", "* * * * *"),
    ("hourly", "0 * * * *"),
    ("daily", "0 0 * * *"),
    ("weekly", "0 0 * * Mon"),
    ("monthly", "0 0 1 * *"),
    ("quarterly", "0 0 1 1,4,7,10 *"),
    ("semiannually", "0 0 1 1,7 *"),
    ("yearly", "0 0 1 1 *"),
    ("annually", "0 0 1 1 *"),
];

pub(super) fn is_recognized(root: &Foreign) -> bool {
    checks(root).iter().any(|it| it.has("grace") && (it.has("timeout") || it.has("schedule")))
}

/// The answer of the API, the list in it, or the answer about one check.
fn checks(root: &Foreign) -> &[Foreign] {
    match root.find("checks") {
        Some(list) => &list.children,
        None if root.has("grace") => std::slice::from_ref(root),
        None => &root.children,
    }
}

pub(super) fn convert(root: &mut Foreign, conversion: &mut Conversion) {
    for source in checks(root) {
        let name = source.text_or("name", source.text("slug"));
        let drafted = check(source);
        match source.has("channels") && source.text("channels").is_empty() {
            true => conversion.check(name, source, drafted, &[]),
            false => conversion.check_with_default_contacts(name, source, drafted, &[]),
        };
    }
    root.ignore("*");
}

fn check(source: &Foreign) -> Drafted {
    let mut check = EntryDraft::default();
    let schedule = source.text("schedule").trim();
    let zone = source.text_or("tz", "UTC");
    let mut lines = schedule.lines();
    match lines.next().map(str::trim) {
        None => check.seconds("beat", source.number("timeout")),
        // As `guess_kind` in hc/api/views.py.
        Some(cron) if cron.split_whitespace().count() == 5 => {
            check.text("beat", &format!("{cron} {zone}"))
        }
        Some(event) => {
            let cron = calendar_as_cron(event, zone);
            let cron = cron.ok_or(format!("cron has no schedule like `{event}`"))?;
            // Schedulers differ only where the clocks change.
            let scheduler = if cron.ends_with("UTC") { "" } else { "systemd" };
            check.text("beat", &cron).text("scheduler", scheduler)
        }
    };
    for event in lines.map(str::trim).filter(|it| !it.is_empty()) {
        check.lose_evidence(&format!("the further schedule `{event}`"));
    }
    check.seconds("grace", source.number("grace")).copy(source, "token=uuid").note_new_beat_url();
    if !check.has("token") {
        check.note(
            "without a `token` it takes beats only over loopback; a read-write API key \
             exports them",
        );
    }
    if ["filter_subject", "filter_body", "filter_http_body"].iter().any(|key| source.is_on(key)) {
        check.lose_evidence("the rules that judge a ping by its keywords");
    }
    if !source.text("methods").is_empty() {
        check.lose_evidence("the rule that only POST counts");
    }
    if !source.has("channels") {
        check.note(
            "it alerts the default contacts, because a read-only API key does not show whether it \
             alerted anybody",
        );
    } else if !source.text("channels").is_empty() {
        check.lose(
            "its integrations, which the API does not export; it alerts the default contacts",
        );
    }
    check.tags(&Vec::from_iter(source.text("tags").split_whitespace()));
    check.description(source.text("desc"));
    pause(source, &mut check);
    source.ignore(IGNORED);
    Ok(check)
}

/// A new or paused check expects no ping (`Check.get_grace_start`), and its next ping activates it
/// unless it is paused with `manual_resume` (`Check.ping`).
fn pause(source: &Foreign, check: &mut EntryDraft) {
    let why = match source.text("status") {
        "new" => "it is paused, because it was never pinged and so never alerted",
        "paused" => "it is paused",
        _ => return,
    };
    check.switch("paused", true);
    if source.text("status") == "new" || !source.is_on("manual_resume") {
        check.note(&format!("{why}; a beat does not resume it, only `quorate check resume` does"));
    }
}

/// The schedule for `[WEEKDAYS] [[YEAR-]MONTH-DAY] [HOUR:MINUTE[:SECOND]] [ZONE]`, a calendar event
/// of systemd.time(7).
fn calendar_as_cron(event: &str, zone: &str) -> Option<String> {
    let mut weekdays = "*";
    let mut date = "*-*";
    let mut time = "0:0";
    let mut zone = zone;
    let mut shorthand = None;
    for (index, word) in event.split_whitespace().enumerate() {
        match word.starts_with(char::is_alphabetic) {
            true if index > 0 => zone = word,
            true => {
                shorthand = SHORTHANDS.iter().find(|it| it.0.eq_ignore_ascii_case(word));
                weekdays = word.trim_end_matches(',');
            }
            false if word.contains(':') => time = word,
            false => date = word,
        }
    }
    if let Some((_, cron)) = shorthand {
        return Some(format!("{cron} {zone}"));
    }
    // `~1` is the last day of a month; other days from its end have no counterpart.
    let last = date.strip_suffix("~1").or(date.strip_suffix("~01")).map(|it| format!("{it}-L"));
    let ([month, day] | ["*", month, day]) =
        Vec::from_iter(last.as_deref().unwrap_or(date).split('-'))[..]
    else {
        return None;
    };
    let (second, minute, hour) = match Vec::from_iter(time.split(':'))[..] {
        [hour, minute] | [hour, minute, "0" | "00"] => ("", minute, hour),
        [hour, minute, second] => (second, minute, hour),
        _ => return None,
    };
    // With `+`, both the day and the weekday have to match, as they do for systemd.
    let mut short = String::from(if day == "*" || weekdays == "*" { "" } else { "+" });
    for part in weekdays.split_inclusive([',', '.', '-']) {
        let name = part.trim_end_matches([',', '.', '-']);
        short.extend([name.get(..3).unwrap_or(name), &part[name.len()..]]);
    }
    let cron = format!("{second} {minute} {hour} {day} {month} {short}").replace("..", "-");
    (!cron.contains('~')).then(|| format!("{} {zone}", cron.trim_start()))
}
