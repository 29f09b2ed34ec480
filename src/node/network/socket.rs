//! What all sockets between nodes have in common: their options, and the addresses behind a name.
//! Names are resolved here, under no lock.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};
use quorate_config::settings::address::Address;
use quorate_system::thread::spawn;
use rustix::net::sockopt;

/// The most addresses of one name that are used (H29).
const ADDRESSES_MAX: usize = 8;

/// The addresses of `host:port`; an IP address needs no resolver.
pub fn resolved(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let Address { host, port } = Address::parse(address)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    // Without brackets, the resolver also finds the interface in `fe80::1%eth0`.
    let found = (host, port).to_socket_addrs()?;
    Ok(interleave_families(found.collect()).into_iter().take(ADDRESSES_MAX).collect())
}

/// The outcome of a question to the resolver, once there is one.
pub(crate) type Lookup = Receiver<io::Result<Vec<SocketAddr>>>;

/// Resolves `host:port` on another thread.
pub(crate) fn look_up(address: &str) -> io::Result<Lookup> {
    let (sender, answer) = bounded(1);
    let address = address.to_owned();
    // The receiver may have stopped waiting.
    spawn("lookup", move || drop(sender.send(resolved(&address))))?;
    Ok(answer)
}

/// Whether `host:port` needs the resolver.
pub(crate) fn is_name(address: &str) -> bool {
    address.parse::<SocketAddr>().is_err()
}

/// Addresses of both families in turn (RFC 8305, section 4), otherwise in the resolver's order.
/// A name with many addresses of one family would hide the other one.
pub fn interleave_families(found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let first_is_v6 = found.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|address| address.is_ipv6() == first_is_v6);
    let mut both = Vec::with_capacity(first.len() + second.len());
    let mut first = first.into_iter();
    let mut second = second.into_iter();
    loop {
        let pair = [first.next(), second.next()];
        if pair == [None; 2] {
            return both;
        }
        both.extend(pair.into_iter().flatten());
    }
}

/// The address of a caller. On a socket for both families, one of IPv4 looks like one of IPv6, but
/// limits and logs have to see one address for one machine.
pub(crate) fn canonical(source: SocketAddr) -> SocketAddr {
    match source.ip().to_canonical() {
        ip @ IpAddr::V4(_) => SocketAddr::new(ip, source.port()),
        IpAddr::V6(_) => source,
    }
}

/// The options of every socket between nodes: small writes are sent at once, and unacknowledged
/// data ends the connection long before TCP would (H24).
pub(crate) fn prepare(socket: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    socket.set_nodelay(true)?;
    set_user_timeout(socket, user_timeout)
}

/// Changes the timeout for unacknowledged data.
pub(crate) fn set_user_timeout(socket: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    let milliseconds = u32::try_from(user_timeout.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(socket, milliseconds)?)
}

/// A short text for the usual failures; the system's text for all others.
pub(crate) fn in_words(error: &io::Error) -> String {
    use io::ErrorKind as Kind;
    let known = [
        (Kind::ConnectionRefused, "connection refused"),
        (Kind::HostUnreachable, "no route"),
        (Kind::NetworkUnreachable, "no route"),
        (Kind::TimedOut, "no answer"),
        (Kind::ConnectionReset, "connection reset by the other side"),
        (Kind::AddrNotAvailable, "this machine does not have the address that it listens on"),
        (Kind::BrokenPipe, "connection reset by the other side"),
    ];
    let word = known.iter().find(|(kind, _)| *kind == error.kind());
    word.map_or_else(|| error.to_string(), |(_, word)| (*word).to_owned())
}
