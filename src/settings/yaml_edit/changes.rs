//! Applies the changes from a web form to cluster.yaml.
//!
//! Each change addresses one value by its path. An error carries the path of the form field at fault.
//! The module `conflicts` compares the changes with what others have edited since the form was
//! loaded.
//!
//! The form sees placeholders (masks) instead of secrets, so the changes are applied to the masked
//! text:
//!
//! ```text
//! newest text ─ mask ─► changes ─► restore secrets ─► no secret uncovered or moved? ─► valid? ─► text
//! ```

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    FILE, UNUSUAL, YamlEdit, YamlEditError, YamlValue, apply_edit, batch, entries,
    follow_references, path_of, places, references, short_forms,
};
use crate::cluster::{self, ClusterDocument};
use crate::destination::MovedMask;
use crate::edited::{EditScope, EditedDocument, Omissions};
use crate::error::ConfigError;
use crate::spans::{Spans, Step};
use crate::yaml::{self, YamlNode};
use crate::{YamlText, destination, masks, spelling};

/// The maximum number of changes in one request: one for each check that a cluster can have.
const CHANGES_MAX: usize = 1000;
/// The maximum number of bytes that one request may process, 100 MiB. A change may take a pass over
/// the whole file, so this allows 100 changes to a file of the maximum size, 1 MiB. The changes of a
/// bulk action take one pass together.
const PROCESSED_BYTES_MAX: usize = 100 << 20;
/// The only key of a mapping that holds a text which the user has typed as YAML, such as `[a, b]`.
/// No key of cluster.yaml, and no name of a header or label, has a space.
const TYPED_YAML: &str = "typed YAML";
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
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PathChange {
    pub(super) path: Vec<PathStep>,
    set: Option<YamlValue>,
    pub(super) add: Option<YamlValue>,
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
    /// True if the submitted value is valid, but the state or the layout of the file prevents the
    /// change.
    pub is_conflict: bool,
    /// The path of the field at fault. It is empty if the error does not concern a single field.
    pub path: Vec<PathStep>,
    pub message: String,
    pub hint: Option<String>,
}

/// Applies `changes` to `now`, and validates the result.
pub fn apply(changes: &[PathChange], now: &ClusterDocument) -> Result<EditedDocument, ChangeError> {
    let known = &now.source;
    let (text, effects) = follow_references(known, &merged(changes, now)?)?;
    let restored = masks::restored(&text, known, FILE).map_err(|it| ChangeError::at(&text, it))?;

    // The user may have moved a secret's placeholder (its mask) to a key that is not secret. After
    // restoring, the real secret would be shown there. Detect this by masking `restored` again: the
    // result equals the masked `text` unless a secret has stayed visible.
    //
    // Normalize both first, because normalization can also move part of a secret to a key that is
    // not masked.
    let shown = |text: &YamlText| {
        let mut tree = text.tree().clone();
        spelling::of_document(&mut tree);
        masks::masked_tree(&tree)
    };
    if restored != text && shown(&restored) != shown(&text) {
        let message = "this would put a stored secret where it is shown: enter the value itself";
        return Err(ChangeError::new(&[], message.to_owned()));
    }

    // Make sure that no stored secret would be sent to another host.
    if let Some(MovedMask { path, host, .. }) = destination::moved_mask(&text, known, FILE)? {
        let message = format!("the stored secret was not meant for {host}");
        let problem = text.problem_at(&path, FILE, &message);
        return Err(ChangeError::at(&text, problem.hint("enter it again, or remove it")));
    }

    // Validate the result, and convert it to the canonical spelling.
    let document = cluster::normalized(&restored, FILE).map_err(|problem| {
        ChangeError::at(&restored, places::name_if_unchanged(known.tree(), &restored, problem))
    })?;
    Ok(EditedDocument {
        document,
        scope: EditScope::Keys(effects),
        omissions: Omissions::Deliberate,
        file: FILE.to_owned(),
    })
}

/// Performs the first step of [`apply`]. The result still has its secrets masked, and is not
/// validated.
pub fn merged(changes: &[PathChange], now: &ClusterDocument) -> Result<YamlText, ChangeError> {
    let too_many = |most| ChangeError::new(&[], format!("make at most {most} changes at once"));
    if changes.len() > CHANGES_MAX {
        return Err(too_many(CHANGES_MAX));
    }

    let masked = now.source.masked().ok_or(UNUSUAL)?;
    let edits = changes.iter().map(PathChange::edit).collect::<Result<Vec<_>, _>>()?;
    let (indexes, edits): (Vec<_>, Vec<_>) =
        short_forms::adapted(masked.tree(), edits).into_iter().unzip();

    let passes_max = PROCESSED_BYTES_MAX / now.text().len();
    if changes.len() > passes_max {
        return batch::apply_together(&masked, &edits).ok_or_else(|| too_many(passes_max));
    }
    batch::apply_all(&masked, &edits).map_err(|(index, error)| ChangeError {
        is_conflict: true,
        ..ChangeError::new(&changes[indexes[index]].path, error.to_string())
    })
}

/// Returns the edit that goes back from `now` to the earlier revision `old`. The entries in
/// `ACCESS_KEYS` (members, operators and overrides) are copied verbatim from `now`.
pub fn going_back(old: &YamlText, now: &ClusterDocument) -> Result<EditedDocument, YamlEditError> {
    // Returns the byte range of a top-level entry, from its key to the end of its value.
    let entry_range = |text: &YamlText, name: &str| {
        let key = path_of(&[name]);
        let spans = text.spans()?;
        Some(spans.key(&key)?.start..spans.value(&key)?.end)
    };

    let mut text = old.clone();
    for name in ACCESS_KEYS {
        match (old.tree().get(name), now.source.tree().get(name)) {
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
                let entry = &now.text()[entry_range(&now.source, name).ok_or(UNUSUAL)?];
                let mut copy = text.text().to_string();
                copy.replace_range(entry_range(&text, name).ok_or(UNUSUAL)?, entry);
                text = YamlText::read(&copy, FILE)?;
                if text.tree().get(name) != wanted {
                    return Err(UNUSUAL);
                }
            }
        }
    }
    let text = references::undo_renames(now.source.tree(), &text)?;
    Ok(EditedDocument::of_whole_file(now, &text, FILE)?)
}

/// Converts YAML to JSON with the same key order. Fractions and negative numbers become strings,
/// which is how a form sends them.
pub fn as_json(text: &YamlText) -> String {
    let mut shown = text.tree().clone();
    if let Some(spans) = text.spans() {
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
fn path_at(text: &YamlText, problem: &ConfigError) -> Option<Vec<PathStep>> {
    let path = places::locate(text, problem)?;
    let name = text.tree().at(places::entry_of(&path)).map_or("", entries::name_of);
    let steps = path.into_iter().enumerate().map(|(depth, step)| match step {
        Step::Key(key) | Step::Name(key) => PathStep::Name(key),
        // The web form identifies an entry of a top-level list by its name, if it has one.
        Step::Item(_) if depth == 1 && !name.is_empty() => PathStep::Name(name.to_owned()),
        Step::Item(index) => PathStep::Index(index as u64),
    });
    Some(steps.collect())
}

/// Converts `path` to the strings that `YamlEdit::At` and `resolve` take.
pub(super) fn step_names(path: &[PathStep]) -> Vec<String> {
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
        if let Some((list, name)) = self.removed_name() {
            return Ok(YamlEdit::RemoveEntry(list, name.to_owned()));
        }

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

    /// If this change removes a name from a top-level list of names, such as `notify`, returns that
    /// list and the name.
    pub(super) fn removed_name(&self) -> Option<(&'static str, &str)> {
        let [PathStep::Name(list), PathStep::Name(name)] = self.path.as_slice() else {
            return None;
        };
        let key = cluster::file().top.get(list)?;
        let is_removal = self.set.is_none() && self.add.is_none();
        (is_removal && key.mapping.is_none()).then_some((key.name, name))
    }
}

impl ChangeError {
    fn new(path: &[PathStep], message: String) -> Self {
        Self { is_conflict: false, path: path.to_vec(), message, hint: None }
    }

    /// Converts `problem`, which is located in `text`, to an error at the field for that place.
    pub fn at(text: &YamlText, problem: ConfigError) -> Self {
        Self { path: path_at(text, &problem).unwrap_or_default(), ..problem.into() }
    }
}

impl From<YamlEditError> for ChangeError {
    fn from(error: YamlEditError) -> Self {
        match error {
            YamlEditError::Wrong(problem) => problem.into(),
            YamlEditError::Absent(_) | YamlEditError::ByHand(_) => {
                Self { is_conflict: true, ..Self::new(&[], error.to_string()) }
            }
        }
    }
}

impl From<ConfigError> for ChangeError {
    fn from(ConfigError { message, hint, .. }: ConfigError) -> Self {
        Self { hint, ..Self::new(&[], message) }
    }
}

impl<'de> Deserialize<'de> for YamlValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Self::of(&yaml::deserialize(deserializer)?);
        let value = value.map(|it| with_typed_yaml(it).without_needless_quotes());
        value.ok_or_else(|| serde::de::Error::custom("null, fractions and negative numbers"))
    }
}

/// Parses each text within `value` that is marked by `TYPED_YAML`. One that is no YAML stays a text,
/// as in a command.
fn with_typed_yaml(value: YamlValue) -> YamlValue {
    let YamlValue::Table(entries) = value else { return value };
    if let [(key, YamlValue::Text(text))] = entries.as_slice()
        && key == TYPED_YAML
    {
        return YamlValue::parse(text).unwrap_or_else(|| YamlValue::Text(text.clone()));
    }
    YamlValue::Table(entries.into_iter().map(|(key, it)| (key, with_typed_yaml(it))).collect())
}

impl Serialize for PathStep {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Name(name) => serializer.serialize_str(name),
            Self::Index(index) => serializer.serialize_u64(*index),
        }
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
