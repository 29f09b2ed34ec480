//! The `timing` section of cluster.yaml: a preset, or single times. `protocol::timing` checks
//! whether they fit together.

use super::error::ConfigError;
use super::reader::{Field, Table};
use super::yaml_edit::YamlValue;
use super::{duration, known_keys, percent};
use crate::protocol::timing::{Timing, TimingError};

/// Valid presets.
pub const PRESETS: [&str; 4] = ["lan", "default", "wan", AUTO];
const AUTO: &str = "auto";

/// Parses `timing`. Without it, the default applies.
pub(super) fn read(field: Option<Field<'_>>) -> Result<Timing, ConfigError> {
    let Some(field) = field else { return Ok(Timing::DEFAULT) };
    if let Some(word) = field.as_text() {
        if word.trim().eq_ignore_ascii_case(AUTO) {
            return Ok(auto(&field));
        }
        return preset(&field, &PRESETS);
    }
    let table = field.table(&known_keys::TIMING)?;
    let base = table.find("preset").map_or(Ok(Timing::DEFAULT), |field| base(&field))?;
    let span = |key, default| table.find(key).map_or(Ok(default), |field| field.duration());
    let heartbeat = span("heartbeat", base.heartbeat())?;
    let dead_after = span("dead_after", base.dead_after())?;
    let stop = span("stop", base.stop())?;
    let drift = table.find("drift").map_or(Ok(base.drift_ppm()), |field| drift(&field))?;
    let stagger = span("stagger", Timing::default_stagger(heartbeat))?;
    let adapt = table.find("adapt").map(|field| field.duration()).transpose()?;
    Timing::new(heartbeat, dead_after, stop, drift, stagger)
        .and_then(|timing| adapt.map_or(Ok(timing), |memory| timing.adapting(memory)))
        .map_err(|error| located(&table, error))
}

/// Earlier releases refuse a document with an unknown preset, but store one with an unknown key
/// and go on voting (R44). So the word is replaced by its keys.
fn auto(field: &Field<'_>) -> Timing {
    let timing = Timing::auto();
    let keys = [("heartbeat", timing.heartbeat()), ("adapt", timing.adapt().unwrap_or_default())];
    let keys = keys.map(|(key, span)| (key.to_owned(), YamlValue::Word(duration::show(span))));
    field.respell(YamlValue::Table(keys.to_vec()));
    timing
}

fn base(field: &Field<'_>) -> Result<Timing, ConfigError> {
    let [fixed @ .., _] = &PRESETS;
    preset(field, fixed).map_err(|error| match field.as_text() {
        Some(AUTO) => error.hint("beside other keys, write `heartbeat: 100ms` and `adapt: 1h`"),
        Some(_) | None => error,
    })
}

fn preset(field: &Field<'_>, words: &[&'static str]) -> Result<Timing, ConfigError> {
    Ok(match field.word(words)? {
        "lan" => Timing::LAN,
        "wan" => Timing::WAN,
        _ => Timing::DEFAULT,
    })
}

fn drift(field: &Field<'_>) -> Result<u64, ConfigError> {
    let ppm = field.as_text().and_then(percent::parse).ok_or_else(|| {
        field.problem("`drift` must be a percentage").hint("write one like `1%` or `0.5%`")
    })?;
    if field.as_text().is_some_and(|text| text.contains(char::is_whitespace)) {
        field.respell(YamlValue::Word(percent::show(ppm)));
    }
    Ok(ppm)
}

/// The error, with the location of the first key concerned that is in the document.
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
