//! Network interfaces and their addresses, through rtnetlink(7). The numbers are
//! those of linux/rtnetlink.h, linux/if_addr.h and linux/if.h.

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
/// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const GROUPS: u32 = 0x1 | 0x10 | 0x100;
/// `RTMGRP_IPV4_ROUTE` and `RTMGRP_IPV6_ROUTE`.
const ROUTE_GROUPS: u32 = 0x40 | 0x400;

/// The sizes of `ifinfomsg` and `ifaddrmsg`.
const LINK_HEADER: usize = 16;
const ADDRESS_HEADER: usize = 8;

const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_AF_SPEC: u16 = 26;
const IFLA_INET_CONF: u16 = 1;
/// Of linux/ip.h.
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
const FOREVER: u32 = u32::MAX;

/// One more than `IP6_RT_PRIO_ADDRCONF`, so that the kernel never takes the route for its own.
const PREFIX_METRIC: u32 = 257;
const PROMOTION: &str = "promote_secondaries";
/// The kernel takes every value but zero for "on" (`IN_DEV_PROMOTE_SECONDARIES`). This one tells a
/// later process of quorate that the machine's own setting is "off".
const PROMOTED_BY_US: u32 = 2;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Interface {
    pub index: u32,
    pub name: String,
    flags: u32,
    hardware: Option<[u8; 6]>,
}

impl Interface {
    /// Why it carries no traffic, if it does not.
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

    /// Its Ethernet address, if it has neighbours that learn it.
    pub fn ethernet_address(&self) -> Option<[u8; 6]> {
        if self.flags & (IFF_NOARP | IFF_LOOPBACK) == 0 { self.hardware } else { None }
    }
}

/// An address on an interface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AssignedAddress {
    pub ip: IpAddr,
    pub length: u8,
    pub index: u32,
    /// How long it was still valid when it was seen; none if it is permanent.
    pub lifetime_s: Option<u32>,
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

    /// Whether `other` is this address on this interface.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.ip, self.index) == (other.ip, other.index)
    }

    pub fn is_permanent(&self) -> bool {
        self.flags & IFA_F_PERMANENT != 0
    }

    /// Whether an older IPv4 address of the same network is the source of outgoing connections.
    pub fn is_secondary(&self) -> bool {
        self.ip.is_ipv4() && self.flags & IFA_F_SECONDARY != 0
    }

    /// Whether `other` is in its network.
    pub fn contains(&self, other: IpAddr) -> bool {
        is_in_network(other, self.ip, self.length)
    }

    /// Whether it is an IPv6 address as `Interfaces::add` makes them.
    pub fn has_our_flags(&self) -> bool {
        let ours = IFA_F_NODAD | IFA_F_DEPRECATED | IFA_F_NOPREFIXROUTE;
        self.ip.is_ipv6() && self.flags & ours == ours
    }

    /// The route that quorate adds for the network of an IPv6 address.
    pub fn prefix_route(&self) -> Option<Route> {
        let IpAddr::V6(ip) = self.ip else { return None };
        if !(1..128).contains(&self.length) {
            return None;
        }
        Some(Route {
            destination: Ipv6Addr::from_bits(ip.to_bits() & !(u128::MAX >> self.length)).into(),
            length: self.length,
            gateway: None,
            index: Some(self.index),
            source: None,
            metric: PREFIX_METRIC,
            table: RT_TABLE_MAIN,
        })
    }

    fn parse(payload: &[u8]) -> Option<Self> {
        let value = |kind| attribute(payload, ADDRESS_HEADER, kind);
        // On a point-to-point link, `IFA_ADDRESS` is that of the peer.
        let ip = parse_ip(value(IFA_LOCAL).or_else(|| value(IFA_ADDRESS))?).ok()?;
        let flags = value(IFA_FLAGS).and_then(|it| number(it, 0)).unwrap_or(payload[2].into());
        let lifetime_s = value(IFA_CACHEINFO).and_then(|it| number(it, 4));
        let lifetime_s = lifetime_s.filter(|it| *it != FOREVER);
        Some(Self { ip, length: payload[1], index: number(payload, 4)?, lifetime_s, flags })
    }

    fn message(&self, kind: u16, mut attributes: Vec<(u16, Vec<u8>)>) -> Message {
        let [a, b, c, d] = self.index.to_ne_bytes();
        attributes.extend([(IFA_LOCAL, octets(self.ip)), (IFA_ADDRESS, octets(self.ip))]);
        message(kind, &[family(self.ip), self.length, 0, 0, a, b, c, d], attributes)
    }
}

/// The interfaces and addresses at one moment.
#[derive(Clone, Default, Debug)]
pub struct NetworkView {
    pub interfaces: Vec<Interface>,
    pub addresses: Vec<AssignedAddress>,
    /// The best first. They are read only if two interfaces share a network.
    direct_routes: Vec<Route>,
}

impl NetworkView {
    /// The one of `networks` through which this machine reaches `ip`: that on the interface of the
    /// best route, or else the narrowest. The kernel cannot be asked, since it routes an address that
    /// the machine holds to `lo`.
    pub fn network_of(
        &self,
        ip: IpAddr,
        networks: impl Iterator<Item = AssignedAddress>,
    ) -> Option<AssignedAddress> {
        networks.filter(|it| it.contains(ip)).min_by_key(|network| {
            let leads_there = |it: &Route| it.index == Some(network.index) && it.has_on_link(ip);
            let rank = self.direct_routes.iter().position(leads_there);
            let length = rank.map_or(0, |rank| self.direct_routes[rank].length);
            // The network of a service has no route of the machine.
            (Reverse(length.max(network.length)), rank.unwrap_or(usize::MAX))
        })
    }

    /// Whether two interfaces are in one network.
    fn has_shared_network(&self) -> bool {
        let routed = self.addresses.iter().filter(|it| !is_link_local(it.ip));
        routed
            .clone()
            .any(|one| routed.clone().any(|it| it.index != one.index && it.contains(one.ip)))
    }

    pub fn named(&self, name: &str) -> Option<&Interface> {
        self.interfaces.iter().find(|it| it.name == name)
    }

    pub fn numbered(&self, index: u32) -> Option<&Interface> {
        self.interfaces.iter().find(|it| it.index == index)
    }
}

/// Reads and changes the addresses of this network namespace.
#[derive(Debug)]
pub struct Interfaces {
    socket: Netlink,
    /// Where only this process knows that it has switched `promote_secondaries` on.
    unmarked: Vec<Interface>,
}

impl Interfaces {
    pub fn open() -> io::Result<Self> {
        Ok(Self { socket: Netlink::route(0)?, unmarked: Vec::new() })
    }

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
                // A router with full tables must still get its addresses.
                Err(error) => log::debug!("cannot rank interfaces by their routes: {error}"),
            }
        }
        Ok(view)
    }

    /// Adds `address`, or renews it. The kernel removes it after `lifetime_s`, if there is one.
    /// An IPv6 address is usable at once, and deprecated, so that it is not chosen as a source
    /// (RFC 6724, section 5, rule 3). Returns the address as a view would show it.
    pub fn add(
        &mut self,
        address: &AssignedAddress,
        label: Option<&str>,
        lifetime_s: Option<u32>,
        prefix_route: PrefixRoute,
    ) -> io::Result<AssignedAddress> {
        let valid = lifetime_s.unwrap_or(FOREVER);
        let (mut flags, preferred) =
            if address.ip.is_ipv4() { (0, valid) } else { (IFA_F_NODAD | IFA_F_DEPRECATED, 0) };
        if prefix_route == PrefixRoute::Omitted {
            flags |= IFA_F_NOPREFIXROUTE;
        }
        let times = [preferred, valid, 0, 0].map(u32::to_ne_bytes).concat();
        let mut attributes = vec![(IFA_CACHEINFO, times), (IFA_FLAGS, flags.to_ne_bytes().into())];
        attributes.extend(label.map(|label| (IFA_LABEL, format!("{label}\0").into_bytes())));
        self.socket
            .change(address.message(RTM_NEWADDR, attributes), NLM_F_CREATE | NLM_F_REPLACE)?;
        Ok(AssignedAddress { lifetime_s, flags, ..*address })
    }

    /// Removes `address`; one that is not there counts as removed.
    pub fn remove(&mut self, address: &AssignedAddress) -> io::Result<()> {
        let is_absent = |error: &io::Error| {
            matches!(
                Errno::from_io_error(error),
                Some(Errno::ADDRNOTAVAIL | Errno::NODEV | Errno::NXIO)
            )
        };
        let outcome = self.socket.change(address.message(RTM_DELADDR, Vec::new()), 0);
        outcome.or_else(|error| if is_absent(&error) { Ok(()) } else { Err(error) })
    }

    /// Without `promote_secondaries`, the kernel removes with an IPv4 address all that were added to
    /// its network after it, perhaps the machine's own (Documentation/networking/ip-sysctl.rst).
    pub fn promote_secondaries(&mut self, interface: &Interface) -> io::Result<()> {
        if is_set("ipv4", "all", PROMOTION) || is_set("ipv4", &interface.name, PROMOTION) {
            return Ok(());
        }
        let path = setting_path("ipv4", &interface.name, PROMOTION);
        fs::write(path, PROMOTED_BY_US.to_string()).or_else(|_| {
            self.request_promotion(interface, 1)?;
            self.unmarked.push(interface.clone());
            Ok(())
        })
    }

    /// Undoes `promote_secondaries`, also that of another process.
    pub fn restore_promotion(&mut self, interface: &Interface) -> io::Result<()> {
        let is_unmarked = self.unmarked.iter().any(|it| it.index == interface.index);
        self.unmarked.retain(|it| it.index != interface.index);
        if !is_unmarked && setting("ipv4", &interface.name, PROMOTION) != Some(PROMOTED_BY_US) {
            return Ok(());
        }
        let path = setting_path("ipv4", &interface.name, PROMOTION);
        fs::write(path, "0").or_else(|_| self.request_promotion(interface, 0))
    }

    /// For a read-only /proc/sys, as in containers and for hooks under the shipped systemd unit.
    /// Linux 7.3 accepts only 0 and 1 this way.
    fn request_promotion(&mut self, interface: &Interface, value: u32) -> io::Result<()> {
        let value = nested(IPV4_DEVCONF_PROMOTE_SECONDARIES, value.to_ne_bytes().into());
        let of_family = nested(AF_INET.into(), nested(IFLA_INET_CONF, value));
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

/// Notifications about interfaces and addresses.
#[derive(Debug)]
pub struct InterfaceEvents {
    socket: Netlink,
    subscription: Subscription,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subscription {
    WithoutRoutes,
    WithRoutes,
}

#[derive(Default, Debug)]
pub struct NetworkChanges {
    /// Whether an interface or an address has changed, or notifications were lost.
    pub outdates_view: bool,
    /// Whether notifications were lost.
    pub is_incomplete: bool,
    pub removed: Vec<AssignedAddress>,
    pub routes: Vec<RouteChange>,
}

impl InterfaceEvents {
    pub fn open() -> io::Result<Self> {
        Ok(Self { socket: Netlink::route(GROUPS)?, subscription: Subscription::WithoutRoutes })
    }

    /// Whether an interface has reported a carrier since the last call.
    pub fn has_carrier_event(&mut self) -> bool {
        let has_carrier = |message: &Message| {
            message.message_type() == RTM_NEWLINK
                && interface(message.payload()).is_some_and(|it| it.fault().is_none())
        };
        self.socket.notifications().is_none_or(|all| all.iter().any(has_carrier))
    }

    /// What has changed since the last call, apart from additions and renewals of the addresses
    /// that `is_expected` accepts.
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
                RTM_NEWADDR if address().is_some_and(|it| is_expected(&it)) => {}
                _ if RouteChange::is_about_routes(message) => {
                    changes.routes.extend(RouteChange::of(message));
                }
                kind => {
                    changes.removed.extend((kind == RTM_DELADDR).then(address).flatten());
                    changes.outdates_view = true;
                }
            }
        }
        changes
    }

    pub fn subscription(&self) -> Subscription {
        self.subscription
    }

    /// A router has many notifications about routes, so they arrive only while they are wanted.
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

fn setting(family: &str, interface: &str, name: &str) -> Option<u32> {
    fs::read_to_string(setting_path(family, interface, name)).ok()?.trim().parse().ok()
}

fn setting_path(family: &str, interface: &str, name: &str) -> String {
    format!("/proc/sys/net/{family}/conf/{interface}/{name}")
}

fn interface(payload: &[u8]) -> Option<Interface> {
    let name = attribute(payload, LINK_HEADER, IFLA_IFNAME)?.split(|byte| *byte == 0).next()?;
    let hardware = attribute(payload, LINK_HEADER, IFLA_ADDRESS);
    Some(Interface {
        index: number(payload, 4)?,
        name: String::from_utf8_lossy(name).into_owned(),
        flags: number(payload, 8)?,
        hardware: hardware.and_then(|bytes| bytes.try_into().ok()),
    })
}

pub(super) fn is_in_network(ip: IpAddr, network: IpAddr, length: u8) -> bool {
    let common = match (ip, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
    };
    common >= u32::from(length)
}

/// Whether `ip` has a meaning on one link only, so that each link can have it (RFC 3927; RFC 4291,
/// section 2.5.6).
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
