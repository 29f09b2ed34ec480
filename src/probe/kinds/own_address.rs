//! Detects whether a probe was answered by the probing machine itself. The success of such a probe
//! does not prove that clients on other machines can reach the target (M31). An answer from the local
//! network does not prove that the internet can be reached (M35).

use std::net::{IpAddr, SocketAddr, UdpSocket};

use quorate_settings::address::is_private;
use quorate_system::interfaces::Interfaces;

use super::evidence::Evidence;

/// Returns whether the target answered at an IP address of this machine.
pub(super) fn is_responder_local(evidence: &Evidence<'_>) -> bool {
    let Evidence { probe, servers, .. } = evidence;
    // In two cases, `servers` does not tell who has answered. A probe with `invert` succeeds
    // without any answer. A probe through a proxy records only the proxy's address.
    if probe.is_inverted || probe.transport.proxy.is_some() || servers.is_empty() {
        return false;
    }

    servers.iter().all(|server| is_own(server.ip()))
}

/// Returns whether the target answered, or refused the connection, at a private address. The address
/// of a proxy says nothing about the target.
pub(super) fn is_responder_nearby(evidence: &Evidence<'_>) -> bool {
    let Evidence { probe, servers, host_address, .. } = evidence;
    let mut addresses = servers.iter().map(SocketAddr::ip).chain(*host_address);
    probe.transport.proxy.is_none() && addresses.any(|ip| is_private(&ip))
}

/// Returns whether `ip` is assigned to an interface of this machine. Returns false for a loopback
/// address, because a check that uses one probes the local machine on purpose.
fn is_own(ip: IpAddr) -> bool {
    // As a cheap first test, try to bind to `ip`. If that fails, `ip` belongs to another machine.
    // Success is not conclusive, because the sysctl `ip_nonlocal_bind` allows binding to any
    // address.
    if ip.is_loopback() || UdpSocket::bind((ip, 0)).is_err() {
        return false;
    }

    // If this machine's addresses cannot be listed, as in a sandbox, assume that `ip` belongs to
    // another machine.
    let view = Interfaces::open().and_then(|mut interfaces| interfaces.view());
    view.is_ok_and(|view| view.addresses.iter().any(|it| it.ip == ip))
}
