//! The host and port of a target. Unlike the address of a node, it may have an international name.

use std::fmt;
use std::net::Ipv6Addr;

use super::address::{Address, AddressError};
use super::error::ConfigError;
use super::extension::{self, NEEDS_FULL_BUILD};
use super::keys::Release;
use super::reader::Field;

/// A name or an IP address, and a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostPort {
    /// Without brackets.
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
        let (name, port) = text.split_at(text.rfind(':').unwrap_or(text.len()));
        match ascii_name(name) {
            Some(host) => Ok(Self { host, ..Self::as_node(&format!("a{port}"), default)? }),
            None => Self::as_node(text, default),
        }
    }

    /// Whether releases before 0.9, which have only the rules for nodes, accept it.
    pub fn is_traditional(text: &str) -> bool {
        Self::as_node(text, Some(1)).is_ok()
    }

    fn as_node(text: &str, default: Option<u16>) -> Result<Self, String> {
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

    pub fn read(field: &Field<'_>, default: Option<u16>) -> Result<Self, ConfigError> {
        Self::parse(Self::text_of(field)?, default).map_err(|why| {
            field
                .problem(format!("{} is not an address: {why}", field.name()))
                .hint("write host:port, such as \"db.example.net:5432\" or \"[2001:db8::1]:443\"")
        })
    }

    /// A host without a port.
    pub fn host(field: &Field<'_>) -> Result<String, ConfigError> {
        let text = Self::text_of(field)?;
        let has_port = text.matches(':').count() == 1 || text.contains("]:");
        if !has_port && let Ok(found) = Self::parse(text, Some(1)) {
            return Ok(found.host);
        }
        Err(field.invalid("a host", "write a name or an IP address, without a scheme or port"))
    }

    pub fn text_of<'a>(field: &'a Field<'_>) -> Result<&'a str, ConfigError> {
        let text = field.text()?;
        if !Self::is_traditional(text) {
            field.requires(Release::V0_9);
        }
        Ok(text)
    }
}

/// A domain name in lower case and ASCII, converted as browsers do (UTS 46); `None` if it is not
/// a name. A label may begin or end with a hyphen, as some hosting services issue them.
pub fn ascii_name(text: &str) -> Option<String> {
    let name = match text.is_ascii() {
        true => text.to_ascii_lowercase(),
        false => (extension::installed()?.international_name)(text)?,
    };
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
