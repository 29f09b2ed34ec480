//! Predicts whether a failover at this moment would produce a usable master: one that is healthy
//! and has recent enough data (R99).
//!
//! The prediction is only shown to operators. Votes do not depend on it.

use alloc::vec::Vec;

use crate::data::membership::Member;
use crate::data::status::{FailoverBlocker, Ineligibility, LagLimit};
use crate::data::types::{Moment, NodeId};
use crate::state::node_state::NodeState;
use crate::state::selection::ranking;
use crate::state::vote;

/// Returns the reason, if any, why none of the `remaining` voters would be a usable successor of
/// `master`. If there is no master, the voters are judged as candidates in an election.
pub(crate) fn blocker<'a>(
    state: &NodeState,
    remaining: impl Iterator<Item = &'a Member>,
    master: Option<&NodeId>,
    now: Moment,
) -> Option<FailoverBlocker> {
    let mut successors: Vec<&Member> = remaining
        .filter(|member| member.may_lead() && !ranking::is_unable(state, member, now))
        .collect();
    if successors.is_empty() {
        return Some(FailoverBlocker::NobodyMayLead);
    }

    // Drop the successors that exceed a lag limit. If all of them do, report the one that lags
    // least.
    for limit in [LagLimit::OnFailover, LagLimit::MaxLag] {
        if let Some(blocker) = lag_blocker(state, &successors, limit, now) {
            return Some(blocker);
        }
        successors.retain(|member| excess_lag(state, member, limit, now).is_none());
    }

    // The remaining checks apply only to a failover from a known master.
    let master = master?;
    let are_all_unhealthy = successors
        .iter()
        .all(|member| ranking::last_resort(state, member, now) == Some(Ineligibility::Unhealthy));
    if are_all_unhealthy {
        return Some(FailoverBlocker::OnlyUnhealthy);
    }

    // A lag limit cannot be checked without the master's data position. Report that as a problem if
    // a limit is configured, and only the successors report their positions.
    let has_limit = state.lag_limit().is_some();
    let master_position = state.freshness_of(state.members().find(master)?, now);
    let has_successor_position =
        successors.iter().any(|member| state.freshness_of(member, now).is_some());
    let is_master_position_unknown = master_position.is_none() && has_successor_position;
    let follows_master = state.follows(now).is_some();
    if has_limit && follows_master && is_master_position_unknown {
        return Some(FailoverBlocker::LagUnknown(master.clone()));
    }
    None
}

/// If all `successors` exceed `limit`, returns a blocker that names the one that lags least.
fn lag_blocker(
    state: &NodeState,
    successors: &[&Member],
    limit: LagLimit,
    now: Moment,
) -> Option<FailoverBlocker> {
    if successors.iter().any(|member| excess_lag(state, member, limit, now).is_none()) {
        return None;
    }

    let freshest = successors.iter().max_by_key(|it| state.estimated_freshness(it, now))?;
    let (master, master_position) = excess_lag(state, freshest, limit, now)?;
    let position = state.estimated_freshness(freshest, now);
    let lag = position.map(|position| master_position.saturating_sub(position));
    Some(FailoverBlocker::DataBehind { limit, master, freshest: freshest.id.clone(), lag })
}

/// Checks whether the data of `member` lags further behind the master's than `limit` allows. If so,
/// returns that master and its data position.
pub(crate) fn excess_lag(
    state: &NodeState,
    member: &Member,
    limit: LagLimit,
    now: Moment,
) -> Option<(NodeId, u64)> {
    let value = state.estimated_freshness(member, now);
    match limit {
        LagLimit::OnFailover => {
            state.barring(&member.id, value).map(|last| (last.master.clone(), last.value))
        }
        LagLimit::MaxLag => {
            let max_lag = state.durable().accepted.config.election.max_lag?;
            let master = state.acting_master_freshness(now);
            master.filter(|(_, position)| vote::is_older(value, *position, max_lag))
        }
    }
}
