//! Manages the floating IP addresses and the routes of services.
//!
//! For each address, this module chooses an interface and checks that the address may be added.
//! While the service runs on this node, the module adds the address, renews it, and announces it to
//! the neighbours. A service's routes are added after its addresses, and are removed before them.
//!
//! Each address is an `Entry`, which has three independent states:
//!
//! | state | meaning | changed by |
//! |---|---|---|
//! | *configured* | the service file lists the address | `declare` |
//! | *wanted* | the service should run on this node | `hold`, `release` |
//! | *held* | this process has added the address to an interface | `advance` |
//!
//! Callers change only the first two. `advance` then changes the kernel's state to match. *Placing*
//! an address means choosing its interface.
//!
//! The three states can disagree for a while. For example, an address that is held but not
//! configured is still waiting for its removal, and keeps its entry until then.
//!
//! An *obstacle* is any reason why an address cannot work. `obstacle_of` reports the first that
//! applies:
//!
//! | obstacle | example | recorded by | effect on `advance` |
//! |---|---|---|---|
//! | `Entry::refusal` | the address is reserved | `place_all` | does not add the address, and removes it if held |
//! | `Entry::place` is an error | no interface fits | `place_all` | does not add the address, and removes it if held |
//! | `interface_problem` | the interface has no carrier | not stored | still adds the address, but does not announce it |
//! | `Entry::error` | the kernel has rejected a change | `Entry::fail` | tries again later |
//!
//! This file has the state, and the methods that configure and query it. The submodules are:
//!
//! - `reconcile`: `advance`, and the kernel's notifications;
//! - `placement`: the choice of interfaces, and the reasons to refuse an address;
//! - `leftovers`: the cleanup after a crash;
//! - `routes`: the routes that a service file lists;
//! - `step_routes`: the routes that the programs of a service add;
//! - `side_effects`: the machine's own routes and addresses, which the kernel may change too.
//!
//! An address has a short lifetime that is renewed while this node holds the master's lease. The
//! kernel therefore removes the address even if every quorate process dies. Lifetimes are whole
//! seconds, and the kernel removes an address up to one second late (`check_lifetime` in
//! net/ipv4/devinet.c, `addrconf_verify_rtnl` in net/ipv6/addrconf.c):
//!
//! ```text
//! renewed            expires           removed at the latest     the lease ends
//!    │◄── 2 s ─────────►│◄── 1 s ───────────►│◄─── the rest ────────►│
//! ```

mod leftovers;
mod placement;
mod reconcile;
mod routes;
mod side_effects;
mod step_routes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use log::Level;
use quorate_protocol::types::Moment;
use quorate_settings::route::ServiceRoute;
use quorate_settings::service::{Service, ServiceAddress};
use quorate_system::interfaces::{
    AssignedAddress, Interface, InterfaceEvents, Interfaces, NetworkView,
};
use quorate_system::logger::repeated;
use quorate_system::neighbours::{Announcer, hardware_text};
use quorate_system::routes::{Gateway, MachineRoute, RoutingTables};
use quorate_system::{clock, tcp_reset};
use rustix::thread::{CapabilitySet, capabilities};
use serde::{Deserialize, Serialize};

use routes::RouteEntry;
use side_effects::SavedRoute;
use step_routes::StepRoute;

const SECOND: Duration = Duration::from_secs(1);
/// An address must expire at least this long before the lease ends. The kernel may remove an
/// expired address up to 1 s late, and the other 20 ms allow for the time that a renewal takes.
const KERNEL_DELAY: Duration = Duration::from_millis(1020);
/// The lifetime of an address in seconds, if it cannot be tied to the master's lease
/// (`Lifetime::Fixed`). That is the case if there is no lease, or if the lease is too short.
const FIXED_LIFETIME_S: u32 = 2;
/// When less than this much of an address's lifetime is left, the process renews the address if it
/// happens to be awake. A timer forces the renewal only later, when `RENEW_LATE` is left.
const RENEW_EARLY: Duration = Duration::from_millis(700);
/// An address is renewed only if that extends its lifetime by at least this much.
const GAIN_MIN: Duration = Duration::from_millis(100);
/// The delay before a failed change of an address or route is retried.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// How long addresses may remain on the machine after this process has died.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lifetime {
    /// The addresses must be gone by this time, at which the lease ends.
    Within(Moment),
    /// The addresses get a lifetime of `FIXED_LIFETIME_S`, regardless of any lease.
    Fixed,
}

impl Lifetime {
    /// Returns the lifetime in seconds for a renewal at `now`. Returns zero if not even one second
    /// fits into the lease.
    fn seconds(self, now: Moment) -> u32 {
        let Self::Within(end) = self else { return FIXED_LIFETIME_S };

        // A `Moment` holds the readings of two clocks. The lease ends as soon as either clock
        // reaches `end`, so use the smaller remainder.
        let left_by_boot_clock = end.boot_ns.saturating_sub(now.boot_ns);
        let left_by_raw_clock = end.raw_ns.saturating_sub(now.raw_ns);
        let left = Duration::from_nanos(left_by_boot_clock.min(left_by_raw_clock));

        u32::try_from(left.saturating_sub(KERNEL_DELAY).as_secs()).unwrap_or(FIXED_LIFETIME_S)
    }

    /// Returns whether an address or route should be renewed now. `old` is its current expiry, and
    /// `new` is the expiry after a renewal. `None` means permanent.
    fn is_due(self, now: Moment, old: Option<Moment>, new: Option<Moment>) -> bool {
        // A change between permanent and expiring is due at once. An address that stays permanent
        // needs no renewal.
        let Some(old) = old else { return new.is_some() };
        let Some(new) = new else { return true };

        // `may_have_reached` is true if either of a `Moment`'s two clocks has reached the argument.
        // `has_surely_reached` requires both.
        let is_last_chance = self.last_chance().is_some_and(|at| now.may_have_reached(at));
        let expires_soon = now.may_have_reached(old.before(RENEW_EARLY));
        let gains_enough = new.has_surely_reached(old.after(GAIN_MIN));
        (is_last_chance || expires_soon) && gains_enough
    }

    /// Returns the latest time at which an address can be renewed under the current lease.
    ///
    /// The shortest possible lifetime is one second, and the address must expire `KERNEL_DELAY`
    /// before the lease ends. The result is therefore `KERNEL_DELAY + SECOND` before the end of the
    /// lease, with `GAIN_MIN` as an extra margin.
    fn last_chance(self) -> Option<Moment> {
        let Self::Within(end) = self else { return None };
        Some(end.before(KERNEL_DELAY + SECOND + GAIN_MIN))
    }
}

/// An entry in the runner's record on disk. It describes an address or a route that has to be
/// cleaned up if this process dies.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct RecordedAddress {
    pub(super) service: String,
    pub(super) ip: IpAddr,
    pub(super) is_permanent: bool,
    /// The interface, set only for a link-local address. The machine may have the same link-local
    /// address on other interfaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    interface: Option<String>,
    /// The route, if this entry describes a route rather than an address.
    ///
    /// `ip` is then the dummy address `::`. The stored format requires an address in every entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<RecordedRoute>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum RecordedRoute {
    /// A route that was added for a service. The cleanup after a crash removes it.
    OfService(ServiceRoute),
    /// One of the machine's own routes, which the cleanup after a crash has to add again. The
    /// kernel removes this route when its interface loses its last address.
    OfMachine(MachineRoute),
}

impl RecordedAddress {
    fn of_route(service: &str, route: RecordedRoute) -> Self {
        let service = service.to_owned();
        let ip = Ipv6Addr::UNSPECIFIED.into();
        Self { service, ip, is_permanent: false, interface: None, route: Some(route) }
    }
}

/// The addresses of other machines, which no service may use.
#[derive(Default, Debug)]
pub(super) struct Reserved {
    /// The address of each cluster node, with the name of that node.
    pub(super) nodes: Vec<(IpAddr, String)>,
    pub(super) gateways: Vec<Gateway>,
}

/// One address of one service, with its desired and its actual state.
#[derive(Debug)]
struct Entry {
    service: String,
    address: ServiceAddress,
    /// Whether the address should get a lifetime, rather than be permanent.
    has_lifetime: bool,
    /// The interval at which the address is announced again, after the first few announcements.
    /// `None` means that there are no further announcements.
    announce: Option<Duration>,
    /// Whether the service file still lists the address. If not, the entry is dropped once the
    /// address has been removed from the machine.
    is_configured: bool,
    /// Whether this node should have the address at the moment.
    is_wanted: bool,
    /// The reason why the address must not be added on this machine, if any.
    refusal: Option<String>,
    /// The index of the interface that the address belongs on, or the reason why no interface fits.
    place: Result<u32, String>,
    /// The state of the address on its interface. It is `Some` from the time this process adds the
    /// address until it removes it.
    held: Option<Held>,
    /// Whether the address is wanted but missing, because this process has removed it or could not
    /// add it. When the address is added later, a warning about the gap is logged. An address that
    /// has disappeared by itself is marked by `Held::is_present` instead.
    ///
    /// The documentation of `reconcile` lists the methods that set and clear both flags.
    is_lost: bool,
    /// The last failed attempt to add or remove the address. `fail` sets it. It is cleared when a
    /// change succeeds, or when the address is neither wanted nor held.
    error: Option<FailedChange>,
}

/// A failed attempt to add or remove an address or a route.
#[derive(Clone, Debug)]
struct FailedChange {
    message: String,
    retry_at: Moment,
}

impl FailedChange {
    /// Returns whether it is still too early to try the change again.
    fn delays_retry(&self, now: Moment) -> bool {
        !now.may_have_reached(self.retry_at)
    }
}

/// An address that this process has added.
#[derive(Debug)]
struct Held {
    assigned: AssignedAddress,
    /// Whether the kernel still has the address. It may have expired, or another program may have
    /// removed it.
    is_present: bool,
    /// When the kernel will remove the address, or `None` if the address is permanent.
    expires: Option<Moment>,
    /// The number of announcements since the address was added or its link changed.
    announcements: usize,
    /// When to announce the address next, or `None` if no announcement is planned. `announce`
    /// schedules the following one. It is reset to the current time when the address is added, when
    /// its link changes, and when the service's interval changes.
    next_announcement: Option<Moment>,
}

/// The addresses and routes of all services on this machine.
#[derive(Debug)]
pub(super) struct Addresses {
    interfaces: Interfaces,
    tables: RoutingTables,
    events: InterfaceEvents,
    /// Announces addresses to the neighbours. Opening it fails without `CAP_NET_RAW`.
    announcer: io::Result<Announcer>,
    /// Whether this process has `CAP_NET_ADMIN`, which is needed to change addresses and routes.
    may_change: bool,
    /// A cached copy of the machine's interfaces and addresses. `refresh` replaces it. In between,
    /// `assign` and `unassign` enter this process's own changes.
    view: NetworkView,
    /// Whether the next `advance` has to call `refresh`, even if no notification arrives. That is
    /// the case if the last attempt to read `view` has failed, or if a change of a route may have
    /// been missed.
    is_refresh_due: bool,
    reserved: Reserved,
    /// The addresses of all services.
    entries: Vec<Entry>,
    /// The routes that the service files list.
    routes: Vec<RouteEntry>,
    /// Copies of the machine's own routes, keyed by interface index. When an interface loses its
    /// last IPv4 address, the kernel removes all routes through it. That can happen if all its IPv4
    /// addresses belong to services, so the routes of such interfaces are saved here, to be
    /// restored later.
    saved_routes: BTreeMap<u32, Vec<SavedRoute>>,
    /// The routes that the programs of services have added.
    step_routes: Vec<StepRoute>,
    /// The names of the services that have `run` steps, which may add routes of their own.
    services_with_steps: BTreeSet<String>,
    /// The indexes of the interfaces on which quorate may have enabled `promote_secondaries`.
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
            is_refresh_due: false,
            reserved: Reserved::default(),
            entries: Vec::new(),
            routes: Vec::new(),
            saved_routes: BTreeMap::new(),
            step_routes: Vec::new(),
            services_with_steps: BTreeSet::new(),
            promoting: BTreeSet::new(),
        })
    }

    pub(super) fn view(&self) -> &NetworkView {
        &self.view
    }

    pub(super) fn set_reserved(&mut self, reserved: Reserved) {
        self.reserved = reserved;
        self.place_all();
    }

    /// Removes the addresses in `held` from the cached view, so that they do not count as
    /// conflicts. The caller knows that another quorate process has added them.
    pub(super) fn disregard(&mut self, held: &[IpAddr]) {
        self.view.addresses.retain(|address| !held.contains(&address.ip));
        self.place_all();
    }

    /// Replaces the configured addresses and routes of the service `name`, or removes them if
    /// `service` is `None`. Unchanged addresses and routes are not interrupted.
    pub(super) fn configure(&mut self, name: &str, service: Option<&Service>) {
        self.declare(name, service);
        self.place_all();
    }

    /// Like `configure`, but for updating several services at once. The caller must call
    /// `place_all` after the last service.
    pub(super) fn declare(&mut self, name: &str, service: Option<&Service>) {
        self.configure_routes(name, service);
        if service.is_some_and(|service| !service.run.is_empty()) {
            self.services_with_steps.insert(name.to_owned());
        } else {
            self.services_with_steps.remove(name);
        }

        // Mark all entries of the service as obsolete. The second loop revives those that the new
        // definition still lists.
        for entry in self.entries.iter_mut().filter(|entry| entry.service == name) {
            entry.is_configured = false;
        }

        let Some(service) = service else { return };
        let has_lifetime = service.has_lifetime;
        let announce = service.announce;
        for address in &service.addresses {
            let is_same = |entry: &&mut Entry| entry.service == name && entry.address == *address;
            match self.entries.iter_mut().find(is_same) {
                Some(entry) => {
                    entry.is_configured = true;
                    entry.has_lifetime = has_lifetime;

                    // If the announcement interval has changed, announce the address immediately.
                    let has_new_interval = entry.announce != announce;
                    entry.announce = announce;
                    if has_new_interval && let Some(held) = &mut entry.held {
                        held.next_announcement = Some(clock::now());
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
                    // This is a placeholder until `place_all` chooses the interface.
                    place: Ok(0),
                    held: None,
                    is_lost: false,
                    error: None,
                }),
            }
        }
    }

    /// Marks the addresses and routes of the service `name` as wanted on this node. The next
    /// `advance` adds them.
    pub(super) fn hold(&mut self, name: &str) {
        self.set_wanted(name, true);
    }

    /// Marks the addresses and routes of the service `name` as unwanted. The next `advance` removes
    /// them.
    pub(super) fn release(&mut self, name: &str) {
        self.set_wanted(name, false);
    }

    fn set_wanted(&mut self, name: &str, is_wanted: bool) {
        for entry in self.entries.iter_mut().filter(|entry| entry.service == name) {
            entry.is_wanted = is_wanted;
        }
        for entry in self.routes.iter_mut().filter(|entry| entry.service == name) {
            entry.is_wanted = is_wanted;
        }
    }

    /// Returns the reason why an address or route of the service `name` cannot work on this node,
    /// if there is one.
    pub(super) fn obstacle(&self, name: &str) -> Option<String> {
        self.address_obstacle(name).or_else(|| self.route_obstacle(name))
    }

    /// Returns the reason why an address of the service `name` cannot work on this node, if there
    /// is one. Unlike `obstacle`, this ignores the service's routes.
    pub(super) fn address_obstacle(&self, name: &str) -> Option<String> {
        self.entries_of(name).find_map(|entry| self.obstacle_of(entry))
    }

    /// Returns the reason why the interface `name` cannot carry traffic, or `None` if it can.
    pub(super) fn interface_fault(&self, name: &str) -> Option<String> {
        match self.view.named(name) {
            Some(interface) => interface.fault(),
            None => Some(no_interface(name)),
        }
    }

    /// Returns an error message if this machine has no interface called `name`.
    pub(super) fn missing_interface_error(&self, name: &str) -> Option<String> {
        self.view.named(name).is_none().then(|| no_interface(name))
    }

    /// Returns the interfaces that currently have `address`. For a link-local address, only the
    /// interface that the service names counts.
    pub(super) fn interfaces_with(
        &self,
        address: &ServiceAddress,
    ) -> impl Iterator<Item = &Interface> {
        let found = self.view.addresses.iter().filter(|assigned| assigned.ip == address.ip);
        let found = found.filter_map(|assigned| self.view.numbered(assigned.index));
        found.filter(|interface| address.link().is_none_or(|name| interface.name == name))
    }

    /// Returns whether every address and route of the service `name` has either been added or
    /// cannot be added.
    pub(super) fn are_settled(&self, name: &str) -> bool {
        self.entries_of(name).all(|entry| entry.is_present() || self.obstacle_of(entry).is_some())
            && self.are_routes_settled(name)
    }

    /// Describes where the first address of the service `name` would be added, as in `10.0.0.5/24
    /// on eth0`. Returns the reason if the address cannot be added.
    pub(super) fn place_of(&self, name: &str) -> Result<String, String> {
        let entry = self.entries_of(name).next().ok_or("it has no address")?;
        if let Some(refusal) = &entry.refusal {
            return Err(refusal.clone());
        }

        let index = entry.place.clone()?;
        let interface = self.view.numbered(index).map_or("", |interface| &interface.name);
        Ok(format!("{}/{} on {interface}", entry.address.ip, entry.address.length))
    }

    /// Checks whether other machines on the local network are already using addresses of the
    /// service `name`. Returns each such address, with a text that gives the answering machine's
    /// hardware address and the local interface.
    ///
    /// Addresses that this machine has, or that cannot be added, are skipped. This method blocks
    /// while it waits for replies, so the service runner never calls it.
    pub(super) fn held_elsewhere(&self, name: &str) -> io::Result<Vec<(IpAddr, String)>> {
        let mut queries = Vec::new();
        for entry in self.entries_of(name).filter(|entry| self.obstacle_of(entry).is_none()) {
            let Ok(index) = &entry.place else { continue };
            let Some(interface) = self.view.numbered(*index) else { continue };

            // Only an interface with an Ethernet address has neighbours to query.
            let has_neighbours = interface.ethernet_address().is_some();
            let is_here = self.interfaces_with(&entry.address).next().is_some();
            if has_neighbours && !is_here {
                queries.push((interface, entry.address.ip));
            }
        }
        if queries.is_empty() {
            return Ok(Vec::new());
        }

        // Ask the network who has each address. The result has one element per query: the hardware
        // address of the machine that answered, if any.
        let owners = Announcer::open()?.owners(&queries)?;
        let mut found = Vec::new();
        for ((interface, ip), owner) in queries.into_iter().zip(owners) {
            if let Some(owner) = owner {
                let hardware = hardware_text(owner);
                found.push((ip, format!("{hardware} on {}", interface.name)));
            }
        }
        Ok(found)
    }

    /// Returns whether this process holds no address and no route.
    pub(super) fn is_empty(&self) -> bool {
        self.entries.iter().all(|entry| entry.held.is_none())
            && self.routes.iter().all(|entry| entry.held.is_none())
    }

    /// Returns whether this process holds an address or route that the kernel would not remove by
    /// itself.
    pub(super) fn has_permanent(&self) -> bool {
        self.held_addresses().any(|held| held.expires.is_none()) || self.has_permanent_route()
    }

    /// Returns the addresses that this process has added.
    fn held_addresses(&self) -> impl Iterator<Item = &Held> {
        self.entries.iter().filter_map(|entry| entry.held.as_ref())
    }

    /// Returns the address entries that the service `name` currently lists.
    fn entries_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.entries.iter().filter(move |entry| entry.service == name && entry.is_configured)
    }

    /// Returns the reason why the address of `entry` cannot work: it is refused, its interface is
    /// unusable, or the last change has failed.
    fn obstacle_of(&self, entry: &Entry) -> Option<String> {
        if let Some(refusal) = &entry.refusal {
            return Some(refusal.clone());
        }

        let interface_problem = match &entry.place {
            Ok(index) => self.interface_problem(*index),
            Err(why) => Some(why.clone()),
        };
        interface_problem.or_else(|| entry.error.as_ref().map(|error| error.message.clone()))
    }

    /// Returns the reason why an address cannot work on the interface `index`, if there is one.
    fn interface_problem(&self, index: u32) -> Option<String> {
        let interface = self.view.numbered(index)?;
        if let Some(fault) = interface.fault() {
            return Some(fault);
        }

        let needs_announcements = interface.ethernet_address().is_some();
        if needs_announcements && let Err(error) = &self.announcer {
            return Some(format!("cannot announce addresses ({error}): it takes CAP_NET_RAW"));
        }
        None
    }

    /// Returns whether this process has added `address`.
    fn holds(&self, address: &AssignedAddress) -> bool {
        self.held_addresses().any(|held| held.assigned.is_same(address))
    }

    /// Returns the machine's own addresses, which are all addresses that this process has not
    /// added.
    fn own_addresses(&self) -> impl Iterator<Item = &AssignedAddress> {
        self.view.addresses.iter().filter(|address| !self.holds(address))
    }
}

impl Entry {
    /// Returns whether the address should be on this machine at the moment.
    fn is_needed(&self) -> bool {
        self.is_wanted && self.is_configured && self.refusal.is_none()
    }

    /// Returns whether this process has added the address, and the kernel still has it.
    fn is_present(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.is_present)
    }

    /// Returns whether the address has a limited lifetime, so that the kernel would remove it if
    /// this process were killed. If the address has not been added yet, returns whether it is
    /// configured to get one.
    fn expires(&self) -> bool {
        self.has_lifetime && self.held.as_ref().is_none_or(|held| held.expires.is_some())
    }

    /// Returns the address on its chosen interface, or `None` if no interface fits.
    fn placed(&self) -> Option<AssignedAddress> {
        let index = *self.place.as_ref().ok()?;
        Some(AssignedAddress::new(self.address.ip, self.address.length, index))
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

    /// Logs a failed change of the address, and schedules a retry.
    fn fail(&mut self, why: String, now: Moment) {
        repeated(Level::Error, format!("service {}: {why}", self.service));
        self.error = Some(FailedChange { message: why, retry_at: now.after(RETRY_AFTER) });
    }
}

impl AsFd for Addresses {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.events.as_fd()
    }
}

/// Resets the TCP connections of `addresses`, so that clients do not wait for a timeout. This must
/// happen before the addresses are removed, because no reset can be sent afterwards.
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
