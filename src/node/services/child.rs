//! Starts the service runner as a child of the daemon, on machines where the init system does not
//! start it, and ends that child with the daemon.

use std::io::{self, PipeReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use log::Level;
use quorate_protocol::types::NodeId;
use quorate_runner::files;
use quorate_runner::main_program::MainProgram;
use quorate_runner::record_file::RECORD_FILE;
use quorate_settings::paths::Paths;
use quorate_settings::service;
use quorate_system::clock::pause;
use quorate_system::failure::{Exit, Failure};
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_system::thread::spawn;
use quorate_system::trusted_path::volume::{self, SharedTop};
use quorate_system::trusted_path::{Owners, UntrustedPath};
use quorate_wire::environment;
use rustix::process::{Pid, Signal, kill_process};

use super::INIT_RUNNER;

/// The environment variable that selects who starts the service runner. The bundled init files set
/// it to `init`, because they start the runner themselves.
const VARIABLE: &str = "QUORATE_SERVICE_RUNNER";
/// The environment variables that the service runner inherits. They specify the log destination and
/// the location of the root certificates.
const INHERITED: [&str; 2] = ["JOURNAL_STREAM", "SSL_CERT_FILE"];
/// The minimum time between two starts of the service runner.
const START_EVERY: Duration = Duration::from_secs(1);
/// The interval at which the daemon checks on a service runner that has not connected yet.
const CHECK_EVERY: Duration = Duration::from_millis(50);
const CHECK_EXIT_EVERY: Duration = Duration::from_millis(2);

/// Returns whether the init system starts the service runner, so that the daemon must not.
pub(super) fn is_left_to_init() -> bool {
    std::env::var_os(VARIABLE).is_some_and(|it| it == "init")
}

/// Returns the advice for a service runner that is not running.
pub(super) fn start_advice(node: &NodeId) -> String {
    if is_left_to_init() {
        format!("start the service quorate-services on {node}, or read its log")
    } else {
        format!("read the daemon's log on {node}")
    }
}

/// Checks that a service runner which this daemon starts could run the program of the command line.
pub(crate) fn check_place_of_program(paths: &Paths, top: SharedTop) -> Result<(), Failure> {
    if is_left_to_init() {
        let message = format!("{INIT_RUNNER}, or remove {VARIABLE}=init and that runner");
        return Err(Failure::new(Exit::Config, message));
    }

    files::refuse_main_file(&service::directory(&paths.config.path))
        .map_err(|why| Failure::new(Exit::Config, why))?;
    check_directory(&quorate_runner::directory_of_child(paths), top).map_err(|why| {
        let message = format!("the node cannot run a program: {why}; or choose another --home");
        Failure::new(Exit::Permission, message)
    })
}

fn check_directory(directory: &Path, top: SharedTop) -> Result<(), UntrustedPath> {
    volume::check_directory(directory, Owners::of_this_process(), top)
}

/// The service runner as a child process of the daemon.
#[derive(Debug)]
pub(super) struct RunnerChild {
    paths: Paths,
    /// The service runner's state directory.
    directory: PathBuf,
    top: SharedTop,
    program: Option<MainProgram>,
    /// Whether the daemon starts the runner. That ends with the daemon's own shutdown.
    may_start: bool,
    /// Why the runner was not started at the last attempt, if it would have refused `directory`.
    refusal: Option<UntrustedPath>,
    /// Whether an earlier service runner has left its record file, which means that there may be
    /// something to clean up.
    has_record: bool,
    process: Option<Child>,
    /// The earliest time at which the service runner may be started again.
    next_start: Deadline,
}

impl RunnerChild {
    pub(super) fn new(paths: &Paths, top: SharedTop, program: Option<MainProgram>) -> Self {
        Self {
            paths: paths.clone(),
            directory: quorate_runner::directory_of_child(paths),
            top,
            program,
            may_start: !is_left_to_init(),
            refusal: None,
            has_record: Self::has_record(paths),
            process: None,
            next_start: Deadline::now(),
        }
    }

    /// Returns whether a service runner that an earlier daemon started has left its record file.
    pub(super) fn has_record(paths: &Paths) -> bool {
        quorate_runner::directory_of_child(paths).join(RECORD_FILE).exists()
    }

    pub(super) fn refusal(&self) -> Option<UntrustedPath> {
        self.refusal.clone()
    }

    /// Starts the service runner if it is needed and not running. Call this while no runner is
    /// connected. Returns when this method should be called again, or `None` if there is nothing to
    /// do.
    pub(super) fn keep_running(&mut self, is_needed: bool) -> Option<Deadline> {
        // Reap a runner that has exited, and check whether it has left something to clean up.
        if self.process.take_if(|child| !matches!(child.try_wait(), Ok(None))).is_some() {
            self.has_record = Self::has_record(&self.paths);
        }

        if self.process.is_none() {
            let has_work = is_needed || self.has_record;
            if !self.may_start || !has_work {
                return None;
            }
            if !self.next_start.has_passed() {
                return Some(self.next_start);
            }

            self.next_start = Deadline::after(START_EVERY);
            self.refusal = check_directory(&self.directory, self.top).err();
            if let Some(why) = &self.refusal {
                repeated(Level::Error, format!("cannot start the service runner: {why}"));
                return Some(self.next_start);
            }

            let log_error = |error: &io::Error| {
                repeated(Level::Error, format!("cannot start the service runner: {error}"))
            };
            self.process = self.spawn().inspect_err(log_error).ok();
        }

        Some(Deadline::after(CHECK_EVERY))
    }

    /// Tells the runner to exit, and waits until it has done so, but no longer than `limit`. A runner
    /// that needs longer, for its `backup` steps, finishes without the daemon.
    pub(super) fn end(&mut self, limit: Duration) {
        self.may_start = false;
        let Some(mut child) = self.process.take() else { return };
        if let Err(error) = kill_process(Pid::from_child(&child), Signal::TERM) {
            log::debug!("cannot signal the service runner: {error}");
        }

        let deadline = Deadline::after(limit);
        while matches!(child.try_wait(), Ok(None)) && !deadline.has_passed() {
            pause(CHECK_EXIT_EVERY);
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the runner is started here only")]
    fn spawn(&self) -> io::Result<Child> {
        let paths = [
            ("--config", &self.paths.config.path),
            ("--state-dir", &self.directory),
            ("--socket", &self.paths.socket.path),
        ];
        let mut command = Command::new("/proc/self/exe");
        command.arg0("quorate").args([
            quorate_runner::NAME,
            "--child-of",
            &std::process::id().to_string(),
        ]);
        for (flag, path) in paths {
            command.arg(flag).arg(path);
        }

        if let Some(program) = &self.program {
            command.arg("--with-program").stdin(send(program)?);
        } else {
            command.stdin(Stdio::null());
        }

        let inherited =
            INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
        // The runner gets its own process group, so that Ctrl-C reaches only the daemon.
        command.env_clear().envs(environment::plain()).envs(inherited).process_group(0).spawn()
    }
}

/// Returns a pipe from which `program` can be read. A thread writes to the pipe, because the
/// variables may exceed its capacity.
fn send(program: &MainProgram) -> io::Result<PipeReader> {
    let (reader, mut writer) = io::pipe()?;
    let bytes = program.encode();
    spawn("program", move || {
        // The write fails only if the runner has exited, and the next runner gets a new pipe.
        if let Err(error) = writer.write_all(&bytes) {
            log::debug!("cannot send the program to the service runner: {error}");
        }
    })?;
    Ok(reader)
}
