//! Finds outages that could not be reported, because every contact depends on the host that would
//! be down. An example is a check of the mail server whose only contact is an email address on that
//! server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_alerting::config::{CheckMode, CheckPolicy};
use quorate_protocol::text::Name;
use quorate_settings::address::is_private;
use quorate_settings::host_port::HostPort;
use quorate_settings::names;

use super::routes::ContactRoute;
use crate::settings::{Check, Monitoring, place};

/// The network locations of the contacts, the voters and the services.
pub struct AlertTopology<'a> {
    pub settings: &'a Monitoring,
    /// The network routes (proxy and server) by which each contact is reached. Paused contacts are
    /// left out. A list is empty if the routes are unknown.
    pub contacts: BTreeMap<Name, Vec<ContactRoute>>,
    /// The routes to the receiver of the heartbeat.
    pub heartbeat: Vec<ContactRoute>,
    /// The name and the host of each voter.
    pub voters: Vec<(&'a str, &'a str)>,
    /// One pair of service name and address for each address of each service.
    pub services: Vec<(&'a str, &'a str)>,
    /// Resolves a host name. Returns an empty list if the addresses are unknown.
    pub resolve: &'a dyn Fn(&str) -> Vec<IpAddr>,
}

/// A host that may fail.
#[derive(Clone, Copy)]
struct Target<'a> {
    host: &'a str,
    /// The port that is monitored, if any.
    port: Option<u16>,
}

impl AlertTopology<'_> {
    /// Returns warnings about outages that could not be reported, because every contact to be
    /// alerted depends on the failed host. Outages with the same set of contacts share one warning,
    /// which names the hosts concerned.
    pub fn unreportable_outages(&self) -> Vec<String> {
        let config = &self.settings.config;

        // `missed` collects the outages for which no alert could be delivered, grouped by the
        // contacts that should get the alert. Each outage is a pair: what has failed (a check, node
        // or service), and its host.
        let mut missed = BTreeMap::<_, Vec<(String, String)>>::new();
        let mut add_if_missed = |subject: String, notify: &[Name], target: Target<'_>| {
            let contacts = self.with_fallbacks(notify);
            let depends_on_target = |name: &&str| self.all_need(&self.contacts[*name], target);
            if !contacts.is_empty() && contacts.iter().all(depends_on_target) {
                missed.entry(contacts).or_default().push((subject, target.host.to_owned()));
            }
        };

        for check in &self.settings.checks {
            let policy = &config.checks[&check.name];
            if let Some(target) = target_of(check).filter(|it| !self.is_exempt(policy, *it)) {
                add_if_missed(check.name.to_string(), &policy.notify, target);
            }
        }

        // If the cluster also sends alerts when one of its own voters or services is lost, test
        // whether those alerts could be delivered too.
        if config.watch.nodes.is_some() {
            // Skip a cluster with a single voter. If that voter fails, no node is left to send an
            // alert, whatever the contacts are.
            if self.voters.len() > 1 {
                for &(name, host) in &self.voters {
                    let target = Target { host, port: None };
                    add_if_missed(format!("node {name}"), &config.watch.notify, target);
                }
            }
            for &(name, host) in &self.services {
                let target = Target { host, port: None };
                add_if_missed(format!("service {name}"), &config.watch.notify, target);
            }
        }

        let sentences = missed.into_iter().map(|(contacts, outages)| {
            let subjects: Vec<_> = outages.iter().map(|(subject, _)| subject.as_str()).collect();
            let hosts: BTreeSet<_> = outages.iter().map(|(_, host)| host.as_str()).collect();
            let hosts = Vec::from_iter(hosts);

            let subjects = names::abridged(&subjects, subjects.len());
            let contacts = names::abridged(&contacts, contacts.len());
            let hosts = names::abridged(&hosts, hosts.len());
            format!(
                "an outage of {subjects} may not be reported until it is over: every contact \
                 ({contacts}) needs {hosts}"
            )
        });
        sentences.chain(self.heartbeat_within_cluster()).collect()
    }

    /// Returns a warning if the heartbeat is sent to a service of this cluster, or to its only
    /// voter. The heartbeat's receiver is meant to raise an alarm when the cluster fails, and
    /// cannot do so if it fails together with the cluster.
    fn heartbeat_within_cluster(&self) -> Option<String> {
        let server = &self.heartbeat.first()?.server.host;
        let only_voter = if self.voters.len() == 1 { self.voters.first() } else { None };
        let mut cluster_hosts = self.services.iter().chain(only_voter);
        let (name, _) = cluster_hosts
            .find(|(_, host)| !self.is_loopback(server) && self.is_on(server, host))?;
        Some(format!(
            "`heartbeat` goes to the address of {name}, and cannot report the loss of this cluster; \
             use a receiver outside of it"
        ))
    }

    /// Returns the contacts in `notify` and, recursively, their fallback contacts (`otherwise`).
    /// Paused contacts are left out.
    fn with_fallbacks(&self, notify: &[Name]) -> Vec<&str> {
        let mut found = Vec::new();
        let mut pending = notify.iter().collect::<Vec<_>>();
        while let Some(name) = pending.pop() {
            // Skip paused contacts, which are missing from `self.contacts`. Also skip contacts that
            // were already found, because fallbacks may form a cycle.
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

    /// Whether to skip the check with `policy` when looking for undeliverable alerts. An alert is
    /// undeliverable if all contacts of a check depend on the very host that the check monitors.
    fn is_exempt(&self, policy: &CheckPolicy, Target { host, port }: Target<'_>) -> bool {
        if policy.is_paused {
            return true;
        }

        // Exempt a check that `needs` another check of the same host, such as a web check that
        // needs a ping check. If the host fails, only the ping check alerts, so a warning about the
        // ping check is enough.
        //
        // Do not exempt the web check if a contact is reached through the very port that it
        // monitors. If only that port fails, the ping check stays up, and the web check's own alert
        // cannot be delivered.
        let needed = policy.needs.iter().filter(|it| !self.settings.config.checks[*it].is_paused);
        let mut needed_targets = needed.filter_map(|name| target_of(self.settings.check(name)?));
        let mut contact_hops = self.contacts.values().flatten().flat_map(hops);
        if needed_targets.any(|it| it.host == host)
            && !contact_hops.any(|hop| Some(hop.port) == port && self.is_on(&hop.host, host))
        {
            return true;
        }

        // A check of a loopback address monitors the probing node itself. If that node fails,
        // another voter can still send the alert, so no warning is needed. This holds only if each
        // incident of the check concerns a single node.
        let is_for_one_node = policy.mode == CheckMode::EachNode || policy.nodes.len() == 1;
        is_for_one_node && self.voters.len() > 1 && self.is_loopback(host)
    }

    /// Returns whether all `routes` to a contact would fail together with the monitored target. An
    /// empty `routes` means that the routes are unknown, and gives false.
    fn all_need(&self, routes: &[ContactRoute], Target { host, port }: Target<'_>) -> bool {
        // A hop is a server or proxy on the way to a contact. `is_target` says whether a hop would
        // fail together with the monitored target. That is normally true for every hop on the
        // target's host.
        //
        // The exception is a hop on the machine that sends the alert (`is_sender`): one with a
        // loopback address, or on the cluster's only voter. If an alert is being sent, that machine
        // is up. So such a hop fails with the target only if it uses the monitored port.
        let is_sender = |hop: &HostPort| {
            self.is_loopback(&hop.host)
                || matches!(self.voters[..], [(_, only)] if self.is_on(&hop.host, only))
        };
        let is_target = |hop: &HostPort| {
            (Some(hop.port) == port || !is_sender(hop)) && self.is_on(&hop.host, host)
        };

        !routes.is_empty() && routes.iter().all(|route| hops(route).any(is_target))
    }

    /// Returns whether `server` runs on the machine `host`. Two different host names that resolve
    /// to the same public address do not count as one machine, because they may just share a
    /// content delivery network.
    fn is_on(&self, server: &str, host: &str) -> bool {
        if server.trim_end_matches('.').eq_ignore_ascii_case(host.trim_end_matches('.')) {
            return true;
        }

        let server_ips = self.addresses(server);
        let has_literal = [server, host].iter().any(|it| it.parse::<IpAddr>().is_ok());
        let are_public_names = !has_literal && !server_ips.iter().any(is_private);
        if server_ips.is_empty() || are_public_names {
            return false;
        }

        // The server runs on the host if it has IPv4 addresses and all of them belong to the host,
        // or if the same is true for IPv6.
        //
        // One shared address is not enough. The server's other addresses may belong to a second
        // machine, which could deliver the message while the host is down.
        let host_ips = self.addresses(host);
        host_ips.iter().any(|shared| {
            let mut same_family = server_ips.iter().filter(|ip| ip.is_ipv4() == shared.is_ipv4());
            server_ips.contains(shared) && same_family.all(|ip| host_ips.contains(ip))
        })
    }

    fn is_loopback(&self, host: &str) -> bool {
        self.addresses(host).iter().any(IpAddr::is_loopback)
    }

    fn addresses(&self, host: &str) -> Vec<IpAddr> {
        host.parse().map_or_else(|_| (self.resolve)(host), |ip| vec![ip])
    }
}

/// Returns the hosts that `route` passes through: the proxy, if any, and the server.
fn hops(route: &ContactRoute) -> impl Iterator<Item = &HostPort> {
    route.proxy.iter().chain([&route.server])
}

/// Returns the host whose failure would take `check` down, if the check names one. Returns `None`
/// for an inverted check, which is up when its target fails.
fn target_of(check: &Check) -> Option<Target<'_>> {
    let probe = check.probe.as_ref().filter(|probe| !probe.is_inverted)?;
    let (host, port) = place::address_of(probe)?;
    Some(Target { host, port })
}
