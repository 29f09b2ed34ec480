//! Implements the maintenance windows of `quorate silence`. If the command is given a schedule,
//! such as `--daily` or `--from`, it adds or removes an entry under `silences` in cluster.yaml.
//! This module also parses the dates of `--from` and `--until`.

use std::time::{Duration, UNIX_EPOCH};

use jiff::tz::TimeZone;
use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::{Parsed, action};
use quorate_cli::edit::change::{self, Change, ChangeFlags};
use quorate_cli::edit::current::CurrentDocument;
use quorate_cli::terminal::console::Console;
use quorate_protocol::time::as_ms;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue, entries};
use quorate_settings::{spelling, time};
use quorate_system::failure::{Exit, Failure};
use quorate_system::{clock, time_zone};

use crate::settings::silences::SILENCE;
use crate::settings::{self, local_zone, review};

/// The flags that define a recurring window. Each has the same name as its key in cluster.yaml.
const RECURRING: [&str; 3] = ["daily", "weekly", "monthly"];
const DAY_MS: u64 = 86_400_000;

/// The beginning or the end of a window.
struct Date {
    /// The date as it is written to cluster.yaml.
    text: String,
    unix_ms: u64,
}

impl Date {
    fn at(unix_ms: u64) -> Self {
        Self { text: clock::wall_text_of_seconds(unix_ms), unix_ms }
    }
}

/// Returns whether the arguments describe a scheduled window, rather than a silence that starts
/// immediately.
pub(super) fn is_scheduled(args: &Args) -> bool {
    args.has("from") || RECURRING.iter().any(|flag| args.has(flag))
}

/// The arguments `--from`, `--until` and `--for`.
pub(super) struct TypedTimes {
    from: Option<String>,
    until: Option<String>,
    span: Option<Duration>,
}

impl TypedTimes {
    pub(super) fn parse(args: &mut Args) -> Result<Self, UsageError> {
        let times =
            Self { from: args.text("from")?, until: args.text("until")?, span: args.span()? };
        if times.until.is_some() && times.span.is_some() {
            return Err(args.error("use either --until or --for"));
        }
        if times.from.is_some() && !times.has_end() {
            return Err(args.error("--from needs --until or --for"));
        }
        Ok(times)
    }

    pub(super) fn has_end(&self) -> bool {
        self.until.is_some() || self.span.is_some()
    }

    /// Returns the duration of a silence that starts immediately, or `None` if it has no end.
    pub(super) fn span_from_now(
        mut self,
        socket: &ResolvedPath,
        console: &mut Console<'_>,
    ) -> Result<Option<Duration>, Failure> {
        if self.until.is_none() {
            return Ok(self.span);
        }
        self.add_zone(CurrentDocument::of(socket)?.document.source.tree(), console);

        let now_ms = clock::wall_ms();
        let Some(end) = self.end(now_ms)? else { return Ok(None) };
        if end.unix_ms <= now_ms {
            return Err(usage(format!("--until {} is in the past", end.text)));
        }
        Ok(Some(Duration::from_millis(end.unix_ms - now_ms)))
    }

    /// Gives a zone to the dates that have none, and says which. `tree` is the parsed cluster.yaml.
    fn add_zone(&mut self, tree: &YamlNode, console: &mut Console<'_>) {
        let mut dates = in_one_zone([self.from.take(), self.until.take()]);
        if dates.iter().flatten().any(|date| lacks_zone(date)) {
            let zone = local_zone::of_silence(tree);
            note_zone(zone.as_deref().unwrap_or("of this machine"), console);
            if let Some(zone) = zone {
                append_zone(&mut dates, &zone);
            }
        }
        [self.from, self.until] = dates;
    }

    /// Returns the end of a silence that begins at `from_ms`.
    fn end(&self, from_ms: u64) -> Result<Option<Date>, Failure> {
        match self.span {
            Some(span) => Ok(Some(Date::at(from_ms + as_ms(span).max(1)))),
            None => date_of("until", self.until.as_deref(), from_ms),
        }
    }
}

/// Returns the action that adds or removes a maintenance window. The window covers `check` or
/// `group`, or everything if both are `None`. The parser of cluster.yaml decides whether the
/// schedule is valid.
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
    let mut times = TypedTimes::parse(args)?;

    // With `--end`, the same arguments describe the window to remove.
    let make_edit = if args.has("end") { YamlEdit::RemoveEqual } else { YamlEdit::PutEntry };
    let flags = ChangeFlags::parse(args)?;
    action(move |paths, console| {
        let current = CurrentDocument::of(&paths.socket)?;
        let tree = current.document.source.tree();
        times.add_zone(tree, console);
        if let Some(from) = date_of("from", times.from.as_deref(), clock::wall_ms())?
            && let Some(until) = times.end(from.unix_ms)?
        {
            keys.push(("from".to_owned(), YamlValue::Text(from.text)));
            keys.push(("until".to_owned(), YamlValue::Text(until.text)));
        }

        let settings = settings::of(&current.document);
        if let Some(name) = check {
            let check =
                YamlValue::Word(review::meant(&name, &review::check_names(settings)).into());
            keys.push(("checks".to_owned(), YamlValue::List(vec![check])));
        }
        if let Some(name) = group {
            let group =
                YamlValue::Word(review::meant(&name, &review::group_names(settings)).into());
            keys.push(("group".to_owned(), group));
        }

        let mut window = spelling::of_entry(&SILENCE, YamlValue::Table(keys));
        if is_recurring {
            window = with_zone(window, tree, console)?;
        }
        let change = Change::Entries(vec![make_edit("silences", window)]);
        change::edit(&paths.socket, current, &change, flags, console)?;
        Ok(Exit::Done)
    })
}

fn note_zone(zone: &str, console: &mut Console<'_>) {
    console.note(&format!("the times are in the zone {zone}"));
}

fn usage(message: impl Into<String>) -> Failure {
    Failure::new(Exit::Usage, message.into())
}

/// Returns the recurring `window` with a time zone. `tree` is the parsed cluster.yaml. If it has
/// this window already, in any zone or in none, the command refers to that one.
fn with_zone(
    window: YamlValue,
    tree: &YamlNode,
    console: &mut Console<'_>,
) -> Result<YamlValue, Failure> {
    let is_stored = |it: &YamlValue| entries::position(tree, "silences", &it.tree()).is_some();
    let in_zone = |zone: &str| {
        let YamlValue::Table(mut keys) = window.clone() else { return None };
        let (_, value) = keys.iter_mut().find(|(key, _)| RECURRING.contains(&key.as_str()))?;
        let (YamlValue::Text(schedule) | YamlValue::Word(schedule)) = value else { return None };
        if !local_zone::window_lacks_zone(schedule) {
            return None;
        }
        *schedule = format!("{} {zone}", schedule.trim());
        Some(YamlValue::Table(keys))
    };

    let has_zone = in_zone("UTC").is_none();
    if has_zone || is_stored(&window) {
        return Ok(window);
    }
    let zones = local_zone::zones_of_windows(tree, &RECURRING);
    if let Some(stored) = zones.into_iter().filter_map(in_zone).find(is_stored) {
        return Ok(stored);
    }

    let zone = local_zone::of_silence(tree).ok_or_else(|| usage(local_zone::NAMELESS))?;
    note_zone(&zone, console);
    Ok(in_zone(&zone).unwrap_or(window))
}

/// Whether the arguments give an end time with `--for`, or with `--until` but no `--from`. Such an
/// end time is invalid for a recurring window, whose schedule already says when it ends.
fn has_separate_end(args: &Args) -> bool {
    args.has("for") || (args.has("until") && !args.has("from"))
}

/// If only one of the two `dates` names a time zone, appends that zone to the other date. `now` and
/// dates with a UTC offset are left unchanged.
pub(crate) fn in_one_zone(mut dates: [Option<String>; 2]) -> [Option<String>; 2] {
    if let Some(zone) = dates.iter().flatten().find_map(|it| zone_name(it)) {
        append_zone(&mut dates, &zone);
    }
    dates
}

fn append_zone(dates: &mut [Option<String>; 2], zone: &str) {
    for date in dates.iter_mut().flatten().filter(|date| lacks_zone(date)) {
        *date = format!("{date} {zone}");
    }
}

fn lacks_zone(date: &str) -> bool {
    let is_now = date.trim().eq_ignore_ascii_case("now");
    !is_now && zone_name(date).is_none() && with_offset(date).is_none()
}

/// Returns the last word of `date` if that word names a time zone.
fn zone_name(date: &str) -> Option<String> {
    let (_, name) = date.trim().rsplit_once(' ')?;
    if find_zone(name).is_some() { Some(name.to_owned()) } else { None }
}

/// Looks up the time zone `name`, in any of its accepted spellings.
fn find_zone(name: &str) -> Option<TimeZone> {
    time_zone::named(spelling::zone(name).as_deref().unwrap_or(name))
}

/// Parses `text`, the value of `--flag`. A time without a day means its first occurrence after
/// `after_ms`.
fn date_of(flag: &str, text: Option<&str>, after_ms: u64) -> Result<Option<Date>, Failure> {
    let Some(text) = text else { return Ok(None) };
    if let Some(unix_ms) = with_offset(text) {
        return Ok(Some(Date { text: text.to_owned(), unix_ms }));
    }
    let ms = local_date(text, clock::wall_ms(), after_ms).ok_or_else(|| {
        usage(format!(
            "--{flag} {text}: there is no such time; write 22:00, 'tomorrow 2am' or '2027-03-01 \
             22:00', and perhaps a zone such as Europe/Berlin"
        ))
    })?;
    Ok(Some(Date::at(ms)))
}

/// Parses a date and time that includes a UTC offset, and returns milliseconds since 1970.
fn with_offset(text: &str) -> Option<u64> {
    let time = time::parse(spelling::instant(text).as_deref().unwrap_or(text))?;
    time.duration_since(UNIX_EPOCH).ok().map(as_ms)
}

/// Parses `now` or `[DATE|today|tomorrow] TIME [ZONE]`, and returns milliseconds since 1970. A time
/// without a day means its first occurrence after `after_ms`. Returns `None` for invalid text, and
/// for a time that daylight saving time skips.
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

/// Splits the time zone off the end of `text`. If `text` names no zone, the zone of this process is
/// returned.
fn split_zone(text: &str) -> (&str, LocalZone) {
    if let Some((local, name)) = text.rsplit_once(' ')
        && let Some(zone) = find_zone(name)
    {
        return (local, LocalZone(zone));
    }
    (text, LocalZone(time_zone::of_process().unwrap_or(TimeZone::UTC)))
}

/// A time zone for converting local times to milliseconds since 1970.
struct LocalZone(TimeZone);

impl LocalZone {
    /// Returns the first occurrence of the time of day `time` after `after_ms`.
    fn next_time(&self, time: &str, after_ms: u64) -> Option<u64> {
        if let Some(same_day_ms) = self.time_on_day(time, after_ms, 0)
            && same_day_ms > after_ms
        {
            return Some(same_day_ms);
        }
        self.time_on_day(time, after_ms, 1)
    }

    /// Returns the Unix time, in milliseconds, of the local time of day `time`. The day is
    /// `days_later` days after the local day that contains `unix_ms`.
    fn time_on_day(&self, time: &str, unix_ms: u64, days_later: u64) -> Option<u64> {
        let local_ms = unix_ms.checked_add_signed(self.offset_ms(unix_ms))?;
        let timestamp = clock::wall_text_of_seconds(local_ms + days_later * DAY_MS);
        let date = timestamp.get(.."YYYY-MM-DD".len())?;
        self.date_and_time(&format!("{date} {time}"))
    }

    /// Converts a local date and time, such as `2027-03-01 22:00`. Returns `None` if it is invalid,
    /// or does not exist in this zone. A time that occurs twice means its first occurrence.
    fn date_and_time(&self, local: &str) -> Option<u64> {
        let as_if_utc = with_offset(&format!("{local}Z"))?;
        let offset_ms = i64::from(time_zone::offset_at_local(&self.0, as_if_utc / 1000)) * 1000;
        let unix_ms = as_if_utc.checked_add_signed(-offset_ms)?;

        if self.offset_ms(unix_ms) != offset_ms {
            // This local time does not exist, because the clocks skip it when daylight saving time
            // begins.
            return None;
        }
        Some(unix_ms)
    }

    /// Returns how far the zone is ahead of UTC at `unix_ms`.
    fn offset_ms(&self, unix_ms: u64) -> i64 {
        let (offset_s, _) = time_zone::offset_at(Some(&self.0), unix_ms / 1000);
        i64::from(offset_s) * 1000
    }
}
