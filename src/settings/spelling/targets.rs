//! Normalizes alternative spellings of URLs, network addresses, host names and mail addresses, and
//! of the data that a probe sends.

use super::Entries;
use crate::duration;
use crate::host_port::HostPort;
use crate::percent_encoding::percent_decoded;
use crate::yaml::YamlNode;

/// A placeholder that is passed to `HostPort::parse` as the default port, so that a host without a
/// port is accepted.
const NO_PORT: u16 = 1;

/// The DNS record types that a check can query, with their numeric codes.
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

/// A URL scheme that is accepted in front of a `HOST:PORT` address.
struct Scheme {
    name: &'static str,
    /// The default port according to IANA's registry, or zero if none is implied.
    port: u16,
    /// The configuration keys whose value may start with this scheme, separated by spaces.
    keys: &'static str,
}

const SCHEMES: [Scheme; 15] = [
    Scheme { name: "tcp", port: 0, keys: "tcp tls" },
    Scheme { name: "udp", port: 0, keys: "udp server resolvers" },
    Scheme { name: "tls", port: 0, keys: "tls" },
    Scheme { name: "ssl", port: 0, keys: "tls" },
    Scheme { name: "http", port: 80, keys: "tcp" },
    Scheme { name: "https", port: 443, keys: "tcp tls" },
    Scheme { name: "ssh", port: 22, keys: "tcp" },
    Scheme { name: "smtp", port: 0, keys: "tcp server" },
    Scheme { name: "smtps", port: 465, keys: "tcp tls server" },
    Scheme { name: "imaps", port: 993, keys: "tcp tls" },
    Scheme { name: "ldaps", port: 636, keys: "tcp tls" },
    Scheme { name: "postgres", port: 5432, keys: "tcp" },
    Scheme { name: "postgresql", port: 5432, keys: "tcp" },
    Scheme { name: "mysql", port: 3306, keys: "tcp" },
    Scheme { name: "redis", port: 6379, keys: "tcp" },
];

/// Adds a scheme to a URL that has none.
///
/// - The URL of a check gets `https` if its port is 443 or 8443, and otherwise `http`, as in curl.
///   `withdraw_plain_http` takes `http` back if the check has a secret.
/// - The URL of a proxy gets `http`.
/// - Any other URL gets `https` if it has a domain name and no port, and is otherwise left
///   unchanged. It never gets `http`, because it may carry secrets.
pub(super) fn url(key: &str, text: &str) -> Option<String> {
    let bare = unwrapped(text);
    let (scheme, authority, _) = parts(bare);
    if !scheme.is_empty() {
        // The URL already has a scheme. It changes only if `unwrapped` has stripped quotes or
        // brackets from it. Otherwise return `None`, which means "unchanged".
        return (bare != text.trim()).then(|| bare.to_owned());
    }
    // `0.5s` has a dot, but is no domain name.
    if bare.contains('.') && duration::parse(bare).is_ok() {
        return None;
    }

    let HostPort { host, port } = HostPort::parse(authority, Some(NO_PORT)).ok()?;
    let is_domain = port == NO_PORT && host.contains('.') && host.contains(char::is_alphabetic);
    let scheme = match key {
        "http" if [443, 8443].contains(&port) => "https",
        "http" | "proxy" => "http",
        _ if is_domain => "https",
        _ => return None,
    };
    Some(format!("{scheme}://{bare}"))
}

/// Returns whether the URL `text` begins with a scheme.
pub fn has_scheme(text: &str) -> bool {
    let (scheme, _, _) = parts(unwrapped(text));
    !scheme.is_empty()
}

/// Converts a URL, or netcat-style `HOST PORT`, to `HOST:PORT`.
pub(super) fn address(key: &str, text: &str) -> Option<String> {
    let (scheme, authority, rest) = parts(unwrapped(text));
    if scheme.is_empty() {
        let joined = authority.replacen(' ', ":", 1);
        let is_address =
            !starts_with_prefix_length(rest) && HostPort::parse(&joined, Some(NO_PORT)).is_ok();
        return is_address.then_some(joined);
    }

    let applies = |row: &&Scheme| {
        row.name.eq_ignore_ascii_case(scheme) && row.keys.split(' ').any(|accepted| accepted == key)
    };
    let port = SCHEMES.iter().find(applies)?.port;

    // Keep a mail server's URL if converting it to `HOST:PORT` would lose information:
    // - A login in the URL would be dropped.
    // - `smtps` on a port other than 465 would lose TLS, because `HOST:PORT` implies TLS only on
    //   465.
    let has_login = authority.contains('@');
    let has_other_port = port > 0 && with_port(authority, port).is_none();
    if key == "server" && (has_login || has_other_port) {
        return None;
    }

    // Drop the login, and add the default port of the scheme unless the URL has its own port.
    let authority = authority.rsplit('@').next()?;
    Some(with_port(authority, port).unwrap_or_else(|| authority.to_owned()))
}

/// Extracts the host from a URL.
pub(super) fn host(_: &str, text: &str) -> Option<String> {
    let bare = unwrapped(text);
    let (scheme, authority, rest) = parts(bare);
    if scheme.is_empty() {
        return Some(if rest == "/" { authority } else { bare }.to_owned());
    }
    HostPort::parse(authority.rsplit('@').next()?, Some(NO_PORT)).ok().map(|address| address.host)
}

/// Extracts the mail address from `Ops <ops@example.net>` or `mailto:ops@example.net`.
pub(super) fn mailbox(_: &str, text: &str) -> Option<String> {
    let (name, address) = text.split_at(text.find('<').unwrap_or(0));
    let address = unwrapped(address);
    // Leave a text such as `a@x.net, Ops <b@x.net>` unchanged, because converting it would drop the
    // first address.
    (!name.contains('@')).then(|| address.trim_prefix("mailto:").to_owned())
}

/// Parses a dig-style query such as `example.net MX @192.0.2.53`, and replaces `entries` by its
/// parts. Does nothing if `text` is not such a query.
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
        // A query has each part at most once.
        if super::index(&found, key).is_some() {
            return;
        }
        found.push((key.to_owned(), YamlNode::Text(word.trim_start_matches('@').to_owned())));
    }

    // Replace `entries` only if the query has several parts. A single word is just the name to look
    // up, which the caller has already put into `entries`.
    if found.len() > 1 {
        *entries = found;
    }
}

/// Adds `port` to the URL or address `text`. Returns `None` if `text` has a different port.
pub(super) fn with_port(text: &str, port: u16) -> Option<String> {
    let (_, authority, rest) = parts(text);
    let address = HostPort::parse(authority, Some(port)).ok().filter(|it| it.port == port)?;
    let scheme_prefix = &text[..text.len() - authority.len() - rest.len()];
    Some(format!("{scheme_prefix}{address}{rest}"))
}

/// Replaces the escape sequences `\r`, `\n`, `\t` and `\xHH` in `text` by the characters that they
/// stand for. If `text` starts with a JSON document, the escapes inside it are kept.
///
/// The backslashes might be meant literally. They count as escapes only if both of these conditions
/// hold, and otherwise the result is `None`:
///
/// - `text` starts with `\x`, or has an escaped line ending such as `\r\n`.
/// - `text` contains no real line ending.
pub(super) fn unescaped(text: &str) -> Option<String> {
    let ends_line = text.ends_with("\\n") || text.ends_with("\\r") || text.contains("\\r\\n");
    let has_escapes = ends_line || text.starts_with("\\x");
    if !has_escapes || text.contains(['\r', '\n']) {
        return None;
    }

    let json_end = if text.starts_with(['{', '[']) { text.rfind(['}', ']']) } else { None };
    let (json, rest) = text.split_at(json_end.unwrap_or(0));

    // Split the text at backslashes. Every part after the first then starts with an escape code,
    // such as `n` or `x1b`. `length` is the length of that code in bytes.
    let mut parts = rest.split('\\');
    let mut result = format!("{json}{}", parts.next()?);
    for part in parts {
        let (byte, length) = match part.bytes().next()? {
            b'r' => (b'\r', 1),
            b'n' => (b'\n', 1),
            b't' => (b'\t', 1),
            b'x' => {
                let byte = u8::from_str_radix(part.get(1..3)?, 16).ok()?;
                if !byte.is_ascii() || byte == b'\\' {
                    return None;
                }
                (byte, 3)
            }
            _ => return None,
        };
        result.push(byte.into());
        result += &part[length..];
    }
    Some(result)
}

/// Strips the white space, quotes and angle brackets that often surround a pasted value.
fn unwrapped(text: &str) -> &str {
    // U+200B is a zero-width space, which is often copied from web pages.
    let is_around = |c: char| c.is_whitespace() || "\"'“”<>\u{200b}".contains(c);
    let text = text.trim().trim_end_matches('\u{200b}');
    if text.starts_with(is_around) { text.trim_matches(is_around) } else { text }
}

/// Splits a URL into its scheme (empty if there is none), its authority, and the rest.
pub(crate) fn parts(text: &str) -> (&str, &str, &str) {
    // A `://` in the path or query, as in `host/?next=http://other`, does not end a scheme.
    let split = text.split_once("://").filter(|(scheme, _)| !scheme.contains(['/', '?', '.']));
    let (scheme, rest) = split.unwrap_or(("", text));
    let (authority, rest) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    (scheme, authority, rest)
}

/// Returns whether `rest`, the text after a host, looks like a network prefix length such as `/24`.
fn starts_with_prefix_length(rest: &str) -> bool {
    rest.trim_start_matches(['/', '#']).starts_with(|c: char| c.is_ascii_digit())
}

/// Parses an HTTP status code or range, such as `200`, `2xx` or `200-299`, into its first and last
/// code.
pub fn statuses(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    // `xx` stands for `00` in the first code and for `99` in the last, so `2xx` is 200 to 299.
    let parse_code =
        |text: &str, digits| text.trim().to_ascii_lowercase().replace("xx", digits).parse().ok();
    let first = parse_code(first, "00")?;
    let last = parse_code(last, "99")?;
    (100 <= first && first <= last && last < 1000).then_some((first, last))
}

/// Splits the credentials off `url`. Returns the URL without them, the user name and the password,
/// or `None` if the URL has no credentials.
pub fn split_login(url: &str) -> Option<[String; 3]> {
    let (scheme, rest) = url.split_once("://")?;
    let (login, _) = rest.split(['/', '?', '#']).next()?.rsplit_once('@')?;
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let plain = format!("{scheme}://{}", &rest[login.len() + 1..]);
    Some([plain, percent_decoded(user), percent_decoded(password)])
}
