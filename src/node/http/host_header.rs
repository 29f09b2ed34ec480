//! Host names by which HTTP clients may address this node (H54). With DNS rebinding, a page of
//! another site reaches this address under that site's name, and is refused. IP addresses are
//! always accepted, since no page can be bound to one.

use std::net::IpAddr;

use quorate_config::settings::address::Address;
use quorate_config::settings::node::NodeSettings;

/// Names that every machine has for itself.
const LOOPBACK: [&str; 3] = ["localhost", "ip6-localhost", "ip6-loopback"];

/// The accepted names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HostAllowlist(Vec<String>);

impl HostAllowlist {
    /// The names in node.yaml, the node's own, and `machine`, the machine's host name.
    pub fn of(settings: &NodeSettings, machine: &str) -> Self {
        let http = settings.http.address();
        let addresses = [Some(&settings.listen), settings.advertise.as_ref(), http];
        let found = addresses.into_iter().flatten().filter_map(|text| Address::parse(text).ok());
        let names = [settings.id.as_str(), machine].into_iter().chain(LOOPBACK);
        let names = names.chain(settings.http.hosts.iter().map(String::as_str));
        Self(names.chain(found.map(|address| address.host)).map(plain).collect())
    }

    /// Whether `name` is accepted.
    pub fn admit(&self, name: &str) -> bool {
        name.parse::<IpAddr>().is_ok() || self.0.contains(&plain(name))
    }
}

/// The normalized form of a name.
fn plain(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}
