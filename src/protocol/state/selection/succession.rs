//! Whether a failover now would end with a usable master: one that is healthy, and has the data
//! (R99).
//!
//! For people only. Votes do not depend on it.

use alloc::vec::Vec;

use crate::data::membership::Member;
use crate::data::status::{FailoverBlocker, Ineligibility, LagLimit};
use crate::data::types::{Moment, NodeId};
use crate::state::node_state::NodeState;
use crate::state::selection::ranking;
use crate::state::vote;

/// What is wrong with the `remaining` voters as successors of `master`, or as candidates if there
/// is no master.
pub(crate) fn blocker<'a>(
    voter: &NodeState,
    remaining: impl Iterator<Item = &'a Member>,
    master: Option<&NodeId>,
    now: Moment,
) -> Option<FailoverBlocker> {
    let mut successors: Vec<&Member> = remaining
        .filter(|member| member.may_lead() && !ranking::is_unable(voter, member, now))
        .collect();
    if successors.is_empty() {
        return Some(FailoverBlocker::NobodyMayLead);
    }
    for limit in [LagLimit::OnFailover, LagLimit::MaxLag] {
        let lag = |member: &Member| excess_lag(voter, member, limit, now);
        let freshest = successors.iter().max_by_key(|it| voter.estimated_freshness(it, now))?;
        if successors.iter().all(|member| lag(member).is_some()) {
            let (master, position) = lag(freshest)?;
            let value = voter.estimated_freshness(freshest, now);
            let lag = value.map(|value| position.saturating_sub(value));
            let freshest = freshest.id.clone();
            return Some(FailoverBlocker::DataBehind { limit, master, freshest, lag });
        }
        successors.retain(|member| lag(member).is_none());
    }
    let master = master?;
    let are_all_unhealthy = successors
        .iter()
        .all(|member| ranking::last_resort(voter, member, now) == Some(Ineligibility::Unhealthy));
    if are_all_unhealthy {
        return Some(FailoverBlocker::OnlyUnhealthy);
    }
    let has_limit = voter.lag_limit().is_some();
    let is_unknown = voter.freshness_of(voter.members().find(master)?, now).is_none()
        && successors.iter().any(|member| voter.freshness_of(member, now).is_some());
    let is_direct = voter.follows(now).is_some();
    if has_limit && is_direct && is_unknown {
        return Some(FailoverBlocker::LagUnknown(master.clone()));
    }
    None
}

/// The master and its position, if `member` is further behind it than `limit` allows.
pub(crate) fn excess_lag(
    voter: &NodeState,
    member: &Member,
    limit: LagLimit,
    now: Moment,
) -> Option<(NodeId, u64)> {
    let value = voter.estimated_freshness(member, now);
    match limit {
        LagLimit::OnFailover => {
            voter.barring(&member.id, value).map(|last| (last.master.clone(), last.value))
        }
        LagLimit::MaxLag => {
            let max_lag = voter.durable().accepted.config.election.max_lag?;
            let master = voter.acting_master_freshness(now);
            master.filter(|(_, position)| vote::is_older(value, *position, max_lag))
        }
    }
}
