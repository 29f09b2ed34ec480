//! One run of one hook: its process, its output, its timeout and its result. The supervisor decides
//! when to kill it.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::time::Duration;

use quorate_protocol::types::Moment;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, WaitStatus, kill_process};

use crate::exec::{self, Apart, ExecEnvironment, StartLine};
use crate::hooks::messages::{HookExit, HookReport, HookSpec};
use crate::hooks::output::{Lines, Output};
use crate::process_tree::ProcessTree;

/// A hook that was started.
#[derive(Debug)]
pub(super) struct Run {
    id: u64,
    main: Pid,
    start: StartLine,
    began: Moment,
    timeout: Moment,
    output: Output,
    lines: Lines,
    end: Option<HookExit>,
    is_reaped: bool,
    spares_others: bool,
}

impl Run {
    /// Starts it. Everything that it starts has to end at `until`, and must not begin later.
    pub(super) fn begin(spec: &HookSpec, until: Moment, score: Option<&str>) -> io::Result<Self> {
        let began = crate::now();
        // A file, not a pipe: a program that does not read it blocks nothing.
        let mut stdin = File::from(memfd_create("stdin", MemfdFlags::CLOEXEC)?);
        stdin.write_all(spec.stdin.as_bytes())?;
        stdin.rewind()?;
        let (heard, stdout) = io::pipe()?;
        let output = [OwnedFd::from(stdout.try_clone()?), OwnedFd::from(stdout)];
        let room = ExecEnvironment { environment: &spec.environment, score };
        let apart = Apart { room, stdin: OwnedFd::from(stdin), output };
        let (main, start) = exec::start_apart(&spec.cmd, until, apart)?;
        Ok(Self {
            id: spec.id,
            main,
            start,
            began,
            timeout: began.after(Duration::from_millis(spec.timeout_ms)),
            output: Output::new(heard)?,
            lines: Lines::default(),
            end: None,
            is_reaped: false,
            spares_others: spec.spares_others,
        })
    }

    /// It may begin until then, if it has not begun yet.
    pub(super) fn may_begin(&mut self, until: Option<Moment>) {
        let until = if self.end.is_none() { until } else { None };
        self.start.answer(until);
    }

    /// Reads its new output, and passes it on as far as `tell` accepts it.
    pub(super) fn read_output(&mut self, report: impl FnMut(&HookReport) -> bool) {
        self.take_in(false, report);
    }

    fn take_in(&mut self, is_last: bool, mut report: impl FnMut(&HookReport) -> bool) {
        let Self { id, output, lines, .. } = self;
        let mut lost = Vec::new();
        let mut pass_on = |text: String| {
            let line = HookReport::Line { id: *id, text };
            if let (false, HookReport::Line { text, .. }) = (report(&line), line) {
                lost.push(text);
            }
        };
        output.read(|bytes| lines.take(bytes, &mut pass_on));
        if is_last || output.waits_on().is_none() {
            lines.end(&mut pass_on);
        }
        lost.iter().for_each(|line| lines.lost(line));
    }

    /// A process was reaped, perhaps the main process of this run.
    pub(super) fn note_reaped(&mut self, pid: Pid, status: WaitStatus) {
        if pid == self.main {
            self.end = self.end.or(end_of(status));
            self.is_reaped |= end_of(status).is_some();
        }
    }

    /// Whether its main process has been reaped.
    pub(super) fn is_reaped(&self) -> bool {
        self.is_reaped
    }

    /// Whether processes that other runs left behind survive this run, however it ends.
    pub(super) fn spares_others(&self) -> bool {
        self.spares_others
    }

    /// Kills its main process and all descendants, except orphans.
    pub(super) fn kill(&self) {
        if !self.is_reaped {
            // It has not been reaped, so its process id is still valid.
            let _ = kill_process(self.main, Signal::STOP);
            ProcessTree::kill_below(&[self.main.as_raw_nonzero().get()]);
            let _ = kill_process(self.main, Signal::KILL);
        }
    }

    /// The result, once its main process has ended or has to end.
    pub(super) fn end(&self) -> Option<HookExit> {
        self.end
    }

    /// It has to end, with this result unless it already has one.
    pub(super) fn end_as(&mut self, end: HookExit) {
        self.end = self.end.or(Some(end));
    }

    /// Identifies the run.
    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// When its timeout expires.
    pub(super) fn timeout(&self) -> Moment {
        self.timeout
    }

    /// The descriptors to wait for: its start and its output.
    pub(super) fn waits_on(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.start.waits_on().into_iter().chain(self.output.waits_on())
    }

    /// The final report, and the output that other processes may still write to.
    pub(super) fn conclude(
        mut self,
        report: impl FnMut(&HookReport) -> bool,
    ) -> (HookReport, Output) {
        self.take_in(true, report);
        let began = self.began;
        let report = HookReport::Ended {
            id: self.id,
            end: explained(self.end.unwrap_or(HookExit::Stopped), self.lines.last()),
            last: self.lines.last().map(str::to_owned),
            dropped: self.lines.dropped(),
            took_ms: u64::try_from(crate::now().held_since(began).as_millis()).unwrap_or(u64::MAX),
        };
        (report, self.output)
    }
}

/// How a process ended; none while it is alive.
fn end_of(status: WaitStatus) -> Option<HookExit> {
    let code = status.exit_status().and_then(|code| u8::try_from(code).ok()).map(HookExit::Code);
    code.or(status.terminating_signal().map(HookExit::Signal))
}

/// The result, if the step before the hook failed: that has exit codes of its own, and a message.
fn explained(end: HookExit, last: Option<&str>) -> HookExit {
    let is_ours = last.is_some_and(|line| line.starts_with(exec::WORDS));
    match end {
        HookExit::Code(exec::NOT_FOUND | exec::CANNOT_START | exec::FAILED) if is_ours => {
            HookExit::NotStarted
        }
        HookExit::Code(_)
        | HookExit::Signal(_)
        | HookExit::TimedOut
        | HookExit::Stopped
        | HookExit::NotStarted => end,
    }
}

/// The report of a run that was never started.
pub(super) fn not_begun(id: u64, end: HookExit, last: Option<String>) -> HookReport {
    HookReport::Ended { id, end, last, dropped: 0, took_ms: 0 }
}
