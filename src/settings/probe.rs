//! The `health` and `position` sections of node.yaml.
//!
//! Each section names a program that the node runs periodically. `health` checks whether the node
//! is fit to be master, and `position` reports how up to date the node's data is.

use std::time::Duration;

use super::error::ConfigError;
use super::keys::{COMMAND, Mapping, Type, count, duration, hours, keys, mapping, millis, seconds};
use super::reader::{Field, Table};
use super::{command, duration};

pub(super) const HEALTH: Type<HealthProbe> = mapping(&HEALTH_KEYS, read_health);
pub(super) const POSITION: Type<PositionProbe> =
    mapping(&POSITION_KEYS, |field| read_common(&field.table(&POSITION_KEYS)?));

const HEALTH_KEYS: Mapping = Mapping::new("health", &[RunKeys::KEYS, Thresholds::KEYS]).about(
    "Exit code 0 means healthy; any other code and a timeout mean unhealthy. An unhealthy node is \
     master only if no other node can be.",
);
const POSITION_KEYS: Mapping = Mapping::new("position", &[RunKeys::KEYS]).about(
    "The command prints an integer, which is higher for fresher data, and may add the least \
     position that a successor must have.",
);

keys! {
    struct RunKeys {
        /// The program and its arguments.
        command: Vec<String> =
            COMMAND.required("name the program: `command: [/usr/local/bin/program]`"),
        /// Time from the start of one run to the start of the next.
        interval: Duration = duration(millis(100), hours(1)).or("5s"),
        /// Timeout of one run.
        timeout: Option<Duration> = duration(millis(50), hours(1))
            .format("a duration of at least 50ms, and at most the interval")
            .without("`2s`, or the interval if that is shorter"),
    }
}

keys! {
    struct Thresholds {
        /// Consecutive successful runs that make the node healthy.
        rise: u32 = count(1, 100).or("2"),
        /// Consecutive failed runs that make it unhealthy.
        fall: u32 = count(1, 100).or("3"),
    }
}

/// The program that checks whether this node is fit to be master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HealthProbe {
    /// The absolute path of the program, followed by its arguments.
    pub command: Vec<String>,
    /// Time from the start of one run to the start of the next: 100 ms to 1 h.
    pub interval: Duration,
    /// The timeout of one run, from 50 ms to `interval`.
    pub timeout: Duration,
    /// The number of consecutive successful runs that make an unhealthy node healthy, from 1 to
    /// 100.
    pub rise: u32,
    /// The number of consecutive failed runs that make a healthy node unhealthy, from 1 to 100.
    pub fall: u32,
}

/// The program that reports how up to date this node's data is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PositionProbe {
    /// The absolute path of the program, followed by its arguments.
    pub command: Vec<String>,
    /// Time from the start of one run to the start of the next: 100 ms to 1 h.
    pub interval: Duration,
    /// The timeout of one run, from 50 ms to `interval`.
    pub timeout: Duration,
}

fn read_health(field: &Field<'_>) -> Result<HealthProbe, ConfigError> {
    let table = field.table(&HEALTH_KEYS)?;
    let PositionProbe { command, interval, timeout } = read_common(&table)?;
    let Thresholds { rise, fall } = Thresholds::read(&table)?;
    Ok(HealthProbe { command, interval, timeout, rise, fall })
}

/// Parses the keys that the `health` and `position` sections have in common. `PositionProbe` has
/// exactly these fields, so it serves as the result for both.
fn read_common(table: &Table<'_>) -> Result<PositionProbe, ConfigError> {
    let RunKeys { command, interval, timeout } = RunKeys::read(table)?;
    let timeout = timeout.unwrap_or(interval.min(seconds(2)));

    if timeout > interval {
        let timeout = duration::show(timeout);
        let interval = duration::show(interval);
        let message = format!("`timeout` is {timeout}, longer than `interval`, {interval}");
        let hint = "a run must end before the next one starts: shorten one or lengthen the other";
        return Err(table.problem_with("timeout", message).hint(hint));
    }

    Ok(PositionProbe { command, interval, timeout })
}

/// Renders `health` for node.yaml.
pub(super) fn render_health(probe: &HealthProbe) -> String {
    let HealthProbe { command, interval, timeout, rise, fall } = probe;
    let common = render_common(command, *interval, *timeout);
    format!("health: {{{common}, rise: {rise}, fall: {fall}}}")
}

/// Renders `position` for node.yaml.
pub(super) fn render_position(probe: &PositionProbe) -> String {
    let PositionProbe { command, interval, timeout } = probe;
    format!("position: {{{}}}", render_common(command, *interval, *timeout))
}

fn render_common(argv: &[String], interval: Duration, timeout: Duration) -> String {
    let interval = duration::show(interval);
    let timeout = duration::show(timeout);
    format!("command: {}, interval: {interval}, timeout: {timeout}", command::render(argv))
}
