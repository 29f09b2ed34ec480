//! A route of a service, in the words of ip-route(8).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use quorate_system::interfaces::is_link_local;
use quorate_system::routes::RT_TABLE_MAIN;
use serde::{Deserialize, Serialize};

use super::service::is_interface;

pub const FORM: &str =
    "DESTINATION [via GATEWAY] [dev INTERFACE] [src ADDRESS] [metric NUMBER] [table NUMBER]";
/// `RT_TABLE_LOCAL` of linux/rtnetlink.h, which the kernel maintains.
const LOCAL_TABLE: u32 = 255;

/// The runner's record stores routes, so later releases have to read this form.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceRoute {
    pub destination: IpAddr,
    pub length: u8,
    pub gateway: Option<IpAddr>,
    pub interface: Option<String>,
    pub source: Option<IpAddr>,
    pub metric: u32,
    pub table: u32,
}

impl ServiceRoute {
    /// Whether only one of the two would be used.
    pub fn competes_with(&self, other: &Self) -> bool {
        let key = |it: &Self| (it.destination, it.length, it.metric, it.table);
        key(self) == key(other)
    }

    /// The destination, as `ip route` shows it.
    pub fn target(&self) -> String {
        match (self.destination, self.length) {
            (IpAddr::V4(_), 0) => "default".to_owned(),
            (ip, length) => format!("{ip}/{length}"),
        }
    }
}

/// The lowest metric of a family. The kernel takes an IPv6 metric of zero for 1024.
fn first_metric(ip: IpAddr) -> u32 {
    u32::from(ip.is_ipv6())
}

impl std::str::FromStr for ServiceRoute {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let first = words.next().unwrap_or_default();
        let network = (first != "default").then(|| network(first)).transpose()?;
        let [mut via, mut dev, mut src, mut metric, mut table] = [None; 5];
        while let Some(word) = words.next() {
            let place = match word {
                "via" => &mut via,
                "dev" => &mut dev,
                "src" => &mut src,
                "metric" => &mut metric,
                "table" => &mut table,
                _ => return Err(format!("unknown word `{}`", word.escape_debug())),
            };
            let value = words.next().ok_or_else(|| format!("`{word}` needs a value"))?;
            if place.replace(value).is_some() {
                return Err(format!("`{word}` is given twice"));
            }
        }
        let gateway = host("via", via)?;
        let source = host("src", src)?;
        let everything = match gateway.or(source) {
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Some(IpAddr::V4(_)) | None => Ipv4Addr::UNSPECIFIED.into(),
        };
        let (destination, length) = network.unwrap_or((everything, 0));
        if gateway.iter().chain(&source).any(|it| it.is_ipv4() != destination.is_ipv4()) {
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
        let table =
            table.filter(|it| *it != "main").map_or(Some(RT_TABLE_MAIN), |it| it.parse().ok());
        let table = table.filter(|it| ![0, LOCAL_TABLE].contains(it));
        Ok(Self {
            destination,
            length,
            gateway,
            interface: dev.map(str::to_owned),
            source,
            metric: metric.max(first_metric(destination)),
            table: table.ok_or("`table` needs `main`, or a number other than 0 and 255")?,
        })
    }
}

fn network(word: &str) -> Result<(IpAddr, u8), String> {
    let (ip, length) = word.split_once('/').map_or((word, None), |(ip, it)| (ip, Some(it)));
    let ip: IpAddr = ip.parse().map_err(|_| "it does not begin with a network or `default`")?;
    let (most, zeros) = match ip {
        IpAddr::V4(ip) => (32, ip.to_bits().trailing_zeros()),
        IpAddr::V6(ip) => (128, ip.to_bits().trailing_zeros()),
    };
    let length = length.map_or(Some(most), |it| it.parse().ok().filter(|it| *it <= most));
    let length: u8 = length.ok_or_else(|| format!("the length must be 0 to {most}"))?;
    if zeros < u32::from(most - length) {
        return Err(format!("{ip} is not the first address of a /{length} network"));
    }
    Ok((ip, length))
}

fn host(word: &str, value: Option<&str>) -> Result<Option<IpAddr>, String> {
    let is_host = |ip: &IpAddr| !ip.is_unspecified() && !ip.is_multicast();
    let parse = |value: &str| {
        value.parse().ok().filter(is_host).ok_or_else(|| format!("`{word}` needs an IP address"))
    };
    value.map(parse).transpose()
}

impl fmt::Display for ServiceRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.target())?;
        self.gateway.iter().try_for_each(|ip| write!(f, " via {ip}"))?;
        self.interface.iter().try_for_each(|name| write!(f, " dev {name}"))?;
        self.source.iter().try_for_each(|ip| write!(f, " src {ip}"))?;
        if self.metric != first_metric(self.destination) {
            write!(f, " metric {}", self.metric)?;
        }
        if self.table != RT_TABLE_MAIN {
            write!(f, " table {}", self.table)?;
        }
        Ok(())
    }
}
