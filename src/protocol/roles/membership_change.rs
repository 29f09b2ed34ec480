//! The checks for membership changes. As in Raft, only one voter changes at a time, and a majority
//! must be available afterwards (R45, R46).
//!
//! If two memberships differ by one voter, their majorities always overlap. A master elected under
//! one membership therefore learns of every commit made under the other. This would not be
//! guaranteed if two voters changed at once.

use core::time::Duration;

use crate::data::membership::{ChangeRefusal, Member, MemberRole, Membership, Unheard};
use crate::data::message::PeerState;
use crate::data::types::{Moment, NodeId};
use crate::mutant::Rule;
use crate::roles::replication::Replication;
use crate::state::node_state::NodeState;

/// How long a node must have been connected before it can become a voter (R46). The actual wait is
/// the shorter of this and `2 * dead_after`.
const CONNECTED_FOR: Duration = Duration::from_secs(1);

/// Checks whether the membership may be changed to `after` (R45, R46). `editor` is the node on
/// which the edit was requested.
pub(crate) fn check(
    state: &NodeState,
    replication: &Replication,
    editor: &NodeId,
    after: &Membership,
    now: Moment,
) -> Result<(), ChangeRefusal> {
    let before = state.members();
    let changes = changed_voters(before, after).count();
    if changes > 1 && state.keeps(Rule::OneVoterAtATime) {
        return Err(ChangeRefusal::TwoAtOnce);
    }

    // This master must remain a voter that may lead.
    let me = after.voter(&state.me, state.durable().identity.storage);
    if !me.is_some_and(Member::may_lead) {
        return Err(ChangeRefusal::MasterMustLead);
    }

    for member in after.voters() {
        check_key(state, replication, editor, member)?;
    }

    // The remaining checks apply only if the set of voters changes.
    if changes == 0 {
        return Ok(());
    }
    for new in voters_only_in(after, before) {
        check_new_voter(state, replication, new, now)?;
    }

    // A majority of the new set of voters has to be available.
    let ready =
        after.voters().filter(|member| member.id == state.me || is_ready(state, member, now));
    let have = ready.count();
    let need = after.majority();
    if have < need { Err(ChangeRefusal::NoMajority { have, need }) } else { Ok(()) }
}

pub(crate) fn changed_voters<'a>(
    before: &'a Membership,
    after: &'a Membership,
) -> impl Iterator<Item = &'a Member> {
    voters_only_in(after, before).chain(voters_only_in(before, after))
}

/// Returns the voters of `one` that are not voters in `other`. A node whose disk has changed counts
/// as a different voter.
fn voters_only_in<'a>(
    one: &'a Membership,
    other: &'a Membership,
) -> impl Iterator<Item = &'a Member> {
    one.voters().filter(|member| other.voter(&member.id, member.storage).is_none())
}

/// Checks a change to the key of a voter. A member's `pin` identifies its current key, and its
/// `next_pin` the key that it will switch to.
///
/// `pin` may only be changed to the value of `next_pin`. All voters must already have the
/// cluster.yaml that lists this `next_pin`, or they would reject the new key (R74). Only the node
/// itself may remove its `next_pin`, because no other node knows whether it already uses that key.
fn check_key(
    state: &NodeState,
    replication: &Replication,
    editor: &NodeId,
    new: &Member,
) -> Result<(), ChangeRefusal> {
    let Some(old) = state.members().find(&new.id).filter(|old| old.votes()) else { return Ok(()) };

    if old.pin == new.pin {
        // The current key (`pin`) is unchanged, so only the announced next key (`next_pin`) can
        // differ. Any node may add a next key. Only the key's owner may remove or replace it.
        let keeps_next_key = old.next_pin.is_none() || old.next_pin == new.next_pin;
        let is_edited_by_owner = new.id == *editor;
        if keeps_next_key || is_edited_by_owner {
            return Ok(());
        }
    } else if old.next_pin == Some(new.pin) {
        // A key rotation: the key that was announced in `next_pin` becomes the current one. Allow
        // this only if every voter already has the configuration that announces it.
        return check_all_voters_have_document(state, replication);
    }

    Err(ChangeRefusal::OtherKey { node: new.id.clone() })
}

/// Checks that the current configuration is committed, and that every voter has acknowledged it.
fn check_all_voters_have_document(
    state: &NodeState,
    replication: &Replication,
) -> Result<(), ChangeRefusal> {
    match state.members().voters().find(|member| !replication.is_held_by(&member.id)) {
        Some(member) => Err(ChangeRefusal::DocumentMissing { at: member.id.clone() }),
        None => Ok(()),
    }
}

/// Checks that `new` may become a voter (R46). It must already be an observer that every voter
/// knows. It must also be up to date, have been connected for a while, and have a working link in
/// both directions to each voter.
fn check_new_voter(
    state: &NodeState,
    replication: &Replication,
    new: &Member,
    now: Moment,
) -> Result<(), ChangeRefusal> {
    let node = new.id.clone();
    let old = state.members().find(&new.id);
    let is_observer = old.is_some_and(|old| {
        old.role == MemberRole::Observer && old.storage == new.storage && old.pin == new.pin
    });
    if !is_observer {
        return Err(ChangeRefusal::NotAnObserver { node });
    }

    let min_connected = CONNECTED_FOR.min(state.dead_after() * 2);
    let caught_up_peer = state.heard(new, now).filter(|peer| {
        let has_document = peer.presence.position == state.durable().accepted.position;
        has_document && now.waited_since(peer.streak_start) >= min_connected
    });
    let Some(peer) = caught_up_peer else {
        return Err(ChangeRefusal::NotCaughtUp { node, unheard: None, lease_shortfall: None });
    };

    check_all_voters_have_document(state, replication)?;
    let unheard = find_broken_link(state, new, &peer.presence);
    if unheard.is_some() && state.keeps(Rule::VotersReachEachOther) {
        return Err(ChangeRefusal::NotCaughtUp { node, unheard, lease_shortfall: None });
    }
    Ok(())
}

/// Looks for a broken link between the new voter and an existing voter, and returns the direction
/// in which messages are lost. `presence` is the new voter's state report.
///
/// Such a link could block a vote that is needed for a majority. The cluster might then not survive
/// the loss of a single node (R46).
///
/// Voters whose clocks run too fast are skipped. No node lists them as reachable, so their links
/// would always look broken.
fn find_broken_link(state: &NodeState, new: &Member, presence: &PeerState) -> Option<Unheard> {
    for old in state.members().voters() {
        if old.id == new.id || state.is_clock_deviant(&old.id) {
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

/// Whether `member` can contribute to a majority after the change. An existing voter must be
/// reachable and report that it can vote. A new voter only has to be reachable, because until the
/// change it is an observer, and observers never report that they can vote.
fn is_ready(state: &NodeState, member: &Member, now: Moment) -> bool {
    let is_new = state.members().voter(&member.id, member.storage).is_none();
    state.can_rely_on(member, now)
        && state.heard(member, now).is_some_and(|peer| is_new || peer.presence.is_vote_ready)
}
