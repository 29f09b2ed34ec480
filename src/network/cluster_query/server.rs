//! Answers a cluster query, and acts on what the caller reports about its own cluster.
//!
//! Any node may send a query. If the query is about this node's cluster, how far the caller is
//! trusted depends on what it proves:
//!
//! | the caller proves | effect |
//! |---|---|
//! | nothing | it gets an answer, but is not told whether our cluster continues after a forced recovery |
//! | that it knows this node's storage id | this node acts on its reports about forced recoveries, as `Proved::StorageId` |
//! | that it has a member's key | this node also believes it if it says that our own cluster has shut down or given way |

use std::sync::Arc;

use quorate_protocol::founding::Lineage;
use quorate_protocol::meeting::{Claim, Leadership, Verdict};
use quorate_protocol::membership::Member;
use quorate_protocol::types::{Pin, StorageId};
use quorate_storage::input_sink::ClusterState;
use quorate_system::poll::Deadline;
use quorate_wire::cluster_query::{
    ClusterAnswer, ClusterQuery, SameCluster, disk_named, named, tag_of,
};
use rustls::pki_types::CertificateDer;

use super::OwnCluster;
use crate::identity_checks::recoveries::Proved;
use crate::keys::pin_of;
use crate::recovery_watch::announce_yield;
use crate::session::{Session, SessionError};
use crate::state::NetworkState;

/// Answers a cluster query on an incoming session, and acts on what the caller reports about its
/// own cluster.
pub(crate) fn receive(
    shared: &Arc<NetworkState>,
    mut session: Session,
    certificate: &CertificateDer<'_>,
    deadline: Deadline,
) -> Result<(), SessionError> {
    let pin = pin_of(certificate).map_err(SessionError::Tls)?;
    let query = session.receive_query::<ClusterQuery>(deadline)?;
    let number = session.number()?;

    // Check whether the caller knows this node's storage id, which proves that the caller has our
    // cluster.yaml. Knowing the cluster id would prove nothing, because that is not secret.
    let lists_us = query.yours == disk_named(shared.hello.storage, &number);

    let Some(state) = shared.delivery.cluster_state() else { return Err(SessionError::Closed) };
    let checks = &shared.identity_checks;
    let own = OwnCluster::of(&state.accepted, &state.committed);
    let former = checks.former(|id| query.cluster == named(id, &number));
    // Note whether our cluster has already given way to a new cluster from a forced recovery.
    // Answering the query below may cause it to give way, and that change has to be announced.
    let had_yielded = checks.yielded_to().is_some();

    // The query is about this node's cluster, about a cluster from which ours was recovered, or
    // about an unrelated cluster.
    let answer = if query.cluster == named(shared.hello.cluster, &number) {
        ClusterAnswer::Same(answer_about_own_cluster(shared, &state, &query, pin, lists_us))
    } else if let Some(former) = &former {
        let has_ended = checks.is_suspended();
        ClusterAnswer::Recovered {
            generation: own.generation,
            term: own.recovery.newest,
            successor: own.as_successor(&number, has_ended),
            // Return a hash of the caller's storage id, which appears only in the cluster.yaml of
            // the caller's cluster. That proves that this node was a member of that cluster.
            yours: former.disks.get(&query.node).map(|disk| disk_named(*disk, &number)),
        }
    } else {
        ClusterAnswer::Other
    };

    let sent = session.answer_query(&answer, deadline);
    session.send_close_notify();

    // The caller's cluster.yaml lists this node, but ours does not list the caller. Two separate
    // clusters may have been initialized with the same id.
    if let ClusterAnswer::Same(SameCluster { lists_you: false, document, .. }) = answer
        && lists_us
    {
        checks.on_second_founding(&query, &document);
    }

    // The caller's cluster was created by a forced recovery of a cluster from which ours also
    // descends. The two may be rivals.
    if let Some(theirs) = &query.successor
        && let Some(former) = &former
    {
        // The caller's cluster is no rival if it is our own cluster, or one from which ours was
        // recovered. In the second case, the conflict is resolved elsewhere, when this node queries
        // the voters of that older cluster (R105).
        let is_theirs = |id| theirs.cluster == named(id, &number);
        let is_rival = !is_theirs(own.cluster) && checks.former(is_theirs).is_none();
        if is_rival {
            checks.meet_other_recovery(&query.node, pin, former, theirs, &own);
        }
    }

    // Tell the other voters that our cluster has given way to a new cluster from a forced recovery.
    // Do so in two cases:
    // - This query has just caused it to give way.
    // - It gave way earlier, but this node still follows a master when the new cluster asks again.
    //   That master has evidently missed the news, perhaps because the new cluster cannot reach it.
    let should_repeat =
        query.successor.is_some() && state.standing.leadership == Leadership::Follower;
    if let Some(tag) = checks.yielded_to()
        && (!had_yielded || should_repeat)
    {
        announce_yield(shared, &state.accepted, tag);
    }

    sent
}

/// Answers a query about this node's own cluster. `pin` is the caller's key, and `lists_us` tells
/// whether the caller knows this node's storage id.
fn answer_about_own_cluster(
    shared: &NetworkState,
    state: &ClusterState,
    query: &ClusterQuery,
    pin: Pin,
    lists_us: bool,
) -> SameCluster {
    // Act on the query only if the caller has proved that it is or was a member. It can do so with
    // a member's key, or by knowing this node's storage id (`lists_us`).
    let has_member_key = state.has_key(pin);
    let verdict = if has_member_key {
        evaluate(shared, state, query, Proved::MemberKey)
    } else if lists_us {
        evaluate(shared, state, query, Proved::StorageId)
    } else {
        None
    };
    let has_given_way = matches!(verdict, Some(Verdict::Yields | Verdict::NoMaster));

    let lists_you = state.lines_of(pin, query.storage).next().is_some();
    let lists_you_as_voter = state.lines_of(pin, query.storage).any(Member::votes);

    SameCluster {
        // Reveal the storage id only to a caller that knows it already.
        storage: if lists_us { shared.hello.storage } else { StorageId([0; 16]) },
        lists_you,
        as_observer: lists_you && !lists_you_as_voter,
        master: if has_given_way { None } else { state.master.clone() },
        verdict,
        formers: if has_member_key { shared.identity_checks.formers() } else { Vec::new() },
        document: Lineage::of(&state.accepted),
    }
}

/// Acts on what an authenticated caller reports about a forced recovery: that the new cluster has
/// shut down permanently, or that our cluster has given way to it.
///
/// If the caller belongs to such a new cluster, returns the verdict on whether ours continues.
fn evaluate(
    shared: &NetworkState,
    state: &ClusterState,
    query: &ClusterQuery,
    proved: Proved,
) -> Option<Verdict> {
    let checks = &shared.identity_checks;
    let peer = &query.node;
    let has_member_key = proved == Proved::MemberKey;

    match query.ended {
        // The caller reports that the cluster `tag` has shut down permanently. That is not our
        // cluster, but one that a forced recovery had created from ours.
        Some(tag) if tag != tag_of(shared.hello.cluster) => {
            checks.on_ended_recovery(peer, tag, proved);
        }
        // The caller reports that our own cluster has shut down permanently. Believe that only from
        // a member, and only if our cluster was created by a forced recovery (its generation is
        // above 1). No other cluster ever shuts down.
        Some(_) if has_member_key && shared.hello.generation > 1 => checks.on_own_end(peer),
        Some(_) | None => {}
    }

    if has_member_key && let Some(tag) = query.yielded_to {
        checks.on_yield(peer, tag);
    }

    // Give a verdict on whether our cluster continues only if the caller's cluster was created from
    // ours by a forced recovery (`successor`). If this node is permanently barred from voting, its
    // verdict is always `NoMaster`.
    let theirs = query.successor.as_ref()?;
    if checks.is_suspended() {
        return Some(Verdict::NoMaster);
    }

    let claim = Claim { tag: theirs.tag, is_complete: theirs.is_complete, has_member_key };
    Some(checks.answer_recovery(peer, theirs.generation, state.standing, claim))
}
