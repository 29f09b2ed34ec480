//! Section of a status report on succession: which node would be the next master. `quorate explain
//! who` shows it.

use serde::{Deserialize, Serialize};

/// The members in order of preference, and the rules behind that order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RankingReport {
    /// `lowest-id`, `priority`, `seniority`, `freshest` or `sticky`.
    pub policy: String,
    /// Whether mastership moves without a request: not during maintenance, and not with
    /// `auto_failover: false`.
    pub automatic: bool,
    /// All members, eligible ones first, best first.
    pub nodes: Vec<RankReport>,
    /// The preferred node to which the master will hand over without a request; null if none.
    pub failback: Option<FailbackReport>,
    /// Whether a successor is known to be within `max_lag` and `max_lag_on_failover` of the master;
    /// null if neither is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor_within_lag: Option<bool>,
    /// The one of the `blockers` that says that `max_lag_on_failover` excludes every successor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_blocker: Option<String>,
    /// Those of the `blockers` that would not prevent an election, but spoil its result.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub risks: Vec<String>,
}

/// A handover to the preferred node, without a request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FailbackReport {
    /// Its name.
    pub to: String,
    /// Time until then, at least; 0 while it waits only until that node is ready.
    pub left_ms: u64,
    /// The delay in force: `failback` in the document, doubled as often as `doublings` says.
    pub delay_ms: u64,
    /// How often the delay was doubled, because terms of that node ended early.
    pub doublings: u32,
}

/// The rank of a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RankReport {
    /// Its name.
    pub id: String,
    /// Its rank, from 1; null if it could not be master now, and for all nodes without a majority.
    pub rank: Option<u32>,
    /// Whether the node itself is fit to be master.
    #[serde(default)]
    pub able: bool,
    /// Whether it becomes master only if no other node can: on standby, unhealthy or held off.
    #[serde(default)]
    pub last_resort: bool,
    /// Whether its data is behind the master's by more than `max_lag`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lagging: bool,
    /// Why it has that rank, or none.
    pub reason: String,
    /// Its priority in the document.
    pub priority: u32,
    /// Freshness of its data, as it reports it.
    pub freshness: Option<u64>,
    /// Uptime of its daemon, as far as this node knows.
    pub age_ms: u64,
}
