//! The recorded state of a monitored subject: whether it is up, when that last changed, and its
//! last heartbeat.

use std::iter;
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::observation::ProbeOutcome;
use crate::record::is_default;

/// The state of a subject, as decided from the probe results of all nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckState {
    /// No node sees the target down.
    Up,
    /// The target is up, but a majority of the nodes reports a warning (M19).
    Warning,
    /// Some nodes see the target down, but they are not a majority (M4).
    Partly,
    /// A majority of the nodes sees the target down (M3).
    Down,
    /// The check fails while one of its dependencies is down (M5).
    Unreachable,
    /// The check is paused, so its target is not probed.
    Paused,
    /// No node is able to determine the state.
    #[default]
    #[serde(other)]
    Unknown,
}

impl CheckState {
    /// Returns the name that is used for this state in all output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Warning => "warning",
            Self::Partly => "partly",
            Self::Down => "down",
            Self::Unreachable => "unreachable",
            Self::Paused => "paused",
            Self::Unknown => "unknown",
        }
    }
}

/// The recorded state of one subject. The `beat` fields apply to checks that wait for heartbeats
/// from a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SubjectState {
    pub state: CheckState,
    /// When the subject entered `state`.
    pub since: WallTime,
    /// Whether the subject has gone down and has not recovered since. This stays true if `state`
    /// becomes unknown in the meantime.
    pub is_failing: bool,
    /// The last few times at which `is_failing` changed, oldest first (M5).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<WallTime>,
    /// When the current failure began, if it was at first attributed to a failed dependency (R255).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<WallTime>,
    /// When the check last succeeded although one of its dependencies was down (M5).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worked_alone: Option<WallTime>,
    /// The time of the last recorded heartbeat. If heartbeats are frequent, only one is recorded
    /// every ten minutes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat: Option<WallTime>,
    /// When the run that sent `beat` started, if the job has reported that (M23).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_run_started: Option<WallTime>,
    /// An upper bound on the time of the job's last heartbeat. It may be later than the recorded
    /// heartbeat, because a master does not record every one (M29).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_bound: Option<WallTime>,
    /// The error message of the last recorded heartbeat, if it reported a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_failure: Option<Arc<str>>,
    /// When the current run of the job started. This is cleared when the run reports a result
    /// (M24).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_started: Option<WallTime>,
    /// The last line that the job has logged since it last started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_log: Option<Arc<str>>,
    #[serde(skip_serializing_if = "is_default")]
    pub warning: WarningState,
    /// The nodes that have ever reached the check's target, or `None` if no master has recorded
    /// them (M27).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reach: Option<Reach>,
    /// Whether the target has a public name, but last answered at a private address (M35).
    #[serde(skip_serializing_if = "is_default")]
    pub is_nearby: bool,
}

impl SubjectState {
    /// Returns whether the subject currently has a warning or an outage. `is_warning` selects which
    /// of the two is meant.
    pub(crate) fn has_problem(&self, is_warning: bool) -> bool {
        if is_warning { self.warning.is_raised } else { self.is_failing }
    }

    /// Returns the last few times at which [`Self::has_problem`] changed, oldest first.
    pub(crate) fn problem_changes(&self, is_warning: bool) -> &[WallTime] {
        if is_warning { &self.warning.changes } else { &self.changes }
    }

    /// Returns all timestamps of this state. Each of them marks a past event.
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        iter::once(&mut self.since)
            .chain(&mut self.unreachable_since)
            .chain(&mut self.worked_alone)
            .chain(&mut self.beat_started)
            .chain(&mut self.beat_bound)
            .chain(&mut self.changes)
            .chain(&mut self.beat)
            .chain(&mut self.beat_run_started)
            .chain(&mut self.warning.changes)
    }

    /// Returns the recorded outage and warning flags in the form of a probe outcome.
    pub fn verdict(&self) -> ProbeOutcome {
        match (self.is_failing, self.warning.is_raised) {
            (true, _) => ProbeOutcome::Down,
            (false, true) => ProbeOutcome::Warning,
            (false, false) => ProbeOutcome::Up,
        }
    }
}

/// The nodes that have ever reached the target of a check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reach {
    /// The hash of the target, from [`crate::config::CheckPolicy::target`]. The previous release
    /// cannot parse a record without this field, so it is still written.
    #[serde(default)]
    pub target: u32,
    pub nodes: Arc<[Name]>,
}

/// The warning state of a subject. It does not change during an outage (M20).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WarningState {
    pub is_raised: bool,
    /// Whether the warning is raised only because some nodes keep seeing the target down (M34).
    #[serde(skip_serializing_if = "is_default")]
    pub is_partial: bool,
    /// The last few times at which `is_raised` changed, oldest first (M5).
    pub changes: Vec<WallTime>,
}
