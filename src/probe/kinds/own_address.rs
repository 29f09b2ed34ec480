//! Whether a probe has stayed within this machine. Its success then does not show that clients get
//! through (M31).

use std::net::{IpAddr, UdpSocket};

use quorate_system::interfaces::Interfaces;

use super::evidence::Evidence;

/// Whether the target has answered at an address of this machine.
pub(super) fn has_answered(evidence: &Evidence<'_>) -> bool {
    let Evidence { probe, servers, .. } = evidence;
    if probe.is_inverted || probe.transport.proxy.is_some() || servers.is_empty() {
        return false;
    }
    servers.iter().all(|server| is_own(server.ip()))
}

/// A loopback address does not count: it is another target for each node.
fn is_own(ip: IpAddr) -> bool {
    // Binding is cheap and rules out most addresses, but with `ip_nonlocal_bind` it proves nothing.
    if ip.is_loopback() || UdpSocket::bind((ip, 0)).is_err() {
        return false;
    }
    // A node that may not list its addresses, as in a sandbox, keeps its vote.
    let view = Interfaces::open().and_then(|mut interfaces| interfaces.view());
    view.is_ok_and(|view| view.addresses.iter().any(|it| it.ip == ip))
}
