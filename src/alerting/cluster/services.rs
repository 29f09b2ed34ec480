//! Incidents about services that run nowhere, or have failed on the master.

use std::time::Duration;

use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::cluster::blackout;
use crate::cluster::roster::Roster;
use crate::config::MonitorConfig;
use crate::mutant::{MonitorRule, keeps};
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
    pub cause: OutageCause,
}

impl ServiceSample {
    fn has_failed(&self) -> bool {
        matches!(self.cause, OutageCause::Failure { .. })
    }
}

/// Why a service is not running.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OutageCause {
    /// It has failed on the master.
    Failure { master: Name },
    /// No node acts as master.
    NoMaster,
    /// The master lacks its file.
    MissingFile,
    /// Any other cause, or none.
    Other,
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

/// A service over time.
#[derive(Clone, Debug)]
pub(crate) struct TrackedService {
    pub(crate) sample: ServiceSample,
    /// Since when it has been running, or has not.
    since: LocalTime,
    /// Its first failure that no steady run has followed.
    first_failure: Option<LocalTime>,
}

impl TrackedService {
    pub(crate) fn new(sample: ServiceSample, now: LocalTime) -> Self {
        let first_failure = sample.has_failed().then_some(now);
        Self { sample, since: now, first_failure }
    }

    /// This service after the `next` sample.
    pub(crate) fn followed_by(&self, next: ServiceSample, now: LocalTime) -> Self {
        use ServiceCondition::{Down, Maintained, Running, Starting, Stopped, Stopping};
        let keeps_reason = match next.cause {
            OutageCause::NoMaster => true,
            // A master does not run the service while it gives up after a failure.
            OutageCause::Other => self.sample.has_failed(),
            OutageCause::Failure { .. } | OutageCause::MissingFile => false,
        };
        let mut since = match (&self.sample.condition, &next.condition) {
            // A failed service stays down while it is stopped for a move.
            (Down(_), Stopping) => return self.clone(),
            // It also keeps its reason, because the next master may open the incident at once.
            (Down(_), Down(_)) if keeps_reason => return self.clone(),
            (Starting | Down(_), Starting | Down(_) | Stopping)
            | (Stopping, Stopping)
            | (Running, Running) => self.since,
            _ => now,
        };

        // A run that is too short to end an outage does not restart its clock either (R278). Only
        // failures count, so that two handovers in a row are no outage.
        let is_settled = self.is_steady(now) || matches!(next.condition, Maintained | Stopped);
        let mut first_failure = if is_settled { None } else { self.first_failure };
        let has_failed = next.has_failed() && matches!(next.condition, Down(_));
        if has_failed && keeps(MonitorRule::CrashLoop) {
            since = since.min(*first_failure.get_or_insert(now));
        }
        Self { sample: next, since, first_failure }
    }

    fn is_steady(&self, now: LocalTime) -> bool {
        self.sample.condition == ServiceCondition::Running && now.since(self.since) >= STEADY_AFTER
    }
}

/// Ends an incident about the service `name` if that runs steadily, and withdraws the incident if
/// the service was stopped or removed.
pub(crate) fn end_if_settled(open: &mut Incident, name: &str, roster: &Roster, now: Now) {
    let Some(service) = roster.service(name) else {
        open.withdraw(now.wall);
        return;
    };
    if service.sample.condition == ServiceCondition::Stopped {
        open.withdraw(now.wall);
    } else if service.is_steady(now.local) {
        let is_outage = matches!(open.subject, Subject::Service(_));
        let ended = if is_outage { now.wall_at(service.since).max(open.since) } else { now.wall };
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
    for service in &roster.services {
        open_if_due(record, roster, &service.sample, service.since, now);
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

    // This node has won the election. If there is no master nevertheless, the obstacle is its own.
    let obstacle = if roster.master.is_none() { roster.own_obstacle.as_ref() } else { None };
    let reason = obstacle.map_or(reason.to_owned(), |own| format!("{reason}; {}", own.reason));
    let advice = if let Some(own) = obstacle {
        own.advice.clone()
    } else if matches!(service.condition, ServiceCondition::Down(_)) {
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
    let service = &roster.service(name)?.sample;
    matches!(service.condition, ServiceCondition::Down(_)).then_some(service)
}

fn advice_for_outage(service: &ServiceSample, roster: &Roster) -> String {
    let name = &service.name;
    let node = &roster.node;
    let repair = if service.cause == OutageCause::MissingFile {
        format!("run quorate service pull {name} on {node}, or quorate service remove {name}")
    } else {
        format!("run quorate service test {name} on {node}")
    };
    match &roster.next_step {
        Some(next) => format!("{next}. Meanwhile, {repair}"),
        None => repair,
    }
}
