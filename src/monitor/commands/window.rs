//! `quorate silence` with a schedule, which adds or removes an entry of `silences` in cluster.yaml;
//! and its dates.

use std::time::{Duration, UNIX_EPOCH};

use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::{Parsed, action};
use quorate_cli::edit::change::{self, Change, ChangeFlags};
use quorate_config::settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_config::settings::{spelling, time};
use quorate_protocol::time::as_ms;
use quorate_system::{clock, time_zone};
use tz::TimeZone;

use super::meant;
use crate::settings::review;
use crate::settings::silences::SILENCE;

/// The flags that are keys of a recurring window.
const RECURRING: [&str; 3] = ["daily", "weekly", "monthly"];
const DAY_MS: u64 = 86_400_000;

/// The beginning or the end of a window.
struct Date {
    /// The value for cluster.yaml.
    text: String,
    unix_ms: u64,
}

impl Date {
    fn at(unix_ms: u64) -> Self {
        Self { text: clock::wall_text_of_seconds(unix_ms), unix_ms }
    }
}

/// Whether the command line is about a window, and not about a silence from now.
pub(super) fn is_scheduled(args: &Args) -> bool {
    args.has("from") || RECURRING.iter().any(|flag| args.has(flag))
}

/// How long a silence from now lasts.
pub(super) fn span(args: &mut Args) -> Result<Option<Duration>, UsageError> {
    let now_ms = clock::wall_ms();
    let until = args.text("until")?;
    let Some(end) = end(args, until, now_ms)? else { return Ok(None) };
    if end.unix_ms <= now_ms {
        return Err(args.error(format!("--until {} is in the past", end.text)));
    }
    Ok(Some(Duration::from_millis(end.unix_ms - now_ms)))
}

/// The command for a window of `check`, of `group`, or else of everything. The parser of
/// cluster.yaml decides whether the schedule is valid.
pub(super) fn parse(args: &mut Args, check: Option<String>, group: Option<String>) -> Parsed {
    let mut keys = Vec::new();
    for flag in RECURRING {
        if let Some(text) = args.text(flag)? {
            keys.push((flag.to_owned(), YamlValue::Text(text)));
        }
    }
    let is_recurring = !keys.is_empty();
    if is_recurring && has_separate_end(args) {
        return Err(args.error("use either --for or a schedule, which includes its end"));
    }
    let [from, until] = in_one_zone([args.text("from")?, args.text("until")?]);
    if let Some(from) = date_of(args, "from", from, clock::wall_ms())? {
        let until = end(args, until, from.unix_ms)?
            .ok_or_else(|| args.error("--from needs --until or --for"))?;
        keys.push(("from".to_owned(), YamlValue::Text(from.text)));
        keys.push(("until".to_owned(), YamlValue::Text(until.text)));
    }
    let edit = if args.has("end") { YamlEdit::RemoveEqual } else { YamlEdit::PutEntry };
    let flags = ChangeFlags::parse(args)?;
    action(move |paths, console| {
        if let Some(name) = check {
            let check = YamlValue::Word(meant(&paths.socket, &name, review::check_names));
            keys.push(("checks".to_owned(), YamlValue::List(vec![check])));
        }
        if let Some(name) = group {
            let group = YamlValue::Word(meant(&paths.socket, &name, review::group_names));
            keys.push(("group".to_owned(), group));
        }
        let window = spelling::of_entry(&SILENCE, YamlValue::Table(keys));
        let change = Change::Entries(vec![edit("silences", window)]);
        change::edit(&paths.socket, &change, flags, console)
    })
}

/// Whether an end is given that is not part of a pair of `--from` and `--until`.
fn has_separate_end(args: &Args) -> bool {
    args.has("for") || (args.has("until") && !args.has("from"))
}

/// The end of what begins at `from_ms`, by `--until` or `--for`.
fn end(args: &mut Args, until: Option<String>, from_ms: u64) -> Result<Option<Date>, UsageError> {
    let until = date_of(args, "until", until, from_ms)?;
    let Some(span) = args.span()? else { return Ok(until) };
    if until.is_some() {
        return Err(args.error("use either --until or --for"));
    }
    Ok(Some(Date::at(from_ms + as_ms(span).max(1))))
}

/// A zone that only one of the `dates` names applies to both.
pub(crate) fn in_one_zone(mut dates: [Option<String>; 2]) -> [Option<String>; 2] {
    let Some(zone) = dates.iter().flatten().find_map(|it| zone_name(it)) else { return dates };
    for text in dates.iter_mut().flatten() {
        let is_now = text.trim().eq_ignore_ascii_case("now");
        if !is_now && zone_name(text).is_none() && with_offset(text).is_none() {
            *text = format!("{text} {zone}");
        }
    }
    dates
}

/// The last word of `date`, if it names a time zone.
fn zone_name(date: &str) -> Option<String> {
    let (_, name) = date.trim().rsplit_once(' ')?;
    if find_zone(name).is_some() { Some(name.to_owned()) } else { None }
}

fn find_zone(name: &str) -> Option<TimeZone> {
    time_zone::named(spelling::zone(name).as_deref().unwrap_or(name))
}

/// Parses `text`, the value of `flag`.
fn date_of(
    args: &Args,
    flag: &str,
    text: Option<String>,
    after_ms: u64,
) -> Result<Option<Date>, UsageError> {
    let Some(text) = text else { return Ok(None) };
    if let Some(unix_ms) = with_offset(&text) {
        return Ok(Some(Date { text, unix_ms }));
    }
    let ms = local_date(&text, clock::wall_ms(), after_ms).ok_or_else(|| {
        args.error(format!(
            "--{flag} {text}: there is no such time; write 22:00, 'tomorrow 2am' or '2027-03-01 \
             22:00', and then a zone such as Europe/Berlin unless it is this machine's"
        ))
    })?;
    Ok(Some(Date::at(ms)))
}

fn with_offset(text: &str) -> Option<u64> {
    let time = time::parse(spelling::instant(text).as_deref().unwrap_or(text))?;
    time.duration_since(UNIX_EPOCH).ok().map(as_ms)
}

/// `now`, or `[DATE|today|tomorrow] TIME [ZONE]`. Without a day, it is the next such time after
/// `after_ms`. None for a time that daylight saving time skips.
pub(crate) fn local_date(text: &str, now_ms: u64, after_ms: u64) -> Option<u64> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("now") {
        return Some(now_ms);
    }
    let (local, zone) = split_zone(text);
    match local.to_lowercase().split_once(' ') {
        Some(("today", time)) => zone.time_on_day(time, now_ms, 0),
        Some(("tomorrow", time)) => zone.time_on_day(time, now_ms, 1),
        _ => zone.date_and_time(local).or_else(|| zone.next_time(local, after_ms)),
    }
}

/// `text` without the zone at its end, and that zone. The default is the zone of this process.
fn split_zone(text: &str) -> (&str, LocalZone) {
    if let Some((local, name)) = text.rsplit_once(' ')
        && let Some(zone) = find_zone(name)
    {
        return (local, LocalZone(Some(zone)));
    }
    (text, LocalZone(time_zone::of_process()))
}

/// Converts local times to milliseconds since 1970. Without a zone, they are in UTC.
struct LocalZone(Option<TimeZone>);

impl LocalZone {
    /// The first occurrence of the `time` of day after `after_ms`.
    fn next_time(&self, time: &str, after_ms: u64) -> Option<u64> {
        if let Some(same_day_ms) = self.time_on_day(time, after_ms, 0)
            && same_day_ms > after_ms
        {
            return Some(same_day_ms);
        }
        self.time_on_day(time, after_ms, 1)
    }

    /// The `time` of the day that is `days_later` than the local day of `unix_ms`.
    fn time_on_day(&self, time: &str, unix_ms: u64, days_later: u64) -> Option<u64> {
        let local_ms = unix_ms.checked_add_signed(self.offset_ms(unix_ms))?;
        let timestamp = clock::wall_text_of_seconds(local_ms + days_later * DAY_MS);
        let date = timestamp.get(.."YYYY-MM-DD".len())?;
        self.date_and_time(&format!("{date} {time}"))
    }

    fn date_and_time(&self, local: &str) -> Option<u64> {
        let as_if_utc = with_offset(&format!("{local}Z"))?;
        // The offset depends on the result, so it is looked up at an estimate.
        let estimate = as_if_utc.checked_add_signed(-self.offset_ms(as_if_utc))?;
        let offset_ms = self.offset_ms(estimate);
        let unix_ms = as_if_utc.checked_add_signed(-offset_ms)?;
        if self.offset_ms(unix_ms) != offset_ms {
            // Daylight saving time skips this time.
            return None;
        }
        Some(unix_ms)
    }

    /// How far the zone is ahead of UTC at `unix_ms`.
    fn offset_ms(&self, unix_ms: u64) -> i64 {
        let (offset_s, _) = time_zone::offset_at(self.0.as_ref(), unix_ms / 1000);
        i64::from(offset_s) * 1000
    }
}
