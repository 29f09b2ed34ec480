//! Runs hooks that are not part of mastership, one at a time, with a supervisor of its own. A run
//! that is no longer wanted is aborted.

use std::io;
use std::time::Duration;

use quorate_config::settings::hooks::HookName;
use quorate_supervisor::channel::ChannelMessage;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::hooks::messages::{HookCommand, HookReport, HookSpec};
use quorate_system::poll::{Deadline, Interest, wait};

use crate::hooks::outcome::{self, HookOutcome};

/// How long after its timeout a run may take before its supervisor is given up.
const LATE: Duration = Duration::from_secs(10);
/// How often to check whether a run is still wanted.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Runs hooks, one at a time.
#[derive(Debug)]
pub(super) struct HookRunner {
    limits: ChildLimits,
    supervisor: Option<HookSupervisorHandle>,
    /// Supervisors that were given up and are not reaped yet.
    lost: Vec<HookSupervisorHandle>,
}

impl HookRunner {
    /// Its programs have `limits`.
    pub(super) fn new(limits: ChildLimits) -> Self {
        Self { limits, supervisor: None, lost: Vec::new() }
    }

    /// Completes one run; none if it was no longer wanted, in which case nothing of it continues.
    pub(super) fn perform(
        &mut self,
        hook: HookName,
        spec: &HookSpec,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<Option<HookOutcome>> {
        self.lost.retain(|supervisor| !supervisor.is_reaped());
        let outcome = self.run(hook, spec, is_wanted);
        if !matches!(outcome, Ok(Some(_))) {
            self.lost.extend(self.supervisor.take().inspect(HookSupervisorHandle::kill));
        }
        outcome
    }

    fn run(
        &mut self,
        hook: HookName,
        spec: &HookSpec,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<Option<HookOutcome>> {
        let supervisor = match self.supervisor.take() {
            Some(supervisor) => supervisor,
            None => HookSupervisorHandle::start(None, self.limits, None)?,
        };
        let supervisor = self.supervisor.insert(supervisor);
        if !supervisor.send(&HookCommand::Run(spec.clone())) {
            return Err(io::Error::other("its supervisor does not accept commands"));
        }
        let deadline = Deadline::after(Duration::from_millis(spec.timeout_ms) + LATE);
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
                    wait(&*supervisor, Interest::Reading, Deadline::after(ASK_EVERY))?;
                }
            }
        }
    }
}
