//! Lists the members in the order in which they would become master, with the reason why a member
//! is not eligible.
//!
//! The list is only shown to operators. Votes do not depend on it (R68).

use alloc::vec::Vec;

use crate::data::membership::{Member, MemberRole};
use crate::data::message::PeerState;
use crate::data::status::{Ineligibility, LagLimit, RankedMember};
use crate::data::types::Moment;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;
use crate::state::selection::succession;
use crate::state::vote;

/// Ranks all members. The eligible members come first, in the order in which they would become
/// master.
pub(crate) fn of(state: &NodeState, now: Moment) -> Vec<RankedMember> {
    let members = &state.durable().committed.config.members;
    let ordered = state.by_suitability(members.all(), now);
    let ranked = ordered.into_iter().map(|member| ranked_member(state, member, now));

    let (mut eligible, ineligible): (Vec<_>, Vec<_>) =
        ranked.partition(|ranked_member| ranked_member.ineligibility.is_none());
    eligible.extend(ineligible);
    eligible
}

/// Returns the entry of `member` in the ranking.
fn ranked_member(state: &NodeState, member: &Member, now: Moment) -> RankedMember {
    let exceeds_max_lag = succession::excess_lag(state, member, LagLimit::MaxLag, now).is_some();
    let freshness = state.reported_position_of(member, now);
    RankedMember {
        id: member.id.clone(),
        ineligibility: ineligibility(state, member, now),
        prospect: state.suitability(&member.id),
        priority: member.priority,
        freshness,
        forked_at: state.freshness_of(member, now).filter(|it| Some(*it) != freshness),
        is_lagging: member.may_lead() && exceeds_max_lag,
        age: preference::age(state, &member.id, now),
        is_incumbent: state.is_incumbent(&member.id),
    }
}

/// Returns the most serious reason why `member` cannot lead at present, or would lead only as a
/// last resort.
fn ineligibility(state: &NodeState, member: &Member, now: Moment) -> Option<Ineligibility> {
    if let Some(reason) = ineligibility_by_document(member) {
        return Some(reason);
    }
    if is_unreachable(state, member, now) {
        return Some(Ineligibility::NotHeard);
    }
    if is_unable(state, member, now) {
        return Some(Ineligibility::Unable);
    }

    if succession::excess_lag(state, member, LagLimit::OnFailover, now).is_some() {
        return Some(Ineligibility::BehindLastMaster);
    }
    if is_data_behind(state, member, now) {
        return Some(Ineligibility::DataBehind);
    }

    if member.standby.is_some() {
        return Some(Ineligibility::Standby);
    }
    last_resort(state, member, now)
}

/// Returns whether the data of `member` is so old that another possible successor would refuse to
/// vote for it (R72). The question is who could succeed the current master, so that master's own
/// data is left out.
fn is_data_behind(state: &NodeState, member: &Member, now: Moment) -> bool {
    let Some(max_lag) = state.durable().committed.config.election.max_lag else { return false };
    if state.follows(now).as_ref() == Some(&member.id) {
        return false;
    }

    let freshness = state.estimated_freshness(member, now);
    let master = state.follows(now);
    let successors = state
        .members()
        .voters()
        .filter(|other| other.may_lead() && master.as_ref() != Some(&other.id));

    // A voter refuses to vote for `member` if its own data is much newer. Check whether any
    // possible successor would do so. Skip those that are themselves too far behind the last master
    // to be elected, because they do not make this comparison (R98).
    successors
        .filter(|other| succession::excess_lag(state, other, LagLimit::OnFailover, now).is_none())
        .filter_map(|other| state.estimated_freshness(other, now))
        .any(|other_freshness| vote::is_older(freshness, other_freshness, max_lag))
}

/// Returns the reason, if any, why the cluster configuration does not allow `member` to lead.
fn ineligibility_by_document(member: &Member) -> Option<Ineligibility> {
    match member.role {
        MemberRole::Witness | MemberRole::Observer => Some(Ineligibility::NeverLeads(member.role)),
        MemberRole::Voter if member.is_in_sync => None,
        MemberRole::Voter => Some(Ineligibility::OutOfSync),
    }
}

fn is_unreachable(state: &NodeState, member: &Member, now: Moment) -> bool {
    member.id != state.me && state.heard(member, now).is_none()
}

/// Returns whether `member` cannot be master at all, not even as a last resort.
///
/// A peer only reports that it is "not electable", without saying why. It counts as unable unless
/// one of these milder explanations applies:
///
/// - It is unhealthy, is on standby, or has recently stepped down.
/// - It started within the last `dead_after`. A node is briefly not electable after a crash.
pub(crate) fn is_unable(state: &NodeState, member: &Member, now: Moment) -> bool {
    if member.id == state.me {
        return !state.is_able();
    }

    let Some(peer) = state.heard(member, now) else { return false };
    let PeerState { is_electable, is_healthy, age, .. } = peer.presence;
    let is_held_off = peer.presence.outlook.as_ref().is_some_and(|it| it.hold_off.is_some());
    let is_held_back = !is_healthy || member.standby.is_some() || is_held_off;
    !is_electable && !is_held_back && age > state.dead_after()
}

/// Returns the reason, if any, why `member` would run for election only as a last resort. The
/// reason is taken from the member's own report.
pub(crate) fn last_resort(
    state: &NodeState,
    member: &Member,
    now: Moment,
) -> Option<Ineligibility> {
    let (is_healthy, is_held_off) = if member.id == state.me {
        (state.fitness.is_fit(), state.is_held_off(now))
    } else {
        let presence = &state.heard(member, now)?.presence;
        // A healthy peer that reports itself as not electable is assumed to be letting others lead
        // after its step-down.
        (presence.is_healthy, !presence.is_electable)
    };

    if is_healthy {
        is_held_off.then_some(Ineligibility::HeldOff)
    } else {
        Some(Ineligibility::Unhealthy)
    }
}
