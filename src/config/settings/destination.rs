//! Keeps a `set` command from sending the secrets of an entry to another host.
//!
//! `set` keeps the keys that it is not given. After `http=https://other.example/`, the entry would
//! send its password there, although the command does not show that there is one.

use super::keys::{Mapping, Secrecy};
use super::masks;
use super::merge::{get, items};
use super::spelling::{self, Entries};
use super::yaml::YamlNode;

/// The keys that say where an entry connects to.
const DESTINATIONS: [&str; 6] = ["http", "url", "server", "tcp", "tls", "udp"];

/// The hosts of an entry, and the dotted keys that have its secrets.
#[derive(Default)]
struct Outgoing {
    hosts: Vec<String>,
    secrets: Vec<String>,
    /// A proxy can read a request unless that uses HTTPS.
    proxy: Option<String>,
    uses_https: bool,
}

/// Fails if the entry has a new host `after` a change, and a secret that is not `given` anew. Each
/// of those is a dotted key, and covers the keys below it.
pub(super) fn refuse_moved_secrets(
    mapping: &Mapping,
    [before, after]: [&Entries; 2],
    given: &[String],
    prefix: &str,
) -> Result<(), String> {
    if !DESTINATIONS.iter().any(|name| mapping.has(name)) {
        // Each mapping below is an entry of its own, such as `heartbeat` in cluster.yaml.
        return after.iter().try_for_each(|(name, new)| {
            let inner = mapping.get(name).and_then(|key| key.mapping);
            let Some((inner, old)) = inner.zip(get(before, name)) else { return Ok(()) };
            let [old, new] = [old, new].map(|it| spelling::expanded(inner, it).unwrap_or_default());
            refuse_moved_secrets(inner, [&old, &new], given, &format!("{prefix}{name}."))
        });
    }
    let [old, new] = [before, after].map(|entries| {
        let mut found = Outgoing::default();
        found.add(mapping, entries, prefix);
        found.hosts.extend(found.proxy.take().filter(|_| !found.uses_https));
        found
    });
    let is_given = |key: &String| {
        let key = format!("{}.", key.to_ascii_lowercase());
        given.iter().any(|it| key.starts_with(&format!("{}.", it.to_ascii_lowercase())))
    };
    let kept = new.secrets.iter().find(|key| old.secrets.contains(key) && !is_given(key));
    let Some((key, host)) = kept.zip(new.hosts.iter().find(|it| !old.hosts.contains(it))) else {
        return Ok(());
    };
    Err(format!(
        "`{key}` has a secret that was not meant for {host}\n  \
         to remove it, also set `{key}` to nothing; to use it there, also set `{key}` to the \
         secret, its file or its mask"
    ))
}

impl Outgoing {
    fn add(&mut self, mapping: &Mapping, entries: &Entries, prefix: &str) {
        for (name, value) in entries {
            let Some(key) = mapping.get(name) else { continue };
            let path = format!("{prefix}{name}");
            if let Some(inner) = key.mapping {
                let keys = spelling::expanded(inner, value).unwrap_or_default();
                self.add(inner, &keys, &format!("{path}."));
                continue;
            }
            match (key.secrecy, value) {
                // Beside `tcp`, `tls` is a switch.
                (_, YamlNode::Nothing | YamlNode::Switch(_)) => {}
                _ if key.name == "proxy" => self.proxy = Some(host_of(value)),
                _ if DESTINATIONS.contains(&key.name) => {
                    let is_https = |it: &YamlNode| spelling::scalar(it).starts_with("https://");
                    self.uses_https = items(value).iter().all(is_https);
                    self.hosts.extend(items(value).iter().map(host_of));
                }
                (Secrecy::Headers, YamlNode::Table(headers)) => {
                    let secret = headers.iter().filter(|it| !masks::is_public_header(&it.0));
                    self.secrets.extend(secret.map(|(header, _)| format!("{path}.{header}")));
                }
                (Secrecy::IfSensitive, YamlNode::Text(text)) if !masks::is_sensitive(text) => {}
                (Secrecy::Whole | Secrecy::IfSensitive, _) => self.secrets.push(path),
                _ => {}
            }
        }
    }
}

/// The host of a URL or an address, without login and port.
fn host_of(value: &YamlNode) -> String {
    if let YamlNode::Table(keys) = value {
        let file = get(keys, "file").map(spelling::scalar).unwrap_or_default();
        return format!("the host in {file}");
    }
    let text = spelling::scalar(value).trim().to_ascii_lowercase();
    let host = spelling::targets::parts(&text).1.rsplit('@').next().unwrap_or_default();
    let has_port = |(_, port): &(&str, &str)| !port.contains(']');
    host.rsplit_once(':').filter(has_port).map_or(host, |(host, _)| host).to_owned()
}
