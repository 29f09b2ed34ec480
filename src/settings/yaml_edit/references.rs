//! Keeps the references to checks, groups, contacts and nodes in cluster.yaml consistent after an
//! edit.
//!
//! When an entry is renamed, the references to it are updated. When an entry is removed, the
//! references to it are removed too. The edit is rejected if that would leave a check with no
//! contact to alert, or with no node to run its probe.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::sorting::SortOn;

use super::entries::named;
use super::{
    FILE, TextChange, UNUSUAL, YamlEdit, YamlEditError, YamlValue, apply_edits, batch, places,
    respell,
};
use crate::edited::SideEffect;
use crate::reader::Respelling;
use crate::spans::Step;
use crate::yaml::YamlNode;
use crate::{ConfigError, YamlText, names};

/// The kind of thing that a name refers to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Referent {
    Check,
    Group,
    Contact,
    Node,
}

/// The key paths whose values define names.
const DEFINITIONS: &[(Referent, &[&str])] = &[
    (Referent::Check, &["checks", "name"]),
    (Referent::Group, &["checks", "group"]),
    (Referent::Contact, &["contacts", "name"]),
    (Referent::Node, &["nodes", "id"]),
];

/// The key paths whose values refer to a check, group, contact or node. The `group` key of a public
/// status page is left out on purpose: it may name a group without checks, so it stays valid when
/// the group's last check is removed.
const REFERENCES: &[(Referent, &[&str])] = &[
    (Referent::Check, &["checks", "needs"]),
    (Referent::Check, &["uplink"]),
    (Referent::Check, &["silences", "checks"]),
    (Referent::Group, &["silences", "group"]),
    (Referent::Contact, &["notify"]),
    (Referent::Contact, &["checks", "notify"]),
    (Referent::Contact, &["watch", "notify"]),
    (Referent::Contact, &["contacts", "otherwise"]),
    (Referent::Node, &["checks", "on"]),
];

/// A set of names, each with the kind of thing that it names.
type Names<'a> = BTreeSet<(Referent, &'a str)>;

/// One occurrence of a name in cluster.yaml.
struct Mention<'a> {
    referent: Referent,
    /// The key path from `DEFINITIONS` or `REFERENCES` under which the name occurs.
    keys: &'static [&'static str],
    /// The exact path of the occurrence, including list indices.
    path: Vec<Step>,
    /// The prefix of a name in `notify`: `+` adds a contact to the default contacts, and `-`
    /// excludes one. It is empty for a plain name.
    sign: &'a str,
    name: &'a str,
}

/// If `edit` has renamed a check or a contact, updates all references to it in `text`. `before` is
/// the tree before the edit.
pub(super) fn follow_rename(
    before: &YamlNode,
    text: YamlText,
    edit: &YamlEdit,
) -> Result<YamlText, YamlEditError> {
    // A rename is an edit that sets `LIST.OLD.name` to a string.
    let YamlEdit::At(steps, Some(YamlValue::Word(new) | YamlValue::Text(new))) = edit else {
        return Ok(text);
    };
    let [list, old, key] = steps.as_slice() else { return Ok(text) };
    let referent = match (list.as_str(), key.as_str()) {
        ("checks", "name") => Referent::Check,
        ("contacts", "name") => Referent::Contact,
        _ => return Ok(text),
    };

    rename(&text, &defined(before), (referent, old), new)
}

/// Removes from the edited `text` all references to names that the edit has removed. `before` is
/// the tree before the edit.
pub(super) fn follow_removals(
    before: &YamlNode,
    edited: &YamlText,
) -> Result<(YamlText, Vec<SideEffect>), YamlEditError> {
    let known = defined(before);
    let after = edited.tree();
    let removed = removed_names(&known, after);
    let mut text = edited.clone();
    let mut effects = Vec::new();
    if removed.is_empty() {
        return Ok((text, effects));
    }

    // A group has no entry of its own, and exists only as long as some check names it in `group`.
    // So when a group is renamed, its old name appears in `removed`. Handle such renames first, so
    // that the references to the group are updated instead of deleted.
    for &(referent, old) in &removed {
        if referent != Referent::Group {
            continue;
        }
        // Treat the group `old` as renamed if all its checks have moved to one group with a new
        // name.
        let Some(new) = common_group(before, after, old) else { continue };
        if known.contains(&(Referent::Group, new)) {
            continue;
        }
        let renamed = rename(&text, &known, (Referent::Group, old), new)?;
        if renamed != text {
            let sentence = format!("the maintenance windows of the group `{old}` now name `{new}`");
            effects.push(SideEffect::Reference(sentence));
            text = renamed;
        }
    }

    let removal = Removal::of(text.tree(), &known, &removed);
    removal.refuse_last_of_list()?;
    effects.extend(removal.effects());

    // Repeat until no dangling reference is left. Each round removes at least one, so the loop
    // ends.
    loop {
        let changes = Removal::of(text.tree(), &known, &removed).changes()?;
        if changes.is_empty() {
            return Ok((text, effects));
        }
        (text, _) = batch::apply_independent(&text, &changes)?;
    }
}

/// Removes a leftover `was` from the edited `text` if another entry has the same `was`, which the
/// parser would refuse. `before` is the tree before the edit.
///
/// If an entry has that name before the edit, the new `was` declares its rename, and the stored one
/// is the leftover. Otherwise both are leftovers, and the stored one stays. So a file that has both
/// can be applied twice with the same result.
pub(crate) fn drop_leftover_was(
    before: &YamlNode,
    text: &YamlText,
) -> Result<YamlText, YamlEditError> {
    let mut removals = Vec::new();
    for list in ["checks", "contacts"] {
        let mut claimants = BTreeMap::<&str, Vec<&str>>::new();
        for (name, entry) in named(text.tree(), list) {
            if let Some(was) = text_of(entry, "was").filter(|was| *was != name) {
                claimants.entry(was).or_default().push(name);
            }
        }

        for (was, names) in claimants.into_iter().filter(|(_, names)| names.len() > 1) {
            let stored = named(before, list);
            let is_rename = stored.iter().any(|(name, _)| *name == was);
            let holder = stored.iter().find(|(_, entry)| text_of(entry, "was") == Some(was));
            let Some((holder, _)) = holder else { continue };

            let leftovers = names.into_iter().filter(|name| (name == holder) == is_rename);
            removals.extend(leftovers.map(|name| YamlEdit::at(&[list, name, "was"], None)));
        }
    }
    apply_edits(text, &removals)
}

/// Adds `was` to each entry of the earlier revision `old` that has been renamed in the tree `now`. So
/// the entry keeps its history when that revision is restored.
pub(crate) fn undo_renames(now: &YamlNode, old: &YamlText) -> Result<YamlText, YamlEditError> {
    let mut edits = Vec::new();
    for list in ["checks", "contacts"] {
        let [current, earlier]: [BTreeMap<_, _>; 2] =
            [now, old.tree()].map(|tree| named(tree, list).into_iter().collect());

        for (name, entry) in current.iter().filter(|(name, _)| !earlier.contains_key(*name)) {
            let was = text_of(entry, "was");
            if let Some(was) =
                was.filter(|it| earlier.contains_key(it) && !current.contains_key(it))
            {
                let name = YamlValue::Text((*name).to_owned());
                edits.push(YamlEdit::at(&[list, was, "was"], Some(name)));
            }
        }
    }
    apply_edits(old, &edits)
}

/// Returns the names that an edit has removed: those in `known` that the edited tree `after` does
/// not define. The references to these names have to be removed too.
fn removed_names<'a>(known: &Names<'a>, after: &'a YamlNode) -> Names<'a> {
    let mut removed: Names<'a> = known.difference(&defined(after)).copied().collect();

    // In a check's `on` key, `each` is a keyword. It must be kept even if a node named `each` is
    // removed.
    removed.remove(&(Referent::Node, "each"));

    // The key `forced` shows that the cluster was rebuilt by a forced recovery. The nodes that were
    // lost are then missing from `nodes`, but may rejoin later. So keep the references to missing
    // nodes.
    let is_recovered = after.get("forced").is_some();
    if is_recovered {
        removed.retain(|(referent, _)| *referent != Referent::Node);
    }

    removed
}

/// The references in cluster.yaml after an edit that removed some names.
struct Removal<'a> {
    tree: &'a YamlNode,
    /// The references to removed names.
    dangling: Vec<Mention<'a>>,
    /// All other references.
    kept: Vec<Mention<'a>>,
}

impl<'a> Removal<'a> {
    /// Finds the references in `tree`, and separates those that point to `removed` names from the
    /// others. `known` holds the names that were defined before the edit.
    fn of(tree: &'a YamlNode, known: &Names<'_>, removed: &Names<'_>) -> Self {
        let all = mentions(tree, REFERENCES, known).into_iter();
        let (dangling, kept) =
            all.partition(|mention| removed.contains(&(mention.referent, mention.name)));
        Self { tree, dangling, kept }
    }

    /// Fails if the removal would empty the `on` or `notify` list of an entry such as a check,
    /// because that would silently change how the check behaves. An empty list is deleted. A check
    /// without `on` is probed from all nodes, and a check without `notify` alerts other contacts or
    /// nobody.
    fn refuse_last_of_list(&self) -> Result<(), YamlEditError> {
        let last: Vec<_> =
            self.dangling.iter().filter(|mention| self.is_last_of_list(mention)).collect();
        // `last` holds the references whose removal would empty an `on` or `notify` list. They may
        // refer to several removed contacts or nodes. Report only the first of those, together with
        // all entries whose list depends on it.
        let Some(refused) = last.first() else { return Ok(()) };
        let name = refused.name;
        let owners = self.owners(last.iter().copied().filter(|mention| mention.name == name));

        let (result, hint) = if refused.referent == Referent::Node {
            ("no node would probe", "first name another node in `on` there")
        } else {
            ("no contact would be left for", "first set `notify` there to other contacts")
        };
        let message = format!("`{name}` is still in use: {result} {owners}");
        Err(YamlEditError::Wrong(ConfigError::new(FILE, message).hint(hint)))
    }

    /// Returns whether removing the reference `mention` leaves its `notify` list without contacts,
    /// or its `on` list without nodes.
    fn is_last_of_list(&self, mention: &Mention<'_>) -> bool {
        // Only the `notify` and `on` lists of an entry such as a check matter here. Removing an
        // exclusion (`-NAME`) never empties a list, because the list then selects more contacts.
        if !matches!(mention.keys, [_, "notify" | "on"]) || mention.sign == "-" {
            return false;
        }

        let rest_of_list: Vec<_> = self
            .kept
            .iter()
            .filter(|other| other.keys == mention.keys && other.owner() == mention.owner())
            .collect();
        // The list is not emptied if it still has a name other than an exclusion (`-NAME`).
        if rest_of_list.iter().any(|other| other.sign != "-") {
            return false;
        }
        // The rest of the list is empty, or has only exclusions (`-NAME`). If the removed item was
        // a plain name, nothing is left that selects a contact or node.
        if mention.sign != "+" {
            return true;
        }

        // The removed item was `+NAME`, which means "the default contacts plus NAME". The default
        // contacts remain, so the list selects nobody only if its `-NAME` items exclude all of
        // them.
        let mut defaults = self.kept.iter().filter(|other| other.keys == ["notify"]);
        defaults.all(|default| rest_of_list.iter().any(|excluded| excluded.name == default.name))
    }

    /// Returns whether `mention` is the last check or group that a maintenance window selects. In
    /// that case the whole window must be removed, because a window that selects nothing silences
    /// all checks.
    fn empties_window(&self, mention: &Mention<'_>) -> bool {
        mention.keys[0] == "silences"
            && self.kept.iter().all(|other| other.owner() != mention.owner())
    }

    /// Describes the changes that the removal causes, one sentence each.
    fn effects(&self) -> Vec<SideEffect> {
        let (windows, mut others): (Vec<_>, Vec<_>) =
            self.dangling.iter().partition(|mention| self.empties_window(mention));
        others.sort_on(|mention| (mention.name, mention.keys));

        // Write one sentence for each removed name and each key that referred to it, such as
        // `needs`. The sentence lists all affected entries.
        let mut effects = Vec::new();
        for group in others.chunk_by(|a, b| (a.name, a.keys) == (b.name, b.keys)) {
            let place = match group[0].keys {
                ["notify"] => "the default contacts".to_owned(),
                [_, key] => format!("`{key}` of {}", self.owners(group.iter().copied())),
                keys => format!("`{}`", keys.join(".")),
            };
            let sentence = format!("`{}` is taken out of {place}", group[0].name);
            effects.push(SideEffect::Reference(sentence));
        }

        // A maintenance window that names several removed checks is reported only once.
        for mention in windows {
            let window = places::describe(self.tree, mention.owner());
            let effect = SideEffect::LostWindow(format!(
                "{window} is removed, since it covers nothing else"
            ));
            if !effects.contains(&effect) {
                effects.push(effect);
            }
        }
        effects
    }

    /// Lists the entries of cluster.yaml, such as checks, that contain the references in
    /// `mentions`. The result is text for an error message.
    fn owners<'m>(&self, mentions: impl Iterator<Item = &'m Mention<'m>>) -> String {
        let mut all: Vec<_> =
            mentions.map(|mention| places::describe(self.tree, mention.owner())).collect();
        all.dedup();
        names::abridged(&all.iter().map(String::as_str).collect::<Vec<_>>(), all.len())
    }

    /// Returns the changes that remove the dangling references. If a reference is the last check or
    /// group of a maintenance window, the whole window is removed.
    fn changes(&self) -> Result<Vec<TextChange>, YamlEditError> {
        let mut changes = Vec::new();
        for mention in &self.dangling {
            let path = if self.empties_window(mention) { mention.owner() } else { &mention.path };
            let removal = TextChange::at(self.tree, path.to_vec(), None)?;
            changes.push(removal.ok_or(UNUSUAL)?);
        }
        Ok(changes)
    }
}

impl Mention<'_> {
    /// Returns the path of the list entry or top-level key that contains this mention.
    fn owner(&self) -> &[Step] {
        places::entry_of(&self.path)
    }
}

/// Finds the checks that belonged to the group `old` before the edit, and returns the group to
/// which they belong after it. Returns `None` unless they are all in the same group.
fn common_group<'a>(before: &YamlNode, after: &'a YamlNode, old: &str) -> Option<&'a str> {
    let present = named(after, "checks");
    let mut common = None;
    for (old_name, old_check) in named(before, "checks") {
        if text_of(old_check, "group") != Some(old) {
            continue;
        }
        // Find this check in the edited file. If the edit has also renamed the check, its key `was`
        // holds the old name.
        let same_check = present
            .iter()
            .find(|(name, check)| *name == old_name || text_of(check, "was") == Some(old_name));
        // A check that the edit has removed does not count.
        let Some(&(_, check)) = same_check else { continue };
        let group = text_of(check, "group")?;
        if common.is_some_and(|common| common != group) {
            return None;
        }
        common = Some(group);
    }
    common
}

/// Returns the string value of `key` in `entry`.
fn text_of<'a>(entry: &'a YamlNode, key: &str) -> Option<&'a str> {
    named(entry, key).first().map(|(text, _)| *text)
}

/// Replaces every reference to `old` in `text` by `new`, and keeps any `+` or `-` prefix.
fn rename(
    text: &YamlText,
    known: &Names<'_>,
    old: (Referent, &str),
    new: &str,
) -> Result<YamlText, YamlEditError> {
    let found = mentions(text.tree(), REFERENCES, known).into_iter();
    let respellings: Vec<_> = found
        .filter(|mention| (mention.referent, mention.name) == old)
        .map(|mention| Respelling {
            path: mention.path,
            value: YamlValue::Word(format!("{}{new}", mention.sign)),
        })
        .collect();
    if respellings.is_empty() {
        return Ok(text.clone());
    }
    respell(text, &respellings).ok_or(UNUSUAL)
}

/// Returns all names that `tree` defines.
fn defined(tree: &YamlNode) -> Names<'_> {
    mentions(tree, DEFINITIONS, &Names::new())
        .iter()
        .map(|mention| (mention.referent, mention.name))
        .collect()
}

/// Returns all names that occur in `tree` under the key paths in `table`.
///
/// In a `notify` list, a leading `+` or `-` is normally a sign and is split off. The exception is a
/// contact in `known` whose name really begins with that character.
fn mentions<'a>(
    tree: &'a YamlNode,
    table: &[(Referent, &'static [&'static str])],
    known: &Names<'_>,
) -> Vec<Mention<'a>> {
    let mut found = Vec::new();
    for &(referent, keys) in table {
        visit_texts(tree, keys, &mut Vec::new(), &mut |path, text| {
            let has_sign = keys.contains(&"notify")
                && text.starts_with(['+', '-'])
                && !known.contains(&(referent, text));
            let (sign, name) = if has_sign { text.split_at(1) } else { ("", text) };
            found.push(Mention { referent, keys, path: path.to_vec(), sign, name });
        });
    }
    found
}

/// Calls `visit` with each string under the key path `keys`. Wherever the path meets a list, all of
/// its items are visited.
fn visit_texts<'a>(
    node: &'a YamlNode,
    keys: &[&str],
    path: &mut Vec<Step>,
    visit: &mut dyn FnMut(&[Step], &'a str),
) {
    if let YamlNode::List(items) = node {
        for (index, item) in items.iter().enumerate() {
            path.push(Step::Item(index));
            visit_texts(item, keys, path, visit);
            path.pop();
        }
    } else if let Some((key, rest)) = keys.split_first() {
        let Some(inner) = node.get(key) else { return };
        path.push(Step::Key((*key).to_owned()));
        visit_texts(inner, rest, path, visit);
        path.pop();
    } else if let YamlNode::Text(text) = node {
        visit(path, text);
    }
}
