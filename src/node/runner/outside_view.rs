//! Which machines answer for the addresses of services, as a follower sees it (R266).
//!
//! An address is asked for only where a client of that network would do the same: it lies in a
//! network of its interface, and that has neighbours. A routed address, as in most clouds, is not.
//!
//! The master's own address is asked for too. A repeater or a virtual network may answer in the name
//! of other machines, and whatever answers for the master's own address stands for the master.
//! If that address cannot be asked for, a single answer may come from such a proxy.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use quorate_config::settings::service::{Service, ServiceAddress};
use quorate_config::wire::services::AddressAnswers;
use quorate_system::interfaces::{Interfaces, NetworkView};
use quorate_system::neighbours::{Announcer, NeighbourQuery, hardware_text};

/// How many machines are reported for one address.
const MACHINES_MAX: usize = 4;

/// The answers for the addresses of `services`. `master` is the address of the master of `term`.
pub(super) fn ask<'a>(
    services: impl Iterator<Item = &'a Service>,
    term: u64,
    master: Option<IpAddr>,
) -> io::Result<Vec<AddressAnswers>> {
    let services: Vec<_> =
        services.filter(|it| it.announce.is_some() && !it.addresses.is_empty()).collect();
    if services.is_empty() {
        return Ok(Vec::new());
    }
    let view = Interfaces::open()?.view()?;
    let mut names = Vec::new();
    let mut queries = Vec::new();
    for service in services {
        queries.extend(service.addresses.iter().filter_map(|it| query_for(&view, it)));
        names.resize(queries.len(), &service.name);
    }
    if queries.is_empty() {
        return Ok(Vec::new());
    }
    queries.extend(master.and_then(|ip| query_in_own_network(&view, ip, None)));
    let answers = Announcer::open()?.resolve(&queries)?;
    let of_master = answers.get(names.len());
    let mut found: Vec<AddressAnswers> = Vec::new();
    for ((service, query), machines) in names.into_iter().zip(&queries).zip(&answers) {
        let others = other_machines(machines, of_master);
        let is_same = |it: &AddressAnswers| {
            it.service == *service && it.count == machines.len() && it.others == others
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

/// Those of `machines` that may be others than the master. `of_master` have answered for the
/// master's own address, if that was asked for.
fn other_machines(
    machines: &BTreeSet<[u8; 6]>,
    of_master: Option<&BTreeSet<[u8; 6]>>,
) -> BTreeSet<String> {
    let others = machines.iter().filter(|machine| match of_master {
        Some(of_master) => !of_master.contains(*machine),
        None => machines.len() > 1,
    });
    others.take(MACHINES_MAX).copied().map(hardware_text).collect()
}

/// None if no answer is to be expected. An address that is on this machine, or whose interface has a
/// fault, is an obstacle already.
fn query_for<'a>(view: &'a NetworkView, address: &ServiceAddress) -> Option<NeighbourQuery<'a>> {
    let ip = address.ip;
    let named =
        address.interface.as_ref().map(|name| view.named(name).ok_or(())).transpose().ok()?;
    let has_network = address.length < if ip.is_ipv4() { 32 } else { 128 };
    let without_source = if has_network { named } else { None };
    let query = query_in_own_network(view, ip, named.map(|it| it.index))
        .or(without_source.map(|interface| NeighbourQuery { interface, ip, source: None }))?;
    let is_here = view.addresses.iter().any(|it| it.ip == ip && it.index == query.interface.index);
    let is_usable =
        query.interface.fault().is_none() && query.interface.ethernet_address().is_some();
    (is_usable && !is_here).then_some(query)
}

/// On the interface with that `index`, or else on any.
fn query_in_own_network(
    view: &NetworkView,
    ip: IpAddr,
    index: Option<u32>,
) -> Option<NeighbourQuery<'_>> {
    let own = view.addresses.iter().filter(|it| index.is_none_or(|index| it.index == index));
    let own = view.network_of(ip, own.copied())?;
    let interface = view.numbered(own.index).filter(|it| it.fault().is_none())?;
    Some(NeighbourQuery { interface, ip, source: Some(own.ip) })
}
