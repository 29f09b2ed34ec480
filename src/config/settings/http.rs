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
    /// Not set: on the default address, unless that is in use.
    #[default]
    Usual,
    /// It does not listen.
    Off,
    /// On this `host:port`; if that fails, the daemon does not start.
    At(String),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HttpSettings {
    /// Where the server listens.
    pub listen: HttpListen,
    /// Further names that are accepted in the `Host` header.
    pub hosts: Vec<String>,
    /// The address for HAProxy's agent-check, as `host:port`.
    pub agent: Option<String>,
    /// The clients that may use `/probe`.
    pub probe_clients: Vec<IpNetwork>,
    pub web: WebListen,
}

impl HttpSettings {
    /// The address of the server, if node.yaml names one.
    pub fn address(&self) -> Option<&String> {
        match &self.listen {
            HttpListen::At(address) => Some(address),
            HttpListen::Usual | HttpListen::Off => None,
        }
    }
}

/// An IP address with a prefix length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IpNetwork(IpAddr, u32);

impl IpNetwork {
    /// Parses `ADDRESS` or `ADDRESS/LENGTH`.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = text.split_once('/').unzip();
        let address: IpAddr = address.unwrap_or(text).parse().ok()?;
        let bits = if address.is_ipv4() { 32 } else { 128 };
        let length = length.map_or(Ok(bits), str::parse).ok()?;
        (length <= bits).then_some(Self(address, length))
    }

    /// Whether `address` belongs to it.
    pub fn contains(self, address: IpAddr) -> bool {
        let common = match (self.0, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            (IpAddr::V6(own), IpAddr::V6(other)) => {
                (own.to_bits() ^ other.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        common >= self.1
    }
}

impl fmt::Display for IpNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.0, self.1)
    }
}

pub(super) fn networks(field: &Field<'_>) -> Result<Vec<IpNetwork>, ConfigError> {
    let mut networks = Vec::new();
    for item in field.items()? {
        let wrong = || item.invalid("an IP address or network", "write one like 10.0.0.0/24");
        networks.push(IpNetwork::parse(item.text()?).ok_or_else(wrong)?);
    }
    Ok(networks)
}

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

pub(super) fn agent(field: &Field<'_>) -> Result<Option<String>, ConfigError> {
    Ok(match listen(field)? {
        HttpListen::At(address) => Some(address),
        HttpListen::Usual | HttpListen::Off => None,
    })
}

/// A host name without a port.
fn host(field: &Field<'_>) -> Result<String, ConfigError> {
    let text = field.text()?;
    match Address::parse(&format!("{text}:1")) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => {
            let words = format!("{} is `{}`: {error}", field.name(), text.escape_debug());
            Err(field.problem(words).hint("write a name without a port, such as shop.example.net"))
        }
    }
}
