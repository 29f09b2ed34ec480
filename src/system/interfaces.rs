//! Network interfaces, their addresses and the gateways, through rtnetlink(7). The numbers are
//! those of linux/rtnetlink.h, linux/if_addr.h and linux/if.h.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};

use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE, parse_ip};
use rustix::io::Errno;

use crate::system::netlink::{Message, Netlink, attribute, message, number};

const RTM_NEWLINK: u16 = 16;
const RTM_GETLINK: u16 = 18;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;
const RTM_GETADDR: u16 = 22;
const RTM_GETROUTE: u16 = 26;
/// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const GROUPS: u32 = 0x1 | 0x10 | 0x100;

/// The sizes of `ifinfomsg`, `ifaddrmsg` and `rtmsg`.
const LINK_HEADER: usize = 16;
const ADDRESS_HEADER: usize = 8;
const ROUTE_HEADER: usize = 12;

const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_LABEL: u16 = 3;
const IFA_CACHEINFO: u16 = 6;
const RTA_GATEWAY: u16 = 5;

const IFF_UP: u32 = 0x1;
const IFF_LOOPBACK: u32 = 0x8;
const IFF_NOARP: u32 = 0x80;
const IFF_LOWER_UP: u32 = 0x1_0000;
const IFA_F_SECONDARY: u8 = 0x1;
const IFA_F_NODAD: u8 = 0x2;
const IFA_F_PERMANENT: u8 = 0x80;
const FOREVER: u32 = u32::MAX;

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
        if self.flags & IFF_UP == 0 {
            return Some(format!("{} is down", self.name));
        }
        (self.flags & IFF_LOWER_UP == 0).then(|| format!("{} has no carrier", self.name))
    }

    pub fn is_loopback(&self) -> bool {
        self.flags & IFF_LOOPBACK != 0
    }

    /// Its Ethernet address, if it has neighbours that learn it.
    pub fn ethernet_address(&self) -> Option<[u8; 6]> {
        self.hardware.filter(|_| self.flags & (IFF_NOARP | IFF_LOOPBACK) == 0)
    }
}

/// An address on an interface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AssignedAddress {
    pub ip: IpAddr,
    pub length: u8,
    pub index: u32,
    flags: u8,
}

impl AssignedAddress {
    pub fn new(ip: IpAddr, length: u8, index: u32) -> Self {
        Self { ip, length, index, flags: 0 }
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
        let common = match (self.ip, other) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
        };
        common >= u32::from(self.length)
    }

    fn parse(payload: &[u8]) -> Option<Self> {
        let value = |kind| attribute(payload, ADDRESS_HEADER, kind);
        // On a point-to-point link, `IFA_ADDRESS` is that of the peer.
        let ip = parse_ip(value(IFA_LOCAL).or_else(|| value(IFA_ADDRESS))?).ok()?;
        Some(Self { ip, length: payload[1], flags: payload[2], index: number(payload, 4)? })
    }

    fn message(&self, kind: u16, flags: u8, mut attributes: Vec<(u16, Vec<u8>)>) -> Message {
        let [a, b, c, d] = self.index.to_ne_bytes();
        attributes.extend([(IFA_LOCAL, octets(self.ip)), (IFA_ADDRESS, octets(self.ip))]);
        message(kind, &[family(self.ip), self.length, flags, 0, a, b, c, d], attributes)
    }
}

/// The interfaces and addresses at one moment.
#[derive(Clone, Default, Debug)]
pub struct NetworkView {
    pub interfaces: Vec<Interface>,
    pub addresses: Vec<AssignedAddress>,
}

impl NetworkView {
    pub fn named(&self, name: &str) -> Option<&Interface> {
        self.interfaces.iter().find(|it| it.name == name)
    }

    pub fn numbered(&self, index: u32) -> Option<&Interface> {
        self.interfaces.iter().find(|it| it.index == index)
    }
}

/// Reads and changes the addresses of this network namespace.
#[derive(Debug)]
pub struct Interfaces(Netlink);

impl Interfaces {
    pub fn open() -> io::Result<Self> {
        Netlink::route(0).map(Self)
    }

    pub fn view(&mut self) -> io::Result<NetworkView> {
        let mut view = NetworkView::default();
        self.0.dump(message(RTM_GETLINK, &[0; LINK_HEADER], Vec::new()), &mut |payload| {
            view.interfaces.extend(interface(payload));
        })?;
        self.0.dump(message(RTM_GETADDR, &[0; ADDRESS_HEADER], Vec::new()), &mut |payload| {
            view.addresses.extend(AssignedAddress::parse(payload));
        })?;
        Ok(view)
    }

    /// The next hops of all routes. On a router with full tables this takes a second.
    pub fn gateways(&mut self) -> io::Result<Vec<IpAddr>> {
        let mut gateways = Vec::new();
        self.0.dump(message(RTM_GETROUTE, &[0; ROUTE_HEADER], Vec::new()), &mut |payload| {
            let gateway = attribute(payload, ROUTE_HEADER, RTA_GATEWAY);
            let gateway = gateway.and_then(|bytes| parse_ip(bytes).ok());
            gateways.extend(gateway.filter(|it| !gateways.contains(it)));
        })?;
        Ok(gateways)
    }

    /// Adds `address`, or renews it. The kernel removes it after `lifetime_s`, if there is one.
    /// An IPv6 address is usable at once, and deprecated, so that it is not chosen as a source
    /// (RFC 6724, section 5, rule 3).
    pub fn add(
        &mut self,
        address: &AssignedAddress,
        label: Option<&str>,
        lifetime_s: Option<u32>,
    ) -> io::Result<()> {
        let valid = lifetime_s.unwrap_or(FOREVER);
        let (flags, preferred) = if address.ip.is_ipv4() { (0, valid) } else { (IFA_F_NODAD, 0) };
        let times = [preferred, valid, 0, 0].map(u32::to_ne_bytes).concat();
        let mut attributes = vec![(IFA_CACHEINFO, times)];
        attributes.extend(label.map(|label| (IFA_LABEL, format!("{label}\0").into_bytes())));
        self.0.change(address.message(RTM_NEWADDR, flags, attributes), NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// Removes `address`; one that is not there counts as removed.
    pub fn remove(&mut self, address: &AssignedAddress) -> io::Result<()> {
        let is_absent = |error: &io::Error| {
            matches!(
                Errno::from_io_error(error),
                Some(Errno::ADDRNOTAVAIL | Errno::NODEV | Errno::NXIO)
            )
        };
        let outcome = self.0.change(address.message(RTM_DELADDR, 0, Vec::new()), 0);
        outcome.or_else(|error| if is_absent(&error) { Ok(()) } else { Err(error) })
    }
}

/// Notifications about interfaces and addresses.
#[derive(Debug)]
pub struct InterfaceEvents(Netlink);

impl InterfaceEvents {
    pub fn open() -> io::Result<Self> {
        Netlink::route(GROUPS).map(Self)
    }

    /// Whether an interface has reported a carrier since the last call.
    pub fn has_carrier_event(&mut self) -> bool {
        let has_carrier = |message: &Message| {
            message.message_type() == RTM_NEWLINK
                && interface(message.payload()).is_some_and(|it| it.fault().is_none())
        };
        self.0.notifications().is_none_or(|all| all.iter().any(has_carrier))
    }

    /// The addresses that were removed since the last call. None if nothing has changed, apart from
    /// additions and renewals of the addresses that `is_expected` accepts.
    pub fn changes(
        &mut self,
        is_expected: impl Fn(IpAddr) -> bool,
    ) -> Option<Vec<AssignedAddress>> {
        let is_change = |message: &Message| {
            message.message_type() != RTM_NEWADDR
                || AssignedAddress::parse(message.payload()).is_none_or(|it| !is_expected(it.ip))
        };
        let Some(all) = self.0.notifications() else { return Some(Vec::new()) };
        let removals = all.iter().filter(|it| it.message_type() == RTM_DELADDR);
        let removed = removals.filter_map(|it| AssignedAddress::parse(it.payload()));
        all.iter().any(is_change).then(|| removed.collect())
    }
}

impl AsFd for InterfaceEvents {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Without `promote_secondaries`, the kernel removes with an IPv4 address all that were added to
/// its network after it, perhaps the machine's own (Documentation/networking/ip-sysctl.rst).
pub fn keep_secondaries(interface: &str) -> io::Result<()> {
    if is_set("ipv4", "all", "promote_secondaries")
        || is_set("ipv4", interface, "promote_secondaries")
    {
        return Ok(());
    }
    fs::write(format!("/proc/sys/net/ipv4/conf/{interface}/promote_secondaries"), "1")
}

pub fn forwards_ipv6(interface: &str) -> bool {
    is_set("ipv6", interface, "forwarding")
}

fn is_set(family: &str, interface: &str, setting: &str) -> bool {
    let value = fs::read(format!("/proc/sys/net/{family}/conf/{interface}/{setting}"));
    value.is_ok_and(|value| !value.starts_with(b"0"))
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

/// `AF_INET` or `AF_INET6`.
pub(super) fn family(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 2 } else { 10 }
}

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}
