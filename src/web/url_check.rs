//! A check for `quorate doctor`: does this node listen on the address that the web interface's
//! configured `url` resolves to?
//!
//! The check covers this node's own addresses, and the floating addresses of services, which the
//! master holds. Any other address is assumed to belong to a proxy or another node.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use quorate_monitor::settings::FullSections;
use quorate_settings::address::Address;
use quorate_setup::inspect::resolve_with_timeout;
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::Effect;
use quorate_wire::monitoring::ObstacleReport;

use crate::extension::WebInterface;

/// The timeout of a test connection to the URL's address.
const CONNECTED_WITHIN: Duration = Duration::from_millis(500);

/// Returns a finding if the web interface's URL leads to an address that this node should serve but
/// does not.
pub(super) fn obstacle(web: &WebInterface, status: &StatusReport) -> Option<ObstacleReport> {
    let document = web.driver.committed();
    let node = web.driver.name();
    let member = document.config.members.find(node)?;
    let settings = FullSections::of_revision(&document).web.as_ref()?;
    let url = settings.url.as_ref()?;

    // If a reverse proxy is configured, the URL leads to the proxy.
    let listener = web.settings.http.web.listener(member.role);
    if listener.as_ref().is_ok_and(|it| !it.proxy.is_empty()) {
        return None;
    }

    // `listen` is the address of this node's listener, or the reason why the node has no listener.
    let listen = listener.map(|it| it.listen.unwrap_or(settings.beside(&web.settings.listen)));
    let report = |problem: String| {
        let listener_state = match &listen {
            Ok(address) => format!("{node} listens on {address}"),
            Err(why) => format!("{node} does not listen, because {why}"),
        };
        let message =
            format!("the web interface's URL {} {problem}; {listener_state}", url.origin());
        Some(ObstacleReport::new(Code::WebUrlUnserved, Effect::None, message))
    };

    let listen_sockets = listen.clone().ok().and_then(resolve_with_timeout).unwrap_or_default();
    let listens_everywhere = listen_sockets.iter().any(|socket| socket.ip().is_unspecified());
    let Some(targets) =
        resolve_with_timeout(Address { host: &url.host, port: url.port }.for_others())
    else {
        // The URL's host name does not resolve on this node, so it might point to a floating
        // address that the node does not listen on. Report that, unless it cannot matter: the node
        // listens on all addresses, or it can never become master and so never gets a floating
        // address.
        if listens_everywhere || !member.may_lead() {
            return None;
        }
        return report("cannot be checked, since its name does not resolve here".to_owned());
    };

    // Check each address that the URL resolves to. It may be this node's own address, or the
    // floating address of a service. A floating address matters only if this node can become
    // master, because only the master holds it.
    let own_addresses = resolve_with_timeout(member.address.to_string()).unwrap_or_default();
    let services = if member.may_lead() { status.services.as_slice() } else { &[] };
    targets.iter().find_map(|target| {
        let service =
            services.iter().find(|it| it.addresses.iter().any(|ip| ip.parse() == Ok(target.ip())));

        let is_served = listens_everywhere || listen_sockets.contains(target);
        // Find out whether the URL uses the port of the web interface. A URL with another port is
        // not necessarily wrong, because a proxy or a firewall rule may forward that port. It is
        // reported below only if a test connection is refused.
        let is_web_port = u32::from(target.port()) == settings.port
            || listen_sockets.iter().any(|socket| socket.port() == target.port());

        match service {
            // The URL points to a floating address that this node gets when it becomes master.
            // Report a problem if the URL uses the web port but the web listener does not cover
            // that address, or if a test connection is refused.
            Some(service) if (is_web_port && !is_served) || refuses(target) => {
                report(format!("leads to {target}, an address of the service {}", service.name))
            }
            // The URL leads to this node's own address, and a test connection to it was refused.
            None if own_addresses.iter().any(|it| it.ip() == target.ip()) && refuses(target) => {
                report(format!("leads to {target}, which refuses connections"))
            }
            Some(_) | None => None,
        }
    })
}

/// Returns whether a TCP connection to `address` is refused. A timeout does not count.
fn refuses(address: &SocketAddr) -> bool {
    TcpStream::connect_timeout(address, CONNECTED_WITHIN)
        .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}
