//! Changes from a form: each names one value by its path. They are merged with what others have
//! changed since the form was filled, and an error names the path of its field.
//!
//! ```text
//! newest text ─ mask ─► changes ─► restore secrets ─► no secret uncovered or moved? ─► valid? ─► text
//! ```

use serde::{Deserialize, Deserializer};

use super::{
    EditedText, FILE, YamlEdit, YamlEditError, YamlValue, apply_edit, entries, path_of, places,
    references, resolve,
};
use crate::settings::error::ConfigError;
use crate::settings::spans::{Spans, Step};
use crate::settings::yaml::{self, YamlNode};
use crate::settings::{cluster, destination, masks};

/// Most changes at once: one for each check that a cluster can have.
const CHANGES_MAX: usize = 1000;
/// Each change costs a pass over the document. This allows 100 passes over the largest one.
const PASSED_BYTES_MAX: usize = 100 << 20;
/// The keys that say who belongs to the cluster, who has access, and what is suspended.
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

/// Sets the value at `path`, adds an item to the list there, or else removes the value.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PathChange {
    path: Vec<PathStep>,
    set: Option<YamlValue>,
    add: Option<YamlValue>,
}

/// A key, or an entry of a list: by its name, or by its index if it has none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathStep {
    Name(String),
    Index(u64),
}

/// Why nothing was changed.
#[derive(Debug)]
pub struct ChangeError {
    /// Whether the value is fine, and another edit or the layout of the text is in the way.
    pub is_conflict: bool,
    /// Empty if no single field is at fault.
    pub path: Vec<PathStep>,
    pub message: String,
    pub hint: Option<String>,
}

/// `now` with `changes`, which were made by somebody who saw `base` with masks.
pub fn apply(changes: &[PathChange], base: &str, now: &str) -> Result<EditedText, ChangeError> {
    let before = yaml::read(now, FILE)?;
    let masked = yaml::read(&masks::masked(now), FILE)?;
    let followed = references::follow_removals(&masked, merged(changes, base, now)?);
    let EditedText { text, effects } = followed.map_err(|error| match error {
        YamlEditError::Wrong(problem) => problem.into(),
        YamlEditError::Absent(_) | YamlEditError::ByHand(_) => {
            ChangeError { is_conflict: true, ..ChangeError::new(&[], error.to_string()) }
        }
    })?;
    let restored = masks::restored(&text, now);
    // The usual spelling may move a part of a value to a key that is shown.
    let shown = |text: &str| {
        as_json(&masks::masked(cluster::with_usual_entries(text, FILE).as_deref().unwrap_or(text)))
    };
    if shown(&restored) != shown(&text) {
        let message = "this would put a stored secret where it is shown: enter the value itself";
        return Err(ChangeError::new(&[], message.to_owned()));
    }
    destination::refuse_moved_masks(&text, now, FILE).map_err(|problem| ChangeError {
        path: path_at(&text, &problem).unwrap_or_default(),
        ..problem.into()
    })?;
    let text = cluster::usual_spelling(&restored, FILE).map_err(|problem| ChangeError {
        path: path_at(&restored, &problem).unwrap_or_default(),
        ..places::name_if_unchanged(&before, &restored, problem).into()
    })?;
    Ok(EditedText { text, effects })
}

/// The first half of [`apply`]: its result still has masks, and is not validated.
pub fn merged(changes: &[PathChange], base: &str, now: &str) -> Result<String, ChangeError> {
    if changes.len() > CHANGES_MAX {
        return Err(ChangeError::new(&[], format!("make at most {CHANGES_MAX} changes at once")));
    }
    let seen = yaml::read(base, FILE)?;
    let present = yaml::read(now, FILE)?;
    let mut text = masks::masked(now);
    let mut passed_bytes = 0;
    for (done, change) in changes.iter().enumerate() {
        passed_bytes += text.len();
        if passed_bytes > PASSED_BYTES_MAX {
            return Err(ChangeError::new(&[], format!("make at most {done} changes at once")));
        }
        // An index means the same entry only while that is unchanged.
        let index = change.path.iter().position(|step| matches!(step, PathStep::Index(_)));
        let compared = words(&change.path[..index.map_or(change.path.len(), |at| at + 1)]);
        let [before, after] =
            [&seen, &present].map(|tree| tree.at(&resolve(tree, &compared).ok()?));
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

/// The earlier text `old`, with the members, operators and overrides of `now`, as they are written
/// there.
pub fn with_access_of(old: &str, now: &str) -> Result<String, YamlEditError> {
    const UNUSUAL: YamlEditError = YamlEditError::ByHand("its layout is unusual");
    let read = |text: &str| yaml::read(text, FILE).map_err(YamlEditError::Wrong);
    let entry = |text: &str, key: &[Step]| {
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
                if earlier.is_none() {
                    text = apply_edit(&text, &YamlEdit::at(&[name], Some(YamlValue::Whole(0))))?;
                }
                text.replace_range(entry(&text, &key)?, &now[entry(now, &key)?]);
                if read(&text)?.at(&key) != wanted {
                    return Err(UNUSUAL);
                }
            }
        }
    }
    Ok(text)
}

/// A document as JSON, with its keys in their order; null if it cannot be parsed. A fraction or a
/// negative number becomes text, as a form sends it.
pub fn as_json(text: &str) -> String {
    let tree = yaml::read(text, FILE).unwrap_or(YamlNode::Nothing);
    let mut shown = tree.clone();
    if let Some(spans) = Spans::scan(text, &tree) {
        spell_numbers(&mut shown, &[], &spans);
    }
    json(&shown)
}

fn spell_numbers(node: &mut YamlNode, path: &[Step], spans: &Spans<'_>) {
    let below = |step, child: &mut _| spell_numbers(child, &[path, &[step]].concat(), spans);
    match node {
        YamlNode::Number => {
            if let Some(digits) = spans.value(path) {
                *node = YamlNode::Text(spans.text[digits].to_owned());
            }
        }
        YamlNode::List(items) => {
            items.iter_mut().enumerate().for_each(|(index, item)| below(Step::Item(index), item));
        }
        YamlNode::Table(entries) => {
            entries.iter_mut().for_each(|(key, value)| below(Step::Key(key.clone()), value));
        }
        YamlNode::Nothing | YamlNode::Switch(_) | YamlNode::Whole(_) | YamlNode::Text(_) => {}
    }
}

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
            let entries = entries.iter().map(|(key, it)| format!("{}:{}", string(key), json(it)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
        }
    }
}

/// The path of the value at which `problem` is located.
fn path_at(text: &str, problem: &ConfigError) -> Option<Vec<PathStep>> {
    let (tree, path) = places::locate(text, problem)?;
    let name = tree.at(places::entry_of(&path)).map_or("", entries::name_of);
    let steps = path.into_iter().enumerate().map(|(depth, step)| match step {
        Step::Key(key) | Step::Name(key) => PathStep::Name(key),
        Step::Item(_) if depth == 1 && !name.is_empty() => PathStep::Name(name.to_owned()),
        Step::Item(index) => PathStep::Index(index as u64),
    });
    Some(steps.collect())
}

fn words(path: &[PathStep]) -> Vec<String> {
    let word = |step: &PathStep| match step {
        PathStep::Name(name) => name.clone(),
        PathStep::Index(index) => index.to_string(),
    };
    path.iter().map(word).collect()
}

impl PathChange {
    fn edit(&self) -> Result<YamlEdit, ChangeError> {
        let path = words(&self.path);
        let top = path.first().and_then(|name| cluster::file().top.get(name)).map(|key| key.name);
        match (top, self.add.clone(), self.set.clone()) {
            (Some(_), None, value) => Ok(YamlEdit::At(path, value)),
            (Some(list), Some(entry @ YamlValue::Table(_)), None) if path.len() == 1 => {
                Ok(YamlEdit::AddItem(list, entry))
            }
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
