//! The documented JSON reports that commands print with `--json` (`"schema": 1`). The status report
//! and its sections come first, followed by the reports of other commands. The doc comments in this
//! file become the descriptions in the JSON Schema.

use std::collections::BTreeMap;

use quorate_protocol::membership::MemberRole;
use quorate_protocol::status::{CurrentRole, MasterSource, Suspension};
use quorate_protocol::types::NodeId;
use serde::{Deserialize, Serialize};

use crate::codes::Code;
use crate::findings::Finding;
use crate::monitoring::{MonitoringReport, ObstacleReport};
use crate::programs::FailingPrograms;
use crate::services::ServiceReport;
use crate::words::{
    Dialing, EditVerdict, EventLevel, HandoverOutcome, Health, RotationState, SummaryLevel, Word,
};

/// Schema version of every JSON object that programs read.
pub const SCHEMA: u32 = 1;

/// A connection between two voters that is routed through the machine of a third voter, and so
/// fails when that machine fails.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RelayReport {
    /// The voter at which the route starts.
    pub from: String,
    /// The voter to which the route leads.
    pub to: String,
    /// The voter whose machine is the gateway.
    pub through: String,
}

/// The output of `quorate status --json`. Durations are in whole milliseconds. Points in time are
/// given as the time that has passed since then.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StatusReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// This node's name.
    pub node: String,
    /// The id of this node's state directory, hexadecimal.
    pub storage: String,
    /// The daemon's version.
    pub version: String,
    /// A one-sentence summary of the cluster's state.
    pub summary: Option<SummaryReport>,
    /// The known and possible problems, with causes listed before their effects. `quorate doctor`
    /// prints these.
    #[serde(default)]
    pub findings: Vec<Finding>,
    /// This node's role in cluster.yaml: `voter`, `witness` or `observer`; null if it is not a
    /// member.
    pub member: Option<Word<MemberRole>>,
    /// Whether this node could vote now.
    pub vote_ready: Option<bool>,
    /// Groups of voters that share a machine.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub machines: Vec<Vec<String>>,
    /// The connections between voters that are routed through the machine of a third voter.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relays: Vec<RelayReport>,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id, hexadecimal.
    pub cluster_id: String,
    /// The cluster's generation, which increases only with a forced recovery.
    pub generation: u64,
    /// `master`, `winner` (elected, but without a lease yet), `stopping`, `candidate` or
    /// `follower`. A node reports `master` only if it holds the lease, and has enough time left to
    /// stop its work before the lease expires.
    pub role: Word<CurrentRole>,
    /// This node's election term. On the active master, the term is the fencing token.
    pub term: u64,
    /// The current master, as far as this node knows.
    pub master: Option<MasterReport>,
    /// The time since `master` last changed.
    pub since_ms: u64,
    /// A human-readable reason for the last change of `master`.
    pub reason: String,
    /// Whether there is no master because the last one has ended its own term, as in a handover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
    /// How often the master has changed since this daemon started. Losing the master counts as one
    /// change, and getting one again as another.
    pub changes: u64,
    /// On the master: how much longer it may act as master if the lease is not renewed.
    pub acting_left_ms: Option<u64>,
    /// On the master: the remaining time of the lease.
    pub lease_left_ms: Option<u64>,
    /// The master that this node has promised to support, by not voting for any other node; null if
    /// no such promise is in effect.
    pub promised_to: Option<String>,
    /// The time until this node's promise to the master expires; null if no promise is in effect.
    pub promise_left_ms: Option<u64>,
    /// The remaining time of the quiet period after the daemon's start, during which the node does
    /// not vote.
    pub quiet_left_ms: Option<u64>,
    /// The remaining time for which this node avoids running for election after a step-down.
    pub hold_off_left_ms: Option<u64>,
    /// Whether the node has stopped taking part in the cluster, because of a disk failure or for
    /// another reason. In the second case, `withdrawn` gives the reason.
    pub storage_failed: bool,
    /// Why the node has stopped taking part in the cluster, and what to do about it. Missing if the
    /// node is taking part, or if it has stopped because of a disk failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<String>,
    /// The free space in the state directory; null until the daemon has checked it.
    pub room: Option<RoomReport>,
    /// The quorum, as this node sees it.
    pub quorum: QuorumReport,
    /// The position, in the replicated history, of the newest cluster.yaml that this node has
    /// stored. That version may not be committed yet.
    pub accepted: PositionReport,
    /// The position of the committed cluster.yaml in the replicated history.
    pub committed: PositionReport,
    /// The revision of the committed cluster.yaml.
    pub revision: u64,
    /// The effective value of `timing.dead_after`.
    pub dead_after_ms: u64,
    /// The effective value of `timing.heartbeat`.
    pub heartbeat_ms: u64,
    /// How long a voter must promise not to vote for another master. The master chooses this
    /// duration. A follower reports the duration that it would choose as master.
    #[serde(default)]
    pub promise_ms: u64,
    /// A human-readable reason for the value of `promise_ms`; null if the timing is fixed.
    pub promise_reason: Option<String>,
    /// All other members. An observer lists only the voters.
    pub peers: Vec<PeerReport>,
    /// The problems that would prevent the other nodes from electing a master if the current master
    /// failed now.
    pub blockers: Vec<String>,
    /// The order in which the nodes would become master, as `quorate explain who` shows it.
    #[serde(default)]
    pub ranking: RankingReport,
    /// The reasons why this node should not be master, each as `SOURCE: REASON`. A node with any
    /// such reason ranks last.
    #[serde(default)]
    pub objections: Vec<String>,
    /// Result of the health command in node.yaml; null without one.
    pub health: Option<HealthReport>,
    /// The freshness of this node's application data; null if nothing reports it.
    pub freshness: Option<FreshnessReport>,
    /// State of the hardware watchdog in node.yaml, starting with `armed` or `not armed`; null
    /// without one.
    pub watchdog: Option<String>,
    /// Whether a hardware watchdog would reset this machine.
    #[serde(default)]
    pub watchdog_armed: bool,
    /// The temporary overrides in cluster.yaml: first maintenance, then nodes on standby.
    #[serde(default)]
    pub overrides: Vec<OverrideReport>,
    /// The progress of `quorate maintenance on --stop`: first `stopping`, then `stopped` once no
    /// node runs anything as master. Null outside such maintenance.
    pub suspended: Option<Word<Suspension>>,
    /// While the master is stopping for a handover: a description of what it is waiting for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopping: Option<String>,
    /// Whether a handover is waiting for the successor's data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_copy: bool,
    /// Former masters whose `backup` hook has not succeeded: they may still hold a resource.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_undone: Vec<String>,
    /// Former masters that are reachable but have not cleaned up. The newly elected master starts
    /// nothing until they have done so.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<String>,
    /// Observers that are waiting to be promoted to voter or witness.
    #[serde(default)]
    pub newcomers: Vec<NewcomerReport>,
    /// Problems with the identity of this or another node, such as a rolled-back disk or two
    /// processes with the same key. The affected nodes do not count towards a majority.
    #[serde(default, rename = "doubts")]
    pub identity_problems: Vec<String>,
    /// Keys of node.yaml that were changed and take effect when the daemon is restarted.
    #[serde(default)]
    pub needs_restart: Vec<String>,
    /// The note that `quorate recover` left in cluster.yaml; null if there is none, or an edit has
    /// removed it.
    pub forced: Option<String>,
    /// Nodes that were or may have been master, and for which the `fence` hook has not succeeded
    /// yet.
    #[serde(default)]
    pub unfenced: Vec<String>,
    /// The number of programs that run on this node because it is master, and are not confined to a
    /// cgroup. `quorate doctor` lists them.
    #[serde(default)]
    pub uncontained: usize,
    /// Programs of `quorate run --restart` that usually run on the master, but are currently
    /// missing there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_programs: Vec<String>,
    /// Programs of `quorate run --restart` that kept failing and have not worked since, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failing_programs: FailingPrograms,
    /// The services of all nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceReport>,
    /// The states of the checks; null without monitoring.
    pub monitoring: Option<MonitoringReport>,
    /// Time since the last iteration of the election loop.
    pub core_age_ms: u64,
    /// The daemon's process id.
    pub pid: u32,
    /// Time since the daemon started.
    pub uptime_ms: u64,
}

impl StatusReport {
    /// Whether this node is a voter or a witness.
    pub fn votes(&self) -> bool {
        self.member.as_ref().is_some_and(|role| *role != MemberRole::Observer)
    }

    /// Whether the role of this node allows it to be master.
    pub fn may_lead(&self) -> bool {
        self.member == Some(MemberRole::Voter.into())
    }

    pub fn is_master(&self, id: &str) -> bool {
        self.master.as_ref().is_some_and(|master| master.id == id)
    }

    /// Whether `id` is this node, or a peer from which it receives messages.
    pub fn is_reachable(&self, id: &str) -> bool {
        self.node == id || self.peers.iter().any(|peer| peer.heard && peer.id == id)
    }

    /// Whether the node `id` may be a master that is currently stopping.
    ///
    /// The report of a stopping master does not name a master. So if a stop is under way and the
    /// report names no master, any `id` could be the one that is stopping.
    pub fn may_be_stopping(&self, id: &str) -> bool {
        self.stopping.is_some() && self.master.as_ref().is_none_or(|master| master.id == id)
    }

    /// Whether maintenance mode is on. Maintenance is the only override that names no node.
    pub fn has_maintenance(&self) -> bool {
        self.overrides.iter().any(|entry| entry.node.is_none())
    }
}

/// The current master, as far as the reporting node knows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MasterReport {
    /// The master's name.
    pub id: String,
    /// The address of the master's daemon.
    pub address: String,
    /// The master's election term, which is the fencing token.
    pub term: u64,
    /// How the reporting node knows who is master: `own` if it is the master itself, `direct` if it
    /// receives the master's messages, or `told-by NAME` if the peer NAME has told it.
    pub known: String,
}

impl MasterReport {
    /// Formats `source` as a value of the field `known`.
    pub fn spell(source: &MasterSource) -> String {
        match source {
            MasterSource::Own => "own".to_owned(),
            MasterSource::Direct => "direct".to_owned(),
            MasterSource::ToldBy(peer) => format!("told-by {peer}"),
        }
    }

    /// Parses the field `known`. Returns `None` for a value that only a later release understands.
    pub fn source(&self) -> Option<MasterSource> {
        // `self.known` is the text form of a `MasterSource`. To parse it, format each possible
        // value and compare the texts. For `told-by NAME`, the peer's name is the last word.
        let told_by = self.known.rsplit(' ').next().and_then(NodeId::new).map(MasterSource::ToldBy);
        let mut candidates = [MasterSource::Own, MasterSource::Direct].into_iter().chain(told_by);
        candidates.find(|source| Self::spell(source) == self.known)
    }
}

/// The number of reachable voters, and the number that a quorum requires.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct QuorumReport {
    /// Whether there is a quorum.
    pub ok: bool,
    /// The number of voters from which this node receives messages, including itself.
    pub have: usize,
    /// The number of voters in a majority: half of all voters, rounded down, plus one.
    pub need: usize,
}

/// The position of a version of the cluster configuration in the replicated history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PositionReport {
    /// The term of the master that wrote this version.
    pub term: u64,
    /// The version counter.
    pub version: u64,
}

/// A peer, as this node sees it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PeerReport {
    /// The peer's name.
    pub id: String,
    /// The peer's address.
    pub address: String,
    /// `voter`, `witness` or `observer`.
    pub role: Word<MemberRole>,
    /// Whether this node has received a message from the peer within `dead_after`.
    pub heard: bool,
    /// Whether the peer receives messages from this node. Null if the peer is unreachable. Also
    /// null if this node is not a voter, because a peer reports only which voters it hears.
    pub hears_us: Option<bool>,
    /// The age of the last message from the peer; null if there was none.
    pub last_heard_ms: Option<u64>,
    /// How long the peer has been reachable without interruption.
    pub streak_ms: Option<u64>,
    /// The last measured round-trip time.
    pub round_trip_us: Option<u64>,
    /// The position of the peer's cluster.yaml in the replicated history.
    pub position: Option<PositionReport>,
    /// The peer's election term.
    pub term: Option<u64>,
    /// Whether the peer can currently vote.
    pub vote_ready: Option<bool>,
    /// The remaining time for which the peer avoids running for election after a step-down; null if
    /// there is none.
    pub hold_off_left_ms: Option<u64>,
    /// The master that the peer follows.
    pub follows: Option<String>,
    /// The nodes from which the peer receives messages.
    pub hears: Vec<String>,
    /// Whether the peer's clock rate deviates so much that the peer does not count towards the
    /// master's lease.
    pub clock_deviant: bool,
    /// The rate of the peer's clock relative to this node's, measured over at least 30 s.
    pub clock: Option<ClockReport>,
    /// Whether the peer reports that it is fit to be master; null while it is unreachable.
    pub healthy: Option<bool>,
    /// The freshness that the peer reports for its application data; null if it reports none or is
    /// unreachable.
    pub freshness: Option<u64>,
    /// The state of this node's connection to the peer: `connected`, or a description of the
    /// failure.
    pub link: String,
    /// The state of the connection as a machine-readable value.
    #[serde(default)]
    pub link_state: LinkState,
    /// Which side opens the connections between this node and the peer: `both`, `this-node` or
    /// `peer`. Present only if there is a connection for each direction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dials: Option<Word<Dialing>>,
    /// Why this node cannot open a connection to the peer. Present only if this node had to ask the
    /// peer to open the last connection instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dial_failure: Option<String>,
    /// What the peer reported about itself at the start of the last session.
    #[serde(default)]
    pub said: SaidReport,
}

impl PeerReport {
    /// Whether the peer is a voter or a witness.
    pub fn votes(&self) -> bool {
        self.role != MemberRole::Observer
    }
}

/// The state of this node's connection to a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum LinkState {
    /// The connection works.
    Connected,
    /// The machine answers, but nothing listens at the address.
    Refused,
    /// The other side has closed the connection.
    Closed,
    /// Nothing answers, or there is no route.
    Unanswered,
    /// The name in the address does not resolve.
    Unresolved,
    /// One side does not accept the key of the other.
    WrongKey,
    /// The node at the address has the expected key, but a different cluster id, generation or
    /// storage id.
    OtherNode,
    /// The two nodes have no protocol version in common.
    OtherProtocol,
    /// The connection is being opened, or has failed for another reason.
    #[default]
    #[serde(other)]
    Other,
}

/// Rate of a peer's clock relative to this node's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClockReport {
    /// The difference between the two clock rates, in parts per million; positive if the peer's
    /// clock is faster.
    pub off_ppm: i64,
    /// The uncertainty of `off_ppm`, in parts per million.
    pub within_ppm: u64,
}

/// What a peer reported about itself when it last connected, and the state of the peer's connection
/// to this node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SaidReport {
    /// The peer's release; null before the first session.
    pub release: Option<String>,
    /// The version of the node protocol that is used with the peer; null before the first session.
    pub protocol: Option<u32>,
    /// The address that the peer reports, if it differs from the address in cluster.yaml. This node
    /// uses both addresses.
    pub address: Option<String>,
    /// The address at which the peer serves HTTP; missing unless its node.yaml sets one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// A description of the state of the peer's connection to this node; null if the peer has never
    /// connected.
    pub call: Option<String>,
    /// Whether the peer's connection to this node is open.
    #[serde(default)]
    pub is_calling: bool,
    /// The number of messages from the peer that were ignored, because this release does not know
    /// their type.
    pub passed_over: u64,
    /// The type of the last message that was ignored as unknown.
    pub unknown: Option<String>,
}

/// The members in order of preference, and the rules behind that order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RankingReport {
    /// `lowest-id`, `priority`, `seniority`, `freshest` or `sticky`.
    pub policy: String,
    /// Whether the master can change automatically. False during maintenance, and with
    /// `auto_failover: false`.
    pub automatic: bool,
    /// All members in order of preference, with the eligible ones first.
    pub nodes: Vec<RankReport>,
    /// The pending automatic handover to a preferred node; null if there is none.
    pub failback: Option<FailbackReport>,
    /// What the master will do about a service that is down; missing if no service is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<NextStepReport>,
    /// Whether at least one possible successor of the master is known to be within the lag limits:
    /// the floor of its position, `max_lag` and `max_lag_on_failover`. Null if there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor_within_lag: Option<bool>,
    /// A warning that is present only if every possible successor of the master is below the floor, or
    /// lags by more than `max_lag_on_failover`. It also appears in `blockers` of the status report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_blocker: Option<String>,
    /// The entries of the status report's `blockers` that are only risks: an election would still
    /// succeed, but could make a lagging or unhealthy node master.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub risks: Vec<String>,
}

/// What the master will do next about a service that is down.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NextStepReport {
    /// A description of the master's next step. It does not say when the step is taken; see
    /// `left_ms`.
    pub message: String,
    /// The node that will become master; null if the master does not change.
    pub to: Option<String>,
    /// The time until the step is taken; null if the step waits for a condition instead of a timer.
    pub left_ms: Option<u64>,
}

/// A pending failback: an automatic handover to the preferred node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FailbackReport {
    /// The name of the preferred node.
    pub to: String,
    /// The minimum time until the handover; 0 if the master is only waiting for the preferred node
    /// to be ready.
    pub left_ms: u64,
    /// The effective failback delay: `failback` in cluster.yaml, doubled `doublings` times.
    pub delay_ms: u64,
    /// How many times the failback delay has been doubled. It is doubled when the preferred node
    /// loses mastership soon after getting it.
    pub doublings: u32,
}

/// The rank of a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RankReport {
    /// The member's name.
    pub id: String,
    /// The member's rank, starting at 1. Null if the member could not be master now. Without a
    /// majority, it is null for all members.
    pub rank: Option<u32>,
    /// Whether the member is eligible to be master.
    #[serde(default)]
    pub able: bool,
    /// Whether the member becomes master only if no other node can, because it is on standby, is
    /// unhealthy, or has recently stepped down.
    #[serde(default)]
    pub last_resort: bool,
    /// Whether the member's data is behind the master's by more than `max_lag`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lagging: bool,
    /// Why the member has this rank, or has no rank.
    pub reason: String,
    /// The member's priority in cluster.yaml.
    pub priority: u32,
    /// The freshness that the member reports for its application data.
    pub freshness: Option<u64>,
    /// The uptime of the member's daemon, as far as this node knows.
    pub age_ms: u64,
}

/// A human-readable, one-sentence summary of the cluster's state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SummaryReport {
    /// `good`, `notice`, `warning` or `alarm`.
    pub level: Word<SummaryLevel>,
    /// The state of the services, the most severe problem that the node knows of, and the first
    /// step to fix it. If there is no problem, the text says that all is well.
    pub text: String,
    /// A short form of `text`, without details or advice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// Whether a service or a program is not known to be running, even if that is intended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
}

impl SummaryReport {
    /// Returns the summary of a cluster without problems.
    pub fn all_is_well() -> Self {
        Self {
            level: SummaryLevel::Good.into(),
            text: "All is well".into(),
            headline: None,
            interrupted: false,
        }
    }
}

/// A temporary override in cluster.yaml: maintenance mode, or a node on standby.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OverrideReport {
    /// `standby` or `maintenance`.
    pub what: String,
    /// For `standby`: the node.
    pub node: Option<String>,
    /// The user who set the override, if recorded.
    pub by: Option<String>,
    /// When the override was set, if recorded: RFC 3339, UTC.
    pub since: Option<String>,
    /// When the override expires; null if it does not.
    pub until: Option<String>,
    /// Whether the override has no end, and has lasted for more than a day.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overdue: bool,
}

/// An observer that was invited as a voter or witness and has not been promoted yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NewcomerReport {
    /// The node's name.
    pub id: String,
    /// The role that the node will get: `voter` or `witness`.
    pub becomes: Word<MemberRole>,
    /// Whether the node is promoted automatically once it is up to date. If false, an operator has
    /// to run `quorate approve`.
    pub approved: bool,
    /// The fingerprint of the node's key.
    pub key: String,
    /// Describes a missing connection that prevents this observer's promotion, and what to do about
    /// it; null if the queried node knows of none.
    pub obstacle: Option<String>,
}

/// Result of a node's health command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HealthReport {
    /// The command.
    pub command: String,
    /// `unknown`, `healthy` or `unhealthy`.
    pub state: Word<Health>,
    /// How long the node has been in this state.
    pub since_ms: u64,
    /// How many of the latest runs of the health command in a row have contradicted `state`. For
    /// example, it is 2 if the last two runs have failed, but the node still counts as healthy.
    pub against: u32,
    /// How many runs in a row must contradict `state` before it changes.
    pub need: u32,
    /// Why the last run failed; null if it succeeded.
    pub reason: Option<String>,
}

/// The freshness of a node's application data, which elections can take into account.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FreshnessReport {
    /// The data position, where a higher number means newer data. Null if unknown, in which case
    /// the node ranks last.
    pub value: Option<u64>,
    /// The least position that a successor of this node must have, if the command has printed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<u64>,
    /// Source of the value: the command in node.yaml, or `set-position`.
    pub from: String,
    /// Age of the value.
    pub age_ms: u64,
    /// Why `value` is unknown.
    pub reason: Option<String>,
}

/// Free space on the file system of the state directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RoomReport {
    /// Bytes that the daemon's user may still write.
    pub free_bytes: u64,
    /// Free inodes; null if the file system has no such limit.
    pub free_files: Option<u64>,
    /// A message that says whether disk space or inodes are running low; null if there is enough of
    /// both.
    pub scarcity: Option<String>,
    /// Why the disk rejects writes; null if it accepts them. While writes fail, the node does not
    /// vote. It recovers without a restart.
    pub refusal: Option<String>,
}

/// The output of `quorate show --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DocumentReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The position of the committed cluster.yaml in the replicated history.
    pub position: PositionReport,
    /// The revision of cluster.yaml.
    pub revision: u64,
    /// SHA-256 of the body, hexadecimal.
    pub hash: String,
    /// The author of the last edit: `USER@NODE` for a user, or `quorate: NODE ACTION` for an
    /// automatic edit. Null if unknown, as for the first revision.
    pub author: Option<String>,
    /// The wall-clock time of the edit, in the same format as in events; null if unknown.
    pub time: Option<String>,
    /// The credentials that the cluster has revoked. An operator's entry has the form `KEY
    /// PERMISSION`, and a node's entry has the form `KEY node STORAGE`. `KEY` is the start of the
    /// key's fingerprint, and `STORAGE` is the start of the node's storage id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<String>,
    /// The text of cluster.yaml.
    pub body: String,
}

/// The outcome of a transfer or step-down.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct HandoverReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// `handed-over`, `stepped-down`, `refused`, `unknown` or `unchanged`. The outcome is
    /// `unchanged` if the target is already master.
    pub outcome: Word<HandoverOutcome>,
    /// For `handed-over` and `unchanged`: the master.
    pub master: Option<String>,
    /// For `handed-over`: the new master's term.
    pub term: Option<u64>,
    /// For `refused`: the reason code; see `quorate explain`.
    pub reason: Option<Word<Code>>,
    /// For `handed-over`: the automatic handover to a preferred node that will follow; null if
    /// there is none.
    pub failback: Option<FailbackReport>,
    /// For `handed-over`: the state of each service after waiting for it to start or fail. Missing
    /// if there are no services.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceReport>,
    /// What happened, and what to do about it.
    pub message: String,
}

/// The outcome of an edit of cluster.yaml, as `quorate apply --json` prints it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EditReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// `committed`, `rejected`, `unknown` or `unchanged`. The outcome is `unchanged` if nothing had
    /// to change.
    pub outcome: Word<EditVerdict>,
    /// For `committed` and `unchanged`: the revision of cluster.yaml.
    pub revision: Option<u64>,
    /// For `committed`: the position of the new revision in the replicated history.
    pub position: Option<PositionReport>,
    /// For `rejected`: the reason code; see `quorate explain`.
    pub reason: Option<Word<Code>>,
    /// What happened, and what to do about it.
    pub message: String,
}

impl EditReport {
    /// Returns the report for an edit that changes nothing. `revision` is the current revision.
    pub fn unchanged(revision: u64) -> Self {
        Self {
            schema: SCHEMA,
            outcome: EditVerdict::Unchanged.into(),
            revision: Some(revision),
            position: None,
            reason: None,
            message: format!("nothing to change: this is already revision {revision}"),
        }
    }

    /// Whether the edit was rejected for a reason that may be temporary: there is no master yet,
    /// another edit is pending, a new member is not up to date yet, or an earlier lease has not
    /// ended.
    pub fn is_temporary(&self) -> bool {
        let temporary = [
            Code::RejectedNotMaster,
            Code::RejectedEditPending,
            Code::RejectedNotCaughtUp,
            Code::RejectedEarlierLease,
            Code::RejectedDocumentMissing,
        ];
        temporary.into_iter().any(|code| self.is_rejected_as(code))
    }

    pub fn is_rejected_as(&self, code: Code) -> bool {
        self.reason == Some(code.into())
    }
}

/// An open invitation, as listed by `quorate invite --list --json`, which prints one object per
/// line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct InviteReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The invitation's id, eight hexadecimal digits.
    pub id: String,
    /// The role that the node gets: `voter`, `witness` or `observer`.
    pub role: Word<MemberRole>,
    /// When the invitation expires, RFC 3339 in UTC.
    pub until: String,
    /// The name that the node must use; null if it may choose.
    pub name: Option<String>,
    /// The address at which the members connect to the new node; missing if the new node connects
    /// to them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Whether a person must approve the node before it votes.
    pub manual: bool,
    /// Whether the invitation has expired, according to this machine's clock.
    pub over: bool,
}

/// An event, as listed by `quorate events --json`, which prints one object per line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EventReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The sequence number. Each daemon process numbers its events from 1.
    pub seq: u64,
    /// The wall-clock time, RFC 3339 with milliseconds, UTC. It is meant for display only.
    pub time: String,
    /// Time since the daemon started, including any time for which the machine was suspended.
    /// Setting the clock does not affect it.
    #[serde(default)]
    pub uptime_ms: u64,
    /// This node.
    pub node: String,
    /// This node's election term at the time of the event.
    pub term: u64,
    /// Code of the event, such as `elected` or `alarm-stall`: see `quorate explain`.
    pub code: String,
    /// `info`, `warning` or `alarm`.
    pub level: Word<EventLevel>,
    /// The reason code, if there is one: see `quorate explain`.
    pub reason: Option<String>,
    /// For `master-changed`: the old and the new master.
    pub change: Option<Box<ChangeReport>>,
    /// For `election-failed`: the reason code for each voter that did not grant its vote.
    #[serde(default)]
    pub refusals: BTreeMap<String, String>,
    /// For `positions-compared`: the data position of each node that could have become master.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub positions: Vec<ComparedReport>,
    /// For `daemon-started`: the wall-clock time at which the previous daemon process last wrote
    /// the state file. If that process was killed while it was master, this is roughly when it
    /// died, because a master writes the file at least every ten seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_write: Option<String>,
    /// For `events-lost`: the number of lost events. A live stream loses events if the client is
    /// too slow, and `seq` is then the sequence number of the last lost event. The history loses
    /// events if they cannot be written to disk.
    #[serde(default)]
    pub lost: u64,
    /// The event as one sentence.
    pub message: String,
}

/// How up to date one node's application data was when the nodes were compared for an election or a
/// handover.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ComparedReport {
    /// The node's name.
    pub node: String,
    /// The position of the node's data; null if unknown.
    pub value: Option<u64>,
    /// Whether `value` was measured after the previous master had stopped. If not, that master may
    /// have changed the data since, and `value` may be out of date.
    pub current: bool,
}

/// A change of master, as a node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ChangeReport {
    /// The previous master; null if there was none.
    pub from: Option<String>,
    /// The new master; null if there is none.
    pub to: Option<String>,
    /// The new master's term, or this node's term if there is no new master.
    pub term: u64,
    /// How long before this event the previous master was last seen acting as master. Present only
    /// if that master became unreachable or crashed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
    /// Why the mastership of `from` has ended. Absent if there was no previous master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<CauseReport>,
}

/// Why a mastership has ended. All nodes that could reach the master report the same cause.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CauseReport {
    /// The code of the cause, such as `ended-transfer`.
    pub code: String,
    /// The cause in a few words, with the names of any services that have failed.
    pub message: String,
}

/// The trailer of an event history. It says when the history was read, and whether it is complete.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryEnd {
    /// The current wall-clock time, in the same format as in events.
    pub time: String,
    /// Time since the daemon started.
    pub uptime_ms: u64,
    /// The number of lines of the history that were skipped because they are damaged.
    pub unreadable: u64,
}

/// The explanation of a code, as listed by `quorate explain --json`, which prints one object per
/// line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CodeReport {
    /// Always [`SCHEMA`].
    pub schema: u32,
    /// The code.
    pub code: String,
    /// The kind of the code: `event`, `alarm`, `end`, `change`, `refusal`, `handover-refusal`,
    /// `rejection`, `finding` or `exit`.
    pub kind: String,
    /// What the code means.
    pub means: String,
    /// What the operator should do when the code occurs.
    pub advice: String,
}

/// The output of `quorate key show --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyReport {
    /// Always `SCHEMA`.
    pub schema: u32,
    /// This node.
    pub node: String,
    /// Fingerprint of the key in use: `SHA256:` and 64 digits.
    pub key: String,
    /// When the key file was created according to this machine's clock, in the same time format as
    /// in events; null if unknown.
    pub made: Option<String>,
    /// The node's next key during a key rotation; null once that key is in use.
    pub next: Option<String>,
    /// The phase of the key rotation: `settled` if none is under way, `making-known` while the next
    /// key is being announced, or `taking-out-old` while the old key is being retired.
    pub state: Word<RotationState>,
    /// Voters that have not confirmed yet that they know the next key.
    pub waits_for: Vec<String>,
    /// A description of what the rotation is waiting for; empty if it is not waiting.
    pub why: String,
}

/// The answer to `Request::Doctor`. Durations are whole milliseconds unless their name says
/// otherwise.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FactsReport {
    /// The status, as in `quorate status`.
    pub status: StatusReport,
    /// This node's role in cluster.yaml: `voter`, `witness` or `observer`; null if it is not a
    /// member.
    pub member: Option<Word<MemberRole>>,
    /// This node's address in cluster.yaml.
    pub address: Option<String>,
    /// The address on which the daemon listens.
    pub listens: String,
    /// The versions of the node protocol that the daemon supports, as text.
    pub speaks: String,
    /// Whether this release supports every setting that cluster.yaml uses.
    pub understands: bool,
    /// The timing settings that are in effect.
    pub timing: TimingReport,
    /// The latency of recent writes of the state file.
    pub writes: WritesReport,
    /// Alarms among the recent events, by code.
    pub alarms: BTreeMap<String, AlarmReport>,
    /// Limit on open files; null if there is none.
    pub files_max: Option<u64>,
    /// The limit on locked memory, in bytes; null if there is no limit, or if it does not apply to
    /// the daemon.
    pub locked_max: Option<u64>,
    /// The id of the user as which the daemon runs.
    pub user: u32,
    /// Whether the hook supervisor process runs this node's hooks.
    pub has_guard: bool,
    /// Programs of `quorate run` that run on this node because it is master, and are not confined
    /// to a cgroup.
    #[serde(default)]
    pub uncontained: Vec<String>,
    /// The settings in cluster.yaml that have no effect, each with the reason.
    #[serde(default)]
    pub ignored: Vec<String>,
    /// The problems that prevent nodes from probing or from sending alerts.
    #[serde(default)]
    pub obstacles: Vec<ObstacleReport>,
}

/// The timing settings of the committed cluster.yaml. Durations are in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TimingReport {
    /// The value of `timing.heartbeat`.
    pub heartbeat_us: u64,
    /// The value of `timing.dead_after`.
    pub dead_after_us: u64,
    /// The value of `timing.stop`.
    pub stop_us: u64,
    /// The value of `timing.drift`, in parts per million.
    pub drift_ppm: u64,
    /// The value of `timing.stagger`.
    pub stagger_us: u64,
    /// The value of `timing.adapt`, if it is set.
    pub adapt_us: Option<u64>,
}

/// Latency of the last writes of the state file, fsync included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WritesReport {
    /// Number of writes measured.
    pub count: usize,
    /// The latency of the most recent write.
    pub last_us: u64,
    /// The median latency.
    pub median_us: u64,
    /// The latency of the slowest write.
    pub worst_us: u64,
    /// Age of a write that has not finished; null if there is none.
    pub under_way_ms: Option<u64>,
}

/// Statistics about the recent alarms that have the same code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AlarmReport {
    /// The number of alarms.
    pub count: u64,
    /// The time since the last alarm.
    pub last_ms: u64,
}
