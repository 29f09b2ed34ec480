//! Runs a short program: passes its input, collects its output, and kills its whole process group
//! at the timeout. It does not wait for processes that cannot be killed.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStderr, ChildStdout, Stdio};
use std::time::Duration;

use quorate_system::account::Account;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitIdStatus, kill_process_group, waitid,
};

use crate::child_limits::ChildLimits;
use crate::{exec, signals};

/// How much of each output is kept.
pub const KEPT_BYTES_MAX: usize = 4096;
/// How much is read before the clocks are checked again.
const ROUND_BYTES_MAX: usize = 256 << 10;
/// How often to check a program that has closed its outputs.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// The program to run, and how.
#[derive(Clone, Copy, Debug)]
pub struct OneShot<'a> {
    /// The program and its arguments.
    pub words: &'a [OsString],
    /// Its complete environment.
    pub environment: &'a [(String, String)],
    /// Its standard input.
    pub stdin: &'a [u8],
    pub timeout: Duration,
    /// What happens to its output.
    pub output: Output,
    /// The limits that it gets back, after this process changed its own.
    pub limits: ChildLimits,
    /// The account that it runs under, if not that of this process.
    pub account: Option<Account>,
}

/// What happens to a program's output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Output {
    /// It is collected: the beginning of standard output, and the end of standard error.
    Kept,
    /// It goes to our own outputs.
    Shown,
}

/// How a run ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ExitStatus {
    /// By itself, with this exit code.
    Code(i32),
    /// By this signal, which we did not send.
    Signal(i32),
    /// It was killed at its timeout.
    TimedOut,
    /// It was not started, for this reason.
    NotStarted(String),
}

/// A completed run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ran {
    /// How it ended.
    pub end: ExitStatus,
    pub took: Duration,
    /// The beginning of its standard output, if that was collected.
    pub stdout: Vec<u8>,
    /// The end of its standard error, if that was collected.
    pub stderr: Vec<u8>,
}

/// A process group that was killed and has not ended yet, because a process in it hangs in the
/// kernel.
#[derive(Debug)]
pub struct UnreapedGroup(Pid);

impl UnreapedGroup {
    /// Whether all of it has ended by now. Orphans may have become our children; they are reaped
    /// here.
    pub fn is_gone(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        loop {
            match waitid(WaitId::Pgid(Some(self.0)), options) {
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) => return false,
                // The group contains no child of ours.
                Err(_) => return true,
            }
        }
    }
}

/// Runs the program, then kills what it left behind in its process group.
pub fn run(task: &OneShot<'_>) -> (Ran, Option<UnreapedGroup>) {
    let began = crate::now();
    let finish = |end, (stdout, stderr)| {
        let took = crate::now().held_since(began);
        Ran { end, took, stdout, stderr }
    };
    let nothing = (Vec::new(), Vec::new());
    let mut child = match start(task) {
        Ok(child) => child,
        Err(error) => {
            return (
                finish(ExitStatus::NotStarted(format!("cannot start it: {error}")), nothing),
                None,
            );
        }
    };
    let mut outputs = Outputs::of(&mut child);
    let end = watch(&child, &mut outputs, task.timeout);
    // The process group still belongs to the program, since that has not been reaped. Failure means
    // that there is nothing left to kill.
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    outputs.read();
    let ran = finish(explained(end, &outputs.stderr), (outputs.stdout, outputs.stderr));
    let remains = UnreapedGroup(Pid::from_child(&child));
    let is_gone = remains.is_gone();
    (ran, (!is_gone).then_some(remains))
}

/// Starts it in a process group of its own, tied to this process: it does not outlive it.
fn start(task: &OneShot<'_>) -> io::Result<Child> {
    signals::keep_exit_statuses()?;
    // A file, not a pipe: a program that does not read it blocks nothing.
    let mut stdin = File::from(memfd_create("stdin", MemfdFlags::CLOEXEC)?);
    stdin.write_all(task.stdin)?;
    stdin.rewind()?;
    let output = || match task.output {
        Output::Kept => Stdio::piped(),
        Output::Shown => Stdio::inherit(),
    };
    let until = crate::now().after(task.timeout);
    exec::step(until, &exec::own_group_word(task.account), None, task.limits)
        .args(task.words)
        .process_group(0)
        .current_dir("/")
        .env_clear()
        .envs(task.environment.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::from(stdin))
        .stdout(output())
        .stderr(output())
        .spawn()
}

/// Waits until the program has ended, without reaping it, or its timeout has expired.
fn watch(child: &Child, outputs: &mut Outputs, timeout: Duration) -> ExitStatus {
    let end = crate::now().after(timeout);
    loop {
        outputs.read();
        match has_ended(child) {
            Ok(Some(end)) => return end,
            Ok(None) => {}
            Err(error) => return ExitStatus::NotStarted(format!("cannot wait for it: {error}")),
        }
        let now = crate::now();
        if now.may_have_reached(end) {
            return ExitStatus::TimedOut;
        }
        let left = Duration::from_nanos(end.boot_ns.saturating_sub(now.boot_ns));
        outputs.wait(left.min(POLL_EVERY));
    }
}

fn has_ended(child: &Child) -> Result<Option<ExitStatus>, Errno> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let status = waitid(WaitId::Pid(Pid::from_child(child)), options)?;
    Ok(status.map(|status| end_of(&status)))
}

fn end_of(status: &WaitIdStatus) -> ExitStatus {
    let code = status.exit_status().map(ExitStatus::Code);
    code.or(status.terminating_signal().map(ExitStatus::Signal)).unwrap_or(ExitStatus::Signal(0))
}

/// The result, if the step before the program failed: that has exit codes of its own, and a
/// message.
fn explained(end: ExitStatus, stderr: &[u8]) -> ExitStatus {
    let ours = [exec::NOT_FOUND, exec::CANNOT_START, exec::FAILED].map(i32::from);
    match end {
        ExitStatus::Code(code) if ours.contains(&code) => {
            match last_line(stderr)
                .and_then(|line| line.strip_prefix("quorate: ").map(str::to_owned))
            {
                Some(words) => ExitStatus::NotStarted(words),
                None => ExitStatus::Code(code),
            }
        }
        end @ (ExitStatus::Code(_)
        | ExitStatus::Signal(_)
        | ExitStatus::TimedOut
        | ExitStatus::NotStarted(_)) => end,
    }
}

/// The last line that is not blank, as far as it is printable.
pub fn last_line(bytes: &[u8]) -> Option<String> {
    const SHOWN_MAX: usize = 200;
    let text = String::from_utf8_lossy(bytes);
    let line = text.lines().map(str::trim).rfind(|line| !line.is_empty())?;
    let is_odd = |c: char| c.is_control();
    Some(line.chars().take(SHOWN_MAX).map(|c| if is_odd(c) { ' ' } else { c }).collect())
}

/// Both outputs of a program.
struct Outputs {
    out: Option<ChildStdout>,
    err: Option<ChildStderr>,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
}

impl Outputs {
    fn of(child: &mut Child) -> Self {
        let out = child.stdout.take();
        let err = child.stderr.take();
        Self { out: unblocked(out), err: unblocked(err), stdout: Vec::new(), stderr: Vec::new() }
    }

    /// Reads what is there.
    fn read(&mut self) {
        let Self { out, err, stdout, stderr } = self;
        read_available(out, |bytes| {
            let room = KEPT_BYTES_MAX - stdout.len();
            stdout.extend_from_slice(&bytes[..room.min(bytes.len())]);
        });
        read_available(err, |bytes| {
            stderr.extend_from_slice(bytes);
            stderr.drain(..stderr.len().saturating_sub(KEPT_BYTES_MAX));
        });
    }

    /// Waits until there is more to read, at most `timeout`.
    fn wait(&self, timeout: Duration) {
        let out = self.out.as_ref().map(AsFd::as_fd);
        let open = [out, self.err.as_ref().map(AsFd::as_fd)].into_iter().flatten();
        let mut open: Vec<_> = open.map(readable).collect();
        let timeout = Timespec::try_from(timeout).expect("it is no longer than LOOK_EVERY");
        // Whatever ended the wait, the next read shows it.
        let _ = poll(&mut open, Some(&timeout));
    }
}

fn readable(line: BorrowedFd<'_>) -> PollFd<'_> {
    PollFd::from_borrowed_fd(line, PollFlags::IN)
}

/// The stream in non-blocking mode; none if that is impossible, since it could block this process.
fn unblocked<T: AsFd>(line: Option<T>) -> Option<T> {
    line.filter(|line| ioctl_fionbio(line, true).is_ok())
}

/// Reads until nothing is left for now, and closes a stream that has ended.
fn read_available<T: Read>(line: &mut Option<T>, mut keep: impl FnMut(&[u8])) {
    let mut buffer = [0; 4096];
    let mut taken = 0;
    while taken < ROUND_BYTES_MAX
        && let Some(open) = line.as_mut()
    {
        match open.read(&mut buffer) {
            Ok(0) => *line = None,
            Ok(count) => {
                taken += count;
                keep(&buffer[..count]);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => *line = None,
        }
    }
}
