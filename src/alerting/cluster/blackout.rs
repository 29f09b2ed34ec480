//! Detects and reports a blackout: a time in which the voters were all off, for example after a
//! power cut (R272).
//!
//! No process can observe a blackout while it lasts. However, each daemon knows when the previous
//! daemon on its machine last wrote to disk. If these times show that a majority was off at the
//! same moment, there has been no master since that moment.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::cluster::roster::Roster;
use crate::config::MonitorConfig;
use crate::policy::silences;
use crate::record::{Record, Subject, WHOLE_CLUSTER};
use crate::time::{Now, in_words};

/// How long a new master waits before it reports a blackout, a period in which all voters were off.
/// The wait lets each voter report its own downtime, and hand over any lost-quorum alert that it
/// has raised.
pub(crate) const REPORT_AFTER: Duration = Duration::from_secs(6);

/// The time in which no daemon ran on a voter: from the last disk write of the previous daemon to
/// the start of the current one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Downtime {
    pub node: Name,
    pub from: WallTime,
    pub until: WallTime,
}

/// Returns the start of the blackout, the period in which the voters were all off. This is the time
/// when the last of them went down. Only this node and the voters that it can reach are considered.
///
/// Returns `None` if there was no blackout, which is assumed in any of these cases:
/// - These voters are not a majority.
/// - They were never all off at the same time.
/// - This process has already seen an earlier master.
pub(crate) fn began(roster: &Roster) -> Option<WallTime> {
    let downtimes = &roster.downtimes;
    let began = downtimes.iter().map(|it| it.from).max()?;

    // The total number of voters is `roster.voters.len() + 1`, because that list omits this node.
    let is_majority = downtimes.len() * 2 > roster.voters.len() + 1;
    let were_off_together = downtimes.iter().all(|it| began <= it.until);
    if !is_majority || !were_off_together || roster.has_previous_owner() {
        return None;
    }

    Some(began)
}

/// Adds an incident for the blackout before this master took over, if there was one. The incident
/// is created in the ended state; `ended` is the time of the takeover.
pub(crate) fn report(
    record: &mut Record,
    config: &MonitorConfig,
    windows: &BTreeSet<Name>,
    roster: &Roster,
    ended: WallTime,
    now: Now,
) {
    let Some(since) = began(roster) else { return };
    let Some(delay) = config.watch.quorum else { return };

    // A voter's own alert about the lost quorum may already cover the same outage.
    let is_reported = record
        .incidents
        .iter()
        .any(|it| matches!(it.subject, Subject::Quorum(_)) && it.ended > Some(since));
    let lasted = ended.since(since);
    if lasted < delay || is_reported || !config.watch.covers_cluster() {
        return;
    }

    let is_planned = silences::is_name_silenced(record, WHOLE_CLUSTER, windows, now.wall)
        || roster.is_in_maintenance;
    let reason = "quorate was off on the nodes, as after a power cut, so services and monitoring \
                  were interrupted";
    let subject = Subject::Quorum(roster.node.clone());

    let incident = record.begin_incident(subject, reason.into(), now.wall);
    incident.since = since;
    incident.ended = Some(ended);
    incident.title = Some(format!("the cluster was down for about {}", in_words(lasted)).into());
    incident.seen_by = roster.downtimes.iter().map(|it| it.node.clone()).collect();

    if !is_planned {
        incident.add_recipients_of_ended(config, now.wall);
    }
}
