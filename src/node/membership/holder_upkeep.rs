//! The thread that maintains the *record of holders*: the replicated list of nodes that may still
//! hold resources, such as an address, that they set up as master (R165).
//!
//! The thread raises an alarm if a new master acts while a former master is still in the record. It
//! also makes a newly elected node wait for a former master to clean up (R220). On a node with a
//! `fence` hook, that hook's thread does the waiting instead.

use std::collections::BTreeSet;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, bounded};
use log::Level;
use quorate_protocol::holders::{HolderRecord, HolderReports};
use quorate_protocol::takeover::{Takeover, TakeoverStep};
use quorate_protocol::types::{NodeId, Term};
use quorate_system::clock;
use quorate_system::logger::repeated;

use crate::core::driver::{Driver, Notice, RecordUpdateError};
use crate::core::tenants::ActivationGate;

/// The polling interval while a former master is listed as possibly holding resources. Polling is
/// needed because no event reports that a former master has cleaned up.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The delay before a failed commit is retried. It is short because hooks and services may be
/// waiting for the commit.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Runs the thread for as long as the driver exists.
pub(crate) fn run(driver: &Driver) {
    let (wake, woken) = bounded(1);
    driver.subscribe(move |notice| {
        if !matches!(
            notice,
            Notice::Activity | Notice::Revised(_) | Notice::Findings | Notice::Addresses
        ) {
            // A full channel is fine, because the pending wake-up covers this change too.
            wake.try_send(()).ok();
        }
    });

    // `alarmed` holds the former masters that have already caused an alarm. `waiting` is the state
    // of this node's wait for former masters after an election.
    let mut alarmed = BTreeSet::new();
    let mut waiting = None;
    loop {
        // A newly elected node may have to wait for former masters to clean up. While it waits,
        // `await_holders` advances the wait and returns how long to sleep. At all other times,
        // commit any pending changes to the list of nodes that may hold resources.
        let outcome = match driver.term_blocked_without_fence_hook() {
            Some(term) => await_holders(driver, term, &mut waiting).map(Some),
            None => commit_changes(driver).map(|()| None),
        };

        driver.announce_holder_record();
        let record = driver.holder_record();
        raise_alarms(driver, &record, &mut alarmed);

        let pause = match outcome {
            Err(why) => {
                repeated(Level::Warn, format!("cannot commit the record of holders: {why}"));
                RETRY_AFTER
            }
            Ok(Some(pause)) => pause,
            // Poll while a former master is still listed as possibly holding resources, or while
            // this master's changes to that list are not committed yet.
            Ok(None) if record.former().next().is_some() || driver.is_holder_record_local() => {
                POLL_EVERY
            }
            Ok(None) => Duration::MAX,
        };
        if woken.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
    }
}

/// Takes the next step for this node, which has won `term` and must wait for former masters to
/// clean up. Returns the delay before the following step.
///
/// `waiting` keeps the state of the wait between calls.
fn await_holders(
    driver: &Driver,
    term: Term,
    waiting: &mut Option<(Term, Takeover)>,
) -> Result<Duration, RecordUpdateError> {
    // `inherited` is the latest term in which an earlier master can have acted.
    let Some(inherited) = driver.inherited_term(term) else { return Ok(RETRY_AFTER) };

    // This node's wait for former masters spans several calls. Reuse its state if it belongs to
    // `term`, and otherwise start afresh.
    waiting.take_if(|(waiting_term, _)| *waiting_term != term);
    let (_, takeover) = waiting.get_or_insert((term, Takeover::new(inherited, clock::now())));

    Ok(match driver.advance_takeover(term, takeover, None)? {
        Some(TakeoverStep::Act) => {
            driver.open_gate(ActivationGate::Fence, term);
            Duration::ZERO
        }
        Some(TakeoverStep::Wait(pause)) => pause,
        // The former master `holder` has failed to clean up, and may still hold the resources. Hand
        // mastership back to it.
        Some(TakeoverStep::HandBack(holder, pause)) => {
            driver.hand_back(holder);
            pause
        }
        // In these cases, check again shortly:
        // - `None`: this node has stopped waiting for former masters.
        // - `StayIdle`: maintenance keeps this node from starting services.
        // - `Fence`: cannot occur, because this node has no `fence` hook.
        Some(TakeoverStep::StayIdle | TakeoverStep::Fence(_)) | None => RETRY_AFTER,
    })
}

/// Commits any pending changes to the replicated list of nodes that may still hold resources. Does
/// nothing unless this node is master or has just stopped being master.
fn commit_changes(driver: &Driver) -> Result<(), RecordUpdateError> {
    // If this master has stopped its programs, update its entry in the replicated list of nodes
    // that may hold resources. It must commit that update before it gives up its term.
    if let Some(term) = driver.unrecorded_end() {
        return driver.record_end(term);
    }

    // The remaining updates to the list of nodes that may hold resources are made only by a master
    // that has finished waiting for former masters to clean up.
    let Some(term) = driver.unblocked_term() else { return Ok(()) };
    let need = driver.cleanup_need(term);
    let outcome =
        driver.update_holder_record(term, |record, reports| record.keep_up(reports, need));
    // Ignore a failed commit if this node has lost mastership in the meantime.
    if driver.unblocked_term() == Some(term) { outcome } else { Ok(()) }
}

/// Raises an alarm for each former master that has neither cleaned up nor been fenced, although a
/// new master is acting. `alarmed` remembers the alarms, so that each is raised only once.
fn raise_alarms(driver: &Driver, record: &HolderRecord, alarmed: &mut BTreeSet<(NodeId, Term)>) {
    // Forget the alarm about a former master once `record` stops listing it as possibly holding
    // resources.
    alarmed.retain(|(node, term)| record.names(node, *term));

    // The alarm warns that a new master runs its services while a former master may still hold
    // resources. It is not needed if a `fence` hook deals with the former masters. Nor is it needed
    // while the new master is still waiting for them to clean up.
    let is_handled = record.has_fence || !record.awaited.is_empty();
    let has_former_master = record.former().next().is_some();
    if is_handled || !has_former_master {
        return;
    }

    let status = driver.status();
    if status.master.is_none() {
        return;
    }

    let left_behind = record.left_behind(&HolderReports::of(&status));
    for (node, term) in record.holders.iter().filter(|(node, _)| left_behind.contains(*node)) {
        let is_new = alarmed.insert((node.clone(), *term));
        if is_new {
            driver.raise_not_undone(node, *term);
        }
    }
}
