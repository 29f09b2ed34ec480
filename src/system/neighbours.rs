//! Announces an address to the neighbours on its link: gratuitous ARP (RFC 5227, section 3) and
//! unsolicited neighbour advertisements (RFC 4861, section 7.2.6), through a packet(7) socket. Also
//! asks them whether one has an address: ARP probes (RFC 5227, section 2.1.1) and duplicate address
//! detection (RFC 4862, section 5.4), or ordinary requests (RFC 826; RFC 4861, section 7.2.2).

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
const ICMPV6: u8 = 58;
const ROUTER_FLAG: u8 = 0x80;
const OVERRIDE_FLAG: u8 = 0x20;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// How often the neighbours are asked, and for how long each time. The pauses of RFC 5227 are longer,
/// for machines that all boot at once.
const PROBES: usize = 3;
const PROBE_WAIT: Duration = Duration::from_millis(300);
/// How many questions are open at a time. Their answers fit into the default buffer of a socket.
const QUERIES_MAX: usize = 100;

/// The question which neighbours have `ip`.
#[derive(Clone, Copy, Debug)]
pub struct NeighbourQuery<'a> {
    pub interface: &'a Interface,
    pub ip: IpAddr,
    /// An address of this machine in that network. Without one the question is a probe, which a
    /// machine that is just taking `ip` into use counts as a conflict (RFC 4862, section 5.4.3).
    pub source: Option<IpAddr>,
}

/// An Ethernet address as ip(8) prints it.
pub fn hardware_text(hardware: [u8; 6]) -> String {
    hardware.map(|byte| format!("{byte:02x}")).join(":")
}

/// A packet socket that receives nothing. Closing one takes the kernel some milliseconds.
#[derive(Debug)]
pub struct Announcer {
    socket: OwnedFd,
    links: Vec<LinkAddr>,
}

impl Announcer {
    /// Needs `CAP_NET_RAW`.
    pub fn open() -> io::Result<Self> {
        Ok(Self { socket: packet_socket(None)?, links: Vec::new() })
    }

    /// Does nothing on an interface without neighbours.
    pub fn announce(&mut self, interface: &Interface, ip: IpAddr) -> io::Result<()> {
        let Some(hardware) = interface.ethernet_address() else { return Ok(()) };
        let frame = match ip {
            IpAddr::V4(ip) => arp_frame(hardware, ip, ip),
            IpAddr::V6(ip) if interfaces::forwards_ipv6(&interface.name) => {
                advertisement_frame(hardware, ip, OVERRIDE_FLAG | ROUTER_FLAG)
            }
            IpAddr::V6(ip) => advertisement_frame(hardware, ip, OVERRIDE_FLAG),
        };
        self.send(interface, &frame)
    }

    /// For each address, the Ethernet address of a neighbour that has it. No neighbour learns
    /// anything from the question. It takes most of a second, unless all addresses are in use.
    pub fn holders(&mut self, wanted: &[(&Interface, IpAddr)]) -> io::Result<Vec<Option<[u8; 6]>>> {
        let sockets = [packet_socket(Some(eth::ARP))?, packet_socket(Some(eth::IPV6))?];
        let mut found = vec![None; wanted.len()];
        for _ in 0..PROBES {
            for &(interface, ip) in wanted {
                let Some(hardware) = interface.ethernet_address() else { continue };
                self.send(interface, &question_frame(hardware, None, ip))?;
            }
            let deadline = Deadline::after(PROBE_WAIT);
            while found.contains(&None) {
                let Some(Claim { ip, hardware, link }) = next_claim(&sockets, deadline)? else {
                    break;
                };
                let is_meant = |it: &(&Interface, IpAddr)| {
                    it.1 == ip && (!is_link_local(ip) || link == Some(it.0.index))
                };
                if let Some(index) = wanted.iter().position(is_meant) {
                    found[index] = Some(hardware);
                }
            }
        }
        Ok(found)
    }

    /// For each query, the Ethernet addresses of all neighbours that answer it. A query is repeated
    /// until one does.
    pub fn resolve(
        &mut self,
        queries: &[NeighbourQuery<'_>],
    ) -> io::Result<Vec<BTreeSet<[u8; 6]>>> {
        // The socket for IPv6 gets a copy of all IPv6 traffic, so it is opened only if needed.
        let protocols = [(eth::ARP, true), (eth::IPV6, false)].into_iter();
        let protocols =
            protocols.filter(|it| queries.iter().any(|query| query.ip.is_ipv4() == it.1));
        let sockets =
            protocols.map(|it| packet_socket(Some(it.0))).collect::<io::Result<Vec<_>>>()?;
        let mut found = vec![BTreeSet::new(); queries.len()];
        for (queries, found) in queries.chunks(QUERIES_MAX).zip(found.chunks_mut(QUERIES_MAX)) {
            for _ in 0..PROBES {
                for (query, _) in queries.iter().zip(&*found).filter(|it| it.1.is_empty()) {
                    let Some(hardware) = query.interface.ethernet_address() else { continue };
                    self.send(query.interface, &question_frame(hardware, query.source, query.ip))?;
                }
                let deadline = Deadline::after(PROBE_WAIT);
                while let Some(Claim { ip, hardware, link }) = next_claim(&sockets, deadline)? {
                    for (query, machines) in queries.iter().zip(&mut *found) {
                        if query.ip == ip && link == Some(query.interface.index) {
                            machines.insert(hardware);
                        }
                    }
                }
                if !found.iter().any(BTreeSet::is_empty) {
                    break;
                }
            }
        }
        Ok(found)
    }

    fn send(&mut self, interface: &Interface, frame: &[u8]) -> io::Result<()> {
        let link = self.link(interface)?;
        sendto(self.socket.as_raw_fd(), frame, &link, MsgFlags::empty())?;
        Ok(())
    }

    /// The socket address of `interface`, of which the kernel uses only the index. getifaddrs(3) is
    /// the only source of one without `unsafe`.
    fn link(&mut self, interface: &Interface) -> io::Result<LinkAddr> {
        let is_it = |link: &&LinkAddr| u32::try_from(link.ifindex()) == Ok(interface.index);
        if !self.links.iter().any(|link| is_it(&link)) {
            let all = getifaddrs()?.filter_map(|it| it.address?.as_link_addr().copied());
            self.links = all.collect();
        }
        self.links.iter().find(is_it).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// It receives the incoming frames of `protocol`.
fn packet_socket(protocol: Option<Protocol>) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    Ok(socket_with(AddressFamily::PACKET, SocketType::RAW, flags, protocol)?)
}

/// A neighbour's statement that it has `ip`.
struct Claim {
    ip: IpAddr,
    hardware: [u8; 6],
    /// The index of the interface on which it has arrived.
    link: Option<u32>,
}

/// None once `deadline` has passed.
fn next_claim(sockets: &[OwnedFd], deadline: Deadline) -> io::Result<Option<Claim>> {
    let mut frame = [0; 128];
    while let Some(ready) = wait_for_first(sockets, Interest::Reading, deadline)? {
        let (count, link) = recvfrom::<LinkAddr>(sockets[ready].as_raw_fd(), &mut frame)?;
        if let Some((ip, hardware)) = claim(&frame[..count]) {
            let link = link.and_then(|it| u32::try_from(it.ifindex()).ok());
            return Ok(Some(Claim { ip, hardware, link }));
        }
    }
    Ok(None)
}

/// The address that the sender of an ARP packet or an advertisement has, and its Ethernet address.
fn claim(frame: &[u8]) -> Option<(IpAddr, [u8; 6])> {
    let from = |at: usize| frame.get(at..).unwrap_or_default();
    match from(12) {
        [0x08, 0x06, _, _, 0x08, 0, 6, 4, ..] => {
            Some((IpAddr::from(*from(28).first_chunk::<4>()?), *from(22).first_chunk()?))
        }
        [0x86, 0xdd, _, _, _, _, _, _, ICMPV6, 255, ..]
            if frame.get(54) == Some(&ADVERTISEMENT) =>
        {
            Some((IpAddr::from(*from(62).first_chunk::<16>()?), *from(6).first_chunk()?))
        }
        _ => None,
    }
}

/// A question for `ip`, whose sender has the address `source`, or none.
fn question_frame(hardware: [u8; 6], source: Option<IpAddr>, ip: IpAddr) -> Vec<u8> {
    match (ip, source) {
        (IpAddr::V4(ip), Some(IpAddr::V4(source))) => arp_frame(hardware, source, ip),
        (IpAddr::V4(ip), _) => arp_frame(hardware, Ipv4Addr::UNSPECIFIED, ip),
        (IpAddr::V6(ip), _) => {
            // The solicited-node address (RFC 4291, section 2.7.1).
            let [.., high, low] = ip.segments();
            let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | high, low);
            let icmp = [&[SOLICITATION, 0, 0, 0, 0, 0, 0, 0][..], &ip.octets()].concat();
            let Some(IpAddr::V6(source)) = source else {
                return multicast_frame(hardware, Ipv6Addr::UNSPECIFIED, group, icmp);
            };
            // The option "source link-layer address".
            multicast_frame(hardware, source, group, [&icmp[..], &[1, 1], &hardware].concat())
        }
    }
}

fn arp_frame(hardware: [u8; 6], sender: Ipv4Addr, target: Ipv4Addr) -> Vec<u8> {
    // The EtherType, then: Ethernet, IPv4, their lengths, a request.
    let header = [0x08, 0x06, 0, 1, 0x08, 0, 6, 4, 0, 1];
    let sender = sender.octets();
    let target = target.octets();
    [&[0xff; 6][..], &hardware, &header, &hardware, &sender, &[0; 6], &target].concat()
}

fn advertisement_frame(hardware: [u8; 6], ip: Ipv6Addr, flags: u8) -> Vec<u8> {
    // The target, then the option "target link-layer address".
    let head = [ADVERTISEMENT, 0, 0, 0, flags, 0, 0, 0];
    multicast_frame(hardware, ip, ALL_NODES, [&head[..], &ip.octets(), &[2, 1], &hardware].concat())
}

fn multicast_frame(hardware: [u8; 6], from: Ipv6Addr, to: Ipv6Addr, mut icmp: Vec<u8>) -> Vec<u8> {
    let source = from.octets();
    let destination = to.octets();
    let length = u8::try_from(icmp.len()).expect("it has at most 32 bytes");
    let summed = [&source[..], &destination, &[0, length, 0, ICMPV6], &icmp].concat();
    icmp[2..4].copy_from_slice(&checksum(&summed).to_be_bytes());
    // The EtherType, then an IPv6 header with the hop limit 255.
    let header = [0x86, 0xdd, 0x60, 0, 0, 0, 0, length, ICMPV6, 255];
    // The Ethernet address of a group ends like the group (RFC 2464, section 7).
    [&[0x33, 0x33][..], &destination[12..], &hardware, &header, &source, &destination, &icmp]
        .concat()
}

/// RFC 1071, for an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    !bytes.as_chunks::<2>().0.iter().fold(0_u16, |sum, pair| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*pair));
        sum + u16::from(carry)
    })
}
