//! Dials the nodes whose invitation contains an address, because such a node may be unable to dial
//! any member itself.
//!
//! Every voter does this until the invitation is used, is revoked or expires.

use std::time::Duration;

use quorate_network::callback::OFFER_EVERY;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::Member;
use quorate_settings::cluster::ClusterDocument;
use quorate_system::clock;
use quorate_system::poll::Deadline;

use crate::core::driver::Driver;

/// The schedule for dialing invited nodes.
#[derive(Default)]
pub(crate) struct InvitedNodes {
    /// When the next round of dialing is due, or `None` before the first round.
    next: Option<Deadline>,
}

impl InvitedNodes {
    /// Dials the invited nodes if a round is due. Returns the time until the next round.
    pub(crate) fn poll(&mut self, driver: &Driver, committed: &Document) -> Duration {
        let is_voter = committed.config.members.find(driver.name()).is_some_and(Member::votes);
        let invites = ClusterDocument::of(committed).pending.invites.iter();
        let open = invites.filter(|invite| !invite.is_over(&clock::wall_seconds(Duration::ZERO)));
        let addresses: Vec<&str> = open.filter_map(|invite| invite.address.as_deref()).collect();
        if !is_voter || addresses.is_empty() {
            return Duration::MAX;
        }

        let Some(network) = driver.network() else { return Duration::MAX };
        if self.next.is_none_or(Deadline::has_passed) {
            for address in addresses {
                network.offer_connection(address);
            }
            self.next = Some(Deadline::after(OFFER_EVERY));
        }
        self.next.map_or(OFFER_EVERY, Deadline::left)
    }
}
