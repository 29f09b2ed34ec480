//! The `health` and `position` commands of node.yaml.

use std::path::Path;
use std::time::Duration;

use crossbeam_channel::Receiver;
use quorate_config::settings::duration;
use quorate_config::settings::node::NodeSettings;
use quorate_config::wire::environment;
use quorate_protocol::types::Moment;
use quorate_supervisor::oneshot::ExitStatus;
use quorate_system::{clock, sandbox, trusted_path};

use crate::probes::command::{CommandRunner, EarlierRunHangs, ProbeCommand, stderr_suffix};
use crate::probes::schedule;

/// The environment variables of such a command.
pub type Environment = Vec<(String, String)>;

/// The environment of the health and position commands of a node in `cluster`.
pub(crate) fn environment(settings: &NodeSettings, cluster: &str, socket: &Path) -> Environment {
    let own = [
        (environment::NODE, settings.id.to_string()),
        (environment::CLUSTER, cluster.to_owned()),
        (environment::SOCKET, socket.display().to_string()),
        (environment::VERSION, env!("CARGO_PKG_VERSION").to_owned()),
    ];
    environment::plain().into_iter().chain(own).map(|(name, value)| (name.into(), value)).collect()
}

/// One command and its interval.
#[derive(Debug)]
pub struct PeriodicCommand {
    pub(super) argv: Vec<String>,
    pub(super) environment: Environment,
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    pub(super) runner: CommandRunner,
}

impl PeriodicCommand {
    /// Runs it once per interval, and at once for each of the `requests`, until that channel
    /// closes. `on_result` gets the start and the result of each run.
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

    /// Returns the standard output of a successful run.
    fn run_once(&self) -> Result<Vec<u8>, String> {
        let Self { argv, environment, timeout, runner, .. } = self;
        trusted_path::check(Path::new(&argv[0])).map_err(|untrusted| untrusted.to_string())?;
        let command = ProbeCommand { argv, environment, ..ProbeCommand::default() };
        let ran = runner.run_for(command, *timeout).map_err(|EarlierRunHangs| {
            "an earlier run was killed but has not exited: it is blocked in the kernel, perhaps on \
             a disk or network file system that hangs"
        })?;
        let stderr = stderr_suffix(&ran);
        match ran.end {
            ExitStatus::Code(0) => Ok(ran.stdout),
            ExitStatus::Code(code) => {
                Err(format!("exit code {code}{stderr}{}", sandbox::hint(&stderr)))
            }
            ExitStatus::Signal(number) => Err(format!("killed by signal {number}{stderr}")),
            ExitStatus::TimedOut => {
                Err(format!("timed out after {} and was killed{stderr}", duration::show(*timeout)))
            }
            ExitStatus::NotStarted(why) => Err(why),
        }
    }
}
