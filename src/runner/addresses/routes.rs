//! Manages the routes that service files list. Chooses the interface of each route, and adds and
//! renews the route. The child module `expiry` determines whether the kernel would remove a route
//! by itself.
//!
//! A service's route is tagged with quorate's own routing protocol number, and is added beside any
//! existing route instead of replacing it. The machine's own routes therefore apply again once the
//! service has moved to another node.
//!
//! A `RouteEntry` has its route in three forms: as the service file lists it (`route`), as it
//! should be on this machine (`place`), and as it was added (`held`). If the last two differ,
//! `remove_unwanted_routes` removes the added route, and `sync_route` then adds the new form, if
//! any.
//!
//! The `RouteState` of an added route determines what `sync_route` does with it:
//!
//! | state | set by | action |
//! |---|---|---|
//! | `Present` | `sync_route`, on success | `renew`, if a renewal is due |
//! | `MayBeMissing` | a change of an interface or address, or the removal of a competing route | `renew` |
//! | `Displaced` | a new competing route, the loss of the source address, or a failed change | `add` |
//!
//! `renew` adds the route if it is missing, and otherwise only renews its lifetime. `add` removes
//! the route and adds it afresh. That puts an IPv4 route in front of competing routes, and fails
//! for an IPv6 route that has a competitor. Two routes *compete* if they have the same destination,
//! table and metric.

mod expiry;

use std::io;
use std::net::IpAddr;

use log::Level;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::types::Moment;
use quorate_settings::route::ServiceRoute;
use quorate_settings::service::Service;
use quorate_system::clock;
use quorate_system::interfaces::{AssignedAddress, is_link_local};
use quorate_system::logger::repeated;
use quorate_system::routes::{self, Gateway, MachineRoute, RT_TABLE_MAIN, Route, RouteChange};

use super::{
    Addresses, Entry, FailedChange, Lifetime, RETRY_AFTER, RecordedAddress, RecordedRoute, SECOND,
    no_interface,
};

/// One route of one service, with its desired and its actual state.
#[derive(Debug)]
pub(super) struct RouteEntry {
    pub(super) service: String,
    pub(super) route: ServiceRoute,
    /// Whether the service is configured to let its addresses and routes expire. Even if it is, an
    /// IPv4 route gets no lifetime, because the kernel supports lifetimes only for IPv6 routes.
    has_lifetime: bool,
    /// Whether the service file still lists the route. If not, the entry is dropped once the route
    /// has been removed from the machine.
    is_configured: bool,
    /// Whether this node should have the route at the moment.
    pub(super) is_wanted: bool,
    /// The route with its interface and source filled in for this machine, or the reason why the
    /// route must not be added.
    place: Result<Route, String>,
    /// The route as it was added. `sync_route` sets this, and `remove_unwanted_routes` clears it.
    /// It stays `Some` if the kernel or another program removes the route.
    pub(super) held: Option<HeldRoute>,
    /// The last failed attempt to add or remove the route. `fail` sets it. It is cleared when a
    /// change succeeds, or when the route is neither wanted nor held.
    pub(super) error: Option<FailedChange>,
}

/// A route that this process has added.
#[derive(Debug)]
pub(super) struct HeldRoute {
    route: Route,
    state: RouteState,
    /// When the route's own lifetime ends, or `None` if it has none.
    pub(super) expires: Option<Moment>,
}

/// The state of a route that this process has added. The variants are ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum RouteState {
    Present,
    /// The route may be gone. The kernel sends no notification for the IPv4 routes that it removes
    /// together with an address or a link.
    MayBeMissing,
    /// The route has to be added again: it is missing, it has lost its source address, or a
    /// competing route has appeared.
    Displaced,
}

/// The findings of `quorate service test` about a route that can be added.
#[derive(Debug)]
pub(crate) struct ExaminedRoute {
    /// The reason why the route's interface cannot carry traffic at the moment, if any.
    pub(crate) fault: Option<String>,
    /// Whether the route would stay on the machine if all quorate processes crashed, although the
    /// service's configuration asks for its addresses and routes to expire.
    pub(crate) cannot_expire: bool,
}

impl Addresses {
    /// Replaces the configured routes of the service `name`. Unchanged routes keep their state.
    pub(super) fn configure_routes(&mut self, name: &str, service: Option<&Service>) {
        // Mark all routes of the service as obsolete. The second loop revives those that the new
        // definition still lists.
        for entry in self.routes.iter_mut().filter(|entry| entry.service == name) {
            entry.is_configured = false;
        }

        let Some(Service { routes, has_lifetime, .. }) = service else { return };
        for route in routes {
            let is_same = |entry: &&mut RouteEntry| entry.service == name && entry.route == *route;
            match self.routes.iter_mut().find(is_same) {
                Some(entry) => {
                    entry.is_configured = true;
                    entry.has_lifetime = *has_lifetime;
                }
                None => self.routes.push(RouteEntry {
                    service: name.to_owned(),
                    route: route.clone(),
                    has_lifetime: *has_lifetime,
                    is_configured: true,
                    is_wanted: false,
                    // This is a placeholder until `place_routes` chooses the interface.
                    place: Ok(without_interface(route)),
                    held: None,
                    error: None,
                }),
            }
        }
    }

    /// Returns the reason why a route of the service `name` cannot work on this node, if there is
    /// one.
    pub(super) fn route_obstacle(&self, name: &str) -> Option<String> {
        self.routes_of(name).find_map(|entry| match &entry.place {
            Err(why) => Some(why.clone()),
            Ok(route) => {
                let last_error = || entry.error.as_ref().map(|error| error.message.clone());
                self.fault_of(route).or_else(last_error)
            }
        })
    }

    /// Returns whether every route of the service `name` has either been added or cannot be added
    /// at the moment.
    pub(super) fn are_routes_settled(&self, name: &str) -> bool {
        // No route can be added while an address of its service is missing.
        let lacks_address = self.entries_of(name).any(|address| !address.is_present());

        self.routes_of(name).all(|entry| {
            let is_added =
                entry.held.as_ref().is_some_and(|held| held.state == RouteState::Present);
            let has_problem = entry.place.is_err() || entry.error.is_some();
            is_added || has_problem || lacks_address
        })
    }

    pub(super) fn routes_to_record(&self) -> impl Iterator<Item = RecordedAddress> {
        self.routes.iter().map(RouteEntry::recorded)
    }

    /// Returns whether this machine can do without `gateway` while the service `name` runs. That is
    /// the case if the service overrides every route through `gateway` with a route of its own that
    /// goes elsewhere.
    pub(super) fn bypasses(&self, name: &str, gateway: &Gateway) -> bool {
        gateway.routes.iter().all(|theirs| {
            self.routes_of(name).map(|entry| without_interface(&entry.route)).any(|ours| {
                // `has_target_of` compares the destination and the table. The lower metric wins.
                let takes_precedence = ours.has_target_of(theirs) && ours.metric <= theirs.metric;
                // Equal link-local addresses do not count as the same gateway, because a link-local
                // address may belong to a different machine on each interface.
                let uses_same_gateway =
                    ours.gateway == Some(gateway.ip) && !is_link_local(gateway.ip);
                takes_precedence && !uses_same_gateway
            })
        })
    }

    /// Checks whether each route of the service `name` could be added. Returns each route with an
    /// `ExaminedRoute`, which holds any warnings, or with the reason why it cannot be added.
    ///
    /// This reads the routing tables, which can be slow, so the runner's main thread never calls
    /// it.
    pub(crate) fn examine_routes(
        &self,
        name: &str,
    ) -> Vec<(&ServiceRoute, Result<ExaminedRoute, String>)> {
        if self.routes_of(name).next().is_none() {
            return Vec::new();
        }

        // If the routing tables are too large to read, skip the comparison with them. The kernel
        // then reports any conflict when the route is added.
        let machine_routes: Option<Vec<Route>> = routes::of_machine()
            .ok()
            .map(|all| all.iter().filter_map(MachineRoute::route).collect());

        let examine = |entry: &RouteEntry| {
            let route = entry.place.clone()?;
            let fault = self.fault_of(&route);
            if fault.is_none()
                && let Some(machine_routes) = &machine_routes
            {
                self.check_against(entry, &route, machine_routes)?;
            }

            let expires =
                route.destination.is_ipv6() || self.expires_with(&route, self.entries.iter());
            Ok(ExaminedRoute { fault, cannot_expire: entry.has_lifetime && !expires })
        };

        let own = self.routes.iter().filter(|entry| entry.service == name && entry.is_configured);
        own.map(|entry| (&entry.route, examine(entry))).collect()
    }

    /// Checks that `route` can be added beside the machine's existing routes, `machine_routes`. For
    /// IPv6, none of those may have the same destination, table and metric. If `route` has a
    /// gateway, the gateway must be directly reachable on the route's interface.
    fn check_against(
        &self,
        entry: &RouteEntry,
        route: &Route,
        machine_routes: &[Route],
    ) -> Result<(), String> {
        if route.destination.is_ipv6()
            && machine_routes.iter().any(|other| other.competes_with(route))
        {
            return Err(conflict_message(&entry.route));
        }

        let Some(gateway) = route.gateway else { return Ok(()) };
        // Find the interfaces on which the gateway is directly reachable. `has_on_link` is true for
        // a route that leads to the given address without a gateway of its own.
        let by_routes = machine_routes
            .iter()
            .filter(|other| other.has_on_link(gateway))
            .filter_map(|other| other.index);
        let by_addresses =
            self.networks_containing(&entry.service, gateway).map(|network| network.index);

        let mut interfaces_with_gateway = by_routes.chain(by_addresses);
        if interfaces_with_gateway.any(|index| Some(index) == route.index) {
            return Ok(());
        }

        Err(format!(
            "route {}: {gateway} is in no network of that interface: correct `via` or `dev`, or \
             give the service's address its length",
            entry.route
        ))
    }

    pub(super) fn place_routes(&mut self) {
        for index in 0..self.routes.len() {
            self.routes[index].place = self.place_route(&self.routes[index]);
        }
    }

    /// Chooses the interface and the source address for the route of `entry`. Returns the reason if
    /// the route must not be added.
    fn place_route(&self, entry: &RouteEntry) -> Result<Route, String> {
        let RouteEntry { route, service, .. } = entry;
        let refuse = |why: String| format!("route {route}: {why}");
        if !self.may_change {
            return Err(refuse("it takes root, or CAP_NET_ADMIN".into()));
        }

        // If several services list competing routes, the first of them keeps its route.
        let mut configured = self.routes.iter().filter(|other| other.is_configured);
        if let Some(other) = configured.find(|other| other.route.competes_with(route))
            && other.service != *service
        {
            let why = format!("the service {} has it too: remove it from one", other.service);
            return Err(refuse(why));
        }

        if let Some(ip) = route.source {
            let is_of_node = self.own_addresses().any(|own| own.ip == ip);
            let is_of_service = self.entries_of(service).any(|listed| listed.address.ip == ip);
            if !is_of_node && !is_of_service {
                let why = format!("{ip} is an address of neither this service nor the node");
                return Err(refuse(why));
            }
        }

        let index = self.choose_route_interface(entry).map_err(refuse)?;
        let source = route.source.or_else(|| self.implied_source(entry, index));
        Ok(Route { index: Some(index), source, ..without_interface(route) })
    }

    /// Returns the index of the interface for the route of `entry`: the interface that `dev` names,
    /// or else the one whose network contains the gateway.
    fn choose_route_interface(&self, entry: &RouteEntry) -> Result<u32, String> {
        if let Some(name) = &entry.route.interface {
            let interface = self.view.named(name).ok_or_else(|| no_interface(name))?;
            return Ok(interface.index);
        }

        if let Some(gateway) = entry.route.gateway {
            let networks = self.networks_containing(&entry.service, gateway);
            if let Some(network) = self.view.network_of(gateway, networks) {
                return Ok(network.index);
            }
        }

        // Keep the route on the interface that already has it. The interface is normally found by
        // the machine's own address in the gateway's network, but that address may be missing for a
        // moment, as during a DHCP renewal.
        if let Some(index) = entry.held.as_ref().and_then(|held| held.route.index)
            && self.view.numbered(index).is_some()
        {
            return Ok(index);
        }

        Err("no interface is in the network of the gateway: name one with `dev`".into())
    }

    /// Returns the directly connected networks that contain `ip`. They come from the machine's own
    /// addresses, and from the addresses and on-link routes of the service `name`.
    fn networks_containing<'a>(
        &'a self,
        name: &'a str,
        ip: IpAddr,
    ) -> impl Iterator<Item = AssignedAddress> {
        let addresses =
            self.own_addresses().copied().chain(self.entries_of(name).filter_map(Entry::placed));

        // The destination of a route without a gateway is a directly connected network too. Convert
        // each such destination to an `AssignedAddress`, the type in which this function returns
        // networks.
        let routes = self
            .routes_of(name)
            .filter(move |entry| without_interface(&entry.route).has_on_link(ip));
        let routes = routes.filter_map(|entry| {
            let interface = self.view.named(entry.route.interface.as_ref()?)?;
            Some(AssignedAddress::new(entry.route.destination, entry.route.length, interface.index))
        });

        addresses.filter(move |address| address.contains(ip)).chain(routes)
    }

    /// Chooses a source address for an IPv4 route that specifies none. If the route's gateway is
    /// reachable only through an address of the service, returns that address.
    ///
    /// Naming the source explicitly does not change the routing. Its purpose is cleanup: when the
    /// address expires, the kernel removes the routes that name it as their source.
    fn implied_source(&self, entry: &RouteEntry, index: u32) -> Option<IpAddr> {
        let gateway = entry.route.gateway.filter(|gateway| gateway.is_ipv4())?;
        let reaches_gateway =
            |address: &AssignedAddress| address.index == index && address.contains(gateway);
        if entry.route.table != RT_TABLE_MAIN || self.own_addresses().any(reaches_gateway) {
            return None;
        }

        self.entries_of(&entry.service)
            .filter_map(Entry::placed)
            .find(reaches_gateway)
            .map(|address| address.ip)
    }

    /// Handles a route that the kernel reports as added or removed. If this process has added a
    /// route with the same destination, table and metric, the change may have replaced or removed
    /// that route. Marks each such route for repair.
    pub(super) fn mark_competing_routes_for_repair(&mut self, change: &RouteChange) {
        let (RouteChange::Added(changed, _) | RouteChange::Removed(changed)) = change;
        let state = match change {
            RouteChange::Added(..) => RouteState::Displaced,
            RouteChange::Removed(_) => RouteState::MayBeMissing,
        };

        for entry in &mut self.routes {
            if without_interface(&entry.route).competes_with(changed) {
                entry.invalidate(state);
            }
        }
    }

    /// Marks all routes as possibly missing, and makes failed changes due for a retry. Called after
    /// an interface or an address has changed.
    pub(super) fn mark_routes_possibly_missing(&mut self) {
        for entry in &mut self.routes {
            entry.invalidate(RouteState::MayBeMissing);
            if let Some(error) = &mut entry.error {
                error.retry_at = clock::now();
            }
        }
    }

    /// Schedules the routes whose source address is `source` to be added again. This is needed
    /// after an IPv6 address has disappeared: the kernel keeps such routes, but clears their source
    /// address (`rt6_remove_prefsrc`).
    pub(super) fn mark_routes_from_source_for_repair(&mut self, source: IpAddr) {
        for entry in self.routes.iter_mut().filter(|entry| entry.route.source == Some(source)) {
            entry.invalidate(RouteState::Displaced);
        }
    }

    /// Removes the routes that are not needed any more or whose interface or source has changed,
    /// and drops the obsolete entries.
    pub(super) fn remove_unwanted_routes(&mut self) {
        for entry in &mut self.routes {
            let Some(held) = &entry.held else { continue };
            if entry.is_wanted && entry.is_configured && entry.place == Ok(held.route) {
                continue;
            }
            match self.tables.remove(&held.route) {
                Ok(_) => {
                    entry.held = None;
                    entry.error = None;
                }
                Err(error) => entry.fail(format!("cannot remove route {}: {error}", entry.route)),
            }
        }

        // Drop each route that has been removed both from the service file and from the machine.
        // Then clear the last error of each route that has been released and is off the machine.
        self.routes.retain(|entry| entry.is_configured || entry.held.is_some());
        for entry in &mut self.routes {
            if !entry.is_wanted && entry.held.is_none() {
                entry.error = None;
            }
        }
    }

    /// Adds or renews the wanted routes. A route has to wait until all addresses of its service are
    /// present, and until it is listed in `recorded`, the on-disk list of what to clean up after a
    /// crash.
    pub(super) fn sync_routes(&mut self, lifetime: Lifetime, recorded: &[RecordedAddress]) {
        let is_ready = |entry: &RouteEntry| {
            entry.is_wanted
                && entry.is_configured
                && recorded.contains(&entry.recorded())
                && self.entries_of(&entry.service).all(Entry::is_present)
        };
        let mut ready: Vec<_> =
            (0..self.routes.len()).filter(|index| is_ready(&self.routes[*index])).collect();

        // Add routes without a gateway first, because another route may need them to reach its
        // gateway.
        ready.sort_on(|index| self.routes[*index].route.gateway.is_some());
        for index in ready {
            self.sync_route(index, lifetime);
        }
    }

    /// Adds the route of the entry at `index` if it may be missing, or renews it if that is due.
    fn sync_route(&mut self, index: usize, lifetime: Lifetime) {
        let entry = &mut self.routes[index];
        let now = clock::now();
        let Ok(route) = entry.place else { return };

        // `seconds` and `expires` are `None` for a route without a lifetime.
        let has_lifetime = entry.has_lifetime && route.destination.is_ipv6();
        let seconds = has_lifetime.then(|| lifetime.seconds(now));
        let expires = seconds.map(|seconds| now.after(SECOND * seconds));

        let is_awaiting_retry = entry.error.as_ref().is_some_and(|error| error.delays_retry(now));
        let is_lease_too_short = seconds == Some(0);
        if is_awaiting_retry || is_lease_too_short {
            return;
        }

        let outcome = match &entry.held {
            None => self.tables.add(&route, seconds),
            // The route has to change from permanent to expiring, or the reverse. Use `add`,
            // because `renew` cannot give a lifetime to a permanent route.
            Some(held) if held.expires.is_some() != has_lifetime => {
                self.tables.add(&route, seconds)
            }
            Some(held) => match held.state {
                RouteState::Present if !lifetime.is_due(now, held.expires, expires) => return,
                RouteState::Present | RouteState::MayBeMissing => {
                    self.tables.renew(&route, seconds)
                }
                RouteState::Displaced => self.tables.add(&route, seconds),
            },
        };

        match outcome {
            Ok(()) => {
                entry.held = Some(HeldRoute { route, state: RouteState::Present, expires });
                entry.error = None;
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                entry.fail(conflict_message(&entry.route));
            }
            Err(error) => entry.fail(format!("cannot add route {}: {error}", entry.route)),
        }
    }

    /// Removes a route that an earlier process may have added.
    pub(super) fn remove_recorded_route(&mut self, route: &ServiceRoute) -> io::Result<()> {
        if !self.may_change {
            return Ok(());
        }

        let has_existed = self.tables.remove(&without_interface(route))?;
        if has_existed {
            log::warn!("removed route {route}, which an earlier process had left");
        }
        Ok(())
    }

    /// Returns the route entries that the service `name` currently lists.
    fn routes_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a RouteEntry> {
        self.routes.iter().filter(move |entry| entry.service == name && entry.is_configured)
    }

    /// Returns the reason why the interface of `route` cannot carry traffic, if there is one.
    fn fault_of(&self, route: &Route) -> Option<String> {
        self.view.numbered(route.index?)?.fault()
    }
}

impl RouteEntry {
    fn recorded(&self) -> RecordedAddress {
        RecordedAddress::of_route(&self.service, RecordedRoute::OfService(self.route.clone()))
    }

    /// Downgrades the state of the added route to `state`, for example from `Present` to
    /// `MayBeMissing`. Never improves the state.
    fn invalidate(&mut self, state: RouteState) {
        if let Some(held) = &mut self.held {
            held.state = held.state.max(state);
        }
    }

    /// Logs a failed change of the route, and schedules a retry.
    fn fail(&mut self, why: String) {
        repeated(Level::Error, format!("service {}: {why}", self.service));
        self.invalidate(RouteState::Displaced);
        let retry_at = clock::now().after(RETRY_AFTER);
        self.error = Some(FailedChange { message: why, retry_at });
    }
}

/// Converts `route` to a kernel route that is not bound to an interface.
fn without_interface(route: &ServiceRoute) -> Route {
    let ServiceRoute { destination, length, gateway, source, metric, table, .. } = *route;
    Route { destination, length, gateway, index: None, source, metric, table }
}

fn conflict_message(route: &ServiceRoute) -> String {
    format!(
        "route {route}: the node has a route to {} with the same metric: choose another `metric`",
        route.target()
    )
}
