//! Parser for the temporary overrides in cluster.yaml: a node's `standby` and the cluster's
//! `maintenance`. The daemon, not this parser, checks whether an override has expired.

use std::time::UNIX_EPOCH;

use quorate_protocol::membership::Override;

use super::error::ConfigError;
use super::keys::{Mapping, SWITCH, TEXT, Type, keys, text};
use super::reader::Field;

pub(super) const MAINTENANCE: Type<Option<Override>> = SWITCH.or_mapping(&MAPPING).parsed_by(read);
pub(super) const STANDBY: Type<Option<Override>> = MAINTENANCE.parsed_by(standby);

const MAPPING: Mapping = Mapping::new("maintenance and standby", &[OverrideKeys::KEYS]);

keys! {
    struct OverrideKeys {
        /// Who set it.
        by: String = TEXT.or_empty(),
        /// When it was set.
        since: Option<u64> = text("a time", instant),
        /// When it expires.
        until: Option<u64> = text("a time", instant).without("until it is removed"),
        /// For `maintenance`: nothing runs as master on any node meanwhile.
        /// `quorate maintenance on --stop` sets it.
        stop: bool = SWITCH.or("false"),
    }
}

/// Parses an override, which is either a boolean or a mapping. Returns `None` for `false`.
fn read(field: &Field<'_>) -> Result<Option<Override>, ConfigError> {
    if field.as_switch().is_some() {
        return Ok(field.switch()?.then(Override::default));
    }
    let OverrideKeys { by, since, until, stop } = OverrideKeys::read(&field.table(&MAPPING)?)?;
    Ok(Some(Override { by: by.into(), since, until, stops: stop }))
}

/// Parses `standby`, which is an override that must not have `stop`.
fn standby(field: &Field<'_>) -> Result<Option<Override>, ConfigError> {
    match read(field)? {
        Some(entry) if entry.stops => {
            Err(field.problem("`stop` belongs to `maintenance`, not to `standby`"))
        }
        entry => Ok(entry),
    }
}

/// Parses a time into milliseconds since the Unix epoch.
fn instant(field: &Field<'_>) -> Result<u64, ConfigError> {
    let span = field.time()?.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
}
