//! The advice of `service add` for an address that no check watches. Only a connection from another
//! machine shows that clients get through.

use std::net::{IpAddr, SocketAddr};

use quorate_config::settings::service::Service;
use quorate_config::settings::yaml::{self, YamlNode};
use quorate_system::interfaces::is_link_local;

/// The command that adds a check of the address of `service`, unless a check in `document` names one
/// of its addresses.
pub fn check_advice(service: &Service, document: &str) -> Option<String> {
    let addresses = service.addresses.iter().map(|it| it.ip);
    let addresses: Vec<_> = addresses.filter(|it| !is_link_local(*it)).collect();
    let ip = *addresses.first()?;
    let YamlNode::Table(keys) = yaml::read(document, "cluster.yaml").ok()? else { return None };
    if keys.iter().any(|(key, value)| key == "checks" && names_any(value, &addresses)) {
        return None;
    }
    let probe = match service.checks.iter().find_map(|it| port_of(&it.test.to_string(), ip)) {
        Some(port) if ip.is_ipv6() => format!("'tcp={}'", SocketAddr::new(ip, port)),
        Some(port) => format!("tcp={ip}:{port}"),
        None => format!("ping={ip}"),
    };
    let name = &service.name;
    Some(format!(
        "no check tests whether clients reach {name} at {ip}. To add one, run: quorate check add \
         {name}-address {probe}"
    ))
}

fn names_any(node: &YamlNode, addresses: &[IpAddr]) -> bool {
    match node {
        YamlNode::Text(text) => {
            let mut words =
                text.split(|it: char| !it.is_ascii_alphanumeric() && !".:".contains(it));
            words.any(|word| {
                let ip = word.parse().or_else(|_| word.parse().map(|it: SocketAddr| it.ip()));
                ip.is_ok_and(|it| addresses.contains(&it))
            })
        }
        YamlNode::List(items) => items.iter().any(|it| names_any(it, addresses)),
        YamlNode::Table(entries) => entries.iter().any(|it| names_any(&it.1, addresses)),
        YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => false,
    }
}

/// The TCP port of a probe such as `http http://127.0.0.1/`, if it asks this machine or `ip`.
fn port_of(probe: &str, ip: IpAddr) -> Option<u16> {
    let (_, target) = probe.split_once(' ').filter(|it| ["http", "tcp", "tls"].contains(&it.0))?;
    let (scheme, rest) = target.split_once("://").unwrap_or(("", target));
    let authority = rest.split('/').next()?;
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, port.parse().ok()?),
        Some(_) | None => (authority, if scheme == "https" { 443 } else { 80 }),
    };
    let is_own = |it: IpAddr| it.is_loopback() || it == ip;
    (host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(is_own)).then_some(port)
}
