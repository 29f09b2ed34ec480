//! Converts the list of checks from the management API of healthchecks.io (`Check.to_dict` in
//! hc/api/models.py).

use super::conversion::{Conversion, Drafted};
use super::draft::EntryDraft;
use super::foreign::Foreign;

/// The keys of a check in the API that need no conversion, and are not reported.
const IGNORED: &str = "name slug n_pings started last_* next_ping manual_resume subject* *_kw \
                       filter_* *_url unique_key";

/// The calendar shorthands of systemd.time(7), each with the equivalent cron schedule.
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

/// Whether `root` is a response of the healthchecks.io API. It is if it contains a check that has
/// the key `grace`, and also `timeout` or `schedule`.
pub(super) fn is_recognized(root: &Foreign) -> bool {
    checks(root).iter().any(|it| it.has("grace") && (it.has("timeout") || it.has("schedule")))
}

/// Returns the checks in `root`, which may be the API's whole response, only the list from that
/// response, or the response for a single check.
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

        // `channels` lists the integrations that the check alerts. If it is empty, the check alerts
        // nobody. If it is missing, as in an export that was made with a read-only API key, the
        // check gets the default contacts.
        let alerts_nobody = source.has("channels") && source.text("channels").is_empty();
        if alerts_nobody {
            conversion.check(name, source, drafted, &[]);
        } else {
            conversion.check_with_default_contacts(name, source, drafted, &[]);
        }
    }

    root.ignore("*");
}

/// Converts one check of healthchecks.io into a `beat` check, which expects regular requests from a
/// job.
fn check(source: &Foreign) -> Drafted {
    let mut check = EntryDraft::default();
    let schedule = source.text("schedule").trim();
    let zone = source.text_or("tz", "UTC");

    // A schedule may have several lines, but only the first can be converted. A check without a
    // schedule has a fixed period, which the API calls `timeout`.
    let mut lines = schedule.lines();
    match lines.next().map(str::trim) {
        None => check.seconds("beat", source.number("timeout")),
        // Five fields mean a cron schedule, and anything else is a systemd calendar event.
        // `guess_kind` in hc/api/views.py has the same rule.
        Some(cron) if cron.split_whitespace().count() == 5 => {
            check.text("beat", &format!("{cron} {zone}"))
        }
        Some(event) => {
            let cron = calendar_as_cron(event, zone);
            let cron = cron.ok_or(format!("cron has no schedule like `{event}`"))?;
            // `scheduler: systemd` makes the check handle daylight saving time as systemd does, and
            // not as cron does. UTC has no daylight saving time, so a schedule in UTC does not need
            // the key.
            let scheduler = if cron.ends_with("UTC") { "" } else { "systemd" };
            check.text("beat", &cron).text("scheduler", scheduler)
        }
    };
    for event in lines.map(str::trim).filter(|it| !it.is_empty()) {
        check.note_lost_evidence(&format!("the further schedule `{event}`"));
    }

    check.seconds("grace", source.number("grace")).copy(source, "token=uuid").note_new_beat_url();
    if !check.has("token") {
        check.note(
            "without a `token` it takes beats only over loopback; a read-write API key \
             exports them",
        );
    }

    // healthchecks.io can filter a job's pings by keywords or by HTTP method. quorate has no such
    // filters, and would count a filtered-out ping as a success. So import a check that has a
    // filter as paused (`note_lost_evidence` pauses it).
    if ["filter_subject", "filter_body", "filter_http_body"].iter().any(|key| source.is_on(key)) {
        check.note_lost_evidence("the rules that judge a ping by its keywords");
    }
    if !source.text("methods").is_empty() {
        check.note_lost_evidence("the rule that only POST counts");
    }

    if !source.has("channels") {
        check.note(
            "it alerts the default contacts, because a read-only API key does not show whether it \
             alerted anybody",
        );
    } else if !source.text("channels").is_empty() {
        check.note_lost(
            "its integrations, which the API does not export; it alerts the default contacts",
        );
    }

    check.tags(&Vec::from_iter(source.text("tags").split_whitespace()));
    check.description(source.text("desc"));
    pause(source, &mut check);
    source.ignore(IGNORED);
    Ok(check)
}

/// Pauses `check` if its status in healthchecks.io is `new` or `paused`. healthchecks.io expects no
/// ping in these states (`Check.get_grace_start`).
///
/// Also tells the user about a difference. In healthchecks.io, the next ping activates the check,
/// unless it was paused with `manual_resume` (`Check.ping`). In quorate, a ping never resumes a
/// paused check.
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

/// Converts a calendar event of systemd.time(7) into a cron schedule with a time zone. The event
/// has the form `[WEEKDAYS] [[YEAR-]MONTH-DAY] [HOUR:MINUTE[:SECOND]] [ZONE]`. For example,
/// `Mon..Fri 9:30` in UTC becomes `30 9 * * Mon-Fri UTC`. Returns `None` if cron cannot express the
/// event.
fn calendar_as_cron(event: &str, zone: &str) -> Option<String> {
    let mut weekdays = "*";
    let mut date = "*-*";
    let mut time = "0:0";
    let mut zone = zone;
    let mut shorthand = None;

    // Every part of a calendar event (weekdays, date, time, zone) is optional. So tell from the
    // form of each word which part it is.
    for (index, word) in event.split_whitespace().enumerate() {
        let is_name = word.starts_with(char::is_alphabetic);
        if is_name && index == 0 {
            // The first word is either a shorthand such as `daily`, or a list of weekdays.
            shorthand = SHORTHANDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(word));
            weekdays = word.trim_end_matches(',');
        } else if is_name {
            zone = word;
        } else if word.contains(':') {
            time = word;
        } else {
            date = word;
        }
    }

    if let Some((_, cron)) = shorthand {
        return Some(format!("{cron} {zone}"));
    }

    // In systemd's notation, `~1` is the last day of the month, which cron writes as `L`. cron has
    // no equivalent for `~2`, `~3` and so on.
    let month_of_last_day = date.strip_suffix("~1").or(date.strip_suffix("~01"));
    let date = month_of_last_day.map_or_else(|| date.to_owned(), |it| format!("{it}-L"));

    // cron has no field for the year, so the year must be absent or `*`.
    let date_fields: Vec<&str> = date.split('-').collect();
    let ([month, day] | ["*", month, day]) = date_fields[..] else { return None };

    // A cron schedule in quorate may begin with a field for the seconds. Leave that field empty if
    // the seconds are zero or not given.
    let (second, minute, hour) = match Vec::from_iter(time.split(':'))[..] {
        [hour, minute] | [hour, minute, "0" | "00"] => ("", minute, hour),
        [hour, minute, second] => (second, minute, hour),
        _ => return None,
    };

    // The prefix `+` makes cron require both the day and the weekday to match, as systemd does.
    let mut cron_weekdays = String::from(if day == "*" || weekdays == "*" { "" } else { "+" });
    cron_weekdays.push_str(&abbreviate_weekdays(weekdays));

    // systemd writes a range as `1..5`, and cron as `1-5`.
    let cron = format!("{second} {minute} {hour} {day} {month} {cron_weekdays}").replace("..", "-");
    if cron.contains('~') {
        // In systemd, `~N` is the Nth day from the end of the month. `~1`, the last day, was
        // converted above. cron cannot express `~2`, `~3` and so on.
        return None;
    }
    Some(format!("{} {zone}", cron.trim_start()))
}

/// Shortens each name in `weekdays` to three letters: `Monday..Friday` becomes `Mon..Fri`.
fn abbreviate_weekdays(weekdays: &str) -> String {
    let mut abbreviated = String::new();
    for part in weekdays.split_inclusive([',', '.', '-']) {
        let name = part.trim_end_matches([',', '.', '-']);
        let separator = &part[name.len()..];
        abbreviated.push_str(name.get(..3).unwrap_or(name));
        abbreviated.push_str(separator);
    }
    abbreviated
}
