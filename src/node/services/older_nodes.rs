//! Ensures that a node whose release is too old to run services is master only as a last resort.
//!
//! The old node does not know that it is unsuitable, so the other nodes have to act. They count it
//! as unhealthy. If it is master already, the best-ranked fit node asks it to hand over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use log::Level;
use quorate_protocol::effects::ClientRequest;
use quorate_protocol::types::NodeId;
use quorate_system::logger::repeated;
use quorate_system::poll::Deadline;
use quorate_wire::hello::FeatureLevel;

use crate::core::driver::{Driver, View};
use crate::network::ConnectionStatus;

/// The interval between handover requests to a master whose release cannot run services.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// Returns the members whose latest handshake showed a release that cannot run services.
pub(super) fn find(connections: &BTreeMap<NodeId, ConnectionStatus>) -> BTreeSet<NodeId> {
    let is_older = |level| level < FeatureLevel::SERVICES;
    let older = connections.iter().filter(|(_, it)| it.peer_info.level.is_some_and(is_older));
    older.map(|(id, _)| id.clone()).collect()
}

/// Asks the master to hand over to this node if the master's release cannot run services. Call this
/// only if this node has a service to run.
///
/// `next` is the earliest time for another request. Returns when to call this function again, or
/// `None` if there is no master with such an old release.
pub(super) fn take_over(driver: &Driver, next: &mut Deadline) -> Option<Deadline> {
    let older = find(&driver.connections());
    if older.is_empty() {
        return None;
    }

    let View { status, ranking, .. } = driver.view();
    let master = status.master.as_ref().filter(|it| older.contains(&it.id))?;

    // Only the best-ranked eligible node asks the master to hand over, so that several nodes do not
    // compete.
    let successor = ranking.iter().find(|it| it.ineligibility.is_none() && it.id != master.id);
    let is_successor = successor.is_some_and(|it| it.id == status.node);

    // Do not ask the master to hand over while it is still waiting for its `fence` hook. Its old
    // release would mistake the request for a confirmation that the fencing has succeeded.
    let is_fenced = !status.has_fence || driver.has_fenced_all(&master.id, master.term);
    if !status.moves_by_itself || !is_fenced || !is_successor {
        return Some(Deadline::after(ASK_EVERY));
    }

    if next.has_passed() {
        let why = format!("asking {} to hand over: its release cannot run services", master.id);
        repeated(Level::Info, why);
        driver.submit(ClientRequest::Transfer { to: Some(status.node.clone()) });
        *next = Deadline::after(ASK_EVERY);
    }
    Some(*next)
}
