//! Helpers for the sockets between nodes: socket options, and name lookups on other threads. No
//! lock is held while a name is resolved.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};
use nix::sys::socket::{setsockopt, sockopt::TcpMaxSeg};
use quorate_settings::resolve::resolved;
use quorate_system::thread::spawn;
use rustix::net::sockopt;

/// The largest TCP segment between nodes. With its headers, a packet has at most 1,000 bytes.
const SEGMENT_BYTES_MAX: u32 = 940;

/// A name lookup in progress. The channel delivers the result.
pub(crate) type Lookup = Receiver<io::Result<Vec<SocketAddr>>>;

/// Resolves `host:port` on another thread.
pub(crate) fn look_up(address: &str) -> io::Result<Lookup> {
    let (sender, answer) = bounded(1);
    let address = address.to_owned();
    // Ignore a failed send, because the receiver may have stopped waiting.
    spawn("lookup", move || drop(sender.send(resolved(&address))))?;
    Ok(answer)
}

/// Returns whether the host in `host:port` is a name rather than an IP address.
pub(crate) fn is_name(address: &str) -> bool {
    address.parse::<SocketAddr>().is_err()
}

/// Converts an IPv4-mapped IPv6 address, as a dual-stack socket reports it, to plain IPv4. Rate
/// limits and logs must see a single address for each machine.
pub fn canonical(source: SocketAddr) -> SocketAddr {
    match source.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, source.port()),
        IpAddr::V6(_) => source,
    }
}

/// Sets the options that every socket between nodes needs. The socket becomes non-blocking, and
/// sends small writes immediately. Unacknowledged data ends the connection after `user_timeout`,
/// long before TCP's default timeout (H24).
pub fn prepare(socket: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    socket.set_nodelay(true)?;
    set_user_timeout(socket, user_timeout)
}

/// Keeps the packets of a connection small enough for any tunnel, even one that drops large packets
/// silently. Each hello of a post-quantum handshake would fill a whole packet (F22).
///
/// `socket` must not be connected yet. The limit is then announced to the peer, and applies in both
/// directions (`TCP_MAXSEG` in tcp(7)).
pub(crate) fn limit_segments(socket: &TcpStream) -> io::Result<()> {
    Ok(setsockopt(socket, TcpMaxSeg, &SEGMENT_BYTES_MAX)?)
}

/// Sets `TCP_USER_TIMEOUT`, the time after which unacknowledged data ends the connection.
pub(crate) fn set_user_timeout(socket: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    let milliseconds = u32::try_from(user_timeout.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(socket, milliseconds)?)
}
