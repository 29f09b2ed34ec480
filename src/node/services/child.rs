//! Starts the service runner where no init does.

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

/// The shipped init files set this variable to `init`, since they run the runner themselves.
const VARIABLE: &str = "QUORATE_SERVICE_RUNNER";
/// What the runner inherits: where the log goes, and where root certificates are.
const INHERITED: [&str; 2] = ["JOURNAL_STREAM", "SSL_CERT_FILE"];
/// The shortest time between two starts.
const START_EVERY: Duration = Duration::from_secs(1);
/// The interval between checks of a runner that is not connected.
const CHECK_EVERY: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct RunnerChild {
    paths: Paths,
    directory: PathBuf,
    is_left_to_init: bool,
    /// Whether an earlier runner has left something to undo.
    has_record: bool,
    process: Option<Child>,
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

    /// Whether a runner that an earlier daemon has started has left its record.
    pub(super) fn has_record(&self) -> bool {
        self.has_record
    }

    /// Called while no runner is connected. Returns when to call it again.
    pub(super) fn keep_running(&mut self, is_needed: bool) -> Option<Deadline> {
        if self.process.take_if(|child| !matches!(child.try_wait(), Ok(None))).is_some() {
            self.has_record = self.directory.join(RECORD_FILE).exists();
        }
        if self.process.is_none() {
            if self.is_left_to_init || !(is_needed || self.has_record) {
                return None;
            }
            if !self.next_start.has_passed() {
                return Some(self.next_start);
            }
            self.next_start = Deadline::after(START_EVERY);
            let complain = |error: &io::Error| {
                repeated(Level::Error, format!("cannot start the service runner: {error}"))
            };
            self.process = self.spawn().inspect_err(complain).ok();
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
        // Keys typed at a terminal are for the daemon.
        command
            .env_clear()
            .envs(environment::plain())
            .envs(inherited)
            .stdin(Stdio::null())
            .process_group(0)
            .spawn()
    }
}
