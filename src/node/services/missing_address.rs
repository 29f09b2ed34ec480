//! The warning that the master runs `main` without an address of this node's command line (R302).
//!
//! Command lines differ during every deploy that changes a key, so a daemon that has just started
//! reports nothing. A difference to a daemon that has run for longer may be a key that was
//! forgotten on one node. It takes the address from the clients as soon as that node becomes
//! master.

use std::time::Duration;

use quorate_settings::main_service::{NAME, ROLLOUT_WITHIN};
use quorate_wire::codes::Code;
use quorate_wire::findings::Finding;

/// The addresses of `main` on a follower and on the master that runs it.
pub(crate) struct MainAddresses<'a> {
    pub(crate) node: &'a str,
    pub(crate) own: &'a [String],
    /// How long the follower's daemon has run.
    pub(crate) uptime: Duration,
    pub(crate) master: &'a str,
    pub(crate) on_master: &'a [String],
    /// Whether the follower has queried its network for an address of the master.
    pub(crate) is_same_network: bool,
}

impl MainAddresses<'_> {
    pub(crate) fn finding(&self) -> Option<Finding> {
        let Self { node, master, .. } = self;
        // Nodes in different networks may have different addresses on purpose.
        let is_comparable = self.is_same_network || self.on_master.is_empty();
        if self.uptime < ROLLOUT_WITHIN || !is_comparable {
            return None;
        }

        let address = self.own.iter().find(|address| !self.on_master.contains(address))?;
        let message = format!("{NAME} runs on {master} without the address {address}");
        let advice = "give every quorate serve the same `address`, and restart the changed daemons";
        let finding = Finding::risk(Code::AddressMissing, message, advice);
        Some(finding.with_detail(&format!(", which the command line of {node} has")).of(NAME))
    }
}
