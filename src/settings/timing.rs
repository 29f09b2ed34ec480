//! Parser for the `timing` section of cluster.yaml, which is either the name of a preset or a
//! mapping of individual durations. `protocol::timing` checks that the durations are consistent.

use std::time::Duration;

use quorate_protocol::timing::{Timing, TimingError};

use super::error::ConfigError;
use super::keys::{DURATION, Mapping, Type, choice, keys, one_of, text};
use super::reader::{Field, Table};
use super::yaml_edit::YamlValue;
use super::{duration, percent};

/// The names that `timing` accepts as its value.
pub const PRESETS: [&str; 4] = ["lan", "default", "wan", AUTO];
const AUTO: &str = "auto";

pub(super) const TYPE: Type<Timing> = one_of(&PRESETS).or_mapping(&MAPPING).parsed_by(read);

const PRESET: Type<Timing> =
    choice!["lan" => Timing::LAN, "default" => Timing::DEFAULT, "wan" => Timing::WAN];
const MAPPING: Mapping = Mapping::new("timing", &[TimingKeys::KEYS]).about(
    "Inconsistent times are rejected. `quorate config timing` shows their effect; timing.md \
     explains how to choose them.",
);

keys! {
    struct TimingKeys {
        /// A consistent set of times; each of the other keys overrides one of these times.
        preset: Timing = PRESET.parsed_by(read_preset).or("default"),
        /// How often the master renews its lease.
        heartbeat: Option<Duration> = DURATION
            .format("a duration of at least 10ms, between 1/200 and 1/4 of dead_after")
            .without("`500ms`, or the preset's"),
        /// How long a node may be unresponsive before it counts as down, and how long a voter keeps
        /// its promise to the master. A lost machine is replaced after this long.
        dead_after: Option<Duration> =
            DURATION.format("200ms to 300s").without("`4s`, or the preset's"),
        /// How long hooks and programs may take to stop when the lease expires.
        stop: Option<Duration> = DURATION
            .format("a duration that leaves the master three heartbeats of each lease")
            .without("`500ms`, or the preset's"),
        /// How much the clock of a node may run too fast or too slow.
        drift: Option<u64> =
            text("a percentage above 0%, at most 5%, such as `0.5%`", drift).without("`1%`"),
        /// How long a node waits in an election for each node that is preferred to it.
        stagger: Option<Duration> = DURATION
            .format("a duration of at least 20ms, and at most dead_after")
            .without("a tenth of the heartbeat, at least 20ms"),
        /// Replaces a failed master sooner than `dead_after`, as far as the delays that were
        /// measured over this period allow. `timing: auto` stands for `{heartbeat: 100ms, adapt:
        /// 1h}`.
        adapt: Option<Duration> = DURATION.format("a duration of at least dead_after, such as `1h`"),
    }
}

/// Reads the value of `timing`: `auto`, the name of a preset, or a mapping.
fn read(field: &Field<'_>) -> Result<Timing, ConfigError> {
    if let Some(word) = field.as_text() {
        if word.trim().eq_ignore_ascii_case(AUTO) {
            return Ok(auto(field));
        }
        // Check the word against `PRESETS` first, so that an error lists all valid values. The
        // error from `PRESET.parse` would leave out `auto`.
        field.word(&PRESETS)?;
        return PRESET.parse(field);
    }

    let table = field.table(&MAPPING)?;
    let keys = TimingKeys::read(&table)?;
    let heartbeat = keys.heartbeat.unwrap_or(keys.preset.heartbeat());
    let timing = Timing::new(
        heartbeat,
        keys.dead_after.unwrap_or(keys.preset.dead_after()),
        keys.stop.unwrap_or(keys.preset.stop()),
        keys.drift.unwrap_or(keys.preset.drift_ppm()),
        keys.stagger.unwrap_or(Timing::default_stagger(heartbeat)),
    )
    .map_err(|error| located(&table, error))?;

    match keys.adapt {
        Some(period) => timing.adapting(period).map_err(|error| located(&table, error)),
        None => Ok(timing),
    }
}

/// Returns the timing for `timing: auto`. Also arranges for cluster.yaml to store the equivalent
/// keys `heartbeat` and `adapt` instead of the word `auto`.
fn auto(field: &Field<'_>) -> Timing {
    let timing = Timing::auto();
    let keys = [("heartbeat", timing.heartbeat()), ("adapt", timing.adapt().unwrap_or_default())];
    let keys = keys.map(|(key, span)| (key.to_owned(), YamlValue::Word(duration::show(span))));
    field.respell(YamlValue::Table(keys.to_vec()));
    timing
}

/// Parses the key `preset`. `timing: auto` is valid, but `preset: auto` is not. For that mistake,
/// the error suggests the equivalent keys.
fn read_preset(field: &Field<'_>) -> Result<Timing, ConfigError> {
    PRESET.parse(field).map_err(|error| match field.as_text() {
        Some(AUTO) => error.hint("beside other keys, write `heartbeat: 100ms` and `adapt: 1h`"),
        Some(_) | None => error,
    })
}

/// Reads the key `drift`, a percentage, as parts per million.
fn drift(field: &Field<'_>) -> Result<u64, ConfigError> {
    let ppm = field.as_text().and_then(percent::parse).ok_or_else(|| {
        field.problem("`drift` must be a percentage").hint("write one like `1%` or `0.5%`")
    })?;
    // The canonical spelling has no space, unlike `1 %`.
    if field.as_text().is_some_and(|text| text.contains(char::is_whitespace)) {
        field.respell(YamlValue::Word(percent::show(ppm)));
    }
    Ok(ppm)
}

/// Converts `error` to a `ConfigError` with a position in the file. An error can be caused by
/// several keys. The position is that of the first such key that the file sets.
fn located(table: &Table<'_>, error: TimingError) -> ConfigError {
    let keys: &[&str] = match error {
        TimingError::DeadAfterOutOfRange => &["dead_after"],
        TimingError::HeartbeatTooSlow | TimingError::HeartbeatTooFast => {
            &["heartbeat", "dead_after"]
        }
        TimingError::AdaptTooShort => &["adapt"],
        TimingError::DriftOutOfRange => &["drift"],
        TimingError::StaggerOutOfRange => &["stagger", "dead_after", "heartbeat"],
        TimingError::NoTimeToAct { .. } => &["stop", "dead_after", "heartbeat", "stagger", "drift"],
    };

    let message = error.to_string();
    match keys.iter().find_map(|key| table.find(key)) {
        Some(field) => field.problem(message),
        None => table.problem(message),
    }
    .hint("`timing: default`, `lan` and `wan` are times that fit together")
}
