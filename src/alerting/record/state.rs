//! The recorded state of a subject: its verdict, its recent changes and its last beat.

use std::iter;
use std::sync::Arc;

use quorate_protocol::text::Name;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::observation::ProbeOutcome;
use crate::record::is_default;

/// The cluster's verdict on a subject.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckState {
    /// No node sees it down.
    Up,
    /// It is up, but a majority warns of it (M19).
    Warning,
    /// Some nodes see it down, but too few (M4).
    Partly,
    /// A majority sees it down (M3).
    Down,
    /// It fails while something that it needs is down (M5).
    Unreachable,
    /// It is not probed.
    Paused,
    /// No node can judge it.
    #[default]
    #[serde(other)]
    Unknown,
}

impl CheckState {
    /// Its name in all output.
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

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SubjectState {
    pub state: CheckState,
    /// When the subject entered that state.
    pub since: WallTime,
    /// Whether it has gone down and not come up since, whatever is known of it now.
    pub is_failing: bool,
    /// The last few times at which `is_failing` changed, oldest first (M5).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<WallTime>,
    /// When its present failure began, if a dependency explained that at first (R255).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<WallTime>,
    /// When it was last found to work although a dependency was down (M5).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worked_alone: Option<WallTime>,
    /// The last recorded beat. Of frequent beats, one in ten minutes is recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat: Option<WallTime>,
    /// A time since which no master has had a beat, recorded or not (M29).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_bound: Option<WallTime>,
    /// The failure that the last recorded beat reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_failure: Option<Arc<str>>,
    /// When its job started, until that has a result (M24).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_started: Option<WallTime>,
    /// The last line that its job has logged since its last start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub beat_log: Option<Arc<str>>,
    #[serde(skip_serializing_if = "is_default")]
    pub warning: WarningState,
    /// The nodes that have ever reached its target; none if no master has recorded that (M27).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reach: Option<Reach>,
}

impl SubjectState {
    /// Whether the subject has a warning (if `is_warning`) or an outage (if not) at present.
    pub(crate) fn has_problem(&self, is_warning: bool) -> bool {
        if is_warning { self.warning.is_raised } else { self.is_failing }
    }

    /// The last few times at which [`Self::has_problem`] changed, oldest first.
    pub(crate) fn problem_changes(&self, is_warning: bool) -> &[WallTime] {
        if is_warning { &self.warning.changes } else { &self.changes }
    }

    /// Its times, all of which are past.
    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut WallTime> {
        iter::once(&mut self.since)
            .chain(&mut self.unreachable_since)
            .chain(&mut self.worked_alone)
            .chain(&mut self.beat_started)
            .chain(&mut self.beat_bound)
            .chain(&mut self.changes)
            .chain(&mut self.beat)
            .chain(&mut self.warning.changes)
    }

    /// The outcome that agrees with the last decisions.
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
    /// See [`crate::config::CheckPolicy::target`]. Release 0.10 forgets the nodes if it differs.
    pub target: u32,
    pub nodes: Arc<[Name]>,
}

/// The warning of a subject. An outage leaves it as it is (M20).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WarningState {
    pub is_raised: bool,
    /// The last few times at which `is_raised` changed, oldest first (M5).
    pub changes: Vec<WallTime>,
}
