//! The host names that HTTP clients may use to address this node (H54).
//!
//! Checking the `Host` header defends against DNS rebinding, in which a web page reaches this node
//! under the name of the attacker's site. IP addresses are always accepted, because they cannot be
//! rebound.

use std::net::IpAddr;

use quorate_settings::address::{Address, is_loopback};
use quorate_settings::node::NodeSettings;

/// The host names that this node accepts in the `Host` header.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HostAllowlist(Vec<String>);

impl HostAllowlist {
    /// Collects the accepted names: the hosts in node.yaml, the node's name, and
    /// `machine`, which is the machine's host name.
    pub fn of(settings: &NodeSettings, machine: &str) -> Self {
        let addresses =
            [Some(&settings.listen), settings.advertise.as_ref(), settings.http.address()];
        let parsed = addresses.into_iter().flatten().filter_map(|text| Address::parse(text).ok());
        let address_hosts = parsed.map(|address| address.host);

        let own_names = [settings.id.as_str(), machine].into_iter();
        let configured_names = settings.http.hosts.iter().map(String::as_str);
        Self(own_names.chain(configured_names).chain(address_hosts).map(normalize).collect())
    }

    /// Returns whether a request may use the host `name`.
    pub fn admit(&self, name: &str) -> bool {
        name.parse::<IpAddr>().is_ok() || is_loopback(name) || self.0.contains(&normalize(name))
    }
}

/// Converts a host name to lower case, and removes a trailing dot.
fn normalize(name: &str) -> String {
    name.trim_suffix('.').to_ascii_lowercase()
}
