//! Runs the `event` hook for every event, in order and one run at a time.
//!
//! The hook has its own thread and supervisor, so it never delays the rest of the daemon. If the
//! hook is too slow, events are dropped, and an `events-lost` event tells it how many.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use log::Level;
use quorate_protocol::types::Term;
use quorate_settings::hooks::HookName;
use quorate_supervisor::hooks::messages::HookExit;
use quorate_system::clock;
use quorate_system::logger::repeated;
use quorate_wire::control::EventReport;

use crate::core::driver::Driver;
use crate::events::EventStream;
use crate::hooks::config::HookConfig;
use crate::hooks::invocation::{HookTrigger, InvocationBuilder, role_of};
use crate::hooks::outcome::{self, HookOutcome};
use crate::hooks::runner::HookRunner;

/// How long the thread sleeps if there are no events.
const IDLE: Duration = Duration::from_hours(1);

/// The thread that runs the `event` hook.
#[derive(Debug)]
pub(crate) struct EventHook {
    driver: Arc<Driver>,
    hook_config: Arc<HookConfig>,
    invocation_builder: InvocationBuilder,
    /// The events that occurred before this thread started.
    backlog: Vec<Arc<EventReport>>,
    /// The events that occur after those in `backlog`.
    events: EventStream,
    hook_runner: HookRunner,
}

impl EventHook {
    /// Subscribes to the daemon's events. `socket` is the control socket's path, which is passed to
    /// the hook.
    pub(crate) fn new(driver: Arc<Driver>, hook_config: Arc<HookConfig>, socket: &Path) -> Self {
        let (backlog, events) = driver.follow_events();
        let invocation_builder = InvocationBuilder::new(socket, None);
        let hook_runner = HookRunner::new(hook_config.limits());
        Self { driver, hook_config, invocation_builder, backlog, events, hook_runner }
    }

    /// Runs the hook for each event, until the event stream is closed.
    pub(crate) fn run(mut self) {
        for event in std::mem::take(&mut self.backlog) {
            self.run_hook(&event);
        }

        loop {
            match self.events.next(IDLE, clock::wall_text) {
                Ok(event) => self.run_hook(&event),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Runs the `event` hook for `event` and waits for it to end. Does nothing if the hook is not
    /// configured.
    fn run_hook(&mut self, event: &EventReport) {
        let hooks = self.hook_config.read();
        let status = self.driver.status();
        self.invocation_builder.note_master(&status);
        let role = role_of(&status);

        let trigger = HookTrigger {
            hook: HookName::Event,
            event: &event.code,
            role,
            term: Term(event.term),
            seq: event.seq,
            reason: event.reason.as_deref(),
            lost: Some(event.lost),
        };

        let result = match self.invocation_builder.spec(event.seq, trigger, &hooks, &status) {
            // No `event` hook is configured.
            Ok(None) => return,
            Ok(Some(spec)) => {
                let is_wanted = || true;
                self.hook_runner.run_to_end(HookName::Event, &spec, is_wanted)
            }
            Err(why) => Err(io::Error::other(why)),
        };

        // The next run receives this role as the previous role.
        self.invocation_builder.record_applied_role(Some(role));

        match result {
            Ok(Some(ran)) => self.record_outcome(&ran),
            // `None` means that the run was cancelled, which never happens to this hook.
            Ok(None) => {}
            Err(error) => {
                let code = &event.code;
                repeated(Level::Warn, format!("cannot run hook event for {code}: {error}"));
            }
        }
    }

    /// Counts a completed run in the metrics, and logs its result. The result is not reported as an
    /// event, because that would run the hook again, in an endless loop.
    fn record_outcome(&self, ran: &HookOutcome) {
        let counters = self.driver.counters();
        counters.count_hook_run(HookName::Event, outcome::result(ran.end), ran.took_ms);

        if let Some(daemon_event) = outcome::daemon_event(HookName::Event, ran) {
            log::log!(log_level(ran.end), "{}", daemon_event.message);
        }
    }
}

fn log_level(end: HookExit) -> Level {
    if end.is_success() { Level::Debug } else { Level::Warn }
}
