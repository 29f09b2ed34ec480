//! One step of a service under its supervisor. A `command` has the supervisor of `quorate run`. The
//! other steps have that of hooks, which knows their `stop`, and runs it by its own clocks if the
//! lease ends or the runner dies.
//!
//! ```text
//! preparing ──► starting ──► started ──► stopping ──► closing ──► ended
//!                  │            │           │           ▲
//!                  └────────────┴───────────┴─► undoing ┘     the lease is lost, or `stop` takes too long
//! ```

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;
use std::time::Duration;

use quorate_config::settings::duration;
use quorate_config::settings::masks;
use quorate_config::wire::environment;
use quorate_config::wire::json::milliseconds;
use quorate_config::wire::run_session::SpanReport;
use quorate_protocol::runner::definition::{Role, START_TIMEOUT, Step};
use quorate_protocol::runner::effects::{FailureCause, RunId, StepFailure, StepProgress};
use quorate_protocol::runner::lease::Limits;
use quorate_protocol::runner::record::AppliedStep;
use quorate_protocol::types::Moment;
use quorate_supervisor::channel::ChannelMessage;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::exec;
use quorate_supervisor::handle::{ReadySupervisor, RunSpec, RunSupervisorHandle, SupervisorEvent};
use quorate_supervisor::hooks::handle::HookSupervisorHandle;
use quorate_supervisor::hooks::messages::{
    HookCommand, HookExit, HookReport, HookSpec, StopNotice,
};
use quorate_supervisor::kill_backoff::KillBackoff;
use quorate_supervisor::process_tree::{Left, ProcessTree};
use rustix::process::{Pid, WaitOptions, waitpid};

use crate::runner::helper;
use crate::runner::launcher::{IdleSupervisor, Launch, Launcher};
use crate::runner::unit_check::UnitCheck;

const CHECK_EVERY: Duration = Duration::from_secs(2);
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_FAILURES_MAX: u32 = 2;
/// How long after the kill deadline a supervisor is killed itself.
const OVERDUE: Duration = Duration::from_millis(15);
/// How long a unit may take to stop before it is killed, if the next master may already run it.
const LATE_UNIT_STOP_MAX: Duration = Duration::from_secs(1);
/// How long an init may take to kill a unit that did not stop in time.
const UNIT_KILL_TIME: Duration = Duration::from_secs(3);

/// What all steps need from the runner.
#[derive(Debug)]
pub(super) struct StepHost {
    /// A trial has none.
    pub(super) runner: Option<RunnerPlace>,
    /// Processes that a killed supervisor has left to the runner.
    pub(super) orphans: ProcessTree,
    pub(super) is_terminating: bool,
    pub(super) launcher: Launcher,
}

/// What supervisors need to outlast their runner.
#[derive(Debug)]
pub(super) struct RunnerPlace {
    /// The runner's directory, with the lock files.
    pub(super) directory: PathBuf,
    /// The daemon's control socket.
    pub(super) socket: PathBuf,
    pub(super) started: Moment,
}

impl RunnerPlace {
    /// The number by which the daemon knows a run. No runner begins a run in each nanosecond, so
    /// the numbers of a later runner are higher.
    pub(super) fn number(&self, RunId(run): RunId) -> u64 {
        self.started.boot_ns + run
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Preparing,
    Starting,
    Started,
    Stopping,
    Undoing,
    /// The supervisor kills what the step has left, and does not run `stop` again.
    Disarmed,
    Closing,
    Ended,
}

/// The programs of a step. Each is also the id of its runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Task {
    Start,
    Check,
    Stop,
    /// `stop`, after the loss of the lease.
    Undo,
}

#[derive(Debug)]
enum Supervisor {
    /// It has to be there by that time.
    Launching(Launch, Moment),
    Command(RunSupervisorHandle),
    Hooks(HookSupervisorHandle),
    Closed,
}

#[derive(Debug)]
pub(super) struct StepRun {
    applied: AppliedStep,
    supervisor: Supervisor,
    /// What its supervisor is given when it is armed.
    notice: Option<StopNotice>,
    /// The supervisor's process, until it is reaped.
    pid: Option<Pid>,
    /// A supervisor that was given up, until the host kills it.
    abandoned: Option<HookSupervisorHandle>,
    stage: Stage,
    is_ready: bool,
    /// The limits that the supervisor has; none if it only undoes an earlier run.
    limits: Option<Limits>,
    /// The limits that it has to be given.
    new_limits: Option<Limits>,
    task: Option<Task>,
    wants_stop: bool,
    /// Whether its `stop` has to succeed yet.
    needs_undo: bool,
    has_run_stop: bool,
    /// Why it does not run, or why it is not undone.
    failure: Option<StepFailure>,
    next_check: Option<Moment>,
    failed_checks: u32,
    /// Set for a unit, once that has started.
    unit_check: Option<UnitCheck>,
    /// Whether its check has passed, or it has none.
    is_verified: bool,
    backoff: KillBackoff,
    next_sweep: Option<Moment>,
}

impl StepRun {
    pub(super) fn start(
        id: RunId,
        applied: AppliedStep,
        limits: Limits,
        host: &StepHost,
        now: Moment,
    ) -> Self {
        let launch = match command_line(&applied.step) {
            Some(cmd) => {
                let service = applied.context.service.clone();
                let start = move || ReadySupervisor::start(&cmd, Some(&service));
                host.launcher.launch(move || start().map(IdleSupervisor::Command))
            }
            None => launch_hooks(&applied, host),
        };
        let notice = host.runner.as_ref().map(|runner| StopNotice {
            socket: runner.socket.clone(),
            run: runner.number(id),
            undo: Task::Undo as u64,
        });
        Self { notice, ..Self::new(applied, Some(limits), launch, now) }
    }

    /// Runs `stop` of a step that has no supervisor any more.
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
            is_verified: false,
            backoff: KillBackoff::default(),
            next_sweep: None,
        }
    }

    /// Takes its supervisor from the launcher, unless the step is no longer wanted. Returns whether
    /// it has just got one.
    pub(super) fn await_supervisor(&mut self, now: Moment) -> bool {
        let Supervisor::Launching(launch, by) = &self.supervisor else { return false };
        self.limits = self.new_limits;
        if self.wants_stop || self.limits.is_some_and(|it| now.may_have_reached(it.until)) {
            self.close("");
            return false;
        }
        let is_late = now.may_have_reached(*by);
        let result =
            launch.result().or_else(|| is_late.then(|| Err(io::ErrorKind::TimedOut.into())));
        match result.map(|started| self.begin(started?)) {
            Some(Ok(())) => return true,
            Some(Err(error)) => self.close(&format!("cannot start its supervisor: {error}")),
            None => {}
        }
        false
    }

    fn begin(&mut self, idle: IdleSupervisor) -> io::Result<()> {
        self.pid = idle.pid();
        self.supervisor = match idle {
            IdleSupervisor::Hooks(handle) => Supervisor::Hooks(handle),
            IdleSupervisor::Command(ready) => {
                let started = command_line(&self.applied.step).zip(self.limits);
                let (cmd, limits) = started.expect("only `start` of a command has this supervisor");
                // It joins our process group, since the leader of one cannot begin a session.
                let environment = self.environment(Task::Start);
                let group = exec::foreground();
                let spec = RunSpec { cmd, environment, grace: None, group, needs_cgroup: false };
                (self.stage, self.is_verified) = (Stage::Started, true);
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
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    pub(super) fn is_verified(&self) -> bool {
        self.is_verified && self.failure.is_none()
    }

    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.new_limits = Some(limits);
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

    pub(super) fn next_wake(&self) -> Option<Moment> {
        let overdue = match self.limits {
            Some(limits) if self.channel().is_some() => Some(limits.kill.after(OVERDUE)),
            Some(_) | None => None,
        };
        let may_check = self.stage == Stage::Started && self.task.is_none();
        let check = if may_check { self.next_check } else { None };
        let launch =
            if let Supervisor::Launching(_, by) = self.supervisor { Some(by) } else { None };
        [overdue, check, launch, self.next_sweep].into_iter().flatten().reduce(Moment::earliest)
    }

    /// Reads the supervisor's reports, and sends it what is due.
    pub(super) fn advance(&mut self, now: Moment, host: &StepHost) {
        self.receive(now);
        match (&self.supervisor, self.new_limits) {
            (Supervisor::Command(_), Some(limits)) => self.drive_command(now, limits),
            (Supervisor::Hooks(_), Some(limits)) => self.drive_hooks(now, limits, host),
            (Supervisor::Hooks(_), None) if self.is_ready && self.stage == Stage::Preparing => {
                self.stage = Stage::Stopping;
                self.run(Task::Undo, self.applied.context.stop_time(), host);
            }
            (Supervisor::Command(_) | Supervisor::Hooks(_), None)
            | (Supervisor::Launching(..) | Supervisor::Closed, _) => {}
        }
        if self.limits.is_some_and(|it| now.may_have_reached(it.kill.after(OVERDUE))) {
            self.abandon();
        }
    }

    fn receive(&mut self, now: Moment) {
        loop {
            match &self.supervisor {
                Supervisor::Command(handle) => match handle.next_report() {
                    Some(event) => self.on_command_event(event),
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

    fn on_command_event(&mut self, event: SupervisorEvent) {
        match event {
            SupervisorEvent::Ended { .. } | SupervisorEvent::Ending if self.wants_stop => {}
            SupervisorEvent::Ended { code: 0, leaves: true } => {
                self.fail("it went into the background: make it stay in the foreground");
            }
            SupervisorEvent::Ended { code, .. } => {
                self.fail_by(FailureCause::WentDown, &format!("it exited with code {code}"));
            }
            SupervisorEvent::Ending | SupervisorEvent::TooLate => self.fail(LATE),
            SupervisorEvent::Failed(why) => self.fail(&why),
            SupervisorEvent::Uncontained(why) => log::debug!("no control group: {why}"),
            SupervisorEvent::Closed => self.close("its supervisor was killed"),
        }
    }

    fn on_report(&mut self, report: HookReport, now: Moment) {
        let service = &self.applied.context.service;
        let shown = |line: &str| without_secrets(line, &self.applied.step);
        match report {
            HookReport::Ready { .. } => self.is_ready = true,
            HookReport::Waits { words } => log::warn!("service {service}: {words}"),
            HookReport::Line { id, text } if id == Task::Check as u64 => {
                log::debug!("service {service}: {}", shown(&text))
            }
            HookReport::Line { text, .. } => log::info!("service {service}: {}", shown(&text)),
            HookReport::Ended { id, end, last, .. } => {
                let last = last.as_deref().map(shown);
                let task = self.task.take_if(|task| *task as u64 == id).unwrap_or(Task::Undo);
                self.on_end(task, end, last, now);
            }
            HookReport::Gone => self.close(LATE),
            HookReport::Beat => self.send(&HookCommand::Beat),
            HookReport::Failed { words } => self.close(&words),
        }
    }

    fn on_end(&mut self, task: Task, end: HookExit, last_line: Option<String>, now: Moment) {
        let outcome = match end {
            HookExit::Code(0) => None,
            HookExit::Code(code) => Some(format!("exited with code {code}")),
            HookExit::Signal(number) => Some(format!("was killed by signal {number}")),
            HookExit::TimedOut => Some("timed out".to_owned()),
            HookExit::NotStarted => Some("could not be run".to_owned()),
            HookExit::Stopped if task == Task::Undo => Some("did not finish in time".to_owned()),
            // The supervisor goes on to undo the step.
            HookExit::Stopped => return,
        };
        let is_unit_fault =
            self.applied.step.unit().is_some() && end == HookExit::Code(helper::UNIT_FAULT);
        let failure = outcome.map(|outcome| match last_line {
            Some(reason) if is_unit_fault => reason,
            Some(line) => format!("{} {outcome}: {line}", task.event()),
            None => format!("{} {outcome}", task.event()),
        });
        match task {
            Task::Start => {
                failure.iter().for_each(|why| self.fail(why));
                self.begin_checks(now);
            }
            Task::Check => {
                self.count_check(failure);
                self.begin_checks(now);
            }
            Task::Stop | Task::Undo => {
                (self.needs_undo, self.has_run_stop) = (failure.is_some(), true);
                if let Some(why) = failure {
                    self.failure = None;
                    self.fail_by(cause_of(end), &why);
                }
                if task == Task::Stop {
                    self.disarm(now);
                } else if self.limits.is_none() {
                    self.close("");
                }
            }
        }
    }

    /// A step that has gone down works again as soon as its check passes.
    fn count_check(&mut self, failure: Option<String>) {
        self.is_verified = failure.is_none();
        self.failed_checks = if failure.is_some() { self.failed_checks + 1 } else { 0 };
        match failure {
            Some(why) if self.failed_checks >= CHECK_FAILURES_MAX => {
                self.fail_by(FailureCause::WentDown, &why);
            }
            Some(_) => {}
            None => drop(self.failure.take_if(|it| it.cause == FailureCause::WentDown)),
        }
    }

    fn begin_checks(&mut self, now: Moment) {
        if self.stage == Stage::Starting {
            self.stage = Stage::Started;
        }
        let has_check = match &self.applied.step {
            Step::Script(script) => script.check.is_some(),
            Step::Unit { .. } => true,
            Step::Command { .. } => false,
        };
        self.is_verified |= !has_check;
        self.next_check = has_check.then(|| now.after(CHECK_EVERY));
    }

    fn drive_command(&mut self, now: Moment, limits: Limits) {
        let span = self.span(limits);
        let is_changed = self.limits.replace(limits) != Some(limits);
        let Supervisor::Command(handle) = &mut self.supervisor else { return };
        self.wants_stop |= now.may_have_reached(limits.until);
        if self.wants_stop && self.stage == Stage::Started {
            self.stage = Stage::Stopping;
            handle.stop(limits.kill);
            handle.postpone(limits.kill);
        } else if is_changed && self.stage == Stage::Stopping {
            handle.postpone(limits.kill);
        } else if is_changed {
            handle.extend(&span);
        }
    }

    fn drive_hooks(&mut self, now: Moment, limits: Limits, host: &StepHost) {
        let is_changed = self.limits.replace(limits) != Some(limits);
        let is_lost = now.may_have_reached(limits.until);
        let stop_time = limits.stop_time();
        let is_unit = matches!(self.applied.step, Step::Unit { .. });
        // The runner stops scripts in their order during the first half of the time.
        let until = if is_unit { limits.until } else { limits.until.after(stop_time / 2) };
        let until = until.into();
        let kill = limits.kill.into();
        match self.stage {
            Stage::Preparing if self.wants_stop || is_lost => {
                self.is_ready = false;
                self.close("");
            }
            Stage::Preparing if self.is_ready => {
                let undo = self.spec(Task::Undo, stop_time, host);
                (self.needs_undo, self.stage) = (undo.is_some(), Stage::Starting);
                self.send(&HookCommand::Notice(self.notice.clone()));
                self.send(&HookCommand::Arm { until, kill, undo });
                if !self.run(Task::Start, self.applied.step.timeout(), host) {
                    self.begin_checks(now);
                }
            }
            Stage::Undoing if is_changed => self.send(&HookCommand::Postpone { kill }),
            Stage::Preparing | Stage::Undoing | Stage::Disarmed | Stage::Closing | Stage::Ended => {
            }
            Stage::Starting | Stage::Started | Stage::Stopping => {
                if is_changed {
                    self.send(&HookCommand::Extend { until, kill });
                }
                if self.wants_stop && (is_lost || self.stage == Stage::Starting) {
                    self.stage = Stage::Undoing;
                    self.send(&HookCommand::Stop { kill, undo: None });
                } else if self.stage == Stage::Started && self.task.is_none() && !is_lost {
                    self.stop_or_check(now, host);
                }
            }
        }
    }

    fn stop_or_check(&mut self, now: Moment, host: &StepHost) {
        if self.wants_stop {
            self.stage = Stage::Stopping;
            if !self.run(Task::Stop, duration::LONGEST, host) {
                self.disarm(now);
            }
        } else {
            self.check_if_due(now, host);
        }
    }

    fn check_if_due(&mut self, now: Moment, host: &StepHost) {
        if let Step::Unit { name, .. } = &self.applied.step {
            self.unit_check.get_or_insert_with(|| UnitCheck::start(name, &host.launcher));
        }
        let is_urgent = self.unit_check.as_ref().is_some_and(|unit| unit.is_check_urgent(now));
        if self.next_check.take_if(|at| is_urgent || now.may_have_reached(*at)).is_none() {
            return;
        }

        let has_passed = self.is_verified;
        if self.unit_check.as_mut().is_some_and(|unit| unit.spares_check(has_passed, now)) {
            self.next_check = Some(now.after(CHECK_EVERY));
        } else {
            self.run(Task::Check, CHECK_TIMEOUT, host);
        }
    }

    fn disarm(&mut self, now: Moment) {
        self.stage = Stage::Disarmed;
        self.send(&HookCommand::Stop { kill: now.into(), undo: None });
    }

    /// Returns whether the step has such a program.
    fn run(&mut self, task: Task, time: Duration, host: &StepHost) -> bool {
        let Some(spec) = self.spec(task, time, host) else { return false };
        self.task = Some(task);
        self.send(&HookCommand::Run(spec));
        true
    }

    fn spec(&self, task: Task, time: Duration, host: &StepHost) -> Option<HookSpec> {
        let (cmd, timeout) = match (&self.applied.step, task) {
            (Step::Command { .. }, _) => return None,
            (Step::Script(script), _) => {
                let command = match task {
                    Task::Start => &script.start,
                    Task::Check => &script.check,
                    Task::Stop | Task::Undo => &script.stop,
                };
                (helper::as_user(script.user.as_deref(), command.as_ref()?), time)
            }
            (Step::Unit { name, .. }, Task::Start | Task::Check) => {
                (helper::for_unit(name, task.event()), time)
            }
            (Step::Unit { name, .. }, Task::Stop | Task::Undo) => {
                // Without a term, the runner has only just read the service, and nothing has moved.
                let is_late = self.limits.is_none() && self.applied.context.term != 0;
                let within = if is_late { LATE_UNIT_STOP_MAX.min(time / 2) } else { time / 2 };
                let argv = helper::to_stop_unit(name, within, host);
                (argv, time.saturating_add(UNIT_KILL_TIME))
            }
        };
        // Under a lease, the supervisor's deadline ends `stop`.
        let is_limited = task == Task::Undo && self.limits.is_some();
        Some(HookSpec {
            id: task as u64,
            cmd,
            environment: self.environment(task),
            stdin: String::new(),
            timeout_ms: milliseconds(if is_limited { duration::LONGEST } else { timeout }),
            spares_others: task == Task::Check,
        })
    }

    fn environment(&self, task: Task) -> Vec<(String, String)> {
        let context = &self.applied.context;
        let acts = context.role == Role::Master && matches!(task, Task::Start | Task::Check);
        let stop = match task {
            Task::Start | Task::Check => None,
            Task::Stop => Some((environment::STOP, "planned")),
            Task::Undo => Some((environment::STOP, "lost")),
        };
        let own = [
            (environment::EVENT, task.event()),
            (environment::ROLE, if acts { "master" } else { "backup" }),
        ];
        let own = own.into_iter().chain(stop).map(|(name, value)| (name.into(), value.into()));
        context.environment.iter().cloned().chain(own).collect()
    }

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
            // It goes by the deadlines that it has, and is killed if it does not.
            log::debug!("a supervisor does not accept commands");
        }
    }

    /// Has the supervisor killed, with all that it has started.
    pub(super) fn abandon(&mut self) {
        match std::mem::replace(&mut self.supervisor, Supervisor::Closed) {
            launching @ Supervisor::Launching(..) => self.supervisor = launching,
            Supervisor::Command(handle) => handle.give_up(),
            Supervisor::Hooks(handle) => self.abandoned = Some(handle),
            Supervisor::Closed => return,
        }
        self.close("its supervisor did not stop it in time");
    }

    /// The supervisor that the caller has to kill before it calls [`Self::reap`].
    pub(super) fn take_abandoned(&mut self) -> Option<HookSupervisorHandle> {
        self.abandoned.take()
    }

    /// Closes the channel, which ends the supervisor. `why` counts if that was not asked for.
    fn close(&mut self, why: &str) {
        if (!self.wants_stop || self.needs_undo) && !why.is_empty() {
            self.fail(why);
        }
        self.send(&HookCommand::Notice(None));
        if let Supervisor::Launching(launch, _) = &self.supervisor
            && let Some(Ok(idle)) = launch.cancel()
        {
            self.pid = idle.pid();
        }
        (self.supervisor, self.stage) = (Supervisor::Closed, Stage::Closing);
    }

    pub(super) fn is_closing(&self) -> bool {
        self.stage == Stage::Closing
    }

    /// Returns whether the supervisor of this closing step has ended.
    pub(super) fn reap(&mut self) -> bool {
        self.pid.take_if(|pid| !matches!(waitpid(Some(*pid), WaitOptions::NOHANG), Ok(None)));
        self.pid.is_none()
    }

    /// Ends this closing step once its supervisor is reaped, and no `orphans` were left after that.
    /// `names` lists those.
    pub(super) fn sweep(&mut self, now: Moment, orphans: Left, names: impl FnOnce() -> String) {
        if self.pid.is_none() && orphans == Left::Nothing {
            (self.stage, self.next_sweep) = (Stage::Ended, None);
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

    fn fail(&mut self, why: &str) {
        // Unlike a command, a step that has gone down still has its supervisor, which can fail too.
        if !matches!(self.applied.step, Step::Command { .. }) {
            self.failure.take_if(|it| it.cause == FailureCause::WentDown);
        }
        self.fail_by(FailureCause::Other, why);
    }

    /// The first failure stays.
    fn fail_by(&mut self, cause: FailureCause, why: &str) {
        let step = &self.applied.step;
        self.failure
            .get_or_insert_with(|| StepFailure { cause, message: format!("{step}: {why}") });
    }
}

/// A `line` of output without the secrets in the arguments of `step` (N16).
fn without_secrets(line: &str, step: &Step) -> String {
    let Step::Script(script) = step else { return line.to_owned() };
    let commands = [&script.start, &script.stop, &script.check].into_iter().flatten();
    commands.fold(line.to_owned(), |line, argv| masks::without_arguments(&line, argv))
}

/// What the supervisor of a `command` runs; none for other steps.
fn command_line(step: &Step) -> Option<Vec<OsString>> {
    let Step::Command { command, user } = step else { return None };
    Some(helper::as_user(user.as_deref(), command).into_iter().map(OsString::from).collect())
}

/// The lock makes it wait for the supervisor that a dead runner has left for this step.
fn launch_hooks(AppliedStep { context, index, .. }: &AppliedStep, host: &StepHost) -> Launch {
    let list = if context.role == Role::Master { "run" } else { "backup" };
    let service = context.service.clone();
    let name = format!("{service}.{list}.{index}.lock");
    let lock = host.runner.as_ref().map(|it| it.directory.join(name));
    host.launcher.launch(move || {
        HookSupervisorHandle::start(lock.as_deref(), ChildLimits::default(), Some(&service))
            .map(IdleSupervisor::Hooks)
    })
}

/// Shells use the same two exit codes for a command that they cannot execute (POSIX, Shell Command
/// Language, 2.8.2).
fn cause_of(end: HookExit) -> FailureCause {
    let codes = [exec::CANNOT_START, exec::NOT_FOUND].map(HookExit::Code);
    let has_no_program = end == HookExit::NotStarted || codes.contains(&end);
    if has_no_program { FailureCause::NoProgram } else { FailureCause::Other }
}

const LATE: &str = "it was stopped because the lease was not renewed in time";

impl Task {
    fn event(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Check => "check",
            Self::Stop | Self::Undo => "stop",
        }
    }
}
