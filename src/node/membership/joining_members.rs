//! Explains why a new member is still an observer, by finding the missing connection that prevents
//! its promotion. Also reports the nodes of `--peers` that have never joined.

use std::collections::BTreeMap;

use quorate_network::ConnectionStatus;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::{EARLIER_LEASE, Member, MemberRole};
use quorate_protocol::status::{PeerStatus, Status};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::names::listed;
use quorate_settings::pending_members::{NEVER, PendingMember};
use quorate_wire::codes::Code;
use quorate_wire::control::NewcomerReport;
use quorate_wire::findings::Finding;

/// Returns a report for each member that is waiting to be promoted, with the obstacle if one is
/// known.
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

/// Returns the new members whose promotion is approved.
pub(super) fn approved(committed: &Document) -> impl Iterator<Item = &PendingMember> {
    ClusterDocument::of(committed).pending.newcomers.iter().filter(|newcomer| newcomer.is_approved)
}

/// Returns a notice if this node is master, and promotes no member until an earlier lease has ended
/// (R304).
pub(crate) fn wait_for_lease(committed: &Document, status: &Status) -> Option<Finding> {
    let seconds = status.lease_shortfall?.as_millis().div_ceil(1_000).max(1);
    approved(committed).next()?;

    let message = format!("New nodes can get a vote in about {seconds} s");
    let finding = Finding::expected(Code::NodeJoining, message, "that needs no command");
    Some(finding.with_detail(&format!(": {EARLIER_LEASE}")).about("lease"))
}

/// Returns a notice if nodes of `--peers` have never joined. They are recognized by their
/// invitations, which do not expire. Every founding passes through this state, so it is no risk.
pub(crate) fn unfinished_founding(committed: &Document) -> Option<Finding> {
    let mut names = Vec::new();
    let mut remedies = Vec::new();
    for invite in &ClusterDocument::of(committed).pending.invites {
        if let Some(name) = &invite.name
            && invite.until == NEVER
            && committed.config.members.find(name).is_none()
        {
            names.push(name.as_str());
            remedies.push(format!("quorate invite --revoke {} gives {name} up", invite.id));
        }
    }

    let verb = match names.len() {
        0 => return None,
        1 => "has",
        _ => "have",
    };
    let message = format!("{} {verb} not joined yet", listed(&names));
    let advice = format!(
        "run all nodes with the list and the secret of the founding; {}",
        remedies.join("; ")
    );
    Some(Finding::expected(Code::NodeJoining, message, advice).about("listed"))
}

/// Returns a message that names the missing connection which prevents the promotion of `newcomer`,
/// with advice. Returns `None` if this node knows of no such connection.
///
/// A node is promoted only if messages flow in both directions between it and every voter (R46).
pub(crate) fn obstacle(
    newcomer: &Member,
    status: &Status,
    connections: &BTreeMap<NodeId, ConnectionStatus>,
) -> Option<String> {
    if newcomer.id == status.node {
        return own_obstacle(newcomer, status, connections);
    }

    let Member { id, address, .. } = newcomer;
    let peer = status.peers.iter().find(|peer| peer.id == *id && peer.is_heard)?;

    // Report nothing until the newcomer has been reachable for twice the failure timeout. It is
    // normal for a new node to be connected in only one direction at first.
    let reachable_for = peer.streak?;
    if reachable_for < status.timing.dead_after() * 2 {
        return None;
    }

    // This node receives messages from the newcomer, but cannot connect to it.
    if let Some(connection) = connections.get(id)
        && !connection.is_connected()
    {
        return Some(one_way_message(&status.node, id, address, &connection.link));
    }

    // Look for a voter that is up, but whose messages do not reach the newcomer.
    let unlinked = voters(status)
        .find(|voter| voter.id != *id && voter.is_heard && !peer.hears.contains(&voter.id))?;
    Some(no_link_message(unlinked, newcomer))
}

/// Like `obstacle`, for the case that this node itself is the new member. Returns a message about a
/// missing connection between this node and a voter, if there is one.
fn own_obstacle(
    newcomer: &Member,
    status: &Status,
    connections: &BTreeMap<NodeId, ConnectionStatus>,
) -> Option<String> {
    let Member { id, address, .. } = newcomer;

    for voter in voters(status) {
        let Some(connection) = connections.get(&voter.id) else { continue };
        let can_receive = voter.is_heard;
        let can_send = connection.is_connected();

        if can_receive && !can_send {
            return Some(one_way_message(id, &voter.id, &voter.address, &connection.link));
        }
        if can_send && !can_receive {
            return Some(one_way_message(&voter.id, id, address, "no connection arrives"));
        }

        // If neither direction works, the voter may simply be down. Report a network problem only
        // if another voter receives messages from that voter, which proves that it is running.
        if !can_send && is_reached_by_a_voter(voter, status) {
            return Some(no_link_message(voter, newcomer));
        }
    }
    None
}

/// Returns the peers that are voters or witnesses.
fn voters(status: &Status) -> impl Iterator<Item = &PeerStatus> {
    status.peers.iter().filter(|peer| peer.role != MemberRole::Observer)
}

/// Returns whether a reachable voter reports that it receives messages from `peer`.
fn is_reached_by_a_voter(peer: &PeerStatus, status: &Status) -> bool {
    voters(status).any(|voter| voter.is_heard && voter.hears.contains(&peer.id))
}

/// Returns the message for a `voter` and a `newcomer` that have no connection in either direction.
fn no_link_message(voter: &PeerStatus, newcomer: &Member) -> String {
    let Member { id, address, .. } = newcomer;
    format!(
        "{} and {id} cannot connect to each other; open the port of one of them ({} or \
         {address}), or correct an address: quorate node set NODE address=HOST:PORT",
        voter.id, voter.address
    )
}

/// Returns the message for a link on which `from` cannot connect to `to`, although the other
/// direction works.
fn one_way_message(from: &NodeId, to: &NodeId, address: &str, why: &str) -> String {
    // Strip the address from `why`, because the message below already contains it.
    let why = why.split(" (").next().unwrap_or(why);
    format!(
        "{from} cannot connect to {to} at {address}: {why}; open that port on {to}, or \
         correct its address: quorate node set {to} address=HOST:PORT"
    )
}
