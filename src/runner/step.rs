//! Runs one step of a service under a supervisor process.
//!
//! There are two kinds of supervisor. A `command` step, which is a long-running program, uses the
//! same supervisor as `quorate run`. Script and unit steps use the hook supervisor, which runs
//! their `start`, `check` and `stop` programs. The hook supervisor gets the `stop` program in
//! advance, and runs it on its own if the lease expires or the runner dies. The code calls this
//! forced stop *undo*.
//!
//! The lease gives each step two deadlines, its `Limits`. At `until`, the supervisor begins a
//! forced stop. At `kill`, it kills all remaining processes. Each renewal of the lease moves both.
//!
//! A `StepRun` passes through the following stages, which are described at `Stage`:
//!
//! ```text
//! preparing ──► starting ──► started ──► stopping ──► disarmed ──► closing ──► ended
//!                  │            │           │                        ▲
//!                  └────────────┴───────────┴───────► undoing ───────┘
//! ```
//!
//! A step takes the lower path if the lease is lost, or if it has to stop while `start` is still
//! running. A `command` step skips `disarmed` and `undoing`, and also `starting` unless it has
//! containers. A *cleanup* is a run that only executes `stop`, for a step whose original supervisor
//! is gone.
//!
//! The stage determines which `Supervisor` the run has. It is `Launching` only while preparing, and
//! `Closed` exactly in the last two stages.
//!
//! `stop` and `set_limits` only record a request. In each round, `Host` then calls
//! `await_supervisor` and `advance`, which act on it. For a closing step, `Host` also calls
//! `take_abandoned`, `reap` and `sweep`, in this order, because a supervisor's children become
//! orphans only when it has exited.
//!
//! These flags are independent of the stage:
//!
//! | flag | is set when | is cleared when |
//! |---|---|---|
//! | `is_ready` | the hook supervisor accepts commands | the step is cancelled while preparing |
//! | `wants_stop` | `stop` is called, or a `command` step loses the lease | never |
//! | `needs_undo` | the supervisor is armed with a `stop` program, or the run is a cleanup | that program succeeds |
//! | `has_run_stop` | the `stop` program has ended | never |
//! | `is_verified` | a check passes, or a step without a check has started | a check fails |
//!
//! A run keeps only its first `failure`, with two exceptions for scripts and units:
//!
//! - A failure that comes from failed checks (`FailureCause::WentDown`) is cleared by a check that
//!   passes, and is replaced by a failure of any other kind.
//! - A failure of the `stop` program replaces any earlier failure.
//!
//! The child module `hook_driver` drives script and unit steps. `programs` builds the command
//! lines, `prestart` launches a supervisor during an election, and `unit_restarts` follows what the
//! init system does with a unit.

mod hook_driver;
pub(super) mod prestart;
pub(super) mod programs;
mod unit_restarts;

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::runner::definition::{Role, START_TIMEOUT, Step};
use quorate_protocol::runner::effects::{FailureCause, RunId, StepFailure, StepProgress};
use quorate_protocol::runner::lease::Limits;
use quorate_protocol::runner::record::AppliedStep;
use quorate_protocol::signal::killed_by;
use quorate_protocol::types::Moment;
use quorate_settings::service::Service;
use quorate_supervisor::channel::ChannelMessage;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::handle::{
    ProgramKind, ReadySupervisor, RunSupervisorHandle, SupervisorEvent,
};
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::hooks::messages::{HookCommand, StopNotice};
use quorate_supervisor::kill_backoff::KillBackoff;
use quorate_supervisor::process_tree::{Left, ProcessTree};
use quorate_wire::run_session::SpanReport;
use rustix::process::{Pid, WaitOptions, waitpid};

use self::programs::{command_line, inherited_variables};
use self::unit_restarts::UnitRestarts;
use crate::container;
use crate::launcher::{IdleSupervisor, Launch, Launcher};
use crate::probes::{CheckResult, ProbeThread};
use crate::unit_check::UnitCheck;

/// How long after the kill deadline the runner kills a supervisor that is still alive.
const OVERDUE: Duration = Duration::from_millis(15);

/// The failure message for a step that its supervisor has stopped because the lease expired.
const LEASE_EXPIRED: &str = "it was stopped because the lease was not renewed in time";

/// The state of the runner that all steps share.
#[derive(Debug)]
pub(super) struct StepHost {
    /// The runner's paths and start time, or `None` in a trial run (`quorate service test`).
    pub(super) runner: Option<RunnerInfo>,
    /// The processes that the runner has inherited because their supervisor was killed.
    pub(super) orphans: ProcessTree,
    /// Whether the runner is shutting down.
    pub(super) is_terminating: bool,
    pub(super) launcher: Launcher,
    /// The directory with the ledgers of containers.
    pub(super) ledgers: PathBuf,
}

/// The information that a supervisor needs to finish its work if the runner dies.
#[derive(Debug)]
pub(super) struct RunnerInfo {
    /// The runner's directory, which contains the supervisors' lock files.
    pub(super) directory: PathBuf,
    /// The daemon's control socket.
    pub(super) socket: PathBuf,
    /// When this runner was started.
    pub(super) started: Moment,
    /// The variables that the program of `quorate serve -- CMD` inherits.
    pub(super) daemon_variables: Arc<[(OsString, OsString)]>,
}

impl RunnerInfo {
    /// Returns the number by which the daemon identifies one run of a step: the runner's start time
    /// in nanoseconds, plus the id of the run.
    ///
    /// The numbers stay unique across restarts of the runner. Ids grow far more slowly than the
    /// clock's nanoseconds, so the next runner's start time is larger than any number used so far.
    pub(super) fn number(&self, RunId(run): RunId) -> u64 {
        self.started.boot_ns + run
    }
}

/// The stages of one run of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// The supervisor is being launched, or is not ready yet.
    Preparing,
    /// The `start` program is running, or the containers of a `command` are being started.
    Starting,
    /// The step is running, and is checked periodically.
    Started,
    /// A planned stop or a cleanup is in progress.
    Stopping,
    /// The supervisor is stopping the step by force, and runs `stop` within the deadline of the
    /// lease.
    Undoing,
    /// The planned stop has finished. The supervisor has been told to kill any remaining processes,
    /// without running `stop` a second time.
    Disarmed,
    /// The channel to the supervisor is closed. The runner waits for the supervisor and its orphans
    /// to exit.
    Closing,
    /// No process of the step is left.
    Ended,
}

/// The programs that a step can run. The discriminant is also the id by which the supervisor's
/// reports refer to the program.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Task {
    Start,
    Check,
    /// The `stop` program in a planned stop.
    Stop,
    /// The `stop` program in a forced stop or a cleanup, for example after the lease was lost.
    Undo,
}

impl Task {
    /// Returns the name of the program, as it appears in messages and in the environment.
    fn event(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Check => "check",
            Self::Stop | Self::Undo => "stop",
        }
    }
}

/// The progress of a check that the state machine has requested. A check that was already running
/// does not count, because its result may be older than the request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RequestedCheck {
    Due,
    Running,
}

#[derive(Debug)]
enum Supervisor {
    /// The supervisor is being started, and must be running by the given time.
    Launching(Launch, Moment),
    Command(RunSupervisorHandle),
    Hooks(HookSupervisorHandle),
    Closed,
}

/// One run of a step, from the launch of its supervisor until all its processes have exited.
#[derive(Debug)]
pub(super) struct StepRun {
    applied: AppliedStep,
    supervisor: Supervisor,
    /// The data with which the supervisor can report a successful stop directly to the daemon. The
    /// supervisor uses it only if the runner has died.
    notice: Option<StopNotice>,
    /// The supervisor's process id, until the process has been reaped.
    pid: Option<Pid>,
    /// The id and the start time of the main process of a `command` step, which may have exited.
    program: Option<(i32, u64)>,
    /// The same for the visible first processes of its containers, once those have started.
    pub(super) containers: Option<Vec<(i32, u64)>>,
    /// A supervisor that the runner has given up on. It is kept here until `Host` kills it.
    abandoned: Option<HookSupervisorHandle>,
    stage: Stage,
    /// Whether the hook supervisor has reported that it accepts commands.
    is_ready: bool,
    /// The lease deadlines that the supervisor currently has. `None` if this run only executes
    /// `stop`, to clean up after an earlier run of the step.
    ///
    /// `await_supervisor`, `drive_command` and `drive_hooks` copy `new_limits` to this field. A
    /// difference between the two fields therefore means that the supervisor needs an update.
    limits: Option<Limits>,
    /// The newest deadlines from the lease, which `set_limits` stores. `None` in a cleanup.
    new_limits: Option<Limits>,
    /// The program that the runner has asked the hook supervisor to run, and whose end has not been
    /// reported yet. `run` sets it, and `on_report` clears it. It does not show a forced stop,
    /// which the supervisor starts by itself. Always `None` for a `command` step.
    task: Option<Task>,
    /// Whether the step has to stop. Once set, this is never cleared.
    wants_stop: bool,
    /// Whether the step's `stop` program still has to succeed, in a planned or a forced stop.
    /// Starting a step that has no such program, such as a `command` step, leaves this false.
    needs_undo: bool,
    /// Whether the `stop` program has been run, successfully or not.
    has_run_stop: bool,
    /// The reason why the step has failed to run or to stop.
    failure: Option<StepFailure>,
    /// When the next check is due. `None` until the step has started, while a check is running, or
    /// if the step has no check. `begin_checks` sets it. `check_if_due` clears it, or postpones it
    /// if the check is skipped.
    next_check: Option<Moment>,
    /// The number of consecutive failed checks.
    failed_checks: u32,
    /// Decides whether the check of a unit can be skipped. Set only for a unit step, once it has
    /// started.
    unit_check: Option<UnitCheck>,
    /// The thread that asks a resident `check`. It exists only in the stage `Started`.
    resident_check: Option<ProbeThread<Option<CheckResult>>>,
    requested_check: Option<RequestedCheck>,
    unit_restarts: UnitRestarts,
    /// Whether the step's last check has passed. A started step without a check counts as verified.
    is_verified: bool,
    /// Paces the attempts to kill leftover processes while the step is closing.
    backoff: KillBackoff,
    /// When to look for leftover processes again, while the step is closing.
    next_sweep: Option<Moment>,
}

impl StepRun {
    /// Begins a run of a step by launching its supervisor, unless that was `prestarted`. The step
    /// starts when the supervisor is ready.
    pub(super) fn start(
        id: RunId,
        applied: AppliedStep,
        limits: Limits,
        prestarted: Option<Launch>,
        host: &StepHost,
        now: Moment,
    ) -> Self {
        let launch = prestarted
            .or_else(|| launch_command(&applied.step, &applied.context.service, host))
            .unwrap_or_else(|| launch_hooks(&applied, host));

        let notice = host.runner.as_ref().map(|runner| StopNotice {
            socket: runner.socket.clone(),
            run: runner.number(id),
            undo: Task::Undo as u64,
        });
        Self { notice, ..Self::new(applied, Some(limits), launch, now) }
    }

    /// Begins a run that only executes `stop`, for a step whose original supervisor is gone.
    pub(super) fn clean_up(applied: AppliedStep, host: &StepHost, now: Moment) -> Self {
        let launch = launch_hooks(&applied, host);
        Self { needs_undo: true, ..Self::new(applied, None, launch, now) }
    }

    fn new(applied: AppliedStep, limits: Option<Limits>, launch: Launch, now: Moment) -> Self {
        Self {
            applied,
            supervisor: Supervisor::Launching(launch, now.after(START_TIMEOUT)),
            notice: None,
            pid: None,
            program: None,
            containers: None,
            abandoned: None,
            stage: Stage::Preparing,
            is_ready: false,
            limits,
            new_limits: limits,
            task: None,
            wants_stop: false,
            needs_undo: false,
            has_run_stop: false,
            failure: None,
            next_check: None,
            failed_checks: 0,
            unit_check: None,
            resident_check: None,
            requested_check: None,
            unit_restarts: UnitRestarts::default(),
            is_verified: false,
            backoff: KillBackoff::default(),
            next_sweep: None,
        }
    }

    /// Checks whether the background thread that launches this step's supervisor process has
    /// finished, and if so, takes the process over. Cancels the launch if the step should stop or
    /// the lease has expired. Returns whether the step has just got its supervisor.
    pub(super) fn await_supervisor(&mut self, now: Moment, host: &StepHost) -> bool {
        let Supervisor::Launching(launch, deadline) = &self.supervisor else { return false };

        // Adopt the new deadlines directly, because there is no supervisor to send them to yet.
        self.limits = self.new_limits;
        if self.wants_stop || self.is_lease_lost(now) {
            self.close_without_failure();
            return false;
        }

        let launched = match launch.result() {
            Some(launched) => launched,
            None if now.may_have_reached(*deadline) => Err(io::ErrorKind::TimedOut.into()),
            None => return false,
        };
        if let Err(error) = launched.and_then(|idle| self.begin(idle, host)) {
            self.close(&format!("cannot start its supervisor: {error}"));
            return false;
        }
        true
    }

    /// Returns whether the lease has run out. Always false for a run that only cleans up, because
    /// such a run has no lease.
    fn is_lease_lost(&self, now: Moment) -> bool {
        self.limits.is_some_and(|limits| now.may_have_reached(limits.until))
    }

    /// Returns when the runner gives up on the supervisor, which is shortly after the kill
    /// deadline. Returns `None` for a run that only cleans up, because it has no deadlines.
    fn abandon_at(&self) -> Option<Moment> {
        self.limits.map(|limits| limits.kill.after(OVERDUE))
    }

    /// Takes over a newly started supervisor. A `command` step starts its program immediately.
    fn begin(&mut self, idle: IdleSupervisor, host: &StepHost) -> io::Result<()> {
        self.pid = idle.pid();
        self.supervisor = match idle {
            IdleSupervisor::Hooks(handle) => Supervisor::Hooks(handle),
            IdleSupervisor::Command(ready) => {
                let (spec, limits) = self
                    .run_spec(host)
                    .zip(self.limits)
                    .expect("this supervisor is launched only for a `command` step with a lease");

                self.is_verified = spec.kind != ProgramKind::Proxy;
                self.stage = if self.is_verified { Stage::Started } else { Stage::Starting };
                Supervisor::Command(ready.begin(&spec, &self.span(limits))?)
            }
        };
        Ok(())
    }

    pub(super) fn progress(&self) -> StepProgress {
        StepProgress {
            has_begun: self.is_ready,
            is_started: self.stage == Stage::Started,
            has_ended: self.has_ended(),
            needs_stop: self.needs_undo,
            has_run_stop: self.has_run_stop,
            failure: self.failure.clone(),
            transition: self.unit_restarts.transition,
            transition_noticed_after: self.unit_restarts.noticed_after,
            unit_restarts: self.unit_restarts.count,
            unit_respawns: self.unit_restarts.respawns,
            awaits_unit_check: self.requested_check.is_some(),
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    /// Returns whether the step is known to work. Unlike the field `is_verified`, this also
    /// requires that no failure is recorded.
    pub(super) fn is_verified(&self) -> bool {
        self.is_verified && self.failure.is_none()
    }

    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.new_limits = Some(limits);
    }

    /// Runs the step's check as soon as possible.
    pub(super) fn request_check(&mut self) {
        self.requested_check = Some(RequestedCheck::Due);
    }

    /// Begins a planned stop.
    pub(super) fn stop(&mut self) {
        self.wants_stop = true;
    }

    pub(super) fn channel(&self) -> Option<BorrowedFd<'_>> {
        match &self.supervisor {
            Supervisor::Command(handle) => Some(handle.as_fd()),
            Supervisor::Hooks(handle) => Some(handle.as_fd()),
            Supervisor::Launching(..) | Supervisor::Closed => None,
        }
    }

    /// Returns the earliest time at which this step has to be advanced.
    pub(super) fn next_wake(&self) -> Option<Moment> {
        let is_connected = self.channel().is_some();
        let overdue = if is_connected { self.abandon_at() } else { None };
        let may_check = self.stage == Stage::Started && self.task.is_none();
        let check = if may_check { self.next_check } else { None };
        let launch = if let Supervisor::Launching(_, deadline) = self.supervisor {
            Some(deadline)
        } else {
            None
        };

        [overdue, check, launch, self.next_sweep].into_iter().flatten().reduce(Moment::earliest)
    }

    /// Handles the supervisor's reports, and sends it any commands that are due. Gives up on a
    /// supervisor that has missed its kill deadline.
    ///
    /// `service` is the present definition of the step's service, unless its file has been deleted.
    pub(super) fn advance(&mut self, now: Moment, service: Option<&Service>, host: &StepHost) {
        self.receive(now, host);
        self.receive_resident_check(now);

        match (&self.supervisor, self.new_limits) {
            (Supervisor::Command(_), Some(limits)) => self.drive_command(now, limits),
            (Supervisor::Hooks(_), Some(limits)) => self.drive_hooks(now, limits, service, host),
            // A run without lease deadlines only runs `stop`, to clean up after an earlier run of
            // the step. It always has a `Hooks` supervisor.
            (Supervisor::Hooks(_), None) => self.drive_cleanup(host),
            (Supervisor::Command(_), None)
            | (Supervisor::Launching(..) | Supervisor::Closed, _) => {}
        }

        if self.abandon_at().is_some_and(|at| now.may_have_reached(at)) {
            self.abandon();
        }
        if self.stage != Stage::Started {
            self.resident_check = None;
        }
    }

    pub(super) fn service_name(&self) -> &str {
        &self.applied.context.service
    }

    /// Returns the step, and the id and the start time of its main process, if this is a `command` that
    /// the master has started.
    pub(super) fn master_program(&self) -> Option<(&Step, (i32, u64))> {
        let id = self.program?;
        (self.applied.context.role == Role::Master).then_some((&self.applied.step, id))
    }

    /// Runs the `stop` program of a cleanup, as soon as the supervisor accepts commands.
    fn drive_cleanup(&mut self, host: &StepHost) {
        if self.is_ready && self.stage == Stage::Preparing {
            self.stage = Stage::Stopping;
            self.run(Task::Undo, self.applied.context.stop_time(), host);
        }
    }

    /// Handles all reports that the supervisor has sent, without blocking.
    fn receive(&mut self, now: Moment, host: &StepHost) {
        loop {
            match &self.supervisor {
                Supervisor::Command(handle) => match handle.next_report() {
                    Some(event) => self.on_command_event(event, host),
                    None => return,
                },
                Supervisor::Hooks(handle) => match handle.try_receive() {
                    ChannelMessage::Received(report) => self.on_report(report, now),
                    ChannelMessage::Nothing => return,
                    ChannelMessage::End => self.close("its supervisor was killed"),
                },
                Supervisor::Launching(..) | Supervisor::Closed => return,
            }
        }
    }

    /// Handles a report from the supervisor of a `command` step.
    fn on_command_event(&mut self, event: SupervisorEvent, host: &StepHost) {
        match event {
            SupervisorEvent::Spawned(id) => self.program = Some(id),
            SupervisorEvent::Containers(ids) => {
                self.containers = Some(ids);
                self.is_verified = true;
                if self.stage == Stage::Starting {
                    self.stage = Stage::Started;
                }
            }
            SupervisorEvent::Escaped(work) => {
                self.fail(&work.reason);
                host.launcher.submit(move || container::escaped::end_escaped_later(work));
            }
            // The end of the program is expected if a stop was requested.
            SupervisorEvent::Ended { .. } | SupervisorEvent::Ending if self.wants_stop => {}
            // The program has exited successfully but left processes behind, as a forking daemon
            // does.
            SupervisorEvent::Ended { code: 0, leaves: true, .. } => {
                self.fail("it went into the background: make it stay in the foreground");
            }
            SupervisorEvent::Ended { code: 0, .. } => {
                let why = "it exited with code 0 (if that is intended, set `recycles: true`)";
                self.fail_by(FailureCause::CleanExit, why);
            }
            SupervisorEvent::Ended { signal: Some(number), .. } => {
                let why = format!("it was {}", killed_by(number.into()));
                self.fail_by(FailureCause::WentDown, &why);
            }
            SupervisorEvent::Ended { code, .. } => {
                self.fail_by(FailureCause::WentDown, &format!("it exited with code {code}"));
            }
            // The supervisor is stopping its program although the runner has not asked it to. It
            // does that only when the lease has expired, so report that as the failure.
            SupervisorEvent::Ending | SupervisorEvent::TooLate => self.fail(LEASE_EXPIRED),
            SupervisorEvent::Failed(why) => self.fail(&why),
            SupervisorEvent::Uncontained(why) => log::debug!("no control group: {why}"),
            SupervisorEvent::Closed => self.close("its supervisor was killed"),
        }
    }

    /// Clears the recorded failure if its cause is `FailureCause::WentDown`, for example after
    /// failed checks.
    fn clear_went_down(&mut self) {
        if self.failure.as_ref().is_some_and(|failure| failure.cause == FailureCause::WentDown) {
            self.failure = None;
        }
    }

    /// Passes new deadlines or a stop request on to the supervisor of a `command` step.
    fn drive_command(&mut self, now: Moment, limits: Limits) {
        let span = self.span(limits);
        let has_new_limits = self.limits.replace(limits) != Some(limits);
        let is_lease_lost = self.is_lease_lost(now);
        let Supervisor::Command(handle) = &mut self.supervisor else { return };

        if is_lease_lost {
            self.wants_stop = true;
        }

        if self.wants_stop && matches!(self.stage, Stage::Starting | Stage::Started) {
            self.stage = Stage::Stopping;
            // Set the kill deadline to `limits.kill`. `stop` can only make the deadline earlier,
            // and `postpone` can only make it later, so call both.
            handle.stop(limits.kill);
            handle.postpone(limits.kill);
        } else if has_new_limits && self.stage == Stage::Stopping {
            handle.postpone(limits.kill);
        } else if has_new_limits {
            handle.extend(&span);
        }
    }

    /// Converts `limits` to the form in which the supervisor of a `command` step takes them.
    fn span(&self, limits: Limits) -> SpanReport {
        SpanReport {
            term: self.applied.context.term,
            until: limits.until.into(),
            kill: limits.kill.into(),
        }
    }

    fn send(&mut self, command: &HookCommand) {
        if let Supervisor::Hooks(handle) = &self.supervisor
            && !handle.send(command)
        {
            // A failed send needs no further handling. The supervisor enforces the deadlines that
            // it already has, and the runner kills the supervisor if it misses them.
            log::debug!("a supervisor does not accept commands");
        }
    }

    /// Gives up on the supervisor, so that it is killed together with all processes that it has
    /// started.
    ///
    /// `close` alone would rely on the supervisor to stop the step and to exit.
    pub(super) fn abandon(&mut self) {
        match std::mem::replace(&mut self.supervisor, Supervisor::Closed) {
            // The supervisor is still being launched, so there is nothing to kill yet. Put the
            // launch back into `self.supervisor`, where `close` finds and cancels it.
            launching @ Supervisor::Launching(..) => self.supervisor = launching,
            Supervisor::Command(handle) => handle.give_up(),
            Supervisor::Hooks(handle) => self.abandoned = Some(handle),
            Supervisor::Closed => return,
        }
        self.close("its supervisor did not stop it in time");
    }

    /// Takes the abandoned supervisor, if any. The caller must kill it before calling
    /// [`Self::reap`].
    pub(super) fn take_abandoned(&mut self) -> Option<HookSupervisorHandle> {
        self.abandoned.take()
    }

    /// Closes the channel to the supervisor, which makes the supervisor exit. Records `why` as the
    /// step's failure, unless `why` is empty or the step has stopped as requested.
    fn close(&mut self, why: &str) {
        let has_stopped_as_requested = self.wants_stop && !self.needs_undo;
        if !has_stopped_as_requested && !why.is_empty() {
            self.fail(why);
        }
        self.close_without_failure();
    }

    /// Closes the channel, which makes the supervisor exit, or cancels the supervisor's launch.
    fn close_without_failure(&mut self) {
        // The supervisor takes a closed channel to mean that the runner has died, and would then
        // report the step's stop directly to the daemon. The runner is closing the channel on
        // purpose, so cancel that report first.
        self.send(&HookCommand::Notice(None));

        // Cancel a pending launch. If the supervisor has started already, note its pid, so that it
        // is reaped later.
        if let Supervisor::Launching(launch, _) = &self.supervisor
            && let Some(Ok(idle)) = launch.cancel()
        {
            self.pid = idle.pid();
        }

        self.supervisor = Supervisor::Closed;
        self.stage = Stage::Closing;
    }

    pub(super) fn is_closing(&self) -> bool {
        self.stage == Stage::Closing
    }

    /// Reaps the supervisor of this closing step if it has exited. Returns whether the supervisor
    /// is gone.
    pub(super) fn reap(&mut self) -> bool {
        if let Some(pid) = self.pid {
            // An error means that there is no such child any more.
            let is_running = matches!(waitpid(Some(pid), WaitOptions::NOHANG), Ok(None));
            if !is_running {
                self.pid = None;
            }
        }
        self.pid.is_none()
    }

    /// Marks this step as ended if its supervisor has been reaped, and `orphans` says that no
    /// leftover processes remain. Otherwise schedules another attempt.
    ///
    /// `names` describes the leftover processes, for the log.
    pub(super) fn sweep(&mut self, now: Moment, orphans: Left, names: impl FnOnce() -> String) {
        if self.pid.is_none() && orphans == Left::Nothing {
            self.stage = Stage::Ended;
            self.next_sweep = None;
            return;
        }

        self.next_sweep = Some(now.after(self.backoff.pause(now)));
        if self.backoff.is_report_due(now) {
            let supervisor = self.pid.map(|pid| format!("its supervisor, process {pid}"));
            let alive = supervisor.unwrap_or_else(names);
            if !alive.is_empty() {
                let service = &self.applied.context.service;
                log::error!("service {service}: killed, but still alive: {alive}");
            }
        }
    }

    /// Records a failure that has no specific cause.
    fn fail(&mut self, why: &str) {
        // A script or unit step keeps running after its checks have failed, so a `WentDown` failure
        // may already be recorded. The new failure should replace it. `fail_by` never overwrites a
        // failure, so clear the old one first.
        //
        // A `command` step ends with its first failure, so that one is kept.
        if !matches!(self.applied.step, Step::Command { .. }) {
            self.clear_went_down();
        }
        self.fail_by(FailureCause::Other, why);
    }

    /// Records a failure, unless one is recorded already.
    fn fail_by(&mut self, cause: FailureCause, why: &str) {
        let step = &self.applied.step;
        self.failure
            .get_or_insert_with(|| StepFailure { cause, message: format!("{step}: {why}") });
    }
}

/// Launches the supervisor of a `command` step. Returns `None` for other kinds of step.
fn launch_command(step: &Step, service: &str, host: &StepHost) -> Option<Launch> {
    let cmd = command_line(step)?;
    let service = service.to_owned();
    let inherited = inherited_variables(step, host);

    Some(host.launcher.launch(move || {
        let mut ready = match inherited {
            Some(variables) => ReadySupervisor::start_with(&cmd, &service, &variables),
            None => ReadySupervisor::start(&cmd, Some(&service)),
        }?;
        ready.protect();
        Ok(IdleSupervisor::Command(ready))
    }))
}

/// Launches a hook supervisor for the step. If a dead runner has left a supervisor for the same
/// step, a lock file makes the new supervisor wait until the old one has exited.
fn launch_hooks(AppliedStep { context, index, .. }: &AppliedStep, host: &StepHost) -> Launch {
    let list = if context.role == Role::Master { "run" } else { "backup" };
    let service = context.service.clone();
    let name = format!("{service}.{list}.{index}.lock");
    let lock = host.runner.as_ref().map(|runner| runner.directory.join(name));

    host.launcher.launch(move || {
        HookSupervisorHandle::start(lock.as_deref(), ChildLimits::default(), Some(&service))
            .map(IdleSupervisor::Hooks)
    })
}
