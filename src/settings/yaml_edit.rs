//! Edits cluster.yaml in place and preserves its layout. As few characters as possible change, and
//! comments, quotes, line endings and the order of keys are kept. A comment on a removed line is
//! removed with that line.
//!
//! Each edit is applied both to the text and to the parsed tree. The edited text is then parsed
//! again. If it differs from the expected tree, the edit is rejected and the user has to make it by
//! hand.
//!
//! ```text
//! body ─ parse ─► tree ─ edits ─► expected tree ──────────────┐
//!   └─ spans ──────────────────────── apply ─► text ─ parse ─► equal, and valid? ─► text
//! ```
//!
//! A [`YamlEdit`] is what the caller asks for. A `TextChange` is one step towards it, and affects a
//! single key or list item. [`apply_edit`] handles an edit in one of three ways:
//!
//! | edit | how it is applied |
//! |---|---|
//! | `Merge` | the wanted tree is computed first, and [`update`] edits the text to match it |
//! | `PutEntry`, or `At` with a mapping | one `TextChange` after another, until nothing differs |
//! | any other | at most one `TextChange`; after a rename, the references are updated too |

mod apply;
mod batch;
pub mod entries;
pub mod changes;
pub mod conflicts;
mod references;
pub(crate) mod places;
mod rewrite;
mod short_forms;
mod value;

use std::collections::BTreeMap;
use std::fmt;

use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::NodeId;

use super::YamlText;
use super::cluster::ClusterDocument;
use super::edited::SideEffect;
use super::error::ConfigError;
use super::keys::{Key, Shape};
use super::merge::merge;
use super::names;
use super::reader::Respelling;
use super::spans::Step;
use super::yaml::{self, YamlNode};
use super::{cluster, cluster::PRIORITY_DEFAULT};

pub(super) use references::{drop_leftover_was, undo_renames};
pub(super) use rewrite::{rewrite, update};
pub use value::YamlValue;

/// The file's name in error messages.
pub(super) const FILE: &str = "cluster.yaml";
/// The error for a text in which a value cannot be located.
const UNUSUAL: YamlEditError = YamlEditError::ByHand("its layout is unusual");

/// One change to cluster.yaml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum YamlEdit {
    /// Adds a node, formatted like the last entry of `nodes`.
    AddNode(Member),
    RemoveNode(NodeId),
    /// Sets the value at this path, or removes it if the value is `None`. A mapping is changed key
    /// by key.
    ///
    /// In the path, a list entry is selected by its `name` or `id`, or by its index if it has
    /// neither: `["checks", "shop", "expect", "status"]`. Changing the `name` of a check or contact
    /// also updates the references to it.
    At(Vec<String>, Option<YamlValue>),
    /// Merges `KEY=VALUE` arguments into the mapping at this path. The path has the same form as in
    /// [`Self::At`], and an empty path selects the top level.
    Merge(Vec<String>, Vec<(String, String)>),
    /// Appends an item to this top-level list, and creates the list if needed.
    AddItem(&'static str, YamlValue),
    /// Removes the item with this index from this list. If it is the only item, the whole list is
    /// removed.
    RemoveItem(&'static str, usize),
    /// Removes the item with this value from this list, if it is present.
    RemoveEqual(&'static str, YamlValue),
    /// Adds an entry to this list, or replaces the entry that has the same name. An entry without a
    /// name is added unless the list has an equal entry.
    PutEntry(&'static str, YamlValue),
    /// Removes the entry with this name from this list, if it is present.
    RemoveEntry(&'static str, String),
}

impl YamlEdit {
    /// Creates a [`Self::At`] edit for the path `steps`, such as `["timing", "dead_after"]`.
    pub fn at(steps: &[&str], value: Option<YamlValue>) -> Self {
        Self::At(steps.iter().map(|step| (*step).to_owned()).collect(), value)
    }

    /// Creates a [`Self::At`] edit for `key` in the entry of the node `id`.
    pub fn of_node(id: &NodeId, key: &str, value: Option<YamlValue>) -> Self {
        Self::at(&["nodes", id.as_str(), key], value)
    }
}

/// The reason why an edit was rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum YamlEditError {
    /// The entry that the edit refers to does not exist.
    Absent(String),
    /// The text cannot be edited safely by a program, for the given reason.
    ByHand(&'static str),
    /// The edited file would be invalid.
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

impl From<ConfigError> for YamlEditError {
    fn from(problem: ConfigError) -> Self {
        Self::Wrong(problem)
    }
}

/// Applies all `edits` to `body` in order, and returns the new text. References to removed entries
/// are removed too. This is for the edits that quorate makes by itself. Those of a user go through
/// [`crate::edited`], so that they can be reviewed.
///
/// # Errors
/// Returns a [`YamlEditError`] if an edit cannot be applied or the result is invalid.
pub fn write(body: &str, edits: &[YamlEdit]) -> Result<String, YamlEditError> {
    let before = YamlText::read(body, FILE)?;
    let (text, _) = apply_with_references(&before, edits)?;

    let validated = match cluster::with_usual_entries(&text, FILE) {
        Ok((document, _)) => Ok(document),
        // The file may have failed strict parsing even before the edit, for example because a later
        // release wrote it. In that case, validate the edited text only leniently, and do not
        // normalize it.
        Err(_) if ClusterDocument::strictly(&before, FILE).is_err() => {
            ClusterDocument::leniently(&text, FILE)
        }
        Err(problem) => Err(problem),
    };
    let document = validated.map_err(|it| places::name_if_unchanged(before.tree(), &text, it))?;
    Ok(document.text().to_owned())
}

/// Applies all `edits` to `text` in order. The result is checked only as YAML.
pub fn apply_edits(text: &YamlText, edits: &[YamlEdit]) -> Result<YamlText, YamlEditError> {
    batch::apply_all(text, edits).map_err(|(_, error)| error)
}

/// Applies all `edits` to `text` in order, and removes the references that they make invalid.
pub(super) fn apply_with_references(
    text: &YamlText,
    edits: &[YamlEdit],
) -> Result<(YamlText, Vec<SideEffect>), YamlEditError> {
    follow_references(text, &apply_edits(text, edits)?)
}

/// Removes the references from `edited` that the edit of `before` has made invalid.
fn follow_references(
    before: &YamlText,
    edited: &YamlText,
) -> Result<(YamlText, Vec<SideEffect>), YamlEditError> {
    let (text, effects) = references::follow_removals(before.tree(), edited)?;
    Ok((drop_leftover_was(before.tree(), &text)?, effects))
}

/// Applies `respellings` to `text`, and leaves the rest of the text unchanged. Returns `None` if
/// the layout of the text does not allow that.
pub(super) fn respell(text: &YamlText, respellings: &[Respelling]) -> Option<YamlText> {
    let spans = text.spans()?;
    let text = spans.text;

    let mut expected = spans.tree.clone();
    let mut edits = BTreeMap::new();
    for Respelling { path, value } in respellings {
        let place = spans.value(path)?;
        let new = value.to_yaml_like(value::Quotes::of(&text[place.clone()]));
        edits.insert(place.start, (place, new));
        *expected.at_mut(path)? = value.tree();
    }

    // Replace from the end, so that the remaining offsets stay valid.
    let mut after = text.to_owned();
    for (place, new) in edits.into_values().rev() {
        after.replace_range(place, &new);
    }

    verified(&after, &expected).ok()
}

/// Returns the entry of the node `id` in `body`, as a value that can be added to another text.
pub fn node_in(body: &YamlText, id: &NodeId) -> Result<YamlValue, YamlEditError> {
    let tree = body.tree();
    let index = index_of(tree, id)?;
    let found = tree.at(&[Step::Key("nodes".into()), Step::Item(index)]);
    found
        .and_then(YamlValue::of)
        .ok_or(YamlEditError::ByHand("the entry of a node contains an unsupported number"))
}

/// Parses `text` as a single entry of `nodes:`, the line that `quorate init` prints.
pub fn node_of(text: &str, file: &str) -> Result<YamlValue, ConfigError> {
    let not_a_node = || {
        ConfigError::new(file, "this is not the line of one node")
            .hint("pass the line that `quorate init` prints on that machine")
    };
    let YamlNode::List(items) = yaml::read(text, file)? else { return Err(not_a_node()) };
    let [item @ YamlNode::Table(_)] = items.as_slice() else { return Err(not_a_node()) };
    YamlValue::of(item).ok_or_else(not_a_node)
}

/// Applies one edit to `text`. The result is checked only as YAML, because it may take further
/// edits to make it a valid cluster.yaml.
pub fn apply_edit(text: &YamlText, edit: &YamlEdit) -> Result<YamlText, YamlEditError> {
    if let YamlEdit::Merge(steps, pairs) = edit {
        return apply_merge(text, steps, pairs);
    }

    // A mapping is changed key by key, so setting a whole mapping may take several changes.
    let may_set_mapping =
        matches!(edit, YamlEdit::PutEntry(..) | YamlEdit::At(_, Some(YamlValue::Table(_))));
    if may_set_mapping {
        let mut current = text.clone();
        while let Some(after) = apply_next_change(&current, edit)? {
            current = after;
        }
        return Ok(current);
    }

    // All other edits need only one change, so apply them once. A loop could even fail: after a
    // rename, a second round would not find the check under its old name.
    match apply_next_change(text, edit)? {
        Some(after) => references::follow_rename(text.tree(), after, edit),
        None => Ok(text.clone()),
    }
}

/// Makes the next change that `edit` requires in `text`. Returns the new text, or `None` if nothing
/// has to change. `edit` must not be a [`YamlEdit::Merge`].
fn apply_next_change(text: &YamlText, edit: &YamlEdit) -> Result<Option<YamlText>, YamlEditError> {
    let Some(change) = TextChange::of(text.tree(), edit)? else { return Ok(None) };
    let (after, _) = batch::apply_independent(text, &[change])?;
    Ok(Some(after))
}

/// Parses the edited `text`, and fails unless it has the tree that the edit should produce.
fn verified(text: &str, expected: &YamlNode) -> Result<YamlText, YamlEditError> {
    let parsed = YamlText::read(text, FILE).ok();
    parsed.filter(|it| it.tree().is_equivalent(expected)).ok_or(UNUSUAL)
}

/// Applies a [`YamlEdit::Merge`] to `text`. The rules for merging work on trees, so this computes
/// the wanted tree first. [`update`] then edits the text wherever it differs from that tree.
fn apply_merge(
    text: &YamlText,
    steps: &[String],
    pairs: &[(String, String)],
) -> Result<YamlText, YamlEditError> {
    let wanted = merged(text.tree().clone(), steps, pairs)?;
    let why = "its layout is unusual, or a comment would be lost";
    update(text, &wanted).ok_or(YamlEditError::ByHand(why))
}

/// Returns `tree` with the `KEY=VALUE` `pairs` merged into the mapping at `steps`.
fn merged(
    mut tree: YamlNode,
    steps: &[String],
    pairs: &[(String, String)],
) -> Result<YamlNode, YamlEditError> {
    let path = resolve(&tree, steps)?;
    let mapping = if path.is_empty() {
        Some(cluster::file().top)
    } else {
        declaration(&path).and_then(|key| key.mapping)
    };
    let no_mapping = YamlEditError::ByHand("the entry is not a mapping");
    let Some(mapping) = mapping else { return Err(no_mapping) };
    let Some(YamlNode::Table(entries)) = tree.at_mut(&path) else { return Err(no_mapping) };

    merge(mapping, entries, pairs)
        .map_err(|why| YamlEditError::Wrong(ConfigError::new(FILE, why)))?;
    Ok(tree)
}

/// A single change to one list or mapping. The path in the change must exist in the tree to which
/// it is applied.
#[derive(Clone, Debug)]
enum TextChange {
    /// Sets a key of the mapping at the path.
    Set(Vec<Step>, String, YamlValue),
    /// Removes a key of the mapping at the path.
    Unset(Vec<Step>, String),
    /// Appends an item to the list at the path, which is not empty.
    Append(Vec<Step>, YamlValue),
    /// Removes the item with this index from the list at the path. The list must have at least two
    /// items.
    Remove(Vec<Step>, usize),
}

impl TextChange {
    /// Returns the next change that `edit` requires in `tree`, or `None` if nothing has to change.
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

    /// Returns the next change needed to set `path` to `value`, or to remove the value at `path` if
    /// `value` is `None`.
    fn at(
        tree: &YamlNode,
        path: Vec<Step>,
        value: Option<&YamlValue>,
    ) -> Result<Option<Self>, YamlEditError> {
        match value {
            Some(value) => Self::towards(tree, &path, value),
            None => Ok(Self::removal_of(tree, path)),
        }
    }

    /// Returns the change that removes the value at `path`, or `None` if there is nothing to
    /// remove. If the list or mapping that contains the value would become empty, the change
    /// removes that parent instead.
    fn removal_of(tree: &YamlNode, mut path: Vec<Step>) -> Option<Self> {
        let last = path.pop()?;
        let parent = path;

        match (last, tree.at(&parent)) {
            // The list has other items, so it stays.
            (Step::Item(index), Some(YamlNode::List(items))) if items.len() > 1 => {
                Some(Self::Remove(parent, index))
            }
            // Removing the only item removes the list.
            (Step::Item(_), _) => Self::removal_of(tree, parent),
            // The mapping is written in its short form: `timing: lan`, for example, stands for
            // `timing: {preset: lan}`. So `key` is its only key, and removing it removes the whole
            // mapping.
            (Step::Key(key), Some(YamlNode::Text(_))) if shorthand(&parent) == Some(&key) => {
                Self::removal_of(tree, parent)
            }
            (Step::Key(key), _) => Self::unset(tree, parent, &key),
            (Step::Name(_), _) => None,
        }
    }

    /// Returns the next change needed to set `path` to `value`, or `None` if it already has that
    /// value. Mappings are changed key by key, which preserves their comments.
    fn towards(
        tree: &YamlNode,
        path: &[Step],
        value: &YamlValue,
    ) -> Result<Option<Self>, YamlEditError> {
        let present = tree.at(path);
        if present.is_some_and(|present| present.is_equivalent(&value.tree())) {
            return Ok(None);
        }

        // Only a change from a mapping to a non-empty mapping is made key by key. In all other
        // cases, replace the value as a whole.
        let Some(YamlNode::Table(old)) = present else {
            return Self::set(tree, path, value).map(Some);
        };
        let YamlValue::Table(new) = value else {
            return Self::set(tree, path, value).map(Some);
        };
        if new.is_empty() {
            return Self::set(tree, path, value).map(Some);
        }

        // First set the keys that differ, then remove the keys that are not in the new mapping.
        for (key, value) in new {
            let inner = [path, &[Step::Key(key.clone())]].concat();
            if let Some(change) = Self::towards(tree, &inner, value)? {
                return Ok(Some(change));
            }
        }

        let surplus = old.iter().find(|(key, _)| new.iter().all(|(wanted, _)| wanted != key));
        Ok(surplus.map(|(key, _)| Self::Unset(path.to_vec(), key.clone())))
    }

    /// Returns the change that sets `path` to `value`, and creates any missing parent mappings.
    fn set(tree: &YamlNode, path: &[Step], value: &YamlValue) -> Result<Self, YamlEditError> {
        let Some((Step::Key(key), parent)) = path.split_last() else {
            return Err(YamlEditError::ByHand("no key is named"));
        };
        let entry = (key.clone(), value.clone());
        match (tree.at(parent), shorthand(parent)) {
            (Some(YamlNode::Table(_)), _) => {
                Ok(Self::Set(parent.to_vec(), key.clone(), value.clone()))
            }
            // The parent is missing or empty. Set it to a mapping with only this key.
            (None | Some(YamlNode::Nothing), _) => {
                Self::set(tree, parent, &YamlValue::Table(vec![entry]))
            }
            // The parent mapping is written in its short form, as in `timing: lan`. Expand it to
            // `timing: {preset: lan}`, and add the new entry.
            (Some(YamlNode::Text(text)), Some(short_key)) => {
                let mut entries = Vec::new();
                if short_key != key {
                    entries.push((short_key.to_owned(), YamlValue::Word(text.clone())));
                }
                entries.push(entry);
                Self::set(tree, parent, &YamlValue::Table(entries))
            }
            (Some(_), _) => Err(YamlEditError::ByHand("the parent of the key is not a mapping")),
        }
    }

    /// Returns the change that removes `key` from the mapping at `path`, or the whole mapping if
    /// `key` is its only key. Returns `None` if the key is not set.
    fn unset(tree: &YamlNode, mut path: Vec<Step>, key: &str) -> Option<Self> {
        // Return early if the key is not set.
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

    /// Returns the change that appends `item` to the top-level `list`, or creates that list.
    fn append(tree: &YamlNode, list: &str, item: YamlValue) -> Self {
        let path = vec![Step::Key(list.into())];
        match tree.at(&path) {
            Some(YamlNode::List(items)) if !items.is_empty() => Self::Append(path, item),
            _ => Self::Set(Vec::new(), list.into(), YamlValue::List(vec![item])),
        }
    }

    /// Returns the change that removes item `index` from the top-level `list`. Removing the only
    /// item removes the list.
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

    /// Returns the path of the list or mapping that this change modifies.
    fn path(&self) -> &[Step] {
        let (Self::Set(path, ..)
        | Self::Unset(path, _)
        | Self::Append(path, _)
        | Self::Remove(path, _)) = self;
        path
    }

    /// Applies the change to `tree`, so that the edited text can be compared with the result.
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
            // The list or mapping to change does not exist, so leave the tree as it is. This is
            // safe, because the caller compares the edited text with this tree, and rejects the
            // edit if they differ.
            _ => (),
        }
    }
}

fn path_of(keys: &[&str]) -> Vec<Step> {
    keys.iter().map(|key| Step::Key((*key).to_owned())).collect()
}

/// Converts the `steps` of a [`YamlEdit::At`] to a path in `tree`, by looking up list entries by
/// name or index.
pub(super) fn resolve(tree: &YamlNode, steps: &[String]) -> Result<Vec<Step>, YamlEditError> {
    let mut path = Vec::new();
    for (depth, step) in steps.iter().enumerate() {
        let is_list = |key: &Key| matches!(key.shape, Shape::Entries(_));
        let items = match tree.at(&path) {
            Some(YamlNode::List(items)) => items.as_slice(),
            // If the schema declares a list here but the file omits it, treat it as an empty list.
            _ if declaration(&path).is_some_and(is_list) && !ends_in_item(&path) => &[],
            // `path` does not point to a list, so `step` is a key of a mapping.
            _ => {
                path.push(Step::Key(step.clone()));
                continue;
            }
        };

        // Select an entry by its name, or by its index if it has no name.
        let is_wanted = |(index, item): (usize, &YamlNode)| match entries::name_of(item) {
            "" => index.to_string() == *step,
            name => name == step,
        };
        let absent = || match steps[..depth].join(".").as_str() {
            "nodes" => YamlEditError::Absent(format!("node `{step}`")),
            list => YamlEditError::Absent(format!("`{step}` in `{list}`")),
        };
        path.push(Step::Item(items.iter().enumerate().position(is_wanted).ok_or_else(absent)?));
    }
    Ok(path)
}

/// Returns the value that the `steps` of a [`YamlEdit::At`] lead to in `tree`.
pub(super) fn value_at<'a>(tree: &'a YamlNode, steps: &[String]) -> Option<&'a YamlNode> {
    tree.at(&resolve(tree, steps).ok()?)
}

fn ends_in_item(path: &[Step]) -> bool {
    matches!(path.last(), Some(Step::Item(_)))
}

/// Returns the declaration of the last key in `path`.
fn declaration(path: &[Step]) -> Option<&'static Key> {
    let mut mapping = Some(cluster::file().top);
    let mut found = None;
    for step in path {
        if let Step::Key(name) = step {
            let key = mapping?.get(name)?;
            mapping = key.mapping;
            found = Some(key);
        }
    }
    found
}

/// Returns the key to which a value belongs if the mapping at `path` is written as a single string.
/// For example, `timing: lan` means `timing: {preset: lan}`, so the result is `preset`. Returns
/// `None` if the mapping has no such short form.
fn shorthand(path: &[Step]) -> Option<&'static str> {
    if path == path_of(&["timing"]) {
        return Some("preset");
    }
    declaration(path)?.mapping?.shorthand
}

/// Returns the index of the node `id` in the `nodes` list.
fn index_of(tree: &YamlNode, id: &NodeId) -> Result<usize, YamlEditError> {
    let absent = || YamlEditError::Absent(format!("node `{id}`"));
    let Some(YamlNode::List(items)) = tree.at(&path_of(&["nodes"])) else { return Err(absent()) };

    let name = [Step::Key("id".into())];
    let is_wanted =
        |item: &YamlNode| item.at(&name) == Some(&YamlNode::Text(id.as_str().to_owned()));
    items.iter().position(is_wanted).ok_or_else(absent)
}

/// Builds the entry of `member` for `nodes`, with the keys in the same order as
/// [`cluster::node_line`].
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
