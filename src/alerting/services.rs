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
    /// Whether the master lacks its file.
    pub is_missing: bool,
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
            // A reminder must not announce a try that is over.
            if roster.next_step.is_some()
                && let Some(service) = find_down(&name, roster)
            {
                open.advice = Some(advice_for_outage(service, roster).into());
            }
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
        // The time without a master is the quorum's incident. A new master gets its time to start.
        let vacant_for = record.watch.vacant_within(now.wall_at(*since), now.wall);
        if now.local.since(*since) >= vacant_for + delay
            && record.open_incidents().all(|it| it.subject != subject)
            && record.room_for_outages() > 0
        {
            let node = &roster.node;
            let since = now.wall_at(*since);
            let off_since = blackout::began(roster).filter(|_| !vacant_for.is_zero());
            let advice = match service.condition {
                ServiceCondition::Down(_) => advice_for_outage(service, roster),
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

fn find_down<'a>(name: &Name, roster: &'a Roster) -> Option<&'a ServiceSample> {
    let mut services = roster.services.iter().map(|(service, _)| service);
    services.find(|it| it.name == *name && matches!(it.condition, ServiceCondition::Down(_)))
}

fn advice_for_outage(service: &ServiceSample, roster: &Roster) -> String {
    let name = &service.name;
    let node = &roster.node;
    let repair = if service.is_missing {
        format!("run quorate service pull {name} on {node}, or quorate service remove {name}")
    } else {
        format!("run quorate service test {name} on {node}")
    };
    match &roster.next_step {
        Some(next) => format!("{next}. Meanwhile, {repair}"),
        None => repair,
    }
}
