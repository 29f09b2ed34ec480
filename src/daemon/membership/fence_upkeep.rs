//! Keeps the records of who is not fenced (R95) or not undone (R84) current. A master may act
//! although a node is not fenced: with `on_fail: ignore`, or without a `fence` hook of its own.

use std::time::Duration;

use log::Level;

use crate::daemon::core::driver::fence_record::remove_undone_holders;
use crate::daemon::core::driver::{CachedRecord, Driver};
use crate::daemon::events::logger::repeated;
use crate::protocol::durable::Document;
use crate::protocol::fencing::FenceRecord;
use crate::protocol::types::{NodeId, Term};
use crate::protocol::undo::UndoState;
use crate::system::clock;
use crate::wire::fence_record::{FENCE_RECORD, NOT_UNDONE_RECORD, NotUndoneRecord};

/// The interval between checks while a record names a node: no event reports it as undone.
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct FenceUpkeep {
    fence: CachedRecord<FenceRecord>,
    not_undone: CachedRecord<NotUndoneRecord>,
}

impl FenceUpkeep {
    /// Removes the nodes that have reported themselves undone, and commits a record that had to
    /// wait for an upgrade of the voters. Returns when to look again.
    pub(super) fn look(&mut self, driver: &Driver, document: &Document) -> Duration {
        if let Some(term) = driver.acting().term_at(clock::now()) {
            driver.record_for_services(term);
        }
        let (status, fence) = (driver.status(), self.fence.read(document, FENCE_RECORD));
        // A master without the hook leaves the name of its predecessor in the record.
        let is_outdated = !status.has_fence && fence.holder.is_some() && fence.term < status.term;
        let is_unfenced = driver.is_fence_record_local() || !fence.is_clear() || is_outdated;
        let record = self.not_undone.read(document, NOT_UNDONE_RECORD);
        let is_not_undone = !status.not_undone.is_empty()
            || !record.nodes.is_empty()
            || !record.confirmed.is_empty()
            || record.holders.values().any(|term| *term < status.term);
        if let Some(term) = driver.acting().term_at(clock::now()).or(driver.suspended_term()) {
            if is_not_undone {
                record_not_undone(driver);
            }
            if is_unfenced {
                remove_followers(driver, term);
            }
        }
        if is_unfenced || is_not_undone { LOOK_EVERY } else { Duration::MAX }
    }
}

fn remove_followers(driver: &Driver, term: Term) {
    let followers = driver.followers(term);
    let outcome = driver.update_fence_record(term, |record| {
        let mut record = record.unwrap_or_default();
        let is_undone = |node: &NodeId| followers.get(node) == Some(&UndoState::Done);
        record.clear(is_undone);
        record.holder.take_if(|holder| is_undone(holder));
        record
    });
    if let Err(why) = outcome {
        repeated(Level::Warn, format!("cannot record which nodes have to be fenced: {why}"));
    }
}

fn record_not_undone(driver: &Driver) {
    let outcome = driver.update_record(NOT_UNDONE_RECORD, |old: Option<NotUndoneRecord>| {
        let (old, status) = (old.unwrap_or_default(), driver.status());
        let mut new = NotUndoneRecord { nodes: driver.not_undone(&status), ..old.clone() };
        // A master that acts has applied `master` again, and one with the hook fences instead.
        new.nodes.retain(|node| *node != status.node || status.acting_until.is_none());
        new.nodes.retain(|node| !status.has_fence || old.nodes.contains(node));
        remove_undone_holders(&mut new, &status);
        new.confirmed.retain(|node| status.peers.iter().any(|it| it.id == *node && !it.is_heard));
        (new != old && driver.voters_keep_records()).then_some(new)
    });
    if let Err(why) = outcome {
        repeated(Level::Warn, format!("cannot record which nodes are not undone: {why}"));
    }
}
