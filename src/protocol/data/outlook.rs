//! The outlook, which is the part of a node's reported state that affects upcoming changes of
//! master. It includes operators' requests, pending failbacks, the reasons why the node is unfit,
//! and the data positions that the next election will compare.
//!
//! A *data position* is the number that a node's `position` command prints. It shows how up to date
//! the node's application data is. A *failback* is an automatic handover to a preferred node that
//! has returned.
//!
//! Promises and leases do not depend on the outlook.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::encoding;
use crate::data::fitness::{Doubt, NAMES_BYTES_MAX, Unfitness};
use crate::data::types::{Label, Moment, NodeId, Term};

/// The largest increase of the data position that counts as normal growth.
///
/// The documented `position` commands put the database's epoch or timeline in the high bits. A
/// larger jump therefore means that a replica was promoted, and has started a new epoch. The new
/// position is written to disk at once. If a restart brought back the old one, a replica with data
/// from the old epoch could seem up to date.
pub(crate) const GROWTH_MAX: u64 = 1 << 40;

/// The number of bits below the epoch in the positions of the recipes.
const EPOCH_SHIFT: u32 = 48;

/// The most forks that a master records. They fit into the room of one list of names in a heartbeat.
pub const FORKS_MAX: usize = 3;

/// The most that the floors of the recipes for Redis and PostgreSQL let a successor lack. An operator
/// who sets a higher `max_lag_on_failover` has asked for more tolerance, so no floor applies then.
pub const RECIPE_LAG_LIMIT: u64 = 1 << 20;

/// The part of a node's reported state that affects the choice of the next master.
///
/// `NodeState::outlook` derives all fields from the sender's current state each time. An outlook
/// in which every field has its default value is not sent.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Outlook {
    /// The most recent change of master that an operator requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved: Option<MovedByHand>,
    /// The automatic handover to a preferred node that the sender is planning. Only the active
    /// master sends this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failback: Option<PendingFailback>,
    /// The remaining time for which the sender does not run for election after a step-down.
    #[serde(default, rename = "hold_off_ns", with = "encoding::optional_nanoseconds")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_off: Option<Duration>,
    /// The name of a node that has stepped down, and that an operator has allowed to run for
    /// election again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub online: Option<NodeId>,
    /// Whether the sender has measured its data position recently enough. Only a node with a
    /// `position` command sends this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample: Option<SampleReport>,
    /// A master's request that all voters measure their data positions again for a handover. The
    /// timestamp identifies the request (R97).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survey: Option<Moment>,
    /// The last known data position of the last master (R98).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_master: Option<MasterPosition>,
    /// The data that the sender is known to lack. Only the active master sends this (R306).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<KnownLoss>,
    /// Whether the sender's daemon is about to exit, other than for an immediate restart (R168).
    #[serde(default, rename = "exiting", skip_serializing_if = "encoding::is_false")]
    pub is_exiting: bool,
    /// What a voter that is shutting down has to wait for before it exits. Only the master sends
    /// this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_rule: Option<ExitRule>,
    /// Why the sender is unfit to be master (R175). The reason `Broken` is left out, because
    /// receivers assume `Broken` for an unhealthy node that gives no reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfitness: Option<Unfitness>,
    /// The services that failed when the sender last ran them (R177).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_runs: BTreeSet<Label>,
    /// A further reason, besides `unfitness` and `failed_runs`, against moving mastership to the
    /// sender.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Doubt>,
    /// Whether a service failed when the sender last ran it, for a cause that seemed to affect all
    /// nodes (R177). This is no `Doubt`, because the wire format has none for it, and a peer takes
    /// an unknown `Doubt` for the most serious one.
    #[serde(default, rename = "excused", skip_serializing_if = "encoding::is_false")]
    pub is_excused: bool,
    /// When the sender last received a new definition of a service that is down, by the sender's
    /// clocks. The new definition may fix the service. This is sent only during an outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redefined_at: Option<Moment>,
    /// The services and programs that are not working. Only the active master sends this (R200).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<OutageReport>,
    /// What the master plans to do about `outage`. Only the active master sends this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<NextStep>,
    /// The newest count of unsuccessful failbacks that the sender has seen. All nodes pass the
    /// count on, so that it survives a change of master (R41).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failbacks: Option<UnhelpfulMoves>,
}

impl Outlook {
    /// Leaves out the forks if the names of failing services need their room in a heartbeat.
    pub fn make_room(&mut self) {
        let Some(last) = self.last_master.as_mut().filter(|it| !it.forks.is_empty()) else {
            return;
        };
        let Some(Unfitness::Failing { services }) = &self.unfitness else { return };

        let names = services.iter().chain(&self.failed_runs);
        if names.map(|name| name.len() + 3).sum::<usize>() > NAMES_BYTES_MAX {
            last.forks.clear();
        }
    }
}

/// The active master's report on which of its services, hooks and programs are not working.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OutageReport {
    /// The services that are down.
    pub services: BTreeSet<Label>,
    /// Whether the outage counts as affecting all services. That is so if the master is unfit as a
    /// whole, or if more services are down than a heartbeat can name.
    #[serde(rename = "all")]
    pub is_total: bool,
    /// Whether a failing hook or program has just requested that the master step down.
    #[serde(rename = "programs")]
    pub do_programs_fail: bool,
    /// The services that are still starting, and have neither succeeded nor failed.
    pub starting: BTreeSet<Label>,
    /// Whether the master has not started its services yet, because it waits for a former master to
    /// clean up or to be fenced. All services then count as still starting.
    #[serde(rename = "waiting")]
    pub is_waiting: bool,
    /// The time since the most recent of the reported outages began, in seconds. This is a lower
    /// bound.
    pub age_s: u64,
    /// A bit mask of the voters that have used up their second chance as master. A voter on which
    /// the services have failed gets such a chance after it restarts or receives a new service
    /// file.
    ///
    /// Bit N is set for the Nth voter, in the order of their names. A mask is used because a
    /// heartbeat has no room for the names.
    pub second_chances: u16,
}

/// What the master will do next about a service or program that is down.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
pub enum NextStep {
    /// The master will try to fix the outage by handing over to `node`. It does so at the time
    /// `at`, by its own clocks.
    Try { node: NodeId, at: Moment },
    /// The master will hand over to `node` when a service start that is in progress has finished.
    TryAfterStart { node: NodeId },
    /// The master would hand over, but no other node could do better at present.
    AwaitNode,
    /// The master plans no handover. An unknown step from a later release is also mapped to this
    /// variant.
    #[serde(other)]
    Stay,
}

/// Counts the consecutive failbacks (automatic handovers to a preferred node) that did not last.
/// Each failback is counted as soon as it begins. The count is reset once the preferred node has
/// remained master for long enough.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct UnhelpfulMoves {
    /// The election term at which `count` was last raised or reset.
    pub term: Term,
    pub count: u32,
}

/// The master's instruction to a voter that has announced its exit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExitRule {
    /// The voter may exit as soon as the master has received the announcement of its exit.
    Announce,
    /// The voter must keep running until the master has given up its term, because the master would
    /// have no majority without it.
    Wait,
}

/// A node's report on its last *sample*, which is one run of the `position` command. The report
/// says whether the sample is recent enough to include the master's last writes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct SampleReport {
    /// Whether the node has measured its data position recently enough. In a handover, the
    /// measurement must have begun after the master asked for it (`survey`). In a failover, it must
    /// have begun after the master was lost.
    pub state: SampleState,
    /// The id of the master's request that this report answers, if any. The master sends such a
    /// request (a *survey*) to make the voters measure their data positions again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survey: Option<Moment>,
    /// The master's data position, as last known to this node when it began to measure its own. The
    /// difference from the master's current position is what the master has written since that
    /// measurement (R99).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<u64>,
}

/// Whether a node has a recent enough result of its `position` command (R96).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SampleState {
    /// The node is still waiting for the result.
    Awaited,
    /// The node has a recent result.
    Taken,
    /// The command failed or timed out. The node reports its last known value.
    Missed,
}

/// What the replicated record of the services says about the `position` command (R98).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum PositionService {
    /// A service has the command. This is also assumed until the record has been read.
    #[default]
    Present,
    /// The service, or its command, has been removed.
    Removed,
    /// No service has the command, but node.yaml may have it.
    Absent,
}

/// What a `position` command has printed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct PrintedPosition {
    pub value: u64,
    /// The least position that a successor must have. It is at most `value` (R98).
    pub floor: Option<u64>,
    /// The position of the last write, if something else moves `value` too (R306). It needs a `floor`.
    pub last_write: Option<u64>,
}

impl From<u64> for PrintedPosition {
    fn from(value: u64) -> Self {
        Self { value, floor: None, last_write: None }
    }
}

impl fmt::Display for PrintedPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.value)?;
        for number in [self.floor, self.last_write].into_iter().flatten() {
            write!(f, " {number}")?;
        }
        Ok(())
    }
}

/// The last known data position of a master.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct MasterPosition {
    pub master: NodeId,
    /// The term in which the node was master.
    pub term: Term,
    /// The result of the master's `position` command.
    pub value: u64,
    /// The least position that a successor must have, if the command has printed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<u64>,
    /// The position of the master's last write, if that may differ from `value`. It is lower if the
    /// database's own traffic has followed. It is higher if the master has gone back to older data,
    /// and that has not been reported as a loss yet (R306).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_write: Option<u64>,
    /// The nodes that may have writes which this master lacks (R331).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub forks: BTreeMap<NodeId, Fork>,
}

/// The place at which a node's data may have parted from the master's (R331).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Fork {
    /// The position from which the master has continued.
    pub shared: u64,
    /// The master's first position in a new epoch. It has skipped all between `shared` and this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_epoch: Option<u64>,
    /// The position at which the node is known to have writes that the master lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign: Option<u64>,
    /// Whether the loss of those writes has been reported.
    #[serde(default, rename = "told", skip_serializing_if = "encoding::is_false")]
    pub is_told: bool,
    /// Whether the master took over without ever having heard its predecessor, as after a power
    /// failure of all nodes.
    #[serde(default, rename = "blind", skip_serializing_if = "encoding::is_false")]
    pub is_blind: bool,
}

impl MasterPosition {
    /// Returns how much of the position `value` of node `id` counts in comparisons (R331).
    pub(crate) fn credited(&self, id: &NodeId, value: u64) -> u64 {
        let Some(fork) = self.forks.get(id) else { return value };

        let hides_newer_writes = match fork.next_epoch {
            // A position of an earlier epoch ranks below the master's writes by itself.
            Some(epoch) => value >= epoch && fork.foreign == Some(value),
            // Until the master has written, a node that is ahead lacks nothing.
            None => self.value > fork.shared,
        };
        if hides_newer_writes { value.min(fork.shared) } else { value }
    }

    /// Returns the least position of a copy that lacks none of the master's known writes.
    pub(crate) fn written(&self) -> u64 {
        self.last_write.unwrap_or(self.value)
    }

    /// Returns how far a successor may be behind `value`, given the floor and the configured
    /// `max_lag_on_failover` (R98). `None` allows any lag.
    pub(crate) fn lag_limit(&self, configured: Option<u64>) -> Option<u64> {
        if configured.is_some_and(|limit| limit > RECIPE_LAG_LIMIT) {
            return configured;
        }
        let to_floor = self.floor.map(|floor| self.value.saturating_sub(floor));
        configured.into_iter().chain(to_floor).min()
    }
}

/// By how much a master's position is below the last write that it or its predecessor has reported,
/// or has begun below a node that returned later (R306).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct KnownLoss(pub u64);

impl fmt::Display for KnownLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A new epoch raises the position by a huge step that stands for no data. If the bits below
        // the epoch go on counting, their difference is a lower bound.
        let counted = self.0 % (1 << EPOCH_SHIFT);
        let is_countable = (1..=GROWTH_MAX).contains(&counted);
        let distance = if is_countable { &format!("at least {counted}") } else { "far" };
        write!(
            f,
            "the master is {distance} behind the last known position, and lacks any writes in between"
        )
    }
}

/// A change of master that an operator requested.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct MovedByHand {
    /// The first term after the change of master. It also serves as the id of that change.
    pub term: Term,
    /// The time since the change.
    #[serde(rename = "age_ns", with = "encoding::nanoseconds")]
    pub age: Duration,
}

/// An automatic handover to a preferred node, which the master will begin (R41).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct PendingFailback {
    /// The preferred node.
    pub to: NodeId,
    /// The remaining delay. Zero if the delay has elapsed, but a precondition of the handover is
    /// not met.
    #[serde(rename = "left_ns", with = "encoding::nanoseconds")]
    pub left: Duration,
    /// The total delay.
    #[serde(rename = "delay_ns", with = "encoding::nanoseconds")]
    pub delay: Duration,
    /// How many times the failback delay was doubled. It doubles each time the preferred node fails
    /// to become master, or remains master only briefly.
    #[serde(default)]
    pub doublings: u32,
}
