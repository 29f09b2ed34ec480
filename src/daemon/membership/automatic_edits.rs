//! The edits that the daemon makes without being asked: promotions of new members, addresses of
//! members that moved, the end of overrides, and the records of revoked keys and usual programs.
//! One thread looks after all of them.

use crossbeam_channel::RecvTimeoutError;

use crate::daemon::core::driver::Driver;
use crate::daemon::membership::address_change::AddressChanges;
use crate::daemon::membership::fence_upkeep;
use crate::daemon::membership::override_expiry::ExpiredOverrides;
use crate::daemon::membership::promotion::Promotions;
use crate::daemon::membership::revocations::Revocations;
use crate::daemon::workload::usual_programs::{ConnectedPrograms, ProgramWatch};
use crate::system::clock;

/// Makes the edits that are due; never returns.
pub(crate) fn run(driver: &Driver, connected: &ConnectedPrograms) {
    let (_, mut events) = driver.follow_events();
    let mut promotions = Promotions::default();
    let mut addresses = AddressChanges::default();
    let mut overrides = ExpiredOverrides::default();
    let mut revocations = Revocations::default();
    let mut programs = ProgramWatch::default();
    loop {
        let document = driver.committed();
        let decides = driver.is_in_charge();
        // A new document and a new master are events. For the rest, each says when to look again.
        let pause = promotions
            .look(driver, &document, decides)
            .min(addresses.look(driver, &document, decides))
            .min(fence_upkeep::look(driver))
            .min(overrides.look(driver, &document, decides))
            .min(revocations.look(driver, &document, decides))
            .min(programs.look(driver, connected));
        match events.next(pause, clock::wall_text) {
            Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
