//! The cause for which a master ends its term. The master passes it on with its release, so that
//! all nodes report a change of master in the same words. No decision depends on it.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};

use crate::data::effects::StopReason;
use crate::data::types::Label;

/// Why a master has stopped.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct EndCause {
    pub reason: StopReason,
    /// The services whose failure has made the master ineligible, as many as fit into a message.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub services: BTreeSet<Label>,
}

impl From<StopReason> for EndCause {
    fn from(reason: StopReason) -> Self {
        Self { reason, services: BTreeSet::new() }
    }
}

impl fmt::Display for EndCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let services: Vec<_> = self.services.iter().map(|name| &**name).collect();
        match (&self.reason, services.as_slice()) {
            (_, [service]) => write!(f, "service {service} failed"),
            (_, [_, _, ..]) => write!(f, "services {} failed", services.join(", ")),
            (StopReason::TransferAsked, []) => f.write_str("transfer"),
            (StopReason::StepDownAsked, []) => f.write_str("step-down"),
            (StopReason::Failback, []) => f.write_str("failback"),
            (StopReason::Standby, []) => f.write_str("standby"),
            (StopReason::Suspended, []) => f.write_str("maintenance"),
            (StopReason::Leaving, []) => f.write_str("shutdown"),
            (StopReason::RunnerLeaving, []) => f.write_str("shutdown of its runner"),
            (reason, []) => reason.fmt(f),
        }
    }
}

/// Reads the cause in a release. An unknown cause is dropped, because the release itself is valid.
pub(crate) fn if_known<'de, D: Deserializer<'de>>(from: D) -> Result<Option<EndCause>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Received {
        Known(EndCause),
        Unknown(IgnoredAny),
    }

    Ok(match Received::deserialize(from)? {
        Received::Known(cause) => Some(cause),
        Received::Unknown(IgnoredAny) => None,
    })
}
