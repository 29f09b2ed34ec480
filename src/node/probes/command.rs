//! Runs the programs of probes. A run that was killed can hang in the kernel, as on a dead NFS
//! server. The same command is not started again until that run has ended, so runs do not pile up.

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

/// How often to check whether a killed run has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A program, and what it is started with.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProbeCommand<'a> {
    pub argv: &'a [String],
    /// Its complete environment.
    pub environment: &'a [(String, String)],
    pub stdin: &'a [u8],
    /// The account that it runs under, if not that of this process.
    pub account: Option<Account>,
}

/// The command was not started, because an earlier run of it was killed and has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EarlierRunHangs;

/// Runs commands and collects their output. Threads can share it.
#[derive(Debug, Default)]
pub struct CommandRunner {
    limits: ChildLimits,
    /// The runs that were killed and have not ended, each with its `argv`.
    unreaped: Mutex<Vec<(Vec<String>, UnreapedGroup)>>,
}

impl CommandRunner {
    /// Its commands run with `limits`.
    pub fn new(limits: ChildLimits) -> Self {
        Self { limits, unreaped: Mutex::default() }
    }

    /// Waits up to `timeout` for an earlier run, and then gives the command all of `timeout`.
    pub(crate) fn run_for(
        &self,
        command: ProbeCommand<'_>,
        timeout: Duration,
    ) -> Result<Ran, EarlierRunHangs> {
        self.wait_for_earlier_run(command.argv, Deadline::after(timeout))?;
        Ok(self.run(command, timeout))
    }

    /// Ends by `deadline`, including the wait for an earlier run. If that run still hangs, this one
    /// has timed out.
    pub fn run_until(&self, command: ProbeCommand<'_>, deadline: Deadline) -> Ran {
        let took = deadline.left();
        match self.wait_for_earlier_run(command.argv, deadline) {
            Ok(()) => self.run(command, deadline.left()),
            Err(EarlierRunHangs) => {
                let stderr = b"an earlier run hangs in the kernel".into();
                Ran { end: ExitStatus::TimedOut, took, stdout: Vec::new(), stderr }
            }
        }
    }

    fn wait_for_earlier_run(
        &self,
        argv: &[String],
        deadline: Deadline,
    ) -> Result<(), EarlierRunHangs> {
        let still_hangs = || {
            let mut unreaped = lock(&self.unreaped);
            unreaped.retain(|(_, group)| !group.is_gone());
            unreaped.iter().any(|(earlier, _)| earlier == argv)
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
        let ProbeCommand { argv, environment, stdin, account } = command;
        let (ran, unreaped) = oneshot::run(&OneShot {
            words: &argv.iter().map(OsString::from).collect::<Vec<_>>(),
            environment,
            stdin,
            timeout,
            output: Output::Kept,
            limits: self.limits,
            account,
        });
        lock(&self.unreaped).extend(unreaped.map(|group| (argv.to_vec(), group)));
        ran
    }
}

/// The last line of its standard error after a colon, as the end of a message; or nothing.
pub(crate) fn stderr_suffix(ran: &Ran) -> String {
    last_line(&ran.stderr).map(|line| format!(": {line}")).unwrap_or_default()
}
