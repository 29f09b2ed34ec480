//! The `uplink` key of cluster.yaml, which names the check that tests the nodes' own network
//! connection (M28).

use std::sync::Arc;

use quorate_alerting::config::{CheckMode, MonitorConfig};
use quorate_settings::error::ConfigError;
use quorate_settings::keys::Key;
use quorate_settings::reader::Table;

use super::{Check, ENTRY_NAME, checks};

pub(super) const KEY: Key = ENTRY_NAME
    .format("the name of a check")
    .key(
        "uplink",
        "The check that tests the nodes' own network connection. While it is down and no contact can \
         be reached, the alerts of other checks are held back.",
    )
    .label("Uplink");

/// Parses the `uplink` key, and stores the result in `config`. `config` must already contain the
/// policies of `checks`.
pub(super) fn read(
    top: &Table<'_>,
    checks: &[Arc<Check>],
    config: &mut MonitorConfig,
) -> Result<(), ConfigError> {
    let Some(field) = top.field(&KEY) else { return Ok(()) };
    // Call `text` only to reject a list. The value must be a single name, but `checks::names` below
    // would also accept a list.
    field.text()?;
    // A committed cluster.yaml may have checks that this release does not understand, and skips. If
    // `uplink` names such a check, `checks::names` returns no name, and the key is ignored too.
    let Some(name) = checks::names(&field, config)?.pop() else { return Ok(()) };

    let uplink = config.checks[&name].clone();
    if uplink.mode != CheckMode::Majority {
        let problem = format!("`{name}` cannot be the uplink: it is a beat, or has `on: each`");
        return Err(field.problem(problem).hint(
            "name a check that the nodes probe together, such as one with `tcp: \"1.1.1.1:53\"`",
        ));
    }

    // Mark the checks that may need the nodes' internet connection (the uplink). All checks are
    // marked, except:
    // - the uplink check itself, and the checks in its `needs` list;
    // - checks of a local process or unit that have no `needs` list.
    for check in checks.iter().filter(|it| it.name != name && !uplink.needs.contains(&it.name)) {
        let policy = config.checks.get_mut(&check.name).expect("each check has a policy");
        policy.may_need_uplink = !check.is_local() || !policy.needs.is_empty();
    }
    config.uplink = Some(name);
    Ok(())
}
