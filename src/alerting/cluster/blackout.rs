//! The outage of a cluster whose voters were all off, as after a power cut (R272).
//!
//! No process has seen it, but each daemon knows when its predecessor last wrote to the disk. If
//! those times show a moment at which a majority was off, there has been no master since then.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;

use crate::cluster::roster::Roster;
use crate::config::MonitorConfig;
use crate::policy::silences;
use crate::record::{Record, Subject, WHOLE_CLUSTER};
use crate::time::{Now, in_words};

/// How long a new master waits for the reports of the voters, and for an alert about the quorum
/// that one of them has sent during the same outage.
pub(crate) const REPORT_AFTER: Duration = Duration::from_secs(6);

/// The time between the last write of a voter's previous daemon and the start of its present one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Downtime {
    pub node: Name,
    pub from: WallTime,
    pub until: WallTime,
}

/// When the last of the connected voters went off, if they are a majority, were all off then, and
/// this process has seen no master but itself.
pub(crate) fn began(roster: &Roster) -> Option<WallTime> {
    let all = &roster.downtimes;
    let began = all.iter().map(|it| it.from).max()?;
    let is_majority = all.len() * 2 > roster.voters.len() + 1;
    let were_off_together = all.iter().all(|it| began <= it.until);
    if !is_majority || !were_off_together || roster.has_previous_holder() {
        return None;
    }
    Some(began)
}

/// Adds the incident, which has `ended` with the start of this mastership.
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
