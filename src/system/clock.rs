//! The clocks: the two that count for decisions (R20), and the wall clock for people.

use std::time::{Duration, SystemTime};

use quorate_protocol::types::Moment;
use rustix::time::{ClockId, Timespec, clock_gettime};
use tz::UtcDateTime;

/// All clocks at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reading {
    /// The two clocks that count for decisions.
    pub moment: Moment,
    /// `CLOCK_REALTIME` since 1970, in nanoseconds: only for people, and for detecting clock
    /// faults.
    pub wall_ns: u64,
}

/// The two clocks that count for decisions, now. They stay separate, since it depends on the
/// question which one applies (R21).
pub fn now() -> Moment {
    Moment {
        boot_ns: nanoseconds(clock_gettime(ClockId::Boottime)),
        raw_ns: nanoseconds(clock_gettime(ClockId::MonotonicRaw)),
    }
}

/// Identifies this boot of the machine: moments of two boots cannot be compared.
pub fn boot_id() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}

/// All clocks, now.
pub fn read() -> Reading {
    // Through the C library, so that libfaketime can give each node of a test its own time of day.
    let wall = nix::time::ClockId::CLOCK_REALTIME.now().expect("every kernel has this clock");
    let seconds = u64::try_from(wall.tv_sec()).unwrap_or(0);
    let wall_ns = seconds.saturating_mul(1_000_000_000);
    Reading {
        moment: now(),
        wall_ns: wall_ns.saturating_add(u64::try_from(wall.tv_nsec()).unwrap_or(0)),
    }
}

/// `CLOCK_MONOTONIC` in whole microseconds, which systemd uses for timestamps.
pub fn monotonic_us() -> u64 {
    nanoseconds(clock_gettime(ClockId::Monotonic)) / 1_000
}

/// The wall clock, in milliseconds since 1970.
pub fn wall_ms() -> u64 {
    read().wall_ns / 1_000_000
}

/// The wall clock for people: RFC 3339, UTC, milliseconds.
pub fn wall_text() -> String {
    wall_text_of(read().wall_ns)
}

/// The wall clock `later` from now in whole seconds, in the format of cluster.yaml. Such texts sort
/// by time.
pub fn wall_seconds(later: Duration) -> String {
    let since_1970 = Duration::from_nanos(read().wall_ns).saturating_add(later);
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + since_1970).to_string()
}

/// `wall_ns` nanoseconds since 1970 as RFC 3339, UTC, milliseconds.
pub fn wall_text_of(wall_ns: u64) -> String {
    let since_1970 = Duration::from_nanos(wall_ns);
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + since_1970).to_string()
}

/// `wall_ms` milliseconds since 1970 as RFC 3339, UTC, whole seconds.
pub fn wall_text_of_seconds(wall_ms: u64) -> String {
    let since_1970 = Duration::from_millis(wall_ms);
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + since_1970).to_string()
}

/// The months as HTTP abbreviates them.
pub const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// The wall clock as HTTP writes it: `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, 5.6.7).
pub fn http_date() -> String {
    http_date_of(read().wall_ns / 1_000_000_000)
}

/// The same for that many seconds since 1970.
pub(crate) fn http_date_of(seconds: u64) -> String {
    // The first day of 1970 was a Thursday.
    const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    let text = humantime::format_rfc3339_seconds(time).to_string();
    let [year, month, day, clock] = [0..4, 5..7, 8..10, 11..19].map(|part| &text[part]);
    let month = month.parse().ok().and_then(|month: usize| MONTHS.get(month - 1));
    let weekday = usize::try_from(seconds / 86_400 % 7).ok().and_then(|day| DAYS.get(day));
    let [weekday, month] = [weekday, month].map(|word| word.copied().unwrap_or_default());
    format!("{weekday}, {day} {month} {year} {clock} GMT")
}

/// The seconds since 1970 of such a date.
pub fn parse_http_date(text: &str) -> Option<u64> {
    let [_, day, month, year, clock, "GMT"] = text.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let month = MONTHS.iter().position(|name| *name == month)? + 1;
    let time = humantime::parse_rfc3339(&format!("{year}-{month:02}-{day}T{clock}Z")).ok()?;
    Some(time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs())
}

/// Parses a time that begins with its year, by a function of humantime.
///
/// On 32-bit processors, humantime refuses dates after January 2038 (`max` in its date.rs), although
/// all nodes have to read the same documents. So it parses the same day of an early year.
pub fn parse_in_any_year(
    text: &str,
    parse: fn(&str) -> Result<SystemTime, humantime::TimestampError>,
) -> Option<SystemTime> {
    let (year, rest) = text.split_at_checked("YYYY".len())?;
    let year: i32 = year.parse().ok()?;
    let midnight = |year, month, day| UtcDateTime::new(year, month, day, 0, 0, 0, 0).ok();
    let is_leap_year = midnight(year, 2, 29).is_some();
    let early_year = if is_leap_year { 1972 } else { 1970 };

    let early_time = parse(&format!("{early_year}{rest}")).ok()?;
    let seconds = midnight(year, 1, 1)?.unix_time() - midnight(early_year, 1, 1)?.unix_time();
    early_time.checked_add(Duration::from_secs(u64::try_from(seconds).ok()?))
}

/// Measures time from its start, suspend included.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    started_ns: u64,
}

impl Stopwatch {
    /// Starts measuring now.
    pub fn start() -> Self {
        Self { started_ns: now().boot_ns }
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(now().boot_ns.saturating_sub(self.started_ns))
    }

    /// What is left of `limit`; zero when it has passed.
    pub fn left_of(&self, limit: Duration) -> Duration {
        limit.saturating_sub(self.elapsed())
    }
}

/// Repeats `attempt` every `interval` while its outcome `is_temporary`, but not beyond `limit`.
/// Returns the last outcome.
pub fn retry<T>(
    limit: Duration,
    interval: Duration,
    mut attempt: impl FnMut() -> T,
    is_temporary: impl Fn(&T) -> bool,
) -> T {
    let began = Stopwatch::start();
    loop {
        let outcome = attempt();
        let left = began.left_of(limit);
        if left.is_zero() || !is_temporary(&outcome) {
            return outcome;
        }
        pause(left.min(interval));
    }
}

/// Waits for `span`, between two checks of something that cannot be waited for.
pub fn pause(span: Duration) {
    crossbeam_channel::never::<()>().recv_timeout(span).ok();
}

/// Whole nanoseconds, up to the year 2554; a clock set to before 1970 reads as zero.
fn nanoseconds(time: Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let rest = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(rest)
}
