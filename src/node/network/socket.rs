//! Helpers for the sockets between nodes: socket options, name resolution and error messages. No
//! lock is held while a name is resolved.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};
use quorate_config::settings::address::Address;
use quorate_system::thread::spawn;
use rustix::net::sockopt;

/// The maximum number of IP addresses that are used for one host name (H29).
const ADDRESSES_MAX: usize = 8;

/// Resolves `host:port` to socket addresses. Blocks on the resolver, unless the host is an IP
/// address.
pub fn resolved(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }

    let Address { host, port } = Address::parse(address)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    // Pass the host without brackets, so that the resolver also understands the interface in
    // `fe80::1%eth0`.
    let found = (host, port).to_socket_addrs()?;
    Ok(interleave_families(found.collect()).into_iter().take(ADDRESSES_MAX).collect())
}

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

/// Reorders addresses so that IPv4 and IPv6 alternate (RFC 8305, section 4), and keeps the
/// resolver's order within each family.
///
/// Only the first few addresses are used, so many addresses of one family could otherwise crowd out
/// the other family.
pub fn interleave_families(found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_is_v6 = found.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|address| address.is_ipv6() == first_is_v6);

    let mut both = Vec::with_capacity(first.len() + second.len());
    for index in 0..first.len().max(second.len()) {
        both.extend(first.get(index).copied());
        both.extend(second.get(index).copied());
    }
    both
}

/// Converts an IPv4-mapped IPv6 address, as a dual-stack socket reports it, to plain IPv4. Rate
/// limits and logs must see a single address for each machine.
pub(crate) fn canonical(source: SocketAddr) -> SocketAddr {
    match source.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, source.port()),
        IpAddr::V6(_) => source,
    }
}

/// Sets the options that every socket between nodes needs. The socket becomes non-blocking, and
/// sends small writes immediately. Unacknowledged data ends the connection after `user_timeout`,
/// long before TCP's default timeout (H24).
pub(crate) fn prepare(socket: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    socket.set_nodelay(true)?;
    set_user_timeout(socket, user_timeout)
}

/// Sets `TCP_USER_TIMEOUT`, the time after which unacknowledged data ends the connection.
pub(crate) fn set_user_timeout(socket: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    let milliseconds = u32::try_from(user_timeout.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(socket, milliseconds)?)
}

/// Returns a short message for a common socket error, or the system's message for any other error.
pub fn in_words(error: &io::Error) -> String {
    use io::ErrorKind as Kind;
    let messages = [
        (Kind::ConnectionRefused, "connection refused"),
        (Kind::HostUnreachable, "no route"),
        (Kind::NetworkUnreachable, "no route"),
        (Kind::TimedOut, "no answer"),
        (Kind::ConnectionReset, "connection reset by the other side"),
        (Kind::AddrNotAvailable, "this machine does not have the address that it listens on"),
        (Kind::BrokenPipe, "connection reset by the other side"),
    ];

    let message = messages.iter().find(|(kind, _)| *kind == error.kind());
    message.map_or_else(|| error.to_string(), |(_, message)| (*message).to_owned())
}
