//! The process of an engine's client, which may hang for as long as its engine does.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use quorate_supervisor::oneshot::last_line;
use quorate_system::poll::{Deadline, Interest, wait, wait_for_first};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, kill_process_group, pidfd_open, waitpgid,
};

/// How long the engine may take for a command that only reads or changes its records.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// When the wait for a command ends early.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience<'a> {
    pub(super) deadline: Deadline,
    /// A descriptor that becomes readable when the result is of no use any more.
    pub(super) interruption: Option<BorrowedFd<'a>>,
}

/// A running client. Dropping it kills the client.
#[derive(Debug)]
pub(super) struct Client {
    child: Child,
    /// Becomes readable when the client has exited.
    exit: OwnedFd,
}

/// A running command, whose output is kept.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) client: Client,
    name: String,
    /// Standard output and standard error. Unlike a pipe, a file in memory never blocks the client.
    output: [File; 2],
}

impl Patience<'_> {
    pub(super) fn usual() -> Self {
        Self::of(ANSWER_WITHIN)
    }

    pub(super) fn of(span: Duration) -> Self {
        Self { deadline: Deadline::after(span), interruption: None }
    }

    pub(super) fn at_most(self, span: Duration) -> Self {
        Self { deadline: self.deadline.min(Deadline::after(span)), ..self }
    }

    /// Waits until `source` is readable. Returns false if the patience ends first.
    pub(super) fn awaits(self, source: impl AsFd) -> bool {
        let sources: Vec<_> = [source.as_fd()].into_iter().chain(self.interruption).collect();
        matches!(wait_for_first(&sources, Interest::Reading, self.deadline), Ok(Some(0)))
    }
}

impl Client {
    pub(super) fn start(mut command: Command) -> io::Result<Self> {
        let child = command.process_group(0).spawn()?;
        Ok(Self { exit: pidfd_open(Pid::from_child(&child), PidfdFlags::empty())?, child })
    }

    pub(super) fn has_exited(&self) -> bool {
        wait(self, Interest::Reading, Deadline::now()).unwrap_or(false)
    }
}

impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.exit.as_fd()
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // The group has the client's plugins, such as Compose. Its id is valid until the client is
        // reaped. An error means that nothing is left to kill or to reap.
        let group = Pid::from_child(&self.child);
        if !self.has_exited() && kill_process_group(group, Signal::KILL).is_ok() {
            while waitpgid(group, WaitOptions::empty()).is_ok() {}
        } else {
            self.child.try_wait().ok();
        }
    }
}

impl Call {
    /// Starts `command`, which messages call by the file name of `program`.
    pub(super) fn start(mut command: Command, program: &str) -> Result<Self, String> {
        let name = Path::new(program).file_name().unwrap_or_default().display().to_string();
        let start = || {
            let file = || memfd_create("output", MemfdFlags::CLOEXEC).map(File::from);
            let output = [file()?, file()?];
            command.stdout(output[0].try_clone()?).stderr(output[1].try_clone()?);
            Ok((Client::start(command)?, output))
        };
        let (client, output) =
            start().map_err(|error: io::Error| format!("cannot run {name}: {error}"))?;
        Ok(Self { client, name, output })
    }

    /// Waits for the end of the command. Returns its output, or the last line of its error.
    pub(super) fn finish(mut self, patience: Patience<'_>) -> Result<String, String> {
        if !self.client.has_exited() && !patience.awaits(&self.client) {
            return Err(format!("{} does not answer", self.name));
        }

        let failed = |error: io::Error| format!("cannot read from {}: {error}", self.name);
        let status = self.client.child.wait().map_err(failed)?;
        let [stdout, stderr] = &mut self.output;
        let file = if status.success() { stdout } else { stderr };
        let mut bytes = Vec::new();
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).map_err(failed)?;

        let text = String::from_utf8_lossy(&bytes);
        if status.success() {
            return Ok(text.into_owned());
        }
        // Docker follows its reason with a pointer to `--help`.
        let reason = text.lines().filter(|line| !line.contains("--help'")).collect::<Vec<_>>();
        Err(last_line(reason.join("\n").as_bytes())
            .unwrap_or_else(|| format!("{} ended with {status}", self.name)))
    }
}
