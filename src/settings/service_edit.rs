//! Builds and edits the text of a service file from the `KEY=VALUE` arguments of `quorate service
//! add` and `quorate service set`.
//!
//! Keys such as `address`, `run` and `check` can hold lists. A list item is either a plain value,
//! such as an address, or a mapping that describes a step or a probe. In such a mapping, one key
//! selects the *kind*, for example `tcp` or `start`. An argument with an empty value (`KEY=`)
//! removes a key.
//!
//! `service set` goes through three stages, and `service add` only through the first:
//!
//! 1. `typed_entries` groups the arguments into values, without looking at the stored file.
//! 2. `changed` applies the arguments to the stored keys: `change_list` for a list, and `merge` for
//!    any other key.
//! 3. `write_back` puts the result into the text of the file, and preserves its comments.
//!
//! In stage 1, each argument either adds a key to the last item of its list, or starts a new item:
//!
//! | arguments | items | reason |
//! |---|---|---|
//! | `check.tcp=:80 check.tls=true` | one | `tls` is an option of the TCP probe |
//! | `check.tcp=:80 check.tcp=:443` | two | the key is repeated |
//! | `check.tcp=:80 check.unit=nginx` | two | the keys select different kinds |
//! | `address=A address=B` | two | each plain value is an item |
//! | `address=A address= address=B` | one | the empty value discards the earlier items |
//!
//! In stage 2, the arguments either change the only item of a stored list, or replace the list. If
//! it is unclear which items the user wants to keep, the edit is *ambiguous*. It then fails, and
//! the error shows how to pass the whole list. The first row that matches applies:
//!
//! | stored | arguments | result |
//! |---|---|---|
//! | anything | `KEY=`, `KEY=[...]` or `KEY={...}` | the arguments replace the list |
//! | nothing | only empty values, as in `check.tcp=` | the list stays empty |
//! | nothing | anything else | the arguments become the list |
//! | one address | one address of the same IP version | replaced, but details such as `dev` stay |
//! | one address | one address of the other IP version | ambiguous |
//! | plain values | anything | the arguments replace the list |
//! | one step or probe | keys of that step or probe | those keys change |
//! | steps or probes | anything else | ambiguous |

use super::YamlText;
use super::destination::refuse_exposed_secrets;
use super::error::ConfigError;
use super::keys::{Key, Mapping, Shape};
use super::merge::{get, items, merge, put};
use super::service::{ServiceAddress, file, probe_keys};
use super::spans::{Spans, Step};
use super::spelling::Entries;
use super::yaml::{self, YamlNode};
use super::yaml_edit::{self, YamlValue, changes};
use super::{assignment, masks, pasted};

/// The key that lists a service's addresses. It is the only list that gets special treatment, in
/// `completed_address` and `write_back`.
const ADDRESS_KEY: &str = "address";

/// Returns the text of a new service file with the `KEY=VALUE` arguments `pairs`.
pub fn added(pairs: &[(String, String)]) -> Result<String, String> {
    let entries = typed_entries(pairs)?;
    // An argument without a value (`KEY=`) yields an empty list. Leave such keys out of the file.
    let filled = entries.iter().filter(|(_, value)| *value != YamlValue::List(Vec::new()));
    Ok(filled.map(|(key, value)| format_entry(key, value)).collect())
}

/// Fails if the arguments `pairs`, which have turned the service file `old` into `new`, do not mean
/// what they seem to: if they send a secret unencrypted, or have pasted characters.
pub fn review(old: &str, new: &str, pairs: &[(String, String)]) -> Result<(), String> {
    // An invalid file is reported by its parser.
    let old = YamlText::read(old, "").ok();
    let Ok(new) = YamlText::read(new, "") else { return Ok(()) };

    let entries = |text: Option<&YamlText>| match text.map(YamlText::tree) {
        Some(YamlNode::Table(entries)) => entries.clone(),
        Some(_) | None => Entries::new(),
    };
    refuse_exposed_secrets(file().top, [&entries(old.as_ref()), &entries(Some(&new))], pairs)?;
    pasted::refuse_new(&new, old.as_ref(), "").map_err(ConfigError::without_place)
}

/// Applies the `KEY=VALUE` arguments `pairs` to the service file `text`. All other keys and the
/// comments are preserved.
pub fn changed(text: &str, pairs: &[(String, String)]) -> Result<String, String> {
    let tree = yaml::read(text, "the service file").map_err(|error| error.to_string())?;
    let YamlNode::Table(mut stored) = tree else {
        return Err("the service file has no keys: replace it with quorate service add".into());
    };

    for (name, typed) in typed_entries(pairs)? {
        let pairs_of_key: Vec<_> =
            pairs.iter().filter(|(key, _)| first_part(key) == name).cloned().collect();
        match list_key(&name) {
            Some(key) => change_list(key, &mut stored, &pairs_of_key, &typed.tree())?,
            None => merge(file().top, &mut stored, &pairs_of_key)?,
        }
    }

    write_back(text, &YamlNode::Table(stored))
}

/// Returns the declaration of the top-level key `name` if that key can hold a list.
fn list_key(name: &str) -> Option<&'static Key> {
    file().top.get(name).filter(|key| key.shape != Shape::One)
}

/// Returns the service file `text`, edited so that it holds the values in `wanted`.
fn write_back(text: &str, wanted: &YamlNode) -> Result<String, String> {
    let update = |text: &str| {
        let updated = yaml_edit::update(&YamlText::read(text, "").ok()?, wanted)?;
        Some(updated.text().to_string())
    };
    if let Some(updated) = update(text) {
        return Ok(updated);
    }

    // `update` has refused the edit, perhaps because a comment would be lost. It is acceptable to
    // lose the comments inside an address list that is being replaced. So replace that list
    // directly in the text, and retry `update` for the remaining changes.
    let retried = with_addresses_of(text, wanted).and_then(|text| update(&text));
    retried.ok_or_else(|| {
        "edit the service file by hand: its layout is unusual, or a comment would be lost".into()
    })
}

/// Returns the service file `text` with the value of its `address` key replaced by the addresses in
/// `wanted`. Comments between the old addresses are lost.
///
/// Returns `None` if `wanted` has the same addresses or none, or if the key cannot be located in
/// `text`.
fn with_addresses_of(text: &str, wanted: &YamlNode) -> Option<String> {
    let tree = yaml::read(text, "").ok()?;
    let key = [Step::Key(ADDRESS_KEY.into())];
    let addresses = wanted.at(&key)?;
    if tree.at(&key) == Some(addresses) {
        return None;
    }
    let new = YamlValue::of(addresses)?;

    let spans = Spans::scan(text, &tree)?;
    let before = &text[..spans.key(&key)?.start];
    let after = &text[spans.value(&key)?.end..];
    Some(format!("{before}address: {}{after}", new.without_needless_quotes().to_yaml()))
}

/// Applies the `KEY=VALUE` arguments `pairs` to the list under `key` in `stored`. `typed` is the
/// list that the arguments describe on their own.
///
/// If the stored list has a single item, the arguments may edit that item. Otherwise they replace
/// the whole list. A list of steps or probes is replaced only if the user writes the new list
/// explicitly, as `KEY=[...]`.
fn change_list(
    key: &Key,
    stored: &mut Entries,
    pairs: &[(String, String)],
    typed: &YamlNode,
) -> Result<(), String> {
    let stored_items = get(stored, key.name).map_or(&[][..], items);
    let typed_items = items(typed);
    let mut new_items = match edit_of_list(key, stored_items, typed_items, pairs)? {
        ListEdit::Items(new_items) => new_items,
        ListEdit::Ambiguous => return Err(ambiguity_error(key.name, stored_items, typed_items)),
    };

    // A single item is written without a list around it, unless the file already has a list here.
    let is_stored_as_list = matches!(get(stored, key.name), Some(YamlNode::List(_)));
    let value = match new_items.len() {
        0 => None,
        1 if !is_stored_as_list => new_items.pop(),
        _ => Some(YamlNode::List(new_items)),
    };
    put(stored, key.name, value);
    Ok(())
}

/// What the arguments of a command do to a list.
enum ListEdit {
    /// The list is replaced by these items.
    Items(Vec<YamlNode>),
    /// It is unclear which of the stored items should stay.
    Ambiguous,
}

/// Decides how the arguments `pairs` change the list `key`, which currently holds the items
/// `stored`. `typed` holds the items that the same arguments would create in an empty list. The
/// rules are in the second table at the top of this file.
fn edit_of_list(
    key: &Key,
    stored: &[YamlNode],
    typed: &[YamlNode],
    pairs: &[(String, String)],
) -> Result<ListEdit, String> {
    let is_whole_list = pairs
        .iter()
        .any(|(name, text)| name == key.name && (text.is_empty() || text.starts_with(['[', '{'])));
    if is_whole_list {
        return Ok(ListEdit::Items(typed.to_vec()));
    }

    if stored.is_empty() {
        let sets_nothing = pairs.iter().all(|(_, text)| text.is_empty());
        return Ok(ListEdit::Items(if sets_nothing { Vec::new() } else { typed.to_vec() }));
    }

    // Without `key.mapping`, the list holds plain values, such as addresses. With it, the list
    // holds steps or probes.
    let Some(item_keys) = key.mapping else { return Ok(edit_of_plain_values(key, stored, typed)) };
    match stored {
        [YamlNode::Table(item)] => edit_of_only_item(item_keys, item, pairs),
        // The list has several steps or probes, or one that is written as a plain string.
        _ => Ok(ListEdit::Ambiguous),
    }
}

/// Returns the edit that replaces a list of plain values, `stored`, by `typed`. If a single address
/// replaces another, the new address inherits any details that it omits, such as the interface.
fn edit_of_plain_values(key: &Key, stored: &[YamlNode], typed: &[YamlNode]) -> ListEdit {
    match (stored, typed) {
        ([YamlNode::Text(stored)], [YamlNode::Text(typed)]) if key.name == ADDRESS_KEY => {
            match completed_address(stored, typed) {
                Some(address) => ListEdit::Items(vec![YamlNode::Text(address)]),
                None => ListEdit::Ambiguous,
            }
        }
        _ => ListEdit::Items(typed.to_vec()),
    }
}

/// Applies the arguments `pairs` to a list that holds a single step or probe, `item`. If the
/// arguments remove every key of `item`, the list becomes empty. Returns `Ambiguous` if they
/// describe a different step or probe.
fn edit_of_only_item(
    mapping: &Mapping,
    item: &Entries,
    pairs: &[(String, String)],
) -> Result<ListEdit, String> {
    let Some(item_pairs) = pairs_of_one_item(pairs) else { return Ok(ListEdit::Ambiguous) };
    if adds_another_kind(item, &item_pairs) {
        return Ok(ListEdit::Ambiguous);
    }

    let mut item = item.clone();
    merge(mapping, &mut item, &item_pairs)?;
    Ok(ListEdit::Items(if item.is_empty() { Vec::new() } else { vec![YamlNode::Table(item)] }))
}

/// Strips the name of the list from each key in `pairs`, so that `check.tcp` becomes `tcp`.
///
/// Returns `None` if the arguments do not all edit one item of the list. That is the case if a key
/// has no dot (`check=VALUE` gives a whole item), or if a key occurs twice (which describes two
/// items).
fn pairs_of_one_item(pairs: &[(String, String)]) -> Option<Vec<(String, String)>> {
    let mut item_pairs: Vec<(String, String)> = Vec::new();
    for (dotted_key, text) in pairs {
        let (_list, key) = dotted_key.split_once('.')?;
        if item_pairs.iter().any(|(earlier, _)| earlier == key) {
            return None;
        }
        item_pairs.push((key.to_owned(), text.clone()));
    }
    Some(item_pairs)
}

/// Returns whether the arguments `item_pairs` would give the probe or step `item` a second kind,
/// for example by adding `unit` to a `tcp` probe. Such arguments are ambiguous, because the user
/// may have meant to add a second probe. Returns false if the arguments also remove the old kind,
/// as `tcp=` does.
fn adds_another_kind(item: &Entries, item_pairs: &[(String, String)]) -> bool {
    let is_removed =
        |name: &str| item_pairs.iter().any(|(key, text)| key == name && text.is_empty());
    let mut present: Vec<&str> =
        item.iter().map(|(name, _)| name.as_str()).filter(|name| !is_removed(name)).collect();

    for (key, _) in item_pairs.iter().filter(|(_, text)| !text.is_empty()) {
        let name = first_part(key);
        if !present.contains(&name) && present.iter().any(|earlier| kinds_conflict(earlier, name)) {
            return true;
        }
        present.push(name);
    }
    false
}

/// Completes the address `typed` with the prefix length, interface and label of `stored`, where
/// `typed` omits them. Returns `None` if one address is IPv4 and the other IPv6, because the user
/// may want to have both.
fn completed_address(stored: &str, typed: &str) -> Option<String> {
    // An invalid address is passed on unchanged, and reported when the file is parsed.
    let Ok(old) = stored.parse::<ServiceAddress>() else { return Some(typed.to_owned()) };
    let Ok(new) = typed.parse::<ServiceAddress>() else { return Some(typed.to_owned()) };
    if old.ip.is_ipv4() != new.ip.is_ipv4() {
        return None;
    }

    let mut text = typed.split_whitespace().next()?.to_owned();
    if stored.contains('/') && !typed.contains('/') {
        text += &format!("/{}", old.length);
    }
    if let Some(interface) = new.interface.or(old.interface) {
        text += &format!(" dev {interface}");
    }
    if let Some(label) = new.label.or(old.label) {
        text += &format!(" label {label}");
    }
    Some(text)
}

/// Returns the error message for an edit of the list `name` that could mean several things. The
/// message suggests unambiguous arguments, unless they would reveal a secret.
fn ambiguity_error(name: &str, stored: &[YamlNode], typed: &[YamlNode]) -> String {
    let all = changes::json(&YamlNode::Table(vec![(
        name.into(),
        YamlNode::List([stored, typed].concat()),
    )]));
    let has_secrets = masks::masked_service(&all) != all;
    if has_secrets {
        return format!(
            "it is unclear which items of `{name}` should stay: edit the service file, or put \
             {name}= before the other arguments to replace all items"
        );
    }

    // Formats a list as a `KEY='VALUE'` argument, quoted for the shell.
    let argument = |items: &[YamlNode]| {
        let list = YamlNode::List(items.to_vec());
        let text = YamlValue::of(&list)
            .map_or_else(|| changes::json(&list), |it| it.without_needless_quotes().to_yaml());
        format!("{name}='{}'", text.replace('\'', "'\\''"))
    };
    let mut text = format!(
        "it is unclear which items of `{name}` should stay, so give the whole list\n  \
         to change an item, edit this: {}",
        argument(stored)
    );

    // Suggest two more commands: one that adds the user's items to the list, and one that replaces
    // the list with them. Omit both if one of the items cannot stand on its own, such as a probe
    // without a kind.
    if typed.iter().all(is_complete) {
        if typed.iter().all(|item| !stored.contains(item)) {
            text += &format!("\n  to add to the list: {}", argument(&[stored, typed].concat()));
        }
        text += &format!("\n  to replace the list: {}", argument(typed));
    }
    text
}

/// Returns whether `item` can be a list item on its own. A step or probe needs a non-empty key that
/// selects its kind, such as `tcp` or `start`.
fn is_complete(item: &YamlNode) -> bool {
    let YamlNode::Table(keys) = item else { return true };
    keys.iter().any(|(key, value)| {
        let is_empty = items(value).is_empty() || *value == YamlNode::Text(String::new());
        (is_probe(key) || key == "start") && !is_empty
    })
}

/// Converts `KEY=VALUE` arguments into the top-level entries of a service file, in order. A key
/// with an empty value gets an empty list. The first table at the top of this file shows how
/// arguments are grouped into list items.
fn typed_entries(pairs: &[(String, String)]) -> Result<Vec<(String, YamlValue)>, String> {
    let mut all: Vec<(String, Vec<YamlValue>)> = Vec::new();
    for (key, text) in pairs {
        let top = first_part(key);

        // Find the list of items for the top-level key `top`. If this is the first argument for
        // that key, create an empty list.
        let at = all.iter().position(|(name, _)| name == top).unwrap_or_else(|| {
            all.push((top.to_owned(), Vec::new()));
            all.len() - 1
        });

        let (_, items) = &mut all[at];
        add_argument(items, key, text)?;
    }

    // A single item is written without a list around it.
    let value = |mut items: Vec<YamlValue>| {
        if items.len() == 1 { items.remove(0) } else { YamlValue::List(items) }
    };
    Ok(all.into_iter().map(|(key, items)| (key, value(items))).collect())
}

/// Applies the argument `key=text` to the list `items`, which was built from the earlier arguments
/// with the same top-level key. An argument without a value, such as `address=`, clears the list.
fn add_argument(items: &mut Vec<YamlValue>, key: &str, text: &str) -> Result<(), String> {
    let (top, inner) = key.split_once('.').unwrap_or((key, ""));
    if text.is_empty() && inner.is_empty() {
        items.clear();
        return Ok(());
    }

    // Decide whether the argument adds to the last item or starts a new one. If the key does not
    // hold a list, there is only one item, so the argument always adds to it.
    let is_list = list_key(top).is_some();
    let extended_item = items.pop_if(|last| !is_list || continues_item(last, inner));

    // `assignment::set` works on a mapping, so wrap the item as `{top: item}`, and unwrap it again
    // afterwards. If there is no item to extend, `set` creates one in the empty mapping.
    let mut entry = Vec::new();
    if let Some(item) = extended_item {
        entry.push((top.to_owned(), item));
    }
    assignment::set(file().top, &mut entry, key, text).map_err(|why| format!("{key} {why}"))?;

    match entry.pop() {
        // An argument such as `address=[a, b]` yields several items.
        Some((_, YamlValue::List(more))) if is_list => items.extend(more),
        Some((_, item)) => items.push(item),
        None => {}
    }
    Ok(())
}

/// Formats a top-level entry as YAML. A list of mappings gets one line for each item.
fn format_entry(key: &str, value: &YamlValue) -> String {
    if let YamlValue::List(items) = value
        && items.iter().any(|item| matches!(item, YamlValue::Table(_)))
    {
        let items: String = items.iter().map(|item| format!("  - {}\n", item.to_yaml())).collect();
        return format!("{key}:\n{items}");
    }
    format!("{key}: {}\n", value.to_yaml())
}

/// Returns whether an argument with `key` adds to the step or probe `item`, rather than starting a
/// new item. `key` is given without the list's name: `tcp` for `check.tcp=:80`, and an empty string
/// for `check=VALUE`.
fn continues_item(item: &YamlValue, key: &str) -> bool {
    let YamlValue::Table(entries) = item else { return false };
    let starts_next_item = key.is_empty()
        || entries
            .iter()
            .any(|(earlier, _)| earlier == key || kinds_conflict(earlier, first_part(key)));
    !starts_next_item
}

/// Returns whether the keys `earlier` and `later` select different kinds of step or probe, and so
/// cannot be in the same item. Their order matters only for `tcp` and `tls`.
fn kinds_conflict(earlier: &str, later: &str) -> bool {
    // `tls` is a kind of probe, but after `tcp` it is an option of the TCP probe.
    let is_tls_option = earlier == "tcp" && later == "tls";
    let are_different_probes =
        is_probe(earlier) && is_probe(later) && earlier != later && !is_tls_option;
    let are_probe_and_script =
        (is_probe(earlier) && is_script(later)) || (is_script(earlier) && is_probe(later));
    are_different_probes || are_probe_and_script
}

/// Returns whether `key` selects a kind of probe, as `tcp` does. The steps `unit` and `command`
/// have the same names as probes, so the result is true for them too.
fn is_probe(key: &str) -> bool {
    probe_keys().kinds.iter().any(|kind| kind.key.name == key)
}

/// Returns whether `key` is `start` or `stop`. Together, these two commands make up one script
/// step.
fn is_script(key: &str) -> bool {
    ["start", "stop"].contains(&key)
}

/// Returns the part of a dotted `key` before the first dot.
fn first_part(key: &str) -> &str {
    key.split_once('.').map_or(key, |(first, _)| first)
}
