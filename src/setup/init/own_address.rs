//! Finds an address at which other nodes can reach this machine when its host name is unsuitable.
//! Debian, for example, maps the host name to 127.0.1.1.

use std::net::{IpAddr, SocketAddr};

use quorate_network::connect::{is_link_local, routed_source};
use quorate_settings::address::Address;
use quorate_settings::resolve::resolved;
use quorate_system::interfaces::Interfaces;

/// Addresses reserved for documentation (RFC 5737, RFC 3849). They are used to look up the default
/// route, because no more specific route should match them.
const OUTSIDE: [&str; 2] = ["192.0.2.1:9", "[2001:db8::1]:9"];

/// Whether an address that was derived from the host name is usable, and what to use instead if it
/// is not.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnAddress {
    /// The host name can be used as it is. It resolves to at least one address that is not a
    /// loopback address, or it does not resolve here at all.
    Named,
    /// The host name resolves to a loopback address. The value is this machine's address on the
    /// default route.
    Routed(String),
    /// The host name resolves to a loopback address, and there is no default route.
    Unknown,
}

/// Resolves `address`, which consists of a host name and a port, and classifies the result.
pub(super) fn of(address: &str) -> OwnAddress {
    let found = resolved(address).unwrap_or_default();
    classify(address, &found, routed)
}

/// Returns this machine's address on the default route, with `port`. Without such a route, falls
/// back to the machine's only usable address. Returns `None` if there are several, or none.
pub(crate) fn usual(port: u16) -> Option<String> {
    let ip = routed().filter(|ip| is_usable(*ip)).or_else(sole_address)?;
    Some(SocketAddr::new(ip, port).to_string())
}

/// Returns whether other machines could reach this machine at `ip`.
fn is_usable(ip: IpAddr) -> bool {
    !ip.is_loopback() && !is_link_local(ip)
}

/// Returns this machine's usable address if it has exactly one.
fn sole_address() -> Option<IpAddr> {
    let all = Interfaces::open().ok()?.view().ok()?.addresses;
    let mut usable = all.iter().map(|it| it.ip).filter(|ip| is_usable(*ip));
    let first = usable.next();
    if usable.next().is_none() { first } else { None }
}

/// Returns whether `address` contains an IP address that is not assigned to this machine. Such an
/// address is either a typo, or one from which traffic is forwarded to this machine.
pub fn is_foreign(address: &str) -> bool {
    let Ok(ip) = address.parse().map(|it: SocketAddr| it.ip()) else { return false };
    let view = Interfaces::open().ok().and_then(|mut it| it.view().ok());
    !ip.is_loopback() && view.is_some_and(|view| view.addresses.iter().all(|it| it.ip != ip))
}

/// Returns this machine's source address on the default route. No packet is sent.
fn routed() -> Option<IpAddr> {
    OUTSIDE.iter().find_map(|outside| Some(routed_source(outside.parse().ok()?).ok()?.ip()))
}

/// Classifies the host name in `address`, given the addresses `found` to which it resolves. `route`
/// returns this machine's address on the default route.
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
        (Some(ip), Ok(port)) if is_usable(ip) => {
            OwnAddress::Routed(SocketAddr::new(ip, port).to_string())
        }
        _ => OwnAddress::Unknown,
    }
}
