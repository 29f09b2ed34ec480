//! The connection options of a probe: address family, name servers, proxy and TLS.

use std::net::SocketAddr;

use quorate_protocol::types::Hash;
use quorate_settings::error::ConfigError;
use quorate_settings::host_port::{HostPort, ascii_name};
use quorate_settings::keys::{
    Key, SWITCH, Secrecy, Shape, Spelling, Type, choice, keys, select, text,
};
use quorate_settings::reader::{Field, Table};

use super::secret::{SECRET, Secret};
use super::url::ProxyUrl;

/// The maximum number of name servers for one check.
const RESOLVERS_MAX: usize = 8;

pub(super) const HOST: Type<String> = text("a host", HostPort::host).spelled(Spelling::Host);
const PEM: Type<Secret> =
    SECRET.format("{file: PATH}, or PEM text").spelled(Spelling::Pem).parsed_by(pem);

const RESOLVERS: Type<Vec<SocketAddr>> =
    text("a list of at most 8 IP addresses, with or without a port", resolvers)
        .spelled(Spelling::Address)
        .list();
pub const DEFAULT_RESOLVERS: Key = RESOLVERS.without("/etc/hosts and /etc/resolv.conf").key(
    "resolvers",
    "The name servers for checks that have no `resolvers` key. Contacts use these servers as \
         a fallback.",
);

/// The keys for name resolution.
pub(super) const NETWORK: &[Key] = &select(Transport::KEYS, ["family", "resolvers"]);
/// The key for the HTTP proxy.
pub const PROXY: &[Key] = &select(Transport::KEYS, ["proxy"]);
/// The keys that select which server certificates are trusted.
pub const TRUST: &[Key] = &select(Transport::KEYS, ["ca", "pin"]);
/// The key that turns certificate verification off.
pub const INSECURE: &[Key] = &select(Transport::KEYS, ["insecure"]);
/// The keys for the server's name and for the client certificate.
pub(super) const IDENTITY: &[Key] = &select(Transport::KEYS, ["sni", "client_cert", "client_key"]);

keys! {
    /// The options of a connection.
    #[derive(Clone, PartialEq, Debug, Default)]
    pub struct Transport {
        /// The only address family that is used.
        #[label = "IP version"]
        pub family: Option<IpFamily> =
            choice!["ipv4" => IpFamily::V4, "ipv6" => IpFamily::V6].without("both are tried"),
        /// The name servers, in the order in which they are queried.
        #[label = "Name servers"]
        #[help = "Up to 8 IP addresses, in the order in which they are queried. Default: those \
                  of the cluster, or else those of the machine."]
        pub resolvers: Vec<SocketAddr> =
            RESOLVERS.without("for a check the top-level `resolvers`, else the machine's").or_empty(),
        /// An HTTP proxy to connect through, with `USER:PASSWORD@` if it needs a login.
        #[label = "HTTP proxy"]
        pub proxy: Option<Secret> = text("a URL, or {file: PATH}", proxy).spelled(Spelling::Url).secrecy(Secrecy::Public),
        /// The certificates that are trusted.
        #[label = "Trusted certificates"]
        pub ca: Option<Secret> =
            PEM.secrecy(Secrecy::Public).without("the machine's root certificates"),
        /// Accepts only this certificate, whatever its issuer and name.
        #[label = "Certificate fingerprint"]
        pub pins as "pin": Vec<Hash> =
            text("a SHA-256 hash, or a list", pins)
                .shape(Shape::OneOrMore)
                .or_empty(),
        /// Accepts any certificate.
        #[label = "Ignore certificate errors"]
        pub is_insecure as "insecure": bool = SWITCH.or("false"),
        /// The name that the certificate must have.
        #[label = "Name in the certificate"]
        pub sni: Option<String> = HOST.without("the host of the target"),
        /// The client certificate and its chain.
        #[label = "Client certificate"]
        pub client_cert: Option<Secret> = PEM.secrecy(Secrecy::Public),
        /// The key of `client_cert`.
        #[label = "Key of the client certificate"]
        #[help = "PEM text, or {file: PATH}."]
        pub client_key: Option<Secret> = PEM,
    }
}

/// An address family.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IpFamily {
    V4,
    V6,
}

impl Transport {
    /// Reads the connection options that the mapping of `table` declares, and rejects invalid
    /// combinations.
    pub fn of(table: &Table<'_>) -> Result<Self, ConfigError> {
        table.require_together("client_cert", "client_key")?;
        let transport = Self::read(table)?;

        let trust_options =
            [transport.ca.is_some(), !transport.pins.is_empty(), transport.is_insecure];
        if trust_options.iter().filter(|is_used| **is_used).count() > 1 {
            let message = "`ca`, `pin` and `insecure` exclude each other";
            return Err(table.problem(message).hint("keep one"));
        }

        Ok(transport)
    }

    /// Returns the client certificate and its private key, both in PEM format.
    pub fn identity(&self) -> Option<(&Secret, &Secret)> {
        self.client_cert.as_ref().zip(self.client_key.as_ref())
    }
}

/// Reads the top-level `resolvers` key of cluster.yaml. Returns an empty list if the key is absent.
pub fn default_resolvers(top: &Table<'_>) -> Result<Vec<SocketAddr>, ConfigError> {
    top.field(&DEFAULT_RESOLVERS).map_or(Ok(Vec::new()), |field| resolvers(&field))
}

fn resolvers(field: &Field<'_>) -> Result<Vec<SocketAddr>, ConfigError> {
    let mut servers = Vec::new();
    for item in field.one_or_more() {
        // A name server must be an IP address. `HostPort::read` also accepts host names, so its
        // result is parsed again as a socket address, which fails for a name.
        let server = HostPort::read(&item, Some(53))?.to_string().parse();
        let hint = "write one like 192.0.2.53 or \"[2001:db8::53]:5353\"";
        servers.push(server.map_err(|_| item.invalid("an IP address", hint))?);
    }

    if servers.len() > RESOLVERS_MAX {
        return Err(field.problem(format!("`resolvers` has more than {RESOLVERS_MAX} items")));
    }
    Ok(servers)
}

/// Parses the `proxy` key. An inline URL is validated here. A URL in a file is validated only when
/// it is used.
fn proxy(field: &Field<'_>) -> Result<Secret, ConfigError> {
    let secret = Secret::read(field)?;
    secret.inline().map(ProxyUrl::parse).transpose().map_err(|why| {
        field
            .problem(format!("`proxy` is not the URL of an HTTP proxy: {why}"))
            .hint("write \"http://HOST:PORT\" or \"http://USER:PASSWORD@HOST:PORT\"")
    })?;

    Ok(secret)
}

/// Parses inline PEM text or `{file: PATH}`. A bare path is rejected with a hint.
fn pem(field: &Field<'_>) -> Result<Secret, ConfigError> {
    if field.as_text().is_some_and(|text| !text.contains("-----BEGIN ")) {
        let hint = "to name a file, write {file: /etc/quorate/secrets/NAME}";
        return Err(field.problem(format!("{} is not PEM text", field.name())).hint(hint));
    }
    Secret::read(field)
}

fn pins(field: &Field<'_>) -> Result<Vec<Hash>, ConfigError> {
    field.one_or_more().iter().map(pin).collect()
}

/// Parses a certificate fingerprint, in the format that quorate prints or in that of `openssl x509
/// -fingerprint -sha256`.
fn pin(field: &Field<'_>) -> Result<Hash, ConfigError> {
    let digits = field.text()?.to_ascii_lowercase().replace(':', "");
    Hash::from_hex(digits.trim_start_matches("sha256")).ok_or_else(|| {
        field.invalid("a SHA-256 hash", "`openssl x509 -noout -fingerprint -sha256` prints it")
    })
}

/// Parses the name that a `dns` check looks up. This may be a host, the root (`.`), a wildcard such
/// as `*.example.net`, or a name in a reverse zone that contains a `/` (RFC 2317).
pub(super) fn dns_name(field: &Field<'_>) -> Result<String, ConfigError> {
    let text = field.text()?;
    let is_reverse = text.trim_end_matches('.').ends_with(".in-addr.arpa");
    let is_valid_reverse = is_reverse && ascii_name(&text.replace('/', "-")).is_some();
    if text == "." || is_valid_reverse {
        return Ok(text.to_ascii_lowercase());
    }

    match text.strip_prefix("*.").and_then(ascii_name) {
        Some(domain) => Ok(format!("*.{domain}")),
        None => HostPort::host(field),
    }
}

/// Converts an internationalized domain name to ASCII, as browsers do (UTS 46).
pub fn international_name(text: &str) -> Option<String> {
    url::Host::parse(text).ok().map(|host| host.to_string())
}
