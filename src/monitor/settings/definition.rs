//! What identifies an entry of `checks` or `contacts` when it is renamed (M16).

use std::collections::BTreeMap;

use quorate_alerting::record::identity::Definition;
use quorate_config::settings::cluster::hash;
use quorate_config::settings::error::ConfigError;
use quorate_config::settings::keys::Key;
use quorate_config::settings::reader::Table;
use quorate_config::settings::yaml::YamlNode;
use quorate_protocol::text::Name;

use super::NAME;

pub(super) const WAS: Key = NAME.key(
    "was",
    "The previous name of the check. It keeps the history if one edit changes \
                     both the name and other keys.",
);

/// The keys that may change together with the name: they name other entries, which the same edit
/// may rename, or do not affect what the entry is.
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

/// Adds the entry `name` to the definitions of its list.
pub(super) fn add(
    name: &Name,
    entry: &Table<'_>,
    all: &mut BTreeMap<Name, Definition>,
) -> Result<(), ConfigError> {
    let was = NAME.read(entry, WAS.name)?.filter(|was| was != name);
    let rival = was.as_ref().and_then(|_| all.iter().find(|(_, other)| other.was == was));
    if let Some(((other, _), field)) = rival.zip(entry.field(&WAS)) {
        let problem = field.problem(format!("`{other}` and `{name}` have the same `was`"));
        return Err(problem.hint("only one entry can continue another: remove one `was`"));
    }
    let mut text = String::new();
    write_entries(
        entry.entries().iter().filter(|it| !NOT_IDENTIFYING.contains(&&*it.0)),
        &mut text,
    );
    all.insert(name.clone(), Definition { fingerprint: fingerprint(&text), was });
    Ok(())
}

pub(super) fn fingerprint(text: &str) -> u32 {
    let [a, b, c, d, ..] = hash(text).0;
    u32::from_be_bytes([a, b, c, d])
}

/// A form that does not depend on the layout or on the order of keys. Fingerprints are stored, so
/// it has to stay the same in later releases.
fn write_entries<'a>(entries: impl Iterator<Item = &'a (String, YamlNode)>, text: &mut String) {
    let sorted: BTreeMap<_, _> = entries.map(|(key, value)| (key, value)).collect();
    for (key, value) in sorted {
        text.extend([key, ":"]);
        write(value, text);
    }
}

fn write(value: &YamlNode, text: &mut String) {
    match value {
        YamlNode::Nothing | YamlNode::Number => {}
        YamlNode::Switch(is_on) => *text += &is_on.to_string(),
        YamlNode::Whole(number) => *text += &number.to_string(),
        YamlNode::Text(words) => *text += words,
        YamlNode::List(items) => items.iter().for_each(|item| write(item, text)),
        YamlNode::Table(entries) => write_entries(entries.iter(), text),
    }
    text.push('\0');
}
