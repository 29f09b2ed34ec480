//! Resets the TCP connections on a local IP address, as `ss --kill` does (sock_diag(7),
//! linux/inet_diag.h).
//!
//! quorate does this just before it removes an address from the machine. Once the address is gone,
//! the machine cannot send anything on those connections, so their clients would wait minutes for a
//! timeout.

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
/// The TCP states in which a connection is reset: `TCP_ESTABLISHED` (state 1) and `TCP_CLOSE_WAIT`
/// (state 8). Bit `n` of the mask stands for state `n`. In these states the local program has not
/// closed the connection, and the peer may be waiting for a response.
const STATES: u32 = 1 << 1 | 1 << 8;
/// The byte range of the `inet_diag_sockid` within an `inet_diag_msg`.
const SOCKET_ID: Range<usize> = 4..52;
/// The offset of the local address in an `inet_diag_sockid`.
const LOCAL_ADDRESS: usize = 4;
/// The offset of the interface index in an `inet_diag_sockid`.
const INTERFACE: usize = 36;
/// The time limit for resetting the connections on an IP address. It is short because the caller is
/// waiting to remove that address.
const RESET_WITHIN: Duration = Duration::from_millis(50);
/// How many connections of each address family are reset even after that limit. On a busy machine,
/// the time can run out while the connections are still being listed.
const RESETS_MIN: usize = 32;

/// Resets the TCP connections whose local address is one of `addresses`. Requires a kernel with
/// `CONFIG_INET_DIAG_DESTROY`.
pub fn reset_connections(addresses: &[AssignedAddress]) -> io::Result<()> {
    let mut netlink = Netlink::sockets()?;
    let deadline = Deadline::after(RESET_WITHIN);
    let ipv4 = family(Ipv4Addr::UNSPECIFIED.into());
    let ipv6 = family(Ipv6Addr::UNSPECIFIED.into());

    // IPv6 sockets are always searched, because they can have an IPv4-mapped address.
    let has_ipv4 = addresses.iter().any(|it| it.ip.is_ipv4());
    let families = if has_ipv4 { vec![ipv4, ipv6] } else { vec![ipv6] };

    for family in families {
        // List the connections of this family, and select those on `addresses`.
        let mut destroy_requests = Vec::new();
        let list_all = request(SOCK_DIAG_BY_FAMILY, family, &[0; SOCKET_ID.end - SOCKET_ID.start]);
        netlink.dump(list_all, &mut |payload| {
            let Some(id) = payload.get(SOCKET_ID) else { return };
            if is_bound_to_any(id, family == ipv4, addresses) {
                destroy_requests.push(request(SOCK_DESTROY, family, id));
            }
        })?;

        for (count, destroy) in destroy_requests.into_iter().enumerate() {
            if count >= RESETS_MIN && deadline.has_passed() {
                break;
            }
            match netlink.change(destroy, 0) {
                Err(error) if is_already_closed(&error) => {}
                outcome => outcome?,
            }
        }
    }

    Ok(())
}

/// Returns whether the local address of a socket is one of `addresses`. `id` is the socket's
/// `inet_diag_sockid`.
fn is_bound_to_any(id: &[u8], is_ipv4_socket: bool, addresses: &[AssignedAddress]) -> bool {
    let address_bytes = &id[LOCAL_ADDRESS..];
    let local_ip = if is_ipv4_socket {
        address_bytes.first_chunk::<4>().map(|bytes| IpAddr::from(*bytes))
    } else {
        address_bytes.first_chunk::<16>().map(|bytes| IpAddr::from(*bytes).to_canonical())
    };

    // Index zero means that the socket is not bound to an interface.
    let bound_index = number(id, INTERFACE).filter(|index| *index != 0);

    addresses.iter().any(|address| {
        // Other interfaces may have the same link-local address, so compare the interface too.
        let interface_matches =
            !is_link_local(address.ip) || bound_index.is_none_or(|index| index == address.index);
        local_ip == Some(address.ip) && interface_matches
    })
}

/// Returns whether a reset failed because the connection has ended since it was listed.
fn is_already_closed(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::STALE))
}

/// Builds a netlink request with an `inet_diag_req_v2` for the TCP socket `id`.
fn request(kind: u16, family: u8, id: &[u8]) -> Message {
    message(kind, &[&[family, IPPROTO_TCP, 0, 0], &STATES.to_ne_bytes(), id].concat(), Vec::new())
}
