//! Parser for the `web` key of node.yaml, which configures how a node serves the web interface.

use std::path::PathBuf;

use quorate_protocol::membership::MemberRole;

use super::address::Address;
use super::command::quoted;
use super::error::ConfigError;
use super::http::{self, IpNetwork};
use super::keys::{Mapping, TEXT, Type, keys, mapping, text};
use super::reader::Field;

/// The type of the key `web` in node.yaml.
pub(super) const OF_NODE: Type<WebListen> = mapping(&NODE_KEYS, listen)
    .words(&["on", "off"])
    .without("on for a voter, off for a witness or an observer");
const NODE_KEYS: Mapping = Mapping::new("web", &[WebListener::KEYS]).about("See web.md.");
const FILE: Type<PathBuf> = text("an absolute path", |field| field.absolute_path());

/// Whether and how a node serves the web interface, provided that cluster.yaml enables it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum WebListen {
    /// The key is not set. The node serves the web interface only if it is a voter.
    #[default]
    ByRole,
    Off,
    On(WebListener),
}

keys! {
    /// How a node serves the web interface.
    #[derive(Clone, PartialEq, Eq, Debug, Default)]
    pub struct WebListener {
        /// The address on which this node listens.
        pub listen: Option<String> =
            text("an address", |field| field.address().and_then(|_| TEXT.parse(field)))
                .without("the host of `listen`, with the port in cluster.yaml"),
        /// A PEM file with the certificate and its chain. It is read again when it changes.
        pub certificate: Option<PathBuf> = FILE.without("a generated one; with `proxy`, plain HTTP"),
        /// A PEM file with the private key of `certificate`.
        pub key: Option<PathBuf> = FILE,
        /// The reverse proxies in front of this node. All other clients are refused.
        pub proxy: Vec<IpNetwork> = text("a list of IP addresses or networks", http::networks)
            .list()
            .without("`[]`")
            .or_empty(),
        /// The header in which the proxy names the operator that it has authenticated.
        pub operator_header: Option<String> = TEXT.without("operators sign in with a password"),
    }
}

impl WebListen {
    /// Returns the listener settings for a node with `role`, or the reason why the node does not
    /// serve the web interface.
    pub fn listener(&self, role: MemberRole) -> Result<WebListener, &'static str> {
        match self {
            Self::On(listener) => Ok(listener.clone()),
            Self::ByRole if role == MemberRole::Voter => Ok(WebListener::default()),
            Self::ByRole => Err("a witness or observer needs `web: on` in its node.yaml"),
            Self::Off => Err("its node.yaml has `web: off`"),
        }
    }

    /// Formats the setting as a line of node.yaml. Returns `None` if it is not set.
    pub(super) fn render(&self) -> Option<String> {
        let WebListener { listen, certificate, key, proxy, operator_header } = match self {
            Self::ByRole => return None,
            Self::Off => return Some("web: \"off\"".to_owned()),
            Self::On(listener) => listener,
        };

        let file = |path: &Option<PathBuf>| Some(quoted(&path.as_ref()?.to_string_lossy()));
        let proxy: Vec<_> = proxy.iter().map(|network| format!("\"{network}\"")).collect();
        let values = [
            ("listen", listen.as_deref().map(quoted)),
            ("certificate", file(certificate)),
            ("key", file(key)),
            ("proxy", (!proxy.is_empty()).then(|| format!("[{}]", proxy.join(", ")))),
            ("operator_header", operator_header.as_deref().map(quoted)),
        ];

        // Keys that are not set are omitted.
        let entries =
            values.iter().filter_map(|(key, value)| Some(format!("{key}: {}", value.as_ref()?)));
        Some(format!("web: {{{}}}", entries.collect::<Vec<_>>().join(", ")))
    }
}

impl WebListener {
    /// Returns whether the listener uses TLS. It always does, unless it is behind a proxy and has
    /// no configured certificate.
    pub fn has_tls(&self) -> bool {
        self.proxy.is_empty() || self.certificate.is_some()
    }

    /// Returns the URL under which clients reach a listener at `address`. If `address` is a
    /// wildcard, the host of `fallback` is used instead.
    pub fn url(&self, address: &str, fallback: &str) -> String {
        let Ok(own) = Address::parse(address) else { return address.to_owned() };
        let Ok(fallback) = Address::parse(fallback) else { return address.to_owned() };
        let host = if own.is_specific() { own.host } else { fallback.host };
        let scheme = if self.has_tls() { "https" } else { "http" };
        format!("{scheme}://{}/", Address { host, port: own.port }.for_others())
    }
}

/// Reads the value of `web`: `on`, `off`, or a mapping.
fn listen(field: &Field<'_>) -> Result<WebListen, ConfigError> {
    match field.as_switch() {
        Some(true) => return Ok(WebListen::On(WebListener::default())),
        Some(false) => return Ok(WebListen::Off),
        None => {}
    }

    let table = field.table(&NODE_KEYS)?;
    table.require_together("certificate", "key")?;
    let listener = WebListener::read(&table)?;
    if listener.operator_header.is_some() && listener.proxy.is_empty() {
        return Err(table
            .problem_with("operator_header", "`operator_header` needs `proxy`")
            .hint("list the addresses of the proxy: any other client could name any operator"));
    }
    Ok(WebListen::On(listener))
}
