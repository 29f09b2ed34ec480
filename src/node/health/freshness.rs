//! Tracks the *position* of this node's data, a number that tells how recent the data is.
//!
//! The position comes either from the output of the `position` command, or from a local program
//! that calls `quorate set-position`, but never from both.

use std::sync::{Arc, Mutex, MutexGuard};

use crossbeam_channel::Receiver;
use quorate_health::position::parse_position;
use quorate_protocol::outlook::PrintedPosition;
use quorate_protocol::types::Moment;
use quorate_system::clock;
use quorate_wire::control::FreshnessReport;
use quorate_wire::json::milliseconds;

use crate::core::objections::Objections;
use crate::health::command::PeriodicCommand;

/// The source of the data position.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Origin {
    /// Neither a command nor a program reports a position.
    None,
    /// A local program reports the position with `quorate set-position`.
    Pushed,
    /// The position is the output of the command with this name.
    Command(String),
}

/// The current position of this node's data, which tells how recent the data is.
#[derive(Debug)]
pub struct Freshness {
    objections: Arc<Objections>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    origin: Origin,
    /// The position, or `None` if it is unknown.
    value: Option<PrintedPosition>,
    /// When the position was last updated.
    at: Moment,
    /// The error message of the command's last run, if that run has failed.
    reason: Option<String>,
}

impl Freshness {
    /// Creates the state with an unknown position. `command` names the `position` command of
    /// node.yaml, if there is one.
    pub fn new(command: Option<String>, objections: Arc<Objections>) -> Self {
        let origin = command.map_or(Origin::None, Origin::Command);
        let state = State { origin, value: None, at: clock::now(), reason: None };
        Self { objections, state: Mutex::new(state) }
    }

    /// Runs `command` at its interval, and also for each message on `requests`, until that channel
    /// closes.
    ///
    /// After the result of a run has been recorded, `on_sample` is called with the time at which
    /// the run began.
    pub fn run(
        &self,
        command: &PeriodicCommand,
        requests: &Receiver<()>,
        on_sample: impl Fn(Moment),
    ) {
        command.repeat(requests, |began, result| {
            self.record_result(result.and_then(|printed| parse_position(&printed)));
            on_sample(began);
        });
    }

    /// Records the result of one run of the command: either the position or an error message.
    pub(crate) fn record_result(&self, result: Result<PrintedPosition, String>) {
        let value = result.as_ref().ok().copied();
        let reason = result.err();

        let mut state = self.state();
        // Log only the transitions between success and failure.
        match &reason {
            Some(reason) if state.reason.is_none() => {
                log::warn!("position: unknown, which counts as lowest: {reason}");
            }
            None if state.reason.is_some() => log::info!("position: known again"),
            Some(_) | None => {}
        }

        state.value = value;
        state.reason = reason;
        state.at = clock::now();
        drop(state);

        self.objections.set_freshness(value);
    }

    /// Makes `command`, the `position` command of a service, the source of this node's data
    /// position (a number that tells how recent the data is). `None` removes the source. In both
    /// cases, the position is reset to unknown.
    pub(crate) fn set_command(&self, command: Option<String>) {
        let origin = command.map_or(Origin::None, Origin::Command);
        *self.state() = State { origin, value: None, at: clock::now(), reason: None };
        self.objections.set_freshness(None);
    }

    /// Sets the position to a value that a local program reports. Fails if the position comes from
    /// a command.
    pub fn push(&self, value: u64) -> Result<(), String> {
        let mut state = self.state();
        if let Origin::Command(command) = &state.origin {
            return Err(format!(
                "the position comes from the `position` command in node.yaml, {command}: to set \
                 it by hand, remove that command and restart the daemon"
            ));
        }

        state.origin = Origin::Pushed;
        let value = PrintedPosition::from(value);
        state.value = Some(value);
        state.at = clock::now();
        drop(state);

        self.objections.set_freshness(Some(value));
        Ok(())
    }

    /// Returns whether a local program reports the position, with `quorate set-position`.
    pub(crate) fn is_pushed(&self) -> bool {
        self.state().origin == Origin::Pushed
    }

    /// Returns the report for `quorate status`, or `None` if the position has no source.
    pub fn report(&self, now: Moment) -> Option<FreshnessReport> {
        let state = self.state();
        let from = match &state.origin {
            Origin::None => return None,
            Origin::Pushed => "set-position".to_owned(),
            Origin::Command(command) => command.clone(),
        };

        Some(FreshnessReport {
            value: state.value.map(|printed| printed.value),
            floor: state.value.and_then(|printed| printed.floor),
            from,
            age_ms: milliseconds(now.waited_since(state.at)),
            reason: state.reason.clone(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic under the lock ends the process")
    }
}
