//! Reads and changes the kernel's routing tables through rtnetlink(7). The constants come from
//! linux/rtnetlink.h.
//!
//! quorate tags the routes that it adds with its own protocol number. All other routes are called
//! machine routes here. A request to remove a quorate route includes the protocol number, so it
//! never matches a machine route. No request uses `NLM_F_REPLACE`, so a machine route is never
//! overwritten either.

use std::cmp::Reverse;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use netlink_packet_core::{NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, parse_ip};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use quorate_protocol::sorting::SortOn;

use crate::interfaces::{family, is_in_network, octets};
use crate::netlink::{Message, Netlink, attribute, message, number};

const RTM_NEWROUTE: u16 = 24;
const RTM_DELROUTE: u16 = 25;
const RTM_GETROUTE: u16 = 26;
/// The size of the `rtmsg` header in bytes.
const HEADER: usize = 12;
/// The offset of `rtm_protocol` in `rtmsg`.
const PROTOCOL_AT: usize = 5;
/// The offset of `rtm_flags` in `rtmsg`.
const FLAGS_AT: usize = 8;

/// The message type that requests the neighbour table (linux/neighbour.h). Its `ndmsg` header has
/// the same size as `rtmsg`.
const RTM_GETNEIGH: u16 = 30;
/// The offset of the interface index in `ndmsg`.
const NEIGHBOUR_INDEX_AT: usize = 4;
const NDA_DST: u16 = 1;
const NDA_LLADDR: u16 = 2;

const RTA_DST: u16 = 1;
const RTA_OIF: u16 = 4;
const RTA_GATEWAY: u16 = 5;
const RTA_PRIORITY: u16 = 6;
const RTA_PREFSRC: u16 = 7;
const RTA_MULTIPATH: u16 = 9;
/// The attribute that holds an `rta_cacheinfo`, which has the route's remaining lifetime at offset
/// `EXPIRES_AT`.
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
/// The protocol number that marks quorate's own routes. It is unassigned both in linux/rtnetlink.h
/// and in iproute2's `rt_protos`.
const PROTOCOL: u8 = 113;

/// The maximum number of routes that `of_machine` reads. A router with a full Internet routing
/// table has about a million.
const READ_MAX: usize = 10_000;
/// The maximum number of routes that a `Gateway` lists.
///
/// The list only has to answer one question: does a service override every route through the
/// gateway? A service has at most 64 routes, so once 65 are listed, the answer is no.
const THROUGH_GATEWAY_MAX: usize = 65;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    pub destination: IpAddr,
    /// The prefix length of the destination network.
    pub length: u8,
    pub gateway: Option<IpAddr>,
    /// The index of the outgoing interface.
    pub index: Option<u32>,
    /// The preferred source address.
    pub source: Option<IpAddr>,
    pub metric: u32,
    pub table: u32,
}

impl Route {
    /// Returns whether both routes have the same destination network and are in the same table.
    pub fn has_target_of(&self, other: &Self) -> bool {
        (self.destination, self.length, self.table)
            == (other.destination, other.length, other.table)
    }

    /// Returns whether both routes have the same destination, table and metric, so that the kernel
    /// would use only one of them.
    pub fn competes_with(&self, other: &Self) -> bool {
        self.has_target_of(other) && self.metric == other.metric
    }

    /// Returns whether this route reaches `ip` directly, without a gateway.
    pub fn has_on_link(&self, ip: IpAddr) -> bool {
        self.gateway.is_none() && is_in_network(ip, self.destination, self.length)
    }

    /// Returns whether this route is in the main table and has no gateway.
    pub fn is_direct(&self) -> bool {
        self.gateway.is_none() && self.table == RT_TABLE_MAIN
    }

    /// Parses the payload of a route message, which is an `rtmsg` header followed by attributes.
    /// Returns `None` if the payload is too short, or the route is neither IPv4 nor IPv6.
    fn parse(payload: &[u8]) -> Option<Self> {
        let value = |kind| attribute(payload, HEADER, kind);
        let ip = |kind| parse_ip(value(kind)?).ok();
        let integer = |kind| number(value(kind)?, 0);

        // The first fields of `rtmsg`: family, destination length, source length, TOS and table.
        let [address_family, length, _, _, table] = *payload.first_chunk()?;

        // A default route has no destination attribute, and gets the unspecified address of its
        // family.
        let unspecified: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
        let unspecified = unspecified.into_iter().find(|it| family(*it) == address_family)?;

        Some(Self {
            destination: ip(RTA_DST).unwrap_or(unspecified),
            length,
            gateway: ip(RTA_GATEWAY),
            index: integer(RTA_OIF),
            source: ip(RTA_PREFSRC),
            metric: integer(RTA_PRIORITY).unwrap_or(0),
            // The header has only one byte for the table number, so the attribute takes precedence.
            table: integer(RTA_TABLE).unwrap_or(table.into()),
        })
    }

    /// Builds a netlink request of type `kind` for this route, tagged with quorate's protocol
    /// number.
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

        // Encode the attributes that have a value, and omit the others.
        let ips = ips.into_iter().filter_map(|(kind, ip)| Some((kind, octets(ip?))));
        let numbers = numbers
            .into_iter()
            .filter_map(|(kind, value)| Some((kind, value?.to_ne_bytes().into())));

        // The fields of `rtmsg`: family, destination length, source length, TOS, table, protocol,
        // scope and type. Four bytes of flags follow.
        let header = [family(self.destination), self.length, 0, 0, 0, PROTOCOL, scope, RTN_UNICAST];
        message(kind, &[&header[..], &[0; 4]].concat(), ips.chain(numbers).collect())
    }

    /// Builds the netlink request that adds this route.
    fn addition(&self, lifetime_s: Option<u32>) -> Message {
        let scope = if self.gateway.is_some() { RT_SCOPE_UNIVERSE } else { RT_SCOPE_LINK };
        self.message(RTM_NEWROUTE, scope, lifetime_s)
    }
}

/// A route that quorate did not add. It holds the kernel's raw netlink payload, so that the route
/// can be restored with all its attributes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MachineRoute(Vec<u8>);

impl MachineRoute {
    pub fn route(&self) -> Option<Route> {
        Route::parse(&self.0)
    }

    /// Returns whether the kernel created this route automatically for an interface address.
    pub fn is_automatic(&self) -> bool {
        self.0.get(PROTOCOL_AT) == Some(&RTPROT_KERNEL)
    }

    /// Returns whether this is a static route, such as one from `ip route add`, rather than one
    /// that the kernel, a DHCP client or a routing daemon manages. A route with a lifetime or a
    /// next-hop object does not count as static.
    pub fn is_static(&self) -> bool {
        // These protocol numbers show that the kernel or a daemon manages the route:
        // RTPROT_REDIRECT (1), RTPROT_KERNEL (2), RTPROT_GATED to RTPROT_KEEPALIVED (8 to 18),
        // RTPROT_BABEL (42), and RTPROT_BGP up to the last number that the FRR routing suite uses
        // (186 to 198).
        let is_managed = matches!(self.0.get(PROTOCOL_AT), Some(1 | 2 | 8..=18 | 42 | 186..=198));

        let value = |kind| attribute(&self.0, HEADER, kind);
        let lifetime = value(RTA_CACHEINFO).and_then(|it| number(it, EXPIRES_AT));
        let never_expires = lifetime.is_none_or(|it| it == 0);

        !is_managed && never_expires && value(RTA_NH_ID).is_none()
    }

    /// Returns whether this route has several next hops. [`Route`] does not record their
    /// interfaces.
    pub fn is_multipath(&self) -> bool {
        attribute(&self.0, HEADER, RTA_MULTIPATH).is_some()
    }

    /// Turns the stored payload into a netlink request of type `kind`.
    fn request(&self, kind: u16) -> io::Result<Message> {
        let mut payload = self.0.clone();
        // Keep only `RTNH_F_ONLINK`. The other flags describe the route's state, and the kernel
        // rejects them in a request.
        let flags = number(&payload, FLAGS_AT).ok_or(io::ErrorKind::InvalidData)? & RTNH_F_ONLINK;
        payload[FLAGS_AT..HEADER].copy_from_slice(&flags.to_ne_bytes());
        Ok(Message::new(kind, payload))
    }
}

/// A gateway that some of this machine's routes use as their next hop.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gateway {
    pub ip: IpAddr,
    /// The index of the interface through which the gateway is reached.
    pub index: Option<u32>,
    /// The routes through this gateway, up to `THROUGH_GATEWAY_MAX` of them.
    pub routes: Vec<Route>,
}

/// A notification from the kernel that a route was added or removed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouteChange {
    /// Another program has added the route.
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

    /// Parses a kernel notification. Returns `None` if it is not about a route, or if it reports a
    /// route that quorate itself has added.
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

    /// Adds `route`, replacing any copy that quorate added earlier. Only an IPv6 route can have a
    /// lifetime.
    ///
    /// Other routes may have the same destination and metric. The result then depends on the
    /// address family:
    ///
    /// - IPv4: the new route is inserted in front of them (`fib_table_insert` in
    ///   net/ipv4/fib_trie.c).
    /// - IPv6: this function fails with `AlreadyExists`. The kernel would otherwise split the
    ///   traffic among the routes, or change the lifetime of an existing one (`fib6_add_rt2node` in
    ///   net/ipv6/ip6_fib.c).
    pub fn add(&mut self, route: &Route, lifetime_s: Option<u32>) -> io::Result<()> {
        self.remove(route)?;
        let exclusive = if route.destination.is_ipv6() { NLM_F_EXCL } else { 0 };
        self.0.change(route.addition(lifetime_s), NLM_F_CREATE | exclusive)
    }

    /// Adds `route` if it is missing, and renews its lifetime if it has one.
    pub fn renew(&mut self, route: &Route, lifetime_s: Option<u32>) -> io::Result<()> {
        allow_existing(self.0.change(route.addition(lifetime_s), NLM_F_CREATE))
    }

    /// Removes a route that quorate has added. Returns whether the route existed.
    pub fn remove(&mut self, route: &Route) -> io::Result<bool> {
        // Make the request match the route regardless of its source address and scope. The kernel
        // compares all fields that the request gives, so omit the source and pass the wildcard
        // `RT_SCOPE_NOWHERE`.
        let route = Route { source: None, ..*route };
        allow_missing(self.0.change(route.message(RTM_DELROUTE, RT_SCOPE_NOWHERE, None), 0))
    }

    /// Restores `route`, an IPv4 route that quorate did not create. It is placed behind any routes
    /// with the same metric. Does nothing if the route already exists.
    pub fn restore(&mut self, route: &MachineRoute) -> io::Result<()> {
        allow_existing(self.0.change(route.request(RTM_NEWROUTE)?, NLM_F_CREATE | NLM_F_APPEND))
    }

    /// Restores `route`, an IPv4 or IPv6 route that quorate did not create. It is placed in front
    /// of any routes with the same metric.
    ///
    /// When an IPv6 address is deleted, the kernel keeps the routes that use it as their source,
    /// but clears their source field (`rt6_remove_prefsrc`). So if `route` has an IPv6 source, the
    /// table may still hold a copy without the source. That copy is removed first.
    pub fn restore_in_front(&mut self, route: &MachineRoute) -> io::Result<()> {
        let source = route.route().and_then(|it| it.source);
        if source.is_some_and(|it| it.is_ipv6()) {
            allow_missing(self.0.change(route.request(RTM_DELROUTE)?, 0))?;
        }

        allow_existing(self.0.change(route.request(RTM_NEWROUTE)?, NLM_F_CREATE))
    }
}

/// Returns all routes that quorate did not add. To bound the time that this takes, it fails if
/// there are more than `READ_MAX` routes.
pub fn of_machine() -> io::Result<Vec<MachineRoute>> {
    let mut all = Vec::new();
    Netlink::route(0)?.dump_at_most(READ_MAX, dump_request(), &mut |payload| {
        if !is_ours(payload) {
            all.push(MachineRoute(payload.to_vec()));
        }
    })?;
    Ok(all)
}

/// Returns the routes of the main table that have no gateway and that quorate did not add.
///
/// They are sorted in the kernel's order of preference: longest prefix, then lowest metric, then as
/// listed. Routes that the kernel marks as dead are omitted. If the sysctl
/// `ignore_routes_with_linkdown` is set, that includes the routes whose interface has no carrier.
pub(crate) fn direct() -> io::Result<Vec<Route>> {
    let mut all = of_machine()?;
    all.retain(|it| number(&it.0, FLAGS_AT).is_some_and(|flags| flags & RTNH_F_DEAD == 0));

    let mut all: Vec<_> =
        all.iter().filter_map(MachineRoute::route).filter(Route::is_direct).collect();
    all.sort_on(|it| (Reverse(it.length), it.metric));
    Ok(all)
}

/// Returns the gateways of all routes. On a router with a full Internet routing table, this takes
/// about a second.
pub fn gateways() -> io::Result<Vec<Gateway>> {
    let mut all: Vec<Gateway> = Vec::new();
    Netlink::route(0)?.dump(dump_request(), &mut |payload| {
        let Some(route @ Route { gateway: Some(ip), index, .. }) = Route::parse(payload) else {
            return;
        };

        match all.iter_mut().find(|it| (it.ip, it.index) == (ip, index)) {
            Some(gateway) if gateway.routes.len() < THROUGH_GATEWAY_MAX => {
                gateway.routes.push(route)
            }
            // The gateway already lists `THROUGH_GATEWAY_MAX` routes, so this route is left out.
            Some(_) => {}
            None => all.push(Gateway { ip, index, routes: vec![route] }),
        }
    })?;

    Ok(all)
}

/// Returns, for each of `targets`, the Ethernet address of the gateway through which this machine
/// reaches it. An entry is `None` if there is no route, the route has no gateway, or the gateway's
/// address is not in the neighbour table.
pub fn next_hops(targets: &[IpAddr]) -> io::Result<Vec<Option<[u8; 6]>>> {
    let mut socket = Netlink::route(0)?;

    // Ask the kernel which gateway and interface it uses for each target.
    let mut gateways = Vec::new();
    for &ip in targets {
        let route = route_to(&mut socket, ip)?;
        gateways.push(route.and_then(|it| it.gateway.zip(it.index)));
    }

    // Look up the Ethernet address of each target's gateway in the neighbour table. `found[i]` is
    // the result for `gateways[i]`.
    let mut found = vec![None; targets.len()];
    if gateways.iter().any(Option::is_some) {
        socket.dump(message(RTM_GETNEIGH, &[0; HEADER], Vec::new()), &mut |payload| {
            let value = |kind| attribute(payload, HEADER, kind);
            let neighbour_ip = value(NDA_DST).and_then(|it| parse_ip(it).ok());
            let neighbour = neighbour_ip.zip(number(payload, NEIGHBOUR_INDEX_AT));

            for (gateway, hardware) in gateways.iter().zip(&mut found) {
                if gateway.is_some() && *gateway == neighbour {
                    *hardware = value(NDA_LLADDR).and_then(|it| it.try_into().ok());
                }
            }
        })?;
    }

    Ok(found)
}

/// Returns the route that the kernel uses for `ip`, or `None` if `ip` is unreachable.
fn route_to(socket: &mut Netlink, ip: IpAddr) -> io::Result<Option<Route>> {
    // Only the family and the destination length of the `rtmsg` header are set.
    let prefix_length: u8 = if ip.is_ipv4() { 32 } else { 128 };
    let header = [&[family(ip), prefix_length][..], &[0; HEADER - 2]];
    let request = message(RTM_GETROUTE, &header.concat(), vec![(RTA_DST, octets(ip))]);

    let mut route = None;
    match socket.get(request, &mut |payload| route = Route::parse(payload)) {
        Err(error) if means_unreachable(&error) => {}
        outcome => outcome?,
    }
    Ok(route)
}

/// Returns whether a route lookup failed because there is no route, or because the route rejects
/// traffic (`fib_props` in net/ipv4/fib_semantics.c).
fn means_unreachable(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| {
        [Errno::NETUNREACH, Errno::HOSTUNREACH, Errno::ACCESS, Errno::INVAL].contains(&errno)
    })
}

/// Builds the request that lists all routes of all address families.
fn dump_request() -> Message {
    message(RTM_GETROUTE, &[0; HEADER], Vec::new())
}

/// Returns whether the route in `payload` has quorate's protocol number.
fn is_ours(payload: &[u8]) -> bool {
    payload.get(PROTOCOL_AT) == Some(&PROTOCOL)
}

/// Converts the outcome of a removal into whether the route existed. A missing route is not an
/// error.
fn allow_missing(outcome: io::Result<()>) -> io::Result<bool> {
    match outcome {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}

/// Treats an addition as successful if it failed only because the route already exists.
fn allow_existing(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        outcome => outcome,
    }
}
