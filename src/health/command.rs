//! Runs the external commands of probes.
//!
//! A process that was killed can remain stuck in the kernel, for example on a dead NFS server. The
//! same command is not started again until that process has exited, so that stuck processes do not
//! pile up.

use std::ffi::OsString;
use std::sync::Mutex;
use std::time::Duration;

use quorate_supervisor::child_limits::ChildLimits;
use quorate_supervisor::oneshot::{
    self, ExitStatus, OneShot, Output, Ran, UnreapedGroup, last_line,
};
use quorate_system::account::Account;
use quorate_system::clock::pause;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;

/// How often to check whether a killed process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A command to run, with its environment, input and user.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProbeCommand<'a> {
    pub argv: &'a [String],
    /// The complete environment of the command. No variables are inherited.
    pub environment: &'a [(String, String)],
    pub stdin: &'a [u8],
    /// The account to run the command as, or `None` for the account of this process.
    pub account: Option<Account>,
}

/// An error: the command was not started, because an earlier run of it was killed and has still not
/// exited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EarlierRunHangs;

/// Runs commands and collects their output. Can be shared between threads.
#[derive(Debug, Default)]
pub struct CommandRunner {
    limits: ChildLimits,
    /// The process groups that were killed but have not exited yet.
    unreaped: Mutex<Vec<StuckRun>>,
}

/// A run of a command whose process group was killed, but has not exited yet.
#[derive(Debug)]
struct StuckRun {
    argv: Vec<String>,
    group: UnreapedGroup,
}

impl CommandRunner {
    /// Creates a runner that applies the resource `limits` to every command.
    pub fn new(limits: ChildLimits) -> Self {
        Self { limits, unreaped: Mutex::default() }
    }

    /// Runs `command` with the full `timeout`. If an earlier run is stuck, first waits for that run
    /// to exit, also for up to `timeout`.
    pub fn run_for(
        &self,
        command: ProbeCommand<'_>,
        timeout: Duration,
    ) -> Result<Ran, EarlierRunHangs> {
        self.wait_for_earlier_run(command.argv, Deadline::after(timeout))?;
        Ok(self.run(command, timeout))
    }

    /// Runs `command`, and returns by `deadline`. If an earlier run was killed but has not exited
    /// yet, first waits for it. If that wait lasts until `deadline`, the result is a timeout.
    pub fn run_until(&self, command: ProbeCommand<'_>, deadline: Deadline) -> Ran {
        // If the wait below times out, it will have used all the time until `deadline`. Measure
        // that time in advance, to report it as the duration.
        let took = deadline.left();
        match self.wait_for_earlier_run(command.argv, deadline) {
            Ok(()) => self.run(command, deadline.left()),
            Err(EarlierRunHangs) => {
                let stderr = b"an earlier run hangs in the kernel".into();
                Ran { end: ExitStatus::TimedOut, took, stdout: Vec::new(), stderr }
            }
        }
    }

    /// Waits until every earlier run of the command `argv` that was killed has exited. Fails if one
    /// still has not exited at `deadline`.
    pub fn wait_for_earlier_run(
        &self,
        argv: &[String],
        deadline: Deadline,
    ) -> Result<(), EarlierRunHangs> {
        self.wait_for_runs(|run| run.argv == argv, deadline)
    }

    /// Like `wait_for_earlier_run`, but for all commands.
    pub fn wait_for_all_runs(&self, deadline: Deadline) -> Result<(), EarlierRunHangs> {
        self.wait_for_runs(|_| true, deadline)
    }

    fn wait_for_runs(
        &self,
        is_awaited: impl Fn(&StuckRun) -> bool,
        deadline: Deadline,
    ) -> Result<(), EarlierRunHangs> {
        let still_hangs = || {
            let mut unreaped = lock(&self.unreaped);
            unreaped.retain(|run| !run.group.is_gone());
            unreaped.iter().any(&is_awaited)
        };

        while still_hangs() {
            if deadline.has_passed() {
                return Err(EarlierRunHangs);
            }
            pause(POLL_INTERVAL.min(deadline.left()));
        }
        Ok(())
    }

    fn run(&self, command: ProbeCommand<'_>, timeout: Duration) -> Ran {
        let (ran, unreaped) = self.launch(command, timeout, oneshot::run);
        if let Some(group) = unreaped {
            self.reap_later(command.argv, group);
        }
        ran
    }

    /// Calls `start` with all options for running `command`.
    pub fn launch<T>(
        &self,
        command: ProbeCommand<'_>,
        timeout: Duration,
        start: fn(&OneShot<'_>) -> T,
    ) -> T {
        let ProbeCommand { argv, environment, stdin, account } = command;
        start(&OneShot {
            words: &argv.iter().map(OsString::from).collect::<Vec<_>>(),
            environment,
            stdin,
            timeout,
            output: Output::Kept,
            limits: self.limits,
            account,
        })
    }

    /// Notes that `group`, a run of the command `argv`, was killed.
    pub fn reap_later(&self, argv: &[String], group: UnreapedGroup) {
        lock(&self.unreaped).push(StuckRun { argv: argv.to_vec(), group });
    }
}

/// Returns the last line of the command's standard error as `: LINE`, for appending to a message.
/// Returns an empty string if there is no such line.
pub fn stderr_suffix(ran: &Ran) -> String {
    last_line(&ran.stderr).map(|line| format!(": {line}")).unwrap_or_default()
}
