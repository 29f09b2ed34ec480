//! Normalizes alternative spellings in checks, contacts, maintenance windows and services, so that
//! users can type the keys and values that they know from other tools.
//!
//! Each accepted spelling has exactly one meaning. It is converted to the canonical form, which the
//! code calls the *usual* spelling, before the settings are read. Only the canonical form is
//! stored. Keys are renamed first, then values are normalized, and finally related keys are
//! combined:
//!
//! ```text
//! url: shop.lan   ─ keys ─►  http: shop.lan  ─ values ─►  http: http://shop.lan  ─ combined ─┐
//! port: 8080                 port: 8080                   port: 8080                         ▼
//!                                                                    http: http://shop.lan:8080
//! ```
//!
//! `normalize_entries` applies these rules to each mapping, in this order. A rule sees the result
//! of the rules above it:
//!
//! | rule | typed | result |
//! |---|---|---|
//! | `kind_by_type` | `type: ping`, `host: nas` | `ping: nas` |
//! | `rename` | `url: shop.lan` | `http: shop.lan` |
//! | `kind_by_scheme` | `http: tcp://db:5432` | the key becomes `tcp` |
//! | `normalize_expect` | `expect: 200` | `expect: {status: 200}` |
//! | `nest` | `status: 200` | `expect: {status: 200}` |
//! | `merge_port` | `tcp: db`, `port: 5432` | `tcp: db:5432` |
//! | `normalize_value` | `http: shop.lan` | `http: http://shop.lan` |
//! | `merge_port` again | a target that was not valid before | as above |
//! | `extract_login` | `user: ann:secret` | `user: ann`, `password: secret` |
//! | `withdraw_plain_http` | `http: shop.lan`, `bearer: secret` | the URL stays without a scheme |
//! | `address_record` | `dns: nas`, `expect: 10.0.0.1` | the address moves to `dns.expect` |
//!
//! Normalization never fails, and never overwrites a value that is already set. Anything ambiguous
//! is left unchanged for the parser to report. Helpers that return `Option<()>` return `None` if
//! their rule does not apply, which is not an error.

pub(super) mod other_names;
pub mod targets;
mod schedules;

use std::net::IpAddr;

use super::destination::exposes_secret;
use super::extension;
use super::keys::{Key, Mapping, Spelling, ValueType};
use super::service_probe::SMALL_PROBE;
use super::spans::Step;
use super::suggest::is_same;
use super::yaml::YamlNode;
use super::yaml_edit::YamlValue;

pub use schedules::{clock, instant, zone};

/// The keys and values of a YAML mapping, in order.
pub(super) type Entries = Vec<(String, YamlNode)>;

/// Alternative words for the values of one key.
struct Synonyms {
    /// The name of the mapping that contains `key`, as in `Mapping::place`. `None` matches any
    /// mapping.
    place: Option<&'static str>,
    key: &'static str,
    /// Pairs of the form `SYNONYM=VALUE`, separated by spaces.
    pairs: &'static str,
}

impl Synonyms {
    /// Returns whether these synonyms are for `key` in the mapping `place`.
    fn applies_to(&self, place: &str, key: &Key) -> bool {
        self.key == key.name && self.place.is_none_or(|own| own == place)
    }
}

/// The synonyms for a boolean key that has no row in `SYNONYMS`.
const SWITCH_SYNONYMS: &str = "0=false 1=true";

const SYNONYMS: [Synonyms; 4] = [
    Synonyms {
        place: Some("contacts.ntfy"),
        key: "priority",
        pairs: "min=1 low=2 default=3 high=4 max=5 urgent=5",
    },
    Synonyms {
        place: Some("contacts.pushover"),
        key: "priority",
        pairs: "normal=0 high=1 emergency=2",
    },
    Synonyms {
        place: None,
        key: "family",
        pairs: "4=ipv4 v4=ipv4 ip4=ipv4 inet=ipv4 6=ipv6 v6=ipv6 ip6=ipv6 inet6=ipv6",
    },
    Synonyms { place: None, key: "redirects", pairs: "false=0 no=0 off=0 none=0" },
];

/// The keys whose list may be written as one comma-separated string. Their items never contain a
/// comma.
const SEPARATED: [&str; 4] = ["resolvers", "status", "to", "address"];

/// The sections of the public status pages. They contain free text for human readers, which must
/// not be changed.
const FREE_TEXT_SECTIONS: [&str; 2] = ["public", "pages"];

/// The `Mapping::place` of the top level of a file.
const TOP_LEVEL: &str = "";

/// Normalizes the spelling of the monitoring sections of cluster.yaml.
pub fn of_document(tree: &mut YamlNode) {
    let YamlNode::Table(entries) = tree else { return };

    for (name, node) in entries.iter_mut() {
        if !FREE_TEXT_SECTIONS.contains(&name.as_str())
            && let Some(key) = extension::monitoring_key(name)
        {
            normalize_value(TOP_LEVEL, key, node);
        }
    }
}

/// Normalizes the spelling of `tree`, whose keys are declared by `mapping`.
pub(super) fn of_mapping(mapping: &Mapping, tree: &mut YamlNode) {
    if let YamlNode::Table(entries) = tree {
        normalize_entries(mapping, entries);
    }
}

/// Returns the value `typed` with normalized spelling. `mapping` declares its keys.
pub fn of_entry(mapping: &Mapping, typed: YamlValue) -> YamlValue {
    let mut tree = typed.tree();
    of_mapping(mapping, &mut tree);
    if tree == typed.tree() {
        return typed;
    }

    YamlValue::of(&tree).map_or(typed, YamlValue::without_needless_quotes)
}

/// Translates `path`, which refers to the normalized tree, into a path in `typed`, the tree as the
/// user wrote it. If the value does not exist in `typed`, returns the path of the enclosing value.
pub(super) fn typed_path(typed: &YamlNode, path: &[Step]) -> Vec<Step> {
    let mut found = Vec::new();
    for step in path {
        let parent = typed.at(&found);
        let step = match step {
            Step::Key(name) => typed_key(parent, name).map(Step::Key),
            Step::Name(name) => typed_key(parent, name).map(Step::Name),
            Step::Item(at) => match parent {
                Some(YamlNode::List(items)) if *at < items.len() => Some(Step::Item(*at)),
                Some(_) | None => None,
            },
        };
        // Skip a step that does not exist in the user's text (`None`). For example, if the user
        // wrote `status` at the top level of a check, the path `expect.status` becomes just
        // `status`.
        found.extend(step);
    }
    found
}

/// Returns the name under which the user wrote the canonical key `usual` in the mapping `parent`:
/// either `usual` itself or an alias.
fn typed_key(parent: Option<&YamlNode>, usual: &str) -> Option<String> {
    let Some(YamlNode::Table(entries)) = parent else { return None };
    let alias = || entries.iter().position(|(name, _)| other_names::is_alias_of(name, usual));
    let (name, _) = &entries[index(entries, usual).or_else(alias)?];
    Some(name.clone())
}

/// Returns the key of `mapping` that is set if the user writes the string `text` in place of the
/// whole mapping. For example, a string with `@` sets the key `to`.
pub(super) fn main_key(mapping: &Mapping, text: &str) -> Option<&'static str> {
    if mapping.shorthand.is_some() {
        return mapping.shorthand;
    }

    for (key, mark) in [("to", "@"), ("http", "://"), ("server", "://")] {
        if mapping.has(key) && text.contains(mark) {
            return Some(key);
        }
    }

    // In a step of a service, a plain string without a slash is the name of a systemd unit.
    let is_step = mapping.has("start") && mapping.has("unit");
    if is_step && !text.contains('/') { Some("unit") } else { None }
}

/// Expands the short form `name: short` into the nested entries that it stands for. For example, in
/// an HTTP check, `expect: 200` gives `status: 200`.
///
/// `entries` is the check or contact that contains the key `name`, and `mapping` declares its keys.
pub(super) fn long_form(
    mapping: &Mapping,
    entries: &Entries,
    name: &str,
    short: YamlNode,
) -> Option<Entries> {
    // What `expect: 200` means depends on the kind of check. So build a minimal check with two
    // keys: the one to expand, and the one that gives the kind, such as `http`. Then let
    // `normalize_expect` expand it.
    let mut typed = vec![(name.to_owned(), short)];
    typed.extend(kind(mapping, entries).map(|kind| (kind.to_owned(), YamlNode::Nothing)));
    normalize_expect(mapping, &mut typed);

    let (_, value) = &typed[0];
    expanded_with_query(name, mapping.get(name)?.mapping?, value)
}

/// Returns whether `text` lists one or more HTTP status codes, such as `200`, `2xx` or
/// `200-299,401`.
pub(super) fn is_status(text: &str) -> bool {
    text.split(',').all(|item| targets::statuses(item).is_some_and(|(_, last)| last < 600))
}

/// Applies all normalization steps to the `entries` of a mapping, recursively.
fn normalize_entries(mapping: &Mapping, entries: &mut Entries) {
    // Give the keys their canonical names, and determine the kind of check or contact.
    kind_by_type(mapping, entries);
    for at in 0..entries.len() {
        rename(mapping, entries, at);
    }
    kind_by_scheme(mapping, entries);
    normalize_expect(mapping, entries);

    // `nest` may remove the entry at `at`, in which case the next entry takes its index.
    let mut at = 0;
    while at < entries.len() {
        let count = entries.len();
        nest(mapping, entries, at);
        if entries.len() == count {
            at += 1;
        }
    }

    // `merge_port` moves the value of the key `port` into the target's URL or address. It runs
    // twice:
    //
    // - Before the values are normalized, because the port determines the default scheme of a URL
    //   (`https` for 443).
    // - Afterwards, because some addresses cannot be parsed until they are normalized.
    merge_port(entries);
    let typed_url = index(entries, "http").map(|at| value_at(entries, at).clone());
    for (name, node) in entries.iter_mut() {
        if let Some(key) = mapping.get(name) {
            normalize_value(mapping.place, key, node);
        }
    }
    merge_port(entries);

    extract_login(mapping, entries);
    if let Some(typed_url) = typed_url {
        withdraw_plain_http(mapping, entries, typed_url);
    }
    address_record(mapping, entries);
}

/// Normalizes `node`, the value of `key`. `place` identifies the mapping that contains the key.
fn normalize_value(place: &str, key: &Key, node: &mut YamlNode) {
    if SEPARATED.contains(&key.name) {
        split_into_list(node);
    }

    if let Some(port) = bare_probe_port(place, key, node) {
        *node = YamlNode::Text(format!("127.0.0.1:{port}"));
    }

    // `key.mapping` is `Some` if the value may have nested keys.
    let text = scalar(node);
    match (&mut *node, key.mapping) {
        (YamlNode::List(items), _) => {
            for item in items {
                normalize_value(place, key, item);
            }
        }
        (YamlNode::Table(entries), Some(inner)) => normalize_entries(inner, entries),
        (YamlNode::Text(_), Some(inner)) => normalize_short_form(key, inner, node),
        // A path in place of PEM text stands for `{file: PATH}`.
        (YamlNode::Text(_), None)
            if matches!(key.spelling, Some(Spelling::Pem)) && text.starts_with('/') =>
        {
            *node = YamlNode::Table(vec![("file".into(), YamlNode::Text(text))]);
        }
        (YamlNode::Text(typed), None) => {
            if let Some(usual) = canonical_text(key, typed) {
                *typed = usual;
            }
            replace_synonym(place, key, &text, node);
        }
        (YamlNode::Whole(_) | YamlNode::Switch(_), None) => {
            replace_synonym(place, key, &text, node)
        }
        _ => {}
    }
}

/// In a service's probe, an address may be just a port, such as `80` or `:80`. Returns that port,
/// or `None` if `node` is anything else. The implied host is localhost, because a service is probed
/// from the node that runs it.
fn bare_probe_port(place: &str, key: &Key, node: &YamlNode) -> Option<u16> {
    let is_address =
        matches!(key.spelling, Some(Spelling::Address)) && key.value == ValueType::Text;
    if place != SMALL_PROBE.place || !is_address {
        return None;
    }

    let text = scalar(node);
    text.trim_prefix(':').parse().ok()
}

/// Normalizes `node`, a string that is short for a mapping whose keys `inner` declares. This takes
/// three steps: expand the string to a mapping, normalize the mapping, and shorten it to a string
/// again if possible.
fn normalize_short_form(key: &Key, inner: &Mapping, node: &mut YamlNode) {
    let Some(mut entries) = expanded_with_query(key.name, inner, node) else { return };
    normalize_entries(inner, &mut entries);

    let is_short = entries.len() == 1 && inner.shorthand.is_some();
    *node = if is_short { entries.remove(0).1 } else { YamlNode::Table(entries) };
}

/// Like [`expanded`], but if the key `name` is `dns`, parses `node` as a dig-style query. Such a
/// query can set several nested keys, as `example.net MX @192.0.2.53` does.
fn expanded_with_query(name: &str, inner: &Mapping, node: &YamlNode) -> Option<Entries> {
    let mut entries = expanded(inner, node)?;
    if name == "dns" {
        targets::query(&scalar(node), &mut entries);
    }
    Some(entries)
}

/// Returns the canonical spelling of `text` as the value of `key`, or `None` to keep `text`.
fn canonical_text(key: &Key, text: &str) -> Option<String> {
    match key.spelling {
        Some(Spelling::Url) => targets::url(key.name, text),
        Some(Spelling::Address) => targets::address(key.name, text),
        Some(Spelling::Host) => targets::host(key.name, text),
        Some(Spelling::Mailbox) => targets::mailbox(key.name, text),
        Some(Spelling::Own(normalize)) => normalize(key.name, text),
        Some(Spelling::Instant) => instant(text),
        Some(Spelling::Zone) => zone(text),
        Some(Spelling::Beat) => schedules::beat(key.name, text),
        Some(Spelling::Pem) => None,
        None if key.name == "send" => targets::unescaped(text),
        None if matches!(key.value, ValueType::Duration(..)) => schedules::period(text),
        None => None,
    }
}

/// Replaces `node` by its canonical value if it is a synonym. For example, `1` becomes `true` for a
/// boolean key.
///
/// `node` is the value of `key`, and `text` is that value as a string. `place` names the mapping
/// that contains `key`.
fn replace_synonym(place: &str, key: &Key, text: &str, node: &mut YamlNode) {
    let pairs = match SYNONYMS.iter().find(|row| row.applies_to(place, key)) {
        Some(row) => row.pairs,
        None if key.value == ValueType::Switch => SWITCH_SYNONYMS,
        None => return,
    };

    let mut synonyms = pairs.split(' ').filter_map(|pair| pair.split_once('='));
    if let Some((_, usual)) = synonyms.find(|(synonym, _)| is_same(synonym, text)) {
        *node = YamlNode::literal(usual);
    }
}

/// Splits strings at commas and semicolons into a list, and drops blank items.
fn split_into_list(node: &mut YamlNode) {
    let items = if let YamlNode::List(items) = node { items.clone() } else { vec![node.clone()] };
    let mut all = Vec::new();
    for item in &items {
        if let YamlNode::Text(text) = item
            && (text.contains([',', ';']) || text.trim().is_empty())
        {
            let parts = text.split([',', ';']).map(str::trim).filter(|part| !part.is_empty());
            all.extend(parts.map(YamlNode::literal));
        } else {
            all.push(item.clone());
        }
    }

    // If the user wrote a blank string, `all` is empty. Keep the string then, because an empty list
    // would count as "not set" and silently give the key its default value.
    if all != items && !all.is_empty() {
        *node = YamlNode::List(all);
    }
}

/// Renames the key at index `at` to its canonical name, unless that key is already set.
fn rename(mapping: &Mapping, entries: &mut Entries, at: usize) -> Option<()> {
    let (name, node) = entries.get(at).filter(|(name, _)| !mapping.has(name))?;
    let key = other_names::usual(mapping, None, name)?;
    // Do not rename the key if the mapping already has a key with the canonical name. Also skip a
    // canonical name with a dot, such as `expect.status`, which `nest` handles.
    if key.contains('.') || index(entries, &key).is_some() {
        return None;
    }

    // Some aliases also change the value: `enabled: false` becomes `paused: true`.
    let value = match other_names::usual_value(name, &scalar(node)) {
        Some(text) => YamlNode::literal(&text),
        None => node.clone(),
    };
    entries[at] = (key, value);
    Some(())
}

/// Moves the entry at index `at` into the nested mapping that declares its key, unless the key is
/// already set there. For example, `status: 200` becomes `expect: {status: 200}`.
fn nest(mapping: &Mapping, entries: &mut Entries, at: usize) -> Option<()> {
    let (name, node) = entries.get(at).filter(|(name, _)| !mapping.has(name))?.clone();
    let path = other_names::usual(mapping, kind(mapping, entries), &name)?;
    let (owner, key) = path.split_once('.')?;

    let Some(owner_at) = index(entries, owner) else {
        // The nested mapping does not exist yet, so it takes the place of the entry.
        entries[at] = (owner.to_owned(), YamlNode::Table(vec![(key.to_owned(), node)]));
        return Some(());
    };

    let mut inner = expanded(mapping.get(owner)?.mapping?, value_at(entries, owner_at))?;
    if index(&inner, key).is_some() {
        return None;
    }

    inner.push((key.to_owned(), node));
    set_value_at(entries, owner_at, YamlNode::Table(inner));
    entries.remove(at);
    Some(())
}

/// Returns the key-value pairs of `node`, whose keys are declared by `mapping`. If `node` is a
/// single value in place of a mapping, it is expanded to one pair. For example, `haproxy` under
/// `process` gives `name: haproxy`.
pub(super) fn expanded(mapping: &Mapping, node: &YamlNode) -> Option<Entries> {
    // If `node` is already a mapping, return its entries. The exception is `{file: PATH}`, which
    // stands for a single value read from a file. It is expanded like a plain string.
    if let YamlNode::Table(entries) = node
        && index(entries, "file").is_none()
    {
        return Some(entries.clone());
    }
    Some(vec![(main_key(mapping, &scalar(node))?.to_owned(), node.clone())])
}

/// Returns the key in `entries` that selects the kind of check or contact, such as `http`.
pub(super) fn kind(mapping: &Mapping, entries: &Entries) -> Option<&'static str> {
    mapping.kinds.iter().map(|kind| kind.key.name).find(|name| index(entries, name).is_some())
}

/// Converts uptime-kuma's `type: ping` plus `host: nas` to `ping: nas`. The type `port` is
/// uptime-kuma's name for a TCP check.
fn kind_by_type(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let type_at = index(entries, "type")?;
    let typed = scalar(value_at(entries, type_at));
    let usual = |name: &str| other_names::usual(mapping, None, name);
    let kind_key = usual(if typed == "port" { "tcp" } else { &typed })?;
    if !mapping.kinds.iter().any(|kind| kind.key.name == kind_key) {
        return None;
    }

    // Rename the key that holds the target to the name of the kind. With `type: ping`, for example,
    // `host` becomes `ping`. Skip this if the check already has a key for its kind.
    if !entries.iter().any(|(name, _)| usual(name).as_ref() == Some(&kind_key)) {
        let target_at = ["host", "hostname", "url"].iter().find_map(|name| index(entries, name))?;
        let (name, _) = &mut entries[target_at];
        *name = kind_key;
    }
    entries.remove(type_at);
    Some(())
}

/// Converts a gatus-style URL such as `url: tcp://db:5432` to the kind of check that its scheme
/// names.
fn kind_by_scheme(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    // The user's `url` key has already been renamed to its canonical name, `http`.
    let at = index(entries, "http")?;
    let url = scalar(value_at(entries, at));
    let (scheme, _) = url.split_once("://")?;
    let kind_key = other_names::usual(mapping, None, scheme)?;
    let is_other_kind = ["tcp", "udp", "ping", "tls"].contains(&kind_key.as_str());
    if !is_other_kind || index(entries, &kind_key).is_some() {
        return None;
    }

    let (name, _) = &mut entries[at];
    *name = kind_key;
    Some(())
}

/// Interprets an abbreviated `expect`. An unquoted `expect: 200` is a status code for an `http`
/// check, and text to search for in other kinds of checks. A quoted `"200"` is always text.
fn normalize_expect(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let kind = kind(mapping, entries)?;
    let at = index(entries, "expect")?;
    let (_, node) = &mut entries[at];
    let text = scalar(node);

    let lists_statuses = match &*node {
        // A string such as `2xx` or `200,301` lists HTTP statuses. But a single quoted number, such
        // as `"200"`, is a text to search for.
        YamlNode::Text(_) => text.parse::<u16>().is_err() && is_status(&text),
        // A list counts as status codes if all items are valid codes and at least one is an
        // unquoted number.
        YamlNode::List(items) => {
            items.iter().all(|item| is_status(&scalar(item)))
                && items.iter().any(|item| matches!(item, YamlNode::Whole(_)))
        }
        YamlNode::Whole(_) => is_status(&text),
        YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Number | YamlNode::Table(_) => false,
    };

    match (kind, &*node) {
        ("http", _) if lists_statuses => {
            *node = YamlNode::Table(vec![("status".into(), node.clone())]);
        }
        (_, YamlNode::Whole(_)) if lists_statuses => *node = YamlNode::Text(text),
        ("tcp" | "udp", YamlNode::Text(_)) => *node = YamlNode::Text(targets::unescaped(&text)?),
        _ => {}
    }
    Some(())
}

/// For a DNS check, moves an IP address from `expect` to `dns.expect`. Returns `Some` if it was
/// moved.
///
/// Left in `expect`, the address would be searched for as a substring, so 10.0.0.1 would also match
/// 10.0.0.12. In `dns.expect`, it must equal a whole DNS record.
pub(super) fn address_record(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let dns_at = index(entries, "dns")?;
    let expect_at = index(entries, "expect")?;
    if scalar(value_at(entries, expect_at)).parse::<IpAddr>().is_err() {
        return None;
    }

    let mut inner = expanded(mapping.get("dns")?.mapping?, value_at(entries, dns_at))?;
    let record = match index(&inner, "type") {
        Some(type_at) => scalar(value_at(&inner, type_at)),
        None => "A".to_owned(),
    };
    let is_address_query = is_same(&record, "A") || is_same(&record, "AAAA");
    if !is_address_query || index(&inner, "expect").is_some() {
        return None;
    }

    inner.push(entries[expect_at].clone());
    set_value_at(entries, dns_at, YamlNode::Table(inner));
    entries.remove(expect_at);
    Some(())
}

/// Merges the `port` key into the target's URL or address, unless that has a different port.
fn merge_port(entries: &mut Entries) -> Option<()> {
    let port_at = index(entries, "port")?;
    let target_keys = ["http", "tcp", "udp", "tls", "server"];
    let target_at = target_keys.iter().find_map(|name| index(entries, name))?;
    let YamlNode::Text(target) = value_at(entries, target_at) else { return None };

    let port: u16 = scalar(value_at(entries, port_at)).parse().ok()?;
    let merged = targets::with_port(target, port)?;
    set_value_at(entries, target_at, YamlNode::Text(merged));
    entries.remove(port_at);
    Some(())
}

/// Splits credentials into the keys `user` and `password`. They are taken from a curl-style `user:
/// NAME:PASSWORD`, or from the URL.
fn extract_login(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let url_at = ["http", "url"].iter().find_map(|name| index(entries, name))?;
    if !mapping.has("password") || index(entries, "password").is_some() {
        return None;
    }

    let password = if let Some(user_at) = index(entries, "user") {
        let text = scalar(value_at(entries, user_at));
        let (user, password) = text.split_once(':')?;
        set_value_at(entries, user_at, YamlNode::Text(user.to_owned()));
        password.to_owned()
    } else {
        let [url, user, password] = targets::split_login(&scalar(value_at(entries, url_at)))?;
        if password.is_empty() {
            return None;
        }
        set_value_at(entries, url_at, YamlNode::Text(url));
        entries.push(("user".into(), YamlNode::Text(user)));
        password
    };
    entries.push(("password".into(), YamlNode::Text(password)));
    Some(())
}

/// Puts `typed_url` back if it has been given the scheme `http`, and the check would then send a
/// secret unencrypted. The parser asks for the scheme instead.
///
/// The probe of a service keeps the default, because its file is normalized whenever it is read.
/// The commands that write such a file refuse it instead.
fn withdraw_plain_http(
    mapping: &Mapping,
    entries: &mut Entries,
    typed_url: YamlNode,
) -> Option<()> {
    let at = index(entries, "http")?;
    let is_plain = |url: &YamlNode| scalar(url).starts_with("http://");
    let is_guessed = is_plain(value_at(entries, at)) && !targets::has_scheme(&scalar(&typed_url));
    if !is_guessed || mapping.place == SMALL_PROBE.place || !exposes_secret(mapping, entries) {
        return None;
    }

    set_value_at(entries, at, typed_url);
    Some(())
}

/// Returns the position of `key` in `entries`.
pub(super) fn index(entries: &Entries, key: &str) -> Option<usize> {
    entries.iter().position(|(name, _)| name == key)
}

fn value_at(entries: &Entries, at: usize) -> &YamlNode {
    let (_, value) = &entries[at];
    value
}

fn set_value_at(entries: &mut Entries, at: usize, new: YamlNode) {
    let (_, value) = &mut entries[at];
    *value = new;
}

/// Returns a scalar as text. The result is empty for a list, a mapping, null, a fraction and a
/// negative number.
pub(super) fn scalar(node: &YamlNode) -> String {
    match node {
        YamlNode::Text(text) => text.clone(),
        YamlNode::Whole(number) => number.to_string(),
        YamlNode::Switch(is_on) => is_on.to_string(),
        YamlNode::Nothing | YamlNode::Number | YamlNode::List(_) | YamlNode::Table(_) => {
            String::new()
        }
    }
}
