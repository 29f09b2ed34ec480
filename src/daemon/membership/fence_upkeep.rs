//! Keeps the fence record current on a master that acts (R95). It may act although a node is not
//! fenced: with `on_fail: ignore`, or without a `fence` hook of its own.

use std::time::Duration;

use log::Level;

use crate::daemon::core::driver::Driver;
use crate::daemon::core::lease_holders::ActivationGate;
use crate::daemon::events::logger::repeated;
use crate::protocol::undo::UndoState;
use crate::system::clock;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Removes the nodes that have reported themselves undone, and commits a record that had to wait
/// for an upgrade of the voters. Returns when to look again.
pub(super) fn look(driver: &Driver) -> Duration {
    let is_held = driver.held_by(ActivationGate::Fence).is_some();
    let is_open = driver.is_fence_record_local()
        || driver.fence_record().is_some_and(|record| !record.is_clear());
    if let Some(term) = driver.acting().term_at(clock::now()).filter(|_| is_open) {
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
    if is_open || is_held { LOOK_EVERY } else { Duration::MAX }
}
