//! Withdraws the invitation of a node of `--peers` that has become a member in another way, with an
//! ordinary token or by `quorate node add`.
//!
//! Such an invitation never expires. If it stayed, the secret would admit anybody under that name
//! as soon as the member was removed.

use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::pending_members::{Invite, NEVER};
use quorate_settings::yaml_edit::YamlEdit;
use quorate_system::logger::repeated;

use crate::core::driver::Driver;
use crate::membership::propose;

const TRY_EVERY: Duration = Duration::from_millis(500);

/// Withdraws one such invitation, if there is any. Returns the time until the next attempt.
pub(crate) fn poll(driver: &Driver, committed: &Document, is_acting: bool) -> Duration {
    let is_spent = |invite: &Invite| {
        let member = invite.name.as_ref().and_then(|name| committed.config.members.find(name));
        invite.until == NEVER && member.is_some()
    };
    let invites = &ClusterDocument::of(committed).pending.invites;
    let Some(index) = invites.iter().position(is_spent) else { return Duration::MAX };

    if is_acting {
        let id = &invites[index].id;
        let removal = [YamlEdit::RemoveItem("invites", index)];
        let action = format!("withdrew invitation {id}");
        if let Err(why) = propose::propose(driver, committed, &removal, &action) {
            repeated(Level::Info, format!("invitation {id} is not withdrawn yet: {why}"));
        }
    }
    TRY_EVERY
}
