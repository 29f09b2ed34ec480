//! The words in a spreadsheet's column of types, such as `Ping` and `Port`.

use std::net::Ipv6Addr;

use super::foreign::is_among;
use super::urls;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CheckType {
    /// The cell is empty, or only says that the target is a website.
    Web,
    Http,
    /// A request whose answer must have a certain text.
    Keyword,
    Ping,
    Tcp,
    Tls,
    /// A type of check that needs more than a target.
    Unsupported,
    Unknown,
}

const WORDS: [(&str, CheckType); 7] = [
    ("https http(s) http/s http/https", CheckType::Web),
    ("http", CheckType::Http),
    ("keyword", CheckType::Keyword),
    ("ping icmp", CheckType::Ping),
    ("port tcp", CheckType::Tcp),
    ("tls ssl", CheckType::Tls),
    ("dns udp heartbeat push cron", CheckType::Unsupported),
];
/// These could as well be the name of a check.
const WEB_WORDS: &str = "web website site url";

/// Whether `cell` is nothing but a type.
pub(super) fn is_type(cell: &str) -> bool {
    let is_known = |word: &str| WORDS.iter().any(|(words, _)| is_among(word, words));
    cell.split_whitespace().all(is_known)
}

impl CheckType {
    pub(super) fn of(cell: &str) -> Self {
        if cell.is_empty() || is_among(cell, WEB_WORDS) {
            return Self::Web;
        }
        // The later type is the more specific one, as in `HTTP(s) - Keyword` and `TCP Ping`.
        let has = |words: &str| cell.split([' ', '-', '_']).any(|word| is_among(word, words));
        WORDS.iter().rfind(|(words, _)| has(words)).map_or(Self::Unknown, |(_, kind)| *kind)
    }

    /// Whether a column of ports completes its target.
    pub(super) fn has_port(self) -> bool {
        matches!(self, Self::Tcp | Self::Tls)
    }

    /// `target` with the scheme of this type, or why there is no such check.
    pub(super) fn url(self, target: &str, port: Option<&str>) -> Result<String, &'static str> {
        let address = urls::name_of(target);
        let address = address.split('/').next().unwrap_or_default();
        let split =
            address.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']'));
        let (host, own) = split.map_or((address, None), |(host, own)| (host, Some(own)));
        if port.is_some_and(|it| it.parse::<u16>().is_err()) {
            return Err("its port is not one number: write a row for each port");
        }
        if port.zip(own).is_some_and(|(port, own)| port != own) {
            return Err("its target and the column of ports have different ports: remove one");
        }
        let bracketed =
            host.parse::<Ipv6Addr>().map_or_else(|_| host.into(), |_| format!("[{host}]"));
        let has_scheme = target.contains("://");
        match (self, port.or(own)) {
            _ if target.is_empty() => Ok(String::new()),
            (Self::Http, _) if !has_scheme && !target.contains(' ') => {
                Ok(format!("http://{target}"))
            }
            (Self::Unknown, _) if !has_scheme => {
                Err("its type is not HTTP, Ping, Port or TLS: change it, or write a whole URL")
            }
            (Self::Web | Self::Http | Self::Keyword | Self::Unknown, _) => Ok(target.to_owned()),
            (Self::Ping, _) => Ok(format!("ping://{host}")),
            (Self::Tcp, Some(port)) => Ok(format!("tcp://{bracketed}:{port}")),
            (Self::Tcp, None) => Err("its type needs a port: write HOST:PORT"),
            (Self::Tls, port) => Ok(format!("tls://{bracketed}:{}", port.unwrap_or("443"))),
            (Self::Unsupported, _) => {
                Err("its type needs more settings than a list has: use quorate check add")
            }
        }
    }
}
