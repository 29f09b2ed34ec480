//! The hosts that the checks of a service ask, as far as its file names them. A trial adds no
//! address, so a check that asks the address of a service may be answered by another node.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use quorate_config::settings::service::{Service, Step};
use quorate_config::settings::service_probe::{OnProbeFailure, ServiceTest};

/// Names each check of `service` that asks one of the `foreign` addresses, or may.
pub(super) fn foreign_checks(service: &Service, foreign: &[IpAddr]) -> Vec<String> {
    let probes = service.checks.iter().filter(|it| it.on_fail == OnProbeFailure::Count);
    let probes = probes.map(|it| (format!("check {}", it.test), hosts_of(&it.test)));
    let of_steps = service.run.iter().filter_map(|step| {
        let Step::Script(script) = step else { return None };
        Some((format!("the check of {step}"), hosts_in(script.check.as_ref()?)))
    });
    let doubt = |(check, hosts): (String, Vec<String>)| {
        hosts.iter().find_map(|host| match (host.as_str(), 0).to_socket_addrs() {
            Ok(found) => found.map(|it| it.ip()).find(|ip| foreign.contains(ip)).map(|ip| {
                format!("{check} asks {ip}, a service address that this node does not hold")
            }),
            Err(error) => {
                Some(format!("{check} asks {host}, which has no known address ({error})"))
            }
        })
    };
    probes.chain(of_steps).filter(|_| !foreign.is_empty()).filter_map(doubt).collect()
}

fn hosts_of(test: &ServiceTest) -> Vec<String> {
    match test {
        ServiceTest::Command { command, .. } => hosts_in(command),
        ServiceTest::Tcp(address) => vec![address.host.clone()],
        ServiceTest::Process(_) | ServiceTest::Unit(_) => Vec::new(),
        ServiceTest::Extended(probe) => probe.host().map(str::to_owned).into_iter().collect(),
    }
}

/// The IP addresses in the arguments of a program, and the hosts of their URLs.
fn hosts_in(command: &[String]) -> Vec<String> {
    let is_of_host = |it: char| it.is_ascii_alphanumeric() || ".:-_".contains(it);
    let mut hosts = Vec::new();
    for argument in &command[1..] {
        for word in argument.split(|it| !is_of_host(it)) {
            // The value of a short option may follow it without a space.
            let value = word.strip_prefix('-').and_then(|it| it.get(1..)).unwrap_or(word);
            let ip = value.parse().or_else(|_| value.parse().map(|it: SocketAddr| it.ip()));
            hosts.extend(ip.map(|it: IpAddr| it.to_string()));
        }
        for rest in argument.split("://").skip(1) {
            let authority = rest.split(['/', ' ']).next().and_then(|it| it.rsplit('@').next());
            let host = authority.and_then(|it| it.split(|it| it == ':' || !is_of_host(it)).next());
            hosts.extend(host.filter(|it| !it.is_empty()).map(str::to_owned));
        }
    }
    hosts
}
