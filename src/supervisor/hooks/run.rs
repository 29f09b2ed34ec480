//! Tracks one run of a hook: its process, output, timeout and result. The hook supervisor decides
//! when to kill it.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_system::kill_switch::KillSwitch;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, WaitStatus, kill_process};

use crate::exec::{self, ExecEnvironment, HookSetup, Launched, LauncherConnection};
use crate::hooks::messages::{HookExit, HookReport, HookSpec};
use crate::hooks::output::{Lines, Output};
use crate::process_tree::ProcessTree;

/// A hook that was started.
#[derive(Debug)]
pub(super) struct Run {
    id: u64,
    /// The hook's main process.
    main: Pid,
    /// The connection to the launcher that executes the hook.
    start: LauncherConnection,
    /// Kills the hook's process group if the supervisor dies. It is `None` after `spare_group`.
    kill_switch: Option<KillSwitch>,
    began: Moment,
    /// The time at which the hook's timeout expires.
    timeout: Moment,
    output: Output,
    lines: Lines,
    /// The result, which is set when the main process exits or the supervisor aborts the run.
    end: Option<HookExit>,
    /// Whether the main process has been reaped. After that, its process id may be reused.
    is_reaped: bool,
    spares_others: bool,
}

impl Run {
    /// Starts the hook through a helper process, which executes the hook only if the deadline
    /// `until` has not passed. That deadline can be extended later. `score` is the OOM score that
    /// the hook is to run with.
    pub(super) fn begin(spec: &HookSpec, until: Moment, score: Option<&str>) -> io::Result<Self> {
        let began = crate::now();

        // Use a file rather than a pipe, so that the write cannot block if the hook does not read.
        let mut stdin = File::from(memfd_create("stdin", MemfdFlags::CLOEXEC)?);
        stdin.write_all(spec.stdin.as_bytes())?;
        stdin.rewind()?;

        // Standard output and standard error share one pipe.
        let (reader, stdout) = io::pipe()?;
        let output = [OwnedFd::from(stdout.try_clone()?), OwnedFd::from(stdout)];

        let environment = ExecEnvironment { environment: &spec.environment, score };
        let setup = HookSetup { environment, stdin: OwnedFd::from(stdin), output };
        let Launched { main, start, kill_switch } = exec::start_hook(&spec.cmd, until, setup)?;

        Ok(Self {
            id: spec.id,
            main,
            start,
            kill_switch: Some(kill_switch),
            began,
            timeout: began.after(Duration::from_millis(spec.timeout_ms)),
            output: Output::new(reader)?,
            lines: Lines::default(),
            end: None,
            is_reaped: false,
            spares_others: spec.spares_others,
        })
    }

    /// Lets the hook's process group, apart from its main process, outlive the supervisor.
    pub(super) fn spare_group(&mut self) {
        if let Some(kill_switch) = self.kill_switch.take() {
            kill_switch.disarm();
        }
    }

    /// Sends `until` to the hook's launcher as a new start deadline, if the launcher has missed the
    /// previous one. Sends nothing if `until` is `None`, or if the run already has a result.
    pub(super) fn renew_start_deadline(&mut self, until: Option<Moment>) {
        let until = if self.end.is_none() { until } else { None };
        self.start.renew_deadline(until);
    }

    /// Reads the hook's new output and passes each line to `report`. A line for which `report`
    /// returns false counts as dropped.
    pub(super) fn read_output(&mut self, report: impl FnMut(&HookReport) -> bool) {
        self.forward_output(false, report);
    }

    /// Like `read_output`. If `is_last`, this is the final call, so a line that lacks its newline
    /// is forwarded too.
    fn forward_output(&mut self, is_last: bool, mut report: impl FnMut(&HookReport) -> bool) {
        let Self { id, output, lines, .. } = self;

        // `lost` collects the lines that cannot be sent, so that they can be counted as dropped
        // afterwards. The closure cannot update the count itself, because `lines` is mutably
        // borrowed while the closure runs.
        let mut lost = Vec::new();
        let mut forward = |text: String| {
            let line = HookReport::Line { id: *id, text };
            let is_sent = report(&line);
            if !is_sent && let HookReport::Line { text, .. } = line {
                lost.push(text);
            }
        };

        output.read(|bytes| lines.take(bytes, &mut forward));
        let is_pipe_closed = output.fd_to_poll().is_none();
        if is_last || is_pipe_closed {
            lines.end(&mut forward);
        }

        for line in &lost {
            lines.lost(line);
        }
    }

    /// Records the exit status of a reaped process if it is the main process of this run.
    pub(super) fn note_reaped(&mut self, pid: Pid, status: WaitStatus) {
        if pid == self.main
            && let Some(end) = end_of(status)
        {
            self.end_as(end);
            self.is_reaped = true;
        }
    }

    /// Returns whether the hook's main process has been reaped.
    pub(super) fn is_reaped(&self) -> bool {
        self.is_reaped
    }

    /// Returns whether the background processes of earlier runs survive even if this run fails.
    pub(super) fn spares_others(&self) -> bool {
        self.spares_others
    }

    /// Kills the hook's main process and its descendants. Descendants whose parent has already
    /// exited are not found, and survive.
    pub(super) fn kill(&self) {
        if !self.is_reaped {
            // The process has not been reaped, so its id cannot have been reused. Stop it first, so
            // that it cannot fork while its descendants are killed.
            let _ = kill_process(self.main, Signal::STOP);
            ProcessTree::kill_below(&[self.main.as_raw_nonzero().get()]);
            let _ = kill_process(self.main, Signal::KILL);
        }
    }

    /// Returns the result, once the main process has exited or the supervisor has aborted the run.
    pub(super) fn end(&self) -> Option<HookExit> {
        self.end
    }

    /// Marks the run as ended with the result `end`, unless it already has a result. The supervisor
    /// kills the processes afterwards.
    pub(super) fn end_as(&mut self, end: HookExit) {
        self.end = self.end.or(Some(end));
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// Returns the time at which the hook's timeout expires.
    pub(super) fn timeout(&self) -> Moment {
        self.timeout
    }

    /// Returns the descriptors to poll: the connection to the launcher, and the output pipe.
    pub(super) fn fds_to_poll(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.start.fd_to_poll().into_iter().chain(self.output.fd_to_poll())
    }

    /// Forwards the remaining output and returns the final report. Also returns the output pipe,
    /// because background processes may still write to it.
    pub(super) fn conclude(
        mut self,
        report: impl FnMut(&HookReport) -> bool,
    ) -> (HookReport, Output) {
        // Any process that is left has been allowed to stay, such as a server that a `start`
        // command has started.
        self.spare_group();
        self.forward_output(true, report);

        let began = self.began;
        let report = HookReport::Ended {
            id: self.id,
            end: detect_launch_failure(self.end.unwrap_or(HookExit::Stopped), self.lines.last()),
            last: self.lines.last().map(str::to_owned),
            dropped: self.lines.dropped(),
            took_ms: u64::try_from(crate::now().held_since(began).as_millis()).unwrap_or(u64::MAX),
        };
        (report, self.output)
    }
}

/// Returns how a process ended, or `None` if it has only been stopped.
fn end_of(status: WaitStatus) -> Option<HookExit> {
    let code = status.exit_status().and_then(|code| u8::try_from(code).ok()).map(HookExit::Code);
    code.or(status.terminating_signal().map(HookExit::Signal))
}

/// Returns `NotStarted` if the launcher failed to execute the hook, and `end` otherwise.
///
/// A launch failure is recognized by two signs: the exit code is one of the launcher's, and the
/// last line of output (`last`) is an error message of the launcher. The exit code alone is not
/// enough, because a hook may use the same codes.
fn detect_launch_failure(end: HookExit, last: Option<&str>) -> HookExit {
    let is_launcher_error = last.is_some_and(|line| line.starts_with(exec::WORDS));
    match end {
        HookExit::Code(exec::NOT_FOUND | exec::CANNOT_START | exec::FAILED)
            if is_launcher_error =>
        {
            HookExit::NotStarted
        }
        HookExit::Code(_)
        | HookExit::Signal(_)
        | HookExit::TimedOut
        | HookExit::Stopped
        | HookExit::NotStarted => end,
    }
}

/// Returns the report for a hook that was never started.
pub(super) fn not_begun(id: u64, end: HookExit, last: Option<String>) -> HookReport {
    HookReport::Ended { id, end, last, dropped: 0, took_ms: 0 }
}
