//! Sends ARP and IPv6 neighbour discovery packets through a packet(7) socket, for three purposes:
//!
//! - To announce an address: gratuitous ARP (RFC 5227, section 3) and unsolicited neighbour
//!   advertisements (RFC 4861, section 7.2.6).
//! - To check whether an address is in use: ARP probes (RFC 5227, section 2.1.1) and duplicate
//!   address detection (RFC 4862, section 5.4).
//! - To find the neighbours that have an address: ordinary requests (RFC 826; RFC 4861, section
//!   7.2.2).

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::Duration;

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{LinkAddr, MsgFlags, recvfrom, sendto};
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, eth, socket_with};

use crate::interfaces::{self, Interface, is_link_local};
use crate::poll::{Deadline, Interest, wait_for_first};

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
/// The IPv6 protocol number of ICMP.
const ICMPV6: u8 = 58;
/// The flag in an advertisement that marks the sender as a router.
const ROUTER_FLAG: u8 = 0x80;
/// The flag in an advertisement that marks it as the reply to a solicitation.
const SOLICITED_FLAG: u8 = 0x40;
/// The flag in an advertisement that makes the neighbours replace their cached Ethernet address.
const OVERRIDE_FLAG: u8 = 0x20;
/// The ICMP type of a neighbour solicitation.
const SOLICITATION: u8 = 135;
/// The ICMP type of a neighbour advertisement.
const ADVERTISEMENT: u8 = 136;
/// How many times a query is sent.
const PROBES: usize = 3;
/// How long to wait for replies after each query. RFC 5227 specifies longer delays, which are meant
/// for many machines that boot at once.
const PROBE_WAIT: Duration = Duration::from_millis(300);
/// The maximum number of outstanding queries. The replies to that many fit into the default receive
/// buffer of a socket.
const QUERIES_MAX: usize = 100;

/// A query for the neighbours on `interface` that have the address `ip`.
#[derive(Clone, Copy, Debug)]
pub struct NeighbourQuery<'a> {
    pub interface: &'a Interface,
    pub ip: IpAddr,
    /// The sender address of the query, which is an address of this machine in the network of `ip`.
    ///
    /// With `None`, the query is sent as a probe for duplicate addresses. That has a side effect: a
    /// neighbour that is configuring `ip` at that moment sees an address conflict (RFC 4862,
    /// section 5.4.3).
    pub source: Option<IpAddr>,
}

/// Formats an Ethernet address as ip(8) prints it.
pub fn hardware_text(hardware: [u8; 6]) -> String {
    hardware.map(|byte| format!("{byte:02x}")).join(":")
}

/// Sends ARP and neighbour discovery announcements and queries through a send-only packet socket.
/// Dropping this value takes several milliseconds, because the kernel is slow to close such a
/// socket.
#[derive(Debug)]
pub struct Announcer {
    socket: OwnedFd,
    /// The cached link-layer socket addresses of the interfaces.
    links: Vec<LinkAddr>,
}

impl Announcer {
    /// Opens the packet socket, which requires `CAP_NET_RAW`.
    pub fn open() -> io::Result<Self> {
        Ok(Self { socket: packet_socket(None)?, links: Vec::new() })
    }

    /// Announces to the neighbours that `interface` has `ip`. Does nothing on a loopback interface
    /// or one without ARP.
    pub fn announce(&mut self, interface: &Interface, ip: IpAddr) -> io::Result<()> {
        let Some(hardware) = interface.ethernet_address() else { return Ok(()) };
        let frame = match ip {
            // A gratuitous ARP request has the announced address as both its sender and its target.
            IpAddr::V4(ip) => arp_frame(hardware, ip, ip),
            IpAddr::V6(ip) if interfaces::forwards_ipv6(&interface.name) => {
                advertisement_frame(hardware, ip, OVERRIDE_FLAG | ROUTER_FLAG)
            }
            IpAddr::V6(ip) => advertisement_frame(hardware, ip, OVERRIDE_FLAG),
        };

        self.send(interface, &frame)
    }

    /// Probes each address in `wanted`, and returns the Ethernet address of a neighbour that uses
    /// it, if any. The probes do not change the neighbours' caches. This takes almost a second,
    /// unless all the addresses are in use.
    pub fn owners(&mut self, wanted: &[(&Interface, IpAddr)]) -> io::Result<Vec<Option<[u8; 6]>>> {
        let sockets = [packet_socket(Some(eth::ARP))?, packet_socket(Some(eth::IPV6))?];
        let mut found = vec![None; wanted.len()];

        for _ in 0..PROBES {
            for &(interface, ip) in wanted {
                let Some(hardware) = interface.ethernet_address() else { continue };
                self.send(interface, &question_frame(hardware, None, ip))?;
            }

            // Collect replies until the time is up, or until a neighbour has claimed every address.
            let deadline = Deadline::after(PROBE_WAIT);
            while found.contains(&None) {
                let Some(Claim { ip, hardware, link, .. }) = next_claim(&sockets, deadline)? else {
                    break;
                };

                // The reply shows a conflict if it claims one of the `wanted` addresses. A
                // link-local address may be used on several links, so it conflicts only if the
                // reply has arrived on the same interface.
                let is_claimed = |&(interface, wanted_ip): &(&Interface, IpAddr)| {
                    wanted_ip == ip && (!is_link_local(ip) || link == Some(interface.index))
                };
                if let Some(index) = wanted.iter().position(is_claimed) {
                    found[index] = Some(hardware);
                }
            }
        }

        Ok(found)
    }

    /// Returns, for each query, the Ethernet addresses of all neighbours that reply to it. An
    /// unanswered query is sent up to `PROBES` times.
    pub fn resolve(
        &mut self,
        queries: &[NeighbourQuery<'_>],
    ) -> io::Result<Vec<BTreeSet<[u8; 6]>>> {
        // The socket for IPv6 gets a copy of all IPv6 traffic, so it is opened only if needed.
        let mut sockets = Vec::new();
        if queries.iter().any(|query| query.ip.is_ipv4()) {
            sockets.push(packet_socket(Some(eth::ARP))?);
        }
        if queries.iter().any(|query| query.ip.is_ipv6()) {
            sockets.push(packet_socket(Some(eth::IPV6))?);
        }

        let mut found = vec![BTreeSet::new(); queries.len()];
        for (queries, found) in queries.chunks(QUERIES_MAX).zip(found.chunks_mut(QUERIES_MAX)) {
            self.resolve_batch(&sockets, queries, found)?;
        }

        Ok(found)
    }

    /// Sends `queries`, and adds each reply that arrives on `sockets` to the entry of `found` that
    /// has the same index as its query.
    fn resolve_batch(
        &mut self,
        sockets: &[OwnedFd],
        queries: &[NeighbourQuery<'_>],
        found: &mut [BTreeSet<[u8; 6]>],
    ) -> io::Result<()> {
        for _ in 0..PROBES {
            // Send the queries that have no reply yet.
            for (query, replies) in queries.iter().zip(found.iter()) {
                if replies.is_empty()
                    && let Some(hardware) = query.interface.ethernet_address()
                {
                    self.send(query.interface, &question_frame(hardware, query.source, query.ip))?;
                }
            }

            // Wait for the full time, because several neighbours may have the same address.
            let deadline = Deadline::after(PROBE_WAIT);
            while let Some(claim) = next_claim(sockets, deadline)? {
                for (query, replies) in queries.iter().zip(found.iter_mut()) {
                    if claim.answers(query) {
                        replies.insert(claim.hardware);
                    }
                }
            }

            let are_all_answered = found.iter().all(|replies| !replies.is_empty());
            if are_all_answered {
                break;
            }
        }

        Ok(())
    }

    /// Sends the Ethernet frame `frame` on `interface`.
    fn send(&mut self, interface: &Interface, frame: &[u8]) -> io::Result<()> {
        let link = self.link(interface)?;
        sendto(self.socket.as_raw_fd(), frame, &link, MsgFlags::empty())?;
        Ok(())
    }

    /// Returns the link-layer socket address for sending on `interface`.
    ///
    /// Only the interface index in the address matters. But a `LinkAddr` cannot be built from an
    /// index without `unsafe`, so the address is taken from getifaddrs(3).
    fn link(&mut self, interface: &Interface) -> io::Result<LinkAddr> {
        let has_index = |link: &&LinkAddr| u32::try_from(link.ifindex()) == Ok(interface.index);
        // Refresh the cache if it does not contain the interface.
        if !self.links.iter().any(|link| has_index(&link)) {
            let all = getifaddrs()?.filter_map(|entry| entry.address?.as_link_addr().copied());
            self.links = all.collect();
        }

        self.links.iter().find(has_index).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// Opens a packet socket that receives the incoming frames of `protocol`. With `None`, the socket
/// can only send.
fn packet_socket(protocol: Option<Protocol>) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    Ok(socket_with(AddressFamily::PACKET, SocketType::RAW, flags, protocol)?)
}

/// A received packet in which the neighbour `hardware` claims to have the address `ip`.
struct Claim {
    ip: IpAddr,
    hardware: [u8; 6],
    /// The index of the interface on which the packet arrived.
    link: Option<u32>,
    /// Whether the packet is marked as a reply, which an announcement is not.
    is_reply: bool,
}

impl Claim {
    /// An announcement is no answer, because a machine that hears no query can still send it.
    fn answers(&self, query: &NeighbourQuery<'_>) -> bool {
        // The reply to a solicitation without a source is not marked (RFC 4861, section 7.2.4).
        let is_reply = self.is_reply || (query.ip.is_ipv6() && query.source.is_none());
        is_reply && query.ip == self.ip && self.link == Some(query.interface.index)
    }
}

/// Waits for the next claim on any of `sockets`. Returns `None` once `deadline` has passed.
fn next_claim(sockets: &[OwnedFd], deadline: Deadline) -> io::Result<Option<Claim>> {
    let mut frame = [0; 128];
    while let Some(ready) = wait_for_first(sockets, Interest::Reading, deadline)? {
        let (count, link) = recvfrom::<LinkAddr>(sockets[ready].as_raw_fd(), &mut frame)?;
        let link = link.and_then(|address| u32::try_from(address.ifindex()).ok());
        if let Some(claim) = claim(&frame[..count], link) {
            return Ok(Some(claim));
        }
    }
    Ok(None)
}

/// Parses an ARP packet or a neighbour advertisement that has arrived on the interface `link`.
fn claim(frame: &[u8], link: Option<u32>) -> Option<Claim> {
    let at = |offset: usize| frame.get(offset..).unwrap_or_default();

    // The EtherType is at offset 12 of the frame.
    match at(12) {
        // EtherType ARP, any hardware type, protocol IPv4, and the address lengths 6 and 4.
        [0x08, 0x06, _, _, 0x08, 0, 6, 4, ..] => {
            let sender_hardware = at(22).first_chunk::<6>()?;
            let sender_ip = at(28).first_chunk::<4>()?;
            // The operation is at offset 20, and 2 means "reply".
            let is_reply = at(20).starts_with(&[0, 2]);
            Some(Claim { ip: IpAddr::from(*sender_ip), hardware: *sender_hardware, link, is_reply })
        }
        // EtherType IPv6, an ICMP payload, and hop limit 255. The ICMP type is at offset 54.
        [0x86, 0xdd, _, _, _, _, _, _, ICMPV6, 255, ..]
            if frame.get(54) == Some(&ADVERTISEMENT) =>
        {
            let ethernet_source = at(6).first_chunk::<6>()?;
            let target_ip = at(62).first_chunk::<16>()?;
            let is_reply = frame.get(58)? & SOLICITED_FLAG != 0;
            Some(Claim { ip: IpAddr::from(*target_ip), hardware: *ethernet_source, link, is_reply })
        }
        _ => None,
    }
}

/// Builds an ARP request or a neighbour solicitation for `ip`. If `source` is `None`, the sender's
/// IP address is all zeros, which makes the frame a probe for an address conflict.
fn question_frame(hardware: [u8; 6], source: Option<IpAddr>, ip: IpAddr) -> Vec<u8> {
    match (ip, source) {
        (IpAddr::V4(ip), Some(IpAddr::V4(source))) => arp_frame(hardware, source, ip),
        (IpAddr::V4(ip), _) => arp_frame(hardware, Ipv4Addr::UNSPECIFIED, ip),
        (IpAddr::V6(ip), _) => {
            // The destination is the solicited-node multicast address (RFC 4291, section 2.7.1).
            let [.., high, low] = ip.segments();
            let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | high, low);

            // The ICMP header has eight bytes, and is followed by the target address.
            let icmp = [&[SOLICITATION, 0, 0, 0, 0, 0, 0, 0][..], &ip.octets()].concat();

            let Some(IpAddr::V6(source)) = source else {
                return multicast_frame(hardware, Ipv6Addr::UNSPECIFIED, group, icmp);
            };

            // Append the option "source link-layer address" (type 1, length 1).
            multicast_frame(hardware, source, group, [&icmp[..], &[1, 1], &hardware].concat())
        }
    }
}

/// Builds a broadcast ARP request for `target`, sent from the addresses `hardware` and `sender`.
fn arp_frame(hardware: [u8; 6], sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    // The fields are: EtherType ARP, hardware type Ethernet, protocol IPv4, the two address
    // lengths, and the operation "request".
    let header = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, 1];
    let sender = sender.octets();
    let target = target.octets();
    let broadcast = [0xff; 6];
    let unknown_hardware = [0; 6];
    [&broadcast[..], &hardware, &header, &hardware, &sender, &unknown_hardware, &target].concat()
}

/// Builds a neighbour advertisement that tells all nodes on the link that `hardware` has `ip`.
fn advertisement_frame(hardware: [u8; 6], ip: Ipv6Addr, flags: u8) -> Vec<u8> {
    // The ICMP header is followed by the target address and by the option "target link-layer
    // address" (type 2, length 1).
    let head = [ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0];
    multicast_frame(hardware, ip, ALL_NODES, [&head[..], &ip.octets(), &[2, 1], &hardware].concat())
}

/// Wraps the message `icmp` in IPv6 and Ethernet headers for the multicast group `to`, and fills in
/// its checksum.
fn multicast_frame(hardware: [u8; 6], from: Ipv6Addr, to: Ipv6Addr, mut icmp: Vec<u8>) -> Vec<u8> {
    let source = from.octets();
    let destination = to.octets();
    let length = u8::try_from(icmp.len()).expect("it has at most 32 bytes");

    // The checksum covers a pseudo-header as well as the message.
    let summed = [&source[..], &destination, &[0, length, 0, ICMPV6], &icmp].concat();
    icmp[2..4].copy_from_slice(&checksum(&summed).to_be_bytes());

    // The first two bytes are the EtherType of IPv6. The rest starts the IPv6 header: version 6, no
    // traffic class or flow label, the payload length, the payload type, and the hop limit 255.
    let header = [0x86, 0xdd, 0x60, 0, 0, 0, 0, length, ICMPV6, 255];
    // The Ethernet destination is 33:33 and the last four bytes of the multicast address (RFC 2464,
    // section 7).
    [&[0x33, 0x33][..], &destination[12..], &hardware, &header, &source, &destination, &icmp]
        .concat()
}

/// Computes the Internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let (words, _odd_byte) = bytes.as_chunks::<2>();

    // In a ones' complement sum, each carry is added back in at the low end.
    let mut sum = 0_u16;
    for word in words {
        let (wrapped, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum = wrapped + u16::from(carry);
    }
    !sum
}
