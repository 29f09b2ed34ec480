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

use super::meant;
use crate::settings::review;
use crate::settings::silences::SILENCE;

/// The flags that are keys of a recurring window.
const RECURRING: [&str; 3] = ["daily", "weekly", "monthly"];
const DAY_MS: u64 = 86_400_000;

/// Whether the command line is about a window, and not about a silence from now.
pub(super) fn is_scheduled(args: &Args) -> bool {
    args.has("from") || RECURRING.iter().any(|flag| args.has(flag))
}

/// How long a silence from now lasts.
pub(super) fn span(args: &mut Args) -> Result<Option<Duration>, UsageError> {
    let now_ms = clock::wall_ms();
    let until = args.text("until")?;
    match end(args, until, now_ms)? {
        Some((text, end_ms)) if end_ms <= now_ms => {
            Err(args.error(format!("--until {text} is in the past")))
        }
        end => Ok(end.map(|(_, end_ms)| Duration::from_millis(end_ms - now_ms))),
    }
}

/// The command for a window of `check`, of `group`, or else of everything. The parser of
/// cluster.yaml decides whether the schedule is valid.
pub(super) fn parse(args: &mut Args, check: Option<String>, group: Option<String>) -> Parsed {
    let mut keys = Vec::new();
    for flag in RECURRING {
        keys.extend(args.text(flag)?.map(|text| (flag.to_owned(), YamlValue::Text(text))));
    }
    if !keys.is_empty() && (args.has("for") || args.has("until") && !args.has("from")) {
        return Err(args.error("use either --for or a schedule, which includes its end"));
    }
    let [from, until] = in_one_zone([args.text("from")?, args.text("until")?]);
    if let Some((from, from_ms)) = date_of(args, "from", from, clock::wall_ms())? {
        let until = end(args, until, from_ms)?
            .ok_or_else(|| args.error("--from needs --until or --for"))?;
        keys.push(("from".to_owned(), YamlValue::Text(from)));
        keys.push(("until".to_owned(), YamlValue::Text(until.0)));
    }
    let edit = if args.has("end") { YamlEdit::RemoveEqual } else { YamlEdit::PutEntry };
    let flags = ChangeFlags::parse(args)?;
    action(move |paths, console| {
        let word = |name: String, names| YamlValue::Word(meant(&paths.socket, &name, names));
        if let Some(name) = check {
            keys.push((
                "checks".to_owned(),
                YamlValue::List(vec![word(name, review::check_names)]),
            ));
        }
        keys.extend(group.map(|name| ("group".to_owned(), word(name, review::group_names))));
        let window = spelling::of_entry(&SILENCE, YamlValue::Table(keys));
        change::edit(
            &paths.socket,
            &Change::Entries(vec![edit("silences", window)]),
            flags,
            console,
        )
    })
}

/// The end of what begins at `from_ms`, by `--until` or `--for`.
fn end(
    args: &mut Args,
    until: Option<String>,
    from_ms: u64,
) -> Result<Option<(String, u64)>, UsageError> {
    match (date_of(args, "until", until, from_ms)?, args.span()?) {
        (Some(_), Some(_)) => Err(args.error("use either --until or --for")),
        (until, span) => Ok(until.or(span.map(|span| {
            let end_ms = from_ms + as_ms(span).max(1);
            (clock::wall_text_of_seconds(end_ms), end_ms)
        }))),
    }
}

/// A zone that only one of the `dates` names applies to both.
pub(crate) fn in_one_zone(mut dates: [Option<String>; 2]) -> [Option<String>; 2] {
    let zone_of = |text: &str| {
        let (_, name) = text.trim().rsplit_once(' ')?;
        time_zone::named(spelling::zone(name).as_deref().unwrap_or(name)).map(|_| name.to_owned())
    };
    let Some(zone) = dates.iter().flatten().find_map(|it| zone_of(it)) else { return dates };
    for text in dates.iter_mut().flatten() {
        let is_now = text.trim().eq_ignore_ascii_case("now");
        if !is_now && zone_of(text).is_none() && with_offset(text).is_none() {
            *text = format!("{text} {zone}");
        }
    }
    dates
}

/// The value of `flag` for cluster.yaml, and in milliseconds since 1970.
fn date_of(
    args: &Args,
    flag: &str,
    text: Option<String>,
    after_ms: u64,
) -> Result<Option<(String, u64)>, UsageError> {
    let Some(text) = text else { return Ok(None) };
    if let Some(ms) = with_offset(&text) {
        return Ok(Some((text, ms)));
    }
    let ms = local_date(&text, clock::wall_ms(), after_ms).ok_or_else(|| {
        args.error(format!(
            "--{flag} {text}: there is no such time; write 22:00, 'tomorrow 2am' or '2027-03-01 \
             22:00', and then a zone such as Europe/Berlin unless it is this machine's"
        ))
    })?;
    Ok(Some((clock::wall_text_of_seconds(ms), ms)))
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
    let named = text.rsplit_once(' ').and_then(|(local, name)| {
        Some((local, Some(time_zone::named(spelling::zone(name).as_deref().unwrap_or(name))?)))
    });
    let (local, zone) = named.unwrap_or_else(|| (text, time_zone::of_process()));
    let ahead = |ms: u64| i64::from(time_zone::offset_at(zone.as_ref(), ms / 1000).0) * 1000;
    let in_zone = |local: &str| {
        let as_if_utc = with_offset(&format!("{local}Z"))?;
        let offset = ahead(as_if_utc.checked_add_signed(-ahead(as_if_utc))?);
        as_if_utc.checked_add_signed(-offset).filter(|ms| ahead(*ms) == offset)
    };
    let on_day = |ms: u64, days: u64, time: &str| {
        let day = clock::wall_text_of_seconds(ms.checked_add_signed(ahead(ms))? + days * DAY_MS);
        in_zone(&format!("{} {time}", day.get(..10)?))
    };
    match local.to_lowercase().split_once(' ') {
        Some(("today", time)) => on_day(now_ms, 0, time),
        Some(("tomorrow", time)) => on_day(now_ms, 1, time),
        _ => in_zone(local).or_else(|| {
            on_day(after_ms, 0, local).filter(|ms| *ms > after_ms).or(on_day(after_ms, 1, local))
        }),
    }
}
