//! A stub resolver that follows hosts(5) and resolv.conf(5), and respects a deadline.
//! getaddrinfo(3) is not used because it has no deadline: an unresponsive name server would block
//! the thread beyond the timeout of a probe.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use quorate_health::files::system_file;
use quorate_settings::address::Address;
use quorate_settings::resolve::resolved;
use quorate_system::connect::interleave_families;
use quorate_system::poll::Deadline;

use super::dns_message::{A, AAAA, DnsResponse, NXDOMAIN};
use super::dns_query::DnsTransport;
use super::{Client, ClientError, dns_query};
use crate::settings::transport::IpFamily;

/// The maximum number of name servers that are taken from resolv.conf (`MAXNS` in glibc).
const SERVERS_MAX: usize = 3;
/// The maximum value of the option `ndots` (`RES_MAXNDOTS` in glibc).
const NDOTS_MAX: usize = 15;

/// Resolves `host` to at least one address. IPv4 and IPv6 addresses alternate in the result.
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

/// Looks up the addresses of the name `host`. An alert delivery uses its `fallbacks`, so that it
/// can find its server even while the machine's name resolution fails.
fn look_up(client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
    match &client.context.fallbacks {
        Some(fallbacks) => fallbacks.addresses.resolve(client, host),
        None => Resolver::of(client)?.addresses(client, host),
    }
}

/// Returns whether the `family` setting of the client allows `ip`.
fn is_wanted(client: Client<'_>, ip: IpAddr) -> bool {
    client.transport.family.is_none_or(|family| (family == IpFamily::V4) == ip.is_ipv4())
}

/// The configuration for name lookups, usually from /etc/resolv.conf and /etc/hosts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resolver {
    /// The name servers, in order.
    pub servers: Vec<SocketAddr>,
    /// The search domains, which are appended to a name.
    pub search: Vec<String>,
    /// Whether the domain of this machine's host name is a search domain. That is the default if
    /// resolv.conf has no `search` line.
    pub searches_own_domain: bool,
    /// The option `ndots`. A name with at least this many dots is first tried without a search
    /// domain. Any other name is first tried with the search domains.
    pub ndots: usize,
    /// The transport for address queries, as set by the options `edns0` and `use-vc`.
    pub transport: DnsTransport,
    /// Whether AAAA queries are omitted, as set by the option `no-aaaa`.
    pub omits_ipv6: bool,
    /// The text of /etc/hosts.
    pub hosts: String,
}

impl Resolver {
    /// Returns a resolver that uses only the client's `resolvers`, if it has any. Otherwise reads
    /// the machine's current configuration.
    pub fn of(client: Client<'_>) -> Result<Self, ClientError> {
        if !client.transport.resolvers.is_empty() {
            return Ok(Self { servers: client.transport.resolvers.clone(), ..Self::default() });
        }

        let mut resolver = Self::parse(&system_file(Path::new("/etc/resolv.conf"))?);
        resolver.hosts = system_file(Path::new("/etc/hosts"))?;
        Ok(resolver)
    }

    /// Parses a resolv.conf.
    pub fn parse(text: &str) -> Self {
        let mut resolver = Self { ndots: 1, searches_own_domain: true, ..Self::default() };
        // Unknown keywords and invalid addresses are ignored.
        for mut words in text.lines().map(words) {
            match words.next() {
                Some("nameserver") => resolver.servers.extend(words.next().and_then(server)),
                Some("search" | "domain") => {
                    let domains = words.map(|word| word.trim_matches('.').to_owned());
                    resolver.searches_own_domain = false;
                    resolver.search = domains.filter(|domain| !domain.is_empty()).collect();
                }
                Some("options") => words.for_each(|option| resolver.apply(option)),
                _ => {}
            }
        }

        resolver.servers.truncate(SERVERS_MAX);
        // Without a `nameserver` line, resolv.conf(5) prescribes the name server on this machine.
        if resolver.servers.is_empty() {
            resolver.servers.push((Ipv4Addr::LOCALHOST, 53).into());
        }
        resolver
    }

    /// Applies one option of resolv.conf. The options `timeout`, `attempts` and `rotate` are
    /// ignored. They exist to work around a slow server, and this resolver needs no such help: it
    /// queries the next server while it still waits for the slow one.
    fn apply(&mut self, option: &str) {
        match option {
            "use-vc" => self.transport = DnsTransport::Tcp,
            "edns0" if self.transport == DnsTransport::Udp => self.transport = DnsTransport::Edns,
            "no-aaaa" => self.omits_ipv6 = true,
            _ => {
                // Apply `ndots:N`. Any other option leaves the value unchanged.
                let ndots = option.strip_prefix("ndots:").and_then(|number| number.parse().ok());
                self.ndots = ndots.unwrap_or(self.ndots).min(NDOTS_MAX);
            }
        }
    }

    /// Queries the records of type `kind` for exactly `name`, without search domains. Like `dig`,
    /// it uses EDNS.
    ///
    /// # Errors
    /// Fails if every server reports an error or does not respond.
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

        // There is one response, because only one record type is requested.
        let mut responses = dns_query::ask(client, &self.servers, transport, name, &[kind])?;
        Ok(responses.pop().unwrap_or_default())
    }

    /// Resolves `host` to at least one address, from /etc/hosts or else from the name servers.
    pub fn addresses(&self, client: Client<'_>, host: &str) -> Result<Vec<IpAddr>, ClientError> {
        let mut found = self.listed(host.trim_end_matches('.'));
        found.retain(|ip| is_wanted(client, *ip));
        if !found.is_empty() {
            return Ok(found);
        }

        let kinds: &[u16] = match client.transport.family {
            Some(IpFamily::V4) => &[A],
            Some(IpFamily::V6) => &[AAAA],
            None if self.omits_ipv6 => &[A],
            None => &[A, AAAA],
        };

        // Query one candidate name after another, until one has an address. If none has, report the
        // first failure other than NXDOMAIN, because such a failure is more informative.
        let mut names = self.candidates(host).into_iter();
        let mut failure = None;
        while found.is_empty() {
            let Some(name) = names.next() else {
                return Err(failure.unwrap_or(ClientError::remote("no such name (NXDOMAIN)")));
            };

            // Give this query only a share of the remaining time, so that other candidate names can
            // still be tried if it gets no response. The unmodified `host` gets three quarters, and
            // a name with a search domain gets half. The last candidate gets all that is left.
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
                        // Prepare an error in case the name exists but has no address. It is
                        // reported only if `found` stays empty.
                        failure.get_or_insert(ClientError::remote("the name has no address"));
                    }
                }
                Err(error) => {
                    failure.get_or_insert(error);
                }
            }
        }

        Ok(found)
    }

    /// Returns the addresses that /etc/hosts lists for `host`.
    pub fn listed(&self, host: &str) -> Vec<IpAddr> {
        // Each line consists of an address, followed by its names.
        let mut found: Vec<IpAddr> = Vec::new();
        for line in self.hosts.lines() {
            let mut fields = words(line);
            let Some(address) = fields.next() else { continue };
            if fields.any(|name| name.eq_ignore_ascii_case(host))
                && let Ok(ip) = address.parse::<IpAddr>()
            {
                found.push(ip);
            }
        }

        // `localhost` and its subdomains always resolve to loopback (RFC 6761, section 6.3).
        if found.is_empty() && host.rsplit('.').next() == Some("localhost") {
            found = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        }
        found
    }

    /// Returns the names to query for `host`: the name itself, and the name with each search domain
    /// appended. `ndots` decides whether the name itself comes first or last.
    fn candidates(&self, host: &str) -> Vec<String> {
        // A trailing dot marks a name as complete.
        if host.ends_with('.') {
            return vec![host.to_owned()];
        }

        let own = if self.searches_own_domain { own_domain() } else { None };
        let domains = self.search.iter().chain(&own);
        let mut names: Vec<_> = domains.map(|domain| format!("{host}.{domain}")).collect();

        if host.matches('.').count() >= self.ndots {
            names.insert(0, host.to_owned());
        } else {
            names.push(host.to_owned());
        }
        names
    }
}

/// Returns the domain of this machine's host name, such as `example.net` for `alpha.example.net`.
fn own_domain() -> Option<String> {
    let name = system_file(Path::new("/proc/sys/kernel/hostname")).ok()?;
    let (_host, domain) = name.trim().split_once('.')?;
    if domain.is_empty() { None } else { Some(domain.to_owned()) }
}

/// Splits a line of resolv.conf or /etc/hosts into words, without its comment.
fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(['#', ';']).next().unwrap_or_default().split_whitespace()
}

/// Parses the address of a name server. It may include an interface, as in `fe80::1%eth0`.
fn server(host: &str) -> Option<SocketAddr> {
    let ip = Address { host, port: 53 }.ip()?;
    if !host.contains('%') {
        return Some(SocketAddr::new(ip, 53));
    }

    // Let the system's resolver convert the interface name into an index.
    let address = format!("[{host}]:53");
    Address::parse(&address).ok()?;
    resolved(&address).ok()?.pop()
}
