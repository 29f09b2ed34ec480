//! Lets a follower check which machines on the local network answer for the addresses of services
//! (R266).
//!
//! The check uses ARP or neighbour discovery. It covers only the addresses that a client on the
//! same link would resolve that way: the address must lie in a network of its interface, and that
//! interface must have neighbours. This excludes the routed addresses that most clouds use.
//!
//! Only the master should answer, but a repeater or a virtual network may answer on its behalf. To
//! recognize such a proxy, the follower also queries the master's own IP address. Any machine that
//! answers this query counts as the master.
//!
//! If the master's own address cannot be queried, and only one machine answers for a service
//! address, that machine is assumed to be the master.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use quorate_settings::main_service::COMMAND_LINE;
use quorate_settings::service::{Service, ServiceAddress, host_length};
use quorate_system::interfaces::{Interfaces, NetworkView};
use quorate_system::neighbours::{Announcer, NeighbourQuery, hardware_text};
use quorate_wire::services::AddressAnswers;

/// The maximum number of machines that are reported for one address.
const MACHINES_MAX: usize = 4;

/// Queries the network for the addresses of `services`, and returns which machines have answered.
/// `master` is the master's own IP address, if known, and `term` is its election term.
///
/// The master may have another command line than this node, so `main_addresses` has its addresses for
/// that service (R302).
pub(super) fn ask<'a>(
    services: impl Iterator<Item = &'a Service>,
    main_addresses: &[IpAddr],
    term: u64,
    master: Option<IpAddr>,
) -> io::Result<Vec<AddressAnswers>> {
    // Skip the services whose announcements are switched off.
    let services: Vec<_> = services
        .filter(|service| service.announce.is_some() && !service.addresses.is_empty())
        .collect();
    if services.is_empty() {
        return Ok(Vec::new());
    }

    let view = Interfaces::open()?.view()?;
    let mut service_queries = Vec::new();
    for service in services {
        let addresses = addresses_on_master(service, main_addresses);
        for query in addresses.iter().filter_map(|address| query_for(&view, address)) {
            service_queries.push((&service.name, query));
        }
    }
    if service_queries.is_empty() {
        return Ok(Vec::new());
    }

    // Send all queries together, with the one for the master's own address last. The answers come
    // in the same order.
    let mut queries: Vec<_> = service_queries.iter().map(|(_, query)| *query).collect();
    queries.extend(master.and_then(|ip| query_in_own_network(&view, ip, None)));
    let answers = Announcer::open()?.resolve(&queries)?;
    let master_machines = answers.get(service_queries.len());

    let mut found: Vec<AddressAnswers> = Vec::new();
    for ((service, query), machines) in service_queries.into_iter().zip(&answers) {
        let others = other_machines(machines, master_machines);
        // If several addresses of a service have the same result, report only the first.
        let is_same = |earlier: &AddressAnswers| {
            earlier.service == *service
                && earlier.count == machines.len()
                && earlier.others == others
        };
        if !found.iter().any(is_same) {
            found.push(AddressAnswers {
                term,
                service: service.clone(),
                address: query.ip.to_string(),
                interface: query.interface.name.clone(),
                count: machines.len(),
                others,
            });
        }
    }

    Ok(found)
}

/// Returns the addresses that the master has for `service`. For the service of a command line, these
/// are `main_addresses`, with the prefix length and the interface that this node has for them, if any.
fn addresses_on_master(service: &Service, main_addresses: &[IpAddr]) -> Vec<ServiceAddress> {
    if service.digest != COMMAND_LINE {
        return service.addresses.clone();
    }

    let with_own_options = |&ip: &IpAddr| {
        let bare = ServiceAddress { ip, length: host_length(ip), interface: None, label: None };
        service.addresses.iter().find(|own| own.ip == ip).cloned().unwrap_or(bare)
    };
    main_addresses.iter().map(with_own_options).collect()
}

/// Filters `machines`, the hardware addresses that answered an ARP or neighbour query for a service
/// address. Returns those that may not belong to the master.
///
/// `master_machines` are the hardware addresses that answered for the master's own IP address, or
/// `None` if that address was not queried.
fn other_machines(
    machines: &BTreeSet<[u8; 6]>,
    master_machines: Option<&BTreeSet<[u8; 6]>>,
) -> BTreeSet<String> {
    let others = machines.iter().filter(|machine| match master_machines {
        Some(master_machines) => !master_machines.contains(*machine),
        // The master's hardware address is unknown. If only one machine has answered, assume that
        // it is the master. If several have, report all of them.
        None => machines.len() > 1,
    });
    others.take(MACHINES_MAX).copied().map(hardware_text).collect()
}

/// Returns the ARP or neighbour discovery query for `address`, or `None` if no meaningful answer
/// can be expected.
///
/// Also returns `None` if the address is on this machine or its interface is down, because those
/// problems are reported elsewhere.
fn query_for<'a>(view: &'a NetworkView, address: &ServiceAddress) -> Option<NeighbourQuery<'a>> {
    let ip = address.ip;
    let named = match &address.interface {
        Some(name) => Some(view.named(name)?),
        None => None,
    };

    let query = match query_in_own_network(view, ip, named.map(|interface| interface.index)) {
        Some(query) => query,
        // This machine has no address in the network of `ip`. It can still send a query without a
        // source address, if the service names the interface. A /32 or /128 address is skipped,
        // because it has no local network to query.
        None => {
            if address.length >= host_length(ip) {
                return None;
            }
            NeighbourQuery { interface: named?, ip, source: None }
        }
    };

    let is_here =
        view.addresses.iter().any(|own| own.ip == ip && own.index == query.interface.index);
    let is_usable =
        query.interface.fault().is_none() && query.interface.ethernet_address().is_some();
    (is_usable && !is_here).then_some(query)
}

/// Returns a query for `ip` if this machine has an address in the same network. Considers only the
/// interface `index` if that is given, and otherwise all interfaces.
fn query_in_own_network(
    view: &NetworkView,
    ip: IpAddr,
    index: Option<u32>,
) -> Option<NeighbourQuery<'_>> {
    let own =
        view.addresses.iter().filter(|address| index.is_none_or(|index| address.index == index));
    let own = view.network_of(ip, own.copied())?;
    let interface = view.numbered(own.index).filter(|interface| interface.fault().is_none())?;
    Some(NeighbourQuery { interface, ip, source: Some(own.ip) })
}
