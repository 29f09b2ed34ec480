//! Starts the demo's child processes, sends them signals, and waits for them to exit.
//!
//! No process is left behind. Dropping a `NodeProcess` kills the process, and the kernel kills it
//! if the demo itself dies.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use quorate_system::clock::{Stopwatch, pause};
use quorate_system::procfs::{Process, Snapshot, command_of};
use rustix::process::{Pid, Signal, getppid, kill_process, set_parent_process_death_signal};

/// How often to check whether a process has ended.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The path of the `quorate` executable.
#[derive(Clone, Debug)]
pub(super) struct Program(PathBuf);

impl Program {
    /// Finds the executable of the current process.
    pub(super) fn this() -> io::Result<Self> {
        std::env::current_exe().map(Self)
    }

    /// Runs the program to completion, and returns its output.
    pub(super) fn run(&self, arguments: &[OsString]) -> io::Result<Output> {
        self.command(arguments).stdin(Stdio::null()).output()
    }

    /// Starts a daemon that writes its output to `log`. The daemon is killed when this process
    /// exits.
    pub(super) fn start(&self, arguments: &[OsString], log: File) -> io::Result<NodeProcess> {
        let parent = std::process::id().to_string();
        let mut argv = vec![OsString::from("demo-node"), OsString::from(parent)];
        argv.extend_from_slice(arguments);

        let child = self
            .command(&argv)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Use a separate process group, so that Ctrl-C in the terminal reaches only the demo,
            // which then stops the nodes.
            .process_group(0)
            .spawn()?;
        Ok(NodeProcess { child })
    }

    #[expect(clippy::disallowed_methods, reason = "the one place where the CLI starts processes")]
    fn command(&self, arguments: &[OsString]) -> Command {
        let mut command = Command::new(&self.0);
        // The nodes do not inherit the user's environment.
        command.args(arguments).env_clear();
        command
    }
}

/// Replaces this process with a node's daemon, which the kernel kills when the demo exits for any
/// reason. `arguments` holds the demo's process id, followed by the daemon's command line. Returns
/// only on failure.
pub(super) fn become_node(arguments: &[OsString]) -> io::Error {
    let Some((parent, rest)) = arguments.split_first() else {
        return io::Error::new(io::ErrorKind::InvalidInput, "this is for quorate demo only");
    };

    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        return error.into();
    }

    // The demo may have exited before this process requested the parent-death signal, which would
    // then never arrive. Detect that case by checking whether the demo is still the parent.
    let is_orphan = getppid()
        .is_none_or(|pid| OsStr::new(&pid.as_raw_nonzero().to_string()) != parent.as_os_str());
    if is_orphan {
        return io::Error::new(io::ErrorKind::NotFound, "the demo has ended");
    }

    match Program::this() {
        Ok(program) => program.command(rest).exec(),
        Err(error) => error,
    }
}

/// A running node.
#[derive(Debug)]
pub(super) struct NodeProcess {
    child: Child,
}

impl NodeProcess {
    /// Searches /proc for a descendant of this process with the command line `command`.
    pub(super) fn descendant(&self, command: &str) -> io::Result<Option<Process>> {
        let pid = Pid::from_child(&self.child).as_raw_nonzero().get();
        let descendants = Snapshot::take()?.below(&[pid], |_| false);
        Ok(descendants.into_iter().find(|process| command_of(process.pid) == command))
    }

    /// Kills the process with SIGKILL, and waits until it has exited.
    pub(super) fn kill(&mut self) {
        // Errors are ignored: they mean that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGSTOP.
    pub(super) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Sends SIGCONT.
    pub(super) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM.
    pub(super) fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Returns the exit status if the process has exited.
    pub(super) fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Waits at most `limit` for the process to exit, and returns its exit status if it did.
    pub(super) fn ended_within(&mut self, limit: Duration) -> Option<ExitStatus> {
        let waited = Stopwatch::start();
        loop {
            let ended = self.ended();
            if ended.is_some() || waited.elapsed() >= limit {
                return ended;
            }
            pause(POLL_EVERY);
        }
    }

    fn signal(&self, signal: Signal) {
        // The child has not been reaped, so its process id cannot have been reused by another
        // process. If sending the signal fails, only log that: the method `ended` will notice if
        // the child has exited.
        let Some(pid) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) else { return };
        if let Err(error) = kill_process(pid, signal) {
            log::debug!("signal {signal:?} not delivered: {error}");
        }
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.kill();
    }
}
