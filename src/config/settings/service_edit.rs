//! The text of a service file after `quorate service add` and `quorate service set`.

use super::keys::{Key, Mapping, Shape};
use super::merge::{get, items, merge, put};
use super::service::{ServiceAddress, file, probe_keys};
use super::spans::{Spans, Step};
use super::spelling::Entries;
use super::yaml::{self, YamlNode};
use super::yaml_edit::{self, YamlValue, changes};
use super::{assignment, masks};

/// A new file with these `KEY=VALUE` arguments.
pub fn added(pairs: &[(String, String)]) -> Result<String, String> {
    let entries = entries(pairs)?;
    let filled = entries.iter().filter(|it| it.1 != YamlValue::List(Vec::new()));
    Ok(filled.map(|(key, value)| block(key, value)).collect())
}

/// `text` with the keys of `pairs` changed. Its other keys and its comments stay.
pub fn changed(text: &str, pairs: &[(String, String)]) -> Result<String, String> {
    let tree = yaml::read(text, "the service file").map_err(|it| it.to_string())?;
    let YamlNode::Table(mut stored) = tree else {
        return Err("the service file has no keys: replace it with quorate service add".into());
    };
    for (name, typed) in entries(pairs)? {
        let own: Vec<_> = pairs.iter().filter(|it| first_part(&it.0) == name).cloned().collect();
        match file().top.get(&name).filter(|it| it.shape != Shape::One) {
            Some(key) => change_list(key, &mut stored, &own, &typed.tree())?,
            None => merge(file().top, &mut stored, &own)?,
        }
    }
    let wanted = YamlNode::Table(stored);
    let updated = yaml_edit::update(text, &wanted);
    updated.or_else(|| yaml_edit::update(&with_addresses_of(text, &wanted)?, &wanted)).ok_or_else(
        || {
            "edit the service file by hand: its layout is unusual, or a comment would be lost"
                .into()
        },
    )
}

/// `text` with the addresses of `wanted`, if those are others. The comments between the old
/// addresses are removed with them.
fn with_addresses_of(text: &str, wanted: &YamlNode) -> Option<String> {
    let tree = yaml::read(text, "").ok()?;
    let key = [Step::Key("address".into())];
    let new = YamlValue::of(wanted.at(&key).filter(|new| tree.at(&key) != Some(new))?)?;
    let spans = Spans::scan(text, &tree)?;
    let before = &text[..spans.key(&key)?.start];
    let after = &text[spans.value(&key)?.end..];
    Some(format!("{before}address: {}{after}", new.without_needless_quotes().to_yaml()))
}

/// Changes the only item of a list, or replaces the list. Steps and probes are replaced only if
/// `pairs` clearly give all of them. `typed` is the value that `pairs` have in a new file.
fn change_list(
    key: &Key,
    stored: &mut Entries,
    pairs: &[(String, String)],
    typed: &YamlNode,
) -> Result<(), String> {
    let old = get(stored, key.name).map_or(&[][..], items);
    let new = items(typed);
    let is_whole = pairs
        .iter()
        .any(|(name, text)| name == key.name && (text.is_empty() || text.starts_with(['[', '{'])));
    let all = match (old, new, key.mapping) {
        _ if is_whole => Some(new.to_vec()),
        ([], ..) if pairs.iter().all(|it| it.1.is_empty()) => Some(Vec::new()),
        ([], ..) | (_, [_, _, ..], None) => Some(new.to_vec()),
        ([YamlNode::Table(item)], _, Some(mapping)) => changed_item(mapping, item, pairs)?,
        ([YamlNode::Text(old)], [YamlNode::Text(new)], None) if key.name == "address" => {
            changed_address(old, new).map(|it| vec![YamlNode::Text(it)])
        }
        (.., None) => Some(new.to_vec()),
        _ => None,
    };
    let mut all = all.ok_or_else(|| ambiguity(key.name, old, new))?;
    let is_list = matches!(get(stored, key.name), Some(YamlNode::List(_))) && !all.is_empty();
    let value = if is_list || all.len() > 1 { Some(YamlNode::List(all)) } else { all.pop() };
    put(stored, key.name, value);
    Ok(())
}

/// The list that remains of a step or probe; none if `pairs` describe another one.
fn changed_item(
    mapping: &Mapping,
    item: &Entries,
    pairs: &[(String, String)],
) -> Result<Option<Vec<YamlNode>>, String> {
    let mut inner: Vec<(String, String)> = Vec::new();
    for (key, text) in pairs {
        match key.split_once('.') {
            Some((_, key)) if inner.iter().all(|it| it.0 != key) => {
                inner.push((key.to_owned(), text.clone()));
            }
            Some(_) | None => return Ok(None),
        }
    }
    let is_kept = |name: &&str| !inner.iter().any(|(key, text)| key == name && text.is_empty());
    let mut names: Vec<_> = item.iter().map(|it| it.0.as_str()).filter(is_kept).collect();
    for name in inner.iter().filter(|it| !it.1.is_empty()).map(|it| first_part(&it.0)) {
        if !names.contains(&name) && names.iter().any(|old| excludes(old, name)) {
            return Ok(None);
        }
        names.push(name);
    }
    let mut item = item.clone();
    merge(mapping, &mut item, &inner)?;
    Ok(Some(if item.is_empty() { Vec::new() } else { vec![YamlNode::Table(item)] }))
}

/// `typed` with the length, interface and label of `stored`, unless it has its own. None for an
/// address of the other family, which may be meant as a second one.
fn changed_address(stored: &str, typed: &str) -> Option<String> {
    // The parser of the file reports an invalid address.
    let Ok(old) = stored.parse::<ServiceAddress>() else { return Some(typed.to_owned()) };
    let Ok(new) = typed.parse::<ServiceAddress>() else { return Some(typed.to_owned()) };
    let mut text = typed.split_whitespace().next()?.to_owned();
    if stored.contains('/') && !typed.contains('/') {
        text += &format!("/{}", old.length);
    }
    text.extend(new.interface.or(old.interface).map(|it| format!(" dev {it}")));
    text.extend(new.label.or(old.label).map(|it| format!(" label {it}")));
    (old.ip.is_ipv4() == new.ip.is_ipv4()).then_some(text)
}

fn ambiguity(name: &str, old: &[YamlNode], new: &[YamlNode]) -> String {
    let all =
        changes::json(&YamlNode::Table(vec![(name.into(), YamlNode::List([old, new].concat()))]));
    if masks::masked_service(&all) != all {
        return format!(
            "it is unclear which items of `{name}` should stay: edit the service file, or put \
             {name}= before the other arguments to replace all items"
        );
    }
    let argument = |items: &[YamlNode]| {
        let list = YamlNode::List(items.to_vec());
        let text = YamlValue::of(&list)
            .map_or_else(|| changes::json(&list), |it| it.without_needless_quotes().to_yaml());
        format!("{name}='{}'", text.replace('\'', "'\\''"))
    };
    let mut text = format!(
        "it is unclear which items of `{name}` should stay, so give the whole list\n  \
         to change an item, edit this: {}",
        argument(old)
    );
    let has_kind = |keys: &Entries| {
        keys.iter().any(|(key, value)| {
            let is_empty = items(value).is_empty() || *value == YamlNode::Text(String::new());
            (is_probe(key) || key == "start") && !is_empty
        })
    };
    if new.iter().all(|it| !matches!(it, YamlNode::Table(keys) if !has_kind(keys))) {
        if new.iter().all(|it| !old.contains(it)) {
            text += &format!("\n  to add to the list: {}", argument(&[old, new].concat()));
        }
        text += &format!("\n  to replace the list: {}", argument(new));
    }
    text
}

/// The entries for `KEY=VALUE` arguments, in their order. A key that is repeated adds an item to
/// its list, and so does a key that begins another kind of step or probe. A key without a value has
/// an empty list.
fn entries(pairs: &[(String, String)]) -> Result<Vec<(String, YamlValue)>, String> {
    let mut all: Vec<(String, Vec<YamlValue>)> = Vec::new();
    for (key, text) in pairs {
        let (top, inner) = key.split_once('.').unwrap_or((key, ""));
        let is_list = file().top.get(top).is_some_and(|it| it.shape != Shape::One);
        let at = all.iter().position(|(name, _)| name == top).unwrap_or_else(|| {
            all.push((top.to_owned(), Vec::new()));
            all.len() - 1
        });
        let items = &mut all[at].1;
        if text.is_empty() && inner.is_empty() {
            items.clear();
            continue;
        }
        let last = items.pop_if(|last| !is_list || continues(last, inner));
        let mut entry: Vec<_> = last.map(|last| (top.to_owned(), last)).into_iter().collect();
        assignment::set(file().top, &mut entry, key, text).map_err(|why| format!("{key} {why}"))?;
        match entry.pop() {
            Some((_, YamlValue::List(more))) if is_list => items.extend(more),
            value => items.extend(value.map(|(_, value)| value)),
        }
    }
    let value = |mut items: Vec<YamlValue>| {
        if items.len() == 1 { items.remove(0) } else { YamlValue::List(items) }
    };
    Ok(all.into_iter().map(|(key, items)| (key, value(items))).collect())
}

fn block(key: &str, value: &YamlValue) -> String {
    if let YamlValue::List(items) = value
        && items.iter().any(|item| matches!(item, YamlValue::Table(_)))
    {
        let items: String = items.iter().map(|item| format!("  - {}\n", item.to_yaml())).collect();
        return format!("{key}:\n{items}");
    }
    format!("{key}: {}\n", value.to_yaml())
}

/// Whether the dotted `key` belongs to the step or probe `item`, and does not begin the next one.
fn continues(item: &YamlValue, key: &str) -> bool {
    let YamlValue::Table(entries) = item else { return false };
    !key.is_empty() && !entries.iter().any(|(old, _)| old == key || excludes(old, first_part(key)))
}

/// Whether the two keys select different kinds of steps or probes.
fn excludes(old: &str, new: &str) -> bool {
    let is_tls_option = (old, new) == ("tcp", "tls");
    is_probe(old) && is_probe(new) && old != new && !is_tls_option
        || is_probe(old) && is_script(new)
        || is_script(old) && is_probe(new)
}

/// The steps `unit` and `command` have the names of probes.
fn is_probe(key: &str) -> bool {
    probe_keys().kinds.iter().any(|kind| kind.key.name == key)
}

fn is_script(key: &str) -> bool {
    ["start", "stop"].contains(&key)
}

fn first_part(key: &str) -> &str {
    key.split_once('.').map_or(key, |it| it.0)
}
