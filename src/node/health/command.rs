//! Runs the `health` and `position` commands of node.yaml periodically.

use std::path::Path;
use std::time::Duration;

use crossbeam_channel::Receiver;
use quorate_health::command::{CommandRunner, EarlierRunHangs, ProbeCommand, stderr_suffix};
use quorate_health::schedule;
use quorate_protocol::signal::killed_by;
use quorate_protocol::types::Moment;
use quorate_settings::duration;
use quorate_settings::node::NodeSettings;
use quorate_supervisor::oneshot::ExitStatus;
use quorate_system::{clock, sandbox, trusted_path};
use quorate_wire::environment;

/// The environment variables of a command, as pairs of name and value.
pub type Environment = Vec<(String, String)>;

/// Returns the environment for the `health` and `position` commands. `cluster` is the cluster's
/// name, and `socket` is the daemon's control socket.
pub(crate) fn environment(settings: &NodeSettings, cluster: &str, socket: &Path) -> Environment {
    let quorate_variables = [
        (environment::NODE, settings.id.to_string()),
        (environment::CLUSTER, cluster.to_owned()),
        (environment::SOCKET, socket.display().to_string()),
        (environment::VERSION, env!("CARGO_PKG_VERSION").to_owned()),
    ];

    environment::plain()
        .into_iter()
        .chain(quorate_variables)
        .map(|(name, value)| (name.into(), value))
        .collect()
}

/// A command that runs at a fixed interval.
#[derive(Debug)]
pub struct PeriodicCommand {
    pub(super) argv: Vec<String>,
    pub(super) environment: Environment,
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    pub(super) runner: CommandRunner,
}

impl PeriodicCommand {
    /// Runs the command once per interval, and also immediately for each message on `requests`.
    /// Returns when that channel closes.
    ///
    /// `on_result` receives the start time and the result of each run.
    pub(super) fn repeat(
        &self,
        requests: &Receiver<()>,
        mut on_result: impl FnMut(Moment, Result<Vec<u8>, String>),
    ) {
        schedule::repeat(requests, || {
            let began = clock::now();
            on_result(began, self.run_once());
            self.interval
        });
    }

    /// Runs the command once. Returns its standard output on success, and otherwise an error
    /// message.
    fn run_once(&self) -> Result<Vec<u8>, String> {
        let Self { argv, environment, timeout, runner, .. } = self;
        // Refuse to run a program that another user could have modified.
        trusted_path::check(Path::new(&argv[0])).map_err(|untrusted| untrusted.to_string())?;

        let command = ProbeCommand { argv, environment, ..ProbeCommand::default() };
        let output = runner.run_for(command, *timeout).map_err(|EarlierRunHangs| {
            "an earlier run was killed but has not exited: it is blocked in the kernel, perhaps on \
             a disk or network file system that hangs"
        })?;

        let stderr = stderr_suffix(&output);
        match output.end {
            ExitStatus::Code(0) => Ok(output.stdout),
            ExitStatus::Code(code) => {
                Err(format!("exit code {code}{stderr}{}", sandbox::hint(&stderr)))
            }
            ExitStatus::Signal(number) => Err(format!("{}{stderr}", killed_by(number))),
            ExitStatus::TimedOut => {
                Err(format!("timed out after {} and was killed{stderr}", duration::show(*timeout)))
            }
            ExitStatus::NotStarted(why) => Err(why),
        }
    }
}
