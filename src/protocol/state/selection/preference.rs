//! The order of preference among nodes that could be master.
//!
//! It is never a veto (R68): it only delays candidacies, and chooses the target of a handover.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use crate::data::membership::{Member, Policy};
use crate::data::types::{Moment, NodeId};
use crate::state::node_state::NodeState;

/// Processes that started within this interval are equally senior. Otherwise two machines that were
/// powered on together would each take the other for the older one.
const SENIORITY_STEP: Duration = Duration::from_secs(10);

/// Whether the policy of the committed document prefers `one` to `other`.
pub(crate) fn is_better(voter: &NodeState, one: &NodeId, other: &NodeId, now: Moment) -> bool {
    compare(voter, one, other, now) == Ordering::Less
}

/// Whether this node, as master, hands over to `other` (R41): that node is preferred, and will
/// remain so. Among processes of about the same age none is. They reach each step of seniority one
/// after another, and mastership would move among them again and again.
pub(crate) fn displaces_me(voter: &NodeState, other: &NodeId, now: Moment) -> bool {
    match voter.durable().committed.config.election.policy {
        Policy::Seniority => age(voter, other, now) > voter.age(now).saturating_add(SENIORITY_STEP),
        Policy::LowestId | Policy::Priority | Policy::Freshest | Policy::Sticky => {
            is_better(voter, other, &voter.me, now)
        }
    }
}

/// Sorts `candidates` by preference, best first.
pub(crate) fn order<'a>(
    voter: &NodeState,
    candidates: impl Iterator<Item = &'a Member>,
    now: Moment,
) -> Vec<&'a Member> {
    let mut order: Vec<&Member> = candidates.collect();
    order.sort_by(|one, other| compare(voter, &one.id, &other.id, now));
    order
}

/// The preferred one of two nodes is less.
fn compare(voter: &NodeState, one: &NodeId, other: &NodeId, now: Moment) -> Ordering {
    let fresher = || freshness(voter, other, now).cmp(&freshness(voter, one, now));
    let higher_priority = || priority(voter, other).cmp(&priority(voter, one));
    let lower_name = one.cmp(other);
    match voter.durable().committed.config.election.policy {
        Policy::LowestId => lower_name,
        Policy::Priority => higher_priority().then_with(fresher).then(lower_name),
        Policy::Seniority => {
            let older = seniority(voter, other, now).cmp(&seniority(voter, one, now));
            older.then_with(fresher).then(lower_name.reverse())
        }
        Policy::Freshest => fresher().then_with(higher_priority).then(lower_name),
        Policy::Sticky => {
            let incumbent = voter.is_incumbent(other).cmp(&voter.is_incumbent(one));
            incumbent.then(lower_name)
        }
    }
}

/// The age of the process of `id`, in whole steps.
fn seniority(voter: &NodeState, id: &NodeId, now: Moment) -> u64 {
    age(voter, id, now).as_secs() / SENIORITY_STEP.as_secs()
}

fn priority(voter: &NodeState, id: &NodeId) -> u32 {
    let members = &voter.durable().committed.config.members;
    members.find(id).map_or(0, |member| member.priority)
}

/// How fresh its data is. Unknown ranks last.
fn freshness(voter: &NodeState, id: &NodeId, now: Moment) -> Option<u64> {
    voter.estimated_freshness(voter.members().find(id)?, now)
}

/// How long its process has been running, as far as this node can tell.
pub(crate) fn age(voter: &NodeState, id: &NodeId, now: Moment) -> Duration {
    if *id == voter.me {
        return voter.age(now);
    }
    let Some(peer) = voter.peers.get(id) else { return Duration::ZERO };
    peer.presence.age.saturating_add(now.held_since(peer.last_heard))
}
