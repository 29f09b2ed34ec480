//! Builds the read-only status of a node.

use alloc::vec::Vec;

use crate::data::membership::{Member, Unheard};
use crate::data::message::PeerState;
use crate::data::status::{
    CurrentRole, FailoverBlocker, KnownMaster, PeerStatus, Status, StatusSummary, Suspension,
};
use crate::data::types::{Label, Moment, NodeId, Term};
use crate::data::undo::UndoState;
use crate::node::{Node, Role};
use crate::state::activity::Activity;
use crate::state::node_state::NodeState;
use crate::state::selection::succession;

/// The status of `node` at `now`.
pub(crate) fn of(node: &Node, now: Moment) -> Status {
    let voter = &node.voter;
    let durable = voter.durable();
    let config = &durable.committed.config;
    let master = node.cluster_view.master.as_ref();
    let acting_until = match voter.activity {
        Activity::Acting { until, .. } if !now.may_have_reached(until) => Some(until),
        Activity::Acting { .. } | Activity::Idle | Activity::Stopping { .. } => None,
    };
    Status {
        at: now,
        node: voter.me.clone(),
        storage: durable.identity.storage,
        cluster_name: config.name.clone(),
        cluster: durable.identity.cluster,
        generation: durable.identity.generation,
        current_role: current_role(node, acting_until.is_some()),
        term: durable.term,
        master: master.map(|master| KnownMaster {
            id: master.id.clone(),
            address: address_of(voter, &master.id),
            term: master.term,
            master_source: master.master_source.clone(),
        }),
        since: now.held_since(node.cluster_view.since),
        reason: node.cluster_view.reason.clone(),
        predecessor: node.cluster_view.predecessor(voter),
        changes: node.cluster_view.changes,
        acting_until,
        lease_left: node.lease_left(now),
        promise: voter
            .running_promise(now)
            .and_then(|p| p.remaining(now).map(|left| (p.holder.clone(), left))),
        quiet_left: voter.quiet_left(now),
        is_storage_failed: voter.is_storage_failed(),
        withdrawn: voter.withdrawn.clone(),
        undo: voter.undo.state,
        has_fence: voter.undo.has_fence,
        is_forced: voter.forced_term == Some(durable.term),
        stopping_master: node.stopping_master(now).cloned(),
        fitness: voter.fitness.clone(),
        has_given_up: voter.has_given_up,
        has_failed_to_undo: voter.has_failed_to_undo,
        next_step: master.and_then(|master| voter.next_step_of(&master.id, now)),
        hold_off_left: voter.hold_off_left(now),
        failback: master.and_then(|master| voter.failback_by(&master.id, now)),
        fault: voter.standing_fault(now).cloned(),
        quorum_have: voter.voters_heard(now),
        quorum_need: voter.members().majority(),
        accepted: durable.accepted.position,
        committed: durable.committed.position,
        revision: durable.committed.revision,
        peers: voter.known_members().iter().map(|member| peer(voter, member, now)).collect(),
        blockers: blockers(node, now),
        has_lag_limit: voter.lag_limit().is_some(),
        policy: config.election.policy,
        moves_by_itself: config.moves_by_itself() && durable.accepted.config.moves_by_itself(),
        suspension: voter.is_suspended().then(|| suspension(node, now)),
        timing: voter.timing(),
        promise_asked: (voter.promise_length(), voter.promise_reason()),
    }
}

/// Nothing acts any more once a master was elected that does not act: its voters are bound to
/// nobody else, so every earlier lease has ended, and with it all that ran under it (P6). A process
/// that cannot be killed may outlive its lease, so the nodes that report one are waited for.
fn suspension(node: &Node, now: Moment) -> Suspension {
    let voter = &node.voter;
    let is_led = match &node.role {
        Role::Master(master) => master.is_settled(),
        Role::Follower(_) | Role::Candidate(_) => voter.running_promise(now).is_some_and(|held| {
            let settled_in = voter.durable().committed.position.term;
            !held.is_acting && held.term == settled_in
        }),
    };
    let mut heard = voter.peers.all_heard(now, voter.dead_after());
    let is_idle =
        voter.activity == Activity::Idle && !heard.any(|(_, peer)| peer.presence.is_stopping);
    if is_led && is_idle { Suspension::Complete } else { Suspension::Stopping }
}

/// The most frequently read fields of `node` as of its last step, with the role at `now`.
pub(crate) fn summary(node: &Node, now: Moment) -> StatusSummary {
    let voter = &node.voter;
    let is_acting = match voter.activity {
        Activity::Acting { until, .. } => !now.may_have_reached(until),
        Activity::Idle | Activity::Stopping { .. } => false,
    };
    StatusSummary {
        current_role: current_role(node, is_acting),
        term: voter.durable().term,
        master: node.cluster_view.master.as_ref().map(|master| master.id.clone()),
        has_quorum: node.cluster_view.has_quorum,
        is_storage_failed: voter.is_storage_failed(),
        is_healthy: voter.fitness.is_fit(),
    }
}

fn current_role(node: &Node, is_acting: bool) -> CurrentRole {
    match (&node.role, node.voter.activity) {
        (Role::Master(_), _) if is_acting => CurrentRole::Master,
        (_, Activity::Acting { .. } | Activity::Stopping { .. }) => CurrentRole::Stopping,
        (Role::Master(_), Activity::Idle) => CurrentRole::Winner,
        (Role::Candidate(_), Activity::Idle) => CurrentRole::Candidate,
        (Role::Follower(_), Activity::Idle) => CurrentRole::Follower,
    }
}

fn address_of(voter: &NodeState, id: &NodeId) -> Label {
    let committed = voter.durable().committed.config.members.find(id);
    let member = committed.or_else(|| voter.members().find(id));
    member.map_or_else(|| "".into(), |member| member.address.clone())
}

fn peer(voter: &NodeState, member: &Member, now: Moment) -> PeerStatus {
    let dead_after = voter.dead_after();
    let known = voter.peers.get(&member.id);
    let heard = voter.peers.heard(&member.id, now, dead_after);
    let presence = known.map(|peer| &peer.presence);
    let is_voter = voter.counts(&voter.me, voter.durable().identity.storage);
    PeerStatus {
        id: member.id.clone(),
        address: member.address.clone(),
        role: member.role,
        storage: member.storage,
        reported_storage: presence.map(|presence| presence.storage),
        may_lead: member.may_lead(),
        is_heard: heard.is_some(),
        // Peers report only which voters they hear, so nothing can be concluded for other nodes.
        hears_us: if is_voter { heard.map(|peer| peer.hears_us) } else { None },
        last_heard: known.map(|peer| now.held_since(peer.last_heard)),
        streak: heard.map(|peer| now.held_since(peer.streak_start)),
        round_trip: heard.and_then(|peer| peer.round_trip),
        position: presence.map(|presence| presence.position),
        term: presence.map(|presence| presence.term),
        is_vote_ready: heard.map(|peer| peer.presence.is_vote_ready),
        undo: heard.and_then(|peer| peer.presence.undo).map(|report| report.state),
        last_undo: presence.map(last_undo),
        is_defunct: heard.is_some_and(|peer| peer.presence.is_defunct),
        release: voter.releases.get(&member.id).copied(),
        is_healthy: heard.map(|peer| peer.presence.is_healthy),
        freshness: heard.and_then(|peer| peer.presence.freshness),
        hold_off_left: heard.and_then(|peer| peer.hold_off_left(now)),
        follows: heard.and_then(|peer| peer.presence.follows.clone()),
        hears: heard.map_or_else(Vec::new, |peer| peer.presence.hears.to_vec()),
        is_clock_deviant: known.is_some_and(|peer| peer.is_clock_deviant()),
        clock: known.and_then(|peer| peer.clock_rate()),
    }
}

/// A peer has not cleaned up while anything that it ran as master is alive, whatever it reports.
fn last_undo(presence: &PeerState) -> UndoState {
    let reported = presence.undo.unwrap_or_default().state;
    if presence.is_stopping { reported.and(UndoState::Pending(Term::default())) } else { reported }
}

/// What would prevent the election of another master if the present one were lost now. Also if this
/// node were lost, which operators ask before they stop it.
fn blockers(node: &Node, now: Moment) -> Vec<FailoverBlocker> {
    let voter = &node.voter;
    let mut found = Vec::new();
    if voter.withdrawn.is_some() {
        found.push(FailoverBlocker::Withdrawn);
    } else if voter.is_storage_failed() {
        found.push(FailoverBlocker::StorageFailed);
    }
    let master = node.cluster_view.master.as_ref().map(|master| &master.id);
    let heard = |id: &NodeId| voter.peers.heard(id, now, voter.dead_after());
    let others: Vec<&Member> = voter
        .other_voters()
        .filter(|it| Some(&it.id) != master && heard(&it.id).is_some())
        .collect();
    let own = if master == Some(&voter.me) { None } else { voter.own_vote() };
    let remaining = others.len() + usize::from(own.is_some());
    let need = voter.members().majority();
    if remaining < need {
        found.push(FailoverBlocker::TooFewVoters { remaining, need });
    }
    for member in &others {
        if heard(&member.id).is_some_and(|peer| !peer.presence.is_vote_ready) {
            found.push(FailoverBlocker::NotVoteReady(member.id.clone()));
        }
    }
    if own.is_some() && !voter.is_vote_ready(now) && !voter.is_storage_failed() {
        found.push(FailoverBlocker::NotVoteReady(voter.me.clone()));
    }
    found.extend(succession::blocker(voter, others.iter().copied().chain(own), master, now));
    if let Some(master) = master {
        found.extend(apart(voter, master, now));
        if let Some(own) = own {
            found.extend(apart(voter, &own.id, now));
        }
    }
    found
}

/// Whether enough voters would be left without `lost`, but could not elect a master because too few
/// of them hear each other.
fn apart(voter: &NodeState, lost: &NodeId, now: Moment) -> Option<FailoverBlocker> {
    let mut left = Vec::new();
    for member in voter.members().voters().filter(|member| member.id != *lost) {
        let is_me = voter.own_vote().is_some_and(|own| own.id == member.id);
        if is_me || voter.heard(member, now).is_some() {
            left.push(member);
        }
    }
    let need = voter.members().majority();
    let reached = |one: &&Member| {
        left.iter().filter(|other| failing_direction(voter, one, other, now).is_none()).count()
    };
    let best = left.iter().copied().filter(|member| member.may_lead()).max_by_key(reached)?;
    if left.len() < need || reached(&best) >= need {
        return None;
    }
    let unheard = left.iter().find_map(|other| failing_direction(voter, best, other, now))?;
    Some(FailoverBlocker::Apart { without: lost.clone(), unheard })
}

/// A direction between two voters in which no messages arrive.
fn failing_direction(
    voter: &NodeState,
    one: &Member,
    other: &Member,
    now: Moment,
) -> Option<Unheard> {
    if one.id == other.id {
        return None;
    }
    if !hears(voter, one, other, now) {
        return Some(Unheard { speaker: other.id.clone(), listener: one.id.clone() });
    }
    if !hears(voter, other, one, now) {
        return Some(Unheard { speaker: one.id.clone(), listener: other.id.clone() });
    }
    None
}

/// Each voter reports the voters that it hears, and whose clocks can be relied on.
fn hears(voter: &NodeState, listener: &Member, speaker: &Member, now: Moment) -> bool {
    if listener.id != voter.me
        && let Some(peer) = voter.peers.get(&listener.id)
    {
        return peer.presence.hears.contains(&speaker.id);
    }
    voter.can_rely_on(speaker, now)
}
