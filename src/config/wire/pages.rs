//! The JSON that only HTTP serves. The comments are the descriptions in the JSON Schema.

use serde::Serialize;

use crate::wire::control::{
    EventReport, MasterReport, OverrideReport, PositionReport, QuorumReport,
};

/// `/cluster` over HTTP: all members, as the queried node sees them.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterReport {
    /// Always 1.
    pub schema: u32,
    /// The queried node.
    pub node: String,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, hexadecimal.
    pub cluster_id: String,
    /// Raised by forced recovery only.
    pub generation: u64,
    /// The queried node's term.
    pub term: u64,
    /// The current master, as far as it knows; null if there is none.
    pub master: Option<MasterReport>,
    /// The quorum, as it sees it.
    pub quorum: QuorumReport,
    /// The committed document's content revision.
    pub revision: u64,
    /// The committed document's position.
    pub position: PositionReport,
    /// Temporary overrides in the document.
    pub overrides: Vec<OverrideReport>,
    /// All nodes, in the order of the document.
    pub members: Vec<MemberReport>,
}

/// One node in `/cluster`. The queried node itself has no fields about the link. A node that
/// it does not connect to has only `id`, `address`, `role` and `is_master`.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberReport {
    /// Its name.
    pub id: String,
    /// The address that the other nodes connect to.
    pub address: String,
    /// `voter`, `witness` or `observer`.
    pub role: String,
    /// Whether it is the master, as far as the queried node knows.
    pub is_master: bool,
    /// Whether the queried node receives messages from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heard: Option<bool>,
    /// Whether it receives messages from the queried node; null if it does not report that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hears_us: Option<Option<bool>>,
    /// Whether it reports itself fit to be master; null while it is silent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthy: Option<Option<bool>>,
    /// Age of the last message from it; null if there was none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_heard_ms: Option<Option<u64>>,
    /// The last measured round trip; null if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_us: Option<Option<u64>>,
    /// The position of its document; null if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Option<PositionReport>>,
    /// The master that it follows; null if none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follows: Option<Option<String>>,
    /// State of the queried node's connection to it, in words: `connected`, or why not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

/// `/history` over HTTP: the newest 256 of the events that `quorate history --all` shows.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PastReport {
    /// Always 1.
    pub schema: u32,
    /// The queried node.
    pub node: String,
    /// Wall-clock time, as in events.
    pub time: String,
    /// Time since the daemon started.
    pub uptime_ms: u64,
    /// Number of damaged lines, which are missing.
    pub unreadable: u64,
    /// Why the history cannot be read; null if it can.
    pub error: Option<String>,
    /// The events, the newest last.
    pub events: Vec<EventReport>,
    /// The latest events about peers, such as `peer-silent`, the newest last. They are not part of
    /// the history, and are lost when the daemon stops.
    pub link_events: Vec<EventReport>,
}

/// `/config` over HTTP: the committed document, without keys and storage ids.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigReport {
    /// Always 1.
    pub schema: u32,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, hexadecimal.
    pub id: String,
    /// Raised by forced recovery only.
    pub generation: u64,
    /// The content revision.
    pub revision: u64,
    /// The committed position.
    pub position: PositionReport,
    /// SHA-256 of the document, hexadecimal.
    pub hash: String,
    /// Whether this release knows everything that the document uses.
    pub understood: bool,
    /// Whether mastership moves only on request.
    pub maintenance: bool,
    /// Whether maintenance stops everything that runs as master.
    pub suspended: bool,
    /// The times in force.
    pub timing: ConfigTiming,
    /// Which of the eligible nodes should be master.
    pub election: ConfigElection,
    /// All nodes, in the order of the document.
    pub nodes: Vec<ConfigNode>,
}

/// The times in `/config`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigTiming {
    /// `timing.heartbeat` of cluster.yaml.
    pub heartbeat_ms: u64,
    /// `timing.dead_after` of cluster.yaml.
    pub dead_after_ms: u64,
    /// `timing.stop` of cluster.yaml.
    pub stop_ms: u64,
    /// `timing.stagger` of cluster.yaml.
    pub stagger_ms: u64,
    /// `timing.drift` of cluster.yaml.
    pub drift_ppm: u64,
}

/// The election in `/config`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigElection {
    /// `lowest-id`, `priority`, `seniority`, `freshest` or `sticky`.
    pub policy: String,
    /// How long a better node must have been up before the master hands over to it; null is never.
    pub failback_ms: Option<u64>,
    /// Whether mastership moves without a request.
    pub auto_failover: bool,
}

/// One node in `/config`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigNode {
    /// Its name.
    pub id: String,
    /// The address that the other nodes connect to.
    pub address: String,
    /// `voter`, `witness` or `observer`.
    pub role: String,
    /// Its priority.
    pub priority: u32,
    /// Whether its data is complete.
    pub in_sync: bool,
    /// Whether it is on standby.
    pub standby: bool,
}

/// The answer to a yes-or-no question over HTTP, such as `/master`: 200 is yes, 503 is no.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VerdictReport {
    /// Always 1.
    pub schema: u32,
    /// The queried node.
    pub node: String,
    /// Whether the answer is yes.
    pub ok: bool,
    /// The reason, in words.
    pub reason: String,
    /// `master`, `winner`, `stopping`, `candidate` or `follower`, by the live lease.
    pub role: String,
    /// The node's term; of the acting master, the fencing token.
    pub term: u64,
    /// The current master, as far as it knows; null if there is none.
    pub master: Option<String>,
    /// While master: how long it may still act; else 0.
    pub lease_ms: u64,
    /// Time since the last iteration of the election loop.
    pub core_age_ms: u64,
}

/// Sent with status 503 in place of an HTTP page that is not available now.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LaterReport {
    /// Always 1.
    pub schema: u32,
    /// Always false.
    pub ok: bool,
    /// The reason, in words.
    pub reason: String,
}
