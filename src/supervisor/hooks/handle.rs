//! The daemon's handle of a hook supervisor: starts it, exchanges messages with it, and cleans up
//! after one that was killed. It never blocks; the caller decides when a supervisor counts as
//! unresponsive.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_config::wire::environment;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use crate::channel::{Channel, ChannelMessage};
use crate::child_limits::ChildLimits;
use crate::hooks::NAME;
use crate::hooks::messages::{HookCommand, HookReport};
use crate::process_tree::ProcessTree;

/// A running supervisor.
#[derive(Debug)]
pub struct HookSupervisorHandle {
    line: Channel<HookCommand, HookReport>,
    pid: Pid,
}

impl HookSupervisorHandle {
    /// Starts a supervisor, whose hooks have `limits`. Of all supervisors with the same `lock`,
    /// only one is ready at a time. The hooks may be the programs of a step of a `service`.
    #[expect(clippy::disallowed_methods, reason = "the hook supervisor is started here only")]
    pub fn start(
        lock: Option<&Path>,
        limits: ChildLimits,
        service: Option<&str>,
    ) -> io::Result<Self> {
        let (line, theirs) = Channel::to_child()?;
        let child = Command::new("/proc/self/exe")
            .arg0("quorate")
            .arg(NAME)
            .args(lock)
            .env_clear()
            .envs(service.map(|name| (environment::SERVICE, name)))
            .stdin(Stdio::from(theirs))
            .stdout(Stdio::null())
            // Keys typed at a terminal are for the daemon.
            .process_group(0)
            .spawn()?;
        let pid = Pid::from_child(&child);
        limits.apply_to(pid);
        Ok(Self { line, pid })
    }

    /// Its process id.
    pub fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// Sends a command; false if the supervisor does not accept it now, or is gone.
    pub fn send(&self, order: &HookCommand) -> bool {
        self.line.send(order)
    }

    /// Its next report.
    pub fn try_receive(&self) -> ChannelMessage<HookReport> {
        self.line.try_receive()
    }

    /// Whether it has ended and been reaped. Must not be called again once it was true.
    pub fn is_reaped(&self) -> bool {
        !matches!(waitpid(Some(self.pid), WaitOptions::NOHANG), Ok(None))
    }

    /// Kills its programs, then the supervisor itself; what escaped is reparented to this process.
    /// The order ensures that one of both always cleans up: if this process dies, the stopped
    /// supervisor continues.
    pub fn kill(&self) {
        Self::kill_all(std::slice::from_ref(self));
    }

    /// The same for several supervisors, in the time that one takes.
    pub fn kill_all(all: &[Self]) {
        // Any of these may have just ended, which is the goal.
        let signal = |signal| all.iter().for_each(|it| kill_process(it.pid, signal).unwrap_or(()));
        signal(Signal::STOP);
        ProcessTree::kill_below(&all.iter().map(Self::pid).collect::<Vec<_>>());
        signal(Signal::KILL);
    }
}

impl AsFd for HookSupervisorHandle {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.line.as_fd()
    }
}
