//! Keeps track of the addresses and routes that a crash of the service runner could leave on the
//! machine, and removes them when the next runner starts.
//!
//! The runner writes each address or route to a file before it adds it. That file therefore lists
//! every possible leftover.

use std::io;

use quorate_system::interfaces::AssignedAddress;

use super::{Addresses, Entry, RecordedAddress, RecordedRoute};

impl Addresses {
    /// Returns every address and route that this process may add. The caller writes the list to
    /// disk, so that the next process can clean up after a crash. That is done in advance, so that
    /// a failover does not have to wait for the disk.
    pub(crate) fn to_record(&self) -> Vec<RecordedAddress> {
        let usable =
            self.entries.iter().filter(|entry| entry.held.is_some() || entry.refusal.is_none());
        let routes = self.routes_to_record().chain(self.saved_routes_to_record());
        usable.map(Entry::recorded).chain(routes).collect()
    }

    /// Cleans up after an earlier process: removes the addresses and service routes in `recorded`,
    /// and restores the machine's own routes.
    pub(crate) fn remove_recorded(&mut self, recorded: &[RecordedAddress]) -> io::Result<()> {
        let routes = recorded.iter().filter_map(|record| record.route.as_ref());
        for route in routes.clone() {
            let RecordedRoute::OfService(route) = route else { continue };
            self.remove_recorded_route(route)?;
        }

        let mut leftovers = self.view.addresses.clone();
        leftovers.retain(|address| self.is_leftover(address, recorded));
        for address in leftovers {
            log::warn!("removing {}, which an earlier process has left", address.ip);
            self.unassign(&address)?;
        }

        // Restore the machine's routes last, because removing an address can remove them.
        for route in routes {
            let RecordedRoute::OfMachine(route) = route else { continue };
            self.restore_route(route);
        }

        // Reset the IPv4 sysctl `promote_secondaries` wherever the earlier process has enabled it.
        // `recorded` does not list those interfaces, so try all of them.
        // `restore_unused_interfaces` leaves an interface alone unless quorate has changed its
        // setting.
        if recorded.iter().any(|record| record.ip.is_ipv4()) {
            self.promoting.extend(self.view.interfaces.iter().map(|interface| interface.index));
            self.restore_unused_interfaces();
        }

        Ok(())
    }

    /// Returns whether `found`, an address on this machine, was added by the earlier process that
    /// wrote `recorded`.
    fn is_leftover(&self, found: &AssignedAddress, recorded: &[RecordedAddress]) -> bool {
        let Some(interface) = self.view.numbered(found.index) else { return false };
        // Never remove an address from `lo`. With direct-routing load balancers, administrators put
        // the service address on `lo` themselves, so it is not a leftover of quorate.
        if interface.is_loopback() {
            return false;
        }

        recorded.iter().any(|record| {
            let is_same_address = record.ip == found.ip
                && record.interface.as_ref().is_none_or(|name| *name == interface.name);
            // If the earlier process added the address with a limited lifetime, but the address
            // that is found is permanent, then another program must have added it.
            let is_from_other_program = found.is_permanent() && !record.is_permanent;
            is_same_address && !is_from_other_program
        })
    }
}
