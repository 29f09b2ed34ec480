//! Reads the resource usage of this process from /proc, for the metrics. If /proc cannot be read,
//! these metrics are omitted.

use std::fs;
use std::time::Duration;

use quorate_system::clock;

/// The resource usage of this process.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct ProcessStats {
    /// CPU time, in user and kernel mode.
    pub(super) cpu: Duration,
    /// The time from the boot of the machine to the start of the process.
    pub(super) started: Duration,
    /// Resident memory, in bytes.
    pub(super) memory: u64,
    /// Virtual memory, in bytes.
    pub(super) address_space: u64,
    /// The number of threads.
    pub(super) threads: u64,
    /// The number of open files.
    pub(super) files: u64,
}

/// Returns the current resource usage of this process, or `None` if /proc cannot be read.
pub(super) fn read() -> Option<ProcessStats> {
    // Decode lossily, because the kernel may truncate the process name in the middle of a UTF-8
    // character.
    let stat = String::from_utf8_lossy(&fs::read("/proc/self/stat").ok()?).into_owned();
    // Subtract the file descriptor that is opened to read the directory itself.
    let files = fs::read_dir("/proc/self/fd").ok()?.count().saturating_sub(1);

    let mut stats = parse_stat(&stat, rustix::param::clock_ticks_per_second())?;
    // `parse_stat` returns the resident memory in pages.
    stats.memory *= u64::try_from(rustix::param::page_size()).ok()?;
    stats.files = u64::try_from(files).ok()?;
    Some(stats)
}

/// Returns when this process started, as the time since 1970.
///
/// The result is derived from the current readings of the boot-time clock and the wall clock. These
/// clocks drift apart, so a later call returns a slightly different value.
pub(super) fn started_at() -> Duration {
    let reading = clock::read();
    let boot = Duration::from_nanos(reading.moment.boot_ns);
    let age = read().map_or(Duration::ZERO, |stats| boot.saturating_sub(stats.started));
    Duration::from_nanos(reading.wall_ns).saturating_sub(age)
}

/// Parses a line in the format of `proc_pid_stat(5)`. In the result, `memory` is in pages, not
/// bytes.
fn parse_stat(stat: &str, ticks_per_second: u64) -> Option<ProcessStats> {
    // The process name in parentheses may contain any character, so search for the last `)`.
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();

    // Use the field numbers of the manual page. The first field after the name is number 3.
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    let ticks_to_duration = |ticks: u64| {
        let ns = ticks.saturating_mul(1_000_000_000 / ticks_per_second.max(1));
        Duration::from_nanos(ns)
    };

    Some(ProcessStats {
        cpu: ticks_to_duration(field(14)? + field(15)?), // utime + stime
        threads: field(20)?,                             // num_threads
        started: ticks_to_duration(field(22)?),          // starttime
        address_space: field(23)?,                       // vsize
        memory: field(24)?,                              // rss
        files: 0,
    })
}
