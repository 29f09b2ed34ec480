//! The hint that `service add` prints when no monitoring check covers the service's address.
//!
//! Such a check is useful because only a connection from another machine proves that clients can
//! reach the service.

use std::net::{IpAddr, SocketAddr};

use quorate_settings::address::is_loopback;
use quorate_settings::service::Service;
use quorate_settings::yaml::{self, YamlNode};
use quorate_system::interfaces::is_link_local;

/// Returns a hint with the command that adds a monitoring check for the address of `service`.
///
/// `document` is the text of cluster.yaml. Returns `None` if a check in it already mentions one of
/// the service's addresses.
pub fn check_advice(service: &Service, document: &str) -> Option<String> {
    // A link-local address cannot be checked from other networks.
    let addresses = service.addresses.iter().map(|it| it.ip);
    let addresses: Vec<_> = addresses.filter(|it| !is_link_local(*it)).collect();
    let ip = *addresses.first()?;

    let YamlNode::Table(keys) = yaml::read(document, "cluster.yaml").ok()? else { return None };
    if keys.iter().any(|(key, value)| key == "checks" && mentions_any(value, &addresses)) {
        return None;
    }

    // Suggest a TCP check if one of the service's own probes reveals its port, and a ping
    // otherwise.
    let port = service.checks.iter().find_map(|check| port_of(&check.test.to_string(), ip));
    let probe = match port {
        // The brackets of an IPv6 address have to be quoted for the shell.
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

/// Returns whether any string within `node` contains one of the `addresses`, with or without a
/// port.
fn mentions_any(node: &YamlNode, addresses: &[IpAddr]) -> bool {
    match node {
        YamlNode::Text(text) => {
            // Split the text at every character that cannot be part of an address or a port.
            let mut words =
                text.split(|it: char| !it.is_ascii_alphanumeric() && !".:".contains(it));
            words.any(|word| parse_ip(word).is_some_and(|ip| addresses.contains(&ip)))
        }
        YamlNode::List(items) => items.iter().any(|it| mentions_any(it, addresses)),
        YamlNode::Table(entries) => entries.iter().any(|(_, value)| mentions_any(value, addresses)),
        YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Number => false,
    }
}

/// Parses an IP address that may be followed by a port.
fn parse_ip(word: &str) -> Option<IpAddr> {
    match word.parse::<SocketAddr>() {
        Ok(with_port) => Some(with_port.ip()),
        Err(_) => word.parse().ok(),
    }
}

/// Returns the TCP port of a probe such as `http http://127.0.0.1/`, if the probe targets either
/// the loopback interface or `ip`.
fn port_of(probe: &str, ip: IpAddr) -> Option<u16> {
    let (kind, target) = probe.split_once(' ')?;
    if !["http", "tcp", "tls"].contains(&kind) {
        return None;
    }

    // The target is a URL or `HOST:PORT`.
    let (scheme, rest) = target.split_once("://").unwrap_or(("", target));
    let authority = rest.split('/').next()?;

    let (host, port) = match authority.rsplit_once(':') {
        // The text after the last colon is the port, unless the authority is a bare IPv6 address
        // such as `[::1]`.
        Some((host, port)) if !authority.ends_with(']') => (host, port.parse().ok()?),
        Some(_) | None => (authority, if scheme == "https" { 443 } else { 80 }),
    };

    let is_own_host = is_loopback(host) || host.trim_matches(['[', ']']).parse() == Ok(ip);
    is_own_host.then_some(port)
}
