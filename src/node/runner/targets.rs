//! The hosts that the probes of a service ask, as far as its file names them. A probe that asks the
//! address of a service is answered by the master, wherever it runs.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use quorate_config::settings::service::{Service, Step};
use quorate_config::settings::service_probe::{OnProbeFailure, ServiceTest};

/// Names each check of `service` that asks one of the `foreign` addresses, or may.
pub(super) fn foreign_checks(service: &Service, foreign: &[IpAddr]) -> Vec<String> {
    if foreign.is_empty() {
        return Vec::new();
    }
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
    probes.chain(of_steps).filter_map(doubt).collect()
}

/// Describes each `health` probe of `service` that may test the master in place of its own node.
pub(super) fn misdirected_health(service: &Service) -> Vec<String> {
    if service.addresses.is_empty() {
        return Vec::new();
    }
    let mut found = Vec::new();
    for probe in service.health.iter().filter(|it| it.on_fail == OnProbeFailure::Count) {
        let Some(target) = floating_target(service, &probe.test) else { continue };
        found.push(format!(
            "`health` probe {} asks {target}. All nodes then test the master and fail together, so \
             the address does not move",
            probe.test
        ));
    }
    found
}

fn floating_target(service: &Service, test: &ServiceTest) -> Option<String> {
    if let ServiceTest::Extended(probe) = test
        && probe.name_servers().is_some_and(|it| it.is_empty())
    {
        let target = "the machine's name server, because it has no `server`. That may be an \
                      address of this service";
        return Some(target.to_owned());
    }
    // The probe itself reports a name that does not resolve.
    let resolved = hosts_of(test).into_iter().filter_map(|host| (host, 0).to_socket_addrs().ok());
    let mut asked = resolved.flatten().map(|it| it.ip());
    let ip = asked.find(|ip| service.addresses.iter().any(|it| it.ip == *ip))?;
    Some(format!("{ip}, an address of this service"))
}

fn hosts_of(test: &ServiceTest) -> Vec<String> {
    match test {
        ServiceTest::Command { command, .. } => hosts_in(command),
        ServiceTest::Tcp(address) => vec![address.host.clone()],
        ServiceTest::Process(_) | ServiceTest::Unit(_) => Vec::new(),
        ServiceTest::Extended(probe) => match probe.name_servers() {
            Some(servers) => servers.iter().map(IpAddr::to_string).collect(),
            None => probe.host().map(str::to_owned).into_iter().collect(),
        },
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
