//! Repeats the probes of one node whose results the master's verdict has not followed (M7, M31).

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::config::{CheckMode, CheckPolicy};
use crate::observation::ProbeOutcome;
use crate::probing::reports::ReportTable;
use crate::probing::schedule::ProbeSchedule;
use crate::record::Record;

/// Schedules an early probe for each of `checks` whose outcome on `node` has changed without
/// changing the verdict in `record`.
pub fn reprobe_uncounted<'a>(
    checks: impl Iterator<Item = (&'a Name, &'a CheckPolicy, &'a mut ProbeSchedule)>,
    node: &Name,
    record: &Record,
    reports: &ReportTable,
    now: LocalTime,
) {
    for (name, check, schedule) in checks {
        let subject_node = (check.mode == CheckMode::EachNode).then_some(node);
        let verdict = || record.verdict_on(name, subject_node);
        schedule.repeat_uncounted_change(check, verdict, now);

        // Even the report of a host that is unreachable from here counts, because the master may
        // still reach that host.
        let is_outvoted_by_host =
            || verdict() != ProbeOutcome::Down && reports.of_hosts(name).next().is_some();
        schedule.repeat_rejected_request(check, is_outvoted_by_host, now);
    }
}
