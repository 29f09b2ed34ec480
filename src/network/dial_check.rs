//! Checks whether a peer that could not be dialed has become reachable, and if so, switches to a
//! direct connection. Until then, the peer opens the connection for this node (a *callback*).
//!
//! The check uses a separate connection, on which it sends a cluster query, so it does not disturb
//! the existing one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_protocol::backoff::Backoff;
use quorate_protocol::membership::Member;
use quorate_protocol::sorting::SortOn;
use quorate_system::clock::pause;
use quorate_system::thread::{lock, spawn};
use quorate_wire::cluster_query::ClusterAnswer;

use crate::cluster_query::{Found, Origin, Question};
use crate::observers::CALLS_MAX;
use crate::outbound::PeerLink;
use crate::state::NetworkState;

/// The backoff between the checks of one peer.
pub(crate) const PAUSES: Backoff = Backoff::from_secs(1, 60);
/// The timeout for one round of checks. It is only a safety limit, because the queries run in
/// parallel and each takes less time.
const ROUND_MAX: Duration = Duration::from_secs(10);

/// The state of the checking thread, which runs only while some peer is connected by callback.
#[derive(Default)]
pub(crate) struct DialCheck {
    is_running: Mutex<bool>,
}

/// Starts the thread that checks whether unreachable peers can be dialed again, unless it is
/// already running. Call this when a peer has had to open the connection for this node (a
/// callback).
pub(crate) fn start(shared: &Arc<NetworkState>) {
    let mut is_running = lock(&shared.dial_check.is_running);
    if !*is_running {
        let state = Arc::clone(shared);
        match spawn("dial-check", move || run(&state)) {
            Ok(_) => *is_running = true,
            Err(error) => log::warn!("cannot check whether peers can be dialed again: {error}"),
        }
    }
}

/// Runs the checking thread, until no peer is connected by callback or the network closes.
fn run(shared: &NetworkState) {
    loop {
        pause(PAUSES.first);

        // Hold the lock while deciding whether to exit. Otherwise `start` could be called for a new
        // peer just after the decision, see `is_running` still set, and start no thread. That peer
        // would never be checked.
        let mut is_running = lock(&shared.dial_check.is_running);
        let mut links = shared.links_by_callback();
        if links.is_empty() || shared.is_closing() {
            *is_running = false;
            return;
        }
        drop(is_running);

        // Check voters before observers.
        links.sort_on(|link| shared.is_observer(&link.peer));
        check(shared, &links);
    }
}

/// Tries to dial the peers in `links` whose check is due, up to `CALLS_MAX` of them.
fn check(shared: &NetworkState, links: &[Arc<PeerLink>]) {
    let Some(state) = shared.delivery.cluster_state() else { return };

    // Collect the peers for which an attempt to dial is due. For each, copy its member entry, and
    // replace the address by the one to try next.
    let due = links.iter().filter_map(|link| {
        let member = state.accepted.config.members.find(&link.peer)?;
        Some(Member { address: link.begin_dial_check()?, ..member.clone() })
    });
    let due: Vec<Member> = due.take(CALLS_MAX).collect();
    if due.is_empty() {
        return;
    }

    let keys = shared.keyring.present_keys();
    let origin = Origin::dialing(shared.sources());
    let question = Question::of(&shared.identity(), &state.accepted);
    let found = question.ask_all(&keys, &due, &origin, ROUND_MAX).unwrap_or_else(|failure| {
        log::warn!("cannot check whether peers can be dialed again: {failure}");
        Vec::new()
    });

    for (Member { id, address, .. }, found) in found {
        let Some(link) = shared.link_to(&id) else { continue };
        match found {
            // The peer has answered as a member of this cluster, so dialing works again.
            Found::Answers(ClusterAnswer::Same(_)) => {
                log::info!("{id} can be dialed at {address} now: reconnecting");
                link.dial_next(address);
            }
            Found::Silent(why) | Found::Unclear(why) => link.note_dial_failure(why),
            Found::OtherKey | Found::Answers(_) => {
                link.note_dial_failure(format!("another node answers ({address})"));
            }
        }
    }
}
