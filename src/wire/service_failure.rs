//! A structured description of a service's failure on a node. The node, service, step and reason
//! are separate fields, so that a display can leave out those that it has already shown.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::services::LocalService;

/// Why a service has failed on a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ServiceFailure {
    /// The node's name.
    pub node: String,
    /// The service's name.
    pub service: String,
    /// The step that failed, such as `unit nginx`; null if a probe has failed.
    pub step: Option<String>,
    /// What went wrong.
    pub reason: String,
}

impl ServiceFailure {
    /// Returns the failure of the last run that `node` has reported for the service `name`, if that
    /// run failed.
    pub fn of_last_run(node: &str, name: &str, service: &LocalService) -> Option<Self> {
        let mut reason = service.last_failure.as_deref()?;
        let mut step = None;

        // `last_failure` begins with the step's name. Strip that prefix from the reason.
        if let Some(failed) = &service.failed_step
            && let Some(rest) = reason.strip_prefix(&format!("{failed}: "))
        {
            step = Some(failed.clone());
            reason = rest;
        }

        Some(Self { node: node.into(), service: name.into(), step, reason: reason.into() })
    }

    /// Combines the step and the reason into one phrase. The step replaces a leading "it" in the
    /// reason: `unit nginx` and `it did not start` become `unit nginx did not start`.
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
