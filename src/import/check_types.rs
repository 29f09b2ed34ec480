//! Interprets the type column of an imported spreadsheet, which holds values such as `Ping` and
//! `Port`.

use std::net::Ipv6Addr;
use std::num::NonZeroU16;

use quorate_settings::masks;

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

/// Returns `url` with `port`, the value of the port column. Returns `None` if the URL takes no port,
/// or contradicts that port. A bare host stands for an HTTPS URL.
pub(super) fn with_port(url: &str, port: &str) -> Option<String> {
    let port = port.parse::<NonZeroU16>().ok()?.get();
    if url.contains([' ', '<', '(']) || !urls::is_target(url) {
        return None;
    }

    let (scheme, rest) = url.split_once("://").unwrap_or(("https", url));
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    if let (_, Some(own_port)) = split_port(authority.rsplit('@').next()?) {
        return (own_port.parse() == Ok(port)).then(|| url.to_owned());
    }

    match (scheme.to_ascii_lowercase().as_str(), port) {
        ("http", 80) | ("https", 443) => Some(url.to_owned()),
        ("http", 443) | ("https", 80) => None,
        ("http" | "https" | "tcp" | "tls", _) => {
            Some(format!("{scheme}://{authority}:{port}{path}"))
        }
        _ => None,
    }
}

/// Splits `address` into its host and its port.
fn split_port(address: &str) -> (&str, Option<&str>) {
    // A colon starts the port, unless it is part of an IPv6 address without brackets.
    match address.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
        Some(_) | None => (address, None),
    }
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

    /// Returns the type of a row that names none. A bare host with a port such as 5432 is unlikely
    /// to be a website.
    pub(super) fn implied_by(target: &str, port: Option<&str>) -> Self {
        match port.and_then(|port| port.parse::<u16>().ok()) {
            Some(80) => Self::Http,
            Some(0 | 443) | None => Self::Web,
            Some(_) if target.contains(['/', ' ']) => Self::Web,
            Some(_) => Self::Tcp,
        }
    }

    /// Whether the target of this type consists of a host and a port.
    pub(super) fn has_port(self) -> bool {
        matches!(self, Self::Tcp | Self::Tls)
    }

    /// Turns `target` into a URL with the scheme of this type. `port` is the value of the port
    /// column. Returns an error message if the row cannot become a check.
    pub(super) fn url(self, target: &str, port: Option<&str>) -> Result<String, &'static str> {
        let address = urls::name_of(target);
        let address = address.split('/').next().unwrap_or_default();
        let (host, target_port) = split_port(address);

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
                let url = format!("http://{target}");
                if masks::in_words(std::slice::from_ref(&url)).is_empty() {
                    Ok(url)
                } else {
                    Err("its URL has a secret, but no scheme: write https:// or http://")
                }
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
