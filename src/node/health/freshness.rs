//! How fresh this node's data is: the output of its position command, or what a local program last
//! reported; never both.

use std::sync::{Arc, Mutex, MutexGuard};

use crossbeam_channel::Receiver;
use quorate_config::settings;
use quorate_config::wire::control::FreshnessReport;
use quorate_config::wire::json::milliseconds;
use quorate_protocol::types::Moment;
use quorate_supervisor::oneshot::last_line;
use quorate_system::clock;

use crate::core::objections::Objections;
use crate::health::command::PeriodicCommand;

/// The source of the value.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Origin {
    None,
    /// A client of `quorate set-position`.
    Pushed,
    /// This command of node.yaml.
    Command(String),
}

/// The current value, for `status`.
#[derive(Debug)]
pub struct Freshness {
    objections: Arc<Objections>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    origin: Origin,
    value: Option<u64>,
    at: Moment,
    /// Why the value is unknown.
    reason: Option<String>,
}

impl Freshness {
    /// Starts with an unknown value; `command` of node.yaml will provide it, if there is one.
    pub fn new(command: Option<String>, objections: Arc<Objections>) -> Self {
        let origin = command.map_or(Origin::None, Origin::Command);
        let state = State { origin, value: None, at: clock::now(), reason: None };
        Self { objections, state: Mutex::new(state) }
    }

    /// Runs the command at its interval and for each of the `requests`, until those close. After
    /// the result is reported, `on_sample` gets the time at which the run began.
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

    /// Processes the result of one run: the value, or why it is unknown.
    pub(crate) fn record_result(&self, result: Result<u64, String>) {
        let (value, reason) = match result {
            Ok(value) => (Some(value), None),
            Err(reason) => (None, Some(reason)),
        };
        let mut state = self.state();
        match &reason {
            Some(reason) if state.reason.is_none() => {
                log::warn!("position: unknown, which counts as lowest: {reason}");
            }
            None if state.reason.is_some() => log::info!("position: known again"),
            Some(_) | None => {}
        }
        (state.value, state.reason, state.at) = (value, reason, clock::now());
        drop(state);
        self.objections.set_freshness(value);
    }

    /// Makes the `position` of a service the source, or ends that. The value is unknown then.
    pub(crate) fn set_command(&self, command: Option<String>) {
        let origin = command.map_or(Origin::None, Origin::Command);
        *self.state() = State { origin, value: None, at: clock::now(), reason: None };
        self.objections.set_freshness(None);
    }

    /// Sets the value that a program reports.
    pub fn push(&self, value: u64) -> Result<(), String> {
        let mut state = self.state();
        if let Origin::Command(command) = &state.origin {
            return Err(format!(
                "the position comes from the `position` command in node.yaml, {command}: to set \
                 it by hand, remove that command and restart the daemon"
            ));
        }
        (state.origin, state.value, state.at) = (Origin::Pushed, Some(value), clock::now());
        drop(state);
        self.objections.set_freshness(Some(value));
        Ok(())
    }

    /// Whether a program reports the value.
    pub(crate) fn is_pushed(&self) -> bool {
        self.state().origin == Origin::Pushed
    }

    /// The report for `status`; none without a source.
    pub fn report(&self, now: Moment) -> Option<FreshnessReport> {
        let state = self.state();
        let from = match &state.origin {
            Origin::None => return None,
            Origin::Pushed => "set-position".to_owned(),
            Origin::Command(command) => command.clone(),
        };
        Some(FreshnessReport {
            value: state.value,
            from,
            age_ms: milliseconds(now.waited_since(state.at)),
            reason: state.reason.clone(),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic under the lock ends the process")
    }
}

/// Parses the integer that a program printed, possibly in quotes, and in the encoding and with the
/// line ends of any system.
pub(crate) fn parse_position(printed: &[u8]) -> Result<u64, String> {
    let text = settings::text(printed, "output").unwrap_or_default();
    let text = text.trim();
    let in_quotes = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    let text = in_quotes('"').or_else(|| in_quotes('\'')).unwrap_or(text).trim();
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(value) if is_number => Ok(value),
        Ok(_) | Err(_) => Err(match last_line(printed) {
            None => "it printed nothing".to_owned(),
            Some(line) if is_number => format!("it printed {line}, larger than {}", u64::MAX),
            Some(line) => format!("it printed `{line}`, which is not a whole number"),
        }),
    }
}
