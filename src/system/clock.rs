//! Reads the clocks. All decisions rely on two monotonic clocks, `CLOCK_BOOTTIME` and
//! `CLOCK_MONOTONIC_RAW` (R20). The wall clock provides timestamps for display.

use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use jiff::fmt::rfc2822::{DateTimeParser, DateTimePrinter};
use quorate_protocol::types::Moment;
use rustix::time::{ClockId, Timespec, clock_gettime};

/// The readings of all clocks, taken at the same time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reading {
    /// The two monotonic clocks, on which decisions rely.
    pub moment: Moment,
    /// `CLOCK_REALTIME` in nanoseconds since 1970. It is used only for display and for detecting
    /// clock faults.
    pub wall_ns: u64,
}

/// Reads the two monotonic clocks. Either clock may be wrong, so quorate uses both and takes the
/// safe choice (R21): a lease expires as soon as one clock reaches the deadline, whereas a wait is
/// over only when both have.
pub fn now() -> Moment {
    Moment {
        boot_ns: nanoseconds(clock_gettime(ClockId::Boottime)),
        raw_ns: nanoseconds(clock_gettime(ClockId::MonotonicRaw)),
    }
}

/// Returns the id of the current boot. Monotonic times from different boots cannot be compared.
pub fn boot_id() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}

/// Reads the monotonic clocks and the wall clock.
pub fn read() -> Reading {
    // Call the C library, so that libfaketime can give each node in a test its own time of day.
    let wall = nix::time::ClockId::CLOCK_REALTIME.now().expect("every kernel has this clock");
    let seconds = u64::try_from(wall.tv_sec()).unwrap_or(0);
    let wall_ns = seconds.saturating_mul(1_000_000_000);

    Reading {
        moment: now(),
        wall_ns: wall_ns.saturating_add(u64::try_from(wall.tv_nsec()).unwrap_or(0)),
    }
}

/// Returns `CLOCK_MONOTONIC` in microseconds, the form in which systemd expects timestamps.
pub fn monotonic_us() -> u64 {
    nanoseconds(clock_gettime(ClockId::Monotonic)) / 1_000
}

/// Returns the wall-clock time in milliseconds since 1970.
pub fn wall_ms() -> u64 {
    read().wall_ns / 1_000_000
}

/// Returns the wall-clock time as RFC 3339 text, in UTC and with milliseconds.
pub fn wall_text() -> String {
    wall_text_of(read().wall_ns)
}

/// Returns the current wall-clock time plus `later` in the format of cluster.yaml: RFC 3339, UTC,
/// whole seconds. These strings sort chronologically.
pub fn wall_seconds(later: Duration) -> String {
    wall_text_of_seconds(wall_ms().saturating_add(later.as_millis().try_into().unwrap_or(u64::MAX)))
}

/// Formats `wall_ns` nanoseconds since 1970 as RFC 3339, in UTC and with milliseconds.
pub fn wall_text_of(wall_ns: u64) -> String {
    let since_1970 = Duration::from_nanos(wall_ns);
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + since_1970).to_string()
}

/// Formats `wall_ms` milliseconds since 1970 as RFC 3339, in UTC and with whole seconds. The
/// format ends with the year 9999, so a later time becomes the last second of that year.
pub fn wall_text_of_seconds(wall_ms: u64) -> String {
    const END_OF_9999: Duration = Duration::from_secs(253_402_300_799);
    let since_1970 = Duration::from_millis(wall_ms).min(END_OF_9999);
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + since_1970).to_string()
}

/// Returns the current time as an HTTP date: `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, 5.6.7).
pub fn http_date() -> String {
    http_date_of(read().wall_ns / 1_000_000_000)
}

/// Formats `seconds` since 1970 as an HTTP date.
pub(crate) fn http_date_of(seconds: u64) -> String {
    let time = seconds.try_into().ok().and_then(|it| Timestamp::from_second(it).ok());
    let text = time.and_then(|it| DateTimePrinter::new().timestamp_to_rfc9110_string(&it).ok());
    text.expect("the wall clock saturates in the year 2554")
}

/// Parses an HTTP date, and returns the seconds since 1970. A wrong weekday is ignored.
pub fn parse_http_date(text: &str) -> Option<u64> {
    let time = DateTimeParser::new().relaxed_weekday(true).parse_timestamp(text).ok()?;
    time.as_second().try_into().ok()
}

/// Measures elapsed time, including the time during which the machine is suspended.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch {
    started_ns: u64,
}

impl Stopwatch {
    /// Starts measuring now.
    pub fn start() -> Self {
        Self { started_ns: now().boot_ns }
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        Duration::from_nanos(now().boot_ns.saturating_sub(self.started_ns))
    }

    /// Returns how much of `limit` remains, or zero if it has elapsed.
    pub fn left_of(&self, limit: Duration) -> Duration {
        limit.saturating_sub(self.elapsed())
    }
}

/// Calls `attempt` every `interval` until `is_temporary` returns false for the result, or `limit`
/// has elapsed. Returns the last result.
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

/// Sleeps for `span`. Use this only to poll for a condition that offers no event to wait for.
pub fn pause(span: Duration) {
    // Nothing is ever sent on this channel, so the call always waits for the whole timeout.
    crossbeam_channel::never::<()>().recv_timeout(span).ok();
}

/// Converts `time` to nanoseconds. The result saturates in the year 2554, and negative seconds
/// count as zero.
fn nanoseconds(time: Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let rest = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(rest)
}
