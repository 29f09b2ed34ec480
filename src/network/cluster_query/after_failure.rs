//! Finds out why a connection to another voter has failed over a key or a cluster id, by asking
//! that voter which cluster it belongs to. Two clusters may have been initialized with the same id,
//! or a forced recovery may have left this node behind.

use std::sync::Arc;

use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::Leadership;
use quorate_protocol::membership::Member;
use quorate_protocol::types::NodeId;
use quorate_storage::input_sink::ClusterState;
use quorate_wire::cluster_query::ClusterAnswer;
use rustls::ClientConfig;

use super::{Found, Origin, Question};
use crate::identity_checks::recoveries::Proved;
use crate::state::NetworkState;
use crate::{callback, tls};

/// Sends a cluster query to `peer`, which has authenticated with its expected key but has rejected
/// our key. The peer may belong to another cluster: one that was founded separately with the same
/// id, or one that a forced recovery has created.
pub(crate) fn query_after_refusal(
    shared: &Arc<NetworkState>,
    peer: &NodeId,
    address: &str,
    config: Arc<ClientConfig>,
) {
    let Some(state) = shared.delivery.cluster_state() else { return };
    let Some((member, question)) = question_of_voter(shared, &state, peer) else { return };

    let found = question.ask(member, config, address, &Origin::dialing(shared.sources()));
    shared.identity_checks.on_refusal(member, &question.document, &found);
    if let Found::Answers(ClusterAnswer::Recovered { .. }) = found {
        offer_to_recovery(shared, address);
    }
}

/// Sends a cluster query to the node that has answered at the address of `peer` with an unexpected
/// key. That node may still be `peer`, with a new key from a forced recovery of the cluster.
///
/// The query is skipped if `peer` is currently connected as a member, because it then still has its
/// old key.
pub(crate) fn query_after_wrong_key(shared: &Arc<NetworkState>, peer: &NodeId, address: &str) {
    let Some(state) = shared.delivery.cluster_state() else { return };
    if shared.has_session(peer) {
        return;
    }

    let Some((member, question)) = question_of_voter(shared, &state, peer) else { return };
    let Ok(config) = tls::calling_any_key(&shared.keyring.present_keys()) else { return };
    let Some(answer) = question.ask_any_key(member, config, address, &shared.sources()) else {
        return;
    };

    // The answer says that a forced recovery has replaced our cluster. That is weak evidence,
    // because its sender has an unknown key, and has only shown that it knows our storage id. So
    // act on it only if this node has had no master since it started (`NeverLed`), or is still
    // waiting for one (`Pending`).
    if matches!(state.standing.leadership, Leadership::NeverLed | Leadership::Pending) {
        shared.identity_checks.on_recovery(peer, &answer, Proved::StorageId);
    }
    offer_to_recovery(shared, address);
}

/// Opens a connection to the node at `address`, so that it can send a cluster query to this node.
/// Does nothing if this node is not a voter.
///
/// The other node belongs to a new cluster, which a forced recovery has created from ours. It has
/// to query each of our voters (R62), but may be unable to dial this one.
pub(crate) fn offer_to_recovery(shared: &Arc<NetworkState>, address: &str) {
    let hello = &shared.hello;
    let Some(state) = shared.delivery.cluster_state() else { return };

    let is_voter = state.accepted.config.members.voter(&hello.node, hello.storage).is_some();
    if is_voter {
        callback::offer(shared, address);
    }
}

/// Returns the entry of `peer` in cluster.yaml, and the query to send to it. Returns `None` unless
/// both `peer` and this node are voters.
fn question_of_voter<'a>(
    shared: &NetworkState,
    state: &'a ClusterState,
    peer: &NodeId,
) -> Option<(&'a Member, Question)> {
    let hello = &shared.hello;
    let members = &state.accepted.config.members;
    let member = members.find(peer).filter(|member| member.votes())?;
    let is_voter = members.voter(&hello.node, hello.storage).is_some();
    if !is_voter {
        return None;
    }

    let question = Question {
        cluster: hello.cluster,
        node: hello.node.clone(),
        storage: hello.storage,
        document: Lineage::of(&state.accepted),
        successor: None,
        lineage: Vec::new(),
        ended: None,
        yielded_to: None,
    };
    Some((member, question))
}
