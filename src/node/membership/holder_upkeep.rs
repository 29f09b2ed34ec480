//! The thread that keeps the record of holders (R165) current, and raises the alarm about the nodes
//! in it. It also waits for a former master on behalf of a winner (R220), unless the thread of the
//! `fence` hook does that.

use std::collections::BTreeSet;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, bounded};
use log::Level;
use quorate_protocol::holders::{HolderRecord, HolderReports};
use quorate_protocol::takeover::{Takeover, TakeoverStep};
use quorate_protocol::types::{NodeId, Term};
use quorate_system::clock;

use crate::core::driver::{Driver, Notice, RecordUpdateError};
use crate::core::lease_holders::ActivationGate;
use crate::events::logger::repeated;

/// The interval between checks while the record names a former master: no event reports its stop.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The pause after a commit has failed. Hooks and services may be waiting for it.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Runs the thread for as long as the driver exists.
pub(crate) fn run(driver: &Driver) {
    let (wake, woken) = bounded(1);
    driver.subscribe(move |notice| {
        if !matches!(
            notice,
            Notice::Activity | Notice::Revised(_) | Notice::Findings | Notice::Addresses
        ) {
            // One slot: the next pass sees all changes so far.
            wake.try_send(()).ok();
        }
    });
    let mut alarmed = BTreeSet::new();
    let mut waiting = None;
    loop {
        let outcome = match driver.term_held_without_fence() {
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

/// Takes the next step of the winner of `term`, and returns the pause before the one after it.
fn await_holders(
    driver: &Driver,
    term: Term,
    waiting: &mut Option<(Term, Takeover)>,
) -> Result<Duration, RecordUpdateError> {
    let Some(inherited) = driver.inherited_term(term) else { return Ok(RETRY_AFTER) };
    waiting.take_if(|(known, _)| *known != term);
    let (_, takeover) = waiting.get_or_insert((term, Takeover::new(inherited, clock::now())));
    Ok(match driver.advance_takeover(term, takeover, None)? {
        Some(TakeoverStep::Act) => {
            driver.let_act(ActivationGate::Fence, term);
            Duration::ZERO
        }
        Some(TakeoverStep::Wait(pause)) => pause,
        Some(TakeoverStep::HandBack(holder, pause)) => {
            driver.hand_back(holder);
            pause
        }
        Some(TakeoverStep::StayIdle | TakeoverStep::Fence(_)) | None => RETRY_AFTER,
    })
}

fn commit_changes(driver: &Driver) -> Result<(), RecordUpdateError> {
    if let Some(term) = driver.unrecorded_end() {
        return driver.record_end(term);
    }
    let Some(term) = driver.unblocked_term() else { return Ok(()) };
    let need = driver.cleanup_need(term);
    let outcome =
        driver.update_holder_record(term, |record, reports| record.keep_up(reports, need));
    if driver.unblocked_term() == Some(term) { outcome } else { Ok(()) }
}

/// Raises the alarm once for each node beside which another master acts without a fence.
fn raise_alarms(driver: &Driver, record: &HolderRecord, alarmed: &mut BTreeSet<(NodeId, Term)>) {
    alarmed.retain(|(node, term)| record.names(node, *term));
    if record.has_fence || !record.awaited.is_empty() || record.former().next().is_none() {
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
