//! Checks that prevent an edit from sending a stored secret to another host, or a new one without
//! encryption.
//!
//! A secret is meant for the hosts that its check or contact connects to, and for a proxy that can
//! read those requests. An edit may send it to another host only if the user also enters the secret
//! in that edit.
//!
//! Three kinds of edit can carry a secret over without the user entering it, and each has its own
//! check:
//!
//! - A `set` command keeps all keys that it does not mention (`refuse_moved_secrets`).
//! - An edited text keeps the secrets that its `REDACTED-…` masks stand for (`refuse_moved_masks`).
//! - A merge of two texts keeps the secrets of both sides (`refuse_merged_secrets`).

use std::collections::BTreeMap;

use super::YamlText;
use super::address::is_loopback;
use super::cluster;
use super::error::ConfigError;
use super::keys::{Key, KeyDefault, Mapping, Secrecy, ValueType};
use super::masks;
use super::merge::get;
use super::spans::Step;
use super::spelling::{self, Entries};
use super::yaml::YamlNode;

/// The keys whose value is the address that a check or contact connects to. Keys that hold a secret
/// URL, such as that of a webhook, are destinations too. They are recognized by `is_secret_url`
/// instead of this list.
const DESTINATIONS: [&str; 6] = ["http", "url", "server", "tcp", "tls", "udp"];

/// HTTP headers that describe a request and carry no credentials. An edit may therefore send them
/// to a new host without the user entering them again. Their values are still masked in output.
const DESCRIPTIVE_HEADERS: &str = "accept-charset accept-encoding connection content-encoding \
    content-language dnt forwarded from if-modified-since if-none-match origin pragma prefer \
    priority range upgrade upgrade-insecure-requests via x-forwarded-for x-forwarded-host \
    x-forwarded-port x-forwarded-prefix x-forwarded-proto x-forwarded-scheme x-forwarded-ssl \
    x-real-ip x-requested-with";

/// Fails if the edit from `before` to `after` would send a stored secret to a new host.
///
/// `given` lists the dotted keys that the user has set in this edit. Secrets in these keys, or in
/// keys nested in them, are exempt, because the user has just entered them.
pub(super) fn refuse_moved_secrets(
    mapping: &Mapping,
    [before, after]: [&Entries; 2],
    given: &[String],
) -> Result<(), String> {
    let old = sent_secrets(mapping, before, &Place::default());
    let new = sent_secrets(mapping, after, &Place::default());

    // The trailing dots ensure that `auth` matches `auth.user` but not `author`.
    let is_given = |key: &String| {
        let key = format!("{}.", key.to_ascii_lowercase());
        given.iter().any(|it| key.starts_with(&format!("{}.", it.to_ascii_lowercase())))
    };

    for secret in &new {
        let key = &secret.place.key;
        // If the edit keeps a stored secret that the user has not entered again, that secret may be
        // sent only to the hosts that received it before the edit.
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

/// Fails if the edited `text` would send a stored secret to a new host. In `text`, secrets appear
/// as `REDACTED-…` placeholders (masks). `known` is the stored cluster.yaml, which holds the real
/// secrets.
pub fn refuse_moved_masks(
    text: &YamlText,
    known: &YamlText,
    file: &str,
) -> Result<(), ConfigError> {
    let Some(MovedMask { key, path, host }) = moved_mask(text, known, file)? else { return Ok(()) };
    Err(text.problem_at(&path, file, &not_meant_for(&key, &host)).hint(
        "remove its mask, or write the secret itself; a `set` command that changes the host also \
         accepts the mask",
    ))
}

/// The mask of a stored secret that would be sent to the new `host`.
pub(super) struct MovedMask {
    /// The dotted key of the value that contains the mask.
    key: String,
    pub(super) path: Vec<Step>,
    pub(super) host: String,
}

/// Returns the first mask that [`refuse_moved_masks`] refuses.
pub(super) fn moved_mask(
    text: &YamlText,
    known: &YamlText,
    file: &str,
) -> Result<Option<MovedMask>, ConfigError> {
    if !text.has_masks() {
        return Ok(None);
    }
    let unusual = || ConfigError::new(file, "the secrets of cluster.yaml cannot be located");
    let known = known.masked().ok_or_else(unusual)?;
    let stored = secrets_of_document(&known);
    let stored_by_key: BTreeMap<_, _> = stored.iter().rev().map(|it| (&it.place.key, it)).collect();

    // For each mask (the placeholder of a stored secret), record the hosts to which the secret is
    // sent at present. The list is empty for a secret that is never sent, such as a password hash.
    let mut hosts_by_mask: BTreeMap<_, &[String]> =
        masks::masks_in(known.text()).map(|it| (it, &[][..])).collect();
    for secret in &stored {
        hosts_by_mask.extend(secret.masks().map(|mask| (mask, &secret.hosts[..])));
    }

    for secret in secrets_of_document(text) {
        let same_place = stored_by_key.get(&secret.place.key);

        for mask in secret.masks() {
            let allowed_hosts: &[String] = match (hosts_by_mask.get(mask).copied(), same_place) {
                (Some(hosts), _) => hosts,
                // This mask (a `REDACTED-…` placeholder) is not in the stored file. It will then be
                // replaced by the secret that is stored under the same key, so allow only the hosts
                // that already receive that secret.
                (None, Some(stored)) => &stored.hosts[..],
                // This mask (a `REDACTED-…` placeholder) stands for no stored secret, and no secret
                // is stored under this key either. Nothing will be substituted for it, so nothing
                // can leak.
                (None, None) => continue,
            };

            if let Some(host) = secret.other_host(allowed_hosts) {
                let Place { key, path } = secret.place.clone();
                return Ok(Some(MovedMask { key, path, host: host.clone() }));
            }
        }
    }

    Ok(None)
}

/// Fails if `merged` would send a secret to a new host. `merged` is the result of merging the two
/// cluster.yaml texts in `sides`. A host is new if neither of those texts sends the secret there.
pub fn refuse_merged_secrets(
    merged: &YamlText,
    sides: [&YamlText; 2],
    file: &str,
) -> Result<(), ConfigError> {
    let stored: Vec<_> = sides.into_iter().flat_map(secrets_of_document).collect();

    for secret in secrets_of_document(merged) {
        let same = stored.iter().filter(|it| it.value == secret.value);
        let allowed_hosts: Vec<_> = same.flat_map(|it| it.hosts.iter().cloned()).collect();
        secret.refuse_other_hosts(&allowed_hosts).map_err(|why| ConfigError::new(file, why))?;
    }
    Ok(())
}

/// Returns whether the check with `entries` sends a secret over the network without encryption.
pub(super) fn exposes_secret(mapping: &Mapping, entries: &Entries) -> bool {
    sent_secrets(mapping, entries, &Place::default()).iter().any(|it| it.plain_url.is_some())
}

/// Fails if the arguments `pairs` of a command, which turn `before` into `after`, let an `http` check
/// or probe send its first secret without encryption, and do not name the scheme `http://`.
pub(super) fn refuse_exposed_secrets(
    mapping: &Mapping,
    [before, after]: [&Entries; 2],
    pairs: &[(String, String)],
) -> Result<(), String> {
    let secrets = |entries: &Entries| {
        let mut tree = YamlNode::Table(entries.clone());
        spelling::of_mapping(mapping, &mut tree);
        let YamlNode::Table(entries) = tree else { return Vec::new() };
        sent_secrets(mapping, &entries, &Place::default())
    };
    let exposed_before: Vec<_> =
        secrets(before).into_iter().filter_map(|it| it.plain_url).collect();

    for SentSecret { place, plain_url, hosts, .. } in secrets(after) {
        let Some(url) = plain_url.filter(|url| !exposed_before.contains(url)) else { continue };
        let host = hosts.first().map_or("", String::as_str);
        let names_scheme = |(_, text): &(String, String)| {
            let text = text.to_ascii_lowercase();
            text.contains("http://") && text.contains(host)
        };
        if !pairs.iter().any(names_scheme) {
            return Err(format!(
                "`{}` would go to {host} unencrypted\n  also set `{url}` to the URL with its scheme: \
                 https://, or http:// if you accept that",
                place.key
            ));
        }
    }
    Ok(())
}

/// A value that is or contains a secret, and the hosts that can read it.
struct SentSecret {
    place: Place,
    value: YamlNode,
    hosts: Vec<String>,
    /// The dotted key of the `http` URL to which the secret goes over the network unencrypted.
    plain_url: Option<String>,
}

impl SentSecret {
    fn masks(&self) -> impl Iterator<Item = &str> {
        masks::masks_in(if let YamlNode::Text(text) = &self.value { text } else { "" })
    }

    /// Returns a host to which this secret is sent, although it is not in `allowed_hosts`.
    fn other_host(&self, allowed_hosts: &[String]) -> Option<&String> {
        self.hosts.iter().find(|it| !allowed_hosts.contains(it))
    }

    fn refuse_other_hosts(&self, allowed_hosts: &[String]) -> Result<(), String> {
        match self.other_host(allowed_hosts) {
            Some(host) => Err(not_meant_for(&self.place.key, host)),
            None => Ok(()),
        }
    }
}

fn not_meant_for(key: &str, host: &str) -> String {
    format!("`{key}` has a secret that was not meant for {host}")
}

/// The position of a value in a YAML file, as a dotted key and as a path.
#[derive(Clone, Default)]
struct Place {
    /// The dotted key, such as `checks.web.url`. An item of a list is identified by its `name`, or
    /// by its index if it has no name.
    key: String,
    path: Vec<Step>,
}

impl Place {
    /// Returns the place of a value that is nested directly in this one. `step` is appended to
    /// `path`, and `word` to the dotted `key`.
    fn below(&self, step: Step, word: &str) -> Self {
        let key = if self.key.is_empty() { word.into() } else { format!("{}.{word}", self.key) };
        Self { key, path: [&self.path[..], &[step]].concat() }
    }

    fn of_key(&self, name: &str) -> Self {
        self.below(Step::Key(name.to_owned()), name)
    }

    /// Returns each item of the list `value` with its place. A value that is not a list counts as a
    /// single item.
    fn items(self, value: &YamlNode) -> Vec<(Self, &YamlNode)> {
        let YamlNode::List(items) = value else { return vec![(self, value)] };

        let mut placed = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let name = item.get("name").map(spelling::scalar);
            let word = name.unwrap_or_else(|| index.to_string());
            placed.push((self.below(Step::Item(index), &word), item));
        }
        placed
    }
}

/// Returns the secrets in the cluster.yaml `text`, each with the hosts that it is sent to.
fn secrets_of_document(text: &YamlText) -> Vec<SentSecret> {
    let mut tree = text.tree().clone();
    spelling::of_document(&mut tree);
    let YamlNode::Table(entries) = tree else { return Vec::new() };
    sent_secrets(cluster::file().top, &entries, &Place::default())
}

/// Collects the secrets in `entries`, each with the hosts that it is sent to. `mapping` declares
/// the keys of `entries`, and may describe a single check or contact, or a whole file.
fn sent_secrets(mapping: &Mapping, entries: &Entries, place: &Place) -> Vec<SentSecret> {
    // Detect whether `mapping` describes a single check or contact. Only those mappings declare
    // `proxy` or an address key such as `url`.
    if mapping.has("proxy") || DESTINATIONS.iter().any(|name| mapping.has(name)) {
        let mut found =
            Outgoing { proxy: get(entries, "proxy").map(host_of), ..Outgoing::default() };
        found.add(mapping, entries, place);

        let mut secrets = found.in_urls;
        for (place, value) in found.in_requests {
            secrets.push(SentSecret { place, value, hosts: found.hosts.clone(), plain_url: None });
        }

        if is_plain_http(entries) {
            // The login of a proxy goes only to the proxy.
            let proxy = place.of_key("proxy").key;
            for secret in secrets.iter_mut().filter(|it| it.place.key != proxy) {
                secret.plain_url = Some(place.of_key("http").key);
            }
        }
        return secrets;
    }

    // Any other mapping may contain checks or contacts, so search its nested mappings.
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

/// The hosts that one check or contact connects to, and the secrets that it sends.
#[derive(Default)]
struct Outgoing {
    /// The host of the proxy that this check or contact uses, if any.
    proxy: Option<String>,
    /// All hosts that can read the requests that this check or contact sends.
    hosts: Vec<String>,
    /// Secrets that are part of a URL. Each is sent only with the requests to that URL.
    in_urls: Vec<SentSecret>,
    /// Secrets that are part of every request, such as headers. They are sent to all `hosts`.
    in_requests: Vec<(Place, YamlNode)>,
}

impl Outgoing {
    /// Adds the hosts and secrets in `entries` and in its nested mappings.
    fn add(&mut self, mapping: &Mapping, entries: &Entries, place: &Place) {
        // If `server` is not set, requests go to the default server.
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
                // Empty and boolean values name no host. For example, `tls` is a boolean in a `tcp`
                // check, where it may also be a word such as `yes`.
                (_, YamlNode::Nothing | YamlNode::Switch(_)) => {}
                _ if key.name == "tls" && value.as_switch().is_some() => {}
                // A login in the proxy's URL is sent only to the proxy.
                _ if key.name == "proxy" => self.add_url(key, place, value, vec![host_of(value)]),
                _ if is_destination(key) => {
                    for (place, url) in place.items(value) {
                        let hosts = self.readers(url, entries);
                        self.hosts.extend(hosts.clone());
                        self.add_url(key, place, url, hosts);
                    }
                }
                (Secrecy::Headers, YamlNode::Table(headers)) => {
                    for (name, value) in headers {
                        if may_be_credential(name, value) {
                            self.in_requests.push((place.of_key(name), value.clone()));
                        }
                    }
                }
                (Secrecy::IfSensitive, YamlNode::Text(text)) if !masks::is_sensitive(text) => {}
                (Secrecy::Whole | Secrecy::IfSensitive, _) => {
                    self.in_requests.push((place, value.clone()));
                }
                // The key `user` is not declared as secret. But the login of a URL is secret, and
                // is moved into `user` when the file is normalized. So treat `user` as a secret if
                // it contains `REDACTED-…`, the placeholder for one.
                (_, YamlNode::Text(text))
                    if key.name == "user" && masks::masks_in(text).next().is_some() =>
                {
                    self.in_requests.push((place, value.clone()));
                }
                _ => {}
            }
        }
    }

    /// Records `url` as sent to `hosts`, if the URL contains a secret or a mask.
    fn add_url(&mut self, key: &Key, place: Place, url: &YamlNode, hosts: Vec<String>) {
        let has_secret = if let YamlNode::Text(text) = url {
            masks::masks_in(text).next().is_some() || !masks::in_value(key.secrecy, text).is_empty()
        } else {
            // The URL is stored in a separate file, so it cannot be inspected here. Go by the key's
            // declaration instead, which says whether its URL is secret.
            is_secret_url(key)
        };
        if has_secret {
            self.in_urls.push(SentSecret { place, value: url.clone(), hosts, plain_url: None });
        }
    }

    /// Returns the hosts that can read a request to `target`: the target's own host, and the proxy
    /// if the connection is not encrypted. `entries` is the mapping that contains `target`.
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

/// Returns whether a header may carry a credential:
///
/// - A public header, such as `Accept`, never does.
/// - A header in `DESCRIPTIVE_HEADERS` does if its value is read from a file.
/// - Any other header is assumed to carry one.
fn may_be_credential(name: &str, value: &YamlNode) -> bool {
    let is_file = matches!(value, YamlNode::Table(_));
    let is_descriptive = DESCRIPTIVE_HEADERS.split(' ').any(|it| it.eq_ignore_ascii_case(name));
    !masks::is_public_header(name) && (is_file || !is_descriptive)
}

fn is_destination(key: &Key) -> bool {
    // The key `tls` has two meanings. In a check it holds an address. In an email contact it is a
    // `Choice` of the encryption mode, and thus not a destination.
    let is_address = DESTINATIONS.contains(&key.name) && key.value != ValueType::Choice;
    is_address || is_secret_url(key)
}

fn is_secret_url(key: &Key) -> bool {
    matches!(key.secrecy, Secrecy::UrlPath | Secrecy::UnguessableUrlPath)
}

/// Returns whether `entries` is an `http` check whose requests leave the machine unencrypted.
fn is_plain_http(entries: &Entries) -> bool {
    let Some(url @ YamlNode::Text(_)) = get(entries, "http") else { return false };
    let stays_on_machine =
        is_loopback(host_of(url).trim_matches(['[', ']'])) && get(entries, "proxy").is_none();
    !is_encrypted(url, entries) && !stays_on_machine
}

/// Returns whether the connection to `target` is certain to use TLS. A URL that is read from a file
/// does not count as encrypted, because its scheme is unknown here.
fn is_encrypted(target: &YamlNode, entries: &Entries) -> bool {
    if let Some(tls) = get(entries, "tls") {
        return tls.as_switch() != Some(false);
    }

    // A mapping with the key `to` is an email contact. Email uses TLS by default, unless the mail
    // server is on a loopback address.
    if get(entries, "to").is_some() {
        return !is_loopback(&host_of(target));
    }

    let url = spelling::scalar(target);
    let (scheme, _, _) = spelling::targets::parts(url.trim());
    scheme.eq_ignore_ascii_case("https")
}

/// Returns the host of a URL or address, without the login and the port. For a value that is read
/// from a file, returns the text "the host in FILE".
fn host_of(value: &YamlNode) -> String {
    if let YamlNode::Table(keys) = value {
        let file = get(keys, "file").map(spelling::scalar).unwrap_or_default();
        return format!("the host in {file}");
    }

    let text = spelling::scalar(value).trim().to_ascii_lowercase();
    let (_, authority, _) = spelling::targets::parts(&text);
    let host_and_port = authority.rsplit('@').next().unwrap_or_default();

    match host_and_port.rsplit_once(':') {
        // A colon before the closing bracket belongs to an IPv6 address.
        Some((host, port)) if !port.contains(']') => host.to_owned(),
        Some(_) | None => host_and_port.to_owned(),
    }
}
