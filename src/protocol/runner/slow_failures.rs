//! Recognizes the outage of a service that fails slowly (R305), such as a worker that waits 30 s
//! for its database and then exits. Such a service is running at almost every look.
//!
//! Each runner counts the failures on its own node. The master joins their reports into a
//! `FailureChain`, which is replicated, because a deploy restarts the daemons and their runners.

use alloc::string::String;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::runner::messages::{LocalService, ServiceState};

/// A failure is slow if the service had worked for at least this long. After quicker failures, the
/// pauses between the restarts show the outage.
pub const SLOW_RUN: Duration = Duration::from_secs(10);
/// This many slow failures on one node are an outage. The second failure moves mastership, so a
/// third shows that no node takes over.
const FAILURES_ON_ONE_NODE_MAX: u32 = 3;

/// The slow failures of a service on one node, since it has last worked there for a minute.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SlowFailures {
    pub count: u32,
    pub reason: String,
}

/// The slow failures of a service on all nodes, since it has last worked for a minute.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailureChain {
    /// The node on which the service has failed last.
    pub node: String,
    pub reason: String,
    /// Whether the service has failed on a second master too, or no node takes over.
    pub is_outage: bool,
}

/// Returns `chain` after the report `new` from `node`, whose previous report was `old`.
///
/// A follower's report counts too. The failure that moves mastership is often reported only to the
/// next master.
pub fn chain_after_report(
    chain: Option<FailureChain>,
    node: &str,
    old: Option<&LocalService>,
    new: &LocalService,
) -> Option<FailureChain> {
    if new.has_worked_for_a_minute || new.state == ServiceState::Stopped {
        return None;
    }

    let Some(failures) = &new.slow_failures else { return chain };
    if old.is_some_and(|old| old.slow_failures == new.slow_failures) {
        return chain;
    }

    let is_outage = failures.count >= FAILURES_ON_ONE_NODE_MAX
        || chain.is_some_and(|chain| chain.is_outage || chain.node != node);
    Some(FailureChain { node: node.into(), reason: failures.reason.clone(), is_outage })
}
