//! Reads and changes network interfaces and their addresses through rtnetlink(7). The constants
//! come from linux/rtnetlink.h, linux/if_addr.h and linux/if.h.

use std::cmp::Reverse;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsFd, BorrowedFd};

use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE, parse_ip};
use rustix::io::Errno;

use crate::netlink::{Message, Netlink, attribute, message, nested, number};
use crate::routes::{self, RT_TABLE_MAIN, Route, RouteChange};

const RTM_NEWLINK: u16 = 16;
const RTM_GETLINK: u16 = 18;
const RTM_SETLINK: u16 = 19;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const RTM_GETADDR: u16 = 22;
/// The notification groups `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const GROUPS: u32 = 0x1 | 0x10 | 0x100;
/// The notification groups `RTMGRP_IPV4_ROUTE` and `RTMGRP_IPV6_ROUTE`.
const ROUTE_GROUPS: u32 = 0x40 | 0x400;

/// The sizes of `ifinfomsg` and `ifaddrmsg`.
const LINK_HEADER: usize = 16;
const ADDRESS_HEADER: usize = 8;

const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_AF_SPEC: u16 = 26;
const IFLA_INET_CONF: u16 = 1;
/// The id of the `promote_secondaries` setting, from linux/ip.h.
const IPV4_DEVCONF_PROMOTE_SECONDARIES: u16 = 20;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_LABEL: u16 = 3;
const IFA_CACHEINFO: u16 = 6;
const IFA_FLAGS: u16 = 8;

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IFF_UP: u32 = 0x1;
const IFF_LOOPBACK: u32 = 0x8;
const IFF_NOARP: u32 = 0x80;
const IFF_LOWER_UP: u32 = 0x1_0000;
const IFA_F_SECONDARY: u32 = 0x1;
const IFA_F_NODAD: u32 = 0x2;
const IFA_F_DEPRECATED: u32 = 0x20;
const IFA_F_PERMANENT: u32 = 0x80;
const IFA_F_NOPREFIXROUTE: u32 = 0x200;
/// The lifetime of an address that never expires.
const FOREVER: u32 = u32::MAX;

/// The metric of the IPv6 prefix routes that quorate adds. It is one more than the metric of the
/// kernel's own prefix routes (`IP6_RT_PRIO_ADDRCONF`), so that the kernel never mistakes quorate's
/// routes for its own.
const PREFIX_METRIC: u32 = 257;
/// The name of the sysctl that keeps secondary IPv4 addresses when the primary one is removed.
const PROMOTION: &str = "promote_secondaries";
/// The value that quorate writes to enable the sysctl `promote_secondaries`. The kernel treats
/// every nonzero value as "on" (`IN_DEV_PROMOTE_SECONDARIES`). Writing 2 instead of 1 tells a later
/// quorate process that quorate has enabled the setting, and that it was originally off.
const PROMOTED_BY_US: u32 = 2;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Interface {
    pub index: u32,
    pub name: String,
    /// The `IFF_*` flags.
    flags: u32,
    /// The hardware address, if it has the length of an Ethernet address.
    hardware: Option<[u8; 6]>,
}

impl Interface {
    /// Returns the reason why the interface cannot carry traffic, or `None` if it can.
    pub fn fault(&self) -> Option<String> {
        if !self.is_up() {
            return Some(format!("{} is down", self.name));
        }
        (self.flags & IFF_LOWER_UP == 0).then(|| format!("{} has no carrier", self.name))
    }

    pub fn is_up(&self) -> bool {
        self.flags & IFF_UP != 0
    }

    pub fn is_loopback(&self) -> bool {
        self.flags & IFF_LOOPBACK != 0
    }

    /// Returns the interface's Ethernet address, or `None` for a loopback interface or one without
    /// ARP.
    pub fn ethernet_address(&self) -> Option<[u8; 6]> {
        if self.flags & (IFF_NOARP | IFF_LOOPBACK) == 0 { self.hardware } else { None }
    }
}

/// An address on an interface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AssignedAddress {
    pub ip: IpAddr,
    /// The prefix length.
    pub length: u8,
    /// The index of the interface.
    pub index: u32,
    /// The remaining lifetime at the time the address was read, or `None` if it never expires.
    pub lifetime_s: Option<u32>,
    /// The `IFA_F_*` flags.
    flags: u32,
}

/// Whether the kernel adds a route for the network of an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PrefixRoute {
    Automatic,
    Omitted,
}

impl AssignedAddress {
    pub fn new(ip: IpAddr, length: u8, index: u32) -> Self {
        Self { ip, length, index, lifetime_s: None, flags: 0 }
    }

    /// Returns whether `other` is the same IP address on the same interface.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.ip, self.index) == (other.ip, other.index)
    }

    pub fn is_permanent(&self) -> bool {
        self.flags & IFA_F_PERMANENT != 0
    }

    /// Returns whether this is a secondary IPv4 address, one that was added after another address
    /// in the same network. Outgoing connections use that older address as their source.
    pub fn is_secondary(&self) -> bool {
        self.ip.is_ipv4() && self.flags & IFA_F_SECONDARY != 0
    }

    /// Returns whether `other` is in the network of this address.
    pub fn contains(&self, other: IpAddr) -> bool {
        is_in_network(other, self.ip, self.length)
    }

    /// Returns whether this is an IPv6 address with the flags that `Interfaces::add` sets.
    pub fn has_our_flags(&self) -> bool {
        let ours = IFA_F_NODAD | IFA_F_DEPRECATED | IFA_F_NOPREFIXROUTE;
        self.ip.is_ipv6() && self.flags & ours == ours
    }

    /// Returns the route that quorate adds for the network of an IPv6 address. There is none for
    /// IPv4, or for the prefix lengths 0 and 128.
    pub fn prefix_route(&self) -> Option<Route> {
        let IpAddr::V6(ip) = self.ip else { return None };
        if !(1..128).contains(&self.length) {
            return None;
        }

        let network_mask = !(u128::MAX >> self.length);
        Some(Route {
            destination: Ipv6Addr::from_bits(ip.to_bits() & network_mask).into(),
            length: self.length,
            gateway: None,
            index: Some(self.index),
            source: None,
            metric: PREFIX_METRIC,
            table: RT_TABLE_MAIN,
        })
    }

    /// Parses the payload of an address message: an `ifaddrmsg`, followed by attributes. The
    /// `ifaddrmsg` has the prefix length at offset 1, the flags at 2, and the interface index at 4.
    fn parse(payload: &[u8]) -> Option<Self> {
        let value = |kind| attribute(payload, ADDRESS_HEADER, kind);

        // Prefer `IFA_LOCAL`, because on a point-to-point link `IFA_ADDRESS` is the peer's address.
        let ip = parse_ip(value(IFA_LOCAL).or_else(|| value(IFA_ADDRESS))?).ok()?;

        // The header has room for only eight flags, in byte 2. Prefer the attribute `IFA_FLAGS`,
        // which has all of them.
        let flags =
            value(IFA_FLAGS).and_then(|bytes| number(bytes, 0)).unwrap_or(payload[2].into());

        // The valid lifetime is the second field of `struct ifa_cacheinfo`.
        let lifetime_s = value(IFA_CACHEINFO).and_then(|bytes| number(bytes, 4));
        let lifetime_s = lifetime_s.filter(|seconds| *seconds != FOREVER);

        Some(Self { ip, length: payload[1], index: number(payload, 4)?, lifetime_s, flags })
    }

    /// Builds a request of type `kind` that adds or removes this address.
    fn message(&self, kind: u16, mut attributes: Vec<(u16, Vec<u8>)>) -> Message {
        attributes.extend([(IFA_LOCAL, octets(self.ip)), (IFA_ADDRESS, octets(self.ip))]);

        // The header is an `ifaddrmsg`: family, prefix length, flags, scope and interface index.
        let [a, b, c, d] = self.index.to_ne_bytes();
        message(kind, &[family(self.ip), self.length, 0, 0, a, b, c, d], attributes)
    }
}

/// A snapshot of the machine's interfaces and addresses.
#[derive(Clone, Default, Debug)]
pub struct NetworkView {
    pub interfaces: Vec<Interface>,
    pub addresses: Vec<AssignedAddress>,
    /// The routes to directly connected networks, best first. They serve to choose between
    /// interfaces in the same network, so the list is empty unless two interfaces share a network.
    direct_routes: Vec<Route>,
}

impl NetworkView {
    /// Returns the entry of `networks` through which this machine reaches `ip`. As in the kernel's
    /// routing, the longest prefix wins. Among equal prefixes, the entry on the interface with the
    /// best route wins.
    ///
    /// Asking the kernel for the route would not work when `ip` is one of this machine's own
    /// addresses, because the answer would be the loopback interface.
    pub fn network_of(
        &self,
        ip: IpAddr,
        networks: impl Iterator<Item = AssignedAddress>,
    ) -> Option<AssignedAddress> {
        networks.filter(|network| network.contains(ip)).min_by_key(|network| {
            let leads_there =
                |route: &Route| route.index == Some(network.index) && route.has_on_link(ip);
            let route_rank = self.direct_routes.iter().position(leads_there);
            let route_length = route_rank.map_or(0, |rank| self.direct_routes[rank].length);

            // Prefer the longest prefix, and then the network whose route the kernel ranks first. A
            // network that appears only in a service's configuration may have no route. It then
            // competes with its own prefix length, and is ranked last among equal prefixes.
            let prefix_length = route_length.max(network.length);
            (Reverse(prefix_length), route_rank.unwrap_or(usize::MAX))
        })
    }

    /// Returns whether two interfaces have addresses in the same network.
    fn has_shared_network(&self) -> bool {
        // Link-local addresses are left out, because every link has the same link-local network.
        let routed = self.addresses.iter().filter(|address| !is_link_local(address.ip));
        routed.clone().any(|one| {
            routed.clone().any(|other| other.index != one.index && other.contains(one.ip))
        })
    }

    pub fn named(&self, name: &str) -> Option<&Interface> {
        self.interfaces.iter().find(|interface| interface.name == name)
    }

    pub fn numbered(&self, index: u32) -> Option<&Interface> {
        self.interfaces.iter().find(|interface| interface.index == index)
    }
}

/// Reads and changes the addresses of this network namespace.
#[derive(Debug)]
pub struct Interfaces {
    socket: Netlink,
    /// The interfaces on which this process has enabled `promote_secondaries` by writing 1.
    ///
    /// quorate normally writes `PROMOTED_BY_US`, from which any later quorate process can tell that
    /// the setting has to be undone. That was impossible for these interfaces, so this process
    /// undoes the setting itself, in `drop`.
    unmarked: Vec<Interface>,
}

impl Interfaces {
    pub fn open() -> io::Result<Self> {
        Ok(Self { socket: Netlink::route(0)?, unmarked: Vec::new() })
    }

    /// Reads the current interfaces and addresses from the kernel.
    pub fn view(&mut self) -> io::Result<NetworkView> {
        let mut view = NetworkView::default();
        self.socket.dump(message(RTM_GETLINK, &[0; LINK_HEADER], Vec::new()), &mut |payload| {
            view.interfaces.extend(interface(payload));
        })?;
        self.socket.dump(
            message(RTM_GETADDR, &[0; ADDRESS_HEADER], Vec::new()),
            &mut |payload| {
                view.addresses.extend(AssignedAddress::parse(payload));
            },
        )?;

        if view.has_shared_network() {
            match routes::direct() {
                Ok(routes) => view.direct_routes = routes,
                // Reading the routes fails if there are too many, as on a router. Continue without
                // them, so that addresses can still be managed on such a machine.
                Err(error) => log::debug!("cannot rank interfaces by their routes: {error}"),
            }
        }

        Ok(view)
    }

    /// Adds `address`, or renews it. If `lifetime_s` is given, the kernel removes the address after
    /// that time. Returns the address as `view` would report it.
    ///
    /// An IPv6 address is usable immediately. It is marked as deprecated, so that the kernel does
    /// not choose it as a source address (RFC 6724, section 5, rule 3).
    pub fn add(
        &mut self,
        address: &AssignedAddress,
        label: Option<&str>,
        lifetime_s: Option<u32>,
        prefix_route: PrefixRoute,
    ) -> io::Result<AssignedAddress> {
        let valid = lifetime_s.unwrap_or(FOREVER);
        // An IPv6 address gets two flags. `IFA_F_NODAD` skips the kernel's duplicate address
        // detection. `IFA_F_DEPRECATED` marks the address as deprecated, for which its preferred
        // lifetime must also be zero.
        let (mut flags, preferred) =
            if address.ip.is_ipv4() { (0, valid) } else { (IFA_F_NODAD | IFA_F_DEPRECATED, 0) };
        if prefix_route == PrefixRoute::Omitted {
            flags |= IFA_F_NOPREFIXROUTE;
        }

        // This is a `struct ifa_cacheinfo`. The kernel fills in its last two fields, the
        // timestamps.
        let times = [preferred, valid, 0, 0].map(u32::to_ne_bytes).concat();
        let mut attributes = vec![(IFA_CACHEINFO, times), (IFA_FLAGS, flags.to_ne_bytes().into())];
        attributes.extend(label.map(|label| (IFA_LABEL, format!("{label}\0").into_bytes())));

        self.socket
            .change(address.message(RTM_NEWADDR, attributes), NLM_F_CREATE | NLM_F_REPLACE)?;
        Ok(AssignedAddress { lifetime_s, flags, ..*address })
    }

    /// Removes `address`. It is not an error if the address does not exist.
    pub fn remove(&mut self, address: &AssignedAddress) -> io::Result<()> {
        let Err(error) = self.socket.change(address.message(RTM_DELADDR, Vec::new()), 0) else {
            return Ok(());
        };

        // These errors mean that the address or its interface does not exist.
        let is_absent = matches!(
            Errno::from_io_error(&error),
            Some(Errno::ADDRNOTAVAIL | Errno::NODEV | Errno::NXIO)
        );
        if is_absent { Ok(()) } else { Err(error) }
    }

    /// Enables `promote_secondaries` on `interface`, unless it is already on.
    ///
    /// Without this setting, removing a primary IPv4 address also removes all later addresses in
    /// its network, which may include the machine's own (Documentation/networking/ip-sysctl.rst).
    pub fn promote_secondaries(&mut self, interface: &Interface) -> io::Result<()> {
        if is_set("ipv4", "all", PROMOTION) || is_set("ipv4", &interface.name, PROMOTION) {
            return Ok(());
        }

        let path = setting_path("ipv4", &interface.name, PROMOTION);
        if fs::write(path, PROMOTED_BY_US.to_string()).is_err() {
            // /proc/sys is not writable, so enable the setting through netlink. The special value
            // `PROMOTED_BY_US` would record that quorate has made the change, but netlink accepts
            // only 0 and 1. Remember the change in `unmarked` instead, so that this process can
            // undo it later.
            self.request_promotion(interface, 1)?;
            self.unmarked.push(interface.clone());
        }
        Ok(())
    }

    /// Disables `promote_secondaries` on `interface`, but only if quorate has enabled it, in this
    /// process or in another one.
    pub fn restore_promotion(&mut self, interface: &Interface) -> io::Result<()> {
        let is_unmarked = self.unmarked.iter().any(|entry| entry.index == interface.index);
        self.unmarked.retain(|entry| entry.index != interface.index);

        let is_enabled_by_quorate =
            is_unmarked || setting("ipv4", &interface.name, PROMOTION) == Some(PROMOTED_BY_US);
        if !is_enabled_by_quorate {
            return Ok(());
        }

        let path = setting_path("ipv4", &interface.name, PROMOTION);
        fs::write(path, "0").or_else(|_| self.request_promotion(interface, 0))
    }

    /// Sets the sysctl `promote_secondaries` through netlink. This is needed where /proc/sys is
    /// read-only: in containers, and in hooks that run under quorate's systemd unit. `value` must
    /// be 0 or 1, because Linux 7.3 rejects other values through netlink.
    fn request_promotion(&mut self, interface: &Interface, value: u32) -> io::Result<()> {
        // The attributes are nested: `IFLA_AF_SPEC` contains `AF_INET`, which contains
        // `IFLA_INET_CONF`, which contains the setting.
        let value = nested(IPV4_DEVCONF_PROMOTE_SECONDARIES, value.to_ne_bytes().into());
        let of_family = nested(AF_INET.into(), nested(IFLA_INET_CONF, value));

        // The header is an `ifinfomsg` in which only the interface index is set.
        let header = [0, interface.index, 0, 0].map(u32::to_ne_bytes).concat();
        self.socket.change(message(RTM_SETLINK, &header, vec![(IFLA_AF_SPEC, of_family)]), 0)
    }
}

impl Drop for Interfaces {
    fn drop(&mut self) {
        for interface in self.unmarked.clone() {
            if let Err(error) = self.restore_promotion(&interface) {
                log::warn!("cannot reset promote_secondaries for {}: {error}", interface.name);
            }
        }
    }
}

/// Receives the kernel's notifications about interfaces, addresses and, optionally, routes.
#[derive(Debug)]
pub struct InterfaceEvents {
    socket: Netlink,
    subscription: Subscription,
}

/// Whether `InterfaceEvents` also receives notifications about routes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subscription {
    WithoutRoutes,
    WithRoutes,
}

/// A summary of the notifications that have arrived since the last check.
#[derive(Default, Debug)]
pub struct NetworkChanges {
    /// Whether an earlier `NetworkView` is stale, because an interface or an address has changed or
    /// notifications were lost.
    pub outdates_view: bool,
    /// Whether notifications were lost.
    pub is_incomplete: bool,
    /// The addresses that were removed.
    pub removed: Vec<AssignedAddress>,
    /// The changes of routes.
    pub routes: Vec<RouteChange>,
}

impl InterfaceEvents {
    pub fn open() -> io::Result<Self> {
        Ok(Self { socket: Netlink::route(GROUPS)?, subscription: Subscription::WithoutRoutes })
    }

    /// Returns whether an interface has reported a carrier since the last call. Also returns true
    /// if notifications were lost.
    pub fn has_carrier_event(&mut self) -> bool {
        let has_carrier = |message: &Message| {
            message.message_type() == RTM_NEWLINK
                && interface(message.payload()).is_some_and(|link| link.fault().is_none())
        };
        self.socket.notifications().is_none_or(|all| all.iter().any(has_carrier))
    }

    /// Returns the changes since the last call. The addition or renewal of an address is ignored if
    /// `is_expected` returns true for it.
    pub fn changes(&mut self, is_expected: impl Fn(&AssignedAddress) -> bool) -> NetworkChanges {
        let all = self.socket.notifications();
        let mut changes = NetworkChanges {
            outdates_view: all.is_none(),
            is_incomplete: all.is_none(),
            ..Default::default()
        };

        for message in all.iter().flatten() {
            let address = || AssignedAddress::parse(message.payload());
            match message.message_type() {
                // The caller expects this address, so its addition or renewal does not count as a
                // change.
                RTM_NEWADDR if address().is_some_and(|added| is_expected(&added)) => {}
                _ if RouteChange::is_about_routes(message) => {
                    changes.routes.extend(RouteChange::of(message));
                }
                kind => {
                    if kind == RTM_DELADDR
                        && let Some(removed) = address()
                    {
                        changes.removed.push(removed);
                    }
                    changes.outdates_view = true;
                }
            }
        }

        changes
    }

    pub fn subscription(&self) -> Subscription {
        self.subscription
    }

    /// Turns notifications about routes on or off. A router produces many of them, so they should
    /// be on only while they are needed.
    pub fn subscribe(&mut self, wanted: Subscription) -> io::Result<()> {
        if wanted != self.subscription {
            self.socket.subscribe(match wanted {
                Subscription::WithoutRoutes => GROUPS,
                Subscription::WithRoutes => GROUPS | ROUTE_GROUPS,
            })?;
            self.subscription = wanted;
        }
        Ok(())
    }
}

impl AsFd for InterfaceEvents {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

pub(crate) fn forwards_ipv6(interface: &str) -> bool {
    is_set("ipv6", interface, "forwarding")
}

fn is_set(family: &str, interface: &str, name: &str) -> bool {
    setting(family, interface, name).is_some_and(|value| value != 0)
}

/// Reads a numeric sysctl of an interface.
fn setting(family: &str, interface: &str, name: &str) -> Option<u32> {
    fs::read_to_string(setting_path(family, interface, name)).ok()?.trim().parse().ok()
}

fn setting_path(family: &str, interface: &str, name: &str) -> String {
    format!("/proc/sys/net/{family}/conf/{interface}/{name}")
}

/// Parses the payload of a link message: an `ifinfomsg`, followed by attributes. The `ifinfomsg`
/// has the interface index at offset 4, and the flags at 8.
fn interface(payload: &[u8]) -> Option<Interface> {
    // The name ends with a NUL byte.
    let name = attribute(payload, LINK_HEADER, IFLA_IFNAME)?.split(|byte| *byte == 0).next()?;
    let hardware = attribute(payload, LINK_HEADER, IFLA_ADDRESS);
    Some(Interface {
        index: number(payload, 4)?,
        name: String::from_utf8_lossy(name).into_owned(),
        flags: number(payload, 8)?,
        hardware: hardware.and_then(|bytes| bytes.try_into().ok()),
    })
}

/// Returns whether the first `length` bits of `ip` and `network` are equal.
pub(super) fn is_in_network(ip: IpAddr, network: IpAddr, length: u8) -> bool {
    let common_bits = match (ip, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
    };
    common_bits >= u32::from(length)
}

/// Returns whether `ip` is link-local. Such an address is valid on one link only, so several links
/// can use the same one (RFC 3927; RFC 4291, section 2.5.6).
pub fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

pub(super) fn family(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { AF_INET } else { AF_INET6 }
}

pub(super) fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}
