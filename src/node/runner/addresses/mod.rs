//! The addresses of services: where each belongs, whether it may be added, and keeping it there.
//! Their routes are added after them, and removed before them.
//!
//! An address has a lifetime that is renewed under the lease, so the kernel removes it if every
//! process of quorate dies. Lifetimes are whole seconds, and the kernel is late by up to one
//! (`check_lifetime` in net/ipv4/devinet.c, `addrconf_verify_rtnl` in net/ipv6/addrconf.c):
//!
//! ```text
//! renewed            expires           removed at the latest     the lease ends
//!    │◄── 2 s ─────────►│◄── 1 s ───────────►│◄─── the rest ────────►│
//! ```

mod routes;
mod side_effects;
mod step_routes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use log::Level;
use quorate_config::settings::route::ServiceRoute;
use quorate_config::settings::service::{Service, ServiceAddress};
use quorate_protocol::types::Moment;
use quorate_system::interfaces::{
    AssignedAddress, Interface, InterfaceEvents, Interfaces, NetworkView, Subscription,
};
use quorate_system::neighbours::{Announcer, hardware_text};
use quorate_system::routes::{Gateway, MachineRoute, Route, RoutingTables};
use quorate_system::{clock, tcp_reset};
use routes::RouteEntry;
use rustix::thread::{CapabilitySet, capabilities};
use serde::{Deserialize, Serialize};
use side_effects::SavedRoute;
use step_routes::StepRoute;

use crate::events::logger::repeated;

const SECOND: Duration = Duration::from_secs(1);
/// How late the kernel may remove an address, and the time that a renewal may take.
const KERNEL_DELAY: Duration = Duration::from_millis(1020);
/// The lifetime where none fits into the lease.
const FIXED_LIFETIME_S: u32 = 2;
/// An address with less time left is renewed when this process is awake anyway.
const RENEW_EARLY: Duration = Duration::from_millis(700);
/// With less time left, the process wakes up for it.
const RENEW_LATE: Duration = Duration::from_millis(250);
/// A renewal has to gain this much.
const GAIN_MIN: Duration = Duration::from_millis(100);
/// The pauses after the first announcements, in seconds.
const ANNOUNCE_PAUSES_S: [u64; 3] = [1, 1, 3];
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// How long addresses may outlive this process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lifetime {
    /// They are gone by this time, at which the lease ends.
    Within(Moment),
    Fixed,
}

impl Lifetime {
    /// The lifetime for a renewal at `now`; zero if none fits.
    fn seconds(self, now: Moment) -> u32 {
        let Self::Within(end) = self else { return FIXED_LIFETIME_S };
        let boot = end.boot_ns.saturating_sub(now.boot_ns);
        let left = Duration::from_nanos(boot.min(end.raw_ns.saturating_sub(now.raw_ns)));
        u32::try_from(left.saturating_sub(KERNEL_DELAY).as_secs()).unwrap_or(FIXED_LIFETIME_S)
    }

    /// Whether something that expires at `old` is renewed now, to expire at `new`.
    fn is_due(self, now: Moment, old: Option<Moment>, new: Option<Moment>) -> bool {
        let Some(old) = old else { return new.is_some() };
        let Some(new) = new else { return true };
        let is_last_chance = self.last_chance().is_some_and(|at| now.may_have_reached(at));
        (is_last_chance || now.may_have_reached(old.before(RENEW_EARLY)))
            && new.has_surely_reached(old.after(GAIN_MIN))
    }

    /// The start of the last 100 ms in which a lifetime of one second fits.
    fn last_chance(self) -> Option<Moment> {
        let Self::Within(end) = self else { return None };
        Some(end.before(KERNEL_DELAY + SECOND + GAIN_MIN))
    }
}

/// An address that this process may have added, or a route.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct RecordedAddress {
    pub(super) service: String,
    pub(super) ip: IpAddr,
    pub(super) is_permanent: bool,
    /// Of a link-local address, which the machine may have on other interfaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    interface: Option<String>,
    /// With this, `ip` is one that no interface has: release 0.9 ignores the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<RecordedRoute>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum RecordedRoute {
    /// It has to be removed.
    OfService(ServiceRoute),
    /// It goes with the last address of its interface, and has to be added again.
    OfMachine(MachineRoute),
}

impl RecordedAddress {
    fn of_route(service: &str, route: RecordedRoute) -> Self {
        let service = service.to_owned();
        let ip = Ipv6Addr::UNSPECIFIED.into();
        Self { service, ip, is_permanent: false, interface: None, route: Some(route) }
    }
}

/// The addresses of other machines, which no service may take.
#[derive(Default, Debug)]
pub(super) struct Reserved {
    /// Each with the name of its node.
    pub(super) nodes: Vec<(IpAddr, String)>,
    pub(super) gateways: Vec<Gateway>,
}

#[derive(Debug)]
struct Entry {
    service: String,
    address: ServiceAddress,
    has_lifetime: bool,
    announce: Option<Duration>,
    /// False once the service no longer lists it. It is dropped when it has been removed.
    is_configured: bool,
    is_wanted: bool,
    /// Why it must not be added on this machine.
    refusal: Option<String>,
    /// The index of its interface, or why there is none.
    place: Result<u32, String>,
    held: Option<Held>,
    /// Whether it has gone or could not be added while it was wanted, and is still missing.
    is_lost: bool,
    /// Why the last change failed, and when it is repeated.
    error: Option<(String, Moment)>,
}

#[derive(Debug)]
struct Held {
    assigned: AssignedAddress,
    is_present: bool,
    expires: Option<Moment>,
    announcements: usize,
    next_announcement: Option<Moment>,
}

#[derive(Debug)]
pub(super) struct Addresses {
    interfaces: Interfaces,
    tables: RoutingTables,
    events: InterfaceEvents,
    announcer: io::Result<Announcer>,
    may_change: bool,
    view: NetworkView,
    /// Set while `view` has to be read again.
    is_stale: bool,
    reserved: Reserved,
    entries: Vec<Entry>,
    routes: Vec<RouteEntry>,
    /// For each interface whose only IPv4 addresses are ours.
    saved_routes: BTreeMap<u32, Vec<SavedRoute>>,
    step_routes: Vec<StepRoute>,
    services_with_steps: BTreeSet<String>,
    /// The interfaces for which `promote_secondaries` may have been set.
    promoting: BTreeSet<u32>,
}

impl Addresses {
    pub(super) fn open() -> io::Result<Self> {
        let events = InterfaceEvents::open()?;
        let mut interfaces = Interfaces::open()?;
        let view = interfaces.view()?;
        let may_change = capabilities(None)?.effective.contains(CapabilitySet::NET_ADMIN);
        Ok(Self {
            interfaces,
            tables: RoutingTables::open()?,
            events,
            announcer: Announcer::open(),
            may_change,
            view,
            is_stale: false,
            reserved: Reserved::default(),
            entries: Vec::new(),
            routes: Vec::new(),
            saved_routes: BTreeMap::new(),
            step_routes: Vec::new(),
            services_with_steps: BTreeSet::new(),
            promoting: BTreeSet::new(),
        })
    }

    /// Removes what an earlier process has added. An address that has no lifetime, although it was
    /// recorded with one, has been added by somebody else since.
    pub(super) fn remove_recorded(&mut self, recorded: &[RecordedAddress]) -> io::Result<()> {
        let routes = recorded.iter().filter_map(|it| it.route.as_ref());
        for route in routes.clone() {
            let RecordedRoute::OfService(route) = route else { continue };
            self.remove_recorded_route(route)?;
        }
        let is_ours = |found: &&AssignedAddress| {
            let Some(interface) = self.view.numbered(found.index) else { return false };
            // Servers behind a balancer with direct routing have its address on `lo`.
            !interface.is_loopback()
                && recorded.iter().any(|it| {
                    it.ip == found.ip
                        && it.interface.as_ref().is_none_or(|name| *name == interface.name)
                        && (it.is_permanent || !found.is_permanent())
                })
        };
        for address in self.view.addresses.iter().filter(is_ours).copied().collect::<Vec<_>>() {
            log::warn!("removing {}, which an earlier process has left", address.ip);
            self.unassign(&address)?;
        }
        for route in routes {
            let RecordedRoute::OfMachine(route) = route else { continue };
            self.restore_route(route);
        }
        if recorded.iter().any(|it| it.ip.is_ipv4()) {
            self.promoting.extend(self.view.interfaces.iter().map(|it| it.index));
            self.restore_unused_interfaces();
        }
        Ok(())
    }

    pub(super) fn view(&self) -> &NetworkView {
        &self.view
    }

    pub(super) fn set_reserved(&mut self, reserved: Reserved) {
        self.reserved = reserved;
        self.place_all();
    }

    /// Treats `held` as absent: another process of quorate has added them.
    pub(super) fn disregard(&mut self, held: &[IpAddr]) {
        self.view.addresses.retain(|it| !held.contains(&it.ip));
        self.place_all();
    }

    /// Replaces the addresses and routes of the service `name`. Those that stay are not interrupted.
    pub(super) fn configure(&mut self, name: &str, service: Option<&Service>) {
        self.declare(name, service);
        self.place_all();
    }

    /// The same for one of several services. [`Self::place_all`] has to follow the last one.
    pub(super) fn declare(&mut self, name: &str, service: Option<&Service>) {
        self.configure_routes(name, service);
        if service.is_some_and(|it| !it.run.is_empty()) {
            self.services_with_steps.insert(name.to_owned());
        } else {
            self.services_with_steps.remove(name);
        }
        let own = self.entries.iter_mut().filter(|it| it.service == name);
        own.for_each(|entry| entry.is_configured = false);
        for (service, address) in
            service.iter().flat_map(|it| it.addresses.iter().map(move |a| (it, a)))
        {
            let has_lifetime = service.has_lifetime;
            let announce = service.announce;
            match self.entries.iter_mut().find(|it| it.service == name && it.address == *address) {
                Some(entry) => {
                    (entry.is_configured, entry.has_lifetime) = (true, has_lifetime);
                    if std::mem::replace(&mut entry.announce, announce) != announce {
                        entry
                            .held
                            .iter_mut()
                            .for_each(|it| it.next_announcement = Some(clock::now()));
                    }
                }
                None => self.entries.push(Entry {
                    service: name.to_owned(),
                    address: address.clone(),
                    has_lifetime,
                    announce,
                    is_configured: true,
                    is_wanted: false,
                    refusal: None,
                    place: Ok(0),
                    held: None,
                    is_lost: false,
                    error: None,
                }),
            }
        }
    }

    /// From the next `advance` on, this node has the addresses and routes of the service `name`.
    pub(super) fn hold(&mut self, name: &str) {
        self.entries.iter_mut().filter(|it| it.service == name).for_each(|it| it.is_wanted = true);
        self.routes.iter_mut().filter(|it| it.service == name).for_each(|it| it.is_wanted = true);
    }

    pub(super) fn release(&mut self, name: &str) {
        self.entries.iter_mut().filter(|it| it.service == name).for_each(|it| it.is_wanted = false);
        self.routes.iter_mut().filter(|it| it.service == name).for_each(|it| it.is_wanted = false);
    }

    /// Why the addresses or routes of the service `name` are of no use on this node.
    pub(super) fn obstacle(&self, name: &str) -> Option<String> {
        self.address_obstacle(name).or_else(|| self.route_obstacle(name))
    }

    pub(super) fn address_obstacle(&self, name: &str) -> Option<String> {
        self.of(name).find_map(|entry| self.obstacle_of(entry))
    }

    /// Why the interface `name` carries no traffic.
    pub(super) fn interface_fault(&self, name: &str) -> Option<String> {
        self.view.named(name).map_or_else(|| Some(no_interface(name)), Interface::fault)
    }

    /// Says so if this machine has no interface `name`.
    pub(super) fn absence_of(&self, name: &str) -> Option<String> {
        self.view.named(name).is_none().then(|| no_interface(name))
    }

    /// The interfaces that have `address`.
    pub(super) fn interfaces_with(
        &self,
        address: &ServiceAddress,
    ) -> impl Iterator<Item = &Interface> {
        let found = self.view.addresses.iter().filter(|it| it.ip == address.ip);
        let found = found.filter_map(|it| self.view.numbered(it.index));
        found.filter(|it| address.link().is_none_or(|name| it.name == name))
    }

    /// Whether each address and route of the service `name` is there, or cannot be.
    pub(super) fn are_settled(&self, name: &str) -> bool {
        self.of(name).all(|entry| entry.is_present() || self.obstacle_of(entry).is_some())
            && self.are_routes_settled(name)
    }

    /// The first address of the service `name` with its interface, or why it cannot be added.
    pub(super) fn place_of(&self, name: &str) -> Result<String, String> {
        let entry = self.of(name).next().ok_or("it has no address")?;
        let index = entry.refusal.clone().map_or_else(|| entry.place.clone(), Err)?;
        let interface = self.view.numbered(index).map_or("", |it| &it.name);
        Ok(format!("{}/{} on {interface}", entry.address.ip, entry.address.length))
    }

    /// Asks the network for the addresses of the service `name` that could be added, and are not on
    /// this machine. Returns those that a neighbour has, each with a description of it. It
    /// takes long, so the runner never calls it.
    pub(super) fn held_elsewhere(&self, name: &str) -> io::Result<Vec<(IpAddr, String)>> {
        let mut wanted = Vec::new();
        for entry in self.of(name).filter(|it| self.obstacle_of(it).is_none()) {
            let interface = entry.place.as_ref().ok().and_then(|it| self.view.numbered(*it));
            let interface = interface.filter(|it| it.ethernet_address().is_some());
            let is_here = self.interfaces_with(&entry.address).next().is_some();
            if !is_here && let Some(interface) = interface {
                wanted.push((interface, entry.address.ip));
            }
        }
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let holders = Announcer::open()?.holders(&wanted)?;
        let found = wanted.iter().zip(holders).filter_map(|((interface, ip), holder)| {
            let hardware = hardware_text(holder?);
            Some((*ip, format!("{hardware} on {}", interface.name)))
        });
        Ok(found.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.iter().all(|entry| entry.held.is_none())
            && self.routes.iter().all(|entry| entry.held.is_none())
    }

    /// Whether an address or a route is there that only this process would remove.
    pub(super) fn has_permanent(&self) -> bool {
        self.entries.iter().filter_map(|it| it.held.as_ref()).any(|held| held.expires.is_none())
            || self.has_permanent_route()
    }

    /// All that may be added. They are recorded in advance, so that a failover waits for no disk.
    pub(super) fn to_record(&self) -> Vec<RecordedAddress> {
        let usable = self.entries.iter().filter(|it| it.held.is_some() || it.refusal.is_none());
        let routes = self.routes_to_record().chain(self.saved_routes_to_record());
        usable.map(Entry::recorded).chain(routes).collect()
    }

    /// Reads the kernel's notifications.
    pub(super) fn read_events(&mut self) {
        let held = self.entries.iter().filter_map(|it| it.held.as_ref());
        let changes = self.events.changes(|new| held.clone().any(|it| it.assigned.is_same(new)));
        // A renewal adds a missing address without saying so. Only the notification tells.
        for held in self.entries.iter_mut().filter_map(|it| it.held.as_mut()) {
            held.is_present &= !changes.removed.iter().any(|it| it.is_same(&held.assigned));
        }
        let is_rerouted = changes.routes.iter().any(|it| self.is_placed_by(it.route()));
        if changes.outdates_view || is_rerouted {
            self.refresh();
        }
        for change in changes.routes {
            self.note_route_change(&change);
            self.follow_saved_routes(&change);
            self.follow_step_routes(change);
        }
        if changes.is_incomplete && self.watches_step_routes() {
            self.read_step_routes();
        }
    }

    /// Removes, adds, renews and announces what is due. Only what is in `recorded` is added.
    pub(super) fn advance(&mut self, lifetime: Lifetime, recorded: &[RecordedAddress]) {
        self.read_events();
        if self.is_stale {
            self.refresh();
        }
        self.invalidate_step_routes();
        self.remove_unwanted_routes();
        self.remove_unwanted();
        for index in 0..self.entries.len() {
            let entry = &self.entries[index];
            if entry.is_needed() && recorded.contains(&entry.recorded()) {
                self.sync_address(index, lifetime);
            }
        }
        self.subscribe();
        self.sync_routes(lifetime, recorded);
        self.sync_step_routes();
        for index in 0..self.entries.len() {
            self.announce(index);
        }
        // The steps do not wait for an address that cannot be added.
        for entry in self.entries.iter_mut().filter(|it| it.is_wanted && it.held.is_none()) {
            entry.is_lost |=
                entry.refusal.is_some() || entry.place.is_err() || entry.error.is_some();
        }
    }

    /// When `advance` has something to do.
    pub(super) fn next_wake(&self, now: Moment, lifetime: Lifetime) -> Option<Moment> {
        let held = self.entries.iter().filter_map(|it| it.held.as_ref());
        let routes = self.routes.iter().filter_map(|it| it.held.as_ref()?.expires);
        let renewals = held.clone().filter_map(|it| it.expires).chain(routes);
        let renewals =
            renewals.flat_map(|it| [Some(it.before(RENEW_LATE)), lifetime.last_chance()]);
        let errors = self.entries.iter().map(|it| &it.error);
        let retries = errors.chain(self.routes.iter().map(|it| &it.error)).flatten().map(|it| it.1);
        let ahead = renewals.flatten().chain(retries).filter(|at| !now.may_have_reached(*at));
        ahead
            .chain(held.filter_map(|it| it.next_announcement))
            .chain(self.is_stale.then(|| now.after(RETRY_AFTER)))
            .reduce(Moment::earliest)
    }

    fn subscribe(&mut self) {
        let has_routes = self.routes.iter().any(|it| it.is_wanted)
            || self.watches_step_routes()
            || self.has_choice_of_interfaces()
            || self.saved_routes.values().any(|it| !it.is_empty());
        let wanted =
            if has_routes { Subscription::WithRoutes } else { Subscription::WithoutRoutes };
        // A network manager adds a route just after its address, perhaps before this subscription.
        self.is_stale |= wanted != self.events.subscription() && self.has_choice_of_interfaces();
        if let Err(error) = self.events.subscribe(wanted) {
            repeated(Level::Error, format!("cannot watch the routes: {error}"));
        }
    }

    /// The addresses and gateways that have no `dev`, and are in the networks of several interfaces.
    fn ambiguous(&self) -> impl Iterator<Item = IpAddr> {
        let addresses = self.entries.iter().map(|it| &it.address);
        let addresses = addresses.filter(|it| it.interface.is_none()).map(|it| it.ip);
        let routes = self.routes.iter().map(|it| &it.route);
        let gateways = routes.filter(|it| it.interface.is_none()).filter_map(|it| it.gateway);
        addresses.chain(gateways).filter(|ip| {
            let mut networks = self.view.addresses.iter().filter(|it| it.contains(*ip));
            networks.next().is_some_and(|first| networks.any(|it| it.index != first.index))
        })
    }

    fn has_choice_of_interfaces(&self) -> bool {
        self.ambiguous().next().is_some()
    }

    fn is_placed_by(&self, route: &Route) -> bool {
        route.is_direct() && self.ambiguous().any(|ip| route.has_on_link(ip))
    }

    fn of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.entries.iter().filter(move |it| it.service == name && it.is_configured)
    }

    fn obstacle_of(&self, entry: &Entry) -> Option<String> {
        let of_interface = || match &entry.place {
            Err(why) => Some(why.clone()),
            Ok(index) => {
                let interface = self.view.numbered(*index)?;
                if let Some(fault) = interface.fault() {
                    return Some(fault);
                }
                if interface.ethernet_address().is_some()
                    && let Err(error) = &self.announcer
                {
                    Some(format!("cannot announce addresses ({error}): it takes CAP_NET_RAW"))
                } else {
                    None
                }
            }
        };
        entry.refusal.clone().or_else(of_interface).or_else(|| entry.error.clone().map(|it| it.0))
    }

    fn refresh(&mut self) {
        let view = self.interfaces.view();
        self.is_stale = view.is_err();
        let old = match view {
            Ok(view) => std::mem::replace(&mut self.view, view),
            Err(error) => {
                return repeated(Level::Error, format!("cannot list the interfaces: {error}"));
            }
        };
        for entry in &mut self.entries {
            entry.error.iter_mut().for_each(|error| error.1 = clock::now());
            let Some(held) = &mut entry.held else { continue };
            let index = held.assigned.index;
            held.is_present &= self.view.addresses.iter().any(|it| it.is_same(&held.assigned));
            // The carrier is back, or the interface has another hardware address.
            let state = |view: &NetworkView| {
                view.numbered(index).map(|it| (it.fault(), it.ethernet_address()))
            };
            if state(&old) != state(&self.view) {
                (held.announcements, held.next_announcement) = (0, Some(clock::now()));
            }
        }
        // The route to the network of a permanent address is not renewed, and goes with its link.
        let held = self.entries.iter().filter_map(|it| it.held.as_ref());
        let permanent = held.filter(|it| it.is_present && it.expires.is_none());
        for address in permanent.map(|it| it.assigned).collect::<Vec<_>>() {
            self.route_prefix(&address, None);
        }
        self.invalidate_routes();
        self.place_all();
        self.yield_to_own_addresses();
    }

    /// Decides where each address and route belongs, and whether it may be added.
    pub(super) fn place_all(&mut self) {
        for index in 0..self.entries.len() {
            let entry = &self.entries[index];
            let refusal = self.refusal(entry);
            let place = self.place(entry);
            let entry = &mut self.entries[index];
            (entry.refusal, entry.place) = (refusal, place);
        }
        self.place_routes();
    }

    fn refusal(&self, entry: &Entry) -> Option<String> {
        let ip = entry.address.ip;
        if let Some((_, node)) = self.reserved.nodes.iter().find(|it| it.0 == ip) {
            let why = format!("{ip} is the address of the node {node}: choose an unused address");
            return Some(why);
        }
        if let Some(why) = self.gateway_refusal(entry) {
            return Some(why);
        }
        let is_broadcast_of = |own: &AssignedAddress| {
            let hosts = |length| u32::MAX.checked_shr(u32::from(length)).unwrap_or(0);
            // A network of two addresses has no broadcast address (RFC 3021).
            matches!(ip, IpAddr::V4(it) if !it.to_bits() & hosts(own.length) == 0)
                && own.length < 31
        };
        let network = self.view.network_of(ip, self.view.addresses.iter().copied());
        if network.as_ref().is_some_and(is_broadcast_of) {
            return Some(format!("{ip} is the broadcast address of its network: choose another"));
        }
        if !self.may_change {
            return Some(format!("cannot add {ip}: it takes root, or CAP_NET_ADMIN"));
        }
        let mut same = self.entries.iter().filter(|it| it.address.is_same(&entry.address));
        let first = same.clone().find(|it| it.is_configured);
        if let Some(other) = first.filter(|it| it.service != entry.service) {
            return Some(format!(
                "{ip} belongs to the service {}: remove it from one",
                other.service
            ));
        }
        if same.any(|it| it.held.is_some()) {
            return None;
        }
        // Servers behind a balancer with direct routing have its address on `lo`.
        let interface = self
            .interfaces_with(&entry.address)
            .find(|it| !it.is_loopback() || entry.address.interface.as_ref() == Some(&it.name))?;
        Some(format!(
            "{ip} is already on {}, and quorate did not add it: choose an unused address, or \
             remove it there",
            interface.name
        ))
    }

    /// The followers of a pair of routers may use the address of the master as their gateway.
    fn gateway_refusal(&self, entry: &Entry) -> Option<String> {
        let ip = entry.address.ip;
        let link = entry.address.link();
        let is_meant = |it: &&Gateway| {
            let interface = it.index.and_then(|index| self.view.numbered(index));
            it.ip == ip && link.zip(interface).is_none_or(|(name, it)| it.name == name)
        };
        let mut gateways = self.reserved.gateways.iter().filter(is_meant);
        gateways.any(|it| !self.bypasses(&entry.service, it)).then(|| {
            format!(
                "{ip} is the address of a gateway: choose an unused address. If the master is \
                 that gateway, give its service a `route` in place of each route through {ip}"
            )
        })
    }

    fn place(&self, entry: &Entry) -> Result<u32, String> {
        let ip = entry.address.ip;
        if let Some(name) = &entry.address.interface {
            return self.view.named(name).map(|it| it.index).ok_or_else(|| no_interface(name));
        }
        let best = self.view.network_of(ip, self.own_addresses().copied()).map(|it| it.index);
        // The machine's own address may be away for a moment, as during a DHCP renewal.
        let last = entry.held.as_ref().map(|held| held.assigned.index);
        best.or(last.filter(|index| self.view.numbered(*index).is_some())).ok_or_else(|| {
            format!("no interface is in the network of {ip}: name one, as in \"{ip} dev eth0\"")
        })
    }

    fn holds(&self, address: &AssignedAddress) -> bool {
        self.entries.iter().filter_map(|it| it.held.as_ref()).any(|it| it.assigned.is_same(address))
    }

    /// The addresses of the machine that this process has not added.
    fn own_addresses(&self) -> impl Iterator<Item = &AssignedAddress> {
        self.view.addresses.iter().filter(|it| !self.holds(it))
    }

    fn remove_unwanted(&mut self) {
        let now = clock::now();
        let must_go = |entry: &Entry| {
            let is_misplaced = |held: &Held| entry.place.as_ref() != Ok(&held.assigned.index);
            entry.held.as_ref().is_some_and(|held| !entry.is_needed() || is_misplaced(held))
        };
        let going: Vec<usize> =
            (0..self.entries.len()).filter(|it| must_go(&self.entries[*it])).collect();
        let assigned = |index: usize| Some(self.entries[index].held.as_ref()?.assigned);
        let addresses: Vec<_> = going.iter().copied().filter_map(assigned).collect();
        reset_connections(&addresses);
        for (index, address) in going.into_iter().zip(addresses) {
            let outcome = self.unassign(&address);
            let entry = &mut self.entries[index];
            let ip = address.ip;
            match outcome {
                Ok(()) => (entry.held, entry.error, entry.is_lost) = (None, None, true),
                Err(error) => entry.fail(format!("cannot remove {ip}: {error}"), now),
            }
        }
        self.restore_unused_interfaces();
        let before = self.entries.len();
        self.entries.retain(|entry| entry.is_configured || entry.held.is_some());
        let idle = self.entries.iter_mut().filter(|it| !it.is_wanted && it.held.is_none());
        idle.for_each(|entry| (entry.error, entry.is_lost) = (None, false));
        if self.entries.len() != before {
            self.place_all();
        }
    }

    fn sync_address(&mut self, index: usize, lifetime: Lifetime) {
        let entry = &self.entries[index];
        let now = clock::now();
        let seconds = entry.has_lifetime.then(|| lifetime.seconds(now));
        let expires = seconds.map(|seconds| now.after(SECOND * seconds));
        let present = entry.held.as_ref().filter(|held| held.is_present);
        let is_due = present.is_none_or(|held| lifetime.is_due(now, held.expires, expires));
        let is_paused = entry.error.as_ref().is_some_and(|error| !now.may_have_reached(error.1));
        if !is_due || is_paused || seconds == Some(0) {
            return;
        }
        let Ok(interface) = &entry.place else { return };
        let ServiceAddress { ip, length, label, .. } = entry.address.clone();
        let assigned = AssignedAddress::new(ip, length, *interface);
        let is_new = present.is_none();
        let was_held = entry.held.is_some();
        // A renewal cannot give a lifetime to a route that has none.
        let was_permanent = entry.held.as_ref().is_some_and(|held| held.expires.is_none());
        let outcome = if was_permanent
            && seconds.is_some()
            && let Some(outdated) = assigned.prefix_route()
        {
            self.tables.remove(&outdated)
        } else {
            Ok(false)
        };
        let outcome = outcome.and_then(|_| self.assign(&assigned, label.as_deref(), seconds));
        if is_new && was_held && outcome.is_ok() {
            self.restore_routes(assigned.index);
            self.displace_routes_from(ip);
        }
        let entry = &mut self.entries[index];
        if let Err(error) = outcome {
            return entry.fail(format!("cannot add {}: {error}", assigned.ip), now);
        }
        entry.error = None;
        if std::mem::take(&mut entry.is_lost) || is_new && was_held {
            log::warn!("service {}: {ip} was missing, and has been added", entry.service);
        }
        match &mut entry.held {
            Some(held) if !is_new => held.expires = expires,
            held => {
                let announcements = 0;
                let next_announcement = Some(now);
                *held = Some(Held {
                    assigned,
                    is_present: true,
                    expires,
                    announcements,
                    next_announcement,
                });
            }
        }
    }

    fn announce(&mut self, index: usize) {
        let entry = &mut self.entries[index];
        let Some(held) = &mut entry.held else { return };
        let now = clock::now();
        if held.next_announcement.take_if(|at| now.may_have_reached(*at)).is_none() {
            return;
        }
        let interface = self.view.numbered(held.assigned.index).filter(|it| it.fault().is_none());
        let is_ours = held.is_present && entry.is_wanted;
        if !is_ours {
            return;
        }
        let Some(interface) = interface else { return };
        let Ok(announcer) = &mut self.announcer else { return };
        if let Err(error) = announcer.announce(interface, entry.address.ip) {
            repeated(
                Level::Warn,
                format!("cannot announce {} on {}: {error}", entry.address.ip, interface.name),
            );
        }
        let first = ANNOUNCE_PAUSES_S.get(held.announcements).copied().map(Duration::from_secs);
        held.next_announcement = first.or(entry.announce).map(|pause| now.after(pause));
        held.announcements += 1;
    }
}

impl Entry {
    fn is_needed(&self) -> bool {
        self.is_wanted && self.is_configured && self.refusal.is_none()
    }

    fn is_present(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.is_present)
    }

    /// Whether the kernel would remove it if this process were killed.
    fn expires(&self) -> bool {
        self.has_lifetime && self.held.as_ref().is_none_or(|held| held.expires.is_some())
    }

    fn placed(&self) -> Option<AssignedAddress> {
        Some(AssignedAddress::new(self.address.ip, self.address.length, *self.place.as_ref().ok()?))
    }

    fn recorded(&self) -> RecordedAddress {
        RecordedAddress {
            service: self.service.clone(),
            ip: self.address.ip,
            is_permanent: !self.expires(),
            interface: self.address.link().map(str::to_owned),
            route: None,
        }
    }

    fn fail(&mut self, why: String, now: Moment) {
        repeated(Level::Error, format!("service {}: {why}", self.service));
        self.error = Some((why, now.after(RETRY_AFTER)));
    }
}

impl AsFd for Addresses {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.events.as_fd()
    }
}

/// Clients that still wait get a reset, which cannot be sent once the address is gone.
pub(super) fn reset_connections(addresses: &[AssignedAddress]) {
    if !addresses.is_empty()
        && let Err(error) = tcp_reset::reset_connections(addresses)
    {
        repeated(Level::Warn, format!("cannot reset the connections of an address: {error}"));
    }
}

fn no_interface(name: &str) -> String {
    format!("there is no interface {name}")
}
