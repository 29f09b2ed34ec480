//! The addresses of services: where each belongs, whether it may be added, and keeping it there.
//!
//! An address has a lifetime that is renewed under the lease, so the kernel removes it if every
//! process of quorate dies. Lifetimes are whole seconds, and the kernel is late by up to one
//! (`check_lifetime` in net/ipv4/devinet.c, `addrconf_verify_rtnl` in net/ipv6/addrconf.c):
//!
//! ```text
//! renewed            expires           removed at the latest     the lease ends
//!    │◄── 2 s ─────────►│◄── 1 s ───────────►│◄─── the rest ────────►│
//! ```

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use log::Level;
use rustix::thread::{CapabilitySet, capabilities};
use serde::{Deserialize, Serialize};

use crate::daemon::events::logger::repeated;
use crate::protocol::types::Moment;
use crate::settings::service::{Service, ServiceAddress};
use crate::system::interfaces::{
    self, AssignedAddress, Interface, InterfaceEvents, Interfaces, NetworkView,
};
use crate::system::neighbours::Announcer;
use crate::system::{clock, tcp_reset};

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

    /// The start of the last 100 ms in which a lifetime of one second fits.
    fn last_chance(self) -> Option<Moment> {
        let Self::Within(end) = self else { return None };
        Some(end.before(KERNEL_DELAY + SECOND + GAIN_MIN))
    }
}

/// An address that this process may have added.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct RecordedAddress {
    pub(super) service: String,
    pub(super) ip: IpAddr,
    pub(super) is_permanent: bool,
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
    /// Whether it has gone while it was wanted, and has not been added again.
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
    events: InterfaceEvents,
    announcer: io::Result<Announcer>,
    may_change: bool,
    view: NetworkView,
    /// Set while `view` could not be read.
    is_stale: bool,
    /// Addresses of other machines, each with its owner.
    reserved: Vec<(IpAddr, String)>,
    entries: Vec<Entry>,
    losses: BTreeMap<String, u64>,
}

impl Addresses {
    pub(super) fn open() -> io::Result<Self> {
        let events = InterfaceEvents::open()?;
        let mut interfaces = Interfaces::open()?;
        let view = interfaces.view()?;
        let may_change = capabilities(None)?.effective.contains(CapabilitySet::NET_ADMIN);
        let (announcer, reserved, entries) = (Announcer::open(), Vec::new(), Vec::new());
        Ok(Self {
            interfaces,
            events,
            announcer,
            may_change,
            view,
            is_stale: false,
            reserved,
            entries,
            losses: BTreeMap::new(),
        })
    }

    /// Removes what an earlier process has added. An address that has no lifetime, although it was
    /// recorded with one, has been added by somebody else since.
    pub(super) fn remove_recorded(&mut self, recorded: &[RecordedAddress]) -> io::Result<()> {
        let is_ours = |found: &&AssignedAddress| {
            recorded
                .iter()
                .any(|it| it.ip == found.ip && (it.is_permanent || !found.is_permanent()))
        };
        let is_shared = |it: &&AssignedAddress| {
            self.view.numbered(it.index).is_some_and(Interface::is_loopback)
        };
        let left = self.view.addresses.iter().filter(is_ours).filter(|it| !is_shared(it));
        for address in left.copied().collect::<Vec<_>>() {
            log::warn!("removing {}, which an earlier process has left", address.ip);
            self.remove(&address)?;
        }
        Ok(())
    }

    pub(super) fn view(&self) -> &NetworkView {
        &self.view
    }

    pub(super) fn remove(&mut self, address: &AssignedAddress) -> io::Result<()> {
        self.keep_secondaries(address);
        self.interfaces.remove(address)?;
        self.view.addresses.retain(|it| (it.ip, it.index) != (address.ip, address.index));
        Ok(())
    }

    pub(super) fn set_reserved(&mut self, reserved: Vec<(IpAddr, String)>) {
        self.reserved = reserved;
        self.place_all();
    }

    /// Replaces the addresses of the service `name`. Those that stay are not interrupted.
    pub(super) fn configure(&mut self, name: &str, service: Option<&Service>) {
        let own = self.entries.iter_mut().filter(|it| it.service == name);
        own.for_each(|entry| entry.is_configured = false);
        for (service, address) in
            service.iter().flat_map(|it| it.addresses.iter().map(move |a| (it, a)))
        {
            let (has_lifetime, announce) = (service.has_lifetime, service.announce);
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
        self.place_all();
    }

    /// From the next `advance` on, this node has the addresses of the service `name`.
    pub(super) fn hold(&mut self, name: &str) {
        self.entries.iter_mut().filter(|it| it.service == name).for_each(|it| it.is_wanted = true);
    }

    pub(super) fn release(&mut self, name: &str) {
        self.entries.iter_mut().filter(|it| it.service == name).for_each(|it| it.is_wanted = false);
    }

    /// Why the addresses of the service `name` are of no use on this node.
    pub(super) fn obstacle(&self, name: &str) -> Option<String> {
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

    /// Whether each address of the service `name` is there, or cannot be.
    pub(super) fn are_settled(&self, name: &str) -> bool {
        let is_present = |entry: &Entry| entry.held.as_ref().is_some_and(|held| held.is_present);
        self.of(name).all(|entry| is_present(entry) || self.obstacle_of(entry).is_some())
    }

    /// How often an address of the service `name` has gone while it was held, and was added again.
    /// What a step had built on that address, such as a route, may have gone with it.
    pub(super) fn losses(&self, name: &str) -> u64 {
        self.losses.get(name).copied().unwrap_or(0)
    }

    /// The first address of the service `name` with its interface, or why it cannot be added.
    pub(super) fn place_of(&self, name: &str) -> Result<String, String> {
        let entry = self.of(name).next().ok_or("it has no address")?;
        let index = entry.refusal.clone().map_or_else(|| entry.place.clone(), Err)?;
        let interface = self.view.numbered(index).map_or("", |it| &it.name);
        Ok(format!("{}/{} on {interface}", entry.address.ip, entry.address.length))
    }

    /// Asks the network for the addresses of the service `name` that could be added, and are not on
    /// this machine. Returns those that a neighbour has, each with words for that neighbour. It
    /// takes long, so the runner never calls it.
    pub(super) fn held_elsewhere(&self, name: &str) -> io::Result<Vec<(IpAddr, String)>> {
        let is_here = |ip| self.view.addresses.iter().any(|it| it.ip == ip);
        let mut wanted = Vec::new();
        for entry in self.of(name).filter(|it| self.obstacle_of(it).is_none()) {
            let interface = entry.place.as_ref().ok().and_then(|it| self.view.numbered(*it));
            let interface = interface.filter(|it| it.ethernet_address().is_some());
            let ip = entry.address.ip;
            wanted.extend(interface.filter(|_| !is_here(ip)).map(|it| (it, ip)));
        }
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let holders = Announcer::open()?.holders(&wanted)?;
        let found = wanted.iter().zip(holders).filter_map(|((interface, ip), holder)| {
            let hardware = holder?.map(|byte| format!("{byte:02x}")).join(":");
            Some((*ip, format!("{hardware} on {}", interface.name)))
        });
        Ok(found.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.iter().all(|entry| entry.held.is_none())
    }

    /// Whether an address is there that only this process would remove.
    pub(super) fn has_permanent(&self) -> bool {
        self.entries.iter().filter_map(|it| it.held.as_ref()).any(|held| held.expires.is_none())
    }

    /// All that may be added. They are recorded in advance, so that a failover waits for no disk.
    pub(super) fn to_record(&self) -> Vec<RecordedAddress> {
        let usable = self.entries.iter().filter(|it| it.held.is_some() || it.refusal.is_none());
        usable.map(Entry::recorded).collect()
    }

    /// Reads the kernel's notifications.
    pub(super) fn read_events(&mut self) {
        let entries = &self.entries;
        let is_held = |ip| entries.iter().any(|it| it.address.ip == ip && it.held.is_some());
        let Some(removed) = self.events.changes(is_held) else { return };
        // A renewal adds a missing address without saying so. Only the notification tells.
        for held in self.entries.iter_mut().filter_map(|it| it.held.as_mut()) {
            held.is_present &= !removed.iter().any(|it| it.is_same(&held.assigned));
        }
        self.refresh();
    }

    /// Removes, adds, renews and announces what is due. Only addresses in `recorded` are added.
    pub(super) fn advance(&mut self, lifetime: Lifetime, recorded: &[RecordedAddress]) {
        self.read_events();
        if self.is_stale {
            self.refresh();
        }
        self.remove_unwanted();
        for index in 0..self.entries.len() {
            let entry = &self.entries[index];
            if entry.is_needed() && recorded.contains(&entry.recorded()) {
                self.keep(index, lifetime);
            }
        }
        for index in 0..self.entries.len() {
            self.announce(index);
        }
    }

    /// When `advance` has something to do.
    pub(super) fn next_wake(&self, now: Moment, lifetime: Lifetime) -> Option<Moment> {
        let times = self.entries.iter().flat_map(|entry| {
            let held = entry.held.as_ref();
            let expires = held.and_then(|held| held.expires);
            let renewals =
                [expires.map(|it| it.before(RENEW_LATE)), expires.and(lifetime.last_chance())];
            let renewals = renewals.map(|at| at.filter(|at| !now.may_have_reached(*at)));
            let retry = entry.error.as_ref().map(|it| it.1).filter(|at| !now.may_have_reached(*at));
            renewals.into_iter().chain([held.and_then(|held| held.next_announcement), retry])
        });
        times
            .chain([self.is_stale.then(|| now.after(RETRY_AFTER))])
            .flatten()
            .reduce(Moment::earliest)
    }

    fn of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Entry> {
        self.entries.iter().filter(move |it| it.service == name && it.is_configured)
    }

    fn obstacle_of(&self, entry: &Entry) -> Option<String> {
        let of_interface = || match &entry.place {
            Err(why) => Some(why.clone()),
            Ok(index) => {
                let interface = self.view.numbered(*index)?;
                let mute = self
                    .announcer
                    .as_ref()
                    .err()
                    .filter(|_| interface.ethernet_address().is_some());
                let mute = mute
                    .map(|it| format!("cannot announce addresses ({it}): it takes CAP_NET_RAW"));
                interface.fault().or(mute)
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
        self.place_all();
        self.yield_to_own_addresses();
    }

    fn place_all(&mut self) {
        for index in 0..self.entries.len() {
            let entry = &self.entries[index];
            let (refusal, place) = (self.refusal(entry), self.place(entry));
            let entry = &mut self.entries[index];
            (entry.refusal, entry.place) = (refusal, place);
        }
    }

    fn refusal(&self, entry: &Entry) -> Option<String> {
        let ip = entry.address.ip;
        if let Some((_, owner)) = self.reserved.iter().find(|it| it.0 == ip) {
            return Some(format!("{ip} is the address of {owner}: choose an unused address"));
        }
        let is_broadcast_of = |own: &AssignedAddress| {
            let hosts = |length| u32::MAX.checked_shr(u32::from(length)).unwrap_or(0);
            // A network of two addresses has no broadcast address (RFC 3021).
            matches!(ip, IpAddr::V4(it) if !it.to_bits() & hosts(own.length) == 0)
                && own.length < 31
        };
        let networks = self.view.addresses.iter().filter(|it| it.contains(ip));
        if networks.max_by_key(|it| it.length).is_some_and(is_broadcast_of) {
            return Some(format!("{ip} is the broadcast address of its network: choose another"));
        }
        if !self.may_change {
            return Some(format!("cannot add {ip}: it takes root, or CAP_NET_ADMIN"));
        }
        let mut same = self.entries.iter().filter(|it| it.address.ip == ip);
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
        let found = self.view.addresses.iter().filter(|it| it.ip == ip);
        let interface = found
            .filter_map(|it| self.view.numbered(it.index))
            .find(|it| !it.is_loopback() || entry.address.interface.as_ref() == Some(&it.name))?;
        Some(format!(
            "{ip} is already on {}, and quorate did not add it: choose an unused address, or \
             remove it there",
            interface.name
        ))
    }

    fn place(&self, entry: &Entry) -> Result<u32, String> {
        let ip = entry.address.ip;
        if let Some(name) = &entry.address.interface {
            return self.view.named(name).map(|it| it.index).ok_or_else(|| no_interface(name));
        }
        let own = self.view.addresses.iter().filter(|it| !self.is_of_a_service(it.ip));
        let best = own.filter(|it| it.contains(ip)).max_by_key(|it| it.length).map(|it| it.index);
        // The machine's own address may be away for a moment, as during a DHCP renewal.
        let last = entry.held.as_ref().map(|held| held.assigned.index);
        best.or(last.filter(|index| self.view.numbered(*index).is_some())).ok_or_else(|| {
            format!("no interface is in the network of {ip}: name one, as in \"{ip} dev eth0\"")
        })
    }

    fn is_of_a_service(&self, ip: IpAddr) -> bool {
        self.entries.iter().any(|it| it.address.ip == ip && it.held.is_some())
    }

    /// The oldest IPv4 address of a network is the source of outgoing connections, also of those to
    /// other nodes. If that has become one of ours, it is added anew, behind the machine's own.
    fn yield_to_own_addresses(&mut self) {
        let all = &self.view.addresses;
        let hides_own = |ours: &&AssignedAddress| {
            let is_behind = |it: &AssignedAddress| {
                (it.index, it.length) == (ours.index, ours.length)
                    && it.is_secondary()
                    && ours.contains(it.ip)
            };
            self.is_of_a_service(ours.ip)
                && !ours.is_secondary()
                && all.iter().any(|it| is_behind(it) && !self.is_of_a_service(it.ip))
        };
        for address in all.iter().filter(hides_own).copied().collect::<Vec<_>>() {
            if self.keep_secondaries(&address)
                && let Err(error) = self.interfaces.remove(&address)
            {
                repeated(
                    Level::Warn,
                    format!("{} stays the source of connections: {error}", address.ip),
                );
            }
        }
    }

    /// Whether the other addresses of its network survive the removal of `address`.
    fn keep_secondaries(&self, address: &AssignedAddress) -> bool {
        let has_network = address.ip.is_ipv4() && address.length < 32;
        let Some(Interface { name, .. }) =
            self.view.numbered(address.index).filter(|_| has_network)
        else {
            return true;
        };
        let warn = |error: &io::Error| {
            repeated(Level::Warn, format!("cannot set promote_secondaries for {name}: {error}"));
        };
        interfaces::keep_secondaries(name).inspect_err(warn).is_ok()
    }

    fn remove_unwanted(&mut self) {
        let now = clock::now();
        let must_go = |entry: &Entry| {
            let is_misplaced = |held: &Held| entry.place.as_ref() != Ok(&held.assigned.index);
            entry.held.as_ref().is_some_and(|held| !entry.is_needed() || is_misplaced(held))
        };
        let going: Vec<usize> =
            (0..self.entries.len()).filter(|it| must_go(&self.entries[*it])).collect();
        let ips: Vec<IpAddr> = going.iter().map(|index| self.entries[*index].address.ip).collect();
        reset_connections(&ips);
        for (index, ip) in going.into_iter().zip(ips) {
            let assigned = self.entries[index].held.as_ref().map(|held| held.assigned);
            let outcome = assigned.map_or(Ok(()), |assigned| self.remove(&assigned));
            let entry = &mut self.entries[index];
            match outcome {
                Ok(()) => (entry.held, entry.error, entry.is_lost) = (None, None, true),
                Err(error) => entry.fail(format!("cannot remove {ip}: {error}"), now),
            }
        }
        let before = self.entries.len();
        self.entries.retain(|entry| entry.is_configured || entry.held.is_some());
        let idle = self.entries.iter_mut().filter(|it| !it.is_wanted && it.held.is_none());
        idle.for_each(|entry| (entry.error, entry.is_lost) = (None, false));
        if self.entries.len() != before {
            self.place_all();
        }
    }

    fn keep(&mut self, index: usize, lifetime: Lifetime) {
        let (entry, now) = (&self.entries[index], clock::now());
        let seconds = entry.has_lifetime.then(|| lifetime.seconds(now));
        let expires = seconds.map(|seconds| now.after(SECOND * seconds));
        let present = entry.held.as_ref().filter(|held| held.is_present);
        let is_due = present.is_none_or(|held| match (held.expires, expires) {
            (Some(old), Some(new)) => {
                let is_last_chance =
                    lifetime.last_chance().is_some_and(|at| now.may_have_reached(at));
                (is_last_chance || now.may_have_reached(old.before(RENEW_EARLY)))
                    && new.has_surely_reached(old.after(GAIN_MIN))
            }
            (old, new) => old.is_some() != new.is_some(),
        });
        let is_paused = entry.error.as_ref().is_some_and(|error| !now.may_have_reached(error.1));
        let (Ok(interface), true) = (&entry.place, is_due && !is_paused && seconds != Some(0))
        else {
            return;
        };
        let ServiceAddress { ip, length, label, .. } = &entry.address;
        let assigned = AssignedAddress::new(*ip, *length, *interface);
        let is_new = present.is_none();
        if is_new {
            // The kernel may be the one that removes it.
            self.keep_secondaries(&assigned);
        }
        let outcome = self.interfaces.add(&assigned, label.as_deref(), seconds);
        let entry = &mut self.entries[index];
        if let Err(error) = outcome {
            return entry.fail(format!("cannot add {}: {error}", assigned.ip), now);
        }
        entry.error = None;
        if std::mem::take(&mut entry.is_lost) || is_new && entry.held.is_some() {
            log::warn!("service {}: {} had gone, and was added again", entry.service, assigned.ip);
            *self.losses.entry(entry.service.clone()).or_default() += 1;
        }
        match &mut entry.held {
            Some(held) if !is_new => held.expires = expires,
            held => {
                let (announcements, next_announcement) = (0, Some(now));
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
        let (Some(interface), Ok(announcer), true) = (interface, &mut self.announcer, is_ours)
        else {
            return;
        };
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

    fn recorded(&self) -> RecordedAddress {
        let is_permanent =
            !self.has_lifetime || self.held.as_ref().is_some_and(|it| it.expires.is_none());
        RecordedAddress { service: self.service.clone(), ip: self.address.ip, is_permanent }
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
pub(super) fn reset_connections(addresses: &[IpAddr]) {
    if !addresses.is_empty()
        && let Err(error) = tcp_reset::reset_connections(addresses)
    {
        repeated(Level::Warn, format!("cannot reset the connections of an address: {error}"));
    }
}

fn no_interface(name: &str) -> String {
    format!("there is no interface {name}")
}
