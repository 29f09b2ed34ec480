//! Resolves a configured `host:port` to socket addresses.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};

use quorate_system::connect::interleave_families;

use crate::address::Address;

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
