//! Tracks the health of this node by running its `health` command.
//!
//! While the node is unhealthy or has not been checked yet, this module marks it as unfit to be
//! master by raising an *objection*. Each change of health is reported as an event. An unhealthy
//! node is the last to run for election, but can still be elected as a last resort (R69).

use std::sync::{Arc, Mutex, MutexGuard};

use crossbeam_channel::Receiver;
use quorate_health::rise_fall::{Health, RiseFall};
use quorate_protocol::fitness::Unfitness;
use quorate_protocol::types::Moment;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::clock;
use quorate_wire::codes::{Code, Severity};
use quorate_wire::control::HealthReport;
use quorate_wire::json::milliseconds;
use quorate_wire::words::Vocabulary;

use crate::core::objections::{Objection, ObjectionSource, Objections};
use crate::health::command::PeriodicCommand;

pub mod fitness;
pub mod freshness;
pub mod command;

/// The reason that is shown for this node being unfit to be master before the health command's
/// first result.
const NOT_CHECKED: &str = "not checked yet";

/// Runs the health command, and keeps track of the node's current health.
#[derive(Debug)]
pub(crate) struct HealthWatch {
    /// The program of the health command, for reports and messages.
    command: String,
    objections: Arc<Objections>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The current health, and the count of results that contradict it.
    rise_fall: RiseFall,
    /// When the health last changed.
    since: Moment,
    /// Why the last run failed, if it did.
    reason: Option<String>,
}

impl HealthWatch {
    /// Creates a watch for `command`. Until the first result arrives, the health is unknown, and
    /// the node is marked as unfit to be master.
    pub(crate) fn new(command: String, rise_fall: RiseFall, objections: Arc<Objections>) -> Self {
        let not_checked =
            Objection { unfitness: Unfitness::Starting, reason: NOT_CHECKED.to_owned() };
        objections.raise_as(ObjectionSource::Health, not_checked);

        let state = Mutex::new(State { rise_fall, since: clock::now(), reason: None });
        Self { command, objections, state }
    }

    /// Runs `command` periodically until the `stop` channel closes. `on_event` is called for each
    /// change of health.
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

    /// Records the result of one run. `reason` is the error message, or `None` if the run has
    /// succeeded. Returns an event if the health has changed.
    pub(crate) fn record_result(&self, reason: Option<String>) -> Option<DaemonEvent> {
        let mut state = self.state();
        let new_health = state.rise_fall.count(reason.is_none());

        // Warn about the first failure of a healthy node, and log other failures at debug level.
        // `against` is the number of results in a row that contradict the current health, and
        // `need` is how many it takes to change the health.
        let (against, need) = state.rise_fall.contrary_streak();
        match &reason {
            Some(reason) if against == 1 => {
                log::warn!("health: {reason} (failure {against} of {need})");
            }
            Some(reason) => log::debug!("health: {reason}"),
            None => {}
        }

        let health = state.rise_fall.health();
        if new_health.is_some() {
            state.since = clock::now();
        }
        state.reason.clone_from(&reason);
        drop(state);

        // Mark this node as unfit to be master while it is unhealthy, and clear that mark once it
        // is healthy.
        match (health, reason) {
            (Health::Healthy, _) => self.objections.withdraw(ObjectionSource::Health),
            (Health::Unhealthy, Some(reason)) => {
                self.objections.raise(ObjectionSource::Health, reason)
            }
            // The command has succeeded, but not yet often enough in a row for the node to count as
            // healthy. Keep the last objection.
            (Health::Unhealthy | Health::Unknown, _) => {}
        }

        new_health.map(|health| self.daemon_event(health))
    }

    /// Builds the event that reports a change to `health`.
    fn daemon_event(&self, health: Health) -> DaemonEvent {
        let command = &self.command;
        let reason = self.state().reason.clone();
        let (severity, message) = match reason {
            Some(reason) => (Severity::Warning, format!("{}: {command}: {reason}", health.word())),
            None => (Severity::Info, format!("{}: {command} succeeded", health.word())),
        };
        DaemonEvent::new(Code::HealthChanged, message).with_severity(severity)
    }

    /// Returns the report on this node's health for `quorate status`.
    pub(crate) fn report(&self, now: Moment) -> HealthReport {
        let state = self.state();
        let (against, need) = state.rise_fall.contrary_streak();

        HealthReport {
            command: self.command.clone(),
            state: state.rise_fall.health().into(),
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
