//! Members that are waiting for their vote, and which connection is missing.

use std::collections::BTreeMap;

use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::pending_members::PendingMember;
use quorate_config::wire::control::NewcomerReport;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::status::{PeerStatus, Status};
use quorate_protocol::types::NodeId;

use crate::network::ConnectionStatus;

/// The members that are waiting for their vote according to `committed`, and what prevents it.
pub(crate) fn reports(
    committed: &Document,
    status: &Status,
    connections: &BTreeMap<NodeId, ConnectionStatus>,
) -> Vec<NewcomerReport> {
    let report = |newcomer: &PendingMember| {
        let member = committed.config.members.find(&newcomer.id)?;
        Some(NewcomerReport {
            id: newcomer.id.to_string(),
            becomes: newcomer.becomes.into(),
            approved: newcomer.is_approved,
            key: format!("SHA256:{}", member.pin),
            obstacle: obstacle(member, status, connections),
        })
    };
    ClusterDocument::of(committed).pending.newcomers.iter().filter_map(report).collect()
}

/// Which link keeps `newcomer` from its vote, as far as this node can tell, and what to do. A node
/// gets its vote only if messages flow both ways with every voter (R46).
pub(crate) fn obstacle(
    newcomer: &Member,
    status: &Status,
    connections: &BTreeMap<NodeId, ConnectionStatus>,
) -> Option<String> {
    let voters = || status.peers.iter().filter(|peer| peer.role != MemberRole::Observer);
    let Member { id, address, .. } = newcomer;
    let unlinked = |voter: &PeerStatus| {
        format!(
            "{} and {id} cannot connect to each other; open the port of one of them ({} or \
             {address}), or correct an address: quorate node set NODE address=HOST:PORT",
            voter.id, voter.address
        )
    };
    if *id == status.node {
        let is_up = |voter: &&PeerStatus| {
            voters().any(|other| other.is_heard && other.hears.contains(&voter.id))
        };
        return voters().find_map(|voter| {
            let seen = connections.get(&voter.id)?;
            match (voter.is_heard, seen.is_connected()) {
                (true, true) => None,
                (true, false) => Some(closed(id, &voter.id, &voter.address, &seen.link)),
                (false, true) => Some(closed(&voter.id, id, address, "no connection arrives")),
                (false, false) => Some(voter).filter(is_up).map(unlinked),
            }
        });
    }
    let peer = status.peers.iter().find(|peer| peer.id == *id && peer.is_heard)?;
    // When a connection comes up, every link works in one direction only for a moment.
    peer.streak.filter(|streak| *streak >= status.timing.dead_after() * 2)?;
    if let Some(seen) = connections.get(id).filter(|seen| !seen.is_connected()) {
        return Some(closed(&status.node, id, address, &seen.link));
    }
    let is_unheard =
        |voter: &&PeerStatus| voter.id != *id && voter.is_heard && !peer.hears.contains(&voter.id);
    voters().find(is_unheard).map(unlinked)
}

/// `from` cannot connect to `to`, although the other direction works. With this release on both,
/// that lasts only for a moment.
fn closed(from: &NodeId, to: &NodeId, address: &str, why: &str) -> String {
    // The reason already contains the address.
    let why = why.split(" (").next().unwrap_or(why);
    format!(
        "{from} cannot connect to {to} at {address}: {why}; upgrade both, open that port on {to}, \
         or correct its address: quorate node set {to} address=HOST:PORT"
    )
}

/// The message on a node that is no longer a member.
pub(crate) fn removal(accepted: &Document, node: &NodeId) -> Option<String> {
    let Document { config, revision, .. } = accepted;
    config.members.find(node).is_none().then(|| {
        format!(
            "{node} was removed from cluster {}: revision {revision} of cluster.yaml does not have \
             it. To let it take part again, run quorate invite on a member; here stop the daemon, \
             run quorate init --renew, then quorate join - and paste the token",
            config.name
        )
    })
}
