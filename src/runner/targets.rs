//! Finds probes that test the wrong machine, by examining the hosts that a service file names as
//! their targets. A probe that connects to a service's floating address always reaches the master,
//! whichever node runs the probe.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use quorate_settings::service::{Service, Step};
use quorate_settings::service_probe::{OnProbeFailure, ServiceTest};

/// Returns a message for each check of `service` that connects to one of the `foreign` addresses,
/// which are floating addresses that this machine does not have. A check whose host name does not
/// resolve is reported too, because the name might refer to such an address.
pub(super) fn foreign_checks(service: &Service, foreign: &[IpAddr]) -> Vec<String> {
    if foreign.is_empty() {
        return Vec::new();
    }

    let mut messages = Vec::new();
    for probe in service.checks.iter().filter(|probe| probe.on_fail == OnProbeFailure::Count) {
        let check = format!("check {}", probe.test);
        messages.extend(describe_if_foreign(&check, &hosts_of(&probe.test), foreign));
    }

    for step in &service.run {
        if let Step::Script(script) = step
            && let Some(command) = &script.check
        {
            let check = format!("the check of {step}");
            messages.extend(describe_if_foreign(&check, &hosts_in(command), foreign));
        }
    }
    messages
}

/// Returns a message about the first of `hosts` that does not resolve, or that resolves to an
/// address in `foreign`.
///
/// `foreign` lists the service addresses that this machine does not have. `check` names the check
/// that connects to `hosts`, for use in the message.
fn describe_if_foreign(check: &str, hosts: &[String], foreign: &[IpAddr]) -> Option<String> {
    for host in hosts {
        let addresses = match resolve(host) {
            Ok(addresses) => addresses,
            Err(error) => {
                return Some(format!("{check} asks {host}, which has no known address ({error})"));
            }
        };
        if let Some(ip) = addresses.into_iter().find(|ip| foreign.contains(ip)) {
            return Some(format!(
                "{check} asks {ip}, a service address that this node does not hold"
            ));
        }
    }
    None
}

/// Returns the IP addresses of `host`, which is a name or an IP address.
fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    // The lookup requires a port, whose value does not matter.
    let found = (host, 0).to_socket_addrs()?;
    Ok(found.map(|address| address.ip()).collect())
}

/// Returns a message for each `health` probe of `service` that may be aimed at the wrong machine.
/// Such a probe should test the node that runs it, but may reach the master instead.
pub(super) fn misdirected_health(service: &Service) -> Vec<String> {
    if service.addresses.is_empty() {
        return Vec::new();
    }

    let mut found = Vec::new();
    for probe in service.health.iter().filter(|probe| probe.on_fail == OnProbeFailure::Count) {
        let Some(target) = floating_target(service, &probe.test) else { continue };
        found.push(format!(
            "`health` probe {} asks {target}. All nodes then test the master and fail together, so \
             the address does not move",
            probe.test
        ));
    }
    found
}

/// Describes the target of `test` if that target is, or may be, a floating address of `service`.
fn floating_target(service: &Service, test: &ServiceTest) -> Option<String> {
    // A DNS probe without a `server` queries the name server of the machine.
    if let ServiceTest::Extended(probe) = test
        && probe.name_servers().is_some_and(|servers| servers.is_empty())
    {
        let target = "the machine's name server, because it has no `server`. That may be an \
                      address of this service";
        return Some(target.to_owned());
    }

    // A name that does not resolve is skipped here, because the probe itself reports that error.
    let mut targets = hosts_of(test).into_iter().filter_map(|host| resolve(&host).ok()).flatten();
    let ip = targets.find(|ip| service.addresses.iter().any(|address| address.ip == *ip))?;
    Some(format!("{ip}, an address of this service"))
}

/// Returns the host names and IP addresses that `test` connects to, as far as they are known.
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

/// Returns the IP addresses in the arguments of `command`, and the hosts of any URLs in them.
fn hosts_in(command: &[String]) -> Vec<String> {
    let mut hosts = Vec::new();
    for argument in &command[1..] {
        let words = argument.split(|character: char| !is_host_char(character));
        hosts.extend(words.filter_map(ip_in).map(|ip| ip.to_string()));

        let urls = argument.split("://").skip(1);
        hosts.extend(urls.filter_map(host_of_url).map(str::to_owned));
    }
    hosts
}

/// Returns the IP address in a word such as `10.0.0.5`, `10.0.0.5:80` or `-h10.0.0.5`.
fn ip_in(word: &str) -> Option<IpAddr> {
    // The value of a short option may follow it without a space.
    let value = word.strip_prefix('-').and_then(|option| option.get(1..)).unwrap_or(word);
    if let Ok(ip) = value.parse::<IpAddr>() {
        return Some(ip);
    }
    value.parse::<SocketAddr>().ok().map(|address| address.ip())
}

/// Returns the host of a URL, given the text after its `://`. For `user@db:5432/name`, the host is
/// `db`.
fn host_of_url(after_scheme: &str) -> Option<&str> {
    let authority = after_scheme.split(['/', ' ']).next()?;
    let host_and_port = authority.rsplit('@').next()?;
    let ends_host = |character: char| character == ':' || !is_host_char(character);
    let host = host_and_port.split(ends_host).next()?;
    if host.is_empty() { None } else { Some(host) }
}

/// Returns whether `character` can occur in a host name, an IP address or a `host:port`.
fn is_host_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || ".:-_".contains(character)
}
