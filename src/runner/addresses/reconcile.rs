//! Makes the kernel's addresses match the desired state, and follows the kernel's notifications.
//!
//! `advance` works in this order:
//!
//! 1. It reads the notifications, so that it knows which addresses have disappeared.
//! 2. It removes routes, and then addresses, because routes depend on addresses.
//! 3. It adds or renews addresses, and then routes, for the same reason.
//! 4. It announces the addresses to the neighbours.
//!
//! # Which addresses are added
//!
//! | property of an `Entry` | meaning |
//! |---|---|
//! | `is_configured` | the service file lists the address |
//! | `is_wanted` | the service should run on this node |
//! | `is_needed()` | both are true, and the address is not refused, for example as a duplicate |
//!
//! Only `is_needed()` decides whether an address belongs on the machine. `place_all` computes the
//! refusal and the interface (`Entry::place`) of each address. It changes nothing in the kernel.
//!
//! # Missing addresses
//!
//! | what happens to the address | `held` | `is_lost` | recorded by |
//! |---|---|---|---|
//! | it is added or renewed | `Some`, present | cleared | `sync_address` |
//! | it expires, or is removed by another program | `Some`, not present | unchanged | `read_events`, `refresh` |
//! | it is wanted, but cannot be added | `None` | set | `mark_unaddable_as_lost` |
//! | it is wanted, but is removed, for example to move it | `None` | set | `remove_unneeded_addresses` |
//! | it is not wanted, and is off the machine | `None` | cleared | `drop_obsolete_entries` |
//!
//! `is_lost` affects only the log: when `sync_address` adds an address that was lost or not
//! present, it warns that the address was missing.
//!
//! # Kinds of routes
//!
//! The kernel removes routes together with an address or a link, so they have to be added again.
//!
//! | kind | origin | added again by | module |
//! |---|---|---|---|
//! | *route*, unqualified | the service file lists it | `sync_routes` | `routes` |
//! | *step route* | a program of a service (a `run` step) has added it | `sync_step_routes` | `step_routes` |
//! | *saved route* | the machine had it before its interface got a service address | `restore_saved_routes` | `side_effects` |
//! | *prefix route* | it leads to the network of an IPv6 service address | `renew_prefix_route` | `side_effects` |
//!
//! The `mark_*` and `update_*` methods change only this process's own state. The `sync_*` methods
//! later act on that state.

use std::io;
use std::time::Duration;

use log::Level;
use quorate_protocol::types::Moment;
use quorate_settings::service::ServiceAddress;
use quorate_system::clock;
use quorate_system::interfaces::{AssignedAddress, NetworkView, Subscription};
use quorate_system::logger::repeated;

use super::{
    Addresses, Entry, Held, Lifetime, RETRY_AFTER, RecordedAddress, SECOND, reset_connections,
};

/// This process wakes up to renew an address when only this much of its lifetime is left.
const RENEW_LATE: Duration = Duration::from_millis(250);
/// The pauses, in seconds, after each of the first announcements of an address. Later announcements
/// use the service's `announce` interval.
const ANNOUNCE_PAUSES_S: [u64; 3] = [1, 1, 3];

impl Addresses {
    /// Makes the kernel's state match the desired state: removes, adds, renews and announces
    /// addresses and routes as needed.
    ///
    /// `recorded` lists the addresses and routes that have been written to disk. Nothing else is
    /// added, so that after a crash, the next process can find and remove everything.
    pub(crate) fn advance(&mut self, lifetime: Lifetime, recorded: &[RecordedAddress]) {
        self.read_events();
        if self.is_refresh_due {
            self.refresh();
        }

        // When an address or link disappears, so do the routes that a service's programs have added
        // through it. Mark those routes for restoring while the address is still missing, because
        // the code below adds the address again.
        self.mark_step_routes_to_restore();

        // Remove what is not needed. Routes go first, because they depend on the addresses.
        self.remove_unwanted_routes();
        self.remove_unneeded_addresses();

        // Add or renew the addresses.
        for index in 0..self.entries.len() {
            let entry = &self.entries[index];
            if entry.is_needed() && recorded.contains(&entry.recorded()) {
                self.sync_address(index, lifetime);
            }
        }

        // Subscribe to route notifications at exactly this point. Whether they are needed depends
        // on the addresses that were just added. And the subscription must be in place before the
        // routes are set up, so that no later change to them is missed.
        self.subscribe();
        self.sync_routes(lifetime, recorded);
        self.sync_step_routes();

        for index in 0..self.entries.len() {
            self.announce(index);
        }

        self.mark_unaddable_as_lost();
    }

    /// Sets `is_lost` for each wanted address that could not be added. The service starts without
    /// the address. The flag causes a warning about that gap once the address is finally added.
    fn mark_unaddable_as_lost(&mut self) {
        for entry in &mut self.entries {
            if entry.is_wanted && entry.held.is_none() && entry.has_problem() {
                entry.is_lost = true;
            }
        }
    }

    /// Returns when `advance` next has to be called, for a renewal, a retry or an announcement.
    pub(crate) fn next_wake(&self, now: Moment, lifetime: Lifetime) -> Option<Moment> {
        let mut wakes: Vec<Moment> = Vec::new();

        let address_expiries = self.held_addresses().filter_map(|held| held.expires);
        let route_expiries = self.routes.iter().filter_map(|entry| entry.held.as_ref()?.expires);
        for expiry in address_expiries.chain(route_expiries) {
            wakes.push(expiry.before(RENEW_LATE));
            wakes.extend(lifetime.last_chance());
        }

        let address_errors = self.entries.iter().filter_map(|entry| entry.error.as_ref());
        let route_errors = self.routes.iter().filter_map(|entry| entry.error.as_ref());
        wakes.extend(address_errors.chain(route_errors).map(|error| error.retry_at));

        // Drop the wake-up times that are in the past. They belong to renewals or retries that
        // `advance` has just been unable to perform. Waking up for them at once would be a busy
        // loop.
        wakes.retain(|at| !now.may_have_reached(*at));

        wakes.extend(self.held_addresses().filter_map(|held| held.next_announcement));
        if self.is_refresh_due {
            wakes.push(now.after(RETRY_AFTER));
        }
        wakes.into_iter().reduce(Moment::earliest)
    }

    /// Reads the kernel's notifications about interfaces, addresses and routes, and updates the
    /// cached state.
    pub(crate) fn read_events(&mut self) {
        // Ignore the notifications that this process causes by adding or renewing an address.
        let held = self.entries.iter().filter_map(|entry| entry.held.as_ref());
        let changes =
            self.events.changes(|added| held.clone().any(|ours| ours.assigned.is_same(added)));

        // Mark each service address that the kernel reports as removed. Without this, the loss
        // would go unnoticed, because renewing a missing address silently adds it again.
        for held in self.entries.iter_mut().filter_map(|entry| entry.held.as_mut()) {
            if changes.removed.iter().any(|removed| removed.is_same(&held.assigned)) {
                held.is_present = false;
            }
        }

        // Reread the addresses and links before handling the route changes, because
        // `update_step_routes` needs their current state. It uses that state to tell whether a
        // route vanished with its address or link, or was removed on purpose by a program.
        let may_move_addresses =
            changes.routes.iter().any(|change| self.affects_placement(change.route()));
        if changes.outdates_view || may_move_addresses {
            self.refresh();
        }

        // Any change may concern a route of a service file, a saved route or a step route.
        for change in changes.routes {
            self.mark_competing_routes_for_repair(&change);
            self.update_saved_routes(&change);
            self.update_step_routes(change);
        }

        // If notifications were lost, read the routing tables instead.
        if changes.is_incomplete && self.watches_step_routes() {
            self.read_step_routes();
        }
    }

    /// Reads the machine's interfaces and addresses again, and re-evaluates everything that depends
    /// on them. If they cannot be read, the next `advance` tries again.
    ///
    /// `compare_entries_with_view` has to run first, because it determines which addresses are
    /// still present, and only those get their network routes renewed. The order of the other steps
    /// does not matter.
    fn refresh(&mut self) {
        let view = self.interfaces.view();
        self.is_refresh_due = view.is_err();
        let old_view = match view {
            Ok(view) => std::mem::replace(&mut self.view, view),
            Err(error) => {
                return repeated(Level::Error, format!("cannot list the interfaces: {error}"));
            }
        };

        self.compare_entries_with_view(&old_view);
        self.renew_permanent_prefix_routes();

        // The kernel does not report the IPv4 routes that it removes with an address or a link.
        self.mark_routes_possibly_missing();

        // An address may now belong on another interface, or be refused. `advance` then moves or
        // removes it.
        self.place_all();

        // If a service's address has become the primary address of its network, outgoing
        // connections would come from it instead of from the machine's own address. Remove such a
        // service address here. `advance` then adds it again, which makes it a secondary address.
        self.remove_addresses_that_hide_own();
    }

    /// Updates each entry after the machine's interfaces have been read again. `old_view` is their
    /// previous state. Records whether the entry's address has disappeared, and schedules an
    /// immediate retry or announcement where needed.
    fn compare_entries_with_view(&mut self, old_view: &NetworkView) {
        for entry in &mut self.entries {
            // The interfaces have changed, which may have fixed the cause of an earlier failure.
            // Retry at once.
            if let Some(error) = &mut entry.error {
                error.retry_at = clock::now();
            }

            let Some(held) = &mut entry.held else { continue };
            let index = held.assigned.index;
            if !self.view.addresses.iter().any(|address| address.is_same(&held.assigned)) {
                held.is_present = false;
            }

            // Announce the address to the network again if its interface has changed, for example
            // because the carrier is back or the hardware address is new.
            let link_state = |view: &NetworkView| {
                view.numbered(index)
                    .map(|interface| (interface.fault(), interface.ethernet_address()))
            };
            if link_state(old_view) != link_state(&self.view) {
                held.announcements = 0;
                held.next_announcement = Some(clock::now());
            }
        }
    }

    /// Adds the route to the network of each permanent address again, because the kernel removes
    /// that route when the link goes down. An expiring address gets the route back with its next
    /// renewal.
    fn renew_permanent_prefix_routes(&mut self) {
        let permanent = self.held_addresses().filter(|held| held.is_present && held.is_permanent());
        for address in permanent.map(|held| held.assigned).collect::<Vec<_>>() {
            self.renew_prefix_route(&address, None);
        }
    }

    /// Subscribes to the kernel's route notifications while they are needed, and unsubscribes
    /// otherwise.
    fn subscribe(&mut self) {
        let needs_routes = self.routes.iter().any(|entry| entry.is_wanted)
            || self.watches_step_routes()
            || self.has_choice_of_interfaces()
            || self.saved_routes.values().any(|saved| !saved.is_empty());
        let wanted =
            if needs_routes { Subscription::WithRoutes } else { Subscription::WithoutRoutes };

        // If an address or gateway fits several interfaces, the machine's routes decide which
        // interface is used. The kernel does not report routes that were added before the
        // subscription began, so one may have been missed. That happens easily, because a network
        // manager adds routes just after their address. So reread the kernel's state, and choose
        // the interfaces again.
        if wanted != self.events.subscription() && self.has_choice_of_interfaces() {
            self.is_refresh_due = true;
        }
        if let Err(error) = self.events.subscribe(wanted) {
            repeated(Level::Error, format!("cannot watch the routes: {error}"));
        }
    }

    /// Removes the addresses that are not needed any more or are on the wrong interface, and drops
    /// the obsolete entries.
    fn remove_unneeded_addresses(&mut self) {
        let now = clock::now();
        let mut to_remove: Vec<(usize, AssignedAddress)> = Vec::new();
        for (index, entry) in self.entries.iter().enumerate() {
            let Some(held) = &entry.held else { continue };
            let is_misplaced = entry.place.as_ref() != Ok(&held.assigned.index);
            if !entry.is_needed() || is_misplaced {
                to_remove.push((index, held.assigned));
            }
        }

        let addresses: Vec<_> = to_remove.iter().map(|(_, address)| *address).collect();
        reset_connections(&addresses);

        for (index, address) in to_remove {
            let outcome = self.unassign(&address);
            let entry = &mut self.entries[index];
            let ip = address.ip;
            match outcome {
                Ok(()) => {
                    entry.held = None;
                    entry.error = None;
                    // If the address is not wanted, `drop_obsolete_entries` below clears this.
                    entry.is_lost = true;
                }
                Err(error) => entry.fail(format!("cannot remove {ip}: {error}"), now),
            }
        }

        self.restore_unused_interfaces();
        self.drop_obsolete_entries();
    }

    /// Drops the entry of each address that is gone from both the service file and the machine. If
    /// an address is still configured, but is neither wanted nor on the machine, only resets its
    /// `error` and `is_lost`.
    fn drop_obsolete_entries(&mut self) {
        let count_before = self.entries.len();
        self.entries.retain(|entry| entry.is_configured || entry.held.is_some());
        for entry in &mut self.entries {
            if !entry.is_wanted && entry.held.is_none() {
                entry.error = None;
                entry.is_lost = false;
            }
        }

        // Check the remaining entries again. An address that was refused because it conflicted with
        // a dropped entry can be added after all.
        if self.entries.len() != count_before {
            self.place_all();
        }
    }

    /// Adds the address of the entry at `index` if it is missing, or renews it if that is due.
    fn sync_address(&mut self, index: usize, lifetime: Lifetime) {
        let entry = &self.entries[index];
        let now = clock::now();
        // Both values are `None` for a permanent address.
        let seconds = entry.has_lifetime.then(|| lifetime.seconds(now));
        let expires = seconds.map(|seconds| now.after(SECOND * seconds));

        let is_due = match &entry.held {
            Some(held) if held.is_present => lifetime.is_due(now, held.expires, expires),
            Some(_) | None => true,
        };
        let is_awaiting_retry = entry.error.as_ref().is_some_and(|error| error.delays_retry(now));
        let is_lease_too_short = seconds == Some(0);
        if !is_due || is_awaiting_retry || is_lease_too_short {
            return;
        }

        let Ok(interface) = &entry.place else { return };
        let ServiceAddress { ip, length, label, .. } = entry.address.clone();
        let assigned = AssignedAddress::new(ip, length, *interface);
        let is_renewal = entry.is_present();
        let had_disappeared = entry.has_disappeared();

        // The service file has changed the address from permanent to expiring.
        let starts_to_expire = entry.is_held_permanently() && entry.has_lifetime;
        let prepared =
            if starts_to_expire { self.remove_permanent_prefix_route(&assigned) } else { Ok(()) };
        let outcome = prepared.and_then(|()| self.assign(&assigned, label.as_deref(), seconds));
        if let Err(error) = outcome {
            return self.entries[index].fail(format!("cannot add {}: {error}", assigned.ip), now);
        }

        // The address had disappeared and has just been added again. Its loss may have damaged the
        // machine's routes in two ways. The kernel may have removed the routes through the
        // interface, so restore those. It may also have cleared the source address of IPv6 routes,
        // so mark those for `sync_routes` to repair.
        if had_disappeared {
            self.restore_saved_routes(assigned.index);
            self.mark_routes_from_source_for_repair(ip);
        }

        let entry = &mut self.entries[index];
        if entry.is_lost || had_disappeared {
            log::warn!("service {}: {ip} was missing, and has been added", entry.service);
        }
        entry.is_lost = false;
        entry.error = None;

        // A renewal changes only the expiry. A newly added address has to be announced.
        if is_renewal && let Some(held) = &mut entry.held {
            held.expires = expires;
        } else {
            entry.held = Some(Held {
                assigned,
                is_present: true,
                expires,
                announcements: 0,
                next_announcement: Some(now),
            });
        }
    }

    /// Removes the route to the network of `address`, before `address` changes from permanent to
    /// expiring. The route has to expire too, but the kernel cannot give a lifetime to an existing
    /// permanent route. `assign` later adds the route again, with a lifetime.
    fn remove_permanent_prefix_route(&mut self, address: &AssignedAddress) -> io::Result<()> {
        let Some(outdated) = address.prefix_route() else { return Ok(()) };
        self.tables.remove(&outdated).map(drop)
    }

    /// Announces the address of the entry at `index` to the neighbours if that is due, and
    /// schedules the next announcement.
    fn announce(&mut self, index: usize) {
        let entry = &mut self.entries[index];
        let Some(held) = &mut entry.held else { return };
        let now = clock::now();
        let is_due = held.next_announcement.is_some_and(|at| now.may_have_reached(at));
        if !is_due {
            return;
        }

        // Clear the next announcement first, so that any early return below stops the
        // announcements. They start again when the address is added again, or when its link
        // changes.
        held.next_announcement = None;
        if !held.is_present || !entry.is_wanted {
            return;
        }
        let Some(interface) = self.view.numbered(held.assigned.index) else { return };
        if interface.fault().is_some() {
            return;
        }
        let Ok(announcer) = &mut self.announcer else { return };

        if let Err(error) = announcer.announce(interface, entry.address.ip) {
            repeated(
                Level::Warn,
                format!("cannot announce {} on {}: {error}", entry.address.ip, interface.name),
            );
        }

        let initial_pause =
            ANNOUNCE_PAUSES_S.get(held.announcements).copied().map(Duration::from_secs);
        held.next_announcement = initial_pause.or(entry.announce).map(|pause| now.after(pause));
        held.announcements += 1;
    }
}

impl Entry {
    /// Returns whether any of these applies:
    ///
    /// - the address must not be added;
    /// - no suitable interface was found for it;
    /// - the last attempt to add or remove it has failed.
    ///
    /// Unlike `obstacle_of`, this ignores a faulty interface, which does not prevent adding the
    /// address.
    fn has_problem(&self) -> bool {
        self.refusal.is_some() || self.place.is_err() || self.error.is_some()
    }

    /// Returns whether this process has added the address, but the address has since expired or
    /// been removed by another program.
    fn has_disappeared(&self) -> bool {
        self.held.as_ref().is_some_and(|held| !held.is_present)
    }

    /// Returns whether this process has added the address without a lifetime.
    fn is_held_permanently(&self) -> bool {
        self.held.as_ref().is_some_and(Held::is_permanent)
    }
}

impl Held {
    fn is_permanent(&self) -> bool {
        self.expires.is_none()
    }
}
