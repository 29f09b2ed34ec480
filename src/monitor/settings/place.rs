//! Determines from the settings of a probe where its target is: on the probing machine (M33), in
//! the local network, or on the internet (M35).

use quorate_alerting::config::TargetPlace;
use quorate_probe::kinds::bare_host;
use quorate_probe::settings::probes::{Probe, ProbeTarget};
use quorate_settings::address::{is_loopback, is_private};

use super::definition::fingerprint;

/// The last labels of the names that are commonly used only inside a local network. `arpa` covers
/// `home.arpa`.
const LOCAL_DOMAINS: [&str; 7] =
    ["local", "lan", "home", "internal", "localdomain", "corp", "arpa"];

/// Returns where the target of `probe` is. `is_one_machine` is whether the nodes reach each other
/// on loopback. A loopback target is then the same for all of them.
pub(super) fn of(probe: &Probe, is_one_machine: bool) -> TargetPlace {
    let host = address_of(probe).map(|(host, _)| host);
    // Through a proxy, a loopback address means the proxy's machine.
    let is_own_loopback =
        host.is_some_and(is_loopback) && probe.transport.proxy.is_none() && !is_one_machine;

    match (&probe.target, host) {
        (ProbeTarget::Process(_) | ProbeTarget::Unit(_), _) => TargetPlace::OwnMachine,
        _ if is_own_loopback => TargetPlace::OwnMachine,
        // An inverted check is up while the nodes have no connection.
        _ if probe.is_inverted => TargetPlace::Nearby,
        (_, Some(host)) if is_public(host) => TargetPlace::Site(fingerprint(&bare_host(host))),
        (ProbeTarget::Dns(query), None) if is_public(&query.name) => TargetPlace::Lookup,
        (ProbeTarget::Domain(_), _) => TargetPlace::Lookup,
        _ => TargetPlace::Nearby,
    }
}

/// Returns the host to which `probe` connects, and the port if its kind has one.
pub(crate) fn address_of(probe: &Probe) -> Option<(&str, Option<u16>)> {
    let address = match &probe.target {
        ProbeTarget::Http(http) => return Some((&http.url.host, Some(http.url.port))),
        ProbeTarget::Ping(host) => return Some((host, None)),
        ProbeTarget::Tcp(tcp) | ProbeTarget::Tls(tcp) => &tcp.address,
        ProbeTarget::Udp(udp) => &udp.address,
        ProbeTarget::Dns(dns) => dns.server.as_ref()?,
        ProbeTarget::Command(_)
        | ProbeTarget::Process(_)
        | ProbeTarget::Unit(_)
        | ProbeTarget::Domain(_) => return None,
    };
    Some((&address.host, Some(address.port)))
}

/// Returns whether `host` looks like a name or an address on the internet. A public name may still
/// lead to a private address, which only a probe finds out.
fn is_public(host: &str) -> bool {
    if is_loopback(host) {
        return false;
    }
    if let Ok(ip) = host.parse() {
        return !is_private(&ip);
    }
    let last_label = host.trim_end_matches('.').rsplit_once('.').map(|(_, last)| last);
    last_label.is_some_and(|it| !LOCAL_DOMAINS.contains(&it))
}
