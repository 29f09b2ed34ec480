//! The failure of a service on a node, in parts. Each screen words the parts that it has not shown.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::wire::services::LocalService;

/// Why a service has failed on a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceFailure {
    /// The node's name.
    pub node: String,
    /// The service's name.
    pub service: String,
    /// The step, such as `unit nginx`; null if a probe has failed. It is also null if that node or
    /// the master runs 0.11, and `reason` then begins with the step.
    pub step: Option<String>,
    /// What went wrong.
    pub reason: String,
}

impl ServiceFailure {
    /// The failure of the last run that `node` has reported for the service `name`.
    pub fn of_last_run(node: &str, name: &str, service: &LocalService) -> Option<Self> {
        let mut reason = service.last_failure.as_deref()?;
        let mut step = None;
        // The text begins with the step, because a node of 0.11 reads nothing else.
        if let Some(failed) = &service.failed_step
            && let Some(rest) = reason.strip_prefix(&format!("{failed}: "))
        {
            step = Some(failed.clone());
            reason = rest;
        }
        Some(Self { node: node.into(), service: name.into(), step, reason: reason.into() })
    }

    /// The step and the reason, as in `unit nginx did not start`.
    pub fn detail(&self) -> String {
        let Some(step) = &self.step else { return self.reason.clone() };
        match self.reason.strip_prefix("it ") {
            Some(predicate) => format!("{step} {predicate}"),
            None => format!("{step}: {}", self.reason),
        }
    }
}

impl fmt::Display for ServiceFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failed on {}: {}", self.service, self.node, self.detail())
    }
}
