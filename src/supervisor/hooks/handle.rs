//! The daemon's handle to a hook supervisor. The handle starts the supervisor, exchanges messages
//! with it, and cleans up if it was killed.
//!
//! No method blocks. The caller decides when a supervisor counts as unresponsive.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_wire::environment;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use crate::channel::{Channel, ChannelMessage};
use crate::child_limits::ChildLimits;
use crate::hooks::NAME;
use crate::hooks::messages::{HookCommand, HookReport};
use crate::process_tree::ProcessTree;

/// The handle to a running hook supervisor.
#[derive(Debug)]
pub struct HookSupervisorHandle {
    channel: Channel<HookCommand, HookReport>,
    pid: Pid,
}

impl HookSupervisorHandle {
    /// Starts a supervisor whose hooks run with `limits`.
    ///
    /// If `lock` is given, the supervisor accepts commands only once it has locked that file.
    /// `service` is the name of the service whose commands the supervisor will run, if any.
    #[expect(clippy::disallowed_methods, reason = "the hook supervisor is started here only")]
    pub fn start(
        lock: Option<&Path>,
        limits: ChildLimits,
        service: Option<&str>,
    ) -> io::Result<Self> {
        let (channel, theirs) = Channel::to_child()?;
        let child = Command::new("/proc/self/exe")
            .arg0("quorate")
            .arg(NAME)
            .args(lock)
            .env_clear()
            .envs(service.map(|name| (environment::SERVICE, name)))
            .stdin(Stdio::from(theirs))
            .stdout(Stdio::null())
            // A separate process group keeps the terminal's Ctrl-C from reaching the supervisor.
            .process_group(0)
            .spawn()?;

        let pid = Pid::from_child(&child);
        limits.apply_to(pid);
        Ok(Self { channel, pid })
    }

    /// Returns the supervisor's process id.
    pub fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// Sends a command without blocking. Returns false if the socket is full or the supervisor is
    /// gone.
    pub fn send(&self, command: &HookCommand) -> bool {
        self.channel.send(command)
    }

    /// Returns the supervisor's next report without blocking.
    pub fn try_receive(&self) -> ChannelMessage<HookReport> {
        self.channel.try_receive()
    }

    /// Reaps the supervisor if it has exited, and returns whether it has. Do not call this again
    /// after it has returned true, because the process id may have been reused.
    pub fn is_reaped(&self) -> bool {
        // `Ok(None)` means that the supervisor is still running. An error means that it was already
        // reaped elsewhere.
        !matches!(waitpid(Some(self.pid), WaitOptions::NOHANG), Ok(None))
    }

    /// Pauses the supervisor with `SIGSTOP`, kills its programs, and then kills the supervisor. Any
    /// process that escapes is reparented to the calling process.
    ///
    /// The supervisor is killed last in case the calling process, its parent, dies halfway through.
    /// The kernel then resumes the supervisor with `SIGCONT`, and the supervisor kills the
    /// remaining programs itself.
    pub fn kill(&self) {
        Self::kill_all(std::slice::from_ref(self));
    }

    /// Like `kill`, but for several supervisors at once. This is as fast as killing a single one.
    pub fn kill_all(all: &[Self]) {
        let signal_all = |signal| {
            for handle in all {
                // Errors are ignored. They mean that the supervisor has already exited, so it need
                // not be killed.
                let _ = kill_process(handle.pid, signal);
            }
        };

        signal_all(Signal::STOP);
        ProcessTree::kill_below(&all.iter().map(Self::pid).collect::<Vec<_>>());
        signal_all(Signal::KILL);
    }
}

impl AsFd for HookSupervisorHandle {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}
