//! What the kernel changes beside an address, and how that is prevented or undone.
//!
//! | event | the kernel | so |
//! |---|---|---|
//! | the oldest IPv4 address of a network goes | removes the others of that network | `promote_secondaries` is set while a service has an address with a network there |
//! | the last IPv4 address of an interface goes | removes all routes through the interface | those of the machine are saved before the first address, and added again |
//! | an IPv4 address comes whose network is a part of the machine's own | makes it the source for that part | it gets no prefix route |
//! | an IPv6 address comes or goes | gives its lifetime to the machine's route to that network, or removes the route | it gets a prefix route of its own |

use std::io;

use log::Level;
use quorate_system::interfaces::{AssignedAddress, Interface, PrefixRoute};
use quorate_system::routes::{self, MachineRoute, Route, RouteChange};

use super::{Addresses, FIXED_LIFETIME_S, RecordedAddress, RecordedRoute};
use crate::events::logger::repeated;

/// A route that an interface had before its first IPv4 address.
#[derive(Clone, Debug)]
pub(super) struct SavedRoute {
    route: MachineRoute,
    /// Whether another program has removed it since.
    is_withdrawn: bool,
}

impl Addresses {
    /// Adds `address`, or renews it.
    pub(super) fn assign(
        &mut self,
        address: &AssignedAddress,
        label: Option<&str>,
        lifetime_s: Option<u32>,
    ) -> io::Result<()> {
        if self.is_sole_ipv4(address, &[]) {
            self.save_routes(address.index);
        }
        // The kernel may be the one that removes it.
        self.protect_secondaries(address);
        let is_around = |own: &AssignedAddress| {
            own.index == address.index && own.length < address.length && own.contains(address.ip)
        };
        let prefix_route = if address.ip.is_ipv6() || self.own_addresses().any(is_around) {
            PrefixRoute::Omitted
        } else {
            PrefixRoute::Automatic
        };
        let added = self.interfaces.add(address, label, lifetime_s, prefix_route)?;
        match self.view.addresses.iter_mut().find(|it| it.is_same(address)) {
            Some(known) => known.lifetime_s = lifetime_s,
            None => self.view.addresses.push(added),
        }
        self.route_prefix(address, lifetime_s);
        Ok(())
    }

    /// Gives an IPv6 address the route to its network, or renews that.
    pub(super) fn route_prefix(&mut self, address: &AssignedAddress, lifetime_s: Option<u32>) {
        let is_up = self.view.numbered(address.index).is_some_and(Interface::is_up);
        if is_up
            && let Some(route) = address.prefix_route()
            && let Err(error) = self.tables.renew(&route, lifetime_s)
        {
            let why = format!("cannot add the route to the network of {}: {error}", address.ip);
            repeated(Level::Error, why);
        }
    }

    /// Saves the routes that would go with `addresses`, which another process may have added.
    pub(in crate::runner) fn prepare_removal(&mut self, addresses: &[AssignedAddress]) {
        for address in addresses {
            if self.is_sole_ipv4(address, addresses) {
                self.save_routes(address.index);
            }
        }
    }

    pub(in crate::runner) fn unassign(&mut self, address: &AssignedAddress) -> io::Result<()> {
        self.protect_secondaries(address);
        self.interfaces.remove(address)?;
        self.view.addresses.retain(|it| !it.is_same(address));
        self.restore_routes(address.index);
        let Some(route) = address.prefix_route() else { return Ok(()) };
        // Addresses of one network share the route, even if different processes hold them.
        let shares = |it: &&AssignedAddress| it.has_our_flags() && it.prefix_route() == Some(route);
        let others = self.view.addresses.iter().filter(shares);
        let lifetime_s = others.map(|it| it.lifetime_s.unwrap_or(u32::MAX)).max();
        if let (true, Some(seconds)) = (self.tables.remove(&route)?, lifetime_s) {
            let seconds = (seconds != u32::MAX).then_some(seconds.max(FIXED_LIFETIME_S));
            self.route_prefix(address, seconds);
        }
        Ok(())
    }

    /// Ends what was set up for the addresses of an interface, once it has none of ours.
    pub(super) fn restore_unused_interfaces(&mut self) {
        let held = self.entries.iter().filter_map(|it| it.held.as_ref()).map(|it| it.assigned);
        let used: Vec<u32> = held.filter(|it| it.ip.is_ipv4()).map(|it| it.index).collect();
        self.saved_routes.retain(|index, _| used.contains(index));
        for index in self.promoting.clone().into_iter().filter(|index| !used.contains(index)) {
            self.restore_promotion(index);
        }
    }

    /// Switches `promote_secondaries` off if a process of quorate has switched it on.
    pub(in crate::runner) fn restore_promotion(&mut self, index: u32) {
        self.promoting.remove(&index);
        let Some(interface) = self.view.numbered(index) else { return };
        if let Err(error) = self.interfaces.restore_promotion(interface) {
            log::warn!("cannot reset promote_secondaries for {}: {error}", interface.name);
        }
    }

    /// Whether the other addresses of its network survive the removal of `address`.
    fn protect_secondaries(&mut self, address: &AssignedAddress) -> bool {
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

    /// The oldest IPv4 address of a network is the source of outgoing connections, also of those to
    /// other nodes. If that has become one of ours, it is added anew, behind the machine's own.
    pub(super) fn yield_to_own_addresses(&mut self) {
        let hides_own = |ours: &&AssignedAddress| {
            // Two holders of the hook `vip` would yield to each other for ever.
            let is_behind = |it: &AssignedAddress| {
                (it.index, it.length) == (ours.index, ours.length)
                    && it.is_secondary()
                    && ours.contains(it.ip)
                    && it.lifetime_s.is_none_or(|seconds| seconds > FIXED_LIFETIME_S)
            };
            self.holds(ours) && !ours.is_secondary() && self.own_addresses().any(is_behind)
        };
        for address in self.view.addresses.iter().filter(hides_own).copied().collect::<Vec<_>>() {
            if self.protect_secondaries(&address)
                && let Err(error) = self.interfaces.remove(&address)
            {
                repeated(
                    Level::Warn,
                    format!("{} stays the source of connections: {error}", address.ip),
                );
            }
        }
    }

    /// Whether `address` is an IPv4 address, and its interface has none beside `all`.
    fn is_sole_ipv4(&self, address: &AssignedAddress, all: &[AssignedAddress]) -> bool {
        let is_beside = |it: &&AssignedAddress| it.ip.is_ipv4() && it.index == address.index;
        let mut beside = self.view.addresses.iter().filter(is_beside);
        address.ip.is_ipv4() && beside.all(|it| all.iter().any(|one| one.is_same(it)))
    }

    fn save_routes(&mut self, index: u32) {
        self.saved_routes.entry(index).or_insert_with(|| {
            let mut saved = routes::of_machine().unwrap_or_else(|error| {
                let why = "the routes of an interface will go with its last address";
                repeated(Level::Warn, format!("{why}, since they cannot be read: {error}"));
                Vec::new()
            });
            let is_affected = |it: Route| it.destination.is_ipv4() && it.index == Some(index);
            saved.retain(|it| !it.is_automatic() && it.route().is_some_and(is_affected));
            // A gateway may be reached through one of the others.
            saved.sort_by_key(|it| it.route().is_some_and(|it| it.gateway.is_some()));
            saved.into_iter().map(|route| SavedRoute { route, is_withdrawn: false }).collect()
        });
    }

    pub(super) fn restore_routes(&mut self, index: u32) {
        let all = self.saved_routes.get(&index).cloned().unwrap_or_default();
        all.iter().filter(|it| !it.is_withdrawn).for_each(|it| self.restore_route(&it.route));
    }

    pub(super) fn restore_route(&mut self, saved: &MachineRoute) {
        if let (Err(error), Some(route)) = (self.tables.restore(saved), saved.route()) {
            let Route { destination, length, .. } = route;
            log::warn!("the route to {destination}/{length} has gone with an address: {error}");
        }
    }

    pub(super) fn follow_saved_routes(&mut self, change: &RouteChange) {
        let (RouteChange::Added(route, _) | RouteChange::Removed(route)) = change;
        let all = self.saved_routes.values_mut().flatten();
        for saved in all.filter(|it| it.route.route() == Some(*route)) {
            saved.is_withdrawn = matches!(change, RouteChange::Removed(_));
        }
    }

    pub(super) fn is_saved(&self, route: &Route) -> bool {
        self.saved_routes.values().flatten().any(|it| it.route.route() == Some(*route))
    }

    pub(super) fn saved_routes_to_record(&self) -> impl Iterator<Item = RecordedAddress> {
        let saved = self.saved_routes.values().flatten().filter(|it| !it.is_withdrawn);
        saved.map(|it| RecordedAddress::of_route("", RecordedRoute::OfMachine(it.route.clone())))
    }
}
