//! Dials the nodes that were invited with an address, since they may be unable to dial any member.
//! Every voter does so, until the invitation is used, revoked or expired.

use std::time::Duration;

use quorate_config::settings::cluster::ClusterDocument;
use quorate_protocol::durable::Document;
use quorate_protocol::membership::Member;
use quorate_system::clock;
use quorate_system::poll::Deadline;

use crate::core::driver::Driver;
use crate::network::callback::OFFER_EVERY;

#[derive(Default)]
pub(crate) struct InvitedNodes {
    next: Option<Deadline>,
}

impl InvitedNodes {
    /// Dials if that is due. Returns the time until the next round.
    pub(crate) fn poll(&mut self, driver: &Driver, committed: &Document) -> Duration {
        let votes = committed.config.members.find(driver.name()).is_some_and(Member::votes);
        let invites = ClusterDocument::of(committed).pending.invites.iter();
        let open = invites.filter(|it| !it.is_over(&clock::wall_seconds(Duration::ZERO)));
        let addresses: Vec<&str> = open.filter_map(|it| it.address.as_deref()).collect();
        if !votes || addresses.is_empty() {
            return Duration::MAX;
        }
        let Some(network) = driver.network() else { return Duration::MAX };
        if self.next.is_none_or(Deadline::has_passed) {
            addresses.into_iter().for_each(|address| network.offer_connection(address));
            self.next = Some(Deadline::after(OFFER_EVERY));
        }
        self.next.map_or(OFFER_EVERY, Deadline::left)
    }
}
