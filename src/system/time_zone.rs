//! Time zones: this machine's (localtime(5)), and those of its time zone database.

use std::{fs, io};

use tz::{TimeZone, UtcDateTime};

/// The zone with this name, such as `Europe/Berlin`, if this machine has it.
pub fn named(name: &str) -> Option<TimeZone> {
    if name.eq_ignore_ascii_case("UTC") {
        return Some(TimeZone::utc());
    }
    // Only from a file: as a POSIX rule, `UTC+2` would mean two hours behind UTC.
    TimeZone::from_tz_data(&fs::read(format!("{}/{name}", directory())).ok()?).ok()
}

/// Whether this machine has a time zone database, and that has no such zone.
pub fn is_unknown(name: &str) -> bool {
    named(name).is_none() && fs::metadata(format!("{}/Europe", directory())).is_ok()
}

fn directory() -> String {
    std::env::var("TZDIR").unwrap_or_else(|_| "/usr/share/zoneinfo".into())
}

/// The zone that `TZ` names, or else that of the machine.
pub fn of_process() -> Option<TimeZone> {
    of_variable("TZ").or_else(of_machine)
}

fn of_variable(variable: &str) -> Option<TimeZone> {
    let value = std::env::var(variable).ok()?;
    named(value.trim_start_matches(':')).or_else(|| TimeZone::from_posix_tz(&value).ok())
}

fn of_machine() -> Option<TimeZone> {
    TimeZone::from_tz_data(&fs::read("/etc/localtime").ok()?).ok()
}

/// When the local time of `unix_s` came first, if the clocks have been put back since. The zones
/// are those by which a cron may have started this process (crontab(5) of cronie has `CRON_TZ`).
pub fn first_pass(unix_s: u64) -> Option<u64> {
    const DAY_S: u64 = 24 * 3600;
    [of_variable("CRON_TZ"), of_variable("TZ"), of_machine()].iter().flatten().find_map(|zone| {
        let offset = |unix_s| offset_at(Some(zone), unix_s).0;
        let before = offset(unix_s.saturating_sub(DAY_S));
        let first = unix_s.checked_sub(u64::try_from(before - offset(unix_s)).ok()?)?;
        (first < unix_s && offset(first) == before).then_some(first)
    })
}

/// Seconds ahead of UTC at `unix_s`, and the abbreviation for that. Without a zone it is UTC.
pub fn offset_at(zone: Option<&TimeZone>, unix_s: u64) -> (i32, &str) {
    let local = zone.and_then(|zone| zone.find_local_time_type(unix_s.try_into().ok()?).ok());
    let named = local.filter(|it| !it.time_zone_designation().is_empty());
    named.map_or((0, "UTC"), |it| (it.ut_offset(), it.time_zone_designation()))
}

/// Seconds ahead of UTC in the middle of January and of July of this year. `TZ` is ignored, since
/// cron does not have this process's environment. Without the file, the zone is UTC.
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
