//! The record through a peer (M13). A node that the master does not confirm, because their link is
//! cut or its disk has failed, asks a voter for that voter's copy once a second. The copy is shown
//! and counted, and its messages are sent (N8); nothing is stored, probed or decided by it.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use quorate_alerting::record::currency::Confirmation;
use quorate_protocol::text::Name;
use quorate_protocol::time::as_ms;
use quorate_protocol::types::{NodeId, Position};
use quorate_system::thread::lock;

use crate::daemon::committed::ShownState;
use crate::daemon::link::{LinkAnswer, LinkRequest, RecordCopy};
use crate::daemon::sending;
use crate::daemon::service::Monitor;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a peer may take before the next one is asked.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// A copy from a peer.
#[derive(Clone)]
pub(super) struct RelayedState {
    pub(super) state: Arc<ShownState>,
    pub(super) confirmation: Confirmation,
    pub(super) peer: Name,
}

/// Fetches copies while they are needed, until `stopped` is closed.
pub(super) fn run(monitor: &Arc<Monitor>, stopped: &Receiver<()>) {
    while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let snapshot = monitor.driver.snapshot();
        let now = monitor.now().local;
        if monitor.own_confirmation(now).is_some_and(|own| !own.is_overdue(now)) {
            let own = monitor.committed().document.position;
            lock(&monitor.relayed).take_if(|copy| copy.state.position <= own);
        } else if snapshot.lease_holder.is_some() || snapshot.summary.has_quorum {
            let master = snapshot.lease_holder.as_ref().map(|master| master.as_str());
            let last = lock(&monitor.relayed).as_ref().map(|copy| copy.peer.clone());
            // The master comes last: it is usually the one that cannot be reached.
            let mut peers = monitor.other_voters();
            peers.sort_by_key(|it| (Some(it) != last.as_ref(), Some(&**it) == master));
            let copy = peers.iter().find_map(|peer| {
                fetch(monitor, peer).map_err(|why| log::debug!("no record from {peer}: {why}")).ok()
            });
            if let Some(copy) = copy {
                let before = monitor.shown();
                let state = Arc::clone(&copy.state);
                let master = NodeId::new(&copy.confirmation.master);
                *lock(&monitor.relayed) = Some(copy);
                master.iter().for_each(|it| sending::follow(monitor, it, &before, &state));
            }
        }
    }
}

fn fetch(monitor: &Monitor, peer: &Name) -> Result<RelayedState, String> {
    let known = monitor.shown();
    let request = LinkRequest::Record { position: known.position, revision: known.revision };
    let asked = monitor.now().local;
    let (copy, bytes) = match monitor.ask(peer, &request, &[], ANSWER_LIMIT)? {
        (LinkAnswer::Record(copy), bytes) => (copy, bytes),
        (other, _) => return Err(other.into_failure()),
    };
    let state = if copy.position <= known.position {
        known
    } else {
        let text = String::from_utf8(bytes).map_err(|error| error.to_string())?;
        let (attachment, body) = text.split_once('\n').ok_or("the answer is incomplete")?;
        let small = &monitor.committed().small;
        Arc::new(known.succeeded_by(&copy, body, attachment, small, monitor.now().wall)?)
    };
    let confirmation = Confirmation {
        master: copy.master,
        at: asked.before(Duration::from_millis(copy.age_ms)),
        heartbeat: monitor.heartbeat(),
    };
    Ok(RelayedState { state, confirmation, peer: peer.clone() })
}

/// The answer to a node that has the document at `position`, with that revision.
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
