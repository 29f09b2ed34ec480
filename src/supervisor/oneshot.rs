//! Runs a short-lived program with a given input, and collects its output. When the timeout
//! expires, the program's whole process group is killed. This module never waits for a process that
//! survives `SIGKILL`.

pub mod resident;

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

/// The maximum number of bytes that are kept of standard output, and of standard error.
pub const KEPT_BYTES_MAX: usize = 4096;
/// The maximum number of bytes to read in one call, so that the timeout is checked even if the
/// program writes continuously.
const ROUND_BYTES_MAX: usize = 256 << 10;
/// The interval at which to check whether the program has exited, while it prints nothing.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// A short-lived program to run, and its options.
#[derive(Clone, Copy, Debug)]
pub struct OneShot<'a> {
    /// The program and its arguments.
    pub words: &'a [OsString],
    /// The program's complete environment. No variables are inherited.
    pub environment: &'a [(String, String)],
    /// The bytes that the program gets on its standard input.
    pub stdin: &'a [u8],
    pub timeout: Duration,
    /// Whether the program's output is collected or displayed.
    pub output: Output,
    /// The original resource limits of this process, which are restored for the program.
    pub limits: ChildLimits,
    /// The account to run the program as. `None` means the account of this process.
    pub account: Option<Account>,
}

/// What happens to a program's output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Output {
    /// The beginning of standard output and the end of standard error are collected.
    Kept,
    /// The program inherits the standard output and standard error of this process.
    Shown,
}

/// How a run ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ExitStatus {
    /// The program exited with this code.
    Code(i32),
    /// The program was terminated by this signal, which quorate did not send.
    Signal(i32),
    /// The program was killed when its timeout expired.
    TimedOut,
    /// The program could not be started, for this reason.
    NotStarted(String),
}

/// The result of running a program.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ran {
    /// How the program ended.
    pub end: ExitStatus,
    /// How long the program ran.
    pub took: Duration,
    /// The beginning of the program's standard output, if it was collected.
    pub stdout: Vec<u8>,
    /// The end of the program's standard error, if it was collected.
    pub stderr: Vec<u8>,
}

/// A process group that has been killed but still has members, for example because a process hangs
/// in the kernel.
#[derive(Debug)]
pub struct UnreapedGroup(Pid);

impl UnreapedGroup {
    /// Reaps the dead members of the group, including orphans that were reparented to this process.
    /// Returns whether no child of this process is left in the group.
    pub fn is_gone(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        loop {
            match waitid(WaitId::Pgid(Some(self.0)), options) {
                // One member was reaped, or the call was interrupted. Look for more.
                Ok(Some(_)) | Err(Errno::INTR) => {}
                // A child in the group is still alive.
                Ok(None) => return false,
                // ECHILD: no child of this process is left in the group.
                Err(_) => return true,
            }
        }
    }
}

/// Runs the program, and then kills any processes that remain in its process group. If some have
/// not died yet, the group is returned so that the caller can reap them later.
pub fn run(task: &OneShot<'_>) -> (Ran, Option<UnreapedGroup>) {
    let began = crate::now();
    let mut child = match start(task) {
        Ok(child) => child,
        Err(error) => {
            let end = ExitStatus::NotStarted(format!("cannot start it: {error}"));
            let took = crate::now().held_since(began);
            return (Ran { end, took, stdout: Vec::new(), stderr: Vec::new() }, None);
        }
    };

    let mut outputs = Outputs::of(&mut child);
    let end =
        watch(&child, &mut outputs, task.timeout, |_| false).expect("no output ends the wait");

    // Kill what is left of the program's process group. The group's id cannot have been reused,
    // because the program has not been reaped yet. An error means that nothing is left.
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    outputs.read();

    let end = detect_launch_failure(end, &outputs.stderr);
    let took = crate::now().held_since(began);
    let ran = Ran { end, took, stdout: outputs.stdout, stderr: outputs.stderr };

    // Reap the program (`is_gone` does that). If its process group still has members, return the
    // group to the caller.
    let group = UnreapedGroup(Pid::from_child(&child));
    let is_gone = group.is_gone();
    (ran, (!is_gone).then_some(group))
}

fn start(task: &OneShot<'_>) -> io::Result<Child> {
    // Use a file rather than a pipe, so that the write cannot block if the program does not read.
    let mut stdin = File::from(memfd_create("stdin", MemfdFlags::CLOEXEC)?);
    stdin.write_all(task.stdin)?;
    stdin.rewind()?;
    spawn(task, stdin.into())
}

/// Starts the program in a new process group. The kernel kills the program if this process dies.
fn spawn(task: &OneShot<'_>, stdin: Stdio) -> io::Result<Child> {
    signals::keep_exit_statuses()?;

    let output = || match task.output {
        Output::Kept => Stdio::piped(),
        Output::Shown => Stdio::inherit(),
    };
    let until = crate::now().after(task.timeout);
    exec::launcher_command(until, &exec::own_group_word(task.account), None, task.limits)
        .args(task.words)
        .process_group(0)
        .current_dir("/")
        .env_clear()
        .envs(task.environment.iter().map(|(name, value)| (name, value)))
        .stdin(stdin)
        .stdout(output())
        .stderr(output())
        .spawn()
}

/// Collects output until the program exits or its timeout expires. The program is not reaped.
/// Returns `None` as soon as `is_enough` accepts the standard output.
fn watch(
    child: &Child,
    outputs: &mut Outputs,
    timeout: Duration,
    is_enough: fn(&[u8]) -> bool,
) -> Option<ExitStatus> {
    let deadline = crate::now().after(timeout);
    loop {
        outputs.read();
        if is_enough(&outputs.stdout) {
            return None;
        }
        match has_ended(child) {
            Ok(Some(end)) => return Some(end),
            Ok(None) => {}
            Err(error) => {
                return Some(ExitStatus::NotStarted(format!("cannot wait for it: {error}")));
            }
        }

        let now = crate::now();
        if now.may_have_reached(deadline) {
            return Some(ExitStatus::TimedOut);
        }
        let left = Duration::from_nanos(deadline.boot_ns.saturating_sub(now.boot_ns));
        outputs.wait(left.min(POLL_EVERY));
    }
}

/// Returns the child's exit status if it has exited, without reaping it.
fn has_ended(child: &Child) -> Result<Option<ExitStatus>, Errno> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let status = waitid(WaitId::Pid(Pid::from_child(child)), options)?;
    Ok(status.map(|status| end_of(&status)))
}

fn end_of(status: &WaitIdStatus) -> ExitStatus {
    let code = status.exit_status().map(ExitStatus::Code);
    // A process that has exited has either a code or a signal, so the fallback is never used.
    code.or(status.terminating_signal().map(ExitStatus::Signal)).unwrap_or(ExitStatus::Signal(0))
}

/// Returns `NotStarted` if the launcher (the helper that executes the program) could not start the
/// program. Otherwise returns `end`.
///
/// The exit code alone is not conclusive, because the program may use the same codes as the
/// launcher. The last line of `stderr` must also be an error message of the launcher.
fn detect_launch_failure(end: ExitStatus, stderr: &[u8]) -> ExitStatus {
    let launcher_codes = [exec::NOT_FOUND, exec::CANNOT_START, exec::FAILED].map(i32::from);
    if let ExitStatus::Code(code) = end
        && launcher_codes.contains(&code)
        && let Some(line) = last_line(stderr)
        && let Some(message) = line.strip_prefix(exec::WORDS)
    {
        return ExitStatus::NotStarted(message.to_owned());
    }
    end
}

/// Returns the last non-blank line of `bytes` for use in a message. The line is truncated, and
/// control characters are replaced by spaces.
pub fn last_line(bytes: &[u8]) -> Option<String> {
    const SHOWN_MAX: usize = 200;
    let text = String::from_utf8_lossy(bytes);
    let line = text.lines().map(str::trim).rfind(|line| !line.is_empty())?;

    Some(line.chars().take(SHOWN_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect())
}

/// The pipes from a program's standard output and standard error, and the bytes collected from
/// them.
struct Outputs {
    stdout_pipe: Option<ChildStdout>,
    stderr_pipe: Option<ChildStderr>,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
}

impl Outputs {
    fn of(child: &mut Child) -> Self {
        let stdout_pipe = child.stdout.take();
        let stderr_pipe = child.stderr.take();
        Self {
            stdout_pipe: nonblocking(stdout_pipe),
            stderr_pipe: nonblocking(stderr_pipe),
            stdout: Vec::new(),
            stderr: Vec::new(),
        }
    }

    /// Reads the available output from both pipes without blocking.
    fn read(&mut self) {
        let Self { stdout_pipe, stderr_pipe, stdout, stderr } = self;

        // Keep the beginning of standard output.
        read_available(stdout_pipe, |bytes| {
            let room = KEPT_BYTES_MAX - stdout.len();
            stdout.extend_from_slice(&bytes[..room.min(bytes.len())]);
        });

        // Keep the end of standard error, where an error message is most likely to be.
        read_available(stderr_pipe, |bytes| {
            stderr.extend_from_slice(bytes);
            stderr.drain(..stderr.len().saturating_sub(KEPT_BYTES_MAX));
        });
    }

    /// Waits until there is more output to read, but no longer than `timeout`.
    fn wait(&self, timeout: Duration) {
        let stdout_pipe = self.stdout_pipe.as_ref().map(AsFd::as_fd);
        let stderr_pipe = self.stderr_pipe.as_ref().map(AsFd::as_fd);
        let mut open: Vec<_> =
            [stdout_pipe, stderr_pipe].into_iter().flatten().map(readable).collect();

        let timeout = Timespec::try_from(timeout).expect("the timeout is at most POLL_EVERY");
        // The result does not matter, because the caller reads both pipes again in any case.
        let _ = poll(&mut open, Some(&timeout));
    }
}

fn readable(fd: BorrowedFd<'_>) -> PollFd<'_> {
    PollFd::from_borrowed_fd(fd, PollFlags::IN)
}

/// Switches `stream` to non-blocking mode. If that fails, closes the stream and returns `None`,
/// because reading from it could block this process.
fn nonblocking<T: AsFd>(stream: Option<T>) -> Option<T> {
    stream.filter(|stream| ioctl_fionbio(stream, true).is_ok())
}

/// Passes the available bytes of `stream` to `keep`, and closes the stream when it has ended.
fn read_available<T: Read>(stream: &mut Option<T>, mut keep: impl FnMut(&[u8])) {
    let mut buffer = [0; 4096];
    let mut total = 0;
    while total < ROUND_BYTES_MAX
        && let Some(open) = stream.as_mut()
    {
        match open.read(&mut buffer) {
            Ok(0) => *stream = None,
            Ok(count) => {
                total += count;
                keep(&buffer[..count]);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => *stream = None,
        }
    }
}
