//! The `watch` key of cluster.yaml, which configures alerts about the cluster itself, such as an
//! unreachable voter or a lost quorum (M8, M10, M11).

use std::time::Duration;

use quorate_alerting::config::{MonitorConfig, WatchPolicy};
use quorate_protocol::membership::Membership;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Key, Mapping, SWITCH, count, duration, hours, keys, seconds};
use quorate_settings::reader::{self, Table};

use super::checks;

pub(super) const KEY: Key = SWITCH.or_mapping(&MAPPING).or("true").key(
    "watch",
    "Alerts about unreachable voters, a lost quorum, and checks that no node can probe.",
);
const MAPPING: Mapping = Mapping::new("watch", &[WatchKeys::KEYS, &[NOTIFY]])
    .about("`off` disables one alert. alerting.md describes them.");
const NOTIFY: Key =
    checks::NOTIFY.key("notify", "The contacts for alerts about nodes, failovers and the quorum.");

keys! {
    struct WatchKeys {
        /// How long a voter may be unreachable before an alert is sent.
        nodes: Option<Duration> = duration(seconds(1), hours(24)).or_off().or("30s"),
        /// How long a voter may be without a master before an alert is sent.
        quorum: Option<Duration> = duration(seconds(1), hours(24)).or_off().or("30s"),
        /// The time allowed for a reboot. Alerts wait at least this long if a voter was stopped
        /// cleanly, or if this machine has just booted.
        reboot: Duration = duration(seconds(1), hours(24)).or("10m"),
        /// For how many of its intervals a check may have no verdict.
        checks: Option<u32> = count(1, 100).or_off().or("3"),
        /// Reports each change of master.
        failovers: bool = SWITCH.or("false"),
    }
}

/// Parses the `watch` key, which is either a switch or a mapping. `config` must already contain the
/// contacts.
pub(super) fn read(
    top: &Table<'_>,
    members: &Membership,
    config: &MonitorConfig,
) -> Result<WatchPolicy, ConfigError> {
    let default = top.tolerate(checks::notify(top, config, &[]))?;
    let voters = members.voters().map(|voter| voter.id.as_str().into()).collect();

    let (keys, notify) = match top.field(&KEY) {
        Some(field) if field.is_mapping() => {
            let table = field.table(&MAPPING)?;
            (WatchKeys::read(&table)?, checks::notify(&table, config, &default)?)
        }
        Some(field) if !field.switch()? => return Ok(WatchPolicy { voters, ..WatchPolicy::OFF }),
        // The key is absent or `true`.
        Some(_) | None => (reader::defaults(&MAPPING, WatchKeys::read), default),
    };

    let WatchKeys { nodes, quorum, reboot, checks, failovers } = keys;
    Ok(WatchPolicy { voters, notify, nodes, quorum, reboot, checks, reports_failovers: failovers })
}
