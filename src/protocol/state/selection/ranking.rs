//! The members in the order in which they would lead, and what prevents each of the others.
//!
//! For people only. Votes do not depend on it (R68).

use alloc::vec::Vec;

use crate::data::membership::{Member, MemberRole};
use crate::data::message::PeerState;
use crate::data::status::{Ineligibility, LagLimit, RankedMember};
use crate::data::types::Moment;
use crate::state::node_state::NodeState;
use crate::state::selection::preference;
use crate::state::selection::succession;
use crate::state::vote;

/// All members. Those that could lead come first, in the order in which they would.
pub(crate) fn of(voter: &NodeState, now: Moment) -> Vec<RankedMember> {
    let members = &voter.durable().committed.config.members;
    let ordered = voter.by_suitability(members.all(), now);
    let placings = ordered.into_iter().map(|member| ranked_member(voter, member, now));
    let (mut able, hindered): (Vec<_>, Vec<_>) =
        placings.partition(|ranked_member| ranked_member.ineligibility.is_none());
    able.extend(hindered);
    able
}

fn ranked_member(voter: &NodeState, member: &Member, now: Moment) -> RankedMember {
    let exceeds_max_lag = succession::excess_lag(voter, member, LagLimit::MaxLag, now).is_some();
    RankedMember {
        id: member.id.clone(),
        ineligibility: ineligibility(voter, member, now),
        prospect: voter.suitability(&member.id),
        priority: member.priority,
        freshness: voter.freshness_of(member, now),
        is_lagging: member.may_lead() && exceeds_max_lag,
        age: preference::age(voter, &member.id, now),
        is_incumbent: voter.is_incumbent(&member.id),
    }
}

/// The gravest reason why `member` could not lead now, or only as a last resort.
fn ineligibility(voter: &NodeState, member: &Member, now: Moment) -> Option<Ineligibility> {
    if let Some(reason) = ineligibility_by_document(member) {
        return Some(reason);
    }
    if is_unheard(voter, member, now) {
        return Some(Ineligibility::NotHeard);
    }
    if is_unable(voter, member, now) {
        return Some(Ineligibility::Unable);
    }
    if succession::excess_lag(voter, member, LagLimit::OnFailover, now).is_some() {
        return Some(Ineligibility::BehindLastMaster);
    }
    if is_data_behind(voter, member, now) {
        return Some(Ineligibility::DataBehind);
    }
    if member.standby.is_some() {
        return Some(Ineligibility::Standby);
    }
    last_resort(voter, member, now)
}

/// Whether another possible master would refuse its vote, because the data is too old (R72). The
/// present master is not asked: this is about its successor.
fn is_data_behind(voter: &NodeState, member: &Member, now: Moment) -> bool {
    let Some(max_lag) = voter.durable().committed.config.election.max_lag else { return false };
    if voter.follows(now).as_ref() == Some(&member.id) {
        return false;
    }
    let freshness = voter.estimated_freshness(member, now);
    let others = voter.members().voters().filter(|other| other.may_lead());
    let others = others.filter(|other| voter.follows(now).as_ref() != Some(&other.id));
    others
        .filter(|other| succession::excess_lag(voter, other, LagLimit::OnFailover, now).is_none())
        .filter_map(|other| voter.estimated_freshness(other, now))
        .any(|other| vote::is_older(freshness, other, max_lag))
}

/// The reason in the document why a node cannot lead, if there is one.
fn ineligibility_by_document(member: &Member) -> Option<Ineligibility> {
    match member.role {
        MemberRole::Witness | MemberRole::Observer => Some(Ineligibility::NeverLeads(member.role)),
        MemberRole::Voter if member.is_in_sync => None,
        MemberRole::Voter => Some(Ineligibility::OutOfSync),
    }
}

fn is_unheard(voter: &NodeState, member: &Member, now: Moment) -> bool {
    member.id != voter.me && voter.heard(member, now).is_none()
}

/// Whether `member` would not even stand as the last resort. A peer shows that by being neither
/// electable nor held back, unless it has only just started after a crash.
pub(crate) fn is_unable(voter: &NodeState, member: &Member, now: Moment) -> bool {
    if member.id == voter.me {
        return !voter.is_able();
    }
    let Some(peer) = voter.heard(member, now) else { return false };
    let PeerState { is_electable, is_healthy, age, .. } = peer.presence;
    let is_held_off = peer.presence.outlook.as_ref().is_some_and(|it| it.hold_off.is_some());
    let is_held_back = !is_healthy || member.standby.is_some() || is_held_off;
    !is_electable && !is_held_back && age > voter.dead_after()
}

/// Why `member` would stand only if no other node did, by its own report.
pub(crate) fn last_resort(
    voter: &NodeState,
    member: &Member,
    now: Moment,
) -> Option<Ineligibility> {
    let (is_healthy, is_held_off) = if member.id == voter.me {
        (voter.fitness.is_fit(), voter.is_held_off(now))
    } else {
        let presence = &voter.heard(member, now)?.presence;
        (presence.is_healthy, !presence.is_electable)
    };
    if is_healthy {
        is_held_off.then_some(Ineligibility::HeldOff)
    } else {
        Some(Ineligibility::Unhealthy)
    }
}
