//! Makes a node of a release without services the last resort. It takes itself for fit, so the
//! others judge it: they count it as unhealthy, and the first fit one takes mastership over from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use log::Level;
use quorate_config::wire::hello::FeatureLevel;
use quorate_protocol::effects::ClientRequest;
use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;

use crate::core::driver::{Driver, View};
use crate::events::logger::repeated;
use crate::network::ConnectionStatus;

/// The interval between two requests to an older master.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// The members whose latest hello was that of such a release.
pub(super) fn find(connections: &BTreeMap<NodeId, ConnectionStatus>) -> BTreeSet<NodeId> {
    let is_older = |level| level < FeatureLevel::SERVICES;
    let older = connections.iter().filter(|(_, it)| it.peer_info.level.is_some_and(is_older));
    older.map(|(id, _)| id.clone()).collect()
}

/// Asks an older master to hand over to this node, which has a service to run. `next` is the
/// earliest time of a request. Returns when to call it again.
pub(super) fn take_over(driver: &Driver, next: &mut Deadline) -> Option<Deadline> {
    let older = find(&driver.connections());
    if older.is_empty() {
        return None;
    }
    let View { status, ranking, .. } = driver.view();
    let master = status.master.as_ref().filter(|it| older.contains(&it.id))?;
    let first = ranking.iter().find(|it| it.ineligibility.is_none() && it.id != master.id);
    // While such a release waits for `fence`, it takes a transfer as a confirmation.
    let is_fenced = !status.has_fence || driver.has_fenced_all(&master.id, master.term);
    if !(status.moves_by_itself && is_fenced && first.is_some_and(|it| it.id == status.node)) {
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
