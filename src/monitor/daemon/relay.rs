//! Fetches the incident record from a peer when this node does not get it from the master (M13).
//!
//! This happens if the link to the master is broken, or if this node's disk has failed. The node
//! then requests another voter's copy once a second. It uses the copy only for reports, for
//! counting uptime and for sending messages (N8). The copy is never written to disk, and does not
//! affect probes or decisions.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_alerting::record::currency::Confirmation;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::text::Name;
use quorate_protocol::time::as_ms;
use quorate_protocol::types::{NodeId, Position};
use quorate_system::thread::lock;

use crate::daemon::committed::ShownState;
use crate::daemon::link::{LinkAnswer, LinkRequest, RecordCopy};
use crate::daemon::sending;
use crate::daemon::service::Monitor;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a peer before asking the next one.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// A copy of the committed state that was fetched from a peer.
#[derive(Clone)]
pub(super) struct RelayedState {
    pub(super) state: Arc<ShownState>,
    /// The master's confirmation that `state` is current.
    pub(super) confirmation: Confirmation,
    /// The peer that supplied the copy.
    pub(super) peer: Name,
}

/// Fetches the incident record from a peer once a second, as long as this node does not get it from
/// the master. Runs until `stopped` is closed.
pub(super) fn run(monitor: &Arc<Monitor>, stopped: &Receiver<()>) {
    while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let snapshot = monitor.driver.snapshot();
        let now = monitor.now().local;
        if monitor.own_confirmation(now).is_some_and(|own| !own.is_overdue(now)) {
            // This node hears from the master directly. If it has a copy of the committed state
            // from a peer, drop that copy once the node's own state is at least as new.
            let own = monitor.committed().document.position;
            lock(&monitor.relayed).take_if(|copy| copy.state.position <= own);
        } else if snapshot.lease_owner.is_some() || snapshot.summary.has_quorum {
            // This node gets no confirmations from a master, but its peers may. Fetch the incident
            // record from one of them.
            let master = snapshot.lease_owner.as_ref().map(|master| master.as_str());
            if let Some(copy) = fetch_from_any_voter(monitor, master) {
                adopt(monitor, copy);
            }
        }
    }
}

/// Asks the other voters in turn for their copy of the incident record, and returns the first copy
/// that arrives.
fn fetch_from_any_voter(monitor: &Monitor, master: Option<&str>) -> Option<RelayedState> {
    let last_peer = lock(&monitor.relayed).as_ref().map(|copy| copy.peer.clone());

    // Ask the peer that supplied the last copy first. Ask the master last, because it is usually
    // the node that cannot be reached.
    let mut peers = monitor.other_voters();
    peers.sort_on(|it| (Some(it) != last_peer.as_ref(), Some(&**it) == master));

    for peer in &peers {
        match fetch(monitor, peer) {
            Ok(copy) => return Some(copy),
            Err(why) => log::debug!("no record from {peer}: {why}"),
        }
    }
    None
}

/// Stores a peer's `copy` of the committed state. Starts any new delivery attempts that the copy
/// assigns to this node.
fn adopt(monitor: &Arc<Monitor>, copy: RelayedState) {
    let before = monitor.newest_state();
    let state = Arc::clone(&copy.state);
    let master = NodeId::new(&copy.confirmation.master);

    *lock(&monitor.relayed) = Some(copy);
    if let Some(master) = &master {
        sending::start_assigned_attempts(monitor, master, &before, &state);
    }
}

/// Requests the committed cluster.yaml and incident record from `peer`. If the peer has nothing
/// newer, returns this node's own copy. The result also says when the master last confirmed that
/// the peer is up to date.
fn fetch(monitor: &Monitor, peer: &Name) -> Result<RelayedState, String> {
    let current = monitor.newest_state();
    let request = LinkRequest::Record { position: current.position, revision: current.revision };
    let requested_at = monitor.now().local;

    let (copy, bytes) = match monitor.ask(peer, &request, &[], ANSWER_LIMIT)? {
        (LinkAnswer::Record(copy), bytes) => (copy, bytes),
        (other, _) => return Err(other.into_failure()),
    };

    let state = if copy.position <= current.position {
        current
    } else {
        // The payload is the encoded record, a line feed, and cluster.yaml if that has changed.
        let text = String::from_utf8(bytes).map_err(|error| error.to_string())?;
        let (attachment, body) = text.split_once('\n').ok_or("the answer is incomplete")?;
        let small = &monitor.committed().small;
        Arc::new(current.succeeded_by(&copy, body, attachment, small, monitor.now().wall)?)
    };

    // The peer says that the master confirmed its state `age_ms` ago. Subtract that age from the
    // time of the request, and not from the time of the response. A slow response then cannot make
    // the confirmation seem newer than it is.
    let confirmation = Confirmation {
        master: copy.master,
        at: requested_at.before(Duration::from_millis(copy.age_ms)),
        heartbeat: monitor.heartbeat(),
    };
    Ok(RelayedState { state, confirmation, peer: peer.clone() })
}

/// Answers a peer's request for this node's copy of the incident record. `position` and `revision`
/// describe the copy that the peer already has, so that only newer data is sent.
pub(super) fn answer(
    monitor: &Monitor,
    position: Position,
    revision: u64,
) -> (LinkAnswer, Vec<u8>) {
    let now = monitor.now().local;
    let Some(own) = monitor.own_confirmation(now).filter(|own| own.is_current(now)) else {
        let why = format!("the record on {} is not current either", monitor.node);
        return (LinkAnswer::Unavailable(why), Vec::new());
    };

    // Send the incident record only if it is newer than the peer's. In that case, also send
    // cluster.yaml if the peer has a different revision.
    let document = &monitor.committed().document;
    let mut text = String::new();
    if document.position > position {
        let body = if document.revision == revision { "" } else { &document.body };
        text = format!("{}\n{body}", document.attached().map_or("", |content| content));
    }

    let copy = RecordCopy {
        position: document.position,
        revision: document.revision,
        master: own.master,
        age_ms: as_ms(now.since(own.at)),
    };
    (LinkAnswer::Record(copy), text.into_bytes())
}
