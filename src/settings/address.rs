//! Parses and validates addresses of the form `host:port`. The host is a name, an IPv4 address, or
//! an IPv6 address in brackets. The port is between 1 and 65535. Names are not resolved.
//!
//! A link-local IPv6 address is valid on only one link, so a machine must also know which of its
//! interfaces to use: `[fe80::1%eth0]:9901` (RFC 4007, section 11). Interface names differ between
//! machines, so an address that several nodes share must not include one.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The maximum length of an interface name in bytes: `IFNAMSIZ` in linux/if.h, minus the
/// terminating NUL.
const INTERFACE_MAX: usize = 15;

/// A valid address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Address<'a> {
    /// The host name or IP address, without brackets. A link-local address may be followed by `%`
    /// and an interface.
    pub host: &'a str,
    /// The port, which is never 0.
    pub port: u16,
}

/// The reason why a text is not a valid address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressError {
    /// There is no `:port` at the end.
    NoPort,
    /// The text is a number.
    OnlyPort,
    /// The text begins with a scheme, such as `http://`.
    Url,
    /// The text has a prefix length or a path.
    Slash,
    /// The port is not a number from 1 to 65535.
    BadPort,
    /// An IPv6 address without brackets.
    NoBrackets,
    /// The host is empty or neither a name nor an IP address.
    BadHost,
    /// An interface is given for an address that is not link-local.
    NotLinkLocal,
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPort => "it has no port",
            Self::OnlyPort => "it is only a port, and needs a host and `:` before it",
            Self::Url => "it is a URL, so leave out `://` and the scheme before it",
            Self::Slash => "it has a prefix length or a path, so leave out `/` and what follows",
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
        if text.contains("://") {
            return Err(AddressError::Url);
        }
        if text.contains('/') {
            return Err(AddressError::Slash);
        }
        if text.parse::<u16>().is_ok() {
            return Err(AddressError::OnlyPort);
        }

        let (host, port) = if let Some(rest) = text.strip_prefix('[') {
            let (host, after) = rest.split_once(']').ok_or(AddressError::BadHost)?;
            check_ipv6(host)?;
            (host, after.strip_prefix(':').ok_or(AddressError::NoPort)?)
        } else if check_ipv6(text).is_ok() {
            return Err(AddressError::NoBrackets);
        } else {
            let Some((host, port)) = text.rsplit_once(':') else {
                // The missing port is the reason only if a port would make the address valid.
                check_host(text)?;
                return Err(AddressError::NoPort);
            };
            check_host(host)?;
            (host, port)
        };

        // `parse` alone would also accept a leading `+`.
        let is_number = port.bytes().all(|byte| byte.is_ascii_digit());
        match port.parse() {
            Ok(port) if port > 0 && is_number => Ok(Self { host, port }),
            Ok(_) | Err(_) => Err(AddressError::BadPort),
        }
    }

    /// Returns whether the host identifies one machine, as opposed to a wildcard such as `0.0.0.0`.
    pub fn is_specific(&self) -> bool {
        !self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    /// Returns whether other machines can use this address unchanged: it is not a wildcard, and
    /// does not include an interface.
    pub fn is_for_others(&self) -> bool {
        self.is_specific() && self.interface().is_none()
    }

    /// Returns the IP address, or `None` if the host is a name.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.split('%').next()?.parse().ok()
    }

    /// Returns the interface name or number after the `%`, if there is one.
    pub fn interface(&self) -> Option<&'a str> {
        self.host.split_once('%').map(|(_, interface)| interface)
    }

    /// Formats the address without its interface, so that other machines can use it.
    pub fn for_others(&self) -> String {
        let host = self.host.split('%').next().unwrap_or_default();
        let port = self.port;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

/// Returns whether `host`, a name or an IP address, means the machine that connects to it. Linux
/// treats a connection to the unspecified address like one to loopback.
pub fn is_loopback(host: &str) -> bool {
    if let Ok(ip) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
        return ip.to_canonical().is_loopback() || ip.is_unspecified();
    }
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    name.ends_with(".localhost")
        || ["localhost", "localhost.localdomain", "ip6-localhost", "ip6-loopback"].contains(&&*name)
}

/// Returns whether only programs on the same machine can reach `address`, which is `host:port`.
pub fn is_loopback_address(address: &str) -> bool {
    Address::parse(address).is_ok_and(|it| is_loopback(it.host))
}

/// Returns whether `ip` is not routed on the internet.
pub fn is_private(ip: &IpAddr) -> bool {
    match ip.to_canonical() {
        // Overlay networks use the range 100.64.0.0/10.
        IpAddr::V4(ip) => {
            ip.is_loopback()
                || ip.is_private()
                || ip.is_link_local()
                || matches!(ip.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

/// Appends `port` to `text` if `text` is a host without a port. Otherwise returns `text` unchanged.
pub fn with_default_port(text: &str, port: u16) -> String {
    // The second candidate is for an IPv6 address, which needs brackets before its port.
    let candidates = [format!("{text}:{port}"), format!("[{text}]:{port}")];
    let valid = candidates.into_iter().find(|it| Address::parse(it).is_ok());
    valid.unwrap_or_else(|| text.to_owned())
}

/// Validates an IPv6 address that has no brackets, and may be followed by `%` and an interface.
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

/// Returns whether `name` is a valid interface name. The kernel allows more characters than this,
/// but they are not used in practice.
fn is_interface(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=INTERFACE_MAX).contains(&name.len()) && name.bytes().all(allowed)
}

/// Validates a host that is not in brackets. A host that consists only of digits and dots must be
/// an IPv4 address. Any other host must be a DNS name.
fn check_host(host: &str) -> Result<(), AddressError> {
    if host.parse::<Ipv6Addr>().is_ok() {
        return Err(AddressError::NoBrackets);
    }
    if host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return host.parse::<Ipv4Addr>().map(|_| ()).map_err(|_| AddressError::BadHost);
    }

    // DNS limits a label to 63 bytes, and a whole name to 253.
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_label = |label: &str| {
        let hyphens_inside = !label.starts_with('-') && !label.ends_with('-');
        (1..=63).contains(&label.len()) && hyphens_inside && label.bytes().all(allowed)
    };

    let is_name = host.len() <= 253 && host.trim_suffix('.').split('.').all(is_label);
    if is_name { Ok(()) } else { Err(AddressError::BadHost) }
}
