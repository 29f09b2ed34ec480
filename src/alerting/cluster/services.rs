//! Incidents about services that run nowhere, or have failed on the master.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::cluster::blackout;
use crate::cluster::roster::Roster;
use crate::config::MonitorConfig;
use crate::record::{Incident, Record, Subject};
use crate::time::Now;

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
    /// Whether it is down only because no node acts as master.
    pub awaits_master: bool,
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
    /// The state of this service after the `next` sample, and since when it has had that state.
    pub(crate) fn followed_by(
        &self,
        since: LocalTime,
        next: Self,
        now: LocalTime,
    ) -> (Self, LocalTime) {
        use ServiceCondition::{Down, Running, Starting, Stopping};
        match (&self.condition, &next.condition) {
            // A failed service stays down while it is stopped for a move.
            (Down(_), Stopping) => (self.clone(), since),
            // It also keeps its reason, because the next master may open the incident at once.
            (Down(_), Down(_)) if next.awaits_master => (self.clone(), since),
            (Starting | Down(_), Starting | Down(_) | Stopping)
            | (Stopping, Stopping)
            | (Running, Running) => (next, since),
            _ => (next, now),
        }
    }
}

/// Ends an incident about the service `name` if that runs steadily, and withdraws the incident if
/// the service was stopped or removed.
pub(crate) fn end_if_settled(open: &mut Incident, name: &str, roster: &Roster, now: Now) {
    let Some((service, since)) = roster.service(name) else {
        open.withdraw(now.wall);
        return;
    };
    if service.condition == ServiceCondition::Stopped {
        open.withdraw(now.wall);
    } else if service.condition == ServiceCondition::Running
        && now.local.since(*since) >= STEADY_AFTER
    {
        let is_outage = matches!(open.subject, Subject::Service(_));
        let ended = if is_outage { now.wall_at(*since).max(open.since) } else { now.wall };
        open.ended = Some(ended);
    }
}

/// Opens and ends the incidents about services.
pub(crate) fn update_incidents(
    record: &mut Record,
    config: &MonitorConfig,
    roster: &Roster,
    now: Now,
) {
    for open in record.open_incidents_mut() {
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
    if config.watch.notify.is_empty() {
        return;
    }
    for (service, since) in &roster.services {
        open_if_due(record, roster, service, *since, now);
    }
}

/// Opens an incident if `service`, whose state began at `since`, has been absent for too long.
fn open_if_due(
    record: &mut Record,
    roster: &Roster,
    service: &ServiceSample,
    since: LocalTime,
    now: Now,
) {
    let (reason, delay) = match &service.condition {
        ServiceCondition::Down(reason) => (reason.as_str(), ABSENCE_MIN),
        ServiceCondition::Starting => ("its start has not finished", TRANSITION_MAX),
        ServiceCondition::Stopping => ("its stop has not finished", TRANSITION_MAX),
        ServiceCondition::Running | ServiceCondition::Maintained | ServiceCondition::Stopped => {
            return;
        }
    };
    let subject = Subject::Service(service.name.clone());
    // The time without a master is the quorum's incident. A new master gets its time to start.
    let mut began = now.wall_at(since);
    let vacant_for = record.watch.vacant_within(began, now.wall);
    if now.local.since(since) < vacant_for + delay
        || record.has_open_incident(&subject)
        || record.room_for_outages() == 0
    {
        return;
    }
    if !vacant_for.is_zero()
        && let Some(off_since) = blackout::began(roster)
    {
        began = began.min(off_since);
    }
    let advice = if matches!(service.condition, ServiceCondition::Down(_)) {
        advice_for_outage(service, roster)
    } else {
        format!("if that lasts, read the log of the service runner on {}", roster.node)
    };
    let incident = record.begin_incident(subject, reason.into(), now.wall);
    incident.since = began;
    incident.advice = Some(advice.into());
    incident.seen_by = vec![roster.node.clone()];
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
