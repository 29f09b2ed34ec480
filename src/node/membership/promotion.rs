//! Promotes new members to the role for which they were invited. While this node acts as master, it
//! proposes the edit repeatedly until the protocol accepts it (R46); the protocol decides when a
//! member is ready. A daemon never removes or demotes a node: silence does not prove that it is gone.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::names;
use quorate_config::settings::pending_members::PendingMember;
use quorate_config::settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_config::wire::codes::Code;
use quorate_protocol::durable::Document;
use quorate_protocol::edit::Rejection;
use quorate_protocol::types::NodeId;
use quorate_system::poll::Deadline;

use crate::core::driver::Driver;
use crate::events::DaemonEvent;
use crate::membership::joining_members::{self, obstacle};
use crate::membership::propose::{self, EditFailure};

/// The pause between attempts for members that are not ready.
const TRY_EVERY: Duration = Duration::from_millis(500);
/// The interval between checks if there is nobody to promote and no event.
const POLL_EVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Promotions {
    /// The committed revision at the last attempt.
    revision: Option<u64>,
    /// What was reported about whom: each reason once, even if two of them alternate.
    reported: BTreeSet<(NodeId, String)>,
    /// Since when something has kept this node itself from its vote.
    shut_out: Option<Deadline>,
}

impl Promotions {
    /// Tries to promote one member. Returns the time until the next attempt.
    pub(crate) fn poll(&mut self, driver: &Driver, committed: &Document, acts: bool) -> Duration {
        if self.revision.replace(committed.revision) != Some(committed.revision) {
            self.reported.retain(|(id, _)| approved(committed).any(|newcomer| newcomer.id == *id));
        }
        if self.try_all(driver, committed, acts) { TRY_EVERY } else { POLL_EVERY }
    }

    /// Returns whether any members are left.
    fn try_all(&mut self, driver: &Driver, committed: &Document, acts: bool) -> bool {
        let own = driver.name();
        if let Some(words) = joining_members::removal(&driver.accepted(), own)
            && self.reported.insert((own.clone(), words.clone()))
        {
            log::warn!("{words}");
        }
        if !acts {
            return self.log_own_wait(driver, committed);
        }
        for newcomer in approved(committed) {
            match promote(driver, committed, newcomer) {
                Ok(()) => return true,
                Err(why) => {
                    let id = &newcomer.id;
                    if self.reported.insert((id.clone(), why.clone())) {
                        log::info!("{id} is still an observer: {why}");
                    }
                }
            }
        }
        approved(committed).next().is_some()
    }

    /// If this node itself is waiting for its vote, its log also says why: the person who set it up
    /// looks there. Returns whether it is waiting.
    fn log_own_wait(&mut self, driver: &Driver, committed: &Document) -> bool {
        let own = driver.name();
        if !approved(committed).any(|newcomer| newcomer.id == *own) {
            return false;
        }
        let member = committed.config.members.find(own);
        let why = member.and_then(|own| obstacle(own, &driver.status(), &driver.connections()));
        let Some(why) = why else {
            self.shut_out = None;
            return true;
        };
        // The others call back in a moment.
        let since = *self.shut_out.get_or_insert_with(Deadline::now);
        let is_old = Deadline::now().since(since) >= committed.config.timing.dead_after() * 2;
        if is_old && self.reported.insert((own.clone(), why.clone())) {
            log::warn!("this node stays an observer: {why}");
        }
        true
    }
}

/// The members to promote.
fn approved(committed: &Document) -> impl Iterator<Item = &PendingMember> {
    ClusterDocument::of(committed).pending.newcomers.iter().filter(|newcomer| newcomer.is_approved)
}

/// Promotes one observer; the error says why it is not possible yet.
fn promote(driver: &Driver, committed: &Document, newcomer: &PendingMember) -> Result<(), String> {
    let PendingMember { id, becomes, .. } = newcomer;
    let role = YamlValue::Word(names::of_role(*becomes).to_owned());
    let yaml_edits =
        [YamlEdit::of_node(id, "becomes", None), YamlEdit::of_node(id, "role", Some(role))];
    let action = format!("promoted {id}");
    propose::propose(driver, committed, &yaml_edits, &action).map_err(|why| match why {
        EditFailure::Rejected(Rejection::Members(refusal)) => {
            let member = committed.config.members.find(id);
            let link = member.and_then(|it| obstacle(it, &driver.status(), &driver.connections()));
            link.unwrap_or_else(|| refusal.to_string())
        }
        EditFailure::Permanent(_) | EditFailure::Rejected(_) | EditFailure::Unknown => {
            why.to_string()
        }
    })?;
    driver.report_event(DaemonEvent::new(
        Code::NodePromoted,
        format!("{id} is up to date, and a {} now", names::of_role(*becomes)),
    ));
    Ok(())
}
