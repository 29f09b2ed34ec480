//! Starts the service runner as a child of the daemon, on machines where the init system does not
//! start it.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use log::Level;
use quorate_config::settings::paths::Paths;
use quorate_config::wire::environment;
use quorate_system::poll::Deadline;

use crate::events::logger::repeated;
use crate::runner;
use crate::runner::record_file::RECORD_FILE;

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

/// The service runner as a child process of the daemon.
#[derive(Debug)]
pub(super) struct RunnerChild {
    paths: Paths,
    /// The service runner's state directory.
    directory: PathBuf,
    /// Whether the init system starts the service runner, so that the daemon must not.
    is_left_to_init: bool,
    /// Whether an earlier service runner has left its record file, which means that there may be
    /// something to clean up.
    has_record: bool,
    process: Option<Child>,
    /// The earliest time at which the service runner may be started again.
    next_start: Deadline,
}

impl RunnerChild {
    pub(super) fn new(paths: &Paths) -> Self {
        let directory = paths.state_dir.path.join("services");
        Self {
            paths: paths.clone(),
            is_left_to_init: std::env::var_os(VARIABLE).is_some_and(|it| it == "init"),
            has_record: directory.join(RECORD_FILE).exists(),
            directory,
            process: None,
            next_start: Deadline::now(),
        }
    }

    /// Returns whether a service runner that an earlier daemon started has left its record file.
    pub(super) fn has_record(&self) -> bool {
        self.has_record
    }

    /// Starts the service runner if it is needed and not running. Call this while no runner is
    /// connected. Returns when this method should be called again, or `None` if there is nothing to
    /// do.
    pub(super) fn keep_running(&mut self, is_needed: bool) -> Option<Deadline> {
        // Reap a runner that has exited, and check whether it has left something to clean up.
        if self.process.take_if(|child| !matches!(child.try_wait(), Ok(None))).is_some() {
            self.has_record = self.directory.join(RECORD_FILE).exists();
        }

        if self.process.is_none() {
            let has_work = is_needed || self.has_record;
            if self.is_left_to_init || !has_work {
                return None;
            }
            if !self.next_start.has_passed() {
                return Some(self.next_start);
            }

            self.next_start = Deadline::after(START_EVERY);
            let log_error = |error: &io::Error| {
                repeated(Level::Error, format!("cannot start the service runner: {error}"))
            };
            self.process = self.spawn().inspect_err(log_error).ok();
        }

        Some(Deadline::after(CHECK_EVERY))
    }

    #[expect(clippy::disallowed_methods, reason = "the runner is started here only")]
    fn spawn(&self) -> io::Result<Child> {
        let paths = [
            ("--config", &self.paths.config.path),
            ("--state-dir", &self.directory),
            ("--socket", &self.paths.socket.path),
        ];
        let mut command = Command::new("/proc/self/exe");
        command.arg0("quorate").args([runner::NAME, "--child"]);
        for (flag, path) in paths {
            command.arg(flag).arg(path);
        }

        let inherited =
            INHERITED.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
        // The runner gets its own process group and no stdin, so that terminal input such as Ctrl-C
        // reaches only the daemon.
        command
            .env_clear()
            .envs(environment::plain())
            .envs(inherited)
            .stdin(Stdio::null())
            .process_group(0)
            .spawn()
    }
}
