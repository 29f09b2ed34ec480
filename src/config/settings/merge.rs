//! Merges the `KEY=VALUE` arguments of a `set` command into a stored mapping. Short forms are
//! expanded on both sides first, so only the keys that were given change:
//!
//! ```text
//! stored  expect: ok  ─►  expect: {body: ok}     ─┐
//! typed   expect=200  ─►  expect: {status: 200}  ─┴─►  expect: {body: ok, status: 200}
//! ```
//!
//! A mapping in braces is the whole new value of its key. So is a keyword, as in `timing=lan`. An
//! empty value removes the key.

use super::assignment;
use super::destination::refuse_moved_secrets;
use super::keys::{Mapping, Shape, ValueType};
use super::spelling::{self, Entries, index};
use super::yaml::YamlNode;

/// Applies `pairs` to the `entries` of a `mapping`. The key of another kind replaces the key of the
/// present kind. The parser of the file decides whether the result is valid.
pub(super) fn merge(
    mapping: &Mapping,
    entries: &mut Entries,
    pairs: &[(String, String)],
) -> Result<(), String> {
    let before = entries.clone();
    let mut given = Vec::new();
    let present = spelling::kind(mapping, entries);
    let kind = pairs.iter().find_map(|(key, text)| assignment::kind_of(mapping, key, text));
    if kind != present
        && let Some(kind) = kind
    {
        entries.retain(|(name, _)| mapping.kinds.iter().all(|it| it.key.name != name));
        // The meaning of `expect` depends on the kind, whichever argument comes first.
        entries.push((kind.to_owned(), YamlNode::Nothing));
    }
    for (key, text) in pairs {
        let key = assignment::usual(mapping, kind.or(present), key);
        let (path, value) =
            assignment::parse(mapping, &key, text).map_err(|why| format!("{key} {why}"))?;
        let value = (!text.is_empty()).then(|| value.tree());
        if path == ["notify"] {
            refuse_signs(get(entries, "notify"), text)?;
        }
        let path = match path == ["expect"] && means_records(mapping, entries, value.as_ref())? {
            true => vec!["dns", "expect"],
            false => path,
        };
        // A short form such as `ntfy=URL` leaves the other keys of its mapping as they are.
        let named = path.strip_suffix(&["file"]).unwrap_or(&path);
        let declared = named.iter().try_fold(mapping, |it, name| it.get(name)?.mapping);
        if declared.is_none() || value.as_ref().is_some_and(is_long) {
            given.push(named.join("."));
        }
        assign(Some(mapping), entries, &path, value)?;
    }
    refuse_moved_secrets(mapping, [&before, entries], &given)
}

/// The value of `name`, unless it is missing or null.
pub(super) fn get<'a>(entries: &'a Entries, name: &str) -> Option<&'a YamlNode> {
    index(entries, name).map(|at| &entries[at].1).filter(|it| **it != YamlNode::Nothing)
}

/// Replaces, adds or removes the value of `name`.
pub(super) fn put(entries: &mut Entries, name: &str, value: Option<YamlNode>) {
    match (index(entries, name), value) {
        (Some(at), Some(value)) => entries[at].1 = value,
        (None, Some(value)) => entries.push((name.to_owned(), value)),
        (_, None) => entries.retain(|it| it.0 != name),
    }
}

/// `mapping` is none where the keys are arbitrary, as those of headers are.
fn assign(
    mapping: Option<&Mapping>,
    entries: &mut Entries,
    path: &[&str],
    value: Option<YamlNode>,
) -> Result<(), String> {
    let (&name, rest) = path.split_first().expect("a key has at least one part");
    let key = mapping.and_then(|it| it.get(name));
    let is_unknown = key.is_none() && index(entries, name).is_none();
    if is_unknown
        && value.is_none()
        && let Some(mapping) = mapping
    {
        return Err(format!("`{name}` is not a key; valid keys: {}", mapping.names().join(", ")));
    }
    // `{file: PATH}` is a single value, which stands for a text.
    if let (["file"], Some(file)) = (rest, &value)
        && key.is_none_or(|it| it.shape != Shape::Pairs)
    {
        let secret = YamlNode::Table(vec![("file".to_owned(), file.clone())]);
        return assign(mapping, entries, &[name], Some(secret));
    }
    let inner = key.and_then(|it| it.mapping);
    let stored = get(entries, name);
    let has_keywords =
        key.is_some_and(|it| matches!(it.value, ValueType::Switch | ValueType::Choice));
    let mut keys = match (stored, inner) {
        (None, _) => Some(Entries::new()),
        (Some(stored), Some(inner)) if has_keywords => keys_of_keyword(inner, stored),
        (Some(stored), Some(inner)) => spelling::expanded(inner, stored),
        (Some(YamlNode::Table(keys)), None) => Some(keys.clone()),
        (Some(_), None) => None,
    };
    match (rest, value, mapping.zip(inner), &mut keys) {
        ([], Some(short), Some((mapping, inner)), Some(keys))
            if stored.is_some_and(|it| !is_retyped(it, &short))
                && !is_long(&short)
                && !has_keywords =>
        {
            let typed = spelling::long_form(mapping, entries, name, short).ok_or_else(|| {
                let known = inner.names().join(", ");
                format!("`{name}` has several keys: write {name}.KEY=VALUE with one of {known}")
            })?;
            for (key, value) in typed {
                refuse_one_of_several(inner, keys, [name, &key], &value)?;
                put(keys, &key, Some(value));
            }
        }
        ([], value, ..) => {
            put(entries, name, value);
            return Ok(());
        }
        ([first, below @ ..], value, _, Some(keys)) => {
            let same = keys.iter().find(|it| name == "headers" && it.0.eq_ignore_ascii_case(first));
            let first = same.map_or_else(|| (*first).to_owned(), |it| it.0.clone());
            assign(inner, keys, &[&[first.as_str()], below].concat(), value)?;
        }
        (.., None) => return Err(format!("`{name}` has no keys: write {name}=VALUE")),
    }
    let may_be_short = rest.is_empty() && !stored.is_some_and(is_long);
    let shorthand = if may_be_short { inner.and_then(|it| it.shorthand) } else { None };
    let value = keys.filter(|it| !it.is_empty()).map(|keys| match keys.as_slice() {
        [(only, value)] if Some(only.as_str()) == shorthand => value.clone(),
        _ => YamlNode::Table(keys),
    });
    put(entries, name, value);
    Ok(())
}

/// The keys that a `stored` value stands for, where a keyword may replace the `mapping`.
fn keys_of_keyword(mapping: &Mapping, stored: &YamlNode) -> Option<Entries> {
    if mapping.has("preset") && !is_long(stored) {
        return Some(vec![("preset".to_owned(), stored.clone())]);
    }
    let is_on = spelling::scalar(stored) == "true";
    spelling::expanded(mapping, stored).or_else(|| is_on.then(Entries::new))
}

/// Whether `typed` repeats a stored short form. So `expect=200` corrects `expect: "200"`, which is
/// a condition on the body.
fn is_retyped(stored: &YamlNode, typed: &YamlNode) -> bool {
    *stored == YamlNode::Text(spelling::scalar(typed))
}

/// Whether `node` spells out the keys of a mapping.
fn is_long(node: &YamlNode) -> bool {
    matches!(node, YamlNode::Table(keys) if index(keys, "file").is_none())
}

/// A short form with one value does not say which of several stored values it replaces.
fn refuse_one_of_several(
    mapping: &Mapping,
    stored: &Entries,
    [owner, name]: [&str; 2],
    value: &YamlNode,
) -> Result<(), String> {
    if let Some(YamlNode::List(items)) = get(stored, name)
        && items.len() > 1
        && !matches!(value, YamlNode::List(_))
        && mapping.get(name).is_some_and(|it| it.shape == Shape::OneOrMore)
    {
        return Err(format!(
            "`{owner}.{name}` has {} values: list all that it should have, as in \
             {owner}.{name}='[\"FIRST\", \"SECOND\"]'",
            items.len()
        ));
    }
    Ok(())
}

/// `+NAME` and `-NAME` change the default contacts, but read like a change of the stored list.
fn refuse_signs(stored: Option<&YamlNode>, typed: &str) -> Result<(), String> {
    const SIGNS: [char; 2] = ['+', '-'];
    if !typed.starts_with(SIGNS) {
        return Ok(());
    }
    let Some(stored) = stored else { return Ok(()) };
    let stored: Vec<_> = items(stored).iter().map(spelling::scalar).collect();
    let named: Vec<_> = typed.split(',').filter_map(|it| it.trim().strip_prefix(SIGNS)).collect();
    let is_named = |it: &String| it.strip_prefix(SIGNS).is_some_and(|name| named.contains(&name));
    if !stored.is_empty() && stored.iter().all(is_named) {
        return Ok(());
    }
    Err(format!(
        "a sign refers to the default contacts, but this check has its own list\n  \
         to change that list, edit this: notify='[{}]'\n  \
         to start from the default contacts: notify='[{typed}]'",
        stored.join(", ")
    ))
}

/// The items of a list, or the single value in its place.
pub(super) fn items(value: &YamlNode) -> &[YamlNode] {
    if let YamlNode::List(items) = value { items } else { std::slice::from_ref(value) }
}

/// Whether `expect=VALUE` stands for `dns.expect`, and not for a condition on the answer's text.
fn means_records(
    mapping: &Mapping,
    entries: &Entries,
    value: Option<&YamlNode>,
) -> Result<bool, String> {
    let Some(dns) = get(entries, "dns") else { return Ok(false) };
    let has = |owner: &str, key: &str| {
        let keys = || spelling::expanded(mapping.get(owner)?.mapping?, get(entries, owner)?);
        keys().is_some_and(|it| get(&it, key).is_some())
    };
    let Some(value) = value else {
        return Ok(has("dns", "expect") && get(entries, "expect").is_none());
    };
    match (has("dns", "expect"), has("expect", "body")) {
        _ if is_long(value) => Ok(false),
        (true, true) => Err("this check expects both records and text: write dns.expect=RECORD \
                             or expect.body=TEXT"
            .into()),
        (false, false) => {
            let mut typed = vec![("dns".into(), dns.clone()), ("expect".into(), value.clone())];
            Ok(spelling::address_record(mapping, &mut typed).is_some())
        }
        (has_records, _) => Ok(has_records),
    }
}
