//! The `recovery-watch` thread, which runs in a cluster that a forced recovery has created. It
//! detects whether the old cluster (the *former*) is still running, or whether a second recovery
//! has created a rival from it.
//!
//! The thread queries the old cluster's voters in rounds, and `identity_checks` evaluates the
//! answers. A round starts every second until our cluster has a master, and every few seconds after
//! that. A round also starts soon after an old voter has connected to this node.
//!
//! The answers may show that our cluster has to shut down for good (*end*). The thread then stops
//! querying, and instead keeps announcing the shutdown to the voters of both clusters (R101, R103).

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::meeting::{ASK_EVERY, DecisionWait, NOTICE_EVERY, Tag, Verdict};
use quorate_protocol::membership::Member;
use quorate_system::clock::pause;
use quorate_system::failure::Failure;
use quorate_system::poll::Deadline;
use quorate_wire::cluster_query::{ClusterAnswer, tag_of};
use quorate_wire::state_metadata::Former;

use crate::cluster_query::{Found, Origin, OwnCluster, Question, ask_each};
use crate::identity_checks::recoveries::{ends_for, verdict};
use crate::state::NetworkState;
use crate::tls::Keys;

/// The minimum pause between two rounds of queries to the voters of the old cluster, after a forced
/// recovery.
///
/// This short pause is used while the answers are urgent:
///
/// - until the new cluster has its first master, because that master needs the answers before it
///   starts services;
/// - while the old cluster's master is still deciding whether to give way to the new cluster.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The timeout of one round of queries. It is short, so that a machine that is switched off does
/// not hold up the other answers for long.
const ROUND_MAX: Duration = Duration::from_secs(3);

/// When to start the next round of queries to the voters of the old cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextRound {
    /// After `PAUSE_MIN`.
    Soon,
    /// The next round is due after `ASK_EVERY`, or earlier if a member of an old cluster connects.
    Later,
}

/// Runs the `recovery-watch` thread until the network closes.
///
/// After a forced recovery, the thread keeps querying the old cluster, until this node is
/// permanently suspended from voting. If the reason for the suspension is that the new cluster has
/// shut down for good, the thread then keeps announcing that shutdown. Otherwise it exits.
pub(crate) fn run(shared: &Arc<NetworkState>) {
    let checks = &shared.identity_checks;
    let started = Deadline::now();
    let mut wait = DecisionWait::default();

    // Keep querying the voters of the old cluster. Stop when the network closes, or when this node
    // is permanently suspended from voting.
    while !shared.is_closing() && !checks.is_suspended() {
        let next = poll(shared, &mut wait, started).unwrap_or_else(|failure| {
            log::warn!("cannot query the former cluster: {}", failure.message);
            NextRound::Later
        });

        if next == NextRound::Later {
            checks.wait_for_news(ASK_EVERY.saturating_sub(PAUSE_MIN));
        }
        if !checks.is_suspended() {
            pause(PAUSE_MIN);
        }
    }

    // If this cluster has shut down for good, keep announcing that, so that nodes which are down or
    // unreachable learn of it when they return.
    while !shared.is_closing() && checks.has_ended() {
        let Some(state) = shared.delivery.cluster_state() else { return };
        let keys = shared.keyring.present_keys();
        let identity = shared.identity();
        announce_end(&keys, &identity, &state.accepted, &checks.formers(), &Origin::of(shared));
        pause(NOTICE_EVERY);
    }
}

/// Runs one round of queries, in a cluster that a forced recovery has created. Asks the old
/// cluster's voters about their state, and shuts our cluster down if it must give way. Returns how
/// soon the next round should follow.
///
/// If the old cluster has a master, that master decides which cluster continues. `wait` tracks how
/// long this node has waited for the decision, measured from `started`.
fn poll(
    shared: &Arc<NetworkState>,
    wait: &mut DecisionWait,
    started: Deadline,
) -> Result<NextRound, Failure> {
    // The cluster state is available only while the node is running.
    let Some(state) = shared.delivery.cluster_state() else { return Ok(NextRound::Soon) };
    let checks = &shared.identity_checks;
    let identity = shared.identity();
    let document = &state.accepted;
    if document.config.members.voter(&identity.node, identity.storage).is_none() {
        // Only voters query the old cluster. Check again soon, in case this node becomes one.
        return Ok(NextRound::Soon);
    }

    let own = OwnCluster::of(&state.accepted, &state.committed);
    let keys = shared.keyring.present_keys();
    let origin = Origin::of(shared);
    let mut formers = checks.formers();

    // Our cluster was recovered by force from older clusters, but this node does not know which
    // ones. Ask the other voters of our cluster for the list.
    if formers.is_empty() {
        let question = Question::of(&identity, document);
        let others = other_voters(&identity, document);
        for (_, found) in question.ask_all(&keys, &others, &origin, ROUND_MAX)? {
            if let Found::Answers(ClusterAnswer::Same(theirs)) = found {
                checks.learn_formers(theirs.formers);
            }
        }
        // Start the next round soon if the cluster still needs its first master, or if this node
        // has just learned of former clusters to query.
        let is_urgent = own.recovery.awaits_first_master() || !checks.formers().is_empty();
        return Ok(if is_urgent { NextRound::Soon } else { NextRound::Later });
    }

    // Skip each old voter that has since joined this cluster and is connected to this node. It has
    // forgotten the old cluster, so there is nothing to ask it.
    for Former { keys: old_pins, addresses, .. } in &mut formers {
        addresses.retain(|voter, _| {
            let has_joined = old_pins.get(voter).is_some_and(|pin| state.has_key(*pin));
            !(has_joined && shared.has_session(voter))
        });
    }

    // The first master of a recovered cluster must wait for these queries before it starts
    // services. So keep the timeout short until a master has been elected. `PAUSE_MIN` happens to
    // have a suitable length.
    let timeout = if own.recovery.awaits_first_master() { PAUSE_MIN } else { ROUND_MAX };
    let found = ask_former_voters(&keys, &identity, document, own, &formers, &origin, timeout)?;

    // Read our cluster's state again, because it may have elected its first master during the
    // queries.
    //
    // That matters if two forced recoveries have created rival clusters. A cluster without a master
    // shuts down if its rival has one. Suppose that both have just elected a master. With stale
    // state, each would think that it has none, and both would shut down.
    let own = match shared.delivery.cluster_state() {
        Some(fresh) => OwnCluster::of(&fresh.accepted, &fresh.committed),
        None => own,
    };
    match ends_for(&found, &own, wait, Deadline::now().since(started)) {
        Some(reason) => checks.end_cluster(reason),
        None => checks.report_rivals(&found),
    }

    let is_old_master_undecided =
        found.iter().any(|(_, answer)| verdict(answer) == Some(Verdict::Undecided));
    let is_urgent = own.recovery.awaits_first_master() || is_old_master_undecided;
    Ok(if is_urgent { NextRound::Soon } else { NextRound::Later })
}

/// Queries every voter of the old clusters in `formers`, and returns the answers.
///
/// `identity` and `document` are the asking node and its cluster.yaml. `own` describes its cluster,
/// which a forced recovery has created from those old clusters.
pub fn ask_former_voters(
    keys: &Keys,
    identity: &Identity,
    document: &Document,
    own: OwnCluster,
    formers: &[Former],
    origin: &Origin,
    timeout: Duration,
) -> Result<Vec<(Member, Found)>, Failure> {
    let question = Question {
        successor: Some(own),
        lineage: formers.iter().map(|former| former.cluster).collect(),
        ..Question::of(identity, document)
    };

    ask_each(keys, for_former_voters(&question, formers), origin, timeout)
}

/// Announces that this cluster, which a forced recovery has created, has shut down for good. The
/// notice goes to this cluster's other voters, and to the voters of the old clusters in `formers`.
pub fn announce_end(
    keys: &Keys,
    identity: &Identity,
    document: &Document,
    formers: &[Former],
    origin: &Origin,
) {
    let ended = Some(tag_of(identity.cluster));
    let notice = Question { ended, ..Question::of(identity, document) };
    let mut notices = for_former_voters(&notice, formers);
    for voter in other_voters(identity, document) {
        notices.push((notice.clone(), voter));
    }

    if let Err(failure) = ask_each(keys, notices, origin, ROUND_MAX) {
        log::warn!(
            "cannot notify the other voters that this cluster has ended: {}",
            failure.message
        );
    }
}

/// Tells the other voters in `document` that this cluster has given way to a new one, which a
/// forced recovery has created. `tag` identifies the new cluster.
///
/// It does no harm if a voter misses the notice. The old master stops in any case. A voter without
/// a master withdraws from elections as soon as any node tells it of the new cluster.
pub(crate) fn announce_yield(shared: &Arc<NetworkState>, document: &Document, tag: Tag) {
    let identity = shared.identity();
    let notice = Question { yielded_to: Some(tag), ..Question::of(&identity, document) };
    let keys = shared.keyring.present_keys();
    let others = other_voters(&identity, document);
    if let Err(failure) = notice.ask_all(&keys, &others, &Origin::of(shared), ROUND_MAX) {
        log::warn!("cannot notify the other voters that this cluster yields: {}", failure.message);
    }
}

/// Prepares the queries to the voters of `formers`, the old clusters from which ours was recovered.
/// Returns each voter other than this node, paired with a copy of `question` that names the voter's
/// cluster.
fn for_former_voters(question: &Question, formers: &[Former]) -> Vec<(Question, Member)> {
    let mut questions = Vec::new();
    for former in formers {
        let about_former = Question { cluster: former.cluster, ..question.clone() };
        for voter in former.voters().filter(|voter| voter.id != question.node) {
            questions.push((about_former.clone(), voter));
        }
    }
    questions
}

fn other_voters(identity: &Identity, document: &Document) -> Vec<Member> {
    document.config.members.voters().filter(|voter| voter.id != identity.node).cloned().collect()
}
