//! The part of a node's status report that is about monitoring. All other monitoring reports are
//! defined in the monitor crate.

use serde::{Deserialize, Serialize};

use crate::codes::Code;
use crate::findings::Effect;
use crate::words::Word;

/// The monitoring section of a status report.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MonitoringReport {
    /// The number of checks in each state, as text, such as `1 down, 12 up`.
    pub states: String,
    /// The number of checks that have a warning.
    #[serde(default)]
    pub warnings: usize,
    /// The total number of checks that are down, contacts that fail, and voters that are
    /// unreachable. It is 0 if there is no master.
    pub down: usize,
    /// The names of the first five entries counted in `down`, each as `CHECK`, `CHECK on NODE`,
    /// `contact CONTACT` or `node NODE`.
    pub down_names: Vec<String>,
    /// The number of checks that are partly down. A check is partly down if only a minority of the
    /// nodes that vote on it see it as down. Missing if 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub partly: usize,
    /// The names of the first five checks counted in `partly`; missing if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partly_names: Vec<String>,
    /// The first five checks that have a warning; missing if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_names: Vec<String>,
    /// The reason why an outage could currently go unnoticed or unreported; missing if there is
    /// none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind_spot: Option<String>,
    /// The node that decides the states of the checks and sends the alerts. There can be such a
    /// node even while the cluster's services are not running anywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender: Option<String>,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// A problem that prevents a node from probing or from sending alerts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ObstacleReport {
    /// The code that identifies the problem; see `quorate explain`.
    pub code: Word<Code>,
    /// A description of the problem.
    pub message: String,
    /// A short title for the problem; missing if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The effect of the problem on the cluster.
    #[serde(default)]
    pub effect: Effect,
}

impl ObstacleReport {
    pub fn new(code: Code, effect: Effect, message: String) -> Self {
        Self { code: code.into(), message, title: None, effect }
    }

    /// Appends `detail` to the message. `detail` must begin with its own separator, such as `: `.
    /// The original message becomes the title, unless the obstacle already has a title.
    pub fn with_detail(mut self, detail: &str) -> Self {
        self.title.get_or_insert_with(|| self.message.clone());
        self.message.push_str(detail);
        self
    }
}

/// The states of a check, the most severe first.
pub const STATES: [&str; 7] =
    ["down", "unreachable", "partly", "warning", "unknown", "up", "paused"];

/// Returns a summary of how often each state occurs in `states`, such as `1 down, 12 up`.
pub fn count_states(states: &[&str]) -> String {
    if states.is_empty() {
        return "no checks".to_owned();
    }

    let mut parts = Vec::new();
    for state in STATES {
        let count = states.iter().filter(|other| **other == state).count();
        if count > 0 {
            parts.push(format!("{count} {state}"));
        }
    }
    parts.join(", ")
}
