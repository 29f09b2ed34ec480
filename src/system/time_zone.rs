//! Looks up time zones: the machine's local zone (localtime(5)), and named zones in its time zone
//! database.

use std::{fs, io, iter};

use jiff::civil::date;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{SignedDuration, Timestamp};

/// The longest chain of links that is followed. The limit only guards against a cycle.
const LINKS_MAX: usize = 8;

/// Returns the time zone called `name`, such as `Europe/Berlin`, if this machine's database has it.
/// A former name, such as `Asia/Calcutta`, is accepted too.
pub fn named(name: &str) -> Option<TimeZone> {
    if name.eq_ignore_ascii_case("UTC") {
        return Some(TimeZone::UTC);
    }
    // Only look the name up in the database, and do not parse it as a POSIX rule. In POSIX syntax,
    // `UTC+2` would surprisingly mean two hours behind UTC.
    named_in(&database_directory(), name)
}

/// Looks up `name` in the database in `directory`.
///
/// A former name may have no file: Debian's tzdata has left these files to tzdata-legacy since
/// 2023c-8 (see its NEWS.Debian). The package still ships `tzdata.zi`, the source of the whole
/// database, in which each former name is a link to the current one.
pub(crate) fn named_in(directory: &str, name: &str) -> Option<TimeZone> {
    // The name may come from an imported file, and must not select a device or a pipe.
    if name.contains("..") {
        return None;
    }

    let read = |name: &str| of_file(&format!("{directory}/{name}")).ok();
    if let Some(zone) = read(name) {
        return Some(zone);
    }

    let source = fs::read_to_string(format!("{directory}/tzdata.zi")).ok()?;
    let targets = iter::successors(link_target(&source, name), |link| link_target(&source, link));
    targets.take(LINKS_MAX).find_map(read)
}

/// Returns the target of the link `name` in `source`, the text of `tzdata.zi`.
///
/// According to zic(8), a link line has the form `Link TARGET LINK-NAME`, and the target may be
/// another link. The keyword may be abbreviated, and `tzdata.zi` always writes it as `L`.
fn link_target<'a>(source: &'a str, name: &str) -> Option<&'a str> {
    source.lines().find_map(|line| {
        let (target, link) = line.strip_prefix("L ")?.split_once(' ')?;
        (link == name).then_some(target)
    })
}

/// Returns whether `name` is missing from this machine's time zone database. Returns false if the
/// machine has no database.
pub fn is_unknown(name: &str) -> bool {
    named(name).is_none() && fs::metadata(format!("{}/Europe", database_directory())).is_ok()
}

fn database_directory() -> String {
    std::env::var("TZDIR").unwrap_or_else(|_| "/usr/share/zoneinfo".into())
}

/// Returns the time zone in the `TZ` environment variable, or else the machine's time zone.
pub fn of_process() -> Option<TimeZone> {
    of_variable("TZ").or_else(of_machine)
}

/// Returns the name of the zone that [`of_process`] finds, or `None` if it has none, as with a
/// POSIX rule in `TZ`. The name of the machine's zone is the end of the link /etc/localtime
/// (localtime(5)). Where that file is a copy, the zones in the database's zone.tab are compared.
pub fn name_of_process() -> Option<String> {
    let Some(zone) = of_process().filter(|zone| !is_utc(zone)) else { return Some("UTC".into()) };

    let link = fs::read_link("/etc/localtime").map(|path| path.to_string_lossy().into_owned());
    let paths = [std::env::var("TZ").ok(), link.ok()];
    let stated = paths.iter().flatten().filter_map(|it| it.rsplit("zoneinfo/").next());
    let table = fs::read_to_string(format!("{}/zone.tab", database_directory())).ok();
    let listed = table.iter().flat_map(|it| it.lines()).filter_map(|row| row.split('\t').nth(2));

    // A zone that is mounted at a container's /etc/localtime covers the target of that link, which
    // is usually Etc/UTC.
    let names = stated.map(|it| it.trim_start_matches(':')).filter(|it| !it.ends_with("UTC"));
    names.chain(listed).find(|name| named(name).as_ref() == Some(&zone)).map(str::to_owned)
}

/// Returns whether two names mean the same zone, as `UTC` and `Etc/UTC` do.
pub fn is_same(name: &str, other: &str) -> bool {
    let zones = named(name).zip(named(other));
    name == other || zones.is_some_and(|(one, two)| one == two || (is_utc(&one) && is_utc(&two)))
}

pub(crate) fn is_utc(zone: &TimeZone) -> bool {
    let mut changes = zone.following(Timestamp::MIN);
    zone.to_offset(Timestamp::MIN).is_zero() && changes.all(|change| change.offset().is_zero())
}

fn of_variable(variable: &str) -> Option<TimeZone> {
    of_setting(&std::env::var(variable).ok()?)
}

/// Returns the time zone that a value of `TZ` selects (tzset(3)). The value is a zone name or the
/// path of a file, either of which may follow a colon, or else a POSIX rule.
pub(crate) fn of_setting(value: &str) -> Option<TimeZone> {
    let name = value.trim_start_matches(':');
    if name.starts_with('/')
        && let Ok(zone) = of_file(name)
    {
        return Some(zone);
    }
    named(name).or_else(|| TimeZone::posix(value.trim_ascii()).ok())
}

fn of_machine() -> Option<TimeZone> {
    of_file("/etc/localtime").ok()
}

/// Reads a file in the format of tzfile(5).
fn of_file(path: &str) -> io::Result<TimeZone> {
    // All zones get the same name, so that two zones are equal if their files are.
    TimeZone::tzif("zone", &fs::read(path)?).map_err(io::Error::other)
}

/// When the clocks are put back, an hour of local time occurs twice. If `unix_s` lies in the second
/// occurrence, returns the matching Unix time in the first: the second 02:30 maps to the first
/// 02:30. Otherwise returns `None`.
///
/// This tries every zone that a cron daemon may have used to schedule this process: `CRON_TZ`
/// (crontab(5) of cronie), `TZ`, and the machine's zone.
pub fn first_pass(unix_s: u64) -> Option<u64> {
    let zones = [of_variable("CRON_TZ"), of_variable("TZ"), of_machine()];
    zones.iter().flatten().find_map(|zone| first_pass_in(zone, unix_s))
}

/// Returns the earlier Unix time that had the same local time in `zone` as `unix_s`. There is one
/// only if `unix_s` lies in the period that is repeated after the clocks are put back.
pub(crate) fn first_pass_in(zone: &TimeZone, unix_s: u64) -> Option<u64> {
    let time = timestamp(unix_s);
    let first = zone.to_ambiguous_timestamp(zone.to_datetime(time)).earlier().ok()?;
    if first < time { first.as_second().try_into().ok() } else { None }
}

/// Returns the offset of `zone` from UTC at `unix_s`, in seconds, and the zone's abbreviation at
/// that time. Falls back to UTC if there is no zone, or if it has no abbreviation for that time.
pub fn offset_at(zone: Option<&TimeZone>, unix_s: u64) -> (i32, String) {
    let local = zone.map(|zone| zone.to_offset_info(timestamp(unix_s)));
    let named = local.filter(|it| !it.abbreviation().is_empty());
    named.map_or((0, "UTC".into()), |it| (it.offset().seconds(), it.abbreviation().into()))
}

/// Returns the offset of `zone` from UTC, in seconds, when its clocks show `local_s` seconds since
/// 1970. If daylight saving time skips or repeats that time, the offset before the change applies.
pub fn offset_at_local(zone: &TimeZone, local_s: u64) -> i32 {
    let since_1970 = SignedDuration::from_secs(local_s.try_into().unwrap_or(i64::MAX));
    let local = date(1970, 1, 1).at(0, 0, 0, 0).saturating_add(since_1970);
    match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset }
        | AmbiguousOffset::Gap { before: offset, .. }
        | AmbiguousOffset::Fold { before: offset, .. } => offset.seconds(),
    }
}

/// Converts `unix_s` to a timestamp. The result saturates near the end of the year 9999.
fn timestamp(unix_s: u64) -> Timestamp {
    let time = unix_s.try_into().ok().and_then(|it| Timestamp::from_second(it).ok());
    time.unwrap_or(Timestamp::MAX)
}

/// Returns the machine's offsets from UTC, in seconds, in mid-January and in mid-July of this year.
///
/// The zone comes from /etc/localtime, and is UTC if that file is missing. `TZ` is ignored, because
/// the result must be the zone that cron uses, and cron does not share this process's environment.
pub fn offsets() -> io::Result<[i32; 2]> {
    let zone = match of_file("/etc/localtime") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => TimeZone::UTC,
        zone => zone?,
    };

    let year = TimeZone::UTC.to_datetime(timestamp(super::clock::wall_ms() / 1000)).year();
    let offset = |month| {
        let time = TimeZone::UTC.to_timestamp(date(year, month, 15).at(0, 0, 0, 0));
        time.map(|time| zone.to_offset(time).seconds()).map_err(io::Error::other)
    };
    Ok([offset(1)?, offset(7)?])
}
