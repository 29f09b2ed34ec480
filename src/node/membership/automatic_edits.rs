//! The edits that the daemon makes without being asked: promotions of new members, addresses of
//! members that moved, the end of overrides, and the records of revoked keys, usual programs and
//! jobs. One thread looks after all of them, and dials invited nodes.

use crossbeam_channel::{bounded, select};

use crate::core::driver::{Driver, Notice};
use crate::membership::address_change::AddressChanges;
use crate::membership::invited_nodes::InvitedNodes;
use crate::membership::override_expiry::ExpiredOverrides;
use crate::membership::promotion::Promotions;
use crate::membership::revocations::Revocations;
use crate::workload::jobs::{JobUpkeep, LocalJobs};
use crate::workload::usual_programs::{ConnectedPrograms, ProgramWatch};

/// Makes the edits that are due; never returns.
pub(crate) fn run(driver: &Driver, connected: &ConnectedPrograms, local_jobs: &LocalJobs) {
    let (wake, woken) = bounded(1);
    driver.subscribe(move |notice| {
        if matches!(
            notice,
            Notice::Committed(_) | Notice::Events | Notice::GateOpened | Notice::Addresses
        ) {
            // One slot: the next pass sees all changes so far.
            wake.try_send(()).ok();
        }
    });
    let mut promotions = Promotions::default();
    let mut invited = InvitedNodes::default();
    let mut addresses = AddressChanges::default();
    let mut overrides = ExpiredOverrides::default();
    let mut revocations = Revocations::default();
    let mut programs = ProgramWatch::default();
    let mut jobs = JobUpkeep::default();
    loop {
        let document = driver.committed();
        let decides = driver.is_in_charge();
        // Each returns when to look again if nothing wakes this thread before.
        let pause = promotions
            .poll(driver, &document, decides)
            .min(invited.poll(driver, &document))
            .min(addresses.poll(driver, &document, decides))
            .min(overrides.poll(driver, &document, decides))
            .min(revocations.poll(driver, &document, decides))
            .min(programs.poll(driver, &document, connected))
            .min(jobs.poll(driver, local_jobs));
        select! {
            recv(woken) -> _ => {}
            recv(connected.changes()) -> _ => {}
            recv(local_jobs.changes()) -> _ => {}
            default(pause) => {}
        }
    }
}
