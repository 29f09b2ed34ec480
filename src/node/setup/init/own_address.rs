//! The address at which others reach this machine, where its own name leads nowhere else: Debian
//! maps the host name to 127.0.1.1.

use std::net::{IpAddr, SocketAddr};

use quorate_config::settings::address::Address;
use quorate_system::interfaces::Interfaces;

use crate::network::connect::{is_link_local, routed_source};
use crate::network::socket::resolved;

/// Addresses for documentation (RFC 5737, RFC 3849), which lie behind the default route.
const OUTSIDE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

/// What to use in place of an address that was made from the host name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnAddress {
    /// The name may lead others here.
    Named,
    /// It leads to the loopback address. This is the address on the default route.
    Routed(String),
    /// It leads to the loopback address, and there is no default route.
    Unknown,
}

/// Looks up `address`, a host name and a port.
pub(super) fn of(address: &str) -> OwnAddress {
    let found = resolved(address).unwrap_or_default();
    classify(address, &found, routed)
}

/// The address on the default route, or else the only one that this machine has, with `port`.
pub(in crate::setup) fn usual(port: u16) -> Option<String> {
    let is_for_others = |ip: &IpAddr| !ip.is_loopback() && !is_link_local(*ip);
    let only = || {
        let all = Interfaces::open().ok()?.view().ok()?.addresses;
        let mut usable = all.iter().map(|it| it.ip).filter(is_for_others);
        let first = usable.next();
        if usable.next().is_none() { first } else { None }
    };
    Some(SocketAddr::new(routed().filter(is_for_others).or_else(only)?, port).to_string())
}

/// Whether `address` has an IP address that this machine lacks: it is mistyped, or forwarded.
pub fn is_foreign(address: &str) -> bool {
    let Ok(ip) = address.parse().map(|it: SocketAddr| it.ip()) else { return false };
    let view = Interfaces::open().ok().and_then(|mut it| it.view().ok());
    !ip.is_loopback() && view.is_some_and(|view| view.addresses.iter().all(|it| it.ip != ip))
}

/// The address of this machine on the default route. No packet is sent.
fn routed() -> Option<IpAddr> {
    OUTSIDE.iter().find_map(|outside| Some(routed_source(outside.parse().ok()?).ok()?.ip()))
}

/// What `found`, the addresses of the host name in `address`, mean; `route` returns the address of
/// this machine on the default route.
pub fn classify(
    address: &str,
    found: &[SocketAddr],
    route: impl FnOnce() -> Option<IpAddr>,
) -> OwnAddress {
    if found.is_empty() || !found.iter().all(|one| one.ip().is_loopback()) {
        return OwnAddress::Named;
    }
    let port = Address::parse(address).map(|address| address.port);
    match (route(), port) {
        (Some(ip), Ok(port)) if !ip.is_loopback() && !is_link_local(ip) => {
            OwnAddress::Routed(SocketAddr::new(ip, port).to_string())
        }
        _ => OwnAddress::Unknown,
    }
}
