//! Resource usage of this process, from /proc. Values that cannot be read are omitted.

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

/// The usage of this process.
pub(super) fn read() -> Option<ProcessStats> {
    // The kernel cuts a long name within a character.
    let stat = String::from_utf8_lossy(&fs::read("/proc/self/stat").ok()?).into_owned();
    // Reading the directory opens a file, which is not counted.
    let files = fs::read_dir("/proc/self/fd").ok()?.count().saturating_sub(1);
    let mut found = of(&stat, rustix::param::clock_ticks_per_second())?;
    found.memory *= u64::try_from(rustix::param::page_size()).ok()?;
    found.files = u64::try_from(files).ok()?;
    Some(found)
}

/// When this process started, since 1970, by the current clocks. They drift apart, so a later call
/// returns another time.
pub(super) fn started_at() -> Duration {
    let reading = clock::read();
    let boot = Duration::from_nanos(reading.moment.boot_ns);
    let age = read().map_or(Duration::ZERO, |found| boot.saturating_sub(found.started));
    Duration::from_nanos(reading.wall_ns).saturating_sub(age)
}

/// Parses a line of proc_pid_stat(5), with memory in pages. The name before the fields may contain
/// anything.
fn of(stat: &str, ticks_per_second: u64) -> Option<ProcessStats> {
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    // The first of these is the third field of the line.
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    let time = |ticks: u64| {
        let ns = ticks.saturating_mul(1_000_000_000 / ticks_per_second.max(1));
        Duration::from_nanos(ns)
    };
    Some(ProcessStats {
        cpu: time(field(14)? + field(15)?),
        threads: field(20)?,
        started: time(field(22)?),
        address_space: field(23)?,
        memory: field(24)?,
        files: 0,
    })
}
