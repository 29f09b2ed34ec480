//! The health of this node: runs the health command, counts results, objects to this node as master
//! while it is unhealthy or unknown, and reports each change. An unhealthy node stands last, and
//! can still be the last resort (R69).

use std::sync::{Arc, Mutex, MutexGuard};

use crossbeam_channel::Receiver;
use quorate_config::wire::codes::{Code, Severity};
use quorate_config::wire::control::HealthReport;
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::words::Vocabulary;
use quorate_protocol::fitness::Unfitness;
use quorate_protocol::types::Moment;
use quorate_system::clock;

use crate::core::objections::{Objection, ObjectionSource, Objections};
use crate::events::DaemonEvent;
use crate::health::command::PeriodicCommand;

pub(crate) mod rise_fall;
pub mod fitness;
pub mod freshness;
pub mod command;

use rise_fall::{Health, RiseFall};

/// The first objection.
const NOT_CHECKED: &str = "not checked yet";

/// The current health, for `status`.
#[derive(Debug)]
pub(crate) struct HealthWatch {
    command: String,
    objections: Arc<Objections>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    tally: RiseFall,
    since: Moment,
    /// Why the last run failed, if it did.
    reason: Option<String>,
}

impl HealthWatch {
    /// The health of `command` is unknown at first, which is an objection.
    pub(crate) fn new(command: String, tally: RiseFall, objections: Arc<Objections>) -> Self {
        let not_checked =
            Objection { unfitness: Unfitness::Starting, reason: NOT_CHECKED.to_owned() };
        objections.object_as(ObjectionSource::Health, not_checked);
        let state = Mutex::new(State { tally, since: clock::now(), reason: None });
        Self { command, objections, state }
    }

    /// Runs the command until `stop` closes. `on_event` is called for each change.
    pub(crate) fn run(
        &self,
        command: &PeriodicCommand,
        stop: &Receiver<()>,
        on_event: impl Fn(DaemonEvent),
    ) {
        command.repeat(stop, |_, result| {
            if let Some(daemon_event) = self.record_result(result.err()) {
                on_event(daemon_event);
            }
        });
    }

    /// Processes the result of one run: success, or the reason of a failure. Returns an event if
    /// the health changed.
    pub(crate) fn record_result(&self, reason: Option<String>) -> Option<DaemonEvent> {
        let mut state = self.state();
        let changed = state.tally.count(reason.is_none());
        let (against, need) = state.tally.against();
        match &reason {
            Some(reason) if against == 1 => {
                log::warn!("health: {reason} (failure {against} of {need})");
            }
            Some(reason) => log::debug!("health: {reason}"),
            None => {}
        }
        let health = state.tally.health();
        if changed.is_some() {
            state.since = clock::now();
        }
        state.reason.clone_from(&reason);
        drop(state);
        match (health, reason) {
            (Health::Healthy, _) => self.objections.withdraw(ObjectionSource::Health),
            (Health::Unhealthy, Some(reason)) => {
                self.objections.object(ObjectionSource::Health, reason)
            }
            // It recovers, but is not healthy yet: the last objection stays.
            (Health::Unhealthy | Health::Unknown, _) => {}
        }
        changed.map(|health| self.daemon_event(health))
    }

    fn daemon_event(&self, health: Health) -> DaemonEvent {
        let command = &self.command;
        let reason = self.state().reason.clone();
        let (severity, message) = match reason {
            Some(reason) => (Severity::Warning, format!("{}: {command}: {reason}", health.word())),
            None => (Severity::Info, format!("{}: {command} succeeded", health.word())),
        };
        DaemonEvent::new(Code::HealthChanged, message).with_severity(severity)
    }

    /// The report for `status`.
    pub(crate) fn report(&self, now: Moment) -> HealthReport {
        let state = self.state();
        let (against, need) = state.tally.against();
        HealthReport {
            command: self.command.clone(),
            state: state.tally.health().into(),
            since_ms: milliseconds(now.waited_since(state.since)),
            against,
            need,
            reason: state.reason.clone(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic under the lock ends the process")
    }
}
