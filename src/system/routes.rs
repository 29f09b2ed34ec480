//! The routing tables, through rtnetlink(7). The numbers are those of linux/rtnetlink.h.
//!
//! The routes of quorate have a protocol number of their own. Their removal names that number, so it
//! never matches a route of the machine, and no request has `NLM_F_REPLACE`.

use std::cmp::Reverse;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use netlink_packet_core::{NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, parse_ip};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::interfaces::{family, is_in_network, octets};
use crate::netlink::{Message, Netlink, attribute, message, number};

const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
const RTM_GETROUTE: u16 = 26;
/// The size of `rtmsg`, and the offsets of its protocol and its flags.
const HEADER: usize = 12;
const PROTOCOL_AT: usize = 5;
const FLAGS_AT: usize = 8;

/// Of linux/neighbour.h. `ndmsg` is as long as `rtmsg`, and has the index of the interface at 4.
const RTM_GETNEIGH: u16 = 30;
const NDA_DST: u16 = 1;
const NDA_LLADDR: u16 = 2;

const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RTA_PRIORITY: u16 = 6;
const RTA_PREFSRC: u16 = 7;
const RTA_MULTIPATH: u16 = 9;
/// `rta_cacheinfo` has the remaining lifetime at `EXPIRES_AT`.
const RTA_CACHEINFO: u16 = 12;
const EXPIRES_AT: usize = 8;
const RTA_TABLE: u16 = 15;
const RTA_EXPIRES: u16 = 23;
const RTA_NH_ID: u16 = 30;

const RTN_UNICAST: u8 = 1;
const RTNH_F_DEAD: u32 = 1;
const RTNH_F_ONLINK: u32 = 4;
const RT_SCOPE_UNIVERSE: u8 = 0;
const RT_SCOPE_LINK: u8 = 253;
const RT_SCOPE_NOWHERE: u8 = 255;
pub const RT_TABLE_MAIN: u32 = 254;
const RTPROT_KERNEL: u8 = 2;
/// Neither linux/rtnetlink.h nor rt_protos of iproute2 assigns this number.
const PROTOCOL: u8 = 113;

/// How many routes `of_machine` reads. A router with full tables has a million.
const READ_MAX: usize = 10_000;
/// How many routes a `Gateway` lists: one more than a service can have.
const THROUGH_GATEWAY_MAX: usize = 65;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    pub destination: IpAddr,
    pub length: u8,
    pub gateway: Option<IpAddr>,
    /// The index of its interface.
    pub index: Option<u32>,
    pub source: Option<IpAddr>,
    pub metric: u32,
    pub table: u32,
}

impl Route {
    /// Whether both lead to the same network, in the same table.
    pub fn has_target_of(&self, other: &Self) -> bool {
        (self.destination, self.length, self.table)
            == (other.destination, other.length, other.table)
    }

    /// Whether only one of the two would be used.
    pub fn competes_with(&self, other: &Self) -> bool {
        self.has_target_of(other) && self.metric == other.metric
    }

    /// Whether it leads to `ip` without a gateway.
    pub fn has_on_link(&self, ip: IpAddr) -> bool {
        self.gateway.is_none() && is_in_network(ip, self.destination, self.length)
    }

    /// Whether it is in the main table, and has no gateway.
    pub fn is_direct(&self) -> bool {
        self.gateway.is_none() && self.table == RT_TABLE_MAIN
    }

    fn parse(payload: &[u8]) -> Option<Self> {
        let value = |kind| attribute(payload, HEADER, kind);
        let ip = |kind| parse_ip(value(kind)?).ok();
        let whole = |kind| number(value(kind)?, 0);
        let [kind, length, _, _, table] = *payload.first_chunk()?;
        let everything: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
        let everything = everything.into_iter().find(|it| family(*it) == kind)?;
        Some(Self {
            destination: ip(RTA_DST).unwrap_or(everything),
            length,
            gateway: ip(RTA_GATEWAY),
            index: whole(RTA_OIF),
            source: ip(RTA_PREFSRC),
            metric: whole(RTA_PRIORITY).unwrap_or(0),
            table: whole(RTA_TABLE).unwrap_or(table.into()),
        })
    }

    fn message(&self, kind: u16, scope: u8, lifetime_s: Option<u32>) -> Message {
        let ips = [
            (RTA_DST, Some(self.destination)),
            (RTA_GATEWAY, self.gateway),
            (RTA_PREFSRC, self.source),
        ];
        let numbers = [
            (RTA_OIF, self.index),
            (RTA_PRIORITY, Some(self.metric)),
            (RTA_TABLE, Some(self.table)),
            (RTA_EXPIRES, lifetime_s),
        ];
        let ips = ips.into_iter().filter_map(|(kind, ip)| Some((kind, octets(ip?))));
        let numbers =
            numbers.into_iter().filter_map(|(kind, it)| Some((kind, it?.to_ne_bytes().into())));
        let header = [family(self.destination), self.length, 0, 0, 0, PROTOCOL, scope, RTN_UNICAST];
        message(kind, &[&header[..], &[0; 4]].concat(), ips.chain(numbers).collect())
    }

    fn addition(&self, lifetime_s: Option<u32>) -> Message {
        let scope = if self.gateway.is_some() { RT_SCOPE_UNIVERSE } else { RT_SCOPE_LINK };
        self.message(RTM_NEWROUTE, scope, lifetime_s)
    }
}

/// A route that quorate has not added, as the kernel has reported it, with all its attributes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MachineRoute(Vec<u8>);

impl MachineRoute {
    pub fn route(&self) -> Option<Route> {
        Route::parse(&self.0)
    }

    /// Whether the kernel has derived it from an address.
    pub fn is_automatic(&self) -> bool {
        self.0.get(PROTOCOL_AT) == Some(&RTPROT_KERNEL)
    }

    /// Whether it was set once, as by `ip route add`, and nothing else maintains it: not the kernel,
    /// a DHCP client or a routing daemon, and neither a lifetime nor a next-hop object.
    pub fn is_static(&self) -> bool {
        // RTPROT_REDIRECT and _KERNEL, _GATED to _KEEPALIVED, _BABEL, and _BGP to the last of FRR.
        let has_owner = matches!(self.0.get(PROTOCOL_AT), Some(1 | 2 | 8..=18 | 42 | 186..=198));
        let value = |kind| attribute(&self.0, HEADER, kind);
        let lifetime = value(RTA_CACHEINFO).and_then(|it| number(it, EXPIRES_AT));
        !has_owner && lifetime.is_none_or(|it| it == 0) && value(RTA_NH_ID).is_none()
    }

    /// Whether it has several next hops, whose interfaces [`Route`] does not name.
    pub fn is_multipath(&self) -> bool {
        attribute(&self.0, HEADER, RTA_MULTIPATH).is_some()
    }

    fn request(&self, kind: u16) -> io::Result<Message> {
        let mut payload = self.0.clone();
        // The other flags describe its state, and the kernel rejects them in a request.
        let flags = number(&payload, FLAGS_AT).ok_or(io::ErrorKind::InvalidData)? & RTNH_F_ONLINK;
        payload[FLAGS_AT..HEADER].copy_from_slice(&flags.to_ne_bytes());
        Ok(Message::new(kind, payload))
    }
}

/// A next hop of the machine's routes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gateway {
    pub ip: IpAddr,
    pub index: Option<u32>,
    /// The first of the routes through it.
    pub routes: Vec<Route>,
}

/// A notification about a route.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteChange {
    /// By another program.
    Added(Route, MachineRoute),
    Removed(Route),
}

impl RouteChange {
    pub fn route(&self) -> &Route {
        let (Self::Added(route, _) | Self::Removed(route)) = self;
        route
    }

    pub(super) fn is_about_routes(message: &Message) -> bool {
        [RTM_NEWROUTE, RTM_DELROUTE].contains(&message.message_type())
    }

    pub(super) fn of(message: &Message) -> Option<Self> {
        let payload = message.payload();
        match message.message_type() {
            RTM_NEWROUTE if !is_ours(payload) => {
                Some(Self::Added(Route::parse(payload)?, MachineRoute(payload.to_vec())))
            }
            RTM_DELROUTE => Route::parse(payload).map(Self::Removed),
            _ => None,
        }
    }
}

/// Changes the routes of this network namespace.
#[derive(Debug)]
pub struct RoutingTables(Netlink);

impl RoutingTables {
    pub fn open() -> io::Result<Self> {
        Netlink::route(0).map(Self)
    }

    /// Adds `route`, in place of an earlier copy. Only an IPv6 route can have a lifetime.
    ///
    /// An IPv4 route goes in front of those with the same metric (`fib_table_insert` in
    /// net/ipv4/fib_trie.c). An IPv6 route would share the traffic with those, or change their
    /// lifetime (`fib6_add_rt2node` in net/ipv6/ip6_fib.c), so it fails with `AlreadyExists`.
    pub fn add(&mut self, route: &Route, lifetime_s: Option<u32>) -> io::Result<()> {
        self.remove(route)?;
        let exclusive = if route.destination.is_ipv6() { NLM_F_EXCL } else { 0 };
        self.0.change(route.addition(lifetime_s), NLM_F_CREATE | exclusive)
    }

    /// Adds `route` if it is missing, and renews its lifetime if it has one.
    pub fn renew(&mut self, route: &Route, lifetime_s: Option<u32>) -> io::Result<()> {
        allow_existing(self.0.change(route.addition(lifetime_s), NLM_F_CREATE))
    }

    /// Returns whether it was there.
    pub fn remove(&mut self, route: &Route) -> io::Result<bool> {
        let route = Route { source: None, ..*route };
        allow_missing(self.0.change(route.message(RTM_DELROUTE, RT_SCOPE_NOWHERE, None), 0))
    }

    /// Adds an IPv4 route of the machine again, unless it is there.
    pub fn restore(&mut self, route: &MachineRoute) -> io::Result<()> {
        allow_existing(self.0.change(route.request(RTM_NEWROUTE)?, NLM_F_CREATE | NLM_F_APPEND))
    }

    /// Adds a route of either family again, in front of those with its metric. An IPv6 route outlives
    /// its source address, without the source (`rt6_remove_prefsrc`), so it is removed first.
    pub fn restore_in_front(&mut self, route: &MachineRoute) -> io::Result<()> {
        if route.route().and_then(|it| it.source).is_some_and(|it| it.is_ipv6()) {
            allow_missing(self.0.change(route.request(RTM_DELROUTE)?, 0))?;
        }
        allow_existing(self.0.change(route.request(RTM_NEWROUTE)?, NLM_F_CREATE))
    }
}

/// The routes that quorate has not added. It fails rather than take long.
pub fn of_machine() -> io::Result<Vec<MachineRoute>> {
    let mut all = Vec::new();
    Netlink::route(0)?.dump_at_most(READ_MAX, dump_request(), &mut |payload| {
        all.extend((!is_ours(payload)).then(|| MachineRoute(payload.to_vec())));
    })?;
    Ok(all)
}

/// The direct routes of the machine, in the order of the kernel's preference: the longest prefix, the
/// lowest metric, and then as listed. With `ignore_routes_with_linkdown`, a route without a carrier
/// is dead.
pub(crate) fn direct() -> io::Result<Vec<Route>> {
    let mut all = of_machine()?;
    all.retain(|it| number(&it.0, FLAGS_AT).is_some_and(|flags| flags & RTNH_F_DEAD == 0));
    let mut all: Vec<_> =
        all.iter().filter_map(MachineRoute::route).filter(Route::is_direct).collect();
    all.sort_by_key(|it| (Reverse(it.length), it.metric));
    Ok(all)
}

/// The next hops of all routes. On a router with full tables this takes a second.
pub fn gateways() -> io::Result<Vec<Gateway>> {
    let mut all: Vec<Gateway> = Vec::new();
    Netlink::route(0)?.dump(dump_request(), &mut |payload| {
        let Some(route @ Route { gateway: Some(ip), index, .. }) = Route::parse(payload) else {
            return;
        };
        match all.iter_mut().find(|it| (it.ip, it.index) == (ip, index)) {
            Some(known) if known.routes.len() < THROUGH_GATEWAY_MAX => known.routes.push(route),
            Some(_) => {}
            None => all.push(Gateway { ip, index, routes: vec![route] }),
        }
    })?;
    Ok(all)
}

/// For each of `targets`, the Ethernet address of the gateway through which this machine sends to it.
/// None if there is no route, the route has no gateway, or the gateway has not answered.
pub fn next_hops(targets: &[IpAddr]) -> io::Result<Vec<Option<[u8; 6]>>> {
    let mut socket = Netlink::route(0)?;
    let mut gateways = Vec::new();
    for &ip in targets {
        let header = [&[family(ip), if ip.is_ipv4() { 32 } else { 128 }][..], &[0; HEADER - 2]];
        let request = message(RTM_GETROUTE, &header.concat(), vec![(RTA_DST, octets(ip))]);
        let mut route = None;
        match socket.get(request, &mut |payload| route = Route::parse(payload)) {
            // The errors of missing and rejecting routes (`fib_props` in net/ipv4/fib_semantics.c).
            Err(error)
                if Errno::from_io_error(&error).is_some_and(|it| {
                    [Errno::NETUNREACH, Errno::HOSTUNREACH, Errno::ACCESS, Errno::INVAL]
                        .contains(&it)
                }) => {}
            outcome => outcome?,
        }
        gateways.push(route.and_then(|it| it.gateway.zip(it.index)));
    }
    let mut found = vec![None; targets.len()];
    if gateways.iter().any(Option::is_some) {
        socket.dump(message(RTM_GETNEIGH, &[0; HEADER], Vec::new()), &mut |payload| {
            let value = |kind| attribute(payload, HEADER, kind);
            let neighbour = value(NDA_DST).and_then(|it| parse_ip(it).ok()).zip(number(payload, 4));
            for (gateway, hardware) in gateways.iter().zip(&mut found) {
                if gateway.is_some() && *gateway == neighbour {
                    *hardware = value(NDA_LLADDR).and_then(|it| it.try_into().ok());
                }
            }
        })?;
    }
    Ok(found)
}

fn dump_request() -> Message {
    message(RTM_GETROUTE, &[0; HEADER], Vec::new())
}

fn is_ours(payload: &[u8]) -> bool {
    payload.get(PROTOCOL_AT) == Some(&PROTOCOL)
}

/// Whether a removal has found its route.
fn allow_missing(outcome: io::Result<()>) -> io::Result<bool> {
    match outcome {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}

fn allow_existing(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|it| if it.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(it) })
}
