//! Builds the read-only status of a node.
//!
//! A peer's `presence` is the state that the peer has last reported.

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

/// Returns the status of `node` at `now`.
pub(crate) fn of(node: &Node, now: Moment) -> Status {
    let state = &node.state;
    let durable = state.durable();
    let config = &durable.committed.config;
    let master = node.cluster_view.master.as_ref();
    let acting_until = match state.safety.activity {
        Activity::Acting { until, .. } if !now.may_have_reached(until) => Some(until),
        Activity::Acting { .. } | Activity::Idle | Activity::Stopping { .. } => None,
    };

    Status {
        at: now,
        node: state.me.clone(),
        storage: durable.identity.storage,
        cluster_name: config.name.clone(),
        cluster: durable.identity.cluster,
        generation: durable.identity.generation,
        current_role: current_role(node, acting_until.is_some()),
        term: durable.term,
        master: master.map(|master| KnownMaster {
            id: master.id.clone(),
            address: address_of(state, &master.id),
            term: master.term,
            master_source: master.master_source.clone(),
        }),
        since: now.held_since(node.cluster_view.since),
        reason: node.cluster_view.reason.clone(),
        predecessor: node.cluster_view.predecessor.clone(),
        changes: node.cluster_view.changes,
        acting_until,
        lease_left: node.lease_left(now),
        lease_shortfall: match &node.role {
            Role::Master(master) if master.is_settled() => master.lease_shortfall(state, now),
            Role::Master(_) | Role::Follower(_) | Role::Candidate(_) => None,
        },
        promise: state.running_promise(now).and_then(|promise| {
            let left = promise.remaining(now)?;
            Some((promise.master.clone(), left))
        }),
        quiet_left: state.quiet_left(now),
        is_storage_failed: state.is_storage_failed(),
        withdrawn: state.safety.withdrawn.clone(),
        undo: state.undo.state,
        has_fence: state.undo.has_fence,
        is_forced: state.forced_term == Some(durable.term),
        stopping_master: node.stopping_master(now).cloned(),
        awaits_copy: state.is_comparing_for_handover(now),
        unwritable_voter: unwritable_voter(node, now),
        fitness: state.fitness.clone(),
        has_given_up: state.has_given_up,
        has_failed_to_undo: state.has_failed_to_undo,
        next_step: master.and_then(|master| state.next_step_of(&master.id, now)),
        hold_off_left: state.hold_off_left(now),
        failback: master.and_then(|master| state.failback_by(&master.id, now)),
        fault: state.standing_fault(now).cloned(),
        quorum_have: state.reachable_voter_count(now),
        quorum_need: state.members().majority(),
        accepted: durable.accepted.position,
        committed: durable.committed.position,
        revision: durable.committed.revision,
        peers: state.known_members().iter().map(|member| peer(state, member, now)).collect(),
        blockers: blockers(node, now),
        has_lag_limit: state.lag_limit().is_some(),
        loss: state.own_loss(),
        policy: config.election.policy,
        moves_by_itself: config.moves_by_itself() && durable.accepted.config.moves_by_itself(),
        suspension: state.is_suspended().then(|| suspension(node, now)),
        timing: state.timing(),
        promise_asked: (state.promise_length(), state.promise_reason()),
    }
}

/// Returns whether all nodes have stopped their services for a maintenance. This requires two
/// things:
///
/// - A new master has been elected, and runs nothing. The election proves that every earlier lease
///   has expired, and programs stop before their lease expires (P6).
/// - No reachable node reports that it is still stopping. This catches a process that cannot be
///   killed, and so has outlived its lease.
fn suspension(node: &Node, now: Moment) -> Suspension {
    let state = &node.state;
    let has_idle_master = match &node.role {
        Role::Master(master) => master.is_settled(),
        // This node is not the master, so check the node that it has promised to support. That node
        // counts as an idle master if it runs no services, and has committed cluster.yaml in its
        // own term.
        Role::Follower(_) | Role::Candidate(_) => {
            state.running_promise(now).is_some_and(|promise| {
                let committed_term = state.durable().committed.position.term;
                !promise.is_acting && promise.term == committed_term
            })
        }
    };

    let mut reachable = state.peers.all_heard(now, state.dead_after());
    let have_all_stopped = state.safety.activity == Activity::Idle
        && !reachable.any(|(_, peer)| peer.presence.is_stopping);
    if has_idle_master && have_all_stopped { Suspension::Complete } else { Suspension::Stopping }
}

/// Returns the most frequently read status fields of `node`. The role is evaluated at `now`, and
/// the other fields are as of the last step.
pub(crate) fn summary(node: &Node, now: Moment) -> StatusSummary {
    let state = &node.state;
    let is_acting = match state.safety.activity {
        Activity::Acting { until, .. } => !now.may_have_reached(until),
        Activity::Idle | Activity::Stopping { .. } => false,
    };

    StatusSummary {
        current_role: current_role(node, is_acting),
        term: state.durable().term,
        master: node.cluster_view.master.as_ref().map(|master| master.id.clone()),
        has_quorum: node.cluster_view.has_quorum,
        is_storage_failed: state.is_storage_failed(),
        is_healthy: state.fitness.is_fit(),
    }
}

/// Returns the role to show in the status. `is_acting` is whether this node runs the services under
/// a lease that has not expired. A node that runs them with an expired lease is shown as stopping.
fn current_role(node: &Node, is_acting: bool) -> CurrentRole {
    match (&node.role, node.state.safety.activity) {
        (Role::Master(_), _) if is_acting => CurrentRole::Master,
        (_, Activity::Acting { .. } | Activity::Stopping { .. }) => CurrentRole::Stopping,
        (Role::Master(_), Activity::Idle) => CurrentRole::Winner,
        (Role::Candidate(_), Activity::Idle) => CurrentRole::Candidate,
        (Role::Follower(_), Activity::Idle) => CurrentRole::Follower,
    }
}

/// Returns the address of `id` from the committed cluster.yaml, or else from the accepted one.
/// Returns an empty string if neither lists the node.
fn address_of(state: &NodeState, id: &NodeId) -> Label {
    let committed = state.durable().committed.config.members.find(id);
    let member = committed.or_else(|| state.members().find(id));
    member.map_or_else(|| "".into(), |member| member.address.clone())
}

/// Returns the status of the peer `member`. Fields that must be current are set only while the peer
/// is reachable.
fn peer(state: &NodeState, member: &Member, now: Moment) -> PeerStatus {
    let dead_after = state.dead_after();
    let last_known = state.peers.get(&member.id);
    let reachable = state.peers.heard(&member.id, now, dead_after);
    let presence = last_known.map(|peer| &peer.presence);
    let is_voter = state.is_voter_with_disk(&state.me, state.durable().identity.storage);

    PeerStatus {
        id: member.id.clone(),
        address: member.address.clone(),
        role: member.role,
        storage: member.storage,
        reported_storage: presence.map(|presence| presence.storage),
        may_lead: member.may_lead(),
        is_heard: reachable.is_some(),
        // Peers report only which voters they can reach. If this node is not a voter, it cannot
        // tell whether the peer receives its messages.
        hears_us: if is_voter { reachable.map(|peer| peer.hears_us) } else { None },
        last_heard: last_known.map(|peer| now.held_since(peer.last_heard)),
        streak: reachable.map(|peer| now.held_since(peer.streak_start)),
        round_trip: reachable.and_then(|peer| peer.round_trip),
        position: presence.map(|presence| presence.position),
        term: presence.map(|presence| presence.term),
        is_vote_ready: reachable.map(|peer| peer.presence.is_vote_ready),
        undo: reachable.map(|peer| peer.presence.undo.state),
        last_undo: presence.map(last_undo),
        is_defunct: presence.is_some_and(|presence| presence.is_defunct),
        release: state.safety.releases.get(&member.id).copied(),
        is_healthy: reachable.map(|peer| peer.presence.is_healthy),
        freshness: reachable.and_then(|peer| peer.presence.freshness),
        hold_off_left: reachable.and_then(|peer| peer.hold_off_left(now)),
        follows: reachable.and_then(|peer| peer.presence.follows.clone()),
        hears: reachable.map_or_else(Vec::new, |peer| peer.presence.hears.to_vec()),
        is_clock_deviant: last_known.is_some_and(|peer| peer.is_clock_deviant()),
        clock: last_known.and_then(|peer| peer.clock_rate()),
    }
}

/// Returns a voter whose disk keeps the lease owner from committing: the owner itself, or a voter
/// that it needs for a majority.
fn unwritable_voter(node: &Node, now: Moment) -> Option<NodeId> {
    let state = &node.state;
    let owner = node.lease_owner(now)?;

    let cannot_write = |voter: &&Member| {
        if voter.id == state.me {
            // If there are other voters, such a stop soon ends (R179).
            let hands_over =
                state.safety.activity.is_stopping() && state.other_voters().next().is_some();
            return !state.does_write_promptly(now) && !hands_over;
        }
        // Apart from its disk, only a stop or a recent start keeps a voter from voting.
        state
            .heard(voter, now)
            .is_some_and(|it| !it.presence.is_vote_ready && !it.presence.is_stopping)
            && !state.has_restarted_since(&voter.id, now.before(state.dead_after()))
    };
    let unwritable: Vec<_> =
        state.members().voters().filter(cannot_write).map(|it| &it.id).collect();

    if unwritable.contains(&&owner) {
        return Some(owner);
    }
    let writable = state.reachable_voter_count(now).saturating_sub(unwritable.len());
    unwritable.first().filter(|_| writable < state.members().majority()).map(|id| (*id).clone())
}

/// Returns the cleanup state from a peer's last report. If the peer is still stopping the programs
/// that it ran as master, the cleanup counts as unfinished, even if the peer reports it as done.
fn last_undo(presence: &PeerState) -> UndoState {
    let reported = presence.undo.state;
    if presence.is_stopping { reported.and(UndoState::Pending(Term::default())) } else { reported }
}

/// Returns the problems that would prevent the election of a new master if the current master
/// failed now.
///
/// The result also includes broken links that would prevent an election if this node failed,
/// because operators check the status before they stop a node.
fn blockers(node: &Node, now: Moment) -> Vec<FailoverBlocker> {
    let state = &node.state;
    let mut blockers = Vec::new();
    if state.safety.withdrawn.is_some() {
        blockers.push(FailoverBlocker::Withdrawn);
    } else if state.is_storage_failed() {
        blockers.push(FailoverBlocker::StorageFailed);
    }

    // Count the reachable voters that would remain without the master.
    let master = node.cluster_view.master.as_ref().map(|master| &master.id);
    let reachable_peer = |id: &NodeId| state.peers.heard(id, now, state.dead_after());
    let others: Vec<&Member> = state
        .other_voters()
        .filter(|it| Some(&it.id) != master && reachable_peer(&it.id).is_some())
        .collect();
    let own_member = if master == Some(&state.me) { None } else { state.own_vote() };
    let remaining = others.len() + usize::from(own_member.is_some());
    let need = state.members().majority();
    if remaining < need {
        blockers.push(FailoverBlocker::TooFewVoters { remaining, need });
    }

    // Report the remaining voters that are unable to vote at present. Skip this node if its disk
    // has failed, because that was reported above.
    for member in &others {
        if reachable_peer(&member.id).is_some_and(|peer| !peer.presence.is_vote_ready) {
            blockers.push(FailoverBlocker::NotVoteReady(member.id.clone()));
        }
    }
    if own_member.is_some() && !state.is_vote_ready(now) && !state.is_storage_failed() {
        blockers.push(FailoverBlocker::NotVoteReady(state.me.clone()));
    }

    // Check that some remaining voter could lead, and that enough voters can reach each other.
    blockers.extend(succession::blocker(
        state,
        others.iter().copied().chain(own_member),
        master,
        now,
    ));
    if let Some(master) = master {
        blockers.extend(connectivity_blocker(state, master, now));
        if let Some(own_member) = own_member {
            blockers.extend(connectivity_blocker(state, &own_member.id, now));
        }
    }

    blockers
}

/// Checks whether network problems would prevent an election if the node `lost` failed. Returns a
/// blocker if a majority of the voters would remain, but too few of them can reach each other.
fn connectivity_blocker(state: &NodeState, lost: &NodeId, now: Moment) -> Option<FailoverBlocker> {
    let mut remaining = Vec::new();
    for member in state.members().voters().filter(|member| member.id != *lost) {
        let is_me = state.own_vote().is_some_and(|own| own.id == member.id);
        if is_me || state.heard(member, now).is_some() {
            remaining.push(member);
        }
    }

    let need = state.members().majority();
    if remaining.len() < need {
        return None;
    }

    // Find the possible master that has working links to the most remaining voters.
    let count_links = |candidate: &Member| {
        remaining
            .iter()
            .filter(|other| failing_direction(state, candidate, other, now).is_none())
            .count()
    };
    let candidates = remaining.iter().copied().filter(|member| member.may_lead());
    let best = candidates.max_by_key(|candidate| count_links(candidate))?;
    if count_links(best) >= need {
        return None;
    }

    // Report the first broken link between the best-connected candidate and another remaining
    // voter.
    let unheard = remaining.iter().find_map(|other| failing_direction(state, best, other, now))?;
    Some(FailoverBlocker::Apart { without: lost.clone(), unheard })
}

/// Returns a direction in which messages between the two voters do not arrive, or `None` if both
/// directions work.
fn failing_direction(
    state: &NodeState,
    one: &Member,
    other: &Member,
    now: Moment,
) -> Option<Unheard> {
    if one.id == other.id {
        return None;
    }

    if !hears(state, one, other, now) {
        return Some(Unheard { speaker: other.id.clone(), listener: one.id.clone() });
    }
    if !hears(state, other, one, now) {
        return Some(Unheard { speaker: one.id.clone(), listener: other.id.clone() });
    }
    None
}

/// Returns whether `listener` receives the messages of `speaker`. Returns false if the clock of
/// `speaker` is unreliable.
///
/// The answer comes from the listener's last report. If there is no report, or if `listener` is
/// this node, this node's own view of `speaker` is used.
fn hears(state: &NodeState, listener: &Member, speaker: &Member, now: Moment) -> bool {
    if listener.id != state.me
        && let Some(peer) = state.peers.get(&listener.id)
    {
        return peer.presence.hears.contains(&speaker.id);
    }
    state.can_rely_on(speaker, now)
}
