//! Resolves names as hosts(5) and resolv.conf(5) describe, within a deadline. getaddrinfo(3) has
//! none: a silent name server would hold the thread beyond the timeout of a probe.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use quorate_config::settings::address::Address;
use quorate_node::network::socket::{interleave_families, resolved};
use quorate_node::probes::files::system_file;
use quorate_system::poll::Deadline;

use super::dns_message::{A, AAAA, DnsResponse, NXDOMAIN};
use super::dns_query::DnsTransport;
use super::{Client, ClientError, dns_query};
use crate::settings::transport::IpFamily;

/// Most name servers of resolv.conf that are used (MAXNS).
const SERVERS_MAX: usize = 3;
/// Largest `ndots` (RES_MAXNDOTS).
const NDOTS_MAX: usize = 15;

/// The addresses of `host`, with alternating families; at least one.
pub fn resolve(client: Client<'_>, host: &str, port: u16) -> Result<Vec<SocketAddr>, ClientError> {
    let found = match host.parse() {
        Ok(ip) if is_wanted(client, ip) => vec![ip],
        Ok(_) => return Err(ClientError::local(format!("`family` excludes {host}; remove it"))),
        Err(_) => look_up(client, host).map_err(|error| ClientError {
            message: format!("cannot resolve {host}: {error}"),
            attempt: None,
            ..error
        })?,
    };
    Ok(interleave_families(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect()))
}

fn look_up(client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
    match &client.context.fallbacks {
        Some(fallbacks) => fallbacks.addresses.resolve(client, host),
        None => Resolver::of(client)?.addresses(client, host),
    }
}

fn is_wanted(client: Client<'_>, ip: IpAddr) -> bool {
    client.transport.family.is_none_or(|family| (family == IpFamily::V4) == ip.is_ipv4())
}

/// Where names are looked up.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resolver {
    /// The name servers, in order.
    pub servers: Vec<SocketAddr>,
    /// The domains that are appended to a name.
    pub search: Vec<String>,
    /// Whether the domain of this machine's name is appended, as it is without `search`.
    pub searches_own_domain: bool,
    /// A name with so many dots is first tried as it is.
    pub ndots: usize,
    /// How addresses are asked for: the options `edns0` and `use-vc`.
    pub transport: DnsTransport,
    /// The option `no-aaaa`.
    pub omits_ipv6: bool,
    /// The text of /etc/hosts.
    pub hosts: String,
}

impl Resolver {
    /// Only the `resolvers` of the client if it has some; otherwise the machine's current ones.
    pub fn of(client: Client<'_>) -> Result<Self, ClientError> {
        if !client.transport.resolvers.is_empty() {
            return Ok(Self { servers: client.transport.resolvers.clone(), ..Self::default() });
        }
        let mut it = Self::parse(&system_file(Path::new("/etc/resolv.conf"))?);
        it.hosts = system_file(Path::new("/etc/hosts"))?;
        Ok(it)
    }

    /// Parses a resolv.conf.
    pub fn parse(text: &str) -> Self {
        let mut it = Self { ndots: 1, searches_own_domain: true, ..Self::default() };
        for mut words in text.lines().map(words) {
            match words.next() {
                Some("nameserver") => it.servers.extend(words.next().and_then(server)),
                Some("search" | "domain") => {
                    let domains = words.map(|word| word.trim_matches('.').to_owned());
                    it.searches_own_domain = false;
                    it.search = domains.filter(|domain| !domain.is_empty()).collect();
                }
                Some("options") => words.for_each(|option| it.apply(option)),
                _ => {}
            }
        }
        it.servers.truncate(SERVERS_MAX);
        if it.servers.is_empty() {
            it.servers.push((Ipv4Addr::LOCALHOST, 53).into());
        }
        it
    }

    /// `timeout`, `attempts` and `rotate` are not needed: a slow server is not given up when the
    /// next one is asked.
    fn apply(&mut self, option: &str) {
        match option {
            "use-vc" => self.transport = DnsTransport::Tcp,
            "edns0" if self.transport == DnsTransport::Udp => self.transport = DnsTransport::Edns,
            "no-aaaa" => self.omits_ipv6 = true,
            _ => {
                let ndots = option.strip_prefix("ndots:").and_then(|number| number.parse().ok());
                self.ndots = ndots.unwrap_or(self.ndots).min(NDOTS_MAX);
            }
        }
    }

    /// The response for exactly this name. Like dig, it uses EDNS.
    ///
    /// # Errors
    /// All servers fail or stay silent.
    pub fn ask(
        &self,
        client: Client<'_>,
        name: &str,
        kind: u16,
    ) -> Result<DnsResponse, ClientError> {
        let transport = match self.transport {
            DnsTransport::Udp | DnsTransport::Edns => DnsTransport::Edns,
            DnsTransport::Tcp => DnsTransport::Tcp,
        };
        Ok(dns_query::ask(client, &self.servers, transport, name, &[kind])?
            .pop()
            .unwrap_or_default())
    }

    /// The addresses of a name; at least one.
    pub fn addresses(&self, client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
        let mut found = self.listed(host.trim_end_matches('.'));
        found.retain(|ip| is_wanted(client, *ip));
        let kinds: &[u16] = match client.transport.family {
            Some(IpFamily::V4) => &[A],
            Some(IpFamily::V6) => &[AAAA],
            None if self.omits_ipv6 => &[A],
            None => &[A, AAAA],
        };
        if !found.is_empty() {
            return Ok(found);
        }
        let mut names = self.candidates(host).into_iter();
        let mut failure = None;
        while found.is_empty() {
            let Some(name) = names.next() else {
                return Err(failure.unwrap_or(ClientError::remote("no such name (NXDOMAIN)")));
            };
            // A name that gets no answer must leave time for the others.
            let left = client.deadline.left();
            let share = match names.len() {
                0 => left,
                _ if name == host => left / 4 * 3,
                _ => left / 2,
            };
            let client = Client { deadline: Deadline::after(share), ..client };
            match dns_query::ask(client, &self.servers, self.transport, &name, kinds) {
                Ok(responses) => {
                    for response in responses.iter().filter(|it| it.code != NXDOMAIN) {
                        found.extend(response.records.iter().flat_map(|it| it.parse::<IpAddr>()));
                        failure.get_or_insert(ClientError::remote("the name has no address"));
                    }
                }
                Err(error) => drop(failure.get_or_insert(error)),
            }
        }
        Ok(found)
    }

    /// The addresses that /etc/hosts has for a name.
    pub fn listed(&self, host: &str) -> Vec<IpAddr> {
        let of_line = |line| {
            let mut words = words(line);
            let address = words.next()?;
            words.any(|name| name.eq_ignore_ascii_case(host)).then(|| address.parse().ok())?
        };
        let mut found: Vec<IpAddr> = self.hosts.lines().filter_map(of_line).collect();
        // RFC 6761, section 6.3.
        if found.is_empty() && host.rsplit('.').next() == Some("localhost") {
            found = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        }
        found
    }

    fn candidates(&self, host: &str) -> Vec<String> {
        if host.ends_with('.') {
            return vec![host.to_owned()];
        }
        let own = if self.searches_own_domain { own_domain() } else { None };
        let domains = self.search.iter().chain(&own);
        let mut names: Vec<_> = domains.map(|domain| format!("{host}.{domain}")).collect();
        let is_first = host.matches('.').count() >= self.ndots;
        names.insert(if is_first { 0 } else { names.len() }, host.to_owned());
        names
    }
}

fn own_domain() -> Option<String> {
    let name = system_file(Path::new("/proc/sys/kernel/hostname")).ok()?;
    Some(name.trim().split_once('.')?.1.to_owned()).filter(|domain| !domain.is_empty())
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(['#', ';']).next().unwrap_or_default().split_whitespace()
}

/// The address of a name server, which may name an interface: `fe80::1%eth0`.
fn server(host: &str) -> Option<SocketAddr> {
    let ip = Address { host, port: 53 }.ip()?;
    if !host.contains('%') {
        return Some(SocketAddr::new(ip, 53));
    }
    let address = format!("[{host}]:53");
    Address::parse(&address).ok()?;
    resolved(&address).ok()?.pop()
}
