//! Incidents about services that run nowhere, or have failed on the master.

use std::time::Duration;

use quorate_protocol::text::Name;

use crate::config::MonitorConfig;
use crate::incidents;
use crate::record::{Record, Subject};
use crate::roster::Roster;
use crate::time::Now;

/// A shorter time without a service is a failover or a restart.
const ABSENCE_MIN: Duration = Duration::from_secs(10);
/// A start or a stop that takes longer is an outage for the users of the service.
const TRANSITION_MAX: Duration = Duration::from_secs(40);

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
    /// An operator has stopped it.
    Stopped,
}

impl ServiceSample {
    /// Whether the time since which the service has not been running goes on in `next`.
    pub(super) fn continues_in(&self, next: &Self) -> bool {
        self.name == next.name
            && match self.condition {
                ServiceCondition::Starting | ServiceCondition::Down(_) => true,
                ServiceCondition::Stopping => next.condition == ServiceCondition::Stopping,
                ServiceCondition::Running | ServiceCondition::Stopped => false,
            }
    }
}

/// Opens and ends the incidents about services.
pub(super) fn judge(record: &mut Record, config: &MonitorConfig, roster: &Roster, now: Now) {
    for open in record.incidents.iter_mut().filter(|it| it.ended.is_none()) {
        let Subject::Service(name) = &open.subject else { continue };
        match roster.services.iter().find(|(it, _)| it.name == *name).map(|(it, _)| &it.condition) {
            Some(ServiceCondition::Running) => open.ended = Some(now.wall),
            Some(
                ServiceCondition::Starting | ServiceCondition::Stopping | ServiceCondition::Down(_),
            ) => {}
            Some(ServiceCondition::Stopped) | None => {
                (open.ended, open.is_withdrawn) = (Some(now.wall), true)
            }
        }
    }
    for (service, since) in roster.services.iter().filter(|_| !config.watch.notify.is_empty()) {
        let (reason, delay) = match &service.condition {
            ServiceCondition::Down(reason) => (reason.as_str(), ABSENCE_MIN),
            ServiceCondition::Starting => ("its start has not finished", TRANSITION_MAX),
            ServiceCondition::Stopping => ("its stop has not finished", TRANSITION_MAX),
            ServiceCondition::Running | ServiceCondition::Stopped => continue,
        };
        let subject = Subject::Service(service.name.clone());
        if now.local.since(*since) >= delay
            && record.open_incidents().all(|it| it.subject != subject)
            && record.room_for_outages() > 0
        {
            let incident = incidents::begin(record, subject, reason.into(), now.wall);
            (incident.since, incident.seen_by) = (now.wall_at(*since), vec![roster.node.clone()]);
        }
    }
}
