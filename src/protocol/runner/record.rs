//! The runner's record on disk. It lists the started steps, with everything needed to stop them
//! even if their service file is gone. Later versions must be able to read this format.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::runner::definition::{Role, Step};

/// The environment variables of a program, as pairs of name and value.
pub type Environment = Vec<(String, String)>;

/// The state that the service runner keeps on disk across restarts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepRecord {
    /// The steps that may have set something up. Each is recorded before it starts (R132).
    pub steps: Vec<AppliedStep>,
    /// The number of the last `quorate fence-confirm` that the runner has applied (R138).
    pub confirmation: u64,
    /// The services that failed when this node last ran them (R177).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_runs: BTreeMap<String, FailedRun>,
    /// The steps whose `check` is trusted on this node, each with the name of its service (R330).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_checks: Vec<(String, Step)>,
}

/// A failure of a service while this node was master.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailedRun {
    /// The digest of the definition that failed.
    pub digest: String,
    pub reason: String,
    /// The step that failed, or `None` if a check failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// How long the service had worked before it failed.
    #[serde(default)]
    pub worked_ms: u64,
    /// Whether the failure had a temporary cause that affected all nodes. If so, this node stays
    /// eligible to be master.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_shared: bool,
}

/// The state in which a starting runner finds its record on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FoundRecord {
    Intact(StepRecord),
    Missing,
    Damaged,
}

/// A step, together with the context that is needed to start or stop it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AppliedStep {
    pub context: Arc<StepContext>,
    /// The position of the step in its list (`run` or `backup`).
    pub index: usize,
    pub step: Step,
}

/// The context that all steps of one list (`run` or `backup`) have in common.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StepContext {
    pub service: String,
    pub role: Role,
    /// The term in which the steps were started. Zero if that term is unknown, or if it is
    /// uncertain whether they were started at all.
    pub term: u64,
    pub environment: Environment,
    /// How long a planned stop may take (`stop` in the service file).
    pub stop_ms: u64,
    /// The number of `run` or `backup` steps that the service had for this role. `None` in a record
    /// that release 0.9 has stored.
    #[serde(default)]
    pub length: Option<usize>,
}

impl StepContext {
    pub fn stop_time(&self) -> Duration {
        Duration::from_millis(self.stop_ms)
    }

    /// Combines each of `steps` with this context and its position in the list.
    pub fn apply(self: &Arc<Self>, steps: &[Step]) -> Vec<AppliedStep> {
        steps
            .iter()
            .enumerate()
            .map(|(index, step)| AppliedStep {
                context: Arc::clone(self),
                index,
                step: step.clone(),
            })
            .collect()
    }
}
