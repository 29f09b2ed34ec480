//! Incidents about services that run nowhere, or have failed on the master.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::config::MonitorConfig;
use crate::record::{Incident, Record, Subject};
use crate::roster::Roster;
use crate::time::Now;
use crate::{blackout, incidents};

/// A shorter time without a service is a failover or a restart.
const ABSENCE_MIN: Duration = Duration::from_secs(10);
/// A start or a stop that takes longer is an outage for the users of the service.
const TRANSITION_MAX: Duration = Duration::from_secs(40);
/// For how long a service has to run before its incidents end (R278). A program that keeps crashing
/// runs for a moment after each start, and the followers test its addresses only some seconds later.
const STEADY_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceSample {
    pub name: Name,
    pub condition: ServiceCondition,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceCondition {
    Running,
    /// It is starting, which ends no incident, and opens one only if it takes long.
    Starting,
    /// The same for a planned stop. Its time does not count as absence either, or the short gap after
    /// a slow stop would be an incident.
    Stopping,
    Down(String),
    /// It is not running during maintenance, which neither opens nor ends an incident (R273).
    Maintained,
    /// An operator has stopped it.
    Stopped,
}

impl ServiceSample {
    /// What follows from the `next` sample of this service, and since when that has been so.
    pub(super) fn followed_by(
        &self,
        since: LocalTime,
        next: Self,
        now: LocalTime,
    ) -> (Self, LocalTime) {
        use ServiceCondition::{Down, Running, Starting, Stopping};
        match (&self.condition, &next.condition) {
            // A failed service stays down while it is stopped for a move.
            (Down(_), Stopping) => (self.clone(), since),
            (Starting | Down(_), Starting | Down(_) | Stopping)
            | (Stopping, Stopping)
            | (Running, Running) => (next, since),
            _ => (next, now),
        }
    }
}

/// Ends an incident about the service `name` if that runs steadily, and withdraws the incident if
/// the service was stopped or removed.
pub(super) fn end_if_settled(open: &mut Incident, name: &str, roster: &Roster, now: Now) {
    let service = roster.services.iter().find(|(it, _)| *it.name == *name);
    match service.map(|(it, since)| (&it.condition, *since)) {
        Some((ServiceCondition::Running, since)) if now.local.since(since) >= STEADY_AFTER => {
            let is_outage = matches!(open.subject, Subject::Service(_));
            open.ended =
                Some(if is_outage { now.wall_at(since).max(open.since) } else { now.wall });
        }
        Some((ServiceCondition::Stopped, _)) | None => {
            (open.ended, open.is_withdrawn) = (Some(now.wall), true)
        }
        Some(_) => {}
    }
}

/// Opens and ends the incidents about services.
pub(super) fn update_incidents(
    record: &mut Record,
    config: &MonitorConfig,
    roster: &Roster,
    now: Now,
) {
    for open in record.incidents.iter_mut().filter(|it| it.ended.is_none()) {
        if let Subject::Service(name) = open.subject.clone() {
            end_if_settled(open, &name, roster, now);
        }
    }
    for (service, since) in roster.services.iter().filter(|_| !config.watch.notify.is_empty()) {
        let (reason, delay) = match &service.condition {
            ServiceCondition::Down(reason) => (reason.as_str(), ABSENCE_MIN),
            ServiceCondition::Starting => ("its start has not finished", TRANSITION_MAX),
            ServiceCondition::Stopping => ("its stop has not finished", TRANSITION_MAX),
            ServiceCondition::Running
            | ServiceCondition::Maintained
            | ServiceCondition::Stopped => continue,
        };
        let subject = Subject::Service(service.name.clone());
        if now.local.since(*since) >= delay
            && record.open_incidents().all(|it| it.subject != subject)
            && record.room_for_outages() > 0
        {
            let (name, node, since) = (&service.name, &roster.node, now.wall_at(*since));
            // A new master starts the service, which has then been down for as long as there was none.
            let had_no_master =
                record.watch.vacant_within(since, now.wall) * 2 > now.wall.since(since);
            let off_since = blackout::began(roster).filter(|_| had_no_master);
            let reason = if had_no_master { "no node was master" } else { reason };
            let advice = match service.condition {
                ServiceCondition::Down(_) => format!(
                    "run quorate service test {name} on {node}; after the repair, run quorate \
                     service restart {name}"
                ),
                ServiceCondition::Running
                | ServiceCondition::Starting
                | ServiceCondition::Stopping
                | ServiceCondition::Maintained
                | ServiceCondition::Stopped => {
                    format!("if that lasts, read the log of the service runner on {node}")
                }
            };
            let incident = incidents::begin(record, subject, reason.into(), now.wall);
            incident.since = off_since.map_or(since, |it| it.min(since));
            (incident.advice, incident.seen_by) = (Some(advice.into()), vec![node.clone()]);
        }
    }
}
