//! Decides whether a silence or a maintenance window suppresses messages (N5).

use std::collections::BTreeSet;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::config::MonitorConfig;
use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, Record, WHOLE_CLUSTER};

/// Returns whether messages about `incident` are suppressed. `windows` lists the checks that are in
/// a maintenance window from cluster.yaml (N5).
pub(crate) fn is_silenced(
    record: &Record,
    incident: &Incident,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    incident.subject.silence_name().is_some_and(|name| is_name_silenced(record, name, windows, now))
}

/// Returns whether a silence or a maintenance window covers the check or voter `name`.
pub(crate) fn is_name_silenced(
    record: &Record,
    name: &str,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    (windows.contains(name) || record.silence_of(name, now).is_some())
        && keeps(MonitorRule::Silences)
}

/// Returns the voters that are silenced by name. A silence of everything covers the checks
/// themselves, whose incidents are then recorded as usual.
pub(crate) fn silenced_nodes(
    record: &Record,
    config: &MonitorConfig,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> Vec<Name> {
    let is_silenced = |name: &str| is_name_silenced(record, name, windows, now);
    if is_silenced(WHOLE_CLUSTER) {
        return Vec::new();
    }
    config.watch.voters.iter().filter(|voter| is_silenced(voter)).cloned().collect()
}
