//! Determines whether the kernel would remove a service's route by itself.
//!
//! If every quorate process dies, the kernel removes these routes:
//!
//! - An IPv6 route has its own lifetime, which is renewed like the lifetime of an address.
//! - An IPv4 route cannot have a lifetime. It disappears with the last address of its interface,
//!   or, if it is in the main table, with its source address (`fib_del_ifaddr` and
//!   `fib_inetaddr_event` in net/ipv4/fib_frontend.c).
//!
//! Every other route is permanent.

use quorate_settings::route::ServiceRoute;
use quorate_settings::service::{Service, ServiceAddress};
use quorate_system::interfaces::AssignedAddress;
use quorate_system::routes::{RT_TABLE_MAIN, Route};

use crate::addresses::{Addresses, Entry};

impl Addresses {
    /// Returns whether this process holds a route that the kernel would not remove by itself.
    pub(in crate::addresses) fn has_permanent_route(&self) -> bool {
        let mut held = self.routes.iter().filter_map(|entry| entry.held.as_ref());
        let addresses = self.entries.iter().filter(|entry| entry.held.is_some());
        held.any(|held| {
            held.expires.is_none() && !self.expires_with(&held.route, addresses.clone())
        })
    }

    /// Returns whether the kernel removes the IPv4 `route` when `addresses` expire. That happens in
    /// two cases: the route's interface loses its last IPv4 address, or the route is in the main
    /// table and loses its source address.
    pub(super) fn expires_with<'a>(
        &self,
        route: &Route,
        mut addresses: impl Iterator<Item = &'a Entry> + Clone,
    ) -> bool {
        let is_on_interface =
            |address: &AssignedAddress| address.ip.is_ipv4() && Some(address.index) == route.index;
        let on_interface: Vec<&Entry> = addresses
            .clone()
            .filter(|entry| entry.placed().as_ref().is_some_and(is_on_interface))
            .collect();
        // Check whether the interface will lose its last IPv4 address. That happens if all its IPv4
        // addresses belong to services, and all of them expire.
        let loses_last_address = !on_interface.is_empty()
            && on_interface.iter().all(|entry| entry.expires())
            && !self.own_addresses().any(is_on_interface);

        let loses_source = route.table == RT_TABLE_MAIN
            && addresses.any(|entry| Some(entry.address.ip) == route.source && entry.expires());

        route.destination.is_ipv4() && (loses_last_address || loses_source)
    }

    /// Returns whether an address or route of `service` would remain if every quorate process were
    /// killed. The result does not depend on which services are currently configured or running.
    pub(crate) fn would_outlive(&self, service: &Service) -> bool {
        if !service.has_lifetime {
            return !service.addresses.is_empty() || !service.routes.is_empty();
        }

        // Addresses and IPv6 routes expire by themselves. An IPv4 route cannot have a lifetime, so
        // it remains unless the kernel removes it together with one of the service's addresses.
        let addresses = service.addresses.iter().filter(|address| address.ip.is_ipv4());
        let mut routes = service.routes.iter().filter(|route| route.destination.is_ipv4());
        routes.any(|route| !addresses.clone().any(|address| self.would_expire_with(route, address)))
    }

    /// Returns whether the kernel would remove the IPv4 `route` when `address` expires. Unlike
    /// `expires_with`, this takes the route and address as the service file lists them, before any
    /// interface has been chosen for them.
    fn would_expire_with(&self, route: &ServiceRoute, address: &ServiceAddress) -> bool {
        let own_addresses = || self.own_addresses().filter(|own| own.ip.is_ipv4());

        // Find out whether the gateway is reachable only through `address`: it lies in the network
        // of `address`, and in no network of the machine's own. `network` is used only for
        // `contains`, so its interface index is a dummy 0.
        let network = AssignedAddress::new(address.ip, address.length, 0);
        let may_share_interface = route.interface.is_none() || route.interface == address.interface;
        let is_only_way_to_gateway = may_share_interface
            && route.gateway.is_some_and(|gateway| {
                network.contains(gateway) && !own_addresses().any(|own| own.contains(gateway))
            });

        // The kernel removes a route from the main table when the route's source address expires. A
        // route that specifies no source gets `address` as its source if the gateway is reachable
        // only through `address` (see `implied_source`).
        let is_source = match route.source {
            Some(source) => source == address.ip,
            None => is_only_way_to_gateway,
        };
        let loses_source = is_source && route.table == RT_TABLE_MAIN;

        // The kernel also removes a route when the route's interface loses its last IPv4 address.
        let interface = address.interface.as_ref().and_then(|name| self.view.named(name));
        let has_no_own_address = interface
            .is_some_and(|interface| own_addresses().all(|own| own.index != interface.index));
        let uses_interface = is_only_way_to_gateway || route.interface == address.interface;
        let loses_last_address = has_no_own_address && uses_interface;

        loses_source || loses_last_address
    }
}
