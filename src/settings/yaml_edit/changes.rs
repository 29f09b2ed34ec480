//! Applies the changes from a web form to cluster.yaml.
//!
//! Each change addresses one value by its path. The changes are merged with any edits that others
//! have made since the form was loaded. An error carries the path of the form field at fault.
//!
//! The form sees placeholders (masks) instead of secrets, so the changes are applied to the masked
//! text:
//!
//! ```text
//! newest text ─ mask ─► changes ─► restore secrets ─► no secret uncovered or moved? ─► valid? ─► text
//! ```

use serde::{Deserialize, Deserializer};

use super::{
    EditedText, FILE, YamlEdit, YamlEditError, YamlValue, apply_edit, entries, path_of, places,
    references, resolve,
};
use crate::error::ConfigError;
use crate::spans::{Spans, Step};
use crate::yaml::{self, YamlNode};
use crate::{cluster, destination, masks};

/// The maximum number of changes in one request: one for each check that a cluster can have.
const CHANGES_MAX: usize = 1000;
/// The maximum number of bytes that one request may process, 100 MiB. Each change takes a pass over
/// the whole file, so this allows 100 changes to a file of the maximum size, 1 MiB.
const PROCESSED_BYTES_MAX: usize = 100 << 20;
/// The top-level keys that keep their current values when an earlier revision of cluster.yaml is
/// restored. Restoring must not change the cluster's members, who has access, or what an operator
/// has stopped (`maintenance`, `stopped_services`).
const ACCESS_KEYS: [&str; 9] = [
    "generation",
    "forced",
    "term",
    "maintenance",
    "stopped_services",
    "nodes",
    "invites",
    "operators",
    "web",
];

/// One change from a form. `set` sets the value at `path`, and `add` appends an item to the list at
/// `path`. With neither, the value is removed.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PathChange {
    path: Vec<PathStep>,
    set: Option<YamlValue>,
    add: Option<YamlValue>,
}

/// One step of a path. `Name` is a mapping key or the name of a list entry. `Index` is the position
/// of a list entry that has no name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathStep {
    Name(String),
    Index(u64),
}

/// The reason why the changes were rejected.
#[derive(Debug)]
pub struct ChangeError {
    /// True if the submitted value is valid, but a concurrent edit or the layout of the file
    /// prevents the change.
    pub is_conflict: bool,
    /// The path of the field at fault. It is empty if the error does not concern a single field.
    pub path: Vec<PathStep>,
    pub message: String,
    pub hint: Option<String>,
}

/// Applies `changes` to `now`, the current text of cluster.yaml, and validates the result. `base`
/// is the text that the user saw when making the changes, with its secrets masked.
pub fn apply(changes: &[PathChange], base: &str, now: &str) -> Result<EditedText, ChangeError> {
    let before = yaml::read(now, FILE)?;
    let masked = yaml::read(&masks::masked(now), FILE)?;
    // Apply the changes to the masked text, and remove references to removed entries.
    let followed = references::follow_removals(&masked, merged(changes, base, now)?);
    let EditedText { text, effects } = followed.map_err(|error| match error {
        YamlEditError::Wrong(problem) => problem.into(),
        YamlEditError::Absent(_) | YamlEditError::ByHand(_) => {
            ChangeError { is_conflict: true, ..ChangeError::new(&[], error.to_string()) }
        }
    })?;

    let restored = masks::restored(&text, now);
    // The user may have moved a secret's placeholder (its mask) to a key that is not secret. After
    // restoring, the real secret would be shown there. Detect this by masking `restored` again: the
    // result equals the masked `text` unless a secret has stayed visible.
    //
    // Normalize both texts first, because normalization can also move part of a secret to a key
    // that is not masked.
    let shown = |text: &str| {
        as_json(&masks::masked(cluster::with_usual_entries(text, FILE).as_deref().unwrap_or(text)))
    };
    if shown(&restored) != shown(&text) {
        let message = "this would put a stored secret where it is shown: enter the value itself";
        return Err(ChangeError::new(&[], message.to_owned()));
    }

    // Make sure that no stored secret would be sent to another host.
    destination::refuse_moved_masks(&text, now, FILE).map_err(|problem| ChangeError {
        path: path_at(&text, &problem).unwrap_or_default(),
        ..problem.into()
    })?;

    // Validate the result, and convert it to the canonical spelling.
    let text = cluster::usual_spelling(&restored, FILE).map_err(|problem| ChangeError {
        path: path_at(&restored, &problem).unwrap_or_default(),
        ..places::name_if_unchanged(&before, &restored, problem).into()
    })?;
    Ok(EditedText { text, effects })
}

/// Performs the first half of [`apply`]: checks for conflicts and applies the changes. The result
/// still has its secrets masked, and is not validated.
pub fn merged(changes: &[PathChange], base: &str, now: &str) -> Result<String, ChangeError> {
    if changes.len() > CHANGES_MAX {
        return Err(ChangeError::new(&[], format!("make at most {CHANGES_MAX} changes at once")));
    }

    let base_tree = yaml::read(base, FILE)?;
    let current_tree = yaml::read(now, FILE)?;
    let mut text = masks::masked(now);
    let mut processed_bytes = 0;
    for (done, change) in changes.iter().enumerate() {
        processed_bytes += text.len();
        if processed_bytes > PROCESSED_BYTES_MAX {
            return Err(ChangeError::new(&[], format!("make at most {done} changes at once")));
        }

        // Detect a conflict with another user's edit: the value at this path has changed between
        // `base`, which the user saw, and `now`. Adding an item to a list never conflicts.
        let compared = step_names(up_to_first_index(&change.path));
        let before = resolve(&base_tree, &compared).ok().and_then(|path| base_tree.at(&path));
        let after = resolve(&current_tree, &compared).ok().and_then(|path| current_tree.at(&path));
        let conflict =
            |why| ChangeError { is_conflict: true, ..ChangeError::new(&change.path, why) };
        if change.add.is_none() && before != after {
            return Err(conflict("another edit has changed this meanwhile".to_owned()));
        }

        let edit = change.edit()?;
        text = apply_edit(&text, &edit).map_err(|error| conflict(error.to_string()))?;
    }
    Ok(text)
}

/// Returns the part of `path` that must be checked for concurrent edits: everything up to and
/// including the first list index, or the whole path if it has no index.
///
/// For example, a change to `checks[2].every` requires all of `checks[2]` to be unchanged, because
/// another edit may have moved a different check to index 2.
fn up_to_first_index(path: &[PathStep]) -> &[PathStep] {
    match path.iter().position(|step| matches!(step, PathStep::Index(_))) {
        Some(at) => &path[..=at],
        None => path,
    }
}

/// Returns the earlier revision `old`, but with the entries in `ACCESS_KEYS` (members, operators
/// and overrides) copied verbatim from the current text `now`.
pub fn with_access_of(old: &str, now: &str) -> Result<String, YamlEditError> {
    const UNUSUAL: YamlEditError = YamlEditError::ByHand("its layout is unusual");
    let read = |text: &str| yaml::read(text, FILE).map_err(YamlEditError::Wrong);
    // Returns the byte range of a top-level entry, from its key to the end of its value.
    let entry_range = |text: &str, key: &[Step]| {
        let tree = read(text)?;
        let spans = Spans::scan(text, &tree).ok_or(UNUSUAL)?;
        Ok(spans.key(key).ok_or(UNUSUAL)?.start..spans.value(key).ok_or(UNUSUAL)?.end)
    };

    let mut text = old.to_owned();
    let before = read(old)?;
    let present = read(now)?;
    for name in ACCESS_KEYS {
        let key = path_of(&[name]);
        match (before.at(&key), present.at(&key)) {
            (earlier, wanted) if earlier == wanted => {}
            (_, None) => text = apply_edit(&text, &YamlEdit::at(&[name], None))?,
            (earlier, wanted) => {
                // The old text lacks this key. Add it with the dummy value 0, so that the code
                // below has an entry to overwrite.
                if earlier.is_none() {
                    text = apply_edit(&text, &YamlEdit::at(&[name], Some(YamlValue::Whole(0))))?;
                }

                // Copy the entry's text from the current file into the old revision. Then verify
                // that it still parses to the same value there.
                text.replace_range(entry_range(&text, &key)?, &now[entry_range(now, &key)?]);
                if read(&text)?.at(&key) != wanted {
                    return Err(UNUSUAL);
                }
            }
        }
    }
    Ok(text)
}

/// Converts YAML text to JSON with the same key order, or to `null` if it cannot be parsed.
/// Fractions and negative numbers become strings, which is how a form sends them.
pub fn as_json(text: &str) -> String {
    let tree = yaml::read(text, FILE).unwrap_or(YamlNode::Nothing);
    let mut shown = tree.clone();
    if let Some(spans) = Spans::scan(text, &tree) {
        spell_numbers(&mut shown, &[], &spans);
    }
    json(&shown)
}

/// Replaces each `YamlNode::Number` in `node`, which is at `path`, by a string with its source
/// text.
fn spell_numbers(node: &mut YamlNode, path: &[Step], spans: &Spans<'_>) {
    let below = |step, child: &mut _| spell_numbers(child, &[path, &[step]].concat(), spans);
    match node {
        YamlNode::Number => {
            if let Some(digits) = spans.value(path) {
                *node = YamlNode::Text(spans.text[digits].to_owned());
            }
        }
        YamlNode::List(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                below(Step::Item(index), item);
            }
        }
        YamlNode::Table(entries) => {
            for (key, value) in entries.iter_mut() {
                below(Step::Key(key.clone()), value);
            }
        }
        YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Text(_) => {}
    }
}

/// Formats `tree` as JSON, with the keys in their original order.
pub fn json(tree: &YamlNode) -> String {
    let string = |text: &str| serde_json::Value::from(text).to_string();
    match tree {
        YamlNode::Nothing | YamlNode::Number => "null".to_owned(),
        YamlNode::Switch(is_on) => is_on.to_string(),
        YamlNode::Whole(number) => number.to_string(),
        YamlNode::Text(text) => string(text),
        YamlNode::List(items) => {
            format!("[{}]", items.iter().map(json).collect::<Vec<_>>().join(","))
        }
        YamlNode::Table(entries) => {
            let entries =
                entries.iter().map(|(key, value)| format!("{}:{}", string(key), json(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
        }
    }
}

/// Returns the path of the value in `text` at which `problem` is located.
fn path_at(text: &str, problem: &ConfigError) -> Option<Vec<PathStep>> {
    let (tree, path) = places::locate(text, problem)?;
    let name = tree.at(places::entry_of(&path)).map_or("", entries::name_of);
    let steps = path.into_iter().enumerate().map(|(depth, step)| match step {
        Step::Key(key) | Step::Name(key) => PathStep::Name(key),
        // The web form identifies an entry of a top-level list by its name, if it has one.
        Step::Item(_) if depth == 1 && !name.is_empty() => PathStep::Name(name.to_owned()),
        Step::Item(index) => PathStep::Index(index as u64),
    });
    Some(steps.collect())
}

/// Converts `path` to the strings that `YamlEdit::At` and `resolve` take.
fn step_names(path: &[PathStep]) -> Vec<String> {
    let word = |step: &PathStep| match step {
        PathStep::Name(name) => name.clone(),
        PathStep::Index(index) => index.to_string(),
    };
    path.iter().map(word).collect()
}

impl PathChange {
    /// Converts this change to an edit. A change either sets a value (the field `set`), or appends
    /// an item to a top-level list (the field `add`). Any other use of `add` is an error.
    fn edit(&self) -> Result<YamlEdit, ChangeError> {
        let path = step_names(&self.path);
        let top = path.first().and_then(|name| cluster::file().top.get(name)).map(|key| key.name);
        match (top, self.add.clone(), self.set.clone()) {
            (Some(_), None, value) => Ok(YamlEdit::At(path, value)),
            (Some(list), Some(entry @ YamlValue::Table(_)), None) if path.len() == 1 => {
                Ok(YamlEdit::AddItem(list, entry))
            }
            // A plain value, such as a name, is added only if the list does not contain it yet.
            (Some(list), Some(word), None) if path.len() == 1 => Ok(YamlEdit::PutEntry(list, word)),
            _ => {
                let rule = "a path begins with a key of cluster.yaml, and `add` takes only that";
                Err(ChangeError::new(&self.path, rule.to_owned()))
            }
        }
    }
}

impl ChangeError {
    fn new(path: &[PathStep], message: String) -> Self {
        Self { is_conflict: false, path: path.to_vec(), message, hint: None }
    }
}

impl From<ConfigError> for ChangeError {
    fn from(ConfigError { message, hint, .. }: ConfigError) -> Self {
        Self { hint, ..Self::new(&[], message) }
    }
}

impl<'de> Deserialize<'de> for YamlValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Self::of(&yaml::deserialize(deserializer)?).map(Self::without_needless_quotes);
        value.ok_or_else(|| serde::de::Error::custom("null, fractions and negative numbers"))
    }
}

impl<'de> Deserialize<'de> for PathStep {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let step = yaml::deserialize(deserializer)?;
        if let YamlNode::Whole(index) = step {
            return Ok(Self::Index(index));
        }
        let YamlNode::Text(name) = step else { return Err(serde::de::Error::custom("no step")) };
        Ok(Self::Name(name))
    }
}
