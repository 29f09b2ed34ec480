//! The hook supervisor, `quorate guard`, which is the parent process of all hooks.
//!
//! The daemon decides which hooks run. The supervisor enforces the deadlines of the master's lease
//! by its own clocks (R33), so it stops the hooks and cleans up in time even if the daemon hangs.
//! It reports that no process is left only when the kernel confirms it.
//!
//! The service runner uses the same supervisor for the commands of a service's step. In this file,
//! "the daemon" means the parent process in either case, except where a `StopNotice` is sent.
//!
//! There are two deadlines. `until` is the time at which the master's hooks must stop, and `kill`
//! is the time at which all remaining processes are killed. The daemon extends both for as long as
//! it holds the lease.
//!
//! The supervisor runs one hook at a time, and goes through these states:
//!
//! | state | what happens | left when |
//! |---|---|---|
//! | idle | hooks such as `backup` run | the daemon sends `Arm` |
//! | armed | hooks such as `master` run | `Stop` or `until` comes, or the daemon dies or hangs |
//! | undoing | a running hook is killed; the cleanup runs | the cleanup ends, or `kill` comes |
//! | clearing | processes are killed | none is left; the supervisor reports `Gone` and is idle |
//!
//! In the armed state, a successful hook or a health check may leave background processes, which
//! live until the master role ends. For any other hook, the result is reported only after its
//! background processes have been killed. `Gone` always follows the result of the last hook.
//!
//! `HookSupervisor::supervise` is the main loop. The supervisor is idle while its `grant` is
//! `None`, and otherwise `Grant::stage` holds the state.
//!
//! `SupervisorBase::kill` makes only one attempt to kill all processes, and is harmless to repeat.
//! An iteration of the main loop may call it in four places, the first of them before `reap`:
//!
//! | caller | condition | purpose |
//! |---|---|---|
//! | `apply_deadlines` | `is_killing` | acts on a deadline at once, and retries after each pause |
//! | `advance_run` | a hook has ended, and nothing may stay | acts on an exit that `reap` found |
//! | `advance_stage` | `Undoing`, and nothing runs | the cleanup program failed to start |
//! | `advance_stage` | `Clearing` | repeats the first attempt if anything is left |
//!
//! The third case is the only one that `is_killing` does not cover.

pub mod output;
pub mod messages;
pub mod handle;
mod lock_owner;
mod run;
mod stop_notice;

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use quorate_protocol::types::Moment;
use rustix::event::{PollFd, PollFlags};
use rustix::fs::OFlags;

use crate::base::SupervisorBase;
use crate::channel::{Channel, ChannelMessage};
use crate::expiry_for;
use crate::hooks::messages::{HookCommand, HookExit, HookReport, HookSpec, StopNotice};
use crate::hooks::output::Output;
use crate::hooks::run::{Run, not_begun};
use crate::inherited_fds;
use crate::kill_backoff::KillBackoff;
use crate::process_tree::Left;
use crate::signals::SignalFlags;
use crate::stop_schedule::{StopAction, StopSchedule};

/// The subcommand that runs the hook supervisor.
pub const NAME: &str = "guard";

/// The interval at which the daemon and the supervisor send each other heartbeats, while there is
/// anything to supervise.
pub const BEAT: Duration = Duration::from_millis(250);
/// The number of missed heartbeats after which the daemon or the supervisor considers the other
/// unresponsive. Four heartbeats take one second.
pub const BEATS_MISSED_MAX: u32 = 4;

/// The maximum number of reports that wait to be sent to the daemon. This is ample: each run of a
/// hook produces one such report, and the node's whole time as master produces two more.
const REPORTS_WAITING_MAX: usize = 64;

/// The entry point of the hook supervisor, which reads its commands from standard input. The
/// optional argument is a lock file that keeps two supervisors from working at the same time. The
/// parent ignores the exit code.
pub fn run(args: &[OsString]) -> u8 {
    let channel = &Channel::to_parent();
    match lock_and_supervise(channel, args.first()) {
        Ok(()) => 0,
        Err(error) => {
            channel.send(&HookReport::Failed { words: error.to_string() });
            1
        }
    }
}

/// Takes the lock, and supervises hooks until the parent is gone and no process is left.
fn lock_and_supervise(
    channel: &Channel<HookReport, HookCommand>,
    lock_path: Option<&OsString>,
) -> io::Result<()> {
    inherited_fds::close_all()?;
    let mut supervisor = HookSupervisor::begin(channel)?;

    if let Some(path) = lock_path
        && let Some(lock) = open_lock(path)?
    {
        if !supervisor.acquire_lock(&lock) {
            return Ok(());
        }
        // The lock is held until the last hook has ended.
        supervisor.lock = Some(lock);
    }

    supervisor.supervise();

    // Release the lock first. The code below may notify the daemon and wait for its reply, and the
    // next supervisor should not be kept waiting for the lock meanwhile.
    supervisor.lock = None;

    // Tell the daemon directly that the service step has stopped, if the last program was the
    // step's `stop` command and it succeeded.
    if let Some(notice) = supervisor.notice.take()
        && supervisor.last_success == Some(notice.undo)
    {
        notice.send();
    }
    Ok(())
}

/// The supervisor's state for one period in which this node is master.
struct Grant {
    /// Decides when the hooks are stopped, and when all processes are killed. It has its own
    /// private copies of both deadlines, and only those copies trigger these actions.
    schedule: StopSchedule,
    /// The daemon's latest deadline for stopping the hooks. It is only passed on to `schedule`.
    until: Moment,
    /// The daemon's deadline for killing all processes. It is kept here because it is also the
    /// deadline for starting the cleanup program. `execute` passes each change on to `schedule`.
    kill: Moment,
    /// The cleanup program. This becomes `None` when the program is started.
    undo: Option<HookSpec>,
    /// The current stage. `apply_deadlines` enters `Undoing` or `Clearing` when `schedule` demands
    /// it. `start_cleanup_or_enter_clearing` enters `Clearing` when no cleanup is left to run.
    stage: Stage,
}

/// The stages of one period as master, in the order in which the supervisor goes through them. It
/// skips `Undoing` if the deadline for killing all processes has already passed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// This node is master, and hooks may run.
    Armed,
    /// The master's processes are being killed, or the cleanup program is running.
    Undoing,
    /// The cleanup has ended or has run out of time, and all remaining processes are being killed.
    Clearing,
}

impl Grant {
    /// Returns the deadline for starting a hook, or `None` if no hook may start at `now`.
    fn start_deadline(&self, now: Moment) -> Option<Moment> {
        match self.stage {
            Stage::Armed => self.schedule.starts_until(now),
            // The cleanup program is allowed to start at any time before the kill deadline.
            Stage::Undoing if !now.may_have_reached(self.kill) => Some(self.kill),
            Stage::Undoing | Stage::Clearing => None,
        }
    }

    /// Replaces the pending cleanup program with `new`, unless `new` is `None`. If no cleanup
    /// program was set, or if it has already been started, this does nothing.
    fn replace_cleanup(&mut self, new: Option<HookSpec>) {
        if self.undo.is_some() && new.is_some() {
            self.undo = new;
        }
    }
}

struct HookSupervisor<'a> {
    channel: &'a Channel<HookReport, HookCommand>,
    /// The lock file, which keeps two supervisors from working at the same time. If the daemon is
    /// restarted, its new supervisor waits until this one has released the lock.
    lock: Option<File>,
    base: SupervisorBase,
    /// The deadlines and the cleanup program that apply while this node is master. The daemon's
    /// `Arm` command sets this, and it is cleared when the supervisor reports that all of the
    /// master's processes are `Gone`.
    grant: Option<Grant>,
    /// The current hook or cleanup program. `begin_run` sets this, and `conclude` clears it when it
    /// reports the result. In between, the hook may already have ended (see `run_result`).
    run: Option<Run>,
    /// The output pipes of background processes that earlier hooks left behind.
    left_behind: Vec<Output>,
    /// The reports that have not been sent yet because the socket was full.
    unsent: VecDeque<HookReport>,
    /// The timing of the repeated attempts to kill processes.
    backoff: KillBackoff,
    /// The time at which the next heartbeat is sent to the daemon.
    next_beat: Moment,
    /// The number of heartbeat intervals since the daemon's last message. `apply_deadlines` counts
    /// them, and any command or `restart_heartbeat` resets the count. It has an effect only while
    /// there is a `grant`.
    missed_beats: u32,
    /// Whether the daemon has closed the channel.
    daemon_is_gone: bool,
    /// The notice to send to the daemon at exit, if the cleanup has succeeded. The service runner
    /// sets it with the command `Notice`, and withdraws it before it closes the channel on purpose.
    notice: Option<StopNotice>,
    /// The id of the most recently concluded run, if that run succeeded. It is only compared with
    /// `StopNotice::undo`, the id of the cleanup program, to decide whether `notice` is sent.
    last_success: Option<u64>,
}

impl<'a> HookSupervisor<'a> {
    fn begin(channel: &'a Channel<HookReport, HookCommand>) -> io::Result<Self> {
        Ok(Self {
            channel,
            lock: None,
            base: SupervisorBase::new(SignalFlags::signals)?,
            grant: None,
            run: None,
            left_behind: Vec::new(),
            unsent: VecDeque::new(),
            backoff: KillBackoff::default(),
            next_beat: crate::now(),
            missed_beats: 0,
            daemon_is_gone: false,
            notice: None,
            last_success: None,
        })
    }

    /// Waits until this process has acquired `lock`. Returns false if the daemon exits first.
    fn acquire_lock(&mut self, lock: &File) -> bool {
        // Retry quickly at first and more slowly later, as when waiting for killed processes.
        let mut backoff = KillBackoff::default();
        while lock.try_lock().is_err() {
            let now = crate::now();
            let pause = backoff.pause(now);
            if backoff.is_report_due(now) {
                // A failed send is harmless, because this report is repeated periodically.
                self.channel.send(&HookReport::Waits { words: lock_owner::describe(lock) });
            }

            self.wait(now, None, Some(pause));
            self.read_commands();
            if self.daemon_is_gone {
                return false;
            }
        }

        true
    }

    /// The main loop. It returns when the daemon is gone and no supervised process is alive.
    ///
    /// Each iteration reads the daemon's commands, then checks the deadlines, and only then lets a
    /// waiting hook start. The commands come first because they may extend the deadlines, which
    /// matters if the supervisor was paused by `SIGSTOP` for a while.
    fn supervise(&mut self) {
        let mut notes = self.base.protect();
        if let Err(why) = self.base.enter_cgroup() {
            notes.push(format!("no control group: {why}"));
        }
        self.report(HookReport::Ready { notes });

        loop {
            self.read_commands();
            self.apply_deadlines();

            // A hook is started through a helper process, which refuses to execute the hook after a
            // deadline. If the helper has missed that deadline, and hooks are still allowed to
            // start, send it a new one.
            let start_deadline = self.start_deadline(crate::now());
            if let Some(run) = &mut self.run {
                run.renew_start_deadline(start_deadline);
            }

            let left = self.reap();
            self.read_output();
            self.advance_run(left);
            self.advance_stage(left);
            self.flush_reports();
            if self.is_done() && left == Left::Nothing {
                return;
            }

            // Sleep until there is something to do. If this process gets `SIGSTOP` meanwhile, the
            // resume timer sends it `SIGCONT` at the next deadline.
            let now = crate::now();
            if let Some(grant) = &self.grant {
                self.base.resume_at(now, grant.schedule.wake());
            }
            let pause = self.advance_kill_backoff(now);
            self.wait(now, self.wake(now), pause);
        }
    }

    /// Updates `backoff` at the end of an iteration, and returns the pause before the next attempt
    /// to kill processes. The caller's wait ends earlier if a child exits.
    ///
    /// - While `is_killing` holds, this also tells the daemon from time to time which processes
    ///   have survived `SIGKILL`. That report is a line of hook output, so it needs a current run.
    /// - Otherwise this returns `None`, and resets `backoff` so that the next series of attempts
    ///   begins with short pauses.
    fn advance_kill_backoff(&mut self, now: Moment) -> Option<Duration> {
        if !self.is_killing() {
            self.backoff = KillBackoff::default();
            return None;
        }

        if self.backoff.is_report_due(now)
            && let Some(run) = &self.run
        {
            let text = format!("still alive after SIGKILL: {}", self.base.tree.names());
            // A failed send is harmless, because this report is repeated periodically.
            self.channel.send(&HookReport::Line { id: run.id(), text });
        }

        Some(self.backoff.pause(now))
    }

    /// Returns whether the supervisor may exit: the daemon is gone, no hook is running, and the
    /// master role has ended.
    fn is_done(&self) -> bool {
        self.daemon_is_gone && self.grant.is_none() && self.run.is_none()
    }

    /// Returns whether there is anything to supervise. Heartbeats are exchanged only then.
    fn is_busy(&self) -> bool {
        self.grant.is_some() || self.run.is_some()
    }

    /// Returns whether this node has the master role, and that role is in `stage`.
    fn is_in_stage(&self, stage: Stage) -> bool {
        self.grant.as_ref().is_some_and(|grant| grant.stage == stage)
    }

    /// Returns the result of the current run, if there is a run and its result is known. Some of
    /// its processes may still be alive.
    fn run_result(&self) -> Option<HookExit> {
        self.run.as_ref().and_then(Run::end)
    }

    /// Returns whether all supervised processes have to be killed. There are two cases: the master
    /// role is in its last stage (`Clearing`), or a hook has ended and its background processes are
    /// not allowed to stay alive.
    fn is_killing(&self) -> bool {
        self.is_in_stage(Stage::Clearing)
            || self.run_result().is_some_and(|end| !self.may_leave_behind(end))
    }

    /// Returns whether background processes may stay alive after the current hook ends with `end`.
    ///
    /// This node must be master, and the hook must either have succeeded or be marked
    /// `spares_others`. Health checks have that mark, so that their failure kills no other
    /// processes.
    fn may_leave_behind(&self, end: HookExit) -> bool {
        let spares_others = self.run.as_ref().is_some_and(Run::spares_others);
        self.is_in_stage(Stage::Armed) && (end.is_success() || spares_others)
    }

    /// Sends a heartbeat if one is due, and enforces the deadlines of the lease and the hook's
    /// timeout.
    fn apply_deadlines(&mut self) {
        let now = crate::now();

        if self.is_busy() && now.may_have_reached(self.next_beat) {
            self.next_beat = now.after(BEAT);
            // Count this heartbeat interval as missed in advance. The daemon's next message resets
            // the count to zero.
            self.missed_beats += 1;
            // A failed send is harmless, because the next heartbeat follows soon.
            self.channel.send(&HookReport::Beat);
        }

        if let Some(grant) = &mut self.grant {
            // A dead or unresponsive daemon cannot extend the deadlines, so begin to stop. Unlike
            // `schedule.stop`, `schedule.end` leaves the kill deadline as it is.
            if self.missed_beats >= BEATS_MISSED_MAX || self.daemon_is_gone {
                grant.schedule.end(now);
            }

            // `Ask` is returned at most once, when the stop begins. `Kill` is returned in every
            // iteration once the kill deadline has passed.
            match grant.schedule.next_action(now) {
                StopAction::Idle => {}
                StopAction::Ask => {
                    grant.stage = Stage::Undoing;
                    self.stop_run();
                    // Start the cleanup program at once if no hook is running. Otherwise the hook
                    // has to die first, and `advance_stage` starts the cleanup afterwards.
                    if self.run.is_none() {
                        self.start_cleanup_or_enter_clearing(now);
                    }
                }
                StopAction::Kill => {
                    grant.stage = Stage::Clearing;
                    self.stop_run();
                }
            }
        } else if self.daemon_is_gone {
            // The daemon is gone, so stop the running hook. Even on a node that is not master, a
            // hook must not outlive the daemon.
            self.stop_run();
        }

        if let Some(run) = &mut self.run
            && now.may_have_reached(run.timeout())
        {
            run.end_as(HookExit::TimedOut);
            // The hook has timed out. Normally, all supervised processes are then killed below,
            // including the background processes of earlier hooks. If those must survive
            // (`spares_others`), kill just this hook here.
            if run.spares_others() {
                run.kill();
            }
        }

        // Kill before the main loop reaps and reads output, so that neither delays the signal.
        if self.is_killing() {
            self.base.kill();
        }
    }

    /// Marks the current run, if there is one, as stopped. The main loop then kills its processes.
    /// A run that already has a result keeps that result.
    fn stop_run(&mut self) {
        if let Some(run) = &mut self.run {
            run.end_as(HookExit::Stopped);
        }
    }

    /// Takes the next step of the `Undoing` stage. The caller must have checked that no hook runs.
    ///
    /// - If a cleanup program is pending and the kill deadline has not passed, starts the program.
    ///   The stage remains `Undoing`, and `advance_stage` calls this again when no process is left.
    /// - Otherwise enters the `Clearing` stage. The program is tried only once, so a second call
    ///   always does this.
    fn start_cleanup_or_enter_clearing(&mut self, now: Moment) {
        let Some(grant) = &mut self.grant else { return };
        match grant.undo.take() {
            Some(spec) if !now.may_have_reached(grant.kill) => {
                let kill = grant.kill;
                self.begin_run(&spec, kill);
            }
            Some(_) | None => grant.stage = Stage::Clearing,
        }
    }

    /// Reaps dead processes, passes their exit status to the current run, and returns whether any
    /// process is left.
    fn reap(&mut self) -> Left {
        let run = &mut self.run;
        self.base.tree.reap(|pid, status| {
            if let Some(run) = run.as_mut() {
                run.note_reaped(pid, status);
            }
        })
    }

    /// Reports the end of the current hook once its result is known. If the hook's background
    /// processes are not allowed to stay, first kills them, and reports the end only when they are
    /// dead. `left` says whether any supervised process is still alive.
    fn advance_run(&mut self, left: Left) {
        let Some(end) = self.run_result() else { return };

        if left == Left::Nothing {
            self.conclude(end);
        } else if !self.may_leave_behind(end) {
            // If `reap` has only just found the result, `apply_deadlines` has not killed anything.
            self.base.kill();
        } else if self.run.as_ref().is_none_or(Run::is_reaped) {
            // Background processes may stay, so only the hook's main process had to exit.
            self.conclude(end);
        }
    }

    /// Moves on to the next `Stage` of leaving the master role, once the processes of the current
    /// stage have exited. `left` says whether any supervised process is still alive.
    fn advance_stage(&mut self, left: Left) {
        let Some(stage) = self.grant.as_ref().map(|grant| grant.stage) else { return };
        let is_clear = left == Left::Nothing && self.run.is_none();

        match stage {
            // No process is left. Either the cleanup program starts now, or the stage becomes
            // `Clearing`. Only in the second case does `end_mastership` leave the master role.
            Stage::Undoing if is_clear => {
                self.start_cleanup_or_enter_clearing(crate::now());
                self.end_mastership();
            }
            // The cleanup program failed to start, and background processes of earlier hooks are
            // still alive. `is_killing` is false without a run, so they have to be killed here.
            Stage::Undoing if self.run.is_none() => self.base.kill(),
            // Nothing to do yet: either this node is still master, or a hook or the cleanup is
            // still running.
            Stage::Armed | Stage::Undoing => {}
            // The last process has exited, so leave the master role and report `Gone`.
            Stage::Clearing if is_clear => self.end_mastership(),
            // A process has outlived the attempt in `apply_deadlines`, so try again.
            Stage::Clearing => self.base.kill(),
        }
    }

    /// If the stage is `Clearing`, leaves the master role and reports `Gone`. Does nothing in any
    /// other stage, for example while the cleanup program is running. The caller must have checked
    /// that no process is left.
    fn end_mastership(&mut self) {
        if self.grant.take_if(|grant| grant.stage == Stage::Clearing).is_some() {
            self.left_behind.clear();
            self.report(HookReport::Gone);
        }
    }

    /// Forwards the remaining output of the current run, and reports its result.
    fn conclude(&mut self, end: HookExit) {
        let may_stay = self.may_leave_behind(end);
        let Some(run) = self.run.take() else { return };
        self.last_success = end.is_success().then_some(run.id());

        // Output lines are sent directly, bypassing the queue `unsent`. If that queue is not empty,
        // drop the hook's remaining lines, so that they do not overtake the queued reports.
        let channel = self.channel;
        let is_queue_empty = self.unsent.is_empty();
        let (report, output) =
            run.conclude(|output_line| is_queue_empty && channel.send(output_line));

        if may_stay {
            self.left_behind.push(output);
        }
        self.report(report);
    }

    /// Forwards the current hook's output. Lines are dropped while reports wait in the queue.
    fn read_output(&mut self) {
        let channel = self.channel;
        let is_queue_empty = self.unsent.is_empty();
        if let Some(run) = &mut self.run {
            run.read_output(|output_line| is_queue_empty && channel.send(output_line));
        }

        for output in &mut self.left_behind {
            // This output is discarded. It is read only so that the writers do not block.
            output.read(|_| {});
        }
        // Forget the pipes whose writers have all exited.
        self.left_behind.retain(|output| output.fd_to_poll().is_some());
    }

    /// Sends a report that must not be lost. If the socket is full, the report is queued and sent
    /// later. It is dropped only if the queue already holds `REPORTS_WAITING_MAX` reports.
    fn report(&mut self, report: HookReport) {
        if self.unsent.len() < REPORTS_WAITING_MAX {
            self.unsent.push_back(report);
        }
        self.flush_reports();
    }

    /// Sends as many queued reports as the socket accepts. They are discarded if the daemon is
    /// gone.
    fn flush_reports(&mut self) {
        while let Some(report) = self.unsent.front() {
            if !self.daemon_is_gone && !self.channel.send(report) {
                return;
            }
            self.unsent.pop_front();
        }
    }

    /// Returns the time of the next deadline, timeout or heartbeat.
    fn wake(&self, now: Moment) -> Option<Moment> {
        let schedule = self.grant.as_ref().map(|grant| grant.schedule.wake());
        let timeout = self.run.as_ref().map(Run::timeout);
        let beat = self.is_busy().then_some(self.next_beat);
        let all = [schedule, timeout, beat].into_iter().flatten();
        all.min_by_key(|wake| expiry_for(now, *wake))
    }

    /// Blocks until `wake` is reached, `pause` has elapsed, a command or output arrives, or a child
    /// exits.
    fn wait(&self, now: Moment, wake: Option<Moment>, pause: Option<Duration>) {
        let mut sources = Vec::new();
        // A closed connection is always ready, so polling it would cause a busy loop.
        if !self.daemon_is_gone {
            let has_unsent = !self.unsent.is_empty();
            let writable = if has_unsent { PollFlags::OUT } else { PollFlags::empty() };
            sources.push(PollFd::new(self.channel, PollFlags::IN | writable));
        }

        let outputs = self.left_behind.iter().filter_map(Output::fd_to_poll);
        let outputs = outputs.chain(self.run.iter().flat_map(Run::fds_to_poll));
        sources.extend(outputs.map(|output| PollFd::from_borrowed_fd(output, PollFlags::IN)));

        self.base.wait(now, wake, pause, sources);
    }

    /// Executes all commands that have arrived, without blocking.
    fn read_commands(&mut self) {
        while !self.daemon_is_gone {
            match self.channel.try_receive() {
                ChannelMessage::Received(command) => {
                    self.missed_beats = 0;
                    self.execute(command);
                }
                ChannelMessage::Nothing => return,
                ChannelMessage::End => self.daemon_is_gone = true,
            }
        }
    }

    fn execute(&mut self, command: HookCommand) {
        let now = crate::now();
        match (command, &mut self.grant) {
            (HookCommand::Arm { until, kill, undo }, None) => {
                let until = until.into();
                let kill = kill.into();
                let schedule = StopSchedule::new(until, kill, None);
                self.grant = Some(Grant { schedule, until, kill, undo, stage: Stage::Armed });
                self.restart_heartbeat(now);
            }
            (HookCommand::Extend { until, kill }, Some(grant)) if grant.stage == Stage::Armed => {
                grant.until = until.into();
                grant.kill = kill.into();
                grant.schedule.extend(grant.until, grant.kill);
            }
            (HookCommand::Rearm { undo }, Some(grant)) if grant.stage == Stage::Armed => {
                grant.replace_cleanup(undo);
            }
            (HookCommand::Stop { kill, undo }, Some(grant)) => {
                let kill = kill.into();
                grant.kill = grant.kill.earliest(kill);
                grant.replace_cleanup(undo);
                grant.schedule.stop(now, kill);
            }
            // The kill deadline can be postponed only after the stop has begun.
            (HookCommand::Postpone { kill }, Some(grant)) if !grant.schedule.is_running() => {
                grant.kill = kill.into();
                grant.schedule.postpone(grant.kill);
            }
            (HookCommand::Run(spec), _) => self.run_if_permitted(&spec, now),
            (HookCommand::Notice(notice), _) => self.notice = notice,
            // A heartbeat needs no action. The other commands do not apply in the current stage.
            (
                HookCommand::Arm { .. }
                | HookCommand::Extend { .. }
                | HookCommand::Rearm { .. }
                | HookCommand::Stop { .. }
                | HookCommand::Postpone { .. }
                | HookCommand::Beat,
                _,
            ) => {}
        }
    }

    /// Starts the program `spec` if the deadline permits it (F37), and no other program or cleanup
    /// is in progress. Otherwise it is not started, and its result is reported as `Stopped`.
    fn run_if_permitted(&mut self, spec: &HookSpec, now: Moment) {
        // No new program may start while the supervisor cleans up after the master role
        // (`Undoing`). This needs its own check: during the cleanup, `start_deadline` still returns
        // `Some`, so that the cleanup program can start.
        let is_cleaning_up = self.is_in_stage(Stage::Undoing);
        match self.start_deadline(now) {
            Some(until) if !is_cleaning_up && self.run.is_none() => self.begin_run(spec, until),
            Some(_) | None => self.report(not_begun(spec.id, HookExit::Stopped, None)),
        }
    }

    /// Returns the deadline for starting a program, or `None` if none may start at `now`. A node
    /// that is not master has no lease to limit its hooks, so its deadline is infinitely far away.
    fn start_deadline(&self, now: Moment) -> Option<Moment> {
        match &self.grant {
            None => Some(Moment { boot_ns: u64::MAX, raw_ns: u64::MAX }),
            Some(grant) => grant.start_deadline(now),
        }
    }

    /// Starts the program `spec`, with `until` as the latest time at which it may start. If
    /// starting it fails, reports the reason to the daemon.
    fn begin_run(&mut self, spec: &HookSpec, until: Moment) {
        if self.grant.is_some() {
            self.base.label_cgroup(&spec.environment);
        }

        match Run::begin(spec, until, self.base.score.as_deref()) {
            Ok(mut run) => {
                // A hook that acts as master must die with this supervisor. The children of a
                // cleanup hook may finish their work.
                if !self.is_in_stage(Stage::Armed) {
                    run.spare_group();
                }

                // On a node that is not master, the supervisor and the daemon exchange heartbeats
                // only while a hook runs. Start that exchange for this hook.
                if self.grant.is_none() {
                    self.restart_heartbeat(crate::now());
                }
                self.run = Some(run);
            }
            Err(error) => {
                let message = Some(error.to_string());
                self.report(not_begun(spec.id, HookExit::NotStarted, message));
            }
        }
    }

    fn restart_heartbeat(&mut self, now: Moment) {
        self.next_beat = now.after(BEAT);
        self.missed_beats = 0;
    }
}

/// Opens or creates the lock file.
///
/// The supervisor must be able to clean up even if the disk is full or read-only, so it then opens
/// the file for reading only. If the file is missing on such a disk, returns `None`: no other
/// supervisor can hold the lock, so none is needed.
fn open_lock(path: &OsString) -> io::Result<Option<File>> {
    use io::ErrorKind::{NotFound, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    // On a shared volume, another account could make the path lead to a link of its own.
    let no_follow = i32::try_from(OFlags::NOFOLLOW.bits()).expect("a small flag");
    match File::options().create(true).append(true).custom_flags(no_follow).open(path) {
        Err(error) if matches!(error.kind(), ReadOnlyFilesystem | StorageFull | QuotaExceeded) => {
            match File::open(path) {
                Err(error) if error.kind() == NotFound => Ok(None),
                opened => opened.map(Some),
            }
        }
        opened => opened.map(Some),
    }
}
