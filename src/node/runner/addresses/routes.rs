//! The routes of services: where each leads, whether it ends by itself, and keeping it there.
//!
//! If every process of quorate dies, the kernel removes
//!
//! - an IPv6 route by its own lifetime, which is renewed like that of an address;
//! - an IPv4 route, which can have no lifetime, with its source address if it is in the main table,
//!   and with the last address of its interface (`fib_del_ifaddr` and `fib_inetaddr_event` in
//!   net/ipv4/fib_frontend.c).
//!
//! Every other route is permanent.
//!
//! A route has a protocol number of its own and replaces no other, so that the machine's own routes
//! apply again when the service has left.

use std::io;
use std::net::IpAddr;

use log::Level;
use quorate_config::settings::route::ServiceRoute;
use quorate_config::settings::service::{Service, ServiceAddress};
use quorate_protocol::types::Moment;
use quorate_system::clock;
use quorate_system::interfaces::{AssignedAddress, is_link_local};
use quorate_system::routes::{self, Gateway, MachineRoute, RT_TABLE_MAIN, Route, RouteChange};

use super::{
    Addresses, Entry, Lifetime, RETRY_AFTER, RecordedAddress, RecordedRoute, SECOND, no_interface,
};
use crate::events::logger::repeated;

#[derive(Debug)]
pub(super) struct RouteEntry {
    pub(super) service: String,
    pub(super) route: ServiceRoute,
    has_lifetime: bool,
    /// False once the service no longer lists it. It is dropped when it has been removed.
    is_configured: bool,
    pub(super) is_wanted: bool,
    /// The route on this machine, or why it must not be added.
    place: Result<Route, String>,
    pub(super) held: Option<HeldRoute>,
    /// Why the last change failed, and when it is repeated.
    pub(super) error: Option<(String, Moment)>,
}

#[derive(Debug)]
pub(super) struct HeldRoute {
    route: Route,
    state: RouteState,
    pub(super) expires: Option<Moment>,
}

/// From the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum RouteState {
    Present,
    /// The kernel does not report the IPv4 routes that it removes with an address or a link.
    MayBeMissing,
    /// It has to be added anew: it is missing, has lost its source, or has got a competitor.
    Displaced,
}

/// What `service test` finds out about a route that can be added.
#[derive(Debug)]
pub(in crate::runner) struct ExaminedRoute {
    /// Why it carries no traffic at the moment.
    pub(in crate::runner) fault: Option<String>,
    /// Whether it would stay if every process of quorate were killed, although the service has
    /// lifetimes.
    pub(in crate::runner) cannot_expire: bool,
}

impl Addresses {
    pub(super) fn configure_routes(&mut self, name: &str, service: Option<&Service>) {
        let own = self.routes.iter_mut().filter(|it| it.service == name);
        own.for_each(|entry| entry.is_configured = false);
        let Some(Service { routes, has_lifetime, .. }) = service else { return };
        for route in routes {
            match self.routes.iter_mut().find(|it| it.service == name && it.route == *route) {
                Some(entry) => (entry.is_configured, entry.has_lifetime) = (true, *has_lifetime),
                None => self.routes.push(RouteEntry {
                    service: name.to_owned(),
                    route: route.clone(),
                    has_lifetime: *has_lifetime,
                    is_configured: true,
                    is_wanted: false,
                    place: Ok(unplaced(route)),
                    held: None,
                    error: None,
                }),
            }
        }
    }

    pub(super) fn route_obstacle(&self, name: &str) -> Option<String> {
        self.routes_of(name).find_map(|entry| {
            let error = || entry.error.clone().map(|it| it.0);
            let fault = |route| self.fault_of(route).or_else(error);
            entry.place.as_ref().map_or_else(|why| Some(why.clone()), fault)
        })
    }

    /// Whether each route of the service `name` is there, or cannot be.
    pub(super) fn are_routes_settled(&self, name: &str) -> bool {
        let is_present = |held: &HeldRoute| held.state == RouteState::Present;
        self.routes_of(name).all(|entry| {
            entry.held.as_ref().is_some_and(is_present)
                || entry.place.is_err()
                || entry.error.is_some()
                || self.of(name).any(|it| !it.is_present())
        })
    }

    pub(super) fn has_permanent_route(&self) -> bool {
        let mut held = self.routes.iter().filter_map(|it| it.held.as_ref());
        let addresses = self.entries.iter().filter(|it| it.held.is_some());
        held.any(|it| it.expires.is_none() && !self.ends_with(&it.route, addresses.clone()))
    }

    /// Whether an address or a route of `service` would stay if every process of quorate were
    /// killed. The answer does not depend on what is in force.
    pub(in crate::runner) fn would_outlive(&self, service: &Service) -> bool {
        if !service.has_lifetime {
            return !service.addresses.is_empty() || !service.routes.is_empty();
        }
        let own = || self.own_addresses().filter(|it| it.ip.is_ipv4());
        let ends_with = |route: &ServiceRoute, address: &ServiceAddress| {
            let network = AssignedAddress::new(address.ip, address.length, 0);
            let is_only_way = route
                .gateway
                .is_some_and(|ip| network.contains(ip) && !own().any(|it| it.contains(ip)))
                && (route.interface.is_none() || route.interface == address.interface);
            let is_source = route.source.map_or(is_only_way, |ip| ip == address.ip);
            let interface = address.interface.as_ref().and_then(|name| self.view.named(name));
            let is_alone = interface.is_some_and(|it| own().all(|own| own.index != it.index));
            is_source && route.table == RT_TABLE_MAIN
                || is_alone && (is_only_way || route.interface == address.interface)
        };
        let addresses = service.addresses.iter().filter(|it| it.ip.is_ipv4());
        let mut routes = service.routes.iter().filter(|it| it.destination.is_ipv4());
        routes.any(|route| !addresses.clone().any(|address| ends_with(route, address)))
    }

    pub(super) fn routes_to_record(&self) -> impl Iterator<Item = RecordedAddress> {
        self.routes.iter().map(RouteEntry::recorded)
    }

    /// Whether, on the master, the service `name` has a route in place of each through `gateway`.
    pub(super) fn bypasses(&self, name: &str, gateway: &Gateway) -> bool {
        gateway.routes.iter().all(|theirs| {
            self.routes_of(name).map(|it| unplaced(&it.route)).any(|ours| {
                ours.has_target_of(theirs)
                    && ours.metric <= theirs.metric
                    && (ours.gateway != Some(gateway.ip) || is_link_local(gateway.ip))
            })
        })
    }

    /// Each route of the service `name`, or why it cannot be added. It reads the routing tables, so
    /// the runner's own thread never calls it.
    pub(in crate::runner) fn examine_routes(
        &self,
        name: &str,
    ) -> Vec<(&ServiceRoute, Result<ExaminedRoute, String>)> {
        if self.routes_of(name).next().is_none() {
            return Vec::new();
        }
        // With tables that are too large to read, the kernel decides when the route is added.
        let own: Option<Vec<Route>> =
            routes::of_machine().ok().map(|it| it.iter().filter_map(MachineRoute::route).collect());
        let examine = |entry: &RouteEntry| {
            let route = entry.place.clone()?;
            let fault = self.fault_of(&route);
            if fault.is_none()
                && let Some(own) = &own
            {
                self.check_against(entry, &route, own)?;
            }
            let expires =
                route.destination.is_ipv6() || self.ends_with(&route, self.entries.iter());
            Ok(ExaminedRoute { fault, cannot_expire: entry.has_lifetime && !expires })
        };
        let own = self.routes.iter().filter(|it| it.service == name && it.is_configured);
        own.map(|it| (&it.route, examine(it))).collect()
    }

    fn check_against(
        &self,
        entry: &RouteEntry,
        route: &Route,
        own: &[Route],
    ) -> Result<(), String> {
        if route.destination.is_ipv6() && own.iter().any(|it| it.competes_with(route)) {
            return Err(competition(&entry.route));
        }
        let Some(gateway) = route.gateway else { return Ok(()) };
        let links = own.iter().filter(|it| it.has_on_link(gateway)).filter_map(|it| it.index);
        let mut links = links.chain(self.links_to(&entry.service, gateway).map(|it| it.index));
        if links.any(|index| Some(index) == route.index) {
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

    fn place_route(&self, entry: &RouteEntry) -> Result<Route, String> {
        let RouteEntry { route, service, .. } = entry;
        let refuse = |why: String| format!("route {route}: {why}");
        if !self.may_change {
            return Err(refuse("it takes root, or CAP_NET_ADMIN".into()));
        }
        let first = self.routes.iter().find(|it| it.is_configured && it.route.competes_with(route));
        if let Some(other) = first.filter(|it| it.service != *service) {
            let why = format!("the service {} has it too: remove it from one", other.service);
            return Err(refuse(why));
        }
        let is_usable = |ip: &IpAddr| {
            self.own_addresses().any(|it| it.ip == *ip)
                || self.of(service).any(|it| it.address.ip == *ip)
        };
        if let Some(ip) = route.source.filter(|ip| !is_usable(ip)) {
            return Err(refuse(format!("{ip} is an address of neither this service nor the node")));
        }
        let index = match (&route.interface, route.gateway) {
            (Some(name), _) => self.view.named(name).map(|it| it.index).ok_or(no_interface(name)),
            (None, gateway) => {
                let best =
                    gateway.and_then(|ip| self.view.network_of(ip, self.links_to(service, ip)));
                let best = best.map(|it| it.index);
                // The machine's own address may be away for a moment, as during a DHCP renewal.
                let last = entry.held.as_ref().and_then(|held| held.route.index);
                best.or(last.filter(|index| self.view.numbered(*index).is_some())).ok_or_else(
                    || "no interface is in the network of the gateway: name one with `dev`".into(),
                )
            }
        };
        let index = index.map_err(refuse)?;
        let source = route.source.or_else(|| self.implied_source(entry, index));
        Ok(Route { index: Some(index), source, ..unplaced(route) })
    }

    /// The networks with `ip` that the machine and the service `name` have.
    fn links_to<'a>(&'a self, name: &'a str, ip: IpAddr) -> impl Iterator<Item = AssignedAddress> {
        let addresses =
            self.own_addresses().copied().chain(self.of(name).filter_map(Entry::placed));
        let routes = self.routes_of(name).filter(move |it| unplaced(&it.route).has_on_link(ip));
        let routes = routes.filter_map(|it| {
            let interface = self.view.named(it.route.interface.as_ref()?)?;
            Some(AssignedAddress::new(it.route.destination, it.route.length, interface.index))
        });
        addresses.filter(move |it| it.contains(ip)).chain(routes)
    }

    /// If only an address of the service is in the network of the gateway, the kernel chooses that
    /// as the source. Naming it changes nothing, except that the route ends with the address.
    fn implied_source(&self, entry: &RouteEntry, index: u32) -> Option<IpAddr> {
        let gateway = entry.route.gateway.filter(|it| it.is_ipv4())?;
        let reaches = |it: &AssignedAddress| it.index == index && it.contains(gateway);
        if entry.route.table != RT_TABLE_MAIN || self.own_addresses().any(reaches) {
            return None;
        }
        self.of(&entry.service).filter_map(Entry::placed).find(reaches).map(|it| it.ip)
    }

    /// Whether the kernel removes `route` when the lifetimes of `addresses` end.
    fn ends_with<'a>(
        &self,
        route: &Route,
        mut addresses: impl Iterator<Item = &'a Entry> + Clone,
    ) -> bool {
        let is_beside = |it: &AssignedAddress| it.ip.is_ipv4() && Some(it.index) == route.index;
        let mut beside =
            addresses.clone().filter(|it| it.placed().as_ref().is_some_and(is_beside)).peekable();
        let with_interface = beside.peek().is_some()
            && beside.all(Entry::expires)
            && !self.own_addresses().any(is_beside);
        let with_source = route.table == RT_TABLE_MAIN
            && addresses.any(|it| Some(it.address.ip) == route.source && it.expires());
        route.destination.is_ipv4() && (with_interface || with_source)
    }

    pub(super) fn note_route_change(&mut self, change: &RouteChange) {
        let (RouteChange::Added(changed, _) | RouteChange::Removed(changed)) = change;
        let state = match change {
            RouteChange::Added(..) => RouteState::Displaced,
            RouteChange::Removed(_) => RouteState::MayBeMissing,
        };
        for entry in &mut self.routes {
            if unplaced(&entry.route).competes_with(changed) {
                entry.invalidate(state);
            }
        }
    }

    /// An interface or an address has changed.
    pub(super) fn invalidate_routes(&mut self) {
        for entry in &mut self.routes {
            entry.invalidate(RouteState::MayBeMissing);
            entry.error.iter_mut().for_each(|error| error.1 = clock::now());
        }
    }

    /// An IPv6 route outlives its source address, without the source (`rt6_remove_prefsrc`).
    pub(super) fn displace_routes_from(&mut self, source: IpAddr) {
        let affected = self.routes.iter_mut().filter(|it| it.route.source == Some(source));
        affected.for_each(|entry| entry.invalidate(RouteState::Displaced));
    }

    pub(super) fn remove_unwanted_routes(&mut self) {
        for entry in &mut self.routes {
            let is_needed =
                |route| entry.is_wanted && entry.is_configured && entry.place == Ok(route);
            let Some(held) = entry.held.as_ref().filter(|held| !is_needed(held.route)) else {
                continue;
            };
            match self.tables.remove(&held.route) {
                Ok(_) => (entry.held, entry.error) = (None, None),
                Err(error) => entry.fail(format!("cannot remove route {}: {error}", entry.route)),
            }
        }
        self.routes.retain(|entry| entry.is_configured || entry.held.is_some());
        let idle = self.routes.iter_mut().filter(|it| !it.is_wanted && it.held.is_none());
        idle.for_each(|entry| entry.error = None);
    }

    pub(super) fn sync_routes(&mut self, lifetime: Lifetime, recorded: &[RecordedAddress]) {
        let is_ready = |entry: &RouteEntry| {
            entry.is_wanted
                && entry.is_configured
                && recorded.contains(&entry.recorded())
                && self.of(&entry.service).all(Entry::is_present)
        };
        let mut ready: Vec<_> =
            (0..self.routes.len()).filter(|it| is_ready(&self.routes[*it])).collect();
        // A gateway may be reached through a route that is listed later.
        ready.sort_by_key(|it| self.routes[*it].route.gateway.is_some());
        for index in ready {
            self.sync_route(index, lifetime);
        }
    }

    fn sync_route(&mut self, index: usize, lifetime: Lifetime) {
        let entry = &mut self.routes[index];
        let now = clock::now();
        let Ok(route) = entry.place else { return };
        let has_lifetime = entry.has_lifetime && route.destination.is_ipv6();
        let seconds = has_lifetime.then(|| lifetime.seconds(now));
        let expires = seconds.map(|seconds| now.after(SECOND * seconds));
        let is_paused = entry.error.as_ref().is_some_and(|error| !now.may_have_reached(error.1));
        if is_paused || seconds == Some(0) {
            return;
        }
        // A renewal cannot give a lifetime to a route that has none.
        let held = entry.held.as_ref().filter(|held| held.expires.is_some() == has_lifetime);
        let outcome = match held.map(|held| (held.state, held.expires)) {
            Some((RouteState::Present, old)) if !lifetime.is_due(now, old, expires) => return,
            Some((RouteState::Present | RouteState::MayBeMissing, _)) => {
                self.tables.renew(&route, seconds)
            }
            Some((RouteState::Displaced, _)) | None => self.tables.add(&route, seconds),
        };
        match outcome {
            Ok(()) => {
                entry.held = Some(HeldRoute { route, state: RouteState::Present, expires });
                entry.error = None;
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                entry.fail(competition(&entry.route));
            }
            Err(error) => entry.fail(format!("cannot add route {}: {error}", entry.route)),
        }
    }

    /// Removes a route that an earlier process may have added.
    pub(super) fn remove_recorded_route(&mut self, route: &ServiceRoute) -> io::Result<()> {
        if self.may_change && self.tables.remove(&unplaced(route))? {
            log::warn!("removed route {route}, which an earlier process had left");
        }
        Ok(())
    }

    fn routes_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a RouteEntry> {
        self.routes.iter().filter(move |it| it.service == name && it.is_configured)
    }

    fn fault_of(&self, route: &Route) -> Option<String> {
        self.view.numbered(route.index?)?.fault()
    }
}

impl RouteEntry {
    fn recorded(&self) -> RecordedAddress {
        RecordedAddress::of_route(&self.service, RecordedRoute::OfService(self.route.clone()))
    }

    fn invalidate(&mut self, state: RouteState) {
        self.held.iter_mut().for_each(|held| held.state = held.state.max(state));
    }

    fn fail(&mut self, why: String) {
        repeated(Level::Error, format!("service {}: {why}", self.service));
        self.invalidate(RouteState::Displaced);
        self.error = Some((why, clock::now().after(RETRY_AFTER)));
    }
}

/// `route` on any interface.
fn unplaced(route: &ServiceRoute) -> Route {
    let ServiceRoute { destination, length, gateway, source, metric, table, .. } = *route;
    Route { destination, length, gateway, index: None, source, metric, table }
}

fn competition(route: &ServiceRoute) -> String {
    format!(
        "route {route}: the node has a route to {} with the same metric: choose another `metric`",
        route.target()
    )
}
