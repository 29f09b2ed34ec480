//! Edits of a cluster.yaml that keep its layout: as few characters as possible change, and all
//! comments, quotes, line endings and the order of keys stay. A comment on a removed line is
//! removed with it.
//! The result is parsed again. If it does not say exactly what was requested, the edit is refused
//! and has to be made by hand.
//!
//! ```text
//! body ─ parse ─► tree ─ edits ─► expected tree ──────────────┐
//!   └─ spans ──────────────────────── apply ─► text ─ parse ─► equal, and valid? ─► text
//! ```

mod apply;
pub mod entries;
pub mod changes;
mod references;
mod places;
mod rewrite;
mod value;

use std::collections::BTreeMap;
use std::fmt;

use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::NodeId;

use super::error::ConfigError;
use super::keys::{Key, Shape};
use super::merge::merge;
use super::names;
use super::reader::Respelling;
use super::spans::{Spans, Step};
use super::yaml::{self, YamlNode};
use super::{cluster, cluster::PRIORITY_DEFAULT};

pub(super) use rewrite::{rewrite, update};
pub use value::YamlValue;

/// The file's name in error messages.
const FILE: &str = "cluster.yaml";

/// One change of the document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum YamlEdit {
    /// Add a node, formatted like its neighbour.
    AddNode(Member),
    RemoveNode(NodeId),
    /// Change the value at this path key by key, or remove it. A step into a list is the `name` or
    /// `id` of an entry, or else an index: `["checks", "shop", "expect", "status"]`. A new
    /// `name` of a check or contact also replaces the references to it.
    At(Vec<String>, Option<YamlValue>),
    /// Merge `KEY=VALUE` arguments into the mapping at this path, which is as for [`Self::At`]. An
    /// empty path is the top level.
    Merge(Vec<String>, Vec<(String, String)>),
    /// Append an item to this list, which may be new.
    AddItem(&'static str, YamlValue),
    /// Remove the item with this index, and the list with its last item.
    RemoveItem(&'static str, usize),
    /// Remove the item of this list that has this value, if it is there.
    RemoveEqual(&'static str, YamlValue),
    /// Add an entry to this list, or replace the one with that name. An entry without a name is added
    /// unless an equal one is there.
    PutEntry(&'static str, YamlValue),
    /// Remove the entry with this name from this list, if it is there.
    RemoveEntry(&'static str, String),
}

impl YamlEdit {
    /// [`Self::At`] these steps, such as `["timing", "dead_after"]`.
    pub fn at(steps: &[&str], value: Option<YamlValue>) -> Self {
        Self::At(steps.iter().map(|step| (*step).to_owned()).collect(), value)
    }

    /// [`Self::At`] a key of a node's entry.
    pub fn of_node(id: &NodeId, key: &str, value: Option<YamlValue>) -> Self {
        Self::at(&["nodes", id.as_str(), key], value)
    }
}

/// Why nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum YamlEditError {
    /// The document has no such entry.
    Absent(String),
    /// Only a person can safely edit a text with this layout.
    ByHand(&'static str),
    /// The document would be invalid.
    Wrong(ConfigError),
}

impl fmt::Display for YamlEditError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent(name) => write!(f, "cluster.yaml has no {name}"),
            Self::ByHand(why) => write!(
                f,
                "cluster.yaml cannot be edited safely here, because {why}: edit it by hand with \
                 quorate edit"
            ),
            Self::Wrong(problem) => write!(f, "cluster.yaml would be invalid: {problem}"),
        }
    }
}

impl std::error::Error for YamlEditError {}

/// The result of edits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EditedText {
    pub text: String,
    /// What else was changed because it referred to something that was removed, in sentences.
    pub effects: Vec<String>,
}

/// Applies all `edits` to `body`, in order. What they remove takes its references along.
///
/// # Errors
/// See [`YamlEditError`]; nothing was changed.
pub fn write(body: &str, edits: &[YamlEdit]) -> Result<String, YamlEditError> {
    write_with_effects(body, edits).map(|edited| edited.text)
}

/// [`write()`], for a caller that shows the effects.
pub fn write_with_effects(body: &str, edits: &[YamlEdit]) -> Result<EditedText, YamlEditError> {
    let mut text = body.to_owned();
    for edit in edits {
        text = apply_edit(&text, edit)?;
    }
    let before = yaml::read(body, FILE).map_err(YamlEditError::Wrong)?;
    let EditedText { text, effects } = references::follow_removals(&before, text)?;
    let valid = match cluster::parse(body, FILE) {
        Ok(_) => cluster::with_usual_entries(&text, FILE),
        Err(_) => cluster::parse_agreed(&text, FILE).map(|_| text.clone()),
    };
    let wrong = |problem| YamlEditError::Wrong(places::name_if_unchanged(&before, &text, problem));
    Ok(EditedText { text: valid.map_err(wrong)?, effects })
}

/// Writes the `unusual` values of `text` in their usual spelling, and keeps the rest of it; none if
/// its layout does not allow that.
pub(super) fn respell(text: &str, unusual: &[Respelling]) -> Option<String> {
    let tree = yaml::read(text, FILE).ok()?;
    let spans = Spans::scan(text, &tree)?;
    let mut expected = tree.clone();
    let mut edits = BTreeMap::new();
    for Respelling { path, value } in unusual {
        let place = spans.value(path)?;
        let new = value.to_yaml_like(value::Quotes::of(&text[place.clone()]));
        edits.insert(place.start, (place, new));
        *expected.at_mut(path)? = value.tree();
    }
    let mut after = text.to_owned();
    for (place, new) in edits.into_values().rev() {
        after.replace_range(place, &new);
    }
    (yaml::read(&after, FILE).ok()? == expected).then_some(after)
}

/// The entry of node `id`, for use elsewhere.
pub fn node_in(body: &str, id: &NodeId) -> Result<YamlValue, YamlEditError> {
    let tree = yaml::read(body, FILE).map_err(YamlEditError::Wrong)?;
    let index = index_of(&tree, id)?;
    let found = tree.at(&[Step::Key("nodes".into()), Step::Item(index)]);
    found
        .and_then(YamlValue::of)
        .ok_or(YamlEditError::ByHand("the entry of a node contains an unsupported number"))
}

/// The node in a text that is a single entry of `nodes:`, as printed by `quorate init`.
pub fn node_of(text: &str, file: &str) -> Result<YamlValue, ConfigError> {
    let wrong = || {
        ConfigError::new(file, "this is not the line of one node")
            .hint("pass the line that `quorate init` prints on that machine")
    };
    let YamlNode::List(items) = yaml::read(text, file)? else { return Err(wrong()) };
    let [item @ YamlNode::Table(_)] = items.as_slice() else { return Err(wrong()) };
    YamlValue::of(item).ok_or_else(wrong)
}

/// Applies one edit. Only the YAML is checked: a valid document may need the following edits too.
pub fn apply_edit(text: &str, edit: &YamlEdit) -> Result<String, YamlEditError> {
    let tree = yaml::read(text, FILE).map_err(YamlEditError::Wrong)?;
    if let YamlEdit::Merge(steps, pairs) = edit {
        let why = "its layout is unusual, or a comment would be lost";
        return update(text, &merged(tree, steps, pairs)?).ok_or(YamlEditError::ByHand(why));
    }
    let Some(change) = TextChange::of(&tree, edit)? else { return Ok(text.to_owned()) };
    let spans = Spans::scan(text, &tree).ok_or(YamlEditError::ByHand("its layout is unusual"))?;
    let after = apply::apply(&spans, &change)?;
    let mut expected = tree.clone();
    change.apply_to(&mut expected);
    let actual = yaml::read(&after, FILE).ok();
    let is_as_expected = actual.is_some_and(|actual| ordered(actual) == ordered(expected));
    if !is_as_expected {
        return Err(YamlEditError::ByHand("its layout is unusual"));
    }
    // Replacing a mapping takes one change for each key that differs. After a change of `name`, the
    // same path would lead nowhere.
    let goes_on =
        matches!(edit, YamlEdit::PutEntry(..) | YamlEdit::At(_, Some(YamlValue::Table(_))));
    if goes_on { apply_edit(&after, edit) } else { references::follow_rename(&tree, after, edit) }
}

/// `tree` after [`YamlEdit::Merge`].
fn merged(
    mut tree: YamlNode,
    steps: &[String],
    pairs: &[(String, String)],
) -> Result<YamlNode, YamlEditError> {
    let path = resolve(&tree, steps)?;
    let top = path.is_empty().then(|| cluster::file().top);
    let mapping = top.or_else(|| declaration(&path)?.mapping);
    let no_mapping = YamlEditError::ByHand("the entry is not a mapping");
    let Some(mapping) = mapping else { return Err(no_mapping) };
    let Some(YamlNode::Table(entries)) = tree.at_mut(&path) else { return Err(no_mapping) };
    merge(mapping, entries, pairs)
        .map_err(|why| YamlEditError::Wrong(ConfigError::new(FILE, why)))?;
    Ok(tree)
}

/// An edit, resolved against a tree that has a place for it.
#[derive(Clone, Debug)]
enum TextChange {
    /// Set this key of this mapping.
    Set(Vec<Step>, String, YamlValue),
    /// Remove this key of this mapping.
    Unset(Vec<Step>, String),
    /// Append this item to this list, which exists and is not empty.
    Append(Vec<Step>, YamlValue),
    /// Remove this item of this list, which has others.
    Remove(Vec<Step>, usize),
}

impl TextChange {
    /// `None` if nothing has to change.
    fn of(tree: &YamlNode, edit: &YamlEdit) -> Result<Option<Self>, YamlEditError> {
        Ok(match edit {
            YamlEdit::AddNode(member) => Some(Self::append(tree, "nodes", node(member))),
            YamlEdit::RemoveNode(id) => Some(Self::remove(tree, "nodes", index_of(tree, id)?)?),
            YamlEdit::At(steps, value) => Self::at(tree, resolve(tree, steps)?, value.as_ref())?,
            YamlEdit::Merge(..) => unreachable!("`apply_edit` merges the whole entry"),
            YamlEdit::PutEntry(list, entry) => entries::put(tree, list, entry)?,
            YamlEdit::RemoveEntry(list, name) => entries::remove(tree, list, name),
            YamlEdit::RemoveEqual(list, item) => entries::position(tree, list, &item.tree())
                .map(|index| Self::remove(tree, list, index))
                .transpose()?,
            YamlEdit::AddItem(list, item) => Some(Self::append(tree, list, item.clone())),
            YamlEdit::RemoveItem(list, index) => Some(Self::remove(tree, list, *index)?),
        })
    }

    /// The next change towards `value` at `path`, or towards no value there.
    fn at(
        tree: &YamlNode,
        mut path: Vec<Step>,
        value: Option<&YamlValue>,
    ) -> Result<Option<Self>, YamlEditError> {
        if let Some(value) = value {
            return Self::towards(tree, &path, value);
        }
        Ok(match (path.pop(), tree.at(&path)) {
            (Some(Step::Item(index)), Some(YamlNode::List(items))) if items.len() > 1 => {
                Some(Self::Remove(path, index))
            }
            (Some(Step::Item(_)), _) => Self::at(tree, path, None)?,
            (Some(Step::Key(key)), Some(YamlNode::Text(_))) if shorthand(&path) == Some(&key) => {
                Self::at(tree, path, None)?
            }
            (Some(Step::Key(key)), _) => Self::unset(tree, path, &key),
            (Some(Step::Name(_)) | None, _) => None,
        })
    }

    /// The next change towards `value` at `path`; none once it is there. Mappings are changed key by
    /// key, which keeps their comments.
    fn towards(
        tree: &YamlNode,
        path: &[Step],
        value: &YamlValue,
    ) -> Result<Option<Self>, YamlEditError> {
        let present = tree.at(path);
        if present.cloned().map(ordered) == Some(ordered(value.tree())) {
            return Ok(None);
        }
        let Some(YamlNode::Table(old)) = present else {
            return Self::set(tree, path, value).map(Some);
        };
        let YamlValue::Table(new) = value else {
            return Self::set(tree, path, value).map(Some);
        };
        if new.is_empty() {
            return Self::set(tree, path, value).map(Some);
        }
        for (key, value) in new {
            let inner = [path, &[Step::Key(key.clone())]].concat();
            if let Some(change) = Self::towards(tree, &inner, value)? {
                return Ok(Some(change));
            }
        }
        let surplus = old.iter().find(|(key, _)| new.iter().all(|(wanted, _)| wanted != key));
        Ok(surplus.map(|(key, _)| Self::Unset(path.to_vec(), key.clone())))
    }

    /// Sets a value, and creates the mapping around it if needed.
    fn set(tree: &YamlNode, path: &[Step], value: &YamlValue) -> Result<Self, YamlEditError> {
        let Some((Step::Key(key), owners)) = path.split_last() else {
            return Err(YamlEditError::ByHand("no key is named"));
        };
        let entry = (key.clone(), value.clone());
        match (tree.at(owners), shorthand(owners)) {
            (Some(YamlNode::Table(_)), _) => Ok(Self::Set(owners.to_vec(), entry.0, entry.1)),
            (None | Some(YamlNode::Nothing), _) => {
                Self::set(tree, owners, &YamlValue::Table(vec![entry]))
            }
            (Some(YamlNode::Text(text)), Some(short)) => {
                let kept =
                    (short != key).then(|| (short.to_owned(), YamlValue::Word(text.clone())));
                Self::set(
                    tree,
                    owners,
                    &YamlValue::Table(kept.into_iter().chain([entry]).collect()),
                )
            }
            (Some(_), _) => Err(YamlEditError::ByHand("the parent of the key is not a mapping")),
        }
    }

    /// Removes a key, and the mapping around it if it was the last one.
    fn unset(tree: &YamlNode, mut path: Vec<Step>, key: &str) -> Option<Self> {
        tree.at(&[path.as_slice(), &[Step::Key(key.into())]].concat())?;
        match (tree.at(&path), path.last()) {
            (Some(YamlNode::Table(entries)), Some(Step::Key(owner))) if entries.len() == 1 => {
                let owner = owner.clone();
                path.pop();
                Self::unset(tree, path, &owner)
            }
            _ => Some(Self::Unset(path, key.into())),
        }
    }

    fn append(tree: &YamlNode, list: &str, item: YamlValue) -> Self {
        let path = vec![Step::Key(list.into())];
        match tree.at(&path) {
            Some(YamlNode::List(items)) if !items.is_empty() => Self::Append(path, item),
            _ => Self::Set(Vec::new(), list.into(), YamlValue::List(vec![item])),
        }
    }

    fn remove(tree: &YamlNode, list: &str, index: usize) -> Result<Self, YamlEditError> {
        let path = vec![Step::Key(list.into())];
        match tree.at(&path) {
            Some(YamlNode::List(items)) if items.len() == 1 && index == 0 => {
                Ok(Self::Unset(Vec::new(), list.into()))
            }
            Some(YamlNode::List(items)) if index < items.len() => Ok(Self::Remove(path, index)),
            _ => Err(YamlEditError::Absent(format!("item {} of `{list}`", index + 1))),
        }
    }

    /// The list or mapping that it changes.
    fn path(&self) -> &[Step] {
        let (Self::Set(path, ..)
        | Self::Unset(path, _)
        | Self::Append(path, _)
        | Self::Remove(path, _)) = self;
        path
    }

    /// Applies the change to a tree, for comparison.
    fn apply_to(&self, tree: &mut YamlNode) {
        match (self, tree.at_mut(self.path())) {
            (Self::Set(_, key, value), Some(YamlNode::Table(entries))) => {
                entries.retain(|(name, _)| name != key);
                entries.push((key.clone(), value.tree()));
            }
            (Self::Unset(_, key), Some(YamlNode::Table(entries))) => {
                entries.retain(|(name, _)| name != key);
            }
            (Self::Append(_, value), Some(YamlNode::List(items))) => items.push(value.tree()),
            (Self::Remove(_, index), Some(YamlNode::List(items))) if *index < items.len() => {
                items.remove(*index);
            }
            // A missing part cannot change; the edited text will then differ.
            _ => (),
        }
    }
}

fn path_of(keys: &[&str]) -> Vec<Step> {
    keys.iter().map(|key| Step::Key((*key).to_owned())).collect()
}

/// The path that the steps of [`YamlEdit::At`] stand for.
fn resolve(tree: &YamlNode, steps: &[String]) -> Result<Vec<Step>, YamlEditError> {
    let mut path = Vec::new();
    for (depth, step) in steps.iter().enumerate() {
        let is_list = |key: &Key| matches!(key.shape, Shape::Entries(_));
        let items = match tree.at(&path) {
            Some(YamlNode::List(items)) => items.as_slice(),
            _ if declaration(&path).is_some_and(is_list) && !ends_in_item(&path) => &[],
            _ => {
                path.push(Step::Key(step.clone()));
                continue;
            }
        };
        let is_it = |(index, item): (usize, &YamlNode)| match entries::name_of(item) {
            "" => index.to_string() == *step,
            name => name == step,
        };
        let absent = || match steps[..depth].join(".").as_str() {
            "nodes" => YamlEditError::Absent(format!("node `{step}`")),
            list => YamlEditError::Absent(format!("`{step}` in `{list}`")),
        };
        path.push(Step::Item(items.iter().enumerate().position(is_it).ok_or_else(absent)?));
    }
    Ok(path)
}

fn ends_in_item(path: &[Step]) -> bool {
    matches!(path.last(), Some(Step::Item(_)))
}

/// The declaration of the last key in `path`.
fn declaration(path: &[Step]) -> Option<&'static Key> {
    let mut mapping = Some(cluster::file().top);
    let mut found = None;
    for step in path {
        if let Step::Key(name) = step {
            let key = mapping?.get(name)?;
            (mapping, found) = (key.mapping, Some(key));
        }
    }
    found
}

/// The key that a text at `path` is the value of, where it stands for a mapping.
fn shorthand(path: &[Step]) -> Option<&'static str> {
    if path == path_of(&["timing"]) {
        return Some("preset");
    }
    declaration(path)?.mapping?.shorthand
}

/// The index of the node in `nodes`.
fn index_of(tree: &YamlNode, id: &NodeId) -> Result<usize, YamlEditError> {
    let absent = || YamlEditError::Absent(format!("node `{id}`"));
    let Some(YamlNode::List(items)) = tree.at(&path_of(&["nodes"])) else { return Err(absent()) };
    let name = [Step::Key("id".into())];
    let is_it = |item: &YamlNode| item.at(&name) == Some(&YamlNode::Text(id.as_str().to_owned()));
    items.iter().position(is_it).ok_or_else(absent)
}

/// A node's entry, in the same order as [`cluster::node_line`].
fn node(member: &Member) -> YamlValue {
    let mut entries = vec![
        ("id".to_owned(), YamlValue::Text(member.id.to_string())),
        ("address".to_owned(), YamlValue::Text(member.address.to_string())),
    ];
    if member.role != MemberRole::Voter {
        entries.push(("role".to_owned(), YamlValue::Word(names::of_role(member.role).into())));
    }
    if member.priority != PRIORITY_DEFAULT {
        entries.push(("priority".to_owned(), YamlValue::Whole(member.priority.into())));
    }
    entries.push(("key".to_owned(), YamlValue::Text(format!("SHA256:{}", member.pin))));
    entries.push(("storage".to_owned(), YamlValue::Text(member.storage.to_string())));
    YamlValue::Table(entries)
}

/// The same tree with sorted keys: their order has no meaning.
fn ordered(tree: YamlNode) -> YamlNode {
    match tree {
        YamlNode::Table(entries) => {
            let entries = entries.into_iter().map(|(key, value)| (key, ordered(value)));
            let mut entries: Vec<_> = entries.collect();
            entries.sort_by(|(one, _), (other, _)| one.cmp(other));
            YamlNode::Table(entries)
        }
        YamlNode::List(items) => YamlNode::List(items.into_iter().map(ordered).collect()),
        YamlNode::Nothing
        | YamlNode::Switch(_)
        | YamlNode::Whole(_)
        | YamlNode::Number
        | YamlNode::Text(_) => tree,
    }
}
