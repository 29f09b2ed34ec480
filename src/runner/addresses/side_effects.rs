//! Prevents or reverts the side effects that adding or removing an address has in the kernel.
//!
//! | event | side effect in the kernel | countermeasure |
//! |---|---|---|
//! | the oldest IPv4 address of a network is removed | the other addresses of that network are removed too | `promote_secondaries` is enabled on the interface while a service has an address with a network there |
//! | the last IPv4 address of an interface is removed | all routes through the interface are removed | the machine's routes are saved before the first address is added, and are restored afterwards |
//! | an IPv4 address is added in a subnet of the machine's own network | the address becomes the source for that subnet | the address is added without a prefix route |
//! | an IPv6 address is added or removed | the machine's route to that network gets the address's lifetime, or is removed | quorate adds a separate prefix route for the address |

use std::io;

use log::Level;
use quorate_protocol::sorting::SortOn;
use quorate_system::interfaces::{AssignedAddress, Interface, PrefixRoute};
use quorate_system::logger::repeated;
use quorate_system::routes::{self, MachineRoute, Route, RouteChange};

use super::{Addresses, FIXED_LIFETIME_S, RecordedAddress, RecordedRoute};

/// A lifetime in seconds that stands for "permanent" when lifetimes are compared.
const PERMANENT_S: u32 = u32::MAX;

/// One of the machine's own routes, saved before a service added the first IPv4 address to the
/// route's interface.
#[derive(Clone, Debug)]
pub(super) struct SavedRoute {
    route: MachineRoute,
    /// Whether another program has removed the route since it was saved. Such a route is not
    /// restored. `update_saved_routes` sets this flag, and clears it if the route is added back.
    is_withdrawn: bool,
}

impl Addresses {
    /// Adds `address` to its interface, or renews its lifetime. If `lifetime_s` is `None`, the
    /// address is permanent.
    pub(super) fn assign(
        &mut self,
        address: &AssignedAddress,
        label: Option<&str>,
        lifetime_s: Option<u32>,
    ) -> io::Result<()> {
        // When an interface loses its last IPv4 address, the kernel removes all routes through it.
        // If `address` will be the only IPv4 address there, save those routes, so that they can be
        // restored later.
        if self.is_sole_ipv4(address, &[]) {
            self.save_routes(address.index);
        }

        // When `address` expires later, the kernel could remove the other addresses of the same
        // network along with it. Prevent that by enabling `promote_secondaries` in advance.
        self.protect_secondaries(address);

        // The kernel normally adds a route to the network of a new address. Suppress that route
        // where it would interfere with the machine's own routes (see the module documentation):
        //
        // - for any IPv6 address;
        // - for an address whose network lies inside one of the machine's, such as a /28 inside a
        //   /24.
        let is_wider_network = |own: &AssignedAddress| {
            own.index == address.index && own.length < address.length && own.contains(address.ip)
        };
        let prefix_route = if address.ip.is_ipv6() || self.own_addresses().any(is_wider_network) {
            PrefixRoute::Omitted
        } else {
            PrefixRoute::Automatic
        };

        let added = self.interfaces.add(address, label, lifetime_s, prefix_route)?;
        match self.view.addresses.iter_mut().find(|cached| cached.is_same(address)) {
            Some(cached) => cached.lifetime_s = lifetime_s,
            None => self.view.addresses.push(added),
        }

        self.renew_prefix_route(address, lifetime_s);
        Ok(())
    }

    /// Adds or renews the route to the network of an IPv6 address. Does nothing for IPv4.
    pub(super) fn renew_prefix_route(
        &mut self,
        address: &AssignedAddress,
        lifetime_s: Option<u32>,
    ) {
        let is_up = self.view.numbered(address.index).is_some_and(Interface::is_up);
        if is_up
            && let Some(route) = address.prefix_route()
            && let Err(error) = self.tables.renew(&route, lifetime_s)
        {
            let why = format!("cannot add the route to the network of {}: {error}", address.ip);
            repeated(Level::Error, why);
        }
    }

    /// Prepares for the removal of `addresses`, by saving those of the machine's routes that the
    /// kernel would remove together with them. The addresses need not have been added by this
    /// process.
    pub(crate) fn prepare_removal(&mut self, addresses: &[AssignedAddress]) {
        for address in addresses {
            if self.is_sole_ipv4(address, addresses) {
                self.save_routes(address.index);
            }
        }
    }

    /// Removes `address` from its interface, and repairs the routes that this affects.
    pub(crate) fn unassign(&mut self, address: &AssignedAddress) -> io::Result<()> {
        self.protect_secondaries(address);
        self.interfaces.remove(address)?;
        self.view.addresses.retain(|cached| !cached.is_same(address));
        self.restore_saved_routes(address.index);

        // Quorate adds a route to the address's network (a *prefix route*) only for IPv6, so for
        // IPv4 there is nothing more to clean up.
        let Some(route) = address.prefix_route() else { return Ok(()) };

        // All service addresses in one network share a single route to that network, even if
        // different processes have added them. Remove that route. If other addresses still need it,
        // add it again with the longest of their lifetimes.
        let shares_route =
            |other: &&AssignedAddress| other.has_our_flags() && other.prefix_route() == Some(route);
        let others = self.view.addresses.iter().filter(shares_route);
        let longest_s = others.map(|other| other.lifetime_s.unwrap_or(PERMANENT_S)).max();

        let has_existed = self.tables.remove(&route)?;
        if has_existed && let Some(longest_s) = longest_s {
            let lifetime_s =
                if longest_s == PERMANENT_S { None } else { Some(longest_s.max(FIXED_LIFETIME_S)) };
            self.renew_prefix_route(address, lifetime_s);
        }
        Ok(())
    }

    /// Cleans up each interface from which this process has removed its last IPv4 service address:
    /// drops the interface's saved routes, and resets `promote_secondaries`.
    pub(super) fn restore_unused_interfaces(&mut self) {
        let held = self.held_addresses().map(|held| held.assigned);
        let used: Vec<u32> =
            held.filter(|address| address.ip.is_ipv4()).map(|address| address.index).collect();

        self.saved_routes.retain(|index, _| used.contains(index));
        for index in self.promoting.clone().into_iter().filter(|index| !used.contains(index)) {
            self.restore_promotion(index);
        }
    }

    /// Disables `promote_secondaries` on the interface `index`, if a quorate process has enabled
    /// it.
    pub(crate) fn restore_promotion(&mut self, index: u32) {
        self.promoting.remove(&index);
        let Some(interface) = self.view.numbered(index) else { return };
        if let Err(error) = self.interfaces.restore_promotion(interface) {
            log::warn!("cannot reset promote_secondaries for {}: {error}", interface.name);
        }
    }

    /// Enables `promote_secondaries` on the interface of `address` if that is needed. Returns
    /// whether the other addresses in the same network will survive the removal of `address`.
    ///
    /// `assign` and `unassign` ignore the result, because a service's address has to be added or
    /// removed in any case. Only `remove_addresses_that_hide_own` obeys it, because its removal is
    /// optional.
    fn protect_secondaries(&mut self, address: &AssignedAddress) -> bool {
        // Only an IPv4 address with a prefix shorter than /32 can have secondary addresses.
        let has_network = address.ip.is_ipv4() && address.length < 32;
        if !has_network {
            return true;
        }

        let Some(interface) = self.view.numbered(address.index) else { return true };
        self.promoting.insert(address.index);
        let warn = |error: &io::Error| {
            let name = &interface.name;
            repeated(Level::Warn, format!("cannot set promote_secondaries for {name}: {error}"));
        };
        self.interfaces.promote_secondaries(interface).inspect_err(warn).is_ok()
    }

    /// Makes sure that outgoing connections, including those to other nodes, come from the
    /// machine's own address rather than from a service's.
    ///
    /// The kernel uses the oldest IPv4 address of a network (the *primary* one) as the source. If
    /// that is a service's address, this method removes it. When it is added again later, the
    /// machine's own address is the older one.
    ///
    /// The method bypasses `unassign`, and leaves the entry and the cached view unchanged.
    /// `read_events` later sees the removal as the loss of the address, and `advance` adds the
    /// address again.
    pub(super) fn remove_addresses_that_hide_own(&mut self) {
        let mut to_remove = self.view.addresses.clone();
        to_remove.retain(|address| self.hides_own_address(address));

        for address in to_remove {
            // `address` is the primary address of its network. When that is removed, the kernel
            // removes the secondary ones too, including the machine's own, unless
            // `promote_secondaries` is enabled. So remove `address` only if enabling that option
            // has succeeded.
            let is_protected = self.protect_secondaries(&address);
            if is_protected && let Err(error) = self.interfaces.remove(&address) {
                repeated(
                    Level::Warn,
                    format!("{} stays the source of connections: {error}", address.ip),
                );
            }
        }
    }

    /// Returns whether this process has added `ours`, and `ours` has become the primary address of
    /// a network, so that the machine's own address there is only secondary.
    fn hides_own_address(&self, ours: &AssignedAddress) -> bool {
        if !self.holds(ours) || ours.is_secondary() {
            return false;
        }

        self.own_addresses().any(|other| {
            let is_in_same_network =
                other.index == ours.index && other.length == ours.length && ours.contains(other.ip);
            // An address with a short lifetime belongs to another quorate process, such as a second
            // instance of the `vip` hook. Do not count it as the machine's own. Otherwise each
            // process would remove its address in favor of the other's, and they would take turns
            // forever.
            let is_short_lived =
                other.lifetime_s.is_some_and(|seconds| seconds <= FIXED_LIFETIME_S);
            is_in_same_network && other.is_secondary() && !is_short_lived
        })
    }

    /// Returns whether `address` is IPv4, and its interface has no IPv4 addresses except those in
    /// `ignored`.
    ///
    /// The two callers ask different questions:
    ///
    /// - `assign` ignores nothing, and so asks whether `address` will be the first one. The answer
    ///   is false for a renewal, because the interface already has `address`.
    /// - `prepare_removal` ignores the addresses to remove, and so asks whether none will be left.
    fn is_sole_ipv4(&self, address: &AssignedAddress, ignored: &[AssignedAddress]) -> bool {
        let is_on_interface =
            |other: &&AssignedAddress| other.ip.is_ipv4() && other.index == address.index;
        let mut on_interface = self.view.addresses.iter().filter(is_on_interface);
        address.ip.is_ipv4()
            && on_interface.all(|other| ignored.iter().any(|listed| listed.is_same(other)))
    }

    /// Saves the machine's IPv4 routes through the interface `index`, unless they are already
    /// saved.
    fn save_routes(&mut self, index: u32) {
        self.saved_routes.entry(index).or_insert_with(|| {
            let mut saved = routes::of_machine().unwrap_or_else(|error| {
                let why = "the routes of an interface will go with its last address";
                repeated(Level::Warn, format!("{why}, since they cannot be read: {error}"));
                Vec::new()
            });

            // Skip the routes that the kernel creates for addresses, because it manages them
            // itself.
            let is_affected =
                |route: Route| route.destination.is_ipv4() && route.index == Some(index);
            saved.retain(|route| !route.is_automatic() && route.route().is_some_and(is_affected));

            // Put routes without a gateway first, because another route may need them to reach its
            // gateway.
            saved.sort_on(|saved| saved.route().is_some_and(|route| route.gateway.is_some()));
            saved.into_iter().map(|route| SavedRoute { route, is_withdrawn: false }).collect()
        });
    }

    /// Adds the saved routes of the interface `index` again.
    pub(super) fn restore_saved_routes(&mut self, index: u32) {
        let all = self.saved_routes.get(&index).cloned().unwrap_or_default();
        for saved in all.iter().filter(|saved| !saved.is_withdrawn) {
            self.restore_route(&saved.route);
        }
    }

    /// Adds one of the machine's own routes again. A failure is only logged.
    pub(super) fn restore_route(&mut self, saved: &MachineRoute) {
        if let Err(error) = self.tables.restore(saved)
            && let Some(route) = saved.route()
        {
            let Route { destination, length, .. } = route;
            log::warn!("the route to {destination}/{length} has gone with an address: {error}");
        }
    }

    /// Handles a route notification from the kernel, and tracks whether another program has removed
    /// or added back a saved route.
    pub(super) fn update_saved_routes(&mut self, change: &RouteChange) {
        let (RouteChange::Added(route, _) | RouteChange::Removed(route)) = change;
        let all = self.saved_routes.values_mut().flatten();
        for saved in all.filter(|saved| saved.route.route() == Some(*route)) {
            saved.is_withdrawn = matches!(change, RouteChange::Removed(_));
        }
    }

    pub(super) fn is_saved(&self, route: &Route) -> bool {
        self.saved_routes.values().flatten().any(|saved| saved.route.route() == Some(*route))
    }

    pub(super) fn saved_routes_to_record(&self) -> impl Iterator<Item = RecordedAddress> {
        let saved = self.saved_routes.values().flatten().filter(|saved| !saved.is_withdrawn);
        // The machine's own routes belong to no service, so the service name is empty.
        saved.map(|saved| {
            RecordedAddress::of_route("", RecordedRoute::OfMachine(saved.route.clone()))
        })
    }
}
