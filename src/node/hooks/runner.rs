//! Runs the hooks that do not depend on the master's lease (`event` and `fence`), one at a time.
//!
//! Each `HookRunner` has its own supervisor process. A run is aborted when the caller does not need
//! it any more.

use std::io;
use std::time::Duration;

use quorate_settings::hooks::HookName;
use quorate_supervisor::channel::ChannelMessage;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::hooks::messages::{HookCommand, HookReport, HookSpec};
use quorate_system::poll::{Deadline, Interest, wait};

use crate::hooks::outcome::{self, HookOutcome};

/// How long after a hook's timeout the runner still waits for a report. After that, the supervisor
/// counts as hung.
const REPORT_GRACE: Duration = Duration::from_secs(10);
/// The interval at which the runner checks whether the caller still needs the current run.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs hooks, one at a time.
#[derive(Debug)]
pub(super) struct HookRunner {
    limits: ChildLimits,
    /// The supervisor process. It is started for the first run, and reused for later runs.
    supervisor: Option<HookSupervisorHandle>,
    /// Supervisors that have been killed, but not reaped yet.
    lost: Vec<HookSupervisorHandle>,
}

impl HookRunner {
    /// Creates a runner whose hooks run with the resource limits `limits`.
    pub(super) fn new(limits: ChildLimits) -> Self {
        Self { limits, supervisor: None, lost: Vec::new() }
    }

    /// Runs `hook` and waits for it to end. If `is_wanted` returns false first, kills the hook with
    /// all its processes and returns `None`.
    pub(super) fn run_to_end(
        &mut self,
        hook: HookName,
        spec: &HookSpec,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<Option<HookOutcome>> {
        self.lost.retain(|supervisor| !supervisor.is_reaped());

        let outcome = self.run(hook, spec, is_wanted);

        // After an abort or an error, the hook may still be running, so kill its supervisor.
        let has_completed = matches!(outcome, Ok(Some(_)));
        if !has_completed && let Some(supervisor) = self.supervisor.take() {
            supervisor.kill();
            self.lost.push(supervisor);
        }
        outcome
    }

    /// Orders the supervisor to run `spec`, and processes its reports until the run has ended.
    /// Returns `None` if `is_wanted` returns false first.
    fn run(
        &mut self,
        hook: HookName,
        spec: &HookSpec,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<Option<HookOutcome>> {
        // Reuse the supervisor of the previous run, or start a new one.
        let supervisor = match self.supervisor.take() {
            Some(supervisor) => supervisor,
            None => HookSupervisorHandle::start(None, self.limits, None)?,
        };
        let supervisor = self.supervisor.insert(supervisor);

        if !supervisor.send(&HookCommand::Run(spec.clone())) {
            return Err(io::Error::other("its supervisor does not accept commands"));
        }

        let deadline = Deadline::after(Duration::from_millis(spec.timeout_ms) + REPORT_GRACE);
        loop {
            match supervisor.try_receive() {
                ChannelMessage::Received(HookReport::Line { text, .. }) => {
                    outcome::line(hook, &text)
                }
                ChannelMessage::Received(HookReport::Ended { id, end, last, dropped, took_ms })
                    if id == spec.id =>
                {
                    return Ok(Some(HookOutcome { end, last, dropped, took_ms }));
                }
                ChannelMessage::Received(HookReport::Failed { words }) => {
                    return Err(io::Error::other(words));
                }
                // The remaining reports do not concern this run.
                ChannelMessage::Received(
                    HookReport::Ready { .. }
                    | HookReport::Waits { .. }
                    | HookReport::Ended { .. }
                    | HookReport::Gone
                    | HookReport::Beat,
                ) => {}
                ChannelMessage::End => return Err(io::Error::other("its supervisor exited")),
                ChannelMessage::Nothing if deadline.has_passed() => {
                    return Err(io::Error::other("its supervisor stopped responding"));
                }
                ChannelMessage::Nothing if !is_wanted() => return Ok(None),
                ChannelMessage::Nothing => {
                    wait(&*supervisor, Interest::Reading, Deadline::after(CANCEL_POLL_INTERVAL))?;
                }
            }
        }
    }
}
