//! HTTP settings in node.yaml: the listening addresses, and the accepted host names.

use std::fmt;
use std::net::IpAddr;

use super::address::Address;
use super::error::ConfigError;
use super::reader::Field;
use super::web::WebListen;

/// Default address of the HTTP server.
pub const HTTP_DEFAULT: &str = "127.0.0.1:9902";

/// Where the HTTP server listens.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum HttpListen {
    /// `http` is not set. The server listens on the default address, unless that address is in use.
    #[default]
    Usual,
    /// The server is disabled.
    Off,
    /// The server listens on this `host:port`. If it cannot bind the address, the daemon warns and
    /// keeps trying.
    At(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HttpSettings {
    /// Where the server listens.
    pub listen: HttpListen,
    /// Additional host names that the server accepts in the `Host` header.
    pub hosts: Vec<String>,
    /// The address for HAProxy's agent-check, as `host:port`.
    pub agent: Option<String>,
    /// The clients that may use `/probe`.
    pub probe_clients: Vec<IpNetwork>,
    /// Whether and how this node serves the web interface.
    pub web: WebListen,
}

impl HttpSettings {
    /// Returns the server's address, if node.yaml sets one explicitly.
    pub fn address(&self) -> Option<&String> {
        match &self.listen {
            HttpListen::At(address) => Some(address),
            HttpListen::Usual | HttpListen::Off => None,
        }
    }
}

/// An IP network, given as an address and a prefix length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IpNetwork(IpAddr, u32);

impl IpNetwork {
    /// Parses `ADDRESS` or `ADDRESS/LENGTH`.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;

        // Without a prefix length, the network consists of this one address.
        let bits: u32 = if address.is_ipv4() { 32 } else { 128 };
        let length: u32 = match length {
            Some(length) => length.parse().ok()?,
            None => bits,
        };
        (length <= bits).then_some(Self(address, length))
    }

    /// Returns whether `address` is in this network.
    pub fn contains(self, address: IpAddr) -> bool {
        let Self(network, prefix_length) = self;
        let common_prefix_bits = match (network, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        common_prefix_bits >= prefix_length
    }
}

impl fmt::Display for IpNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(network, prefix_length) = self;
        write!(f, "{network}/{prefix_length}")
    }
}

/// Parses `probe_clients`, a list of IP addresses and networks.
pub(super) fn networks(field: &Field<'_>) -> Result<Vec<IpNetwork>, ConfigError> {
    let mut networks = Vec::new();
    for item in field.items()? {
        let invalid = || item.invalid("an IP address or network", "write one like 10.0.0.0/24");
        networks.push(IpNetwork::parse(item.text()?).ok_or_else(invalid)?);
    }
    Ok(networks)
}

/// Parses a listening address, which is `host:port` or `off`.
pub(super) fn listen(field: &Field<'_>) -> Result<HttpListen, ConfigError> {
    if field.is_off() {
        return Ok(HttpListen::Off);
    }

    let hint = format!("write host:port, such as {HTTP_DEFAULT}, or off");
    field.address().map_err(|problem| problem.hint(hint))?;
    Ok(HttpListen::At(field.text()?.to_owned()))
}

/// Parses `http_hosts`.
pub(super) fn hosts(field: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    field.items()?.iter().map(host).collect()
}

/// Parses `agent`, the address on which HAProxy's agent-check is answered. Returns `None` for
/// `off`.
pub(super) fn agent(field: &Field<'_>) -> Result<Option<String>, ConfigError> {
    Ok(match listen(field)? {
        HttpListen::At(address) => Some(address),
        HttpListen::Usual | HttpListen::Off => None,
    })
}

/// Parses a host name, which must not have a port.
fn host(field: &Field<'_>) -> Result<String, ConfigError> {
    let text = field.text()?;
    match check_host(text) {
        Ok(()) => Ok(text.to_owned()),
        Err(error) => {
            let message = format!("{} is `{}`: {error}", field.name(), text.escape_debug());
            Err(field
                .problem(message)
                .hint("write a name without a port, such as shop.example.net"))
        }
    }
}

/// Checks one name of `http_hosts`, and returns the reason if it is invalid.
pub fn check_host(name: &str) -> Result<(), String> {
    // Append an arbitrary port, so that the parser for addresses can validate the host.
    Address::parse(&format!("{name}:1")).map(drop).map_err(|error| error.to_string())
}
