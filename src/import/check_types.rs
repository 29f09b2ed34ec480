//! Interprets the type column of an imported spreadsheet, which holds values such as `Ping` and
//! `Port`.

use std::net::Ipv6Addr;

use super::foreign::is_among;
use super::urls;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CheckType {
    /// A website. The spreadsheet cell is empty, or holds a word such as `website` or `https`.
    Web,
    Http,
    /// An HTTP request whose response must contain a certain text.
    Keyword,
    Ping,
    Tcp,
    Tls,
    /// A known type of check that cannot be imported, because it needs more settings than a target.
    Unsupported,
    Unknown,
}

/// The words for each type, separated by spaces.
const WORDS: [(&str, CheckType); 7] = [
    ("https http(s) http/s http/https", CheckType::Web),
    ("http", CheckType::Http),
    ("keyword", CheckType::Keyword),
    ("ping icmp", CheckType::Ping),
    ("port tcp", CheckType::Tcp),
    ("tls ssl", CheckType::Tls),
    ("dns udp heartbeat push cron", CheckType::Unsupported),
];
/// Generic words that mean `CheckType::Web`. They are kept out of `WORDS`, because that table is
/// also used to guess which column holds the types. A cell such as `website` could just as well be
/// in the column of names.
const WEB_WORDS: &str = "web website site url";

/// Whether every word in `cell` is the name of a check type.
pub(super) fn is_type(cell: &str) -> bool {
    let is_known = |word: &str| WORDS.iter().any(|(words, _)| is_among(word, words));
    cell.split_whitespace().all(is_known)
}

impl CheckType {
    /// Returns the type that `cell`, a cell of the type column, names.
    pub(super) fn of(cell: &str) -> Self {
        if cell.is_empty() || is_among(cell, WEB_WORDS) {
            return Self::Web;
        }
        // If the cell mentions several types, take the one that comes last in `WORDS`, which is the
        // more specific. For example, `HTTP(s) - Keyword` gives `Keyword`, and `TCP Ping` gives
        // `Tcp`.
        let is_mentioned =
            |words: &str| cell.split([' ', '-', '_']).any(|word| is_among(word, words));
        let found = WORDS.iter().rfind(|(words, _)| is_mentioned(words));
        found.map_or(Self::Unknown, |(_, kind)| *kind)
    }

    /// Whether this type takes a port, which the spreadsheet may have in a separate column.
    pub(super) fn has_port(self) -> bool {
        matches!(self, Self::Tcp | Self::Tls)
    }

    /// Turns `target` into a URL with the scheme of this type. `port` is the value of the port
    /// column. Returns an error message if the row cannot become a check.
    pub(super) fn url(self, target: &str, port: Option<&str>) -> Result<String, &'static str> {
        let address = urls::name_of(target);
        let address = address.split('/').next().unwrap_or_default();
        // A colon starts the port, unless it is part of an IPv6 address without brackets.
        let (host, target_port) = match address.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
            Some(_) | None => (address, None),
        };

        if port.is_some_and(|port| port.parse::<u16>().is_err()) {
            return Err("its port is not one number: write a row for each port");
        }
        if port.is_some() && target_port.is_some() && port != target_port {
            return Err("its target and the column of ports have different ports: remove one");
        }

        let bracketed =
            if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host.to_owned() };
        let has_scheme = target.contains("://");

        match (self, port.or(target_port)) {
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
