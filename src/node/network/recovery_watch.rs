//! Asks the voters of the clusters from which this one was recovered by force what became of them:
//! every second until this cluster has a master, then every few seconds, and soon after one of them
//! called. Once this cluster has ended, tells its own voters and the former ones instead (R101,
//! R103). `identity_checks` evaluates the answers.

use std::sync::Arc;
use std::time::Duration;

use quorate_config::wire::cluster_query::{ClusterAnswer, tag_of};
use quorate_config::wire::state_metadata::Former;
use quorate_protocol::durable::{Document, Identity};
use quorate_protocol::meeting::{ASK_EVERY, DecisionWait, NOTICE_EVERY, Tag, Verdict};
use quorate_protocol::membership::Member;
use quorate_system::clock::pause;
use quorate_system::failure::Failure;
use quorate_system::poll::Deadline;

use crate::network::cluster_query::{Found, Origin, OwnCluster, Question, ask_each};
use crate::network::identity_checks::recoveries::{ends_for, verdict};
use crate::network::state::NetworkState;
use crate::network::tls::Keys;

/// The shortest pause between two rounds. It is the only one before the cluster has had a master,
/// since the answers must be known before any node acts, and while a decision is awaited.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest duration of one round. A machine that is off must not delay the other answers long.
const ROUND_MAX: Duration = Duration::from_secs(3);

/// When the next round is due.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextRound {
    Soon,
    Later,
}

/// Runs until the network closes, or this disk is silenced for a reason of its own.
pub(crate) fn run(shared: &Arc<NetworkState>) {
    let checks = &shared.identity_checks;
    let started = Deadline::now();
    let mut wait = DecisionWait::default();
    while !shared.is_closing() && !checks.is_silenced() {
        let next = poll(shared, &mut wait, started).unwrap_or_else(|failure| {
            log::warn!("cannot query the former cluster: {}", failure.message);
            NextRound::Later
        });
        if next == NextRound::Later {
            checks.wait_for_news(ASK_EVERY.saturating_sub(PAUSE_MIN));
        }
        if !checks.is_silenced() {
            pause(PAUSE_MIN);
        }
    }
    // Nodes that are down or cut off have to hear it, too, whenever they return.
    while !shared.is_closing() && checks.has_ended() {
        let Some(state) = shared.delivery.cluster_state() else { return };
        let keys = shared.keyring.present_keys();
        let identity = shared.identity();
        announce_end(&keys, &identity, &state.accepted, &checks.formers(), &Origin::of(shared));
        pause(NOTICE_EVERY);
    }
}

/// One round.
fn poll(
    shared: &Arc<NetworkState>,
    wait: &mut DecisionWait,
    started: Deadline,
) -> Result<NextRound, Failure> {
    let Some(state) = shared.delivery.cluster_state() else { return Ok(NextRound::Soon) };
    let checks = &shared.identity_checks;
    let identity = shared.identity();
    let document = &state.accepted;
    if document.config.members.voter(&identity.node, identity.storage).is_none() {
        // This node takes part in no election. Once it votes, it asks at once.
        return Ok(NextRound::Soon);
    }
    let own = OwnCluster::running(shared, &state);
    let keys = shared.keyring.present_keys();
    let origin = Origin::of(shared);
    let mut formers = checks.formers();
    if formers.is_empty() {
        let question = Question::of(&identity, document);
        let others = others(&identity, document);
        for (_, found) in question.ask_all(&keys, &others, &origin, ROUND_MAX)? {
            if let Found::Answers(ClusterAnswer::Same(theirs)) = found {
                checks.learn_formers(theirs.formers);
            }
        }
        // Former clusters that it just learnt of are asked at once.
        let is_done = !own.recovery.awaits_first_master() && checks.formers().is_empty();
        return Ok(if is_done { NextRound::Later } else { NextRound::Soon });
    }
    for Former { keys, addresses, .. } in &mut formers {
        // A machine that has joined this cluster, and is connected as a member, has nothing to say.
        let has_joined = |pin| state.has_key(pin);
        addresses.retain(|id, _| {
            !(keys.get(id).copied().is_some_and(has_joined) && shared.has_session(id))
        });
    }
    let timeout = if own.recovery.awaits_first_master() { PAUSE_MIN } else { ROUND_MAX };
    let found = ask_former_voters(&keys, &identity, document, own, &formers, &origin, timeout)?;
    // Read again: of two recoveries that get their first masters at once, only one may end.
    let own = shared.delivery.cluster_state().map_or(own, |now| OwnCluster::running(shared, &now));
    match ends_for(&found, &own, wait, Deadline::now().since(started)) {
        Some(words) => checks.end_cluster(words),
        None => checks.report_rivals(&found),
    }
    let is_undecided = found.iter().any(|(_, found)| verdict(found) == Some(Verdict::Undecided));
    Ok(if own.recovery.awaits_first_master() || is_undecided {
        NextRound::Soon
    } else {
        NextRound::Later
    })
}

/// Asks each voter of `formers`, on behalf of the node `identity` of `own` with that document.
pub(crate) fn ask_former_voters(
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
    let mut found = ask_each(keys, for_former_voters(&question, formers), origin, timeout)?;
    // A member of this very cluster whose release cannot tell one recovery from another.
    found.retain(|(voter, found)| {
        let tells_nothing =
            matches!(found, Found::Answers(ClusterAnswer::Recovered { successor: None, .. }));
        let listed = document.config.members.find(&voter.id);
        !(tells_nothing && listed.is_some_and(|one| one.pins().any(|pin| pin == voter.pin)))
    });
    Ok(found)
}

/// Tells the other voters of this cluster, and those of `formers`, that it has ended.
pub(crate) fn announce_end(
    keys: &Keys,
    identity: &Identity,
    document: &Document,
    formers: &[Former],
    origin: &Origin,
) {
    let ended = Some(tag_of(identity.cluster));
    let notice = Question { ended, ..Question::of(identity, document) };
    let mut told = for_former_voters(&notice, formers);
    told.extend(others(identity, document).into_iter().map(|voter| (notice.clone(), voter)));
    if let Err(failure) = ask_each(keys, told, origin, ROUND_MAX) {
        log::warn!(
            "cannot notify the other voters that this cluster has ended: {}",
            failure.message
        );
    }
}

/// Tells the other voters of `document` that this cluster has yielded to that recovery. One that
/// misses it has no master from now on, and stays out when it meets the recovery itself.
pub(crate) fn announce_yield(shared: &Arc<NetworkState>, document: &Document, tag: Tag) {
    let identity = shared.identity();
    let notice = Question { yielded_to: Some(tag), ..Question::of(&identity, document) };
    let keys = shared.keyring.present_keys();
    let others = others(&identity, document);
    if let Err(failure) = notice.ask_all(&keys, &others, &Origin::of(shared), ROUND_MAX) {
        log::warn!("cannot notify the other voters that this cluster yields: {}", failure.message);
    }
}

/// `question` for each voter of `formers`, about that voter's cluster.
fn for_former_voters(question: &Question, formers: &[Former]) -> Vec<(Question, Member)> {
    let of = |former: &Former| {
        let about = Question { cluster: former.cluster, ..question.clone() };
        let others = former.voters().filter(|voter| voter.id != question.node);
        others.map(|voter| (about.clone(), voter)).collect::<Vec<_>>()
    };
    formers.iter().flat_map(of).collect()
}

fn others(identity: &Identity, document: &Document) -> Vec<Member> {
    document.config.members.voters().filter(|one| one.id != identity.node).cloned().collect()
}
