//! Membership changes, as in Raft: one voter at a time, and always with a majority (R45, R46).
//!
//! The majorities of two memberships that differ by one voter share a voter. So a master elected
//! under one of them learns of every commit under the other. If two voters changed at once, this
//! would not be certain.

use core::time::Duration;

use crate::data::membership::{ChangeRefusal, Member, MemberRole, Membership, Unheard};
use crate::data::message::PeerState;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::roles::replication::Replication;
use crate::state::node_state::NodeState;

/// How long a new voter has been connected at least, unless twice `dead_after` is shorter (R46).
const CONNECTED_FOR: Duration = Duration::from_secs(1);

/// Whether the members of the document may become `after` (R45, R46), by a request at `editor`.
pub(crate) fn check(
    voter: &NodeState,
    replication: &Replication,
    editor: &NodeId,
    after: &Membership,
    now: Moment,
) -> Result<(), ChangeRefusal> {
    let before = voter.members();
    let added = voters_only_in(after, before).count();
    let removed = voters_only_in(before, after).count();
    let changes = added + removed;
    if changes > 1 && voter.keeps(Rule::OneVoterAtATime) {
        return Err(ChangeRefusal::TwoAtOnce);
    }
    let me = after.voter(&voter.me, voter.durable().identity.storage);
    if !me.is_some_and(Member::may_lead) {
        return Err(ChangeRefusal::MasterMustLead);
    }
    for member in after.voters() {
        check_key(voter, replication, editor, member)?;
    }
    if changes == 0 {
        return Ok(());
    }
    for new in voters_only_in(after, before) {
        check_new(voter, replication, new, now)?;
    }
    let ready =
        after.voters().filter(|member| member.id == voter.me || is_ready(voter, member, now));
    let have = ready.count();
    let need = after.majority();
    if have < need { Err(ChangeRefusal::NoMajority { have, need }) } else { Ok(()) }
}

/// The voters of `one` that do not vote in `other`. With another disk, a node is another voter.
fn voters_only_in<'a>(
    one: &'a Membership,
    other: &'a Membership,
) -> impl Iterator<Item = &'a Member> {
    one.voters().filter(|member| other.voter(&member.id, member.storage).is_none())
}

/// A voter's key may change only to its listed next key, and only once every voter has the document
/// that lists it. A voter without that document would reject the key (R74). Only the node itself
/// may withdraw its next key, because only it knows whether that key is already in use.
fn check_key(
    voter: &NodeState,
    replication: &Replication,
    editor: &NodeId,
    new: &Member,
) -> Result<(), ChangeRefusal> {
    let Some(old) = voter.members().find(&new.id).filter(|old| old.votes()) else { return Ok(()) };
    let keeps_next = old.next_pin.is_none() || old.next_pin == new.next_pin;
    if old.pin == new.pin && (keeps_next || new.id == *editor) {
        return Ok(());
    }
    if old.pin != new.pin && old.next_pin == Some(new.pin) {
        return check_all_have_it(voter, replication);
    }
    Err(ChangeRefusal::OtherKey { node: new.id.clone() })
}

fn check_all_have_it(voter: &NodeState, replication: &Replication) -> Result<(), ChangeRefusal> {
    match voter.members().voters().find(|member| !replication.is_held_by(&member.id)) {
        Some(member) => Err(ChangeRefusal::DocumentMissing { at: member.id.clone() }),
        None => Ok(()),
    }
}

/// A new voter is an observer first: known to every voter, connected for a while and in both
/// directions, and up to date (R46).
fn check_new(
    voter: &NodeState,
    replication: &Replication,
    new: &Member,
    now: Moment,
) -> Result<(), ChangeRefusal> {
    let node = new.id.clone();
    let old = voter.members().find(&new.id);
    let is_observer = old.is_some_and(|old| {
        old.role == MemberRole::Observer && old.storage == new.storage && old.pin == new.pin
    });
    if !is_observer {
        return Err(ChangeRefusal::NotAnObserver { node });
    }
    let peer = voter.heard(new, now).filter(|peer| {
        peer.presence.position == voter.durable().accepted.position
            && now.waited_since(peer.streak_start) >= CONNECTED_FOR.min(voter.dead_after() * 2)
    });
    let Some(peer) = peer else {
        return Err(ChangeRefusal::NotCaughtUp { node, unheard: None });
    };
    check_all_have_it(voter, replication)?;
    match unheard(voter, new, &peer.presence) {
        Some(unheard) if voter.keeps(Rule::VotersReachEachOther) => {
            Err(ChangeRefusal::NotCaughtUp { node, unheard: Some(unheard) })
        }
        Some(_) | None => Ok(()),
    }
}

/// A direction between the new voter and another one in which no messages arrive, by the new
/// voter's report. Its vote would be needed, but could not be delivered: a cluster that tolerated
/// the loss of one node would then tolerate none (R46).
///
/// Voters whose clocks deviate are ignored here. They are missing from all reports, but not because
/// of the network.
fn unheard(voter: &NodeState, new: &Member, presence: &PeerState) -> Option<Unheard> {
    for old in voter.members().voters() {
        if old.id == new.id || voter.is_clock_deviant(&old.id) {
            continue;
        }
        if !presence.hears.contains(&old.id) {
            return Some(Unheard { speaker: old.id.clone(), listener: new.id.clone() });
        }
        if let Some(heard_by) = &presence.heard_by
            && !heard_by.contains(&old.id)
        {
            return Some(Unheard { speaker: new.id.clone(), listener: old.id.clone() });
        }
    }
    None
}

/// An observer never reports that it can vote. For a new voter it is enough to be heard.
fn is_ready(voter: &NodeState, member: &Member, now: Moment) -> bool {
    let is_new = voter.members().voter(&member.id, member.storage).is_none();
    voter.can_rely_on(member, now)
        && voter.heard(member, now).is_some_and(|peer| is_new || peer.presence.is_vote_ready)
}
