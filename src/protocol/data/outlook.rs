//! What a node reports about coming changes of master: operators' requests, pending failbacks, why
//! it is unfit, and the data positions that the next election will compare.
//!
//! Promises and leases do not depend on it. Releases that do not know it ignore it.

use alloc::collections::BTreeSet;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::encoding;
use crate::data::fitness::{Doubt, Unfitness};
use crate::data::types::{Label, Moment, NodeId, Term};

/// The part of a node's state that concerns the next masterships.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Outlook {
    /// The last time that an operator moved mastership.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved: Option<MovedByHand>,
    /// From the acting master: the node to which it will hand over automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failback: Option<PendingFailback>,
    /// How much longer the sender does not stand after a step-down.
    #[serde(default, rename = "hold_off_ns", with = "encoding::optional_nanoseconds")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_off: Option<Duration>,
    /// The node whose hold-off an operator wants to end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub online: Option<NodeId>,
    /// From a node with a `position` command: the age of its value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample: Option<SampleReport>,
    /// From a master that hands over: asks for new samples, and identifies the request (R97).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survey: Option<Moment>,
    /// With `max_lag_on_failover`: the last known position of the last master (R98).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_master: Option<MasterPosition>,
    /// Whether the sender's daemon is about to exit, and is not known to start again (R168).
    #[serde(default, rename = "exiting", skip_serializing_if = "encoding::is_false")]
    pub is_exiting: bool,
    /// What the sender, as master, asks of a voter that exits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_rule: Option<ExitRule>,
    /// Why the sender is unfit, unless it is broken as a whole (R175).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfitness: Option<Unfitness>,
    /// The services that failed when the sender last ran them (R177).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_runs: BTreeSet<Label>,
    /// What else speaks against a move to the sender.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Doubt>,
    /// During an outage: when the sender last got another file for that service, by its clocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redefined_at: Option<Moment>,
    /// From the acting master: what does not work (R200).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<OutageReport>,
    /// From the acting master: what it will do about that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<NextStep>,
    /// The latest count of failbacks that the sender knows (R41).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failbacks: Option<UnhelpfulMoves>,
}

/// What an acting master reports about its workloads.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OutageReport {
    /// The services that are down.
    pub services: BTreeSet<Label>,
    /// Whether the master is unfit as a whole, or has more services down than a heartbeat can name.
    #[serde(rename = "all")]
    pub is_total: bool,
    /// Whether a hook or a program has just asked to give mastership up.
    #[serde(rename = "programs")]
    pub do_programs_fail: bool,
    /// The services that have neither worked nor failed yet.
    pub starting: BTreeSet<Label>,
    /// Whether that may apply to everything, as while the master waits for a former one.
    #[serde(rename = "waiting")]
    pub is_waiting: bool,
    /// How many seconds the youngest of these outages has lasted, at least.
    pub age_s: u64,
    /// The voters that have had their second chance in these outages: one bit for each, in the order
    /// of the document. A heartbeat has no room for their names.
    pub second_chances: u16,
}

/// What a master on which something is down will do next.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
pub enum NextStep {
    /// It hands over to `node` at this reading of its clocks.
    Try { node: NodeId, at: Moment },
    /// It hands over to `node` once a start that is in progress has ended.
    TryAfterStart { node: NodeId },
    /// It would hand over, but no node could do better at present.
    AwaitNode,
    /// It plans no move. This is also what any step of a later release counts as.
    #[serde(other)]
    Stay,
}

/// The failbacks in a row that have not helped, or not yet.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct UnhelpfulMoves {
    /// The term from which on the count holds.
    pub term: Term,
    pub count: u32,
}

/// What a node, once it is master, asks of a voter that is about to exit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExitRule {
    /// Exit once this node has received the announcement.
    Announce,
    /// Stay until this node has released its term.
    Wait,
}

/// How the position that a node reports relates to the master's writes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct SampleReport {
    /// Whether the sample began after `survey` arrived, or else after the master was lost.
    pub state: SampleState,
    /// The master's survey that is being answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survey: Option<Moment>,
    /// The master's position as the node knew it when the sample began (R99).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<u64>,
}

/// Whether a node has a sample that is recent enough (R96).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SampleState {
    /// Not yet.
    Awaited,
    Taken,
    /// The run failed or took too long. The node reports its last known value.
    Missed,
}

/// The last known position of the data of a master.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct MasterPosition {
    pub master: NodeId,
    /// The term in which it acted.
    pub term: Term,
    pub value: u64,
}

/// A move of mastership by an operator.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct MovedByHand {
    /// The first term after the move, which identifies it.
    pub term: Term,
    /// How long ago it was.
    #[serde(rename = "age_ns", with = "encoding::nanoseconds")]
    pub age: Duration,
}

/// An automatic handover to a preferred node, which the master will begin (R41).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct PendingFailback {
    /// The preferred node.
    pub to: NodeId,
    /// The rest of the delay. Zero if only a precondition of the handover is missing.
    #[serde(rename = "left_ns", with = "encoding::nanoseconds")]
    pub left: Duration,
    /// The whole delay.
    #[serde(rename = "delay_ns", with = "encoding::nanoseconds")]
    pub delay: Duration,
    /// How often the delay was doubled because terms ended early.
    #[serde(default)]
    pub doublings: u32,
}
