//! Promotes new members from observer to the role for which they were invited.
//!
//! The election protocol refuses a promotion until the member is ready, so the master keeps
//! proposing it (R46).
//!
//! The daemon never removes or demotes a node on its own, because an unreachable node may come
//! back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_network::transient::SETTLE_WITHIN;
use quorate_protocol::durable::Document;
use quorate_protocol::edit::Rejection;
use quorate_protocol::membership::{ChangeRefusal, EARLIER_LEASE};
use quorate_protocol::types::NodeId;
use quorate_settings::names;
use quorate_settings::pending_members::PendingMember;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_setup::removal::removal;
use quorate_storage::daemon_event::DaemonEvent;
use quorate_system::poll::Deadline;
use quorate_wire::codes::Code;

use crate::core::driver::Driver;
use crate::membership::joining_members::{approved, obstacle};
use crate::membership::propose::{self, EditFailure};

/// The delay between attempts to promote a member that is not ready yet.
const TRY_EVERY: Duration = Duration::from_millis(500);
/// The polling interval while no member is waiting for a promotion.
const POLL_EVERY: Duration = Duration::from_mins(1);

/// The state of the periodic attempts to promote new members.
#[derive(Default)]
pub(crate) struct Promotions {
    /// The committed revision at the last attempt.
    revision: Option<u64>,
    /// The messages that have been logged, each with the node that it is about. Keeping all of them
    /// prevents two alternating messages from being logged again and again.
    reported: BTreeSet<(NodeId, String)>,
    /// For each waiting member, when this node first failed to promote it.
    waiting_since: BTreeMap<NodeId, Deadline>,
    /// The time since which a missing connection has prevented the promotion of this node itself.
    blocked_since: Option<Deadline>,
}

impl Promotions {
    /// Tries to promote one waiting member. Returns the time until the next attempt.
    pub(crate) fn poll(
        &mut self,
        driver: &Driver,
        committed: &Document,
        is_acting: bool,
    ) -> Duration {
        // After each new revision, forget the messages about nodes that are not waiting any more.
        if self.revision != Some(committed.revision) {
            self.revision = Some(committed.revision);
            let is_waiting = |id: &NodeId| approved(committed).any(|newcomer| newcomer.id == *id);
            self.reported.retain(|(id, _)| is_waiting(id));
            self.waiting_since.retain(|id, _| is_waiting(id));
        }

        let should_retry_soon = self.try_all(driver, committed, is_acting);
        if should_retry_soon { TRY_EVERY } else { POLL_EVERY }
    }

    /// Promotes the first member that is ready, and logs why the others are not. Returns whether to
    /// try again soon.
    fn try_all(&mut self, driver: &Driver, committed: &Document, is_acting: bool) -> bool {
        let own_name = driver.name();

        // If this node has been removed from the cluster, log that once.
        if let Some(message) = removal(&driver.accepted(), own_name)
            && self.reported.insert((own_name.clone(), message.clone()))
        {
            log::warn!("{message}");
        }

        if !is_acting {
            return self.log_own_wait(driver, committed);
        }

        for newcomer in approved(committed) {
            match promote(driver, committed, newcomer) {
                // Promote only one member per attempt, because the promotion has made `committed`
                // outdated.
                Ok(()) => return true,
                Err(why) => {
                    let id = &newcomer.id;
                    // Every new member needs a moment to connect and to catch up.
                    let since = self.waiting_since.entry(id.clone()).or_insert_with(Deadline::now);
                    let is_lasting = since.plus(SETTLE_WITHIN).has_passed();
                    if is_lasting && self.reported.insert((id.clone(), why.clone())) {
                        log::info!("{id} is still an observer: {why}");
                    }
                }
            }
        }

        // Keep trying while any member is waiting.
        approved(committed).next().is_some()
    }

    /// Logs why this node has not been promoted yet, because the person who set it up will look in
    /// its log. Returns whether this node is waiting for a promotion.
    fn log_own_wait(&mut self, driver: &Driver, committed: &Document) -> bool {
        let own_name = driver.name();
        if !approved(committed).any(|newcomer| newcomer.id == *own_name) {
            return false;
        }

        let member = committed.config.members.find(own_name);
        let why =
            member.and_then(|member| obstacle(member, &driver.status(), &driver.connections()));
        let Some(why) = why else {
            self.blocked_since = None;
            return true;
        };

        // Warn only about a lasting obstacle. The voters usually open the missing connection within
        // moments.
        let since = *self.blocked_since.get_or_insert_with(Deadline::now);
        let is_lasting = Deadline::now().since(since) >= committed.config.timing.dead_after() * 2;
        if is_lasting && self.reported.insert((own_name.clone(), why.clone())) {
            log::warn!("this node stays an observer: {why}");
        }
        true
    }
}

/// Proposes the promotion of `newcomer`. The error explains why the promotion is not possible yet.
fn promote(driver: &Driver, committed: &Document, newcomer: &PendingMember) -> Result<(), String> {
    let PendingMember { id, becomes, .. } = newcomer;
    let role = YamlValue::Word(names::of_role(*becomes).to_owned());
    let yaml_edits =
        [YamlEdit::of_node(id, "becomes", None), YamlEdit::of_node(id, "role", Some(role))];
    let action = format!("promoted {id}");

    propose::propose(driver, committed, &yaml_edits, &action).map_err(|why| match why {
        // Leave out the remaining time, because each new message is logged.
        EditFailure::Rejected(Rejection::Members(ChangeRefusal::NotCaughtUp {
            lease_shortfall: Some(_),
            ..
        })) => EARLIER_LEASE.to_owned(),
        // The election protocol refuses to promote the member yet. If a missing connection is the
        // cause, name that connection, which is more helpful than the protocol's reason.
        EditFailure::Rejected(Rejection::Members(refusal)) => {
            let member = committed.config.members.find(id);
            let missing_link =
                member.and_then(|member| obstacle(member, &driver.status(), &driver.connections()));
            missing_link.unwrap_or_else(|| refusal.to_string())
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
