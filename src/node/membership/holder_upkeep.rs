//! The thread that keeps the record of holders (R165) current, and raises the alarm about the nodes
//! in it. While a winner waits for its `fence` hook, the thread of that hook changes the record.

use std::collections::BTreeSet;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, bounded};
use log::Level;
use quorate_protocol::holders::{HolderRecord, HolderReports};
use quorate_protocol::types::{NodeId, Term};

use crate::core::driver::{Driver, Notice, RecordUpdateError};
use crate::events::logger::repeated;

/// The interval between checks while the record names a former master: no event reports its stop.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The pause after a commit has failed. Hooks and services may be waiting for it.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Runs the thread for as long as the driver exists.
pub(crate) fn run(driver: &Driver) {
    let (wake, woken) = bounded(1);
    driver.subscribe(move |notice| {
        if !matches!(notice, Notice::Activity | Notice::Revised(_)) {
            // One slot: the next pass sees all changes so far.
            wake.try_send(()).ok();
        }
    });
    let mut alarmed = BTreeSet::new();
    loop {
        let outcome = commit_changes(driver);
        driver.announce_holder_record();
        let record = driver.holder_record();
        raise_alarms(driver, &record, &mut alarmed);
        let pause = match outcome {
            Err(why) => {
                repeated(Level::Warn, format!("cannot commit the record of holders: {why}"));
                RETRY_AFTER
            }
            Ok(()) if record.former().next().is_some() || driver.is_holder_record_local() => {
                LOOK_EVERY
            }
            Ok(()) => Duration::MAX,
        };
        if woken.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
    }
}

fn commit_changes(driver: &Driver) -> Result<(), RecordUpdateError> {
    if let Some(term) = driver.unrecorded_end() {
        return driver.record_end(term);
    }
    let Some(term) = driver.unblocked_term() else { return Ok(()) };
    let must_enter = driver.must_enter_record(term);
    let outcome = driver.update_holder_record(term, |record, reports| {
        let mut changed = record.clone();
        changed.take_over(reports);
        if must_enter {
            changed.enter(driver.name());
        }
        // A change of master without anything to clean up commits nothing.
        let is_empty = |it: &HolderRecord| it.holders.is_empty() && it.suspects.is_empty();
        if !is_empty(record) || !is_empty(&changed) {
            *record = changed;
        }
    });
    if driver.unblocked_term() == Some(term) { outcome } else { Ok(()) }
}

/// Raises the alarm once for each node beside which another master acts without a fence.
fn raise_alarms(driver: &Driver, record: &HolderRecord, alarmed: &mut BTreeSet<(NodeId, Term)>) {
    alarmed.retain(|(node, term)| record.names(node, *term));
    if record.has_fence || record.former().next().is_none() {
        return;
    }
    let status = driver.status();
    let left = record.left_behind(&HolderReports::of(&status));
    for (node, term) in record.holders.iter().filter(|(node, _)| left.contains(*node)) {
        if status.master.is_some() && alarmed.insert((node.clone(), *term)) {
            driver.raise_not_undone(node, *term);
        }
    }
}
