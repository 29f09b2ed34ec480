//! Keeps an edit from sending a stored secret to another host.
//!
//! A secret is meant for the hosts of its entry, and for a proxy that can read the requests. An edit
//! may add a host only if it names the secret. Three kinds of edit keep a secret without naming it:
//! `set` keeps the keys that it is not given, a text keeps what its masks stand for, and a merge
//! keeps what either side has.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::cluster;
use super::error::ConfigError;
use super::keys::{Key, KeyDefault, Mapping, Secrecy, ValueType};
use super::masks;
use super::merge::get;
use super::spans::{Spans, Step};
use super::spelling::{self, Entries};
use super::yaml::{self, YamlNode};

/// The keys that say where an entry connects to, besides the URLs that are secret themselves.
const DESTINATIONS: [&str; 6] = ["http", "url", "server", "tcp", "tls", "udp"];

/// Headers that only describe a request. Output masks them, but they may go to a new host.
const DESCRIPTIVE_HEADERS: &str = "accept-charset accept-encoding connection content-encoding \
    content-language dnt forwarded from if-modified-since if-none-match origin pragma prefer \
    priority range upgrade upgrade-insecure-requests via x-forwarded-for x-forwarded-host \
    x-forwarded-port x-forwarded-prefix x-forwarded-proto x-forwarded-scheme x-forwarded-ssl \
    x-real-ip x-requested-with";

/// Fails if a secret has a new host `after` a change of a `mapping`, and is not `given` anew. Each of
/// those is a dotted key, and covers the keys below it.
pub(super) fn refuse_moved_secrets(
    mapping: &Mapping,
    [before, after]: [&Entries; 2],
    given: &[String],
) -> Result<(), String> {
    let [old, new] = [before, after].map(|it| sent_secrets(mapping, it, &Place::default()));
    let is_given = |key: &String| {
        let key = format!("{}.", key.to_ascii_lowercase());
        given.iter().any(|it| key.starts_with(&format!("{}.", it.to_ascii_lowercase())))
    };
    for secret in &new {
        let key = &secret.place.key;
        let stored = old.iter().find(|it| it.place.key == *key && it.value == secret.value);
        if let Some(stored) = stored
            && !is_given(key)
        {
            secret.refuse_other_hosts(&stored.hosts).map_err(|why| {
                format!(
                    "{why}\n  to remove it, also set `{key}` to nothing; to use it there, also set \
                     `{key}` to the secret, its file or its mask"
                )
            })?;
        }
    }
    Ok(())
}

/// Fails if a mask in `text` would take a secret of the cluster.yaml `known` to a new host.
pub fn refuse_moved_masks(text: &str, known: &str, file: &str) -> Result<(), ConfigError> {
    if masks::masks_in(text).next().is_none() {
        return Ok(());
    }
    let known = masks::masked(known);
    let stored = of_document(&known);
    // A secret that no request contains, such as the hash of a password, is meant for no host.
    let mut hosts: BTreeMap<_, &[String]> =
        masks::masks_in(&known).map(|it| (it, &[][..])).collect();
    for secret in &stored {
        hosts.extend(secret.masks().map(|mask| (mask, &secret.hosts[..])));
    }
    for secret in of_document(text) {
        // An unknown mask stands for the secret in its own place, if there is one.
        let same_place = || stored.iter().find(|it| it.place.key == secret.place.key);
        let meant = |mask| hosts.get(mask).copied().or_else(|| Some(&same_place()?.hosts[..]));
        let checked =
            secret.masks().filter_map(meant).try_for_each(|it| secret.refuse_other_hosts(it));
        if let Err(why) = checked {
            let problem = ConfigError::new(file, why).hint(
                "remove its mask, or write the secret itself; a `set` command that changes the \
                 host also accepts the mask",
            );
            let place = yaml::read(text, file).ok().and_then(|typed| {
                let path = spelling::typed_path(&typed, &secret.place.path);
                Spans::scan(text, &typed)?.location(&path)
            });
            return Err(place.into_iter().fold(problem, ConfigError::at));
        }
    }
    Ok(())
}

/// Fails if the cluster.yaml `merged` sends a secret to a host to which neither of its `sides` does.
pub fn refuse_merged_secrets(
    merged: &str,
    sides: [&str; 2],
    file: &str,
) -> Result<(), ConfigError> {
    let stored: Vec<_> = sides.into_iter().flat_map(of_document).collect();
    of_document(merged).iter().try_for_each(|secret| {
        let same = stored.iter().filter(|it| it.value == secret.value);
        let meant: Vec<_> = same.flat_map(|it| it.hosts.iter().cloned()).collect();
        secret.refuse_other_hosts(&meant).map_err(|why| ConfigError::new(file, why))
    })
}

/// A value that is or contains a secret, and the hosts that can read it.
struct SentSecret {
    place: Place,
    value: YamlNode,
    hosts: Vec<String>,
}

impl SentSecret {
    fn masks(&self) -> impl Iterator<Item = &str> {
        masks::masks_in(if let YamlNode::Text(text) = &self.value { text } else { "" })
    }

    fn refuse_other_hosts(&self, meant: &[String]) -> Result<(), String> {
        let Some(host) = self.hosts.iter().find(|it| !meant.contains(it)) else { return Ok(()) };
        Err(format!("`{}` has a secret that was not meant for {host}", self.place.key))
    }
}

/// Where a value is.
#[derive(Clone, Default)]
struct Place {
    /// The dotted key, with the name of an entry in place of its index.
    key: String,
    path: Vec<Step>,
}

impl Place {
    fn below(&self, step: Step, word: &str) -> Self {
        let key = if self.key.is_empty() { word.into() } else { format!("{}.{word}", self.key) };
        Self { key, path: [&self.path[..], &[step]].concat() }
    }

    fn of_key(&self, name: &str) -> Self {
        self.below(Step::Key(name.to_owned()), name)
    }

    /// The items of the list that is here, or the single `value` in its place.
    fn items(self, value: &YamlNode) -> Vec<(Self, &YamlNode)> {
        let YamlNode::List(items) = value else { return vec![(self, value)] };
        let place = |index: usize| {
            let name = items[index].at(&[Step::Key("name".into())]).map(spelling::scalar);
            self.below(Step::Item(index), &name.unwrap_or_else(|| index.to_string()))
        };
        (0..items.len()).map(place).zip(items).collect()
    }
}

/// None if `text` cannot be parsed, which the parser reports.
fn of_document(text: &str) -> Vec<SentSecret> {
    let mut tree = yaml::read(text, "").unwrap_or(YamlNode::Nothing);
    spelling::of_document(&mut tree);
    let YamlNode::Table(entries) = tree else { return Vec::new() };
    sent_secrets(cluster::file().top, &entries, &Place::default())
}

/// The secrets of an entry, or of all entries below a `mapping` such as that of cluster.yaml.
fn sent_secrets(mapping: &Mapping, entries: &Entries, place: &Place) -> Vec<SentSecret> {
    if mapping.has("proxy") || DESTINATIONS.iter().any(|name| mapping.has(name)) {
        let mut found =
            Outgoing { proxy: get(entries, "proxy").map(host_of), ..Outgoing::default() };
        found.add(mapping, entries, place);
        let Outgoing { hosts, mut in_urls, in_requests, .. } = found;
        let sent = |(place, value)| SentSecret { place, value, hosts: hosts.clone() };
        in_urls.extend(in_requests.into_iter().map(sent));
        return in_urls;
    }
    let mut all = Vec::new();
    for (name, value) in entries {
        let Some(inner) = mapping.get(name).and_then(|key| key.mapping) else { continue };
        for (place, item) in place.of_key(name).items(value) {
            let keys = spelling::expanded(inner, item).unwrap_or_default();
            all.extend(sent_secrets(inner, &keys, &place));
        }
    }
    all
}

/// The hosts and the secrets of one entry.
#[derive(Default)]
struct Outgoing {
    proxy: Option<String>,
    hosts: Vec<String>,
    /// These reach only the host of their own URL.
    in_urls: Vec<SentSecret>,
    /// These reach all `hosts`.
    in_requests: Vec<(Place, YamlNode)>,
}

impl Outgoing {
    fn add(&mut self, mapping: &Mapping, entries: &Entries, place: &Place) {
        if let Some(KeyDefault::Value(url)) = mapping.get("server").map(|key| key.default)
            && get(entries, "server").is_none()
        {
            self.hosts.extend(self.readers(&YamlNode::Text(url.to_owned()), entries));
        }
        for (name, value) in entries {
            let Some(key) = mapping.get(name) else { continue };
            let place = place.of_key(name);
            if let Some(inner) = key.mapping {
                self.add(inner, &spelling::expanded(inner, value).unwrap_or_default(), &place);
                continue;
            }
            match (key.secrecy, value) {
                // Beside `tcp`, `tls` is a switch.
                (_, YamlNode::Nothing | YamlNode::Switch(_)) => {}
                _ if key.name == "proxy" => self.add_url(key, place, value, vec![host_of(value)]),
                _ if is_destination(key) => {
                    for (place, url) in place.items(value) {
                        let hosts = self.readers(url, entries);
                        self.hosts.extend(hosts.clone());
                        self.add_url(key, place, url, hosts);
                    }
                }
                (Secrecy::Headers, YamlNode::Table(headers)) => {
                    let secret =
                        headers.iter().filter(|(name, value)| may_be_credential(name, value));
                    self.in_requests.extend(secret.map(|it| (place.of_key(&it.0), it.1.clone())));
                }
                (Secrecy::IfSensitive, YamlNode::Text(text)) if !masks::is_sensitive(text) => {}
                (Secrecy::Whole | Secrecy::IfSensitive, _) => {
                    self.in_requests.push((place, value.clone()));
                }
                // The usual spelling moves the masked login of a URL there.
                (_, YamlNode::Text(text))
                    if key.name == "user" && masks::masks_in(text).next().is_some() =>
                {
                    self.in_requests.push((place, value.clone()));
                }
                _ => {}
            }
        }
    }

    fn add_url(&mut self, key: &Key, place: Place, url: &YamlNode, hosts: Vec<String>) {
        let has_secret = if let YamlNode::Text(text) = url {
            masks::masks_in(text).next().is_some() || !masks::in_value(key.secrecy, text).is_empty()
        } else {
            is_secret_url(key)
        };
        if has_secret {
            self.in_urls.push(SentSecret { place, value: url.clone(), hosts });
        }
    }

    /// The hosts that can read what is sent to `target`, which is one of these `entries`.
    fn readers(&self, target: &YamlNode, entries: &Entries) -> Vec<String> {
        let mut readers = vec![host_of(target)];
        if let Some(proxy) = &self.proxy
            && !is_encrypted(target, entries)
        {
            readers.push(proxy.clone());
        }
        readers
    }
}

/// A header that quorate does not know may be a credential, whatever its name is.
fn may_be_credential(name: &str, value: &YamlNode) -> bool {
    let is_file = matches!(value, YamlNode::Table(_));
    let is_descriptive = DESCRIPTIVE_HEADERS.split(' ').any(|it| it.eq_ignore_ascii_case(name));
    !masks::is_public_header(name) && (is_file || !is_descriptive)
}

fn is_destination(key: &Key) -> bool {
    // For mail, `tls` is a choice.
    DESTINATIONS.contains(&key.name) && key.value != ValueType::Choice || is_secret_url(key)
}

fn is_secret_url(key: &Key) -> bool {
    matches!(key.secrecy, Secrecy::UrlPath | Secrecy::UnguessableUrlPath)
}

/// Whether the connection to `target` is certain to use TLS. A URL in a file may have any scheme.
fn is_encrypted(target: &YamlNode, entries: &Entries) -> bool {
    if let Some(tls) = get(entries, "tls") {
        return !["false", "off"].contains(&&*spelling::scalar(tls));
    }
    // Mail requires TLS by default, except on loopback.
    if get(entries, "to").is_some() {
        let host = host_of(target);
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        return host != "localhost" && !address.is_ok_and(|it| it.is_loopback());
    }
    spelling::targets::parts(spelling::scalar(target).trim()).0.eq_ignore_ascii_case("https")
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
