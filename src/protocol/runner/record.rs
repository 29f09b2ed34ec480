//! The steps in the runner's record: all that is needed to stop them without their service file.
//! Later releases have to read this form.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::runner::definition::{Role, Step};

/// The variables of a program, with their values.
pub type Environment = Vec<(String, String)>;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StepRecord {
    /// The steps that may have set something up. Each is written before it starts (R132).
    pub steps: Vec<AppliedStep>,
    /// The last confirmation of an operator that has had its effect (R138).
    pub confirmation: u64,
    /// By service: what failed when this node last ran it (R177).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_runs: BTreeMap<String, FailedRun>,
}

/// The evidence that a service does not work on this node. Only a master can gather it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailedRun {
    /// The definition that failed.
    pub digest: String,
    pub reason: String,
    /// The step that failed; none if a check did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// How long the service had worked before it failed.
    #[serde(default)]
    pub worked_ms: u64,
    /// Whether the cause was shared by all nodes and is over, so that this node is eligible.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_shared: bool,
}

/// What a runner finds at its start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FoundRecord {
    Intact(StepRecord),
    Missing,
    Damaged,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AppliedStep {
    pub context: Arc<StepContext>,
    /// Its place in the list.
    pub index: usize,
    pub step: Step,
}

/// What the steps of one list share.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StepContext {
    pub service: String,
    pub role: Role,
    /// Zero if it is not known in which term the step was started, or whether it was.
    pub term: u64,
    pub environment: Environment,
    /// `stop` of the service.
    pub stop_ms: u64,
    /// The length of the list. The records of 0.9 have none.
    #[serde(default)]
    pub length: Option<usize>,
}

impl StepContext {
    pub fn stop_time(&self) -> Duration {
        Duration::from_millis(self.stop_ms)
    }

    /// The list `steps` in this context.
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
