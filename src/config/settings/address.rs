//! Addresses as `host:port`: a name, an IPv4 address or an IPv6 address in brackets, and a port
//! from 1 to 65535. Names are not resolved.
//!
//! A link-local IPv6 address is valid on one link, so a machine also needs its interface to that
//! link: `[fe80::1%eth0]:9901` (RFC 4007, section 11). Interfaces are called otherwise on each
//! machine: addresses that several nodes use have none.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The longest name of an interface, in bytes (IFNAMSIZ in linux/if.h).
const INTERFACE_MAX: usize = 15;

/// A valid address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Address<'a> {
    /// The name or IP address, without brackets; after a `%`, the interface of a link-local one.
    pub host: &'a str,
    /// 1 to 65535.
    pub port: u16,
}

/// Why a text is not an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressError {
    /// There is no `:port` at the end.
    NoPort,
    /// The port is not a number from 1 to 65535.
    BadPort,
    /// An IPv6 address without brackets.
    NoBrackets,
    /// The host is empty or neither a name nor an IP address.
    BadHost,
    /// An interface with an address that is not a link-local one.
    NotLinkLocal,
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPort => "it has no port",
            Self::BadPort => "its port is not a number from 1 to 65535",
            Self::NoBrackets => "an IPv6 address needs brackets before its port",
            Self::BadHost => "its host is neither a name nor an IP address",
            Self::NotLinkLocal => "only a link-local address, fe80::…, has an interface after `%`",
        })
    }
}

impl std::error::Error for AddressError {}

impl<'a> Address<'a> {
    /// Parses `host:port` or `[v6]:port`.
    pub fn parse(text: &'a str) -> Result<Self, AddressError> {
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, after) = rest.split_once(']').ok_or(AddressError::BadHost)?;
                check_ipv6(host)?;
                (host, after.strip_prefix(':').ok_or(AddressError::NoPort)?)
            }
            None if check_ipv6(text).is_ok() => return Err(AddressError::NoBrackets),
            None => text.rsplit_once(':').ok_or(AddressError::NoPort)?,
        };
        if !text.starts_with('[') {
            check_host(host)?;
        }
        let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
        match port.parse() {
            Ok(port) if port > 0 && is_number => Ok(Self { host, port }),
            Ok(_) | Err(_) => Err(AddressError::BadPort),
        }
    }

    /// Whether it stands for one machine, not for all addresses of the local one.
    pub fn is_specific(&self) -> bool {
        !self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    /// Whether other machines can use it as it is: it stands for one machine, and names none of its
    /// interfaces.
    pub fn is_for_others(&self) -> bool {
        self.is_specific() && self.interface().is_none()
    }

    /// The IP address, unless the host is a name.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.split('%').next()?.parse().ok()
    }

    /// The interface, by name or number.
    pub fn interface(&self) -> Option<&'a str> {
        self.host.split_once('%').map(|(_, interface)| interface)
    }

    /// The same address for other machines.
    pub fn for_others(&self) -> String {
        let host = self.host.split('%').next().unwrap_or_default();
        let port = self.port;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// `text` with `port` if it is only a host; otherwise `text` as it is.
pub fn with_default_port(text: &str, port: u16) -> String {
    let complete = [format!("{text}:{port}"), format!("[{text}]:{port}")];
    complete.into_iter().find(|it| Address::parse(it).is_ok()).unwrap_or_else(|| text.to_owned())
}

/// Checks an IPv6 address without brackets, perhaps with an interface.
fn check_ipv6(host: &str) -> Result<(), AddressError> {
    let (ip, interface) = match host.split_once('%') {
        Some((ip, interface)) => (ip, Some(interface)),
        None => (host, None),
    };
    let ip: Ipv6Addr = ip.parse().map_err(|_| AddressError::BadHost)?;
    match interface {
        None => Ok(()),
        Some(_) if !ip.is_unicast_link_local() => Err(AddressError::NotLinkLocal),
        Some(name) if is_interface(name) => Ok(()),
        Some(_) => Err(AddressError::BadHost),
    }
}

/// Whether it can name an interface. The kernel allows more characters, but nobody uses them.
fn is_interface(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=INTERFACE_MAX).contains(&name.len()) && name.bytes().all(allowed)
}

/// Checks a host without brackets: an IPv4 address if it looks like one, otherwise a name.
fn check_host(host: &str) -> Result<(), AddressError> {
    if host.parse::<Ipv6Addr>().is_ok() {
        return Err(AddressError::NoBrackets);
    }
    if host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return host.parse::<Ipv4Addr>().map(|_| ()).map_err(|_| AddressError::BadHost);
    }
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| {
        let hyphens_inside = !label.starts_with('-') && !label.ends_with('-');
        (1..=63).contains(&label.len()) && hyphens_inside && label.bytes().all(allowed)
    };
    let is_name =
        host.len() <= 253 && host.strip_suffix('.').unwrap_or(host).split('.').all(is_label);
    if is_name { Ok(()) } else { Err(AddressError::BadHost) }
}
