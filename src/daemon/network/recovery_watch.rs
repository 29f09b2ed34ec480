//! Asks the voters of the clusters from which this one was recovered by force what became of them:
//! every second until this cluster has a master, then once a minute, and soon after one of them
//! called. A recovery beside a living majority, or beside another recovery, therefore ends soon
//! after the network heals. `identity_checks` evaluates the answers.

use std::net::SocketAddr;
use std::time::Duration;

use crate::daemon::network::cluster_query::{Found, OwnCluster, Question, ask_each};
use crate::daemon::network::state::NetworkState;
use crate::daemon::network::tls::Keys;
use crate::protocol::durable::{Document, Identity};
use crate::protocol::membership::Member;
use crate::protocol::recovery::Recovery;
use crate::system::clock::pause;
use crate::system::failure::Failure;
use crate::wire::cluster_query::ClusterAnswer;
use crate::wire::state_metadata::Former;

/// The interval once the cluster has had a master.
const EVERY: Duration = Duration::from_secs(60);
/// The shortest interval while members of a former cluster call this node.
const LEAST: Duration = Duration::from_secs(5);
/// The interval before that: the answers must be known before any node acts.
const UNTIL_LED_EVERY: Duration = Duration::from_secs(1);
/// The longest duration of one round after that.
const PATIENCE: Duration = Duration::from_secs(9);

/// Runs until the network closes, or this disk is silenced permanently.
pub(crate) fn run(shared: &NetworkState) {
    while !shared.is_closing() && !shared.identity_checks.has_ended() {
        let is_led = look(shared).unwrap_or_else(|failure| {
            log::warn!("cannot ask what became of the former cluster: {}", failure.message);
            true
        });
        if is_led {
            pause(LEAST);
            shared.identity_checks.wait_for_former(EVERY);
        } else {
            pause(UNTIL_LED_EVERY);
        }
    }
}

/// One round. Returns whether the cluster has had a master.
fn look(shared: &NetworkState) -> Result<bool, Failure> {
    let Some(state) = shared.delivery.cluster_state() else { return Ok(false) };
    let (hello, document) = (&shared.hello, &state.accepted);
    if document.config.members.voter(&hello.node, hello.storage).is_none() {
        // This node takes part in no election. Once it votes, it asks at once.
        return Ok(false);
    }
    let identity = Identity {
        cluster: hello.cluster,
        generation: hello.generation,
        node: hello.node.clone(),
        storage: hello.storage,
    };
    let recovery = Recovery::of(document);
    let keys = shared.keyring.present_keys();
    let formers = shared.identity_checks.formers();
    if formers.is_empty() {
        let others = document.config.members.voters().filter(|one| one.id != hello.node);
        let others: Vec<Member> = others.cloned().collect();
        let question = Question::of(&identity, document);
        for (_, found) in question.ask_all(&keys, &others, &shared.listening(), PATIENCE)? {
            if let Found::Answers(ClusterAnswer::Same(theirs)) = found {
                shared.identity_checks.learn_formers(theirs.formers);
            }
        }
        // Former clusters that it just learnt of are asked at once.
        return Ok(!recovery.is_unled() && shared.identity_checks.formers().is_empty());
    }
    let timeout = if recovery.is_unled() { UNTIL_LED_EVERY } else { PATIENCE };
    let asker = (&identity, document);
    let found = ask_former_voters(&keys, asker, &formers, &shared.listening(), timeout)?;
    for (voter, found) in found {
        shared.identity_checks.weigh_former_voter(&voter.id, &found, &recovery);
    }
    Ok(!recovery.is_unled())
}

/// Asks each voter of `formers`, on behalf of the node `identity` with that document.
///
/// # Errors
/// As [`ask_each`].
pub(crate) fn ask_former_voters(
    keys: &Keys,
    (identity, document): (&Identity, &Document),
    formers: &[Former],
    listening: &[SocketAddr],
    timeout: Duration,
) -> Result<Vec<(Member, Found)>, Failure> {
    let successor = OwnCluster {
        cluster: identity.cluster,
        generation: identity.generation,
        recovery: Recovery::of(document),
    };
    let question = Question { successor: Some(successor), ..Question::of(identity, document) };
    let of = |former: &Former| {
        let question = Question { cluster: former.cluster, ..question.clone() };
        let others = former.voters().filter(|voter| voter.id != identity.node);
        others.map(|voter| (question.clone(), voter)).collect::<Vec<_>>()
    };
    let mut found = ask_each(keys, formers.iter().flat_map(of).collect(), listening, timeout)?;
    // A member of this very cluster whose release cannot tell one recovery from another.
    found.retain(|(voter, found)| {
        let tells_nothing =
            matches!(found, Found::Answers(ClusterAnswer::Recovered { successor: None, .. }));
        let listed = document.config.members.find(&voter.id);
        !(tells_nothing && listed.is_some_and(|one| one.pins().any(|pin| pin == voter.pin)))
    });
    Ok(found)
}
