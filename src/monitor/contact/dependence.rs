//! Which outages could not be reported, because every contact needs what would be down.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_config::settings::host_port::HostPort;
use quorate_config::settings::names;
use quorate_probe::settings::probes::ProbeTarget;
use quorate_protocol::text::Name;

use super::routes::ContactRoute;
use crate::settings::{Check, Monitoring};

/// Where the contacts and the cluster are.
pub struct AlertTopology<'a> {
    pub settings: &'a Monitoring,
    /// The routes of the contacts that are not paused; empty if they are unknown.
    pub contacts: BTreeMap<Name, Vec<ContactRoute>>,
    pub heartbeat: Vec<ContactRoute>,
    /// The name and the host of each voter.
    pub voters: Vec<(&'a str, &'a str)>,
    /// The name of a service, with each of its addresses.
    pub services: Vec<(&'a str, &'a str)>,
    /// The addresses of a name; empty if they are unknown.
    pub resolve: &'a dyn Fn(&str) -> Vec<IpAddr>,
}

/// A host that may fail, and the port that is watched on it.
type Target<'a> = (&'a str, Option<u16>);

impl AlertTopology<'_> {
    /// One sentence for each set of contacts, with the hosts that they need.
    pub fn unreportable_outages(&self) -> Vec<String> {
        let config = &self.settings.config;
        let mut found = BTreeMap::<_, Vec<(String, String)>>::new();
        let mut add = |subject: String, notify: &[Name], target: Target<'_>| {
            let contacts = self.with_fallbacks(notify);
            let needs_it = |name: &&str| self.all_need(&self.contacts[*name], target);
            if !contacts.is_empty() && contacts.iter().all(needs_it) {
                found.entry(contacts).or_default().push((subject, target.0.to_owned()));
            }
        };
        for check in &self.settings.checks {
            let policy = &config.checks[&check.name];
            if let Some(target) = target_of(check).filter(|it| !self.is_exempt(policy, *it)) {
                add(check.name.to_string(), &policy.notify, target);
            }
        }
        if config.watch.nodes.is_some() {
            // No node is left to report the loss of the only one.
            if self.voters.len() > 1 {
                for (name, host) in &self.voters {
                    add(format!("node {name}"), &config.watch.notify, (host, None));
                }
            }
            for (name, host) in &self.services {
                add(format!("service {name}"), &config.watch.notify, (host, None));
            }
        }
        let sentences = found.into_iter().map(|(contacts, outages)| {
            let subjects: Vec<_> = outages.iter().map(|(subject, _)| subject.as_str()).collect();
            let hosts: BTreeSet<_> = outages.iter().map(|(_, host)| host.as_str()).collect();
            let [subjects, contacts, hosts] = [subjects, contacts, Vec::from_iter(hosts)]
                .map(|it| names::abridged(&it, it.len()));
            format!(
                "an outage of {subjects} may not be reported until it is over: every contact \
                 ({contacts}) needs {hosts}"
            )
        });
        sentences.chain(self.heartbeat_within_cluster()).collect()
    }

    fn heartbeat_within_cluster(&self) -> Option<String> {
        let server = &self.heartbeat.first()?.server.host;
        let only_voter = if self.voters.len() == 1 { self.voters.first() } else { None };
        let mut own = self.services.iter().chain(only_voter);
        let (name, _) = own.find(|it| !self.is_loopback(server) && self.is_on(server, it.1))?;
        Some(format!(
            "`heartbeat` goes to the address of {name}, and cannot report the loss of this cluster; \
             use a receiver outside of it"
        ))
    }

    /// The contacts of `notify` that are not paused, and those that `otherwise` leads to.
    fn with_fallbacks(&self, notify: &[Name]) -> Vec<&str> {
        let mut found = Vec::new();
        let mut pending = notify.iter().collect::<Vec<_>>();
        while let Some(name) = pending.pop() {
            if let Some((name, _)) = self.contacts.get_key_value(name)
                && !found.contains(&&**name)
            {
                found.push(&**name);
                pending.extend(&self.settings.config.contacts[name].otherwise);
            }
        }
        found.sort_unstable();
        found
    }

    /// Whether the check would not alert if its host failed, or another voter would send.
    fn is_exempt(&self, policy: &CheckPolicy, (host, port): Target<'_>) -> bool {
        let needed = policy.needs.iter().filter(|it| !self.settings.config.checks[*it].is_paused);
        let mut needed = needed.filter_map(|name| target_of(self.settings.check(name)?));
        let mut hops = self.contacts.values().flatten().flat_map(hops);
        let is_for_one_node = policy.mode == CheckMode::EachNode || policy.nodes.len() == 1;
        policy.is_paused
            || needed.any(|it| it.0 == host)
                && !hops.any(|hop| Some(hop.port) == port && self.is_on(&hop.host, host))
            || is_for_one_node && self.voters.len() > 1 && self.is_loopback(host)
    }

    fn all_need(&self, routes: &[ContactRoute], (host, port): Target<'_>) -> bool {
        // The machine of the sender is up, so only the same server on it counts.
        let is_sender = |hop: &HostPort| {
            self.is_loopback(&hop.host)
                || matches!(self.voters[..], [(_, only)] if self.is_on(&hop.host, only))
        };
        let is_target = |hop: &HostPort| {
            (Some(hop.port) == port || !is_sender(hop)) && self.is_on(&hop.host, host)
        };
        !routes.is_empty() && routes.iter().all(|route| hops(route).any(is_target))
    }

    /// Whether `server` is on the machine `host`. Two names with the same public address may only
    /// share a content delivery network.
    fn is_on(&self, server: &str, host: &str) -> bool {
        if server.trim_end_matches('.').eq_ignore_ascii_case(host.trim_end_matches('.')) {
            return true;
        }
        let has_literal = [server, host].iter().any(|it| it.parse::<IpAddr>().is_ok());
        let own = self.addresses(server);
        if own.is_empty() || !has_literal && !own.iter().any(is_private) {
            return false;
        }
        // A machine has one address in each family; further ones belong to other machines.
        let theirs = self.addresses(host);
        theirs.iter().any(|it| {
            own.contains(it)
                && own.iter().all(|ip| ip.is_ipv4() != it.is_ipv4() || theirs.contains(ip))
        })
    }

    fn is_loopback(&self, host: &str) -> bool {
        self.addresses(host).iter().any(IpAddr::is_loopback)
    }

    fn addresses(&self, host: &str) -> Vec<IpAddr> {
        host.parse().map_or_else(|_| (self.resolve)(host), |ip| vec![ip])
    }
}

fn hops(route: &ContactRoute) -> impl Iterator<Item = &HostPort> {
    route.proxy.iter().chain([&route.server])
}

fn is_private(ip: &IpAddr) -> bool {
    ip.is_loopback()
        || match ip {
            // The second range is 100.64.0.0/10, which overlay networks use.
            IpAddr::V4(ip) => ip.is_private() || matches!(ip.octets(), [100, 64..128, ..]),
            IpAddr::V6(ip) => ip.is_unique_local(),
        }
}

/// The host whose failure takes `check` down, if it names one.
fn target_of(check: &Check) -> Option<Target<'_>> {
    let address = match &check.probe.as_ref().filter(|probe| !probe.is_inverted)?.target {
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
