//! Other spellings of URLs, addresses, hosts and mail addresses, and of the bytes that are sent.

use super::Entries;
use crate::settings::host_port::HostPort;
use crate::settings::yaml::YamlNode;
use crate::wire::http::percent_decoded;

/// The types of DNS records that a check can ask for, with their numbers.
pub const RECORD_TYPES: [(&str, u16); 17] = [
    ("A", 1),
    ("AAAA", 28),
    ("CNAME", 5),
    ("MX", 15),
    ("NS", 2),
    ("PTR", 12),
    ("SOA", 6),
    ("SRV", 33),
    ("TXT", 16),
    ("CAA", 257),
    ("HTTPS", 65),
    ("SVCB", 64),
    ("TLSA", 52),
    ("SSHFP", 44),
    ("DS", 43),
    ("DNSKEY", 48),
    ("NAPTR", 35),
];

/// A scheme, its port or zero (IANA's registry), and the keys whose address may have it.
const SCHEMES: [(&str, u16, &str); 15] = [
    ("tcp", 0, "tcp tls"),
    ("udp", 0, "udp server resolvers"),
    ("tls", 0, "tls"),
    ("ssl", 0, "tls"),
    ("http", 80, "tcp"),
    ("https", 443, "tcp tls"),
    ("ssh", 22, "tcp"),
    ("smtp", 0, "tcp server"),
    ("smtps", 465, "tcp tls server"),
    ("imaps", 993, "tcp tls"),
    ("ldaps", 636, "tcp tls"),
    ("postgres", 5432, "tcp"),
    ("postgresql", 5432, "tcp"),
    ("mysql", 3306, "tcp"),
    ("redis", 6379, "tcp"),
];

/// Adds a missing scheme: HTTP for a check or a proxy, as curl does. Other URLs may carry secrets,
/// and get HTTPS if they name a domain without a port.
pub(super) fn url(key: &str, text: &str) -> Option<String> {
    let bare = unwrapped(text);
    let (scheme, authority, _) = parts(bare);
    if !scheme.is_empty() {
        return (bare != text.trim()).then(|| bare.to_owned());
    }
    let HostPort { host, port } = HostPort::parse(authority, Some(1)).ok()?;
    let is_domain = port == 1 && host.contains('.') && host.contains(char::is_alphabetic);
    let scheme = match key {
        "http" if [443, 8443].contains(&port) => "https",
        "http" | "proxy" => "http",
        _ if is_domain => "https",
        _ => return None,
    };
    Some(format!("{scheme}://{bare}"))
}

/// `HOST:PORT` from a URL, or from `HOST PORT` as for netcat.
pub(super) fn address(key: &str, text: &str) -> Option<String> {
    let (scheme, authority, rest) = parts(unwrapped(text));
    if scheme.is_empty() {
        let joined = authority.replacen(' ', ":", 1);
        return (has_no_length(rest) && HostPort::parse(&joined, Some(1)).is_ok())
            .then_some(joined);
    }
    let fits = |(own, _, keys): &&(&str, u16, &str)| {
        own.eq_ignore_ascii_case(scheme) && keys.split(' ').any(|it| it == key)
    };
    let port = SCHEMES.iter().find(fits)?.1;
    // A mail server needs the login, and uses TLS from the start only on that port.
    if key == "server"
        && (authority.contains('@') || port > 0 && with_port(authority, port).is_none())
    {
        return None;
    }
    let authority = authority.rsplit('@').next()?;
    Some(with_port(authority, port).unwrap_or_else(|| authority.to_owned()))
}

/// The host of a URL.
pub(super) fn host(_: &str, text: &str) -> Option<String> {
    let bare = unwrapped(text);
    let (scheme, authority, rest) = parts(bare);
    if scheme.is_empty() {
        return Some(if rest == "/" { authority } else { bare }.to_owned());
    }
    HostPort::parse(authority.rsplit('@').next()?, Some(1)).ok().map(|it| it.host)
}

/// The address in `Ops <ops@example.net>` and `mailto:ops@example.net`.
pub(super) fn mailbox(_: &str, text: &str) -> Option<String> {
    let (name, address) = text.split_at(text.find('<').unwrap_or(0));
    let address = unwrapped(address);
    (!name.contains('@')).then(|| address.strip_prefix("mailto:").unwrap_or(address).to_owned())
}

/// Replaces `entries` with those of `text`, if that is like dig's `example.net MX @192.0.2.53`.
pub(super) fn query(text: &str, entries: &mut Entries) {
    let mut found = Entries::new();
    for word in text.split_whitespace() {
        let is_type = RECORD_TYPES.iter().any(|(name, _)| name.eq_ignore_ascii_case(word));
        let key = if word.starts_with('@') {
            "server"
        } else if is_type {
            "type"
        } else {
            "name"
        };
        if super::index(&found, key).is_some() {
            return;
        }
        found.push((key.to_owned(), YamlNode::Text(word.trim_start_matches('@').to_owned())));
    }
    if found.len() > 1 {
        *entries = found;
    }
}

/// The URL or address `text` with `port`; none if it has another one.
pub(super) fn with_port(text: &str, port: u16) -> Option<String> {
    let (_, authority, rest) = parts(text);
    let address = HostPort::parse(authority, Some(port)).ok().filter(|it| it.port == port)?;
    Some(format!("{}{address}{rest}", &text[..text.len() - authority.len() - rest.len()]))
}

/// `text` with the characters that `\r`, `\n`, `\t` and `\x1b` stand for, if it has a line end that
/// is written so, or begins with such a byte. Within JSON, or beside a real line end, they
/// are meant as they are.
pub(super) fn unescaped(text: &str) -> Option<String> {
    let ends_line = text.ends_with("\\n") || text.ends_with("\\r") || text.contains("\\r\\n");
    if !ends_line && !text.starts_with("\\x") || text.contains(['\r', '\n']) {
        return None;
    }
    let json_end = if text.starts_with(['{', '[']) { text.rfind(['}', ']']) } else { None };
    let (json, rest) = text.split_at(json_end.unwrap_or(0));
    let mut parts = rest.split('\\');
    let mut result = format!("{json}{}", parts.next()?);
    for part in parts {
        let (byte, length) = match part.bytes().next()? {
            b'r' => (b'\r', 1),
            b'n' => (b'\n', 1),
            b't' => (b'\t', 1),
            b'x' => (
                u8::from_str_radix(part.get(1..3)?, 16)
                    .ok()
                    .filter(|it| it.is_ascii() && *it != b'\\')?,
                3,
            ),
            _ => return None,
        };
        result.push(byte.into());
        result += &part[length..];
    }
    Some(result)
}

/// Without the spaces, quotes and angle brackets that were copied with it.
fn unwrapped(text: &str) -> &str {
    let is_around = |c: char| c.is_whitespace() || "\"'“”<>\u{200b}".contains(c);
    let text = text.trim().trim_end_matches('\u{200b}');
    if text.starts_with(is_around) { text.trim_matches(is_around) } else { text }
}

/// The scheme or nothing, the authority, and the rest.
pub(in crate::settings) fn parts(text: &str) -> (&str, &str, &str) {
    let split = text.split_once("://").filter(|(scheme, _)| !scheme.contains(['/', '?', '.']));
    let (scheme, rest) = split.unwrap_or(("", text));
    let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    (scheme, authority, rest)
}

/// Whether `rest` is a path, and not the length of a network's prefix.
fn has_no_length(rest: &str) -> bool {
    !rest.trim_start_matches(['/', '#']).starts_with(|c: char| c.is_ascii_digit())
}

/// The first and the last status of a range.
pub fn statuses(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let end = |text: &str, any| text.trim().to_ascii_lowercase().replace("xx", any).parse().ok();
    let first = end(first, "00")?;
    let last = end(last, "99")?;
    (100 <= first && first <= last && last < 1000).then_some((first, last))
}

/// `url` without its login, and the user and the password of that; none if it has no login.
pub fn split_login(url: &str) -> Option<[String; 3]> {
    let (scheme, rest) = url.split_once("://")?;
    let (login, _) = rest.split(['/', '?', '#']).next()?.rsplit_once('@')?;
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let plain = format!("{scheme}://{}", &rest[login.len() + 1..]);
    Some([plain, percent_decoded(user), percent_decoded(password)])
}
