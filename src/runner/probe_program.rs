//! Runs the program of a probe, either anew each time, or as a *resident* program that keeps running
//! and answers questions.

use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use quorate_health::command::{CommandRunner, EarlierRunHangs, ProbeCommand, stderr_suffix};
use quorate_protocol::signal::killed_by;
use quorate_settings::{duration, masks};
use quorate_supervisor::oneshot::resident::ResidentProgram;
use quorate_supervisor::oneshot::{ExitStatus, Ran};
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;
use quorate_wire::environment;

use crate::examination::check_program;
use crate::helper;
use crate::program::file_of;
use crate::unit::{FileStamp, stamp};

// The exit codes with which a probe command reports a success and a warning.
pub(super) const EXIT_SUCCESS: i32 = 0;
pub(super) const EXIT_WARNING: i32 = 1;

/// How long to wait for the exit of a resident program that was killed because its probe has ended.
const REAP_WITHIN: Duration = Duration::from_secs(5);
const HANGS: &str = "an earlier run was killed, and hangs in the kernel";

/// The program of a probe, as the service file defines it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProbeProgram<'a> {
    pub(super) argv: &'a [String],
    pub(super) user: Option<&'a str>,
    pub(super) is_resident: bool,
    pub(super) timeout: Duration,
    /// The highest exit code that counts as success.
    pub(super) code_max: i32,
}

/// Runs the program of one probe. All calls must pass the same program, from the same thread.
pub(super) struct ProgramExecutor {
    environment: Vec<(String, String)>,
    pub(super) commands: CommandRunner,
    resident: Option<Resident>,
    file: Option<ProgramFile>,
}

struct Resident {
    process: ResidentProgram,
    command_line: Vec<String>,
    /// The stamp of the program's file before the process was started.
    stamp: Option<FileStamp>,
}

impl ProgramExecutor {
    pub(super) fn new(environment: Vec<(String, String)>) -> Self {
        Self { environment, commands: CommandRunner::default(), resident: None, file: None }
    }

    /// Runs or asks `program`, and returns its output.
    pub(super) fn run(&mut self, program: ProbeProgram<'_>) -> Result<Vec<u8>, String> {
        // The arguments may contain secrets, so mask them in what the program has printed.
        let masked = |text: &str| masks::without_arguments(text, program.argv);
        let ran = self.execute(program).map_err(|why| masked(&why))?;

        let stderr = masked(&stderr_suffix(&ran));
        match ran.end {
            ExitStatus::Code(code) if code <= program.code_max => Ok(ran.stdout),
            ExitStatus::Code(code) => Err(format!("exit code {code}{stderr}")),
            ExitStatus::Signal(number) => Err(format!("{}{stderr}", killed_by(number))),
            ExitStatus::TimedOut => {
                Err(format!("timed out after {}{stderr}", duration::show(program.timeout)))
            }
            ExitStatus::NotStarted(why) => Err(why),
        }
    }

    /// Runs or asks `program`, without judging how it has ended. An error is not masked.
    pub(super) fn execute(&mut self, program: ProbeProgram<'_>) -> Result<Ran, String> {
        if program.is_resident {
            return self.ask(program);
        }

        let argv = &helper::as_user(program.user, program.argv);
        let environment = &self.environment;
        let command = ProbeCommand { argv, environment, ..ProbeCommand::default() };
        self.commands.run_for(command, program.timeout).map_err(|EarlierRunHangs| HANGS.to_owned())
    }

    fn ask(&mut self, program: ProbeProgram<'_>) -> Result<Ran, String> {
        let deadline = Deadline::after(program.timeout);
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(ProgramFile::watch(program)?),
        };

        // If the file is missing or untrusted, the new start fails with the reason.
        let stamp = file.stamp(deadline)?;
        if let Some(outdated) = self.resident.take_if(|it| stamp.is_none() || it.stamp != stamp) {
            self.kill(outdated);
        }

        let mut resident = match self.resident.take() {
            Some(resident) => resident,
            None => self.start(program, stamp, deadline)?,
        };
        let answer = resident.process.ask(program.timeout);
        match answer {
            Ok(_) => self.resident = Some(resident),
            Err(_) => self.kill(resident),
        }
        answer
    }

    fn start(
        &self,
        program: ProbeProgram<'_>,
        stamp: Option<FileStamp>,
        deadline: Deadline,
    ) -> Result<Resident, String> {
        let command_line = helper::as_user(program.user, program.argv);
        let argv = &command_line;
        self.commands.wait_for_earlier_run(argv, deadline).map_err(|EarlierRunHangs| HANGS)?;

        let mark = (environment::RESIDENT.to_owned(), "1".to_owned());
        let environment = &[&self.environment[..], &[mark]].concat();
        let command = ProbeCommand { argv, environment, ..ProbeCommand::default() };
        let started = self.commands.launch(command, program.timeout, ResidentProgram::start);
        let process = started.map_err(|error| format!("cannot start it: {error}"))?;
        Ok(Resident { process, command_line, stamp })
    }

    fn kill(&self, resident: Resident) {
        self.commands.reap_later(&resident.command_line, resident.process.kill());
    }
}

impl Drop for ProgramExecutor {
    fn drop(&mut self) {
        if let Some(resident) = self.resident.take() {
            self.kill(resident);
        }
        if self.commands.wait_for_all_runs(Deadline::after(REAP_WITHIN)).is_err() {
            log::warn!("the program of a probe was killed, and hangs in the kernel");
        }
    }
}

/// A thread that examines the file of a resident program on request. If the probe's own thread did
/// that, a file system that hangs would leave the probe's last result in force.
struct ProgramFile {
    requests: Sender<Sender<Option<FileStamp>>>,
}

impl ProgramFile {
    fn watch(program: ProbeProgram<'_>) -> Result<Self, String> {
        let path = program.argv[0].clone();
        let user = program.user.map(str::to_owned);
        let (requests, received) = bounded::<Sender<_>>(0);

        let examine = move || {
            for reply in received {
                let is_trusted = check_program(&path, user.as_deref()).is_ok();
                // An error means that the request has timed out, which the probe has reported.
                reply.send(if is_trusted { stamp(file_of(&path)) } else { None }).ok();
            }
        };
        spawn("probe-file", examine).map_err(|error| error.to_string())?;
        Ok(Self { requests })
    }

    /// Returns the stamp of the file, or `None` if the program must not be run.
    fn stamp(&self, deadline: Deadline) -> Result<Option<FileStamp>, &'static str> {
        const NO_RESPONSE: &str = "timed out while examining the program's file";
        let (reply, received) = bounded(1);
        self.requests.send_timeout(reply, deadline.left()).map_err(|_| NO_RESPONSE)?;
        received.recv_timeout(deadline.left()).map_err(|_| NO_RESPONSE)
    }
}
