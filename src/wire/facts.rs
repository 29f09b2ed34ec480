//! What a daemon reports about itself and its machine for `quorate doctor`, which judges it.

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::control::StatusReport;
use crate::wire::monitoring::ObstacleReport;

/// The answer to `Request::Doctor`. Durations are whole milliseconds unless their name says
/// otherwise.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct FactsReport {
    /// The status, as in `quorate status`.
    pub status: StatusReport,
    /// This node's role in the document: `voter`, `witness` or `observer`; null if it is not a
    /// member.
    pub member: Option<String>,
    /// Its address in the document.
    pub address: Option<String>,
    /// The address that it listens on.
    pub listens: String,
    /// The versions of the node protocol that it supports, in words.
    pub speaks: String,
    /// Whether this release knows everything that the document uses.
    pub understands: bool,
    /// The timing in force.
    pub timing: TimingReport,
    /// Latency of its last writes.
    pub writes: WritesReport,
    /// Alarms among the recent events, by code.
    pub alarms: BTreeMap<String, AlarmReport>,
    /// Limit on open files; null if there is none.
    pub files_max: Option<u64>,
    /// Limit on locked memory in bytes; null if there is none, or it does not apply.
    pub locked_max: Option<u64>,
    /// The user it runs as.
    pub user: u32,
    /// Whether a supervisor runs its hooks.
    pub has_guard: bool,
    /// Programs of `quorate run` under this node's mastership that have no control group.
    #[serde(default)]
    pub uncontained: Vec<String>,
    /// Settings in the document that have no effect, and why.
    #[serde(default)]
    pub ignored: Vec<String>,
    /// What keeps nodes from probing or alerting.
    #[serde(default)]
    pub obstacles: Vec<ObstacleReport>,
}

/// The timing of the committed document, in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TimingReport {
    /// heartbeat.
    pub heartbeat_us: u64,
    /// dead_after.
    pub dead_after_us: u64,
    /// stop.
    pub stop_us: u64,
    /// drift, in parts per million.
    pub drift_ppm: u64,
    /// stagger.
    pub stagger_us: u64,
    /// adapt, if it is set.
    pub adapt_us: Option<u64>,
}

/// Latency of the last writes of the state file, fsync included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct WritesReport {
    /// Number of writes measured.
    pub count: usize,
    /// The latest one.
    pub last_us: u64,
    /// The median.
    pub median_us: u64,
    /// The slowest one.
    pub worst_us: u64,
    /// Age of a write that has not finished; null if there is none.
    pub under_way_ms: Option<u64>,
}

/// The alarms with one code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AlarmReport {
    /// How many.
    pub count: u64,
    /// Time since the last one.
    pub last_ms: u64,
}
