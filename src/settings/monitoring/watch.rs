//! Parser for `watch`: what the monitor reports about itself (M8-M11).

use std::time::Duration;

use super::checks;
use crate::monitor::config::{MonitorConfig, WatchPolicy};
use crate::protocol::membership::Membership;
use crate::settings::error::ConfigError;
use crate::settings::known_keys::checks::WATCH;
use crate::settings::reader::Table;

const SHORTEST: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(86_400);

/// `config` has the contacts.
pub(super) fn read(
    top: &Table<'_>,
    members: &Membership,
    config: &MonitorConfig,
) -> Result<WatchPolicy, ConfigError> {
    let default = top.tolerate(checks::notify(top, config, &[]))?;
    let mut policy = WatchPolicy::new(default);
    match top.find("watch") {
        Some(field) if field.is_mapping() => read_keys(&field.table(&WATCH)?, config, &mut policy)?,
        Some(field) if !field.switch()? => policy = WatchPolicy::OFF,
        Some(_) | None => {}
    }
    policy.voters = members.voters().map(|voter| voter.id.as_str().into()).collect();
    Ok(policy)
}

fn read_keys(
    table: &Table<'_>,
    config: &MonitorConfig,
    policy: &mut WatchPolicy,
) -> Result<(), ConfigError> {
    for (key, delay) in [("nodes", &mut policy.nodes), ("quorum", &mut policy.quorum)] {
        if let Some(field) = table.find(key) {
            let read = (!field.is_off()).then(|| field.duration_within(SHORTEST, LONGEST));
            *delay = read.transpose()?;
        }
    }
    if let Some(field) = table.find("checks") {
        let count = (!field.is_off()).then(|| field.whole(1, 100)).transpose()?;
        policy.checks = count.and_then(|count| u32::try_from(count).ok());
    }
    let reboot = table.optional("reboot", |field| field.duration_within(SHORTEST, LONGEST))?;
    policy.reboot = reboot.unwrap_or(policy.reboot);
    policy.reports_failovers = table.is_on("failovers")?;
    policy.notify = checks::notify(table, config, &policy.notify)?;
    Ok(())
}
