//! Resets the TCP connections of an address, as `ss --kill` does (sock_diag(7), linux/inet_diag.h).
//! Once the address is gone, the machine can send their clients nothing, and those wait for
//! minutes.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Range;
use std::time::Duration;

use rustix::io::Errno;

use crate::interfaces::{AssignedAddress, family, is_link_local};
use crate::netlink::{Message, Netlink, message, number};
use crate::poll::Deadline;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
const IPPROTO_TCP: u8 = 6;
/// `TCP_ESTABLISHED` and `TCP_CLOSE_WAIT`: the states in which a peer may wait for an answer, and
/// the program has not closed the connection.
const STATES: u32 = 1 << 1 | 1 << 8;
/// Where `inet_diag_msg` has its `inet_diag_sockid`, and that its local address and interface.
const SOCKET_ID: Range<usize> = 4..52;
const LOCAL_ADDRESS: usize = 4;
const INTERFACE: usize = 36;
/// The removal of an address waits no longer for this.
const RESET_WITHIN: Duration = Duration::from_millis(50);

/// Needs a kernel with `CONFIG_INET_DIAG_DESTROY`.
pub fn reset_connections(addresses: &[AssignedAddress]) -> io::Result<()> {
    let mut netlink = Netlink::sockets()?;
    let deadline = Deadline::after(RESET_WITHIN);
    let [ipv4, ipv6] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()].map(family);
    // An IPv6 socket can have an IPv4 address.
    let has_ipv4 = addresses.iter().any(|it| it.ip.is_ipv4());
    for family in has_ipv4.then_some(ipv4).into_iter().chain([ipv6]) {
        let mut found = Vec::new();
        let all = request(SOCK_DIAG_BY_FAMILY, family, &[0; SOCKET_ID.end - SOCKET_ID.start]);
        netlink.dump(all, &mut |payload| {
            let Some(id) = payload.get(SOCKET_ID) else { return };
            let local = &id[LOCAL_ADDRESS..];
            let local = if family == ipv4 {
                local.first_chunk::<4>().map(|bytes| IpAddr::from(*bytes))
            } else {
                local.first_chunk::<16>().map(|bytes| IpAddr::from(*bytes).to_canonical())
            };
            // Other interfaces may have the same link-local address. Zero stands for any.
            let index = number(id, INTERFACE).filter(|it| *it != 0);
            let is_local = |it: &AssignedAddress| {
                local == Some(it.ip)
                    && (!is_link_local(it.ip) || index.is_none_or(|at| at == it.index))
            };
            if addresses.iter().any(is_local) {
                found.push(request(SOCK_DESTROY, family, id));
            }
        })?;
        for destroy in found.into_iter().take_while(|_| !deadline.has_passed()) {
            let has_ended = |error: &io::Error| {
                matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::STALE))
            };
            netlink
                .change(destroy, 0)
                .or_else(|it| if has_ended(&it) { Ok(()) } else { Err(it) })?;
        }
    }
    Ok(())
}

/// An `inet_diag_req_v2`.
fn request(kind: u16, family: u8, id: &[u8]) -> Message {
    message(kind, &[&[family, IPPROTO_TCP, 0, 0], &STATES.to_ne_bytes(), id].concat(), Vec::new())
}
