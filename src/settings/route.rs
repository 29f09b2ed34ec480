//! Parses and formats the routes of a service, in the syntax of ip-route(8).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use quorate_system::interfaces::is_link_local;
use quorate_system::routes::RT_TABLE_MAIN;
use serde::{Deserialize, Serialize};

use super::service::is_interface;

/// The syntax of a route, as shown in error messages.
pub const FORM: &str =
    "DESTINATION [via GATEWAY] [dev INTERFACE] [src ADDRESS] [metric NUMBER] [table NUMBER]";
/// The routing table that the kernel maintains itself (`RT_TABLE_LOCAL` in linux/rtnetlink.h).
const LOCAL_TABLE: u32 = 255;

/// A route that a service adds on the master. The service runner stores routes on disk, so later
/// releases must be able to read the serialized form.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceRoute {
    pub destination: IpAddr,
    /// The prefix length of `destination`, in bits.
    pub length: u8,
    pub gateway: Option<IpAddr>,
    pub interface: Option<String>,
    pub source: Option<IpAddr>,
    pub metric: u32,
    pub table: u32,
}

impl ServiceRoute {
    /// Returns whether both routes have the same destination, metric and table, so that the kernel
    /// would use only one of them.
    pub fn competes_with(&self, other: &Self) -> bool {
        let key = |route: &Self| (route.destination, route.length, route.metric, route.table);
        key(self) == key(other)
    }

    /// Formats the destination as `ip route` does.
    pub fn target(&self) -> String {
        match (self.destination, self.length) {
            (IpAddr::V4(_), 0) => "default".to_owned(),
            (ip, length) => format!("{ip}/{length}"),
        }
    }
}

/// Returns the lowest usable metric for the address family of `ip`. That is 1 for IPv6, where the
/// kernel replaces a metric of 0 by 1024.
fn lowest_metric(ip: IpAddr) -> u32 {
    u32::from(ip.is_ipv6())
}

impl std::str::FromStr for ServiceRoute {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let first = words.next().unwrap_or_default();
        let network = if first == "default" { None } else { Some(parse_network(first)?) };

        // Collect the value that follows each keyword.
        let mut via: Option<&str> = None;
        let mut dev: Option<&str> = None;
        let mut src: Option<&str> = None;
        let mut metric: Option<&str> = None;
        let mut table: Option<&str> = None;
        while let Some(word) = words.next() {
            let slot = match word {
                "via" => &mut via,
                "dev" => &mut dev,
                "src" => &mut src,
                "metric" => &mut metric,
                "table" => &mut table,
                _ => return Err(format!("unknown word `{}`", word.escape_debug())),
            };
            let value = words.next().ok_or_else(|| format!("`{word}` needs a value"))?;
            if slot.replace(value).is_some() {
                return Err(format!("`{word}` is given twice"));
            }
        }

        let gateway = parse_host("via", via)?;
        let source = parse_host("src", src)?;
        // The destination `default` takes its address family from the gateway or the source.
        let unspecified = match gateway.or(source) {
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Some(IpAddr::V4(_)) | None => Ipv4Addr::UNSPECIFIED.into(),
        };
        let (destination, length) = network.unwrap_or((unspecified, 0));
        if gateway.iter().chain(&source).any(|ip| ip.is_ipv4() != destination.is_ipv4()) {
            return Err("it mixes IPv4 and IPv6".into());
        }

        match (dev, gateway) {
            (Some(name), _) if !is_interface(name) => {
                return Err("`dev` needs the name of an interface".into());
            }
            (None, None) => return Err("it needs `via` or `dev`".into()),
            (None, Some(ip)) if is_link_local(ip) => {
                return Err("a link-local gateway needs `dev`".into());
            }
            (Some(_), _) | (None, Some(_)) => {}
        }

        let metric: u32 =
            metric.map_or(Ok(0), str::parse).map_err(|_| "`metric` needs a number")?;
        let table = match table {
            None | Some("main") => Some(RT_TABLE_MAIN),
            Some(number) => number.parse::<u32>().ok(),
        };
        // Reject table 0, which means "unspecified", and the kernel's own `local` table.
        let table = table.filter(|number| ![0, LOCAL_TABLE].contains(number));

        Ok(Self {
            destination,
            length,
            gateway,
            interface: dev.map(str::to_owned),
            source,
            metric: metric.max(lowest_metric(destination)),
            table: table.ok_or("`table` needs `main`, or a number other than 0 and 255")?,
        })
    }
}

/// Parses `ADDRESS[/LENGTH]` into a network address and its prefix length.
fn parse_network(word: &str) -> Result<(IpAddr, u8), String> {
    let (ip, length) = match word.split_once('/') {
        Some((ip, length)) => (ip, Some(length)),
        None => (word, None),
    };
    let ip: IpAddr = ip.parse().map_err(|_| "it does not begin with a network or `default`")?;

    let (length_max, trailing_zeros) = match ip {
        IpAddr::V4(ip) => (32, ip.to_bits().trailing_zeros()),
        IpAddr::V6(ip) => (128, ip.to_bits().trailing_zeros()),
    };

    let length = match length {
        Some(digits) => digits.parse::<u8>().ok().filter(|bits| *bits <= length_max),
        None => Some(length_max),
    };
    let length: u8 = length.ok_or_else(|| format!("the length must be 0 to {length_max}"))?;

    // All bits after the prefix must be zero.
    if trailing_zeros < u32::from(length_max - length) {
        return Err(format!("{ip} is not the first address of a /{length} network"));
    }
    Ok((ip, length))
}

/// Parses the unicast address that follows the keyword `word`, if the route has that keyword.
fn parse_host(word: &str, value: Option<&str>) -> Result<Option<IpAddr>, String> {
    let is_host = |ip: &IpAddr| !ip.is_unspecified() && !ip.is_multicast();
    let parse = |value: &str| {
        value.parse().ok().filter(is_host).ok_or_else(|| format!("`{word}` needs an IP address"))
    };
    value.map(parse).transpose()
}

impl fmt::Display for ServiceRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.target())?;
        if let Some(ip) = &self.gateway {
            write!(f, " via {ip}")?;
        }
        if let Some(name) = &self.interface {
            write!(f, " dev {name}")?;
        }
        if let Some(ip) = &self.source {
            write!(f, " src {ip}")?;
        }
        if self.metric != lowest_metric(self.destination) {
            write!(f, " metric {}", self.metric)?;
        }
        if self.table != RT_TABLE_MAIN {
            write!(f, " table {}", self.table)?;
        }
        Ok(())
    }
}
