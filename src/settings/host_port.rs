//! The host and port of a target that quorate connects to, such as a monitored server. Unlike the
//! address of a node, a target may have an international domain name.

use std::fmt;
use std::net::Ipv6Addr;

use super::address::{Address, AddressError};
use super::error::ConfigError;
use super::extension::{self, NEEDS_FULL_BUILD};
use super::reader::Field;

/// An arbitrary default port, for cases in which only the host matters.
const ANY_PORT: Option<u16> = Some(1);

/// A host name or IP address, together with a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostPort {
    /// The host name or IP address. An IPv6 address is stored without brackets.
    pub host: String,
    pub port: u16,
}

impl HostPort {
    /// Parses `host:port`, or `host` if there is a `default` port. An international name is
    /// converted to ASCII.
    pub fn parse(text: &str, default: Option<u16>) -> Result<Self, String> {
        if text.contains("://") {
            return Err("it is a URL, whose scheme does not fit this key".into());
        }
        if !text.is_ascii() && !extension::is_full() {
            return Err(format!("an international name {NEEDS_FULL_BUILD}"));
        }

        let (name, colon_and_port) = text.split_at(text.rfind(':').unwrap_or(text.len()));
        let Some(host) = ascii_name(name) else {
            // The host is not a domain name, so it is either an IP address or invalid. The parser
            // for node addresses handles both.
            return Self::parse_as_node_address(text, default);
        };

        // The name is already validated, so only the port is left to parse. The parser needs a
        // host, so pass the dummy name `a`.
        let Self { port, .. } =
            Self::parse_as_node_address(&format!("a{colon_and_port}"), default)?;
        Ok(Self { host, port })
    }

    /// Parses `text` by the rules for node addresses. `default` is used if `text` has no port.
    fn parse_as_node_address(text: &str, default: Option<u16>) -> Result<Self, String> {
        let complete = match (Address::parse(text), default) {
            (_, Some(port)) if text.parse::<Ipv6Addr>().is_ok() => format!("[{text}]:{port}"),
            (Err(AddressError::NoPort), Some(port)) => format!("{text}:{port}"),
            _ => text.to_owned(),
        };

        match Address::parse(&complete) {
            Ok(address) if address.interface().is_some() => {
                Err("it names an interface of one machine".into())
            }
            Ok(Address { host, port }) => Ok(Self { host: host.to_ascii_lowercase(), port }),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Parses a field that holds `host:port`, or `host` if there is a `default` port.
    pub fn read(field: &Field<'_>, default: Option<u16>) -> Result<Self, ConfigError> {
        Self::parse(field.text()?, default).map_err(|why| {
            field
                .problem(format!("{} is not an address: {why}", field.name()))
                .hint("write host:port, such as \"db.example.net:5432\" or \"[2001:db8::1]:443\"")
        })
    }

    /// Parses a field that holds a host name or IP address without a port.
    pub fn host(field: &Field<'_>) -> Result<String, ConfigError> {
        let text = field.text()?;
        // An IPv6 address has several colons, so it can have a port only after a closing bracket.
        let has_port = text.matches(':').count() == 1 || text.contains("]:");
        if !has_port && let Ok(found) = Self::parse(text, ANY_PORT) {
            return Ok(found.host);
        }
        Err(field.invalid("a host", "write a name or an IP address, without a scheme or port"))
    }
}

/// Converts a domain name to lowercase ASCII as browsers do (UTS 46). Returns `None` if `text` is
/// not a valid name.
///
/// A label may begin or end with a hyphen, because some hosting services issue such names.
pub fn ascii_name(text: &str) -> Option<String> {
    let name = if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        (extension::installed()?.international_name)(text)?
    };

    // DNS limits a label to 63 bytes, and a whole name to 253. A text of only digits and dots is
    // rejected, because it would be taken for an IPv4 address.
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_allowed);
    let is_name = name.len() <= 253
        && !name.starts_with('-')
        && name.split_terminator('.').all(is_label)
        && name.contains(|it: char| it != '.' && !it.is_ascii_digit());
    is_name.then_some(name)
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Address { host: &self.host, port: self.port }.for_others())
    }
}
