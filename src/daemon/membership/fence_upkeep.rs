//! Keeps the records of who is not fenced (R95) or not undone (R84) current. A master may act
//! although a node is not fenced: with `on_fail: ignore`, or without a `fence` hook of its own.

use std::time::Duration;

use log::Level;

use crate::daemon::core::driver::Driver;
use crate::daemon::core::lease_holders::ActivationGate;
use crate::daemon::events::logger::repeated;
use crate::protocol::undo::UndoState;
use crate::system::clock;
use crate::wire::fence_record::{NOT_UNDONE_RECORD, NotUndoneRecord};
use crate::wire::hello::FeatureLevel;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Removes the nodes that have reported themselves undone, and commits a record that had to wait
/// for an upgrade of the voters. Returns when to look again.
pub(super) fn look(driver: &Driver) -> Duration {
    let is_held = driver.held_by(ActivationGate::Fence).is_some();
    let is_open = driver.is_fence_record_local()
        || driver.fence_record().is_some_and(|record| !record.is_clear());
    let term = driver.acting().term_at(clock::now()).or_else(|| driver.suspended_term());
    if term.is_some() {
        record_not_undone(driver);
    }
    if let Some(term) = term.filter(|_| is_open) {
        let followers = driver.followers(term);
        let outcome = driver.update_fence_record(term, |record| {
            let mut record = record.unwrap_or_default();
            record.clear(|node| followers.get(node) == Some(&UndoState::Done));
            record
        });
        if let Err(why) = outcome {
            repeated(Level::Warn, format!("cannot record who has to be fenced: {why}"));
        }
    }
    if term.is_some() || is_open || is_held { LOOK_EVERY } else { Duration::MAX }
}

fn record_not_undone(driver: &Driver) {
    let outcome = driver.update_record(NOT_UNDONE_RECORD, |old: Option<NotUndoneRecord>| {
        let (old, status) = (old.unwrap_or_default(), driver.status());
        let mut new = NotUndoneRecord { nodes: driver.not_undone(&status), ..old.clone() };
        // A master that acts has applied `master` again, and one with the hook fences instead.
        new.nodes.retain(|node| *node != status.node || status.acting_until.is_none());
        new.nodes.retain(|node| !status.has_fence || old.nodes.contains(node));
        new.confirmed.retain(|node| status.peers.iter().any(|it| it.id == *node && !it.is_heard));
        let is_supported = driver.voters_level().is_none_or(|level| level >= FeatureLevel::RECORDS);
        (new != old && is_supported).then_some(new)
    });
    if let Err(why) = outcome {
        repeated(Level::Warn, format!("cannot record who is not undone: {why}"));
    }
}
