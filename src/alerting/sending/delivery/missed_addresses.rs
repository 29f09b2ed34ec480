//! Resends notices to a single mail address of a contact, if only the contact's other addresses
//! have received them (N10).
//!
//! `keeps(rule)` is a switch for mutation tests. Read it as `true`.

use std::time::Duration;

use quorate_protocol::time::as_ms;

use super::{DueNotices, Outbox};
use crate::mutant::{MonitorRule, keeps};
use crate::record::OpenMessage;
use crate::sending::outcome::RETRY_FOR;

impl Outbox<'_> {
    /// Returns a mail for a single address of the contact, with the notices that this address has
    /// missed although the other addresses received them (N10).
    pub(super) fn missed_address_message(&self, waiting: &[DueNotices<'_>]) -> Option<OpenMessage> {
        if self.is_pausing(Duration::MAX) || !keeps(MonitorRule::EachAddress) {
            return None;
        }

        // Collect the missed notices. Skip the incidents for which another notice is on its way.
        let mut excluded = self.being_sent();
        excluded.extend(waiting.iter().map(|it| it.incident.number));
        let mut missed = Vec::new();
        for incident in &self.record.incidents {
            let Some(recipient) = incident.recipient(&self.state.name) else { continue };
            let Some(kind) = recipient.told else { continue };
            if recipient.missed_by.is_empty() || excluded.contains(&incident.number) {
                continue;
            }

            // If the incident has ended, resend its notice only within `RETRY_FOR` of the original
            // delivery.
            let is_current = incident.ended.is_none() || self.now.since(recipient.at) < RETRY_FOR;
            if is_current && !self.is_silenced(incident, kind) {
                missed.push((&recipient.missed_by, (incident.number, kind)));
            }
        }

        // Choose the first address that may be retried, and send it all notices that it has missed.
        let address = missed
            .iter()
            .flat_map(|(addresses, _)| *addresses)
            .find(|address| self.may_retry_address(address))?;
        let notices = missed
            .iter()
            .filter(|(addresses, _)| addresses.contains(address))
            .map(|(_, notice)| *notice)
            .collect();
        Some(OpenMessage { notices, only: Some(address.clone()), ..OpenMessage::default() })
    }

    /// Returns whether `address` may be tried again: the mail server has not refused it
    /// permanently, and its retry pause has expired.
    fn may_retry_address(&self, address: &str) -> bool {
        self.state.addresses.iter().filter(|entry| entry.address == address).all(|entry| {
            !entry.is_refused
                && as_ms(self.now.since(entry.failures.last)) >= entry.failures.pause_ms
        })
    }
}
