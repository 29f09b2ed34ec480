//! Fingerprints of the entries of `checks` and `contacts`. They allow an entry to be recognized
//! after it was renamed, so that it keeps its history (M16).

use std::collections::BTreeMap;

use quorate_alerting::record::identity::Definition;
use quorate_protocol::text::Name;
use quorate_settings::cluster::hash;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::Key;
use quorate_settings::reader::Table;
use quorate_settings::yaml::YamlNode;

use super::NAME;

pub(super) const WAS: Key = NAME.key(
    "was",
    "The previous name of the check. It keeps the history if one edit changes \
                     both the name and other keys.",
);

/// The keys that are left out of an entry's fingerprint, by which a renamed check or contact is
/// recognized. An edit can therefore change these keys along with the name, and still be recognized
/// as a rename.
///
/// Some of these keys, such as `group`, do not help to identify an entry. Others, such as `needs`,
/// contain the names of other entries, which the same edit may rename too.
pub(crate) const NOT_IDENTIFYING: [&str; 10] = [
    "name",
    "was",
    "needs",
    "notify",
    "otherwise",
    "group",
    "public",
    "paused",
    "description",
    "runbook",
];

/// Adds the fingerprint and the previous name (`was`) of `entry` to `all`. Rejects the entry if
/// another entry claims the same previous name. `target_keys` are the keys that define the target of
/// a check.
pub(super) fn add(
    name: &Name,
    entry: &Table<'_>,
    target_keys: Option<&[&str]>,
    all: &mut BTreeMap<Name, Definition>,
) -> Result<(), ConfigError> {
    let was = NAME.read(entry, WAS.name)?.filter(|was| was != name);
    if was.is_some()
        && let Some((other, _)) = all.iter().find(|(_, other)| other.was == was)
        && let Some(field) = entry.field(&WAS)
    {
        let problem = field.problem(format!("`{other}` and `{name}` have the same `was`"));
        return Err(problem.hint("only one entry can continue another: remove one `was`"));
    }

    let hash_of = |is_included: &dyn Fn(&str) -> bool| {
        let mut text = String::new();
        write_entries(entry.entries().iter().filter(|(key, _)| is_included(key)), &mut text);
        fingerprint(&text)
    };
    let fingerprint = hash_of(&|key| !NOT_IDENTIFYING.contains(&key));
    let target = target_keys.map(|keys| hash_of(&|key| keys.contains(&key)));
    all.insert(name.clone(), Definition { fingerprint, target, was });
    Ok(())
}

/// Returns the first four bytes of the hash of `text`.
pub(super) fn fingerprint(text: &str) -> u32 {
    let [a, b, c, d, ..] = hash(text).0;
    u32::from_be_bytes([a, b, c, d])
}

/// Appends `entries` to `text` in a canonical form, which does not depend on the YAML layout or on
/// the order of keys. Later releases must not change this form, because its hashes are stored as
/// fingerprints.
fn write_entries<'a>(entries: impl Iterator<Item = &'a (String, YamlNode)>, text: &mut String) {
    let sorted: BTreeMap<_, _> = entries.map(|(key, value)| (key, value)).collect();
    for (key, value) in sorted {
        text.extend([key, ":"]);
        write(value, text);
    }
}

fn write(value: &YamlNode, text: &mut String) {
    match value {
        // The parsed tree does not store the value of a `Number` (a fraction or a negative number),
        // so there is nothing to write for it.
        YamlNode::Nothing | YamlNode::Number => {}
        YamlNode::Switch(is_on) => *text += &is_on.to_string(),
        YamlNode::Whole(number) => *text += &number.to_string(),
        YamlNode::Text(words) => *text += words,
        YamlNode::List(items) => items.iter().for_each(|item| write(item, text)),
        YamlNode::Table(entries) => write_entries(entries.iter(), text),
    }
    text.push('\0');
}
