//! The health of this node: runs the health command, counts results, objects to this node as master
//! while it is unhealthy or unknown, and reports each change. An unhealthy node stands last, and
//! can still be the last resort (R69).

use std::sync::{Arc, Mutex, MutexGuard};

use crossbeam_channel::Receiver;

use crate::daemon::core::objections::{Objection, ObjectionSource, Objections};
use crate::daemon::events::DaemonEvent;
use crate::daemon::health::probe::Probe;
use crate::protocol::fitness::Unfitness;
use crate::protocol::types::Moment;
use crate::system::clock;
use crate::wire::codes::{Code, Severity};
use crate::wire::control::HealthReport;
use crate::wire::json::milliseconds;

pub mod rise_fall;
pub mod fitness;
pub mod freshness;
pub mod probe;

use rise_fall::{Health, RiseFall};

/// The first objection.
const UNASKED: &str = "not checked yet";

/// The current health, for `status`.
#[derive(Debug)]
pub struct HealthWatch {
    command: String,
    objections: Arc<Objections>,
    facts: Mutex<Facts>,
}

#[derive(Debug)]
struct Facts {
    tally: RiseFall,
    since: Moment,
    /// Why the last run failed, if it did.
    reason: Option<String>,
}

impl HealthWatch {
    /// The health of `command` is unknown at first, which is an objection.
    pub fn new(command: String, tally: RiseFall, objections: Arc<Objections>) -> Self {
        let unasked = Objection { unfitness: Unfitness::Starting, reason: UNASKED.to_owned() };
        objections.object_as(ObjectionSource::Health, unasked);
        let facts = Mutex::new(Facts { tally, since: clock::now(), reason: None });
        Self { command, objections, facts }
    }

    /// Runs the command until `stop` closes. `say` is called for each change.
    pub fn run(&self, mut probe: Probe, stop: &Receiver<()>, say: impl Fn(DaemonEvent)) {
        probe.run(stop, |_, answer| {
            if let Some(daemon_event) = self.judge(answer.err()) {
                say(daemon_event);
            }
        });
    }

    /// Processes the result of one run: success, or the reason of a failure. Returns an event if
    /// the health changed.
    pub fn judge(&self, reason: Option<String>) -> Option<DaemonEvent> {
        let mut facts = self.facts();
        let turned = facts.tally.count(reason.is_none());
        let (against, need) = facts.tally.against();
        match &reason {
            Some(reason) if against == 1 => {
                log::warn!("health: {reason} (failure {against} of {need})");
            }
            Some(reason) => log::debug!("health: {reason}"),
            None => {}
        }
        let health = facts.tally.health();
        if turned.is_some() {
            facts.since = clock::now();
        }
        facts.reason.clone_from(&reason);
        drop(facts);
        match (health, reason) {
            (Health::Healthy, _) => self.objections.withdraw(ObjectionSource::Health),
            (Health::Unhealthy, Some(reason)) => {
                self.objections.object(ObjectionSource::Health, reason)
            }
            // It recovers, but is not healthy yet: the last objection stays.
            (Health::Unhealthy | Health::Unknown, _) => {}
        }
        turned.map(|health| self.daemon_event(health))
    }

    fn daemon_event(&self, health: Health) -> DaemonEvent {
        let command = &self.command;
        let reason = self.facts().reason.clone();
        let (severity, message) = match reason {
            Some(reason) => (Severity::Warning, format!("{}: {command}: {reason}", health.word())),
            None => (Severity::Info, format!("{}: {command} succeeded", health.word())),
        };
        DaemonEvent::new(Code::HealthChanged, message).with_severity(severity)
    }

    /// The report for `status`.
    pub fn report(&self, now: Moment) -> HealthReport {
        let facts = self.facts();
        let (against, need) = facts.tally.against();
        HealthReport {
            command: self.command.clone(),
            state: facts.tally.health().word().to_owned(),
            since_ms: milliseconds(now.waited_since(facts.since)),
            against,
            need,
            reason: facts.reason.clone(),
        }
    }

    fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().expect("a panic under the lock ends the process")
    }
}
