//! The keys of cluster.yaml that name a check, a group, a contact or a node. They follow a rename,
//! and a removal takes them along, unless that would leave a check without contacts or nodes.

use std::collections::BTreeSet;

use super::entries::named;
use super::{
    EditedText, FILE, TextChange, YamlEdit, YamlEditError, YamlValue, apply, ordered, path_of,
    places, respell,
};
use crate::settings::reader::Respelling;
use crate::settings::spans::{Spans, Step};
use crate::settings::yaml::{self, YamlNode};
use crate::settings::{ConfigError, names};

const UNUSUAL: YamlEditError = YamlEditError::ByHand("its layout is unusual");

/// What a name stands for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Referent {
    Check,
    Group,
    Contact,
    Node,
}

/// The keys that define names.
const DEFINITIONS: &[(Referent, &[&str])] = &[
    (Referent::Check, &["checks", "name"]),
    (Referent::Group, &["checks", "group"]),
    (Referent::Contact, &["contacts", "name"]),
    (Referent::Node, &["nodes", "id"]),
];

/// The keys that refer to them. A public page is none: its group need not have any checks.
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

type Names<'a> = BTreeSet<(Referent, &'a str)>;

/// One occurrence of a name.
struct Mention<'a> {
    referent: Referent,
    keys: &'static [&'static str],
    path: Vec<Step>,
    /// A `notify` adds to the default contacts with `+`, and takes from them with `-`.
    sign: &'a str,
    name: &'a str,
}

/// `text` with the new name in every reference, if `edit` has renamed a check or a contact of the
/// tree `before`.
pub(super) fn follow_rename(
    before: &YamlNode,
    text: String,
    edit: &YamlEdit,
) -> Result<String, YamlEditError> {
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

/// The edited `text` without references to what only the tree `before` defines.
pub(super) fn follow_removals(
    before: &YamlNode,
    mut text: String,
) -> Result<EditedText, YamlEditError> {
    let known = defined(before);
    let after = read(&text)?;
    let mut effects = Vec::new();
    let removed = removed_names(&known, &after);
    if removed.is_empty() {
        return Ok(EditedText { text, effects });
    }
    for &(referent, old) in &removed {
        if referent != Referent::Group {
            continue;
        }
        // A group counts as renamed if all its checks have moved to one new group.
        let Some(new) = common_group(before, &after, old) else { continue };
        if known.contains(&(Referent::Group, new)) {
            continue;
        }
        let renamed = rename(&text, &known, (Referent::Group, old), new)?;
        if renamed != text {
            effects.push(format!("the maintenance windows of the group `{old}` now name `{new}`"));
            text = renamed;
        }
    }
    let mut tree = read(&text)?;
    let first = Removal::of(&tree, &known, &removed);
    first.refuse_last_of_list()?;
    effects.extend(first.effects());
    // Each round removes at least one reference.
    loop {
        let changes = Removal::of(&tree, &known, &removed).changes()?;
        if changes.is_empty() {
            return Ok(EditedText { text, effects });
        }
        (text, tree) = apply_independent(&text, &tree, &changes)?;
    }
}

/// The `known` names to which the tree `after` may no longer refer.
fn removed_names<'a>(known: &Names<'a>, after: &'a YamlNode) -> Names<'a> {
    let mut removed: Names<'a> = known.difference(&defined(after)).copied().collect();
    // In `on`, this word is a keyword.
    removed.remove(&(Referent::Node, "each"));
    // After a recovery, `on` may name the nodes that are yet to join again.
    let is_recovered = after.at(&path_of(&["forced"])).is_some();
    if is_recovered {
        removed.retain(|(referent, _)| *referent != Referent::Node);
    }
    removed
}

/// The references of a document from which something was removed.
struct Removal<'a> {
    tree: &'a YamlNode,
    dangling: Vec<Mention<'a>>,
    kept: Vec<Mention<'a>>,
}

impl<'a> Removal<'a> {
    fn of(tree: &'a YamlNode, known: &Names<'_>, removed: &Names<'_>) -> Self {
        let all = mentions(tree, REFERENCES, known).into_iter();
        let (dangling, kept) = all.partition(|it| removed.contains(&(it.referent, it.name)));
        Self { tree, dangling, kept }
    }

    /// Without its last name, `on` would mean all nodes, and `notify` other contacts or none.
    fn refuse_last_of_list(&self) -> Result<(), YamlEditError> {
        let last: Vec<_> = self.dangling.iter().filter(|it| self.is_last_of_list(it)).collect();
        let Some(refused) = last.first() else { return Ok(()) };
        let name = refused.name;
        let owners = self.owners(last.iter().copied().filter(|it| it.name == name));
        let (result, hint) = if refused.referent == Referent::Node {
            ("no node would probe", "first name another node in `on` there")
        } else {
            ("no contact would be left for", "first set `notify` there to other contacts")
        };
        let message = format!("`{name}` is still in use: {result} {owners}");
        Err(YamlEditError::Wrong(ConfigError::new(FILE, message).hint(hint)))
    }

    /// Whether `mention` is in a `notify` or an `on` that selects nothing after the removal.
    fn is_last_of_list(&self, mention: &Mention<'_>) -> bool {
        if !matches!(mention.keys, [_, "notify" | "on"]) || mention.sign == "-" {
            return false;
        }
        let rest_of_list: Vec<_> = self
            .kept
            .iter()
            .filter(|it| it.keys == mention.keys && it.owner() == mention.owner())
            .collect();
        if rest_of_list.iter().any(|it| it.sign != "-") {
            return false;
        }
        if mention.sign != "+" {
            return true;
        }
        // A list with `+` still selects the default contacts, unless its rest excludes them all.
        let mut defaults = self.kept.iter().filter(|it| it.keys == ["notify"]);
        defaults.all(|default| rest_of_list.iter().any(|excluded| excluded.name == default.name))
    }

    /// A window that names nothing covers everything.
    fn empties_window(&self, mention: &Mention<'_>) -> bool {
        mention.keys[0] == "silences" && self.kept.iter().all(|it| it.owner() != mention.owner())
    }

    fn effects(&self) -> Vec<String> {
        let (windows, mut others): (Vec<_>, Vec<_>) =
            self.dangling.iter().partition(|it| self.empties_window(it));
        others.sort_by_key(|it| (it.name, it.keys));
        let mut effects = Vec::new();
        for same in others.chunk_by(|a, b| (a.name, a.keys) == (b.name, b.keys)) {
            let place = match same[0].keys {
                ["notify"] => "the default contacts".to_owned(),
                [_, key] => format!("`{key}` of {}", self.owners(same.iter().copied())),
                keys => format!("`{}`", keys.join(".")),
            };
            effects.push(format!("`{}` is taken out of {place}", same[0].name));
        }
        for mention in windows {
            let window = places::describe(self.tree, mention.owner());
            let effect = format!("{window} is removed, since it covers nothing else");
            if !effects.contains(&effect) {
                effects.push(effect);
            }
        }
        effects
    }

    fn owners<'m>(&self, mentions: impl Iterator<Item = &'m Mention<'m>>) -> String {
        let mut all: Vec<_> = mentions.map(|it| places::describe(self.tree, it.owner())).collect();
        all.dedup();
        names::abridged(&all.iter().map(String::as_str).collect::<Vec<_>>(), all.len())
    }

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
    fn owner(&self) -> &[Step] {
        places::entry_of(&self.path)
    }
}

/// Makes one of `changes` in each list and mapping, so that the number of passes over the document
/// does not grow with the number of its checks.
fn apply_independent(
    text: &str,
    tree: &YamlNode,
    changes: &[TextChange],
) -> Result<(String, YamlNode), YamlEditError> {
    let spans = Spans::scan(text, tree).ok_or(UNUSUAL)?;
    let mut edits: Vec<(apply::Edit, &TextChange)> = Vec::new();
    for change in changes {
        if edits.iter().all(|(_, other)| other.path() != change.path()) {
            edits.push((apply::edit(&spans, change)?, change));
        }
    }
    edits.sort_by_key(|(edit, _)| edit.place.start);
    let mut after = text.to_owned();
    let mut expected = tree.clone();
    let mut unchanged = text.len();
    // From the end, so that offsets stay valid. An edit that overlaps waits for the next pass.
    for (edit, change) in edits.into_iter().rev() {
        if edit.place.end <= unchanged {
            unchanged = edit.place.start;
            after.replace_range(edit.place, &edit.text);
            change.apply_to(&mut expected);
        }
    }
    let Ok(actual) = read(&after) else { return Err(UNUSUAL) };
    if ordered(actual.clone()) != ordered(expected) {
        return Err(UNUSUAL);
    }
    Ok((after, actual))
}

/// The group that all checks of the group `old` have afterwards, if it is the same.
fn common_group<'a>(before: &YamlNode, after: &'a YamlNode, old: &str) -> Option<&'a str> {
    let present = named(after, "checks");
    let mut common = None;
    for (old_name, old_check) in named(before, "checks") {
        if text_of(old_check, "group") != Some(old) {
            continue;
        }
        let same_check = present
            .iter()
            .find(|(name, check)| *name == old_name || text_of(check, "was") == Some(old_name));
        let Some(&(_, check)) = same_check else { continue };
        let group = text_of(check, "group")?;
        if common.is_some_and(|common| common != group) {
            return None;
        }
        common = Some(group);
    }
    common
}

fn text_of<'a>(entry: &'a YamlNode, key: &str) -> Option<&'a str> {
    named(entry, key).first().map(|(text, _)| *text)
}

fn rename(
    text: &str,
    known: &Names<'_>,
    old: (Referent, &str),
    new: &str,
) -> Result<String, YamlEditError> {
    let tree = read(text)?;
    let found = mentions(&tree, REFERENCES, known).into_iter();
    let respellings: Vec<_> = found
        .filter(|it| (it.referent, it.name) == old)
        .map(|it| Respelling { path: it.path, value: YamlValue::Word(format!("{}{new}", it.sign)) })
        .collect();
    if respellings.is_empty() {
        return Ok(text.to_owned());
    }
    respell(text, &respellings).ok_or(UNUSUAL)
}

fn read(text: &str) -> Result<YamlNode, YamlEditError> {
    yaml::read(text, FILE).map_err(YamlEditError::Wrong)
}

fn defined(tree: &YamlNode) -> Names<'_> {
    mentions(tree, DEFINITIONS, &Names::new()).iter().map(|it| (it.referent, it.name)).collect()
}

/// The names at the keys of `table`. One of the `known` names may itself begin with a sign.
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

/// Calls `visit` with each text that `keys` lead to, through all items of the lists on the way.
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
        let Some(inner) = node.at(&path_of(&[key])) else { return };
        path.push(Step::Key((*key).to_owned()));
        visit_texts(inner, rest, path, visit);
        path.pop();
    } else if let YamlNode::Text(text) = node {
        visit(path, text);
    }
}
