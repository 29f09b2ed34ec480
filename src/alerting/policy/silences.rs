//! Whether a silence or a maintenance window holds messages back (N5).

use std::collections::BTreeSet;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, Record};

/// Whether nothing may be sent about `incident`. `windows` are the checks that are in a maintenance
/// window of cluster.yaml (N5).
pub(crate) fn is_silenced(
    record: &Record,
    incident: &Incident,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    incident.subject.silence_name().is_some_and(|name| is_name_silenced(record, name, windows, now))
}

/// Whether a silence or a maintenance window covers the check or voter of that name.
pub(crate) fn is_name_silenced(
    record: &Record,
    name: &str,
    windows: &BTreeSet<Name>,
    now: WallTime,
) -> bool {
    (windows.contains(name) || record.silence_of(name, now).is_some())
        && keeps(MonitorRule::Silences)
}
