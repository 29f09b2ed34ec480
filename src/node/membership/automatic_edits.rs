//! The thread that makes the daemon's automatic edits of cluster.yaml and its replicated records.
//!
//! The thread promotes new members, updates the addresses of members that have moved, and removes
//! expired standby and maintenance entries. It maintains the records of revoked keys, of the
//! programs that usually run on the master, and of jobs. It also dials invited nodes, and
//! withdraws spent invitations.

use crossbeam_channel::{bounded, select};

use crate::core::driver::{Driver, Notice};
use crate::membership::address_change::AddressChanges;
use crate::membership::invited_nodes::InvitedNodes;
use crate::membership::override_expiry::ExpiredOverrides;
use crate::membership::promotion::Promotions;
use crate::membership::revocations::Revocations;
use crate::membership::spent_invitations;
use crate::workload::jobs::{JobUpkeep, LocalJobs};
use crate::workload::usual_programs::{ConnectedPrograms, ProgramWatch};

/// Runs the thread, which makes each edit when it is due. Never returns.
pub(crate) fn run(driver: &Driver, connected: &ConnectedPrograms, local_jobs: &LocalJobs) {
    let (wake, woken) = bounded(1);
    driver.subscribe(move |notice| {
        if matches!(
            notice,
            Notice::Committed(_) | Notice::Events | Notice::GateOpened | Notice::Addresses
        ) {
            // A full channel is fine, because the pending wake-up covers this change too.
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
        // Only the master makes edits. While maintenance has stopped all services, the elected node
        // counts as master for this purpose.
        let is_in_charge = driver.is_in_charge();

        // Each `poll` returns the longest time that the thread may sleep before calling it again.
        let pause = promotions
            .poll(driver, &document, is_in_charge)
            .min(invited.poll(driver, &document))
            .min(spent_invitations::poll(driver, &document, is_in_charge))
            .min(addresses.poll(driver, &document, is_in_charge))
            .min(overrides.poll(driver, &document, is_in_charge))
            .min(revocations.poll(driver, &document, is_in_charge))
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
