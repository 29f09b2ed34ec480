//! Other spellings of checks, contacts, windows and services, as users of other tools type them.
//! Each has one reading, and becomes its usual spelling before the parser sees it. Only that is
//! stored, so earlier releases read it.
//!
//! ```text
//! url: shop.lan   ─ keys ─►  http: shop.lan  ─ values ─►  http: http://shop.lan  ─ combined ─┐
//! port: 8080                 port: 8080                   port: 8080                         ▼
//!                                                                    http: http://shop.lan:8080
//! ```
//!
//! Nothing here fails, and no value replaces another one. What has no single reading stays as it is,
//! and the parser reports it.

pub(super) mod other_names;
pub mod targets;
mod schedules;

use std::net::IpAddr;

use super::extension;
use super::keys::{Key, Mapping, Spelling, ValueType};
use super::service_probe::SMALL_PROBE;
use super::spans::Step;
use super::suggest::is_same;
use super::yaml::YamlNode;
use super::yaml_edit::YamlValue;

pub use schedules::{clock, instant, zone};

pub(super) type Entries = Vec<(String, YamlNode)>;

/// The place of a mapping or nothing for all, a key, and pairs of a word and what it stands for.
const WORDS: [(&str, &str, &str); 4] = [
    ("contacts.ntfy", "priority", "min=1 low=2 default=3 high=4 max=5 urgent=5"),
    ("contacts.pushover", "priority", "normal=0 high=1 emergency=2"),
    ("", "family", "4=ipv4 v4=ipv4 ip4=ipv4 inet=ipv4 6=ipv6 v6=ipv6 ip6=ipv6 inet6=ipv6"),
    ("", "redirects", "false=0 no=0 off=0 none=0"),
];

/// The lists whose items contain no comma, so that one text may have several.
const SEPARATED: [&str; 4] = ["resolvers", "status", "to", "address"];

/// Gives the sections about monitoring of a cluster.yaml their usual spelling.
pub fn of_document(tree: &mut YamlNode) {
    let YamlNode::Table(entries) = tree else { return };
    // The texts of the public pages are for people.
    for (name, node) in entries.iter_mut().filter(|(name, _)| name != "public" && name != "pages") {
        if let Some(key) = extension::monitoring_key(name) {
            value("", key, node);
        }
    }
}

/// The same for a `mapping`.
pub(super) fn of_mapping(mapping: &Mapping, tree: &mut YamlNode) {
    if let YamlNode::Table(entries) = tree {
        table(mapping, entries);
    }
}

/// `typed`, which is a `mapping`, in its usual spelling.
pub fn of_entry(mapping: &Mapping, typed: YamlValue) -> YamlValue {
    let mut tree = typed.tree();
    of_mapping(mapping, &mut tree);
    if tree == typed.tree() {
        return typed;
    }
    YamlValue::of(&tree).map_or(typed, YamlValue::without_needless_quotes)
}

/// Where the value at `path` of the usual spelling is in `typed`, or else the value around it.
pub(super) fn typed_path(typed: &YamlNode, path: &[Step]) -> Vec<Step> {
    let mut found = Vec::new();
    for step in path {
        let key = |usual: &str| {
            let Some(YamlNode::Table(entries)) = typed.at(&found) else { return None };
            let other = || entries.iter().position(|(name, _)| other_names::may_mean(name, usual));
            Some(entries[index(entries, usual).or_else(other)?].0.clone())
        };
        let step = match step {
            Step::Key(name) => key(name).map(Step::Key),
            Step::Name(name) => key(name).map(Step::Name),
            Step::Item(at) => match typed.at(&found) {
                Some(YamlNode::List(items)) if *at < items.len() => Some(Step::Item(*at)),
                Some(_) | None => None,
            },
        };
        found.extend(step);
    }
    found
}

/// The key of `mapping` that `text` is the value of, if it stands in place of the whole mapping.
pub(super) fn main_key(mapping: &Mapping, text: &str) -> Option<&'static str> {
    let by_content = [("to", "@"), ("http", "://"), ("server", "://")];
    let found = by_content.iter().find(|(key, mark)| mapping.has(key) && text.contains(mark));
    let is_unit = mapping.has("start") && mapping.has("unit") && !text.contains('/');
    mapping.shorthand.or(found.map(|(key, _)| *key)).or(is_unit.then_some("unit"))
}

/// The keys that `short` stands for, as the value of `name` beside these `entries` of a `mapping`.
pub(super) fn long_form(
    mapping: &Mapping,
    entries: &Entries,
    name: &str,
    short: YamlNode,
) -> Option<Entries> {
    let mut typed = vec![(name.to_owned(), short)];
    typed.extend(kind(mapping, entries).map(|kind| (kind.to_owned(), YamlNode::Nothing)));
    expectation(mapping, &mut typed);
    let mut keys = expanded(mapping.get(name)?.mapping?, &typed[0].1)?;
    if name == "dns" {
        targets::query(&scalar(&typed[0].1), &mut keys);
    }
    Some(keys)
}

/// Whether `text` is one or more HTTP statuses, such as `200`, `2xx` or `200-299,401`.
pub(super) fn is_status(text: &str) -> bool {
    text.split(',').all(|item| targets::statuses(item).is_some_and(|(_, last)| last < 600))
}

fn table(mapping: &Mapping, entries: &mut Entries) {
    kind_by_type(mapping, entries);
    for at in 0..entries.len() {
        rename(mapping, entries, at);
    }
    kind_by_scheme(mapping, entries);
    expectation(mapping, entries);
    let mut at = 0;
    while at < entries.len() {
        let count = entries.len();
        nest(mapping, entries, at);
        at += usize::from(entries.len() == count);
    }
    // The port decides about a missing scheme. An address may need its usual spelling first.
    port(entries);
    for (name, node) in entries.iter_mut() {
        if let Some(key) = mapping.get(name) {
            value(mapping.place, key, node);
        }
    }
    port(entries);
    login(mapping, entries);
    address_record(mapping, entries);
}

fn value(place: &str, key: &Key, node: &mut YamlNode) {
    if SEPARATED.contains(&key.name) {
        separate(node);
    }
    // A service runs on the node that probes it, so a port is enough.
    if place == SMALL_PROBE.place
        && matches!(key.spelling, Some(Spelling::Address))
        && key.value == ValueType::Text
        && let Ok(port) = scalar(node).strip_prefix(':').unwrap_or(&scalar(node)).parse::<u16>()
    {
        *node = YamlNode::Text(format!("127.0.0.1:{port}"));
    }
    let text = scalar(node);
    match (&mut *node, key.mapping) {
        (YamlNode::List(items), _) => items.iter_mut().for_each(|item| value(place, key, item)),
        (YamlNode::Table(entries), Some(inner)) => table(inner, entries),
        (YamlNode::Text(_), Some(inner)) => {
            let Some(mut entries) = expanded(inner, node) else { return };
            if key.name == "dns" {
                targets::query(&text, &mut entries);
            }
            table(inner, &mut entries);
            let is_short = entries.len() == 1 && inner.shorthand.is_some();
            *node = if is_short { entries.remove(0).1 } else { YamlNode::Table(entries) };
        }
        (YamlNode::Text(_), None)
            if matches!(key.spelling, Some(Spelling::Pem)) && text.starts_with('/') =>
        {
            *node = YamlNode::Table(vec![("file".into(), YamlNode::Text(text))]);
        }
        (YamlNode::Text(own), None) => {
            let usual = match key.spelling {
                Some(Spelling::Url) => targets::url(key.name, own),
                Some(Spelling::Address) => targets::address(key.name, own),
                Some(Spelling::Host) => targets::host(key.name, own),
                Some(Spelling::Mailbox) => targets::mailbox(key.name, own),
                Some(Spelling::Own(usual)) => usual(key.name, own),
                Some(Spelling::Instant) => instant(own),
                Some(Spelling::Zone) => zone(own),
                Some(Spelling::Beat) => schedules::beat(key.name, own),
                Some(Spelling::Pem) => None,
                None if key.name == "send" => targets::unescaped(own),
                None if matches!(key.value, ValueType::Duration(..)) => schedules::period(own),
                None => None,
            };
            *own = usual.unwrap_or_else(|| text.clone());
            word(place, key, &text, node);
        }
        (YamlNode::Whole(_) | YamlNode::Switch(_), None) => word(place, key, &text, node),
        _ => {}
    }
}

fn word(place: &str, key: &Key, text: &str, node: &mut YamlNode) {
    let row = WORDS.iter().find(|(own, name, _)| *name == key.name && ["", place].contains(own));
    let switch = (key.value == ValueType::Switch).then_some("0=false 1=true");
    let pairs = row.map(|(.., pairs)| *pairs).or(switch).unwrap_or_default().split(' ');
    if let Some((_, usual)) =
        pairs.filter_map(|it| it.split_once('=')).find(|it| is_same(it.0, text))
    {
        *node = YamlNode::literal(usual);
    }
}

/// Splits texts at commas and semicolons, and drops blank items.
fn separate(node: &mut YamlNode) {
    let items = if let YamlNode::List(items) = node { items.clone() } else { vec![node.clone()] };
    let mut all = Vec::new();
    for item in &items {
        if let YamlNode::Text(text) = item
            && (text.contains([',', ';']) || text.trim().is_empty())
        {
            let parts = text.split([',', ';']).map(str::trim).filter(|it| !it.is_empty());
            all.extend(parts.map(YamlNode::literal));
        } else {
            all.push(item.clone());
        }
    }
    // An empty list would mean the default, which a blank text does not say.
    if all != items && !all.is_empty() {
        *node = YamlNode::List(all);
    }
}

/// Gives the entry `at` its usual key, unless that is set.
fn rename(mapping: &Mapping, entries: &mut Entries, at: usize) -> Option<()> {
    let (name, node) = entries.get(at).filter(|(name, _)| !mapping.has(name))?;
    let key = other_names::usual(mapping, None, name)
        .filter(|key| !key.contains('.') && index(entries, key).is_none())?;
    let changed = other_names::usual_value(name, &scalar(node));
    entries[at] = (key, changed.map_or_else(|| node.clone(), |text| YamlNode::literal(&text)));
    Some(())
}

/// Moves the entry `at` into the inner mapping that has its key, unless that is set there.
fn nest(mapping: &Mapping, entries: &mut Entries, at: usize) -> Option<()> {
    let (name, node) = entries.get(at).filter(|(name, _)| !mapping.has(name))?.clone();
    let path = other_names::usual(mapping, kind(mapping, entries), &name)?;
    let (owner, key) = path.split_once('.')?;
    let Some(place) = index(entries, owner) else {
        entries[at] = (owner.to_owned(), YamlNode::Table(vec![(key.to_owned(), node)]));
        return Some(());
    };
    let mut inner = expanded(mapping.get(owner)?.mapping?, &entries[place].1)?;
    index(&inner, key).is_none().then(|| {
        inner.push((key.to_owned(), node));
        entries[place].1 = YamlNode::Table(inner);
        entries.remove(at);
    })
}

/// The entries of the `mapping` that `node` is, or stands for.
pub(super) fn expanded(mapping: &Mapping, node: &YamlNode) -> Option<Entries> {
    if let YamlNode::Table(entries) = node
        && index(entries, "file").is_none()
    {
        return Some(entries.clone());
    }
    Some(vec![(main_key(mapping, &scalar(node))?.to_owned(), node.clone())])
}

pub(super) fn kind(mapping: &Mapping, entries: &Entries) -> Option<&'static str> {
    mapping.kinds.iter().map(|kind| kind.key.name).find(|name| index(entries, name).is_some())
}

/// `type: ping` with `host: nas`, as in uptime-kuma, which calls a check of TCP `port`.
fn kind_by_type(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let at = index(entries, "type")?;
    let typed = scalar(&entries[at].1);
    let usual = |name: &str| other_names::usual(mapping, None, name);
    let wanted = usual(if typed == "port" { "tcp" } else { &typed })?;
    mapping.kinds.iter().find(|kind| kind.key.name == wanted)?;
    if !entries.iter().any(|(name, _)| usual(name).as_ref() == Some(&wanted)) {
        let target = ["host", "hostname", "url"].iter().find_map(|name| index(entries, name))?;
        entries[target].0 = wanted;
    }
    entries.remove(at);
    Some(())
}

/// `url: tcp://db:5432`, as in gatus.
fn kind_by_scheme(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let at = index(entries, "http")?;
    let wanted = other_names::usual(mapping, None, scalar(&entries[at].1).split_once("://")?.0)?;
    (["tcp", "udp", "ping", "tls"].contains(&&*wanted) && index(entries, &wanted).is_none())
        .then(|| entries[at].0 = wanted)
}

/// `expect: 200` is a status for `http`, and text for other kinds. `"200"` is text for all.
fn expectation(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let kind = kind(mapping, entries)?;
    let at = index(entries, "expect")?;
    let node = &mut entries[at].1;
    let text = scalar(node);
    let is_of_statuses = match &*node {
        YamlNode::Text(_) => text.parse::<u16>().is_err() && is_status(&text),
        YamlNode::List(items) => {
            items.iter().all(|it| is_status(&scalar(it)))
                && items.iter().any(|it| matches!(it, YamlNode::Whole(_)))
        }
        YamlNode::Whole(_) => is_status(&text),
        YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Number | YamlNode::Table(_) => false,
    };
    match (kind, &*node) {
        ("http", _) if is_of_statuses => {
            *node = YamlNode::Table(vec![("status".into(), node.clone())]);
        }
        (_, YamlNode::Whole(_)) if is_of_statuses => *node = YamlNode::Text(text),
        ("tcp" | "udp", YamlNode::Text(_)) => *node = YamlNode::Text(targets::unescaped(&text)?),
        _ => {}
    }
    Some(())
}

/// An address that `dns` expects is a whole record. As a text, 10.0.0.1 would be found in 10.0.0.12.
pub(super) fn address_record(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let place = index(entries, "dns")?;
    let at = index(entries, "expect")?;
    scalar(&entries[at].1).parse::<IpAddr>().ok()?;
    let mut inner = expanded(mapping.get("dns")?.mapping?, &entries[place].1)?;
    let record = index(&inner, "type").map_or_else(|| "A".into(), |it| scalar(&inner[it].1));
    ((is_same(&record, "A") || is_same(&record, "AAAA")) && index(&inner, "expect").is_none()).then(
        || {
            inner.push(entries[at].clone());
            entries[place].1 = YamlNode::Table(inner);
            entries.remove(at);
        },
    )
}

/// `port` becomes part of the target, unless that has another one.
fn port(entries: &mut Entries) -> Option<()> {
    let at = index(entries, "port")?;
    let keys = ["http", "tcp", "udp", "tls", "server"];
    let target = keys.iter().find_map(|name| index(entries, name))?;
    let YamlNode::Text(text) = &entries[target].1 else { return None };
    let text = targets::with_port(text, scalar(&entries[at].1).parse().ok()?)?;
    entries[target].1 = YamlNode::Text(text);
    entries.remove(at);
    Some(())
}

/// The login in a URL, or `user: NAME:PASSWORD` as for curl, becomes `user` and `password`.
fn login(mapping: &Mapping, entries: &mut Entries) -> Option<()> {
    let at = ["http", "url"].iter().find_map(|name| index(entries, name))?;
    if !mapping.has("password") || index(entries, "password").is_some() {
        return None;
    }
    let password = if let Some(own) = index(entries, "user") {
        let text = scalar(&entries[own].1);
        let (user, password) = text.split_once(':')?;
        entries[own].1 = YamlNode::Text(user.to_owned());
        password.to_owned()
    } else {
        let [rest, user, password] =
            targets::split_login(&scalar(&entries[at].1)).filter(|it| !it[2].is_empty())?;
        entries[at].1 = YamlNode::Text(rest);
        entries.push(("user".into(), YamlNode::Text(user)));
        password
    };
    entries.push(("password".into(), YamlNode::Text(password)));
    Some(())
}

pub(super) fn index(entries: &Entries, key: &str) -> Option<usize> {
    entries.iter().position(|(name, _)| name == key)
}

/// Empty for a list, a mapping, null and a fraction.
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
