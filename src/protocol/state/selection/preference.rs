//! Orders the nodes that could be master according to the configured election policy.
//!
//! The order never excludes a node (R68). It only delays candidacies, and selects the target of a
//! handover.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use crate::data::membership::{Member, Policy};
use crate::data::types::{Moment, NodeId};
use crate::state::node_state::NodeState;

/// The granularity with which the `Seniority` policy compares process uptimes. With exact uptimes,
/// two machines that were powered on together could each consider the other one older.
const SENIORITY_STEP: Duration = Duration::from_secs(10);

/// Returns whether the committed election policy prefers node `one` to node `other`.
pub(crate) fn is_better(state: &NodeState, one: &NodeId, other: &NodeId, now: Moment) -> bool {
    compare(state, one, other, now) == Ordering::Less
}

/// Returns whether this master should fail back to `other`, because that node is preferred and will
/// remain so (R41).
///
/// Under the `Seniority` policy, the normal ranking (`is_better`) is too unstable for this. It
/// rounds uptimes down to multiples of `SENIORITY_STEP`, so two nodes of similar age keep swapping
/// places. Instead, the uptime of `other` must exceed this node's by more than a full step.
pub(crate) fn displaces_me(state: &NodeState, other: &NodeId, now: Moment) -> bool {
    match state.durable().committed.config.election.policy {
        Policy::Seniority => age(state, other, now) > state.age(now).saturating_add(SENIORITY_STEP),
        Policy::LowestId | Policy::Priority | Policy::Freshest | Policy::Sticky => {
            is_better(state, other, &state.me, now)
        }
    }
}

/// Sorts `candidates` by preference, best first.
pub(crate) fn order<'a>(
    state: &NodeState,
    candidates: impl Iterator<Item = &'a Member>,
    now: Moment,
) -> Vec<&'a Member> {
    let mut order: Vec<&Member> = candidates.collect();
    order.sort_by(|one, other| compare(state, &one.id, &other.id, now));
    order
}

/// Compares two nodes by the election policy. Returns `Ordering::Less` if `one` is preferred.
///
/// | policy | criteria, in order |
/// |---|---|
/// | `LowestId` | lower name |
/// | `Priority` | higher priority, newer data, lower name |
/// | `Seniority` | longer uptime, newer data, higher name |
/// | `Freshest` | newer data, higher priority, lower name |
/// | `Sticky` | the last master, lower name |
fn compare(state: &NodeState, one: &NodeId, other: &NodeId, now: Moment) -> Ordering {
    // Each of these comparisons returns `Less` if `one` is preferred. For the data position and the
    // priority, a greater value is better, so their operands are swapped.
    let fresher = || freshness(state, other, now).cmp(&freshness(state, one, now));
    let higher_priority = || priority(state, other).cmp(&priority(state, one));
    let lower_name = one.cmp(other);

    match state.durable().committed.config.election.policy {
        Policy::LowestId => lower_name,
        Policy::Priority => higher_priority().then_with(fresher).then(lower_name),
        Policy::Seniority => {
            let older = seniority(state, other, now).cmp(&seniority(state, one, now));
            older.then_with(fresher).then(lower_name.reverse())
        }
        Policy::Freshest => fresher().then_with(higher_priority).then(lower_name),
        Policy::Sticky => {
            let incumbent = state.is_incumbent(other).cmp(&state.is_incumbent(one));
            incumbent.then(lower_name)
        }
    }
}

/// Returns the uptime of the daemon on node `id`, in multiples of `SENIORITY_STEP`.
fn seniority(state: &NodeState, id: &NodeId, now: Moment) -> u64 {
    age(state, id, now).as_secs() / SENIORITY_STEP.as_secs()
}

fn priority(state: &NodeState, id: &NodeId) -> u32 {
    let members = &state.durable().committed.config.members;
    members.find(id).map_or(0, |member| member.priority)
}

/// Returns the estimated data position of node `id`. An unknown position is `None`, which ranks
/// last.
fn freshness(state: &NodeState, id: &NodeId, now: Moment) -> Option<u64> {
    state.estimated_freshness(state.members().find(id)?, now)
}

/// Returns the uptime of the daemon on node `id`, as far as this node can tell.
pub(crate) fn age(state: &NodeState, id: &NodeId, now: Moment) -> Duration {
    if *id == state.me {
        return state.age(now);
    }
    let Some(peer) = state.peers.get(id) else { return Duration::ZERO };
    peer.presence.age.saturating_add(now.held_since(peer.last_heard))
}
