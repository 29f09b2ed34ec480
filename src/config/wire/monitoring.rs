//! What the status of a node says about monitoring. The monitor has its other reports.

use serde::{Deserialize, Serialize};

use crate::wire::codes::Code;
use crate::wire::findings::Effect;
use crate::wire::words::Word;

/// Section of a status report on monitoring.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MonitoringReport {
    /// The number of checks in each state, in words, such as `1 down, 12 up`.
    pub states: String,
    /// The number of checks that have a warning.
    #[serde(default)]
    pub warnings: usize,
    /// The number of checks that are down, failing contacts and silent voters; 0 without a master.
    pub down: usize,
    /// The first five of them: `CHECK`, `CHECK on NODE`, `contact CONTACT` or `node NODE`.
    pub down_names: Vec<String>,
    /// The number of checks that some nodes with a vote find down, although most do not; missing if 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub partly: usize,
    /// The first five of them; missing if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partly_names: Vec<String>,
    /// The first five checks that have a warning; missing if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_names: Vec<String>,
    /// Why an outage could go unnoticed or unreported now, if it could.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind_spot: Option<String>,
    /// The node that judges the checks and sends the alerts, also while nothing runs as master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender: Option<String>,
}

fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// Something that keeps a node from probing or alerting.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ObstacleReport {
    /// The code of its finding; see `quorate explain`.
    pub code: Word<Code>,
    /// The problem.
    pub message: String,
    /// The title of its finding; missing if that has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// What it means for the cluster.
    #[serde(default)]
    pub effect: Effect,
}

impl ObstacleReport {
    pub fn new(code: Code, effect: Effect, message: String) -> Self {
        Self { code: code.into(), message, title: None, effect }
    }

    /// Appends `detail`, which begins with its punctuation, to the message. The message so far
    /// becomes the title, unless the obstacle already has one.
    pub fn with_detail(mut self, detail: &str) -> Self {
        self.title.get_or_insert_with(|| self.message.clone());
        self.message.push_str(detail);
        self
    }
}

/// The states of a check, the most severe first.
pub const STATES: [&str; 7] =
    ["down", "unreachable", "partly", "warning", "unknown", "up", "paused"];

/// How often each state occurs, such as `1 down, 12 up`.
pub fn count_states(states: &[&str]) -> String {
    let counted = STATES.iter().filter_map(|state| {
        let count = states.iter().filter(|it| *it == state).count();
        (count > 0).then(|| format!("{count} {state}"))
    });
    if states.is_empty() { "no checks".to_owned() } else { counted.collect::<Vec<_>>().join(", ") }
}
