//! The definition of a service and its steps, reduced to what the runner's state machine needs.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::text::program_name;
use crate::runner::program::{ProgramSetup, StopRequest};

/// How long the start of a step may take, unless it has a `timeout`.
pub const START_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a program must have run for its exit with code 0 to count as planned (R295).
pub const PLANNED_EXIT_AFTER: Duration = Duration::from_secs(10);

/// The content of a valid service file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Definition {
    /// A digest of the whole definition. It also covers the settings for probes and addresses that
    /// are not part of this struct.
    pub digest: String,
    pub addresses: Vec<String>,
    /// Whether the service has an IP address or route that would stay configured even if all
    /// quorate processes were killed.
    pub is_permanent: bool,
    /// The steps that run on the master.
    pub run: Vec<Step>,
    /// The steps that run on the nodes that follow a master.
    pub backup: Vec<Step>,
    /// How long checks may fail after a start before the service counts as failed.
    pub grace: Duration,
    /// How long a planned stop of all steps may take.
    pub stop: Duration,
    /// Whether repeated failures make the node ineligible, so that mastership moves to another
    /// node.
    pub moves_on_failure: bool,
    /// Whether the service has a `position` command, which reports how recent its data is.
    pub has_position: bool,
}

/// The role of a node. It determines which list of steps the node runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Master,
    Backup,
}

/// One step of a service. Steps are stored in the runner's record on disk, so later versions must
/// be able to read this format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Separate commands that start, stop and check something.
    Script(ScriptStep),
    /// A systemd unit.
    Unit {
        name: String,
        timeout: Duration,
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        recycles: bool,
    },
    /// A program that keeps running under a supervisor.
    Command {
        command: Vec<String>,
        user: Option<String>,
        #[serde(default)]
        setup: ProgramSetup,
        #[serde(default)]
        stop_request: StopRequest,
        #[serde(default)]
        recycles: bool,
    },
}

/// A step that consists of separate commands for starting, stopping and checking.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ScriptStep {
    pub start: Option<Vec<String>>,
    pub stop: Option<Vec<String>>,
    pub check: Option<Vec<String>>,
    /// Whether `check` keeps running and answers questions, instead of being started each time.
    #[serde(default)]
    pub is_check_resident: bool,
    pub user: Option<String>,
    pub timeout: Duration,
    /// Whether `stop` stops the containers of the `command` step that follows. The runner can tell
    /// without a `check` whether they run.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub stops_containers: bool,
}

impl Definition {
    pub fn steps(&self, role: Role) -> &[Step] {
        match role {
            Role::Master => &self.run,
            Role::Backup => &self.backup,
        }
    }

    /// Whether the service sets up something on the master that remains after the lease has ended.
    pub fn needs_cleanup(&self) -> bool {
        self.is_permanent || self.run.iter().any(Step::has_stop)
    }
}

impl Step {
    /// Whether the step needs an explicit `stop`, because killing its processes would not clean it
    /// up.
    pub fn has_stop(&self) -> bool {
        match self {
            Self::Script(script) => script.stop.is_some(),
            Self::Unit { .. } => true,
            Self::Command { .. } => false,
        }
    }

    pub fn stops_containers(&self) -> bool {
        matches!(self, Self::Script(script) if script.stops_containers)
    }

    /// Whether a node that is not master needs the step's `check` to find out that the step runs
    /// there, and could then stop it (R330).
    pub fn is_watched_by_check(&self) -> bool {
        let Self::Script(script) = self else { return false };
        script.stop.is_some() && script.check.is_some() && !script.stops_containers
    }

    /// Whether the service file declares that the program exits with code 0 on purpose (R295).
    pub fn recycles(&self) -> bool {
        match self {
            Self::Unit { recycles, .. } | Self::Command { recycles, .. } => *recycles,
            Self::Script(_) => false,
        }
    }

    /// Returns how long the program must have run for its exit with code 0 to count as planned.
    pub fn planned_exit_after(&self) -> Duration {
        if self.recycles() { Duration::ZERO } else { PLANNED_EXIT_AFTER }
    }

    /// Returns the unit name of a unit step, without the optional `.service` suffix.
    pub fn unit(&self) -> Option<&str> {
        let Self::Unit { name, .. } = self else { return None };
        Some(name.trim_suffix(".service"))
    }

    /// Whether `other` manages the same resource as this step, even if the two differ in some keys.
    /// That is assumed if they have the same unit, the same `start` or the same `stop`.
    pub(super) fn has_same_resource(&self, other: &Self) -> bool {
        let (Self::Script(one), Self::Script(another)) = (self, other) else {
            return self.unit().is_some() && self.unit() == other.unit();
        };

        let has_same_start = one.start.is_some() && one.start == another.start;
        has_same_start || one.stop == another.stop
    }

    /// Returns the approximate serialized size of the step's commands or unit name. Each argument
    /// takes three extra bytes, for two quotes and a comma.
    pub fn text_bytes(&self) -> usize {
        let size_of_command =
            |command: &Vec<String>| command.iter().map(|word| word.len() + 3).sum();
        match self {
            Self::Script(script) => [&script.start, &script.stop, &script.check]
                .into_iter()
                .flatten()
                .map(size_of_command)
                .sum(),
            Self::Unit { name, .. } => name.len(),
            Self::Command { command, .. } => size_of_command(command),
        }
    }

    /// Returns how long the start of this step may take.
    pub fn timeout(&self) -> Duration {
        match self {
            Self::Script(ScriptStep { timeout, .. }) | Self::Unit { timeout, .. } => *timeout,
            Self::Command { .. } => START_TIMEOUT,
        }
    }
}

/// Shows the name of the unit or program. Arguments are left out, because they may contain secrets.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let command = match self {
            Self::Unit { name, .. } => return write!(f, "unit {name}"),
            Self::Script(script) if script.stops_containers => return f.write_str("a container"),
            Self::Command { command, .. } => Some(command),
            Self::Script(script) => script.start.as_ref().or(script.stop.as_ref()),
        };
        let Some(command) = command else { return Ok(()) };
        f.write_str(&program_name(&command[0]))
    }
}
