//! Checks whether peers that are connected by callback can be dialed again, and then switches to a
//! dialed connection. The check is a cluster query, which does not disturb the session.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_config::wire::cluster_query::ClusterAnswer;
use quorate_protocol::backoff::Backoff;
use quorate_protocol::membership::Member;
use quorate_system::clock::pause;
use quorate_system::thread::{lock, spawn};

use crate::network::cluster_query::{Found, Origin, Question};
use crate::network::observers::CALLS_MAX;
use crate::network::outbound::PeerLink;
use crate::network::state::NetworkState;

/// The pauses between the checks of one peer.
pub(crate) const PAUSES: Backoff = Backoff::from_secs(1, 60);
/// Longer than a query can take.
const ROUND_MAX: Duration = Duration::from_secs(10);

/// The thread of the checks, which runs only while some link uses a callback.
#[derive(Default)]
pub(crate) struct DialCheck {
    is_running: Mutex<bool>,
}

/// A link has begun to use a callback.
pub(crate) fn start(shared: &Arc<NetworkState>) {
    let mut is_running = lock(&shared.dial_check.is_running);
    if !*is_running {
        let theirs = Arc::clone(shared);
        match spawn("dial-check", move || run(&theirs)) {
            Ok(_) => *is_running = true,
            Err(error) => log::warn!("cannot check whether peers can be dialed again: {error}"),
        }
    }
}

fn run(shared: &NetworkState) {
    loop {
        pause(PAUSES.first);
        let mut is_running = lock(&shared.dial_check.is_running);
        let mut links = shared.links_by_callback();
        if links.is_empty() || shared.is_closing() {
            *is_running = false;
            return;
        }
        drop(is_running);
        links.sort_by_key(|link| shared.is_observer(&link.peer));
        check(shared, &links);
    }
}

/// Checks the first of `links` that are due.
fn check(shared: &NetworkState, links: &[Arc<PeerLink>]) {
    let Some(state) = shared.delivery.cluster_state() else { return };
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
            Found::Answers(ClusterAnswer::Same(_)) => {
                log::info!("{id} can be dialed at {address} now: reconnecting");
                link.dial_next(address);
            }
            Found::Silent(why) | Found::Unclear(why) => link.note_dial_failure(why),
            Found::OtherKey | Found::Older { .. } | Found::Answers(_) => {
                link.note_dial_failure(format!("another node answers ({address})"));
            }
        }
    }
}
