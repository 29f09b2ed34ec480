//! Looks up time zones: the machine's local zone (localtime(5)), and named zones in its time zone
//! database.

use std::{fs, io, iter};

use tz::{TimeZone, UtcDateTime};

/// The longest chain of links that is followed. The limit only guards against a cycle.
const LINKS_MAX: usize = 8;

/// Returns the time zone called `name`, such as `Europe/Berlin`, if this machine's database has it.
/// A former name, such as `Asia/Calcutta`, is accepted too.
pub fn named(name: &str) -> Option<TimeZone> {
    if name.eq_ignore_ascii_case("UTC") {
        return Some(TimeZone::utc());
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

    let read =
        |name: &str| TimeZone::from_tz_data(&fs::read(format!("{directory}/{name}")).ok()?).ok();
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

fn is_utc(zone: &TimeZone) -> bool {
    zone.as_ref().local_time_types().iter().all(|it| it.ut_offset() == 0)
}

/// Returns the time zone in an environment variable, which holds either a zone name or a POSIX
/// rule.
fn of_variable(variable: &str) -> Option<TimeZone> {
    let value = std::env::var(variable).ok()?;
    named(value.trim_start_matches(':')).or_else(|| TimeZone::from_posix_tz(&value).ok())
}

fn of_machine() -> Option<TimeZone> {
    TimeZone::from_tz_data(&fs::read("/etc/localtime").ok()?).ok()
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
fn first_pass_in(zone: &TimeZone, unix_s: u64) -> Option<u64> {
    const DAY_S: u64 = 24 * 3600;

    // If the clocks were put back within the last day, the offset from UTC has decreased.
    let (old_offset, _) = offset_at(Some(zone), unix_s.saturating_sub(DAY_S));
    let (new_offset, _) = offset_at(Some(zone), unix_s);
    let put_back_s = u64::try_from(old_offset - new_offset).ok()?;
    if put_back_s == 0 {
        return None;
    }

    // Go back by the amount by which the clocks were put back. The result has the same local time
    // as `unix_s` only if the old offset from UTC still applied then.
    let first = unix_s.checked_sub(put_back_s)?;
    let (offset_at_first, _) = offset_at(Some(zone), first);
    (offset_at_first == old_offset).then_some(first)
}

/// Returns the offset of `zone` from UTC at `unix_s`, in seconds, and the zone's abbreviation at
/// that time. Falls back to UTC if there is no zone, or if it has no abbreviation for that time.
pub fn offset_at(zone: Option<&TimeZone>, unix_s: u64) -> (i32, &str) {
    let local = zone.and_then(|zone| zone.find_local_time_type(unix_s.try_into().ok()?).ok());
    let named = local.filter(|it| !it.time_zone_designation().is_empty());
    named.map_or((0, "UTC"), |it| (it.ut_offset(), it.time_zone_designation()))
}

/// Returns the machine's offsets from UTC, in seconds, in mid-January and in mid-July of this year.
///
/// The zone comes from /etc/localtime, and is UTC if that file is missing. `TZ` is ignored, because
/// the result must be the zone that cron uses, and cron does not share this process's environment.
pub fn offsets() -> io::Result<[i32; 2]> {
    let zone = match fs::read("/etc/localtime") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => TimeZone::utc(),
        data => TimeZone::from_tz_data(&data?).map_err(io::Error::other)?,
    };

    let now = i64::try_from(super::clock::read().wall_ns / 1_000_000_000).unwrap_or(0);
    let year = UtcDateTime::from_timespec(now, 0).map_err(io::Error::other)?.year();

    let offset = |month| -> Result<i32, tz::TzError> {
        let time = UtcDateTime::new(year, month, 15, 0, 0, 0, 0)?.unix_time();
        Ok(zone.find_local_time_type(time)?.ut_offset())
    };
    Ok([offset(1).map_err(io::Error::other)?, offset(7).map_err(io::Error::other)?])
}
