//! The JSON reports that are available only over HTTP. The doc comments in this file become the
//! descriptions in the JSON Schema.

use serde::Serialize;

use crate::control::{EventReport, MasterReport, OverrideReport, PositionReport, QuorumReport};

/// The response of the HTTP path `/cluster`: all members, as the queried node sees them.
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
    /// The cluster's generation, which increases only with a forced recovery.
    pub generation: u64,
    /// The queried node's term.
    pub term: u64,
    /// The current master, as far as the queried node knows; null if there is none.
    pub master: Option<MasterReport>,
    /// The quorum, as the queried node sees it.
    pub quorum: QuorumReport,
    /// The revision of the committed cluster.yaml.
    pub revision: u64,
    /// The position of the committed cluster.yaml in the replicated history.
    pub position: PositionReport,
    /// The temporary overrides (standby and maintenance) in cluster.yaml.
    pub overrides: Vec<OverrideReport>,
    /// All nodes, in the order of cluster.yaml.
    pub members: Vec<MemberReport>,
}

/// One member in the response of `/cluster`. The queried node's own entry omits the fields that
/// describe a connection. For a member to which the queried node does not connect, only `id`,
/// `address`, `role` and `is_master` are present.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MemberReport {
    /// The member's name.
    pub id: String,
    /// The address that the other nodes connect to.
    pub address: String,
    /// `voter`, `witness` or `observer`.
    pub role: String,
    /// Whether the member is the master, as far as the queried node knows.
    pub is_master: bool,
    // Below, some fields have the type `Option<Option<_>>`. There, `None` omits the field from the
    // JSON, and `Some(None)` gives null.
    /// Whether the queried node receives messages from the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heard: Option<bool>,
    /// Whether the member receives messages from the queried node; null if the member does not
    /// report that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hears_us: Option<Option<bool>>,
    /// Whether the member reports that it is fit to be master; null while it is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthy: Option<Option<bool>>,
    /// The age of the last message from the member; null if there was none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_heard_ms: Option<Option<u64>>,
    /// The last measured round-trip time; null if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_us: Option<Option<u64>>,
    /// The position of the member's cluster.yaml in the replicated history; null if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Option<PositionReport>>,
    /// The master that the member follows; null if none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follows: Option<Option<String>>,
    /// The state of the queried node's connection to the member: `connected`, or a description of
    /// the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

/// The response of the HTTP path `/history`: the newest 256 of the events that `quorate history
/// --all` shows.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PastReport {
    /// Always 1.
    pub schema: u32,
    /// The queried node.
    pub node: String,
    /// The current wall-clock time, in the same format as in events.
    pub time: String,
    /// Time since the daemon started.
    pub uptime_ms: u64,
    /// The number of lines of the history that were skipped because they are damaged.
    pub unreadable: u64,
    /// Why the history cannot be read; null if it can.
    pub error: Option<String>,
    /// The events, the newest last.
    pub events: Vec<EventReport>,
    /// The latest events about peers, such as `peer-silent`, the newest last. They are not part of
    /// the history, and are lost when the daemon stops.
    pub link_events: Vec<EventReport>,
}

/// The response of the HTTP path `/config`: the committed cluster.yaml, without keys and storage
/// ids.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigReport {
    /// Always 1.
    pub schema: u32,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, hexadecimal.
    pub id: String,
    /// The cluster's generation, which increases only with a forced recovery.
    pub generation: u64,
    /// The revision of cluster.yaml.
    pub revision: u64,
    /// The position of the committed cluster.yaml in the replicated history.
    pub position: PositionReport,
    /// The SHA-256 hash of the committed configuration, hexadecimal.
    pub hash: String,
    /// Whether this release supports every setting that cluster.yaml uses.
    pub understood: bool,
    /// Whether maintenance mode is on, in which the master changes only on request.
    pub maintenance: bool,
    /// Whether maintenance mode also stops everything that runs on the master.
    pub suspended: bool,
    /// The timing settings that are in effect.
    pub timing: ConfigTiming,
    /// The settings that decide which of the eligible nodes should be master.
    pub election: ConfigElection,
    /// All nodes, in the order of cluster.yaml.
    pub nodes: Vec<ConfigNode>,
}

/// The timing settings in `/config`.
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

/// The election settings in `/config`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigElection {
    /// `lowest-id`, `priority`, `seniority`, `freshest` or `sticky`.
    pub policy: String,
    /// How long a preferred node must have been up before the master hands over to it; null if the
    /// master never does so.
    pub failback_ms: Option<u64>,
    /// Whether automatic failover is enabled.
    pub auto_failover: bool,
}

/// One node in `/config`.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConfigNode {
    /// The node's name.
    pub id: String,
    /// The address that the other nodes connect to.
    pub address: String,
    /// `voter`, `witness` or `observer`.
    pub role: String,
    /// The node's priority in elections.
    pub priority: u32,
    /// Whether the node's data is complete.
    pub in_sync: bool,
    /// Whether the node is on standby.
    pub standby: bool,
}

/// The response of an HTTP path that answers a yes-or-no question, such as `/master`. Status 200
/// means yes, and 503 means no.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VerdictReport {
    /// Always 1.
    pub schema: u32,
    /// The queried node.
    pub node: String,
    /// Whether the answer is yes.
    pub ok: bool,
    /// A human-readable reason for the answer.
    pub reason: String,
    /// The node's role at the time of the request: `master`, `winner` (elected, but without a lease
    /// yet), `stopping`, `candidate` or `follower`.
    pub role: String,
    /// The node's election term. On the active master, the term is the fencing token.
    pub term: u64,
    /// The current master, as far as the queried node knows; null if there is none.
    pub master: Option<String>,
    /// How much longer the node may act as master; 0 if it is not master.
    pub lease_ms: u64,
    /// Time since the last iteration of the election loop.
    pub core_age_ms: u64,
}

/// The body that is sent with status 503 when an HTTP page is temporarily unavailable.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LaterReport {
    /// Always 1.
    pub schema: u32,
    /// Always false.
    pub ok: bool,
    /// A human-readable reason why the page is unavailable.
    pub reason: String,
}
