//! For `quorate doctor`: whether this node listens where the `url` of the web interface leads.
//!
//! Only the addresses of services and of this node are judged. Any other one is that of a proxy, or
//! of another node.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use quorate_config::settings::address::Address;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::Effect;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_monitor::settings::FullSections;
use quorate_node::setup::inspect::resolve_with_timeout;

use crate::extension::WebInterface;

const CONNECTED_WITHIN: Duration = Duration::from_millis(500);

pub(super) fn obstacle(web: &WebInterface, status: &StatusReport) -> Option<ObstacleReport> {
    let document = web.driver.committed();
    let node = web.driver.name();
    let member = document.config.members.find(node)?;
    let settings = FullSections::of_revision(&document).web.as_ref()?;
    let url = settings.url.as_ref()?;
    let listener = web.settings.http.web.listener(member.role);
    if listener.as_ref().is_ok_and(|it| !it.proxy.is_empty()) {
        return None;
    }
    let listen = listener.map(|it| it.listen.unwrap_or(settings.beside(&web.settings.listen)));
    let report = |problem: String| {
        let own = match &listen {
            Ok(address) => format!("{node} listens on {address}"),
            Err(why) => format!("{node} does not listen, because {why}"),
        };
        let message = format!("the web interface's URL {} {problem}; {own}", url.origin());
        Some(ObstacleReport::new(Code::WebUrlUnserved, Effect::None, message))
    };
    let sockets = listen.clone().ok().and_then(resolve_with_timeout).unwrap_or_default();
    let is_everywhere = sockets.iter().any(|socket| socket.ip().is_unspecified());
    let Some(targets) =
        resolve_with_timeout(Address { host: &url.host, port: url.port }.for_others())
    else {
        if is_everywhere || !member.may_lead() {
            return None;
        }
        return report("cannot be checked, since its name does not resolve here".to_owned());
    };
    let own = resolve_with_timeout(member.address.to_string()).unwrap_or_default();
    let services = if member.may_lead() { status.services.as_slice() } else { &[] };
    targets.iter().find_map(|target| {
        let service =
            services.iter().find(|it| it.addresses.iter().any(|ip| ip.parse() == Ok(target.ip())));
        let is_served = is_everywhere || sockets.contains(target);
        // At another port, a proxy or a rule of the firewall may take the connections.
        let is_web_port = u32::from(target.port()) == settings.port
            || sockets.iter().any(|socket| socket.port() == target.port());
        match service {
            Some(service) if is_web_port && !is_served || refuses(target) => {
                report(format!("leads to {target}, an address of the service {}", service.name))
            }
            None if own.iter().any(|it| it.ip() == target.ip()) && refuses(target) => {
                report(format!("leads to {target}, which refuses connections"))
            }
            Some(_) | None => None,
        }
    })
}

fn refuses(address: &SocketAddr) -> bool {
    TcpStream::connect_timeout(address, CONNECTED_WITHIN)
        .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}
