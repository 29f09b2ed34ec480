//! Opens and ends incidents about services that run on no node, or that have failed on the master.
//! A program of `quorate run --restart` counts as a service here (R301).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::time::Duration;

use quorate_protocol::runner::short_runs::LONG_RUN;
use quorate_protocol::text::Name;
use quorate_protocol::time::LocalTime;

use crate::cluster::blackout;
use crate::cluster::roster::Roster;
use crate::cluster::voters::{Explanation, explain_wait};
use crate::config::MonitorConfig;
use crate::mutant::{MonitorRule, keeps};
use crate::record::{Incident, Record, Subject};
use crate::time::Now;

/// How long a service must be down before an incident is opened. A shorter gap is an ordinary
/// failover or restart.
const ABSENCE_MIN: Duration = Duration::from_secs(10);
/// How long a service may take to start or stop before an incident is opened. For its users, a slow
/// start or stop is an outage. A stop within the service's `stop` time is exempt (R298).
pub const TRANSITION_MAX: Duration = Duration::from_secs(40);
/// How long a service must run before its incidents end (R278).
///
/// A successful start alone proves little. Even a program that keeps crashing runs for a moment
/// after each start. And it takes the other nodes some seconds to test whether the service's
/// addresses are reachable.
const STEADY_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServiceSample {
    pub name: Name,
    pub condition: ServiceCondition,
    pub cause: OutageCause,
    /// Whether the command line of `quorate serve` defines the service, so that the commands for
    /// service files do not apply to it.
    pub is_from_command_line: bool,
}

impl ServiceSample {
    fn has_failed(&self) -> bool {
        use OutageCause::{Failure, ProgramFailure, SlowFailure};
        matches!(self.cause, Failure { .. } | SlowFailure { .. } | ProgramFailure { .. })
    }
}

/// Why a service is not running.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OutageCause {
    /// The service has failed on the master.
    Failure { master: Name },
    /// The service keeps failing some time after each start, and `master` is trying it (R305).
    SlowFailure { master: Name, advice: String },
    /// A program of `quorate run --restart` keeps failing.
    ProgramFailure { advice: String },
    /// No node acts as master.
    NoMaster,
    /// The master lacks the service's file, or was started without the program that other nodes have
    /// on their command line.
    MissingDefinition,
    /// The service has stopped, and the handover waits for another one. `advice` ends that wait.
    SlowHandover { advice: String },
    /// The cause is none of the above, or the service is running.
    Other,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceCondition {
    Running,
    /// The service is starting. An open incident stays open in this state. A new incident is opened
    /// only if the start takes too long.
    Starting,
    /// The service is being stopped on purpose, and is within its `stop` time. This opens no
    /// incident (R298).
    Draining,
    /// The service has stopped, and the handover waits for one that is `Draining`. This opens no
    /// incident. After a long wait the service is `Down`, since the beginning of the wait (R298).
    Waiting,
    /// The service is being stopped on purpose, but no `stop` time limits the wait. For example,
    /// the handover waits for a hook. This opens an incident only if it takes too long.
    ///
    /// The time spent stopping is not added to the downtime that follows. Otherwise a slow stop and
    /// a short gap before the restart could together open an incident.
    Stopping,
    /// A long stop has just used up the service's `stop` time, as the text describes. This opens an
    /// incident at once (R298).
    Overrun(String),
    /// A program keeps failing, and no other node has been tried yet. This opens no incident, but
    /// the time counts as downtime if the program fails there too (R301).
    Retrying,
    /// The service is down for the given reason.
    Down(String),
    /// The service is not running while the cluster is in maintenance. This state neither opens nor
    /// ends an incident (R273).
    Maintained,
    /// An operator has stopped the service.
    Stopped,
}

/// The latest sample of a service, together with how long it has been in that state.
#[derive(Clone, Debug)]
pub(crate) struct TrackedService {
    pub(crate) sample: ServiceSample,
    /// When the service began to run, or, if it is not running, when its absence began.
    since: LocalTime,
    /// The time of the service's first failure since it last ran for `STEADY_AFTER` without
    /// interruption.
    first_failure: Option<LocalTime>,
}

impl TrackedService {
    pub(crate) fn new(sample: ServiceSample, now: LocalTime) -> Self {
        let first_failure = sample.has_failed().then_some(now);
        Self { sample, since: now, first_failure }
    }

    /// Returns the updated state of this service after the sample `next`.
    pub(crate) fn followed_by(&self, next: ServiceSample, now: LocalTime) -> Self {
        use ServiceCondition::{Down, Maintained, Retrying, Stopped};

        // Keep the sample that shows the original cause of an outage, and ignore samples that only
        // show its after-effects. If this node becomes master, its alert must name the original
        // cause.
        if self.is_consequence_of_outage(&next) {
            return self.clone();
        }

        let mut since = if self.is_same_period(&next) { self.since } else { now };

        // An outage from slow failures ends only after a run of a minute, so the service was
        // already up a minute before this sample (R305).
        if matches!(self.sample.cause, OutageCause::SlowFailure { .. })
            && next.condition == ServiceCondition::Running
        {
            since = now.before(LONG_RUN);
        }

        // A service in a crash loop fails again before it has run steadily. Count its outage from
        // the first of these failures (R278). Planned downtimes, such as two moves between nodes in
        // a row, are not joined in this way.
        let is_settled = self.is_steady(now) || matches!(next.condition, Maintained | Stopped);
        let mut first_failure = if is_settled { None } else { self.first_failure };
        let has_failed = next.has_failed() && matches!(next.condition, Down(_) | Retrying);
        if has_failed && keeps(MonitorRule::CrashLoop) {
            since = since.min(*first_failure.get_or_insert(now));
        }

        Self { sample: next, since, first_failure }
    }

    /// Returns whether the service is already down, and the new sample `next` only shows an
    /// after-effect of that outage instead of a new cause.
    fn is_consequence_of_outage(&self, next: &ServiceSample) -> bool {
        use ServiceCondition::{Down, Draining, Stopping, Waiting};

        match (&self.sample.condition, &next.condition) {
            // A service that has failed is stopped before it moves to another node. It still counts
            // as down during that stop.
            (Down(_), Stopping) => true,
            // A runner that exits may stop a sound service just before the handover begins (R298).
            (Down(_), Draining | Waiting) => self.sample.cause != OutageCause::Other,
            (Down(_), Down(_)) => match next.cause {
                OutageCause::NoMaster => true,
                // After a service has failed, the master stops it and steps down. Samples taken
                // meanwhile have the cause `Other`, but are only an after-effect of the failure.
                OutageCause::Other | OutageCause::SlowHandover { .. } => self.sample.has_failed(),
                OutageCause::Failure { .. }
                | OutageCause::SlowFailure { .. }
                | OutageCause::ProgramFailure { .. }
                | OutageCause::MissingDefinition => false,
            },
            _ => false,
        }
    }

    /// Returns whether the sample `next` continues the run, stop or absence that began at `since`.
    fn is_same_period(&self, next: &ServiceSample) -> bool {
        use ServiceCondition::{
            Down, Draining, Maintained, Overrun, Retrying, Running, Starting, Stopped, Stopping,
            Waiting,
        };

        match self.sample.condition {
            Running => next.condition == Running,
            Draining | Overrun(_) => matches!(next.condition, Draining | Overrun(_)),
            Waiting => matches!(
                (&next.condition, &next.cause),
                (Waiting | Down(_), OutageCause::SlowHandover { .. })
            ),
            Stopping => next.condition == Stopping,
            // An absence continues through any attempts to start the service.
            Starting | Down(_) => matches!(next.condition, Starting | Down(_) | Stopping),
            // No incident is opened in these conditions, so their duration is not tracked.
            Retrying | Maintained | Stopped => false,
        }
    }

    /// Returns whether the service has been running for at least `STEADY_AFTER`.
    fn is_steady(&self, now: LocalTime) -> bool {
        self.sample.condition == ServiceCondition::Running && now.since(self.since) >= STEADY_AFTER
    }
}

/// Ends an incident about the service `name` if the service is running steadily. Withdraws the
/// incident if the service was stopped or removed.
pub(crate) fn end_if_settled(open: &mut Incident, name: &str, roster: &Roster, now: Now) {
    let Some(service) = roster.service(name) else {
        open.withdraw(now.wall);
        return;
    };

    if service.sample.condition == ServiceCondition::Stopped {
        open.withdraw(now.wall);
    } else if service.is_steady(now.local) {
        // The service has been running for a while, so end the incident. If the incident is about
        // an outage, backdate its end to the start of the service.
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
            // The advice may announce the next attempt to restart the service. Refresh it, so that
            // a reminder does not announce an attempt that has already happened.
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

/// Opens an incident if `service` has been unavailable for too long. `since` is when it became
/// unavailable.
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
        ServiceCondition::Overrun(reason) => (reason.as_str(), Duration::ZERO),
        ServiceCondition::Running
        | ServiceCondition::Draining
        | ServiceCondition::Waiting
        | ServiceCondition::Retrying
        | ServiceCondition::Maintained
        | ServiceCondition::Stopped => return,
    };
    let subject = Subject::Service(service.name.clone());

    // Open an incident only once the service has been unavailable for `delay`. Time without a
    // master (`vacant_for`) does not count, because it is reported separately as a lost quorum.
    // This also gives a new master the full `delay` to start the service.
    let mut began = now.wall_at(since);
    let vacant_for = record.watch.vacant_within(began, now.wall);
    if now.local.since(since) < vacant_for + delay
        || record.has_open_incident(&subject)
        || record.room_for_outages() == 0
    {
        return;
    }

    // After a blackout, in which all nodes were off, date the service's outage from the start of
    // the blackout.
    if !vacant_for.is_zero()
        && let Some(off_since) = blackout::began(roster)
    {
        began = began.min(off_since);
    }

    let incident = record.begin_incident(subject, reason.into(), now.wall);
    incident.since = began;
    incident.seen_by = vec![roster.node.clone()];
    describe(incident, service, reason, roster);
}

/// Rewrites the text of `incident` if the service `name` is down. During another attempt to start
/// the service, the recorded reason is more useful than the present state.
pub(crate) fn renew_reason(incident: &mut Incident, name: &Name, roster: &Roster) {
    if let Some(service) = roster.service(name)
        && let ServiceCondition::Down(reason) = &service.sample.condition
    {
        describe(incident, &service.sample, reason, roster);
    }
}

/// Sets the reason and the advice of `incident`, which is about an outage of `service`.
fn describe(incident: &mut Incident, service: &ServiceSample, reason: &str, roster: &Roster) {
    if let Some(holder) = roster.awaited.first() {
        let Explanation { reason, advice } = explain_wait(holder, &roster.node);
        incident.reason = reason.into();
        incident.advice = Some(advice.into());
        return;
    }

    // Only the lease owner runs this code, so `roster.master` normally names this node. If it is
    // `None` outside a handover, a local problem keeps this node from running services. Include
    // that problem in the alert.
    let is_handing_over = matches!(service.cause, OutageCause::SlowHandover { .. });
    let obstacle = if roster.master.is_none() && !is_handing_over {
        roster.own_obstacle.as_ref()
    } else {
        None
    };
    let reason = obstacle.map_or(reason.to_owned(), |own| format!("{reason}; {}", own.reason));
    let advice = if let Some(own) = obstacle {
        own.advice.clone()
    } else if matches!(service.condition, ServiceCondition::Down(_))
        || matches!(service.cause, OutageCause::ProgramFailure { .. })
    {
        advice_for_outage(service, roster)
    } else if matches!(service.condition, ServiceCondition::Overrun(_)) {
        advice_for_overrun(service)
    } else {
        format!("if that lasts, read the log of the service runner on {}", roster.node)
    };

    incident.reason = reason.into();
    incident.advice = Some(advice.into());
}

/// Returns the latest sample of the service `name`, if that service is down.
fn find_down<'a>(name: &Name, roster: &'a Roster) -> Option<&'a ServiceSample> {
    let service = &roster.service(name)?.sample;
    if matches!(service.condition, ServiceCondition::Down(_)) { Some(service) } else { None }
}

fn advice_for_overrun(service: &ServiceSample) -> String {
    if service.is_from_command_line {
        return "if it needs more time, restart each quorate serve with stop=TIME".to_owned();
    }
    format!("if it needs more time, run quorate service set {} stop=TIME", service.name)
}

fn advice_for_outage(service: &ServiceSample, roster: &Roster) -> String {
    if let OutageCause::SlowHandover { advice } | OutageCause::ProgramFailure { advice } =
        &service.cause
    {
        return advice.clone();
    }

    let name = &service.name;
    let node = &roster.node;
    let is_missing = service.cause == OutageCause::MissingDefinition;
    let repair = if let OutageCause::SlowFailure { advice, .. } = &service.cause {
        advice.clone()
    } else if is_missing && service.is_from_command_line {
        format!("restart quorate serve on {node} with `-- CMD`, or on every node without it")
    } else if is_missing {
        format!("run quorate service pull {name} on {node}, or quorate service remove {name}")
    } else if service.is_from_command_line {
        format!("read the daemon's log on {node}")
    } else {
        format!("run quorate service test {name} on {node}")
    };
    match &roster.next_step {
        Some(next) => format!("{next}. Meanwhile, {repair}"),
        None => repair,
    }
}
