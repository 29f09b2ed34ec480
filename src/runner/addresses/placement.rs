//! Chooses the interface for each address, and checks whether the address may be added.
//!
//! The results are stored in `Entry::place` and `Entry::refusal`. They depend on the service files,
//! the reserved addresses and the machine's interfaces, so `place_all` must run again whenever one
//! of these changes. Nothing in this file changes the kernel's state.

use std::net::IpAddr;

use quorate_system::interfaces::Interface;
use quorate_system::routes::{Gateway, Route};

use super::{Addresses, Entry, no_interface};

impl Addresses {
    /// Chooses the interface for each address and route, and checks whether each may be added.
    pub(crate) fn place_all(&mut self) {
        for index in 0..self.entries.len() {
            let entry = &self.entries[index];
            let refusal = self.reason_to_refuse(entry);
            let place = self.choose_interface(entry);
            let entry = &mut self.entries[index];
            entry.refusal = refusal;
            entry.place = place;
        }

        self.place_routes();
    }

    /// Returns the reason why the address of `entry` must not be added on this machine, or `None`
    /// if it may be added.
    fn reason_to_refuse(&self, entry: &Entry) -> Option<String> {
        let ip = entry.address.ip;
        if let Some((_, node)) = self.reserved.nodes.iter().find(|(node_ip, _)| *node_ip == ip) {
            let why = format!("{ip} is the address of the node {node}: choose an unused address");
            return Some(why);
        }
        if let Some(why) = self.gateway_refusal(entry) {
            return Some(why);
        }

        let network = self.view.network_of(ip, self.view.addresses.iter().copied());
        if network.is_some_and(|network| is_broadcast_address(ip, network.length)) {
            return Some(format!("{ip} is the broadcast address of its network: choose another"));
        }

        if !self.may_change {
            return Some(format!("cannot add {ip}: it takes root, or CAP_NET_ADMIN"));
        }

        // If several services list the address, it belongs to the first of them.
        let mut same = self.entries.iter().filter(|other| other.address.is_same(&entry.address));
        if let Some(other) = same.clone().find(|other| other.is_configured)
            && other.service != entry.service
        {
            return Some(format!(
                "{ip} belongs to the service {}: remove it from one",
                other.service
            ));
        }

        // If this process has added the address itself, its presence on the machine is not a
        // conflict.
        if same.any(|other| other.held.is_some()) {
            return None;
        }

        // With direct-routing load balancers, administrators put the service address on `lo`
        // themselves. So finding the address on `lo` is no conflict, unless the service is
        // configured to add it there too.
        let is_conflict = |interface: &&Interface| {
            !interface.is_loopback() || entry.address.interface.as_ref() == Some(&interface.name)
        };
        let interface = self.interfaces_with(&entry.address).find(is_conflict)?;
        Some(format!(
            "{ip} is already on {}, and quorate did not add it: choose an unused address, or \
             remove it there",
            interface.name
        ))
    }

    /// Returns an error message if the address of `entry` must not be added because this machine
    /// uses it as a gateway.
    ///
    /// The address is allowed if the service replaces every route through that gateway with a route
    /// of its own. A pair of routers needs this exception. The standby router uses the master's
    /// floating address as its gateway. When the standby becomes master, it takes over that
    /// address, and the service's routes send its traffic elsewhere.
    fn gateway_refusal(&self, entry: &Entry) -> Option<String> {
        let ip = entry.address.ip;
        let has_same_address = |gateway: &&Gateway| {
            // A link-local address on another interface is a different address.
            let interface = gateway.index.and_then(|index| self.view.numbered(index));
            let is_on_other_link = match (entry.address.link(), interface) {
                (Some(name), Some(interface)) => interface.name != name,
                (None, _) | (_, None) => false,
            };
            gateway.ip == ip && !is_on_other_link
        };

        let mut gateways = self.reserved.gateways.iter().filter(has_same_address);
        if gateways.all(|gateway| self.bypasses(&entry.service, gateway)) {
            return None;
        }
        Some(format!(
            "{ip} is the address of a gateway: choose an unused address. If the master is that \
             gateway, give its service a `route` in place of each route through {ip}"
        ))
    }

    /// Returns the index of the interface for the address of `entry`: the interface that `dev`
    /// names, or else the one whose network contains the address.
    fn choose_interface(&self, entry: &Entry) -> Result<u32, String> {
        let ip = entry.address.ip;
        if let Some(name) = &entry.address.interface {
            let interface = self.view.named(name).ok_or_else(|| no_interface(name))?;
            return Ok(interface.index);
        }

        if let Some(network) = self.view.network_of(ip, self.own_addresses().copied()) {
            return Ok(network.index);
        }

        // Keep the service's address on the interface that already has it. The interface is
        // normally found by the machine's own address in the same network, but that address may be
        // missing for a moment, as during a DHCP renewal.
        if let Some(held) = &entry.held
            && self.view.numbered(held.assigned.index).is_some()
        {
            return Ok(held.assigned.index);
        }

        Err(format!("no interface is in the network of {ip}: name one, as in \"{ip} dev eth0\""))
    }

    /// Returns whether `route` can influence which interface is chosen for a service address or
    /// gateway. Routes only break ties, so `route` must lead directly to an address or gateway that
    /// lies in the networks of several interfaces.
    pub(super) fn affects_placement(&self, route: &Route) -> bool {
        route.is_direct() && self.ambiguous().any(|ip| route.has_on_link(ip))
    }

    pub(super) fn has_choice_of_interfaces(&self) -> bool {
        self.ambiguous().next().is_some()
    }

    /// Returns the service addresses and route gateways that could belong on several interfaces:
    /// they specify no interface (`dev`), and they lie in the networks of more than one.
    fn ambiguous(&self) -> impl Iterator<Item = IpAddr> {
        let addresses = self.entries.iter().map(|entry| &entry.address);
        let addresses =
            addresses.filter(|address| address.interface.is_none()).map(|address| address.ip);
        let routes = self.routes.iter().map(|entry| &entry.route);
        let gateways =
            routes.filter(|route| route.interface.is_none()).filter_map(|route| route.gateway);

        addresses.chain(gateways).filter(|ip| self.is_on_several_interfaces(*ip))
    }

    /// Returns whether more than one interface has an address whose network contains `ip`.
    fn is_on_several_interfaces(&self, ip: IpAddr) -> bool {
        let mut networks = self.view.addresses.iter().filter(|network| network.contains(ip));
        let Some(first) = networks.next() else { return false };
        networks.any(|other| other.index != first.index)
    }
}

/// Returns whether `ip` is the broadcast address of an IPv4 network with this prefix length.
fn is_broadcast_address(ip: IpAddr, prefix_length: u8) -> bool {
    let IpAddr::V4(v4) = ip else { return false };
    // A network of one or two addresses has no broadcast address (RFC 3021).
    if prefix_length >= 31 {
        return false;
    }

    let host_mask = u32::MAX >> prefix_length;
    v4.to_bits() & host_mask == host_mask
}
