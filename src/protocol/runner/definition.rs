//! A service and its steps, as far as decisions depend on them.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::text::program_name;

/// How long the start of a step may take, unless it has a `timeout`.
pub const START_TIMEOUT: Duration = Duration::from_secs(90);

/// The valid content of a service file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Definition {
    /// Changes with every key, also with those that only probes and addresses read.
    pub digest: String,
    pub addresses: Vec<String>,
    /// Whether an address or a route stays if every process of quorate is killed.
    pub is_permanent: bool,
    pub run: Vec<Step>,
    pub backup: Vec<Step>,
    /// How long a check may fail after a start.
    pub grace: Duration,
    /// How long a planned stop of all steps may take.
    pub stop: Duration,
    /// Whether repeated failures make the node ineligible.
    pub moves_on_failure: bool,
    pub has_position: bool,
}

/// The role of a node, which selects a list of steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Master,
    Backup,
}

/// The runner's record stores steps, so later releases have to read this form.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    Script(ScriptStep),
    Unit { name: String, timeout: Duration },
    Command { command: Vec<String>, user: Option<String> },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ScriptStep {
    pub start: Option<Vec<String>>,
    pub stop: Option<Vec<String>>,
    pub check: Option<Vec<String>>,
    pub user: Option<String>,
    pub timeout: Duration,
}

impl Definition {
    pub fn steps(&self, role: Role) -> &[Step] {
        match role {
            Role::Master => &self.run,
            Role::Backup => &self.backup,
        }
    }

    /// Whether a master sets up something that the end of its lease does not remove.
    pub fn needs_cleanup(&self) -> bool {
        self.is_permanent || self.run.iter().any(Step::has_stop)
    }
}

impl Step {
    /// Whether killing its processes does not undo it.
    pub fn has_stop(&self) -> bool {
        match self {
            Self::Script(script) => script.stop.is_some(),
            Self::Unit { .. } => true,
            Self::Command { .. } => false,
        }
    }

    /// The name of its unit, without the suffix that systemd takes for granted.
    pub fn unit(&self) -> Option<&str> {
        let Self::Unit { name, .. } = self else { return None };
        Some(name.strip_suffix(".service").unwrap_or(name))
    }

    /// Whether `other` sets up or removes the same thing, although the two differ in some key.
    pub(super) fn has_same_resource(&self, other: &Self) -> bool {
        let (Self::Script(one), Self::Script(another)) = (self, other) else {
            return self.unit().is_some() && self.unit() == other.unit();
        };
        let has_same_start = one.start.is_some() && one.start == another.start;
        has_same_start || one.stop == another.stop
    }

    /// The length of its programs and their arguments, each with quotes and a comma.
    pub fn text_bytes(&self) -> usize {
        let bytes = |command: &Vec<String>| command.iter().map(|word| word.len() + 3).sum();
        match self {
            Self::Script(it) => {
                [&it.start, &it.stop, &it.check].into_iter().flatten().map(bytes).sum()
            }
            Self::Unit { name, .. } => name.len(),
            Self::Command { command, .. } => bytes(command),
        }
    }

    /// How long its start may take.
    pub fn timeout(&self) -> Duration {
        match self {
            Self::Script(ScriptStep { timeout, .. }) | Self::Unit { timeout, .. } => *timeout,
            Self::Command { .. } => START_TIMEOUT,
        }
    }
}

/// Without arguments, which may be secret.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let command = match self {
            Self::Unit { name, .. } => return write!(f, "unit {name}"),
            Self::Command { command, .. } => Some(command),
            Self::Script(script) => script.start.as_ref().or(script.stop.as_ref()),
        };
        let Some(command) = command else { return Ok(()) };
        f.write_str(&program_name(&command[0]))
    }
}
