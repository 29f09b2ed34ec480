//! The `event` hook, with a supervisor of its own: every event in order, one at a time. It delays
//! nothing else. If it is too slow, events are dropped, and an `events-lost` event tells it how
//! many.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::RecvTimeoutError;
use log::Level;
use quorate_config::settings::hooks::HookName;
use quorate_config::wire::control::EventReport;
use quorate_protocol::types::Term;
use quorate_supervisor::hooks::messages::HookExit;
use quorate_system::clock;

use crate::core::driver::Driver;
use crate::events::EventStream;
use crate::events::logger::repeated;
use crate::hooks::config::HookConfig;
use crate::hooks::invocation::{HookTrigger, InvocationBuilder, role_of};
use crate::hooks::outcome;
use crate::hooks::runner::HookRunner;

/// How long the thread sleeps if there are no events.
const IDLE: Duration = Duration::from_secs(3600);

/// The thread that runs the `event` hook.
#[derive(Debug)]
pub(crate) struct EventHook {
    driver: Arc<Driver>,
    hook_config: Arc<HookConfig>,
    invocation_builder: InvocationBuilder,
    /// Events from before the thread started, then all that follow.
    kept: Vec<Arc<EventReport>>,
    news: EventStream,
    hook_runner: HookRunner,
}

impl EventHook {
    /// Reports events from now on. Hooks reach the daemon at `socket`.
    pub(crate) fn new(driver: Arc<Driver>, hook_config: Arc<HookConfig>, socket: &Path) -> Self {
        let (kept, news) = driver.follow_events();
        let invocation_builder = InvocationBuilder::new(socket, None);
        let hook_runner = HookRunner::new(hook_config.limits());
        Self { driver, hook_config, invocation_builder, kept, news, hook_runner }
    }

    /// Runs the thread, until no event can come any more.
    pub(crate) fn run(mut self) {
        for event in std::mem::take(&mut self.kept) {
            self.run_hook(&event);
        }
        loop {
            match self.news.next(IDLE, clock::wall_text) {
                Ok(event) => self.run_hook(&event),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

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
        let ran = match self.invocation_builder.spec(event.seq, trigger, &hooks, &status) {
            Ok(None) => return,
            Ok(Some(spec)) => self.hook_runner.perform(HookName::Event, &spec, || true),
            Err(why) => Err(io::Error::other(why)),
        };
        self.invocation_builder.is_now(Some(role));
        match ran {
            // This run causes no event itself, since the hook would be run for that too, without
            // end.
            Ok(None) => {}
            Ok(Some(ran)) => {
                let counters = self.driver.counters();
                counters.ran(HookName::Event, outcome::result(ran.end), ran.took_ms);
                outcome::daemon_event(HookName::Event, &ran)
                    .into_iter()
                    .for_each(|daemon_event| log::log!(level(ran.end), "{}", daemon_event.message));
            }
            Err(error) => {
                let code = &event.code;
                repeated(Level::Warn, format!("cannot run hook event for {code}: {error}"));
            }
        }
    }
}

fn level(end: HookExit) -> Level {
    if end.is_success() { Level::Debug } else { Level::Warn }
}
