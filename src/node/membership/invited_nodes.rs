//! Dials the nodes that were invited with an address, since they may be unable to dial any member.
//! Every voter does so, until the invitation is used, revoked or expired.

use std::time::Duration;

use quorate_config::settings::pending_members::{Invite, parse_pending_members};
use quorate_protocol::durable::Document;
use quorate_protocol::membership::Member;
use quorate_protocol::types::Hash;
use quorate_system::clock;
use quorate_system::poll::Deadline;

use crate::core::driver::Driver;
use crate::network::callback::OFFER_EVERY;

#[derive(Default)]
pub(crate) struct InvitedNodes {
    document: Option<Hash>,
    invites: Vec<Invite>,
    next: Option<Deadline>,
}

impl InvitedNodes {
    /// Dials if that is due. Returns the time until the next round.
    pub(crate) fn look(&mut self, driver: &Driver, committed: &Document) -> Duration {
        if self.document.replace(committed.body_hash()) != Some(committed.body_hash()) {
            let votes = committed.config.members.find(driver.name()).is_some_and(Member::votes);
            // An invalid list invites no node; the next edit reports what is wrong.
            let pending = (votes && committed.body.contains("invites"))
                .then(|| parse_pending_members(&committed.body).unwrap_or_default());
            self.invites = pending.unwrap_or_default().invites;
        }
        self.invites
            .retain(|it| it.address.is_some() && !it.is_over(&clock::wall_seconds(Duration::ZERO)));
        let Some(network) = driver.network().filter(|_| !self.invites.is_empty()) else {
            return Duration::MAX;
        };
        if self.next.is_none_or(Deadline::has_passed) {
            let addresses = self.invites.iter().filter_map(|it| it.address.as_deref());
            addresses.for_each(|address| network.offer_connection(address));
            self.next = Some(Deadline::after(OFFER_EVERY));
        }
        self.next.map_or(OFFER_EVERY, Deadline::left)
    }
}
