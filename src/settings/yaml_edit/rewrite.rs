//! Edits YAML text until it parses to a given tree, and preserves its layout and comments.
//!
//! The text is edited in rounds. Each round makes one change in every mapping that still differs,
//! so even a file with many mappings needs only a few rounds.

use super::apply::{self, Edit};
use super::{TextChange, YamlValue, value};
use crate::YamlText;
use crate::error::ConfigError;
use crate::spans::{Spans, Step};
use crate::yaml::YamlNode;

/// The maximum number of editing rounds, which ensures that the loop ends. Each round changes one
/// key of each mapping, and real files need far fewer rounds.
const ROUNDS_MAX: usize = 200;

/// Edits `text` so that it parses to the tree `wanted`. If one key must be removed from a mapping
/// and another added, the old key is renamed in place, and so keeps its line and comment.
pub(crate) fn rewrite(
    text: &YamlText,
    file: &str,
    wanted: &YamlNode,
) -> Result<YamlText, ConfigError> {
    let problem = ConfigError::new(file, "cannot rewrite this entry in its canonical spelling")
        .hint("write its keys and values as the manual does, or remove the comments within it");

    let mut current = text.clone();
    for _ in 0..ROUNDS_MAX {
        if current.tree() == wanted {
            return Ok(current);
        }
        let Some(spans) = current.spans() else { break };
        let text = spans.text;

        let mut path = Vec::new();
        let mut edits = Vec::new();
        if collect_edits(&spans, &mut path, wanted, &mut edits).is_none() {
            return Err(problem.at(spans.location(&path)));
        }
        if edits.is_empty() {
            return Ok(current);
        }

        // Apply the edits. They are in the order of the text.
        let mut after = String::with_capacity(text.len());
        let mut copied_up_to = 0;
        for Edit { place, text: new } in &edits {
            after.extend([text.get(copied_up_to..place.start).unwrap_or_default(), new]);
            copied_up_to = place.end;
        }
        after += &text[copied_up_to..];
        let Ok(edited) = YamlText::read(&after, file) else { break };
        current = edited;
    }
    Err(problem)
}

/// Edits `text` so that it parses to `wanted`. Returns `None` if the layout of the text does not
/// allow that.
///
/// When one key is removed and another added, [`rewrite`] renames the old key, so the new key
/// inherits its comment. This function avoids that: it adds the new keys in a first pass, and
/// removes the old keys in a second.
pub(crate) fn update(text: &YamlText, wanted: &YamlNode) -> Option<YamlText> {
    let mut with_old_keys = wanted.clone();
    restore_keys(&mut with_old_keys, text.tree());
    rewrite(&rewrite(text, "", &with_old_keys).ok()?, "", wanted).ok()
}

/// Copies into `new` the keys that only `old` has, at every depth.
fn restore_keys(new: &mut YamlNode, old: &YamlNode) {
    match (new, old) {
        (YamlNode::List(new), YamlNode::List(old)) if new.len() == old.len() => {
            for (new_item, old_item) in new.iter_mut().zip(old) {
                restore_keys(new_item, old_item);
            }
        }
        (YamlNode::Table(new), YamlNode::Table(old)) if !new.is_empty() => {
            for (key, old_value) in old {
                match new.iter_mut().find(|(new_key, _)| *new_key == *key) {
                    Some((_, new_value)) => restore_keys(new_value, old_value),
                    None => new.push((key.clone(), old_value.clone())),
                }
            }
        }
        _ => {}
    }
}

/// Collects one round of edits that bring the value at `path` closer to `wanted`. The edits are
/// appended to `edits` in the order of their positions in the text. Further rounds may be needed.
///
/// If a value cannot be edited, returns `None` and leaves `path` pointing at that value.
fn collect_edits(
    spans: &Spans<'_>,
    path: &mut Vec<Step>,
    wanted: &YamlNode,
    edits: &mut Vec<Edit>,
) -> Option<()> {
    let to_value = |node| YamlValue::of(node).map(YamlValue::without_needless_quotes);

    let change = match (spans.tree.at(path)?, wanted) {
        (old, new) if old == new => return Some(()),
        // Lists of the same length are compared item by item.
        (YamlNode::List(old), YamlNode::List(new)) if old.len() == new.len() => {
            for (index, item) in new.iter().enumerate() {
                collect_child_edits(spans, path, Step::Item(index), item, edits)?;
            }
            return Some(());
        }
        // The new list starts with all items of the old list. Append the first item that is
        // missing.
        (YamlNode::List(old), YamlNode::List(new)) if !old.is_empty() && new.starts_with(old) => {
            TextChange::Append(path.clone(), to_value(&new[old.len()])?)
        }
        (YamlNode::Table(old), YamlNode::Table(new)) if !new.is_empty() => {
            let removed = old.iter().find(|(key, _)| new.iter().all(|(other, _)| other != key));
            let added = new.iter().find(|(key, _)| old.iter().all(|(other, _)| other != key));
            match (removed, added) {
                // One key was removed and another added, so rename the key in place.
                (Some((key, _)), Some((new_key, _))) => {
                    let place = spans.key(&[path, &[Step::Key(key.clone())][..]].concat())?;
                    edits.push(Edit { place, text: new_key.clone() });
                    return Some(());
                }
                (Some((key, _)), None) => TextChange::Unset(path.clone(), key.clone()),
                (None, Some((key, value))) => {
                    TextChange::Set(path.clone(), key.clone(), to_value(value)?)
                }
                // Both mappings have the same keys, so compare their values.
                (None, None) => {
                    for (key, _) in old {
                        let step = Step::Key(key.clone());
                        collect_child_edits(spans, path, step.clone(), wanted.at(&[step])?, edits)?;
                    }
                    return Some(());
                }
            }
        }
        // Any other value is replaced as a whole.
        _ => match path.split_last()? {
            (Step::Key(key) | Step::Name(key), owner) => {
                TextChange::Set(owner.to_vec(), key.clone(), to_value(wanted)?)
            }
            (Step::Item(_), _) => {
                let place = spans.value(path)?;
                let text =
                    to_value(wanted)?.to_yaml_like(value::Quotes::of(&spans.text[place.clone()]));
                edits.push(Edit { place, text });
                return Some(());
            }
        },
    };

    edits.push(apply::edit(spans, &change).ok()?);
    Some(())
}

/// Calls `collect_edits` for the child `step` of the value at `path`. On failure, `path` is left
/// pointing at the value that cannot be edited, for the error message.
fn collect_child_edits(
    spans: &Spans<'_>,
    path: &mut Vec<Step>,
    step: Step,
    wanted: &YamlNode,
    edits: &mut Vec<Edit>,
) -> Option<()> {
    path.push(step);
    collect_edits(spans, path, wanted, edits)?;
    path.pop();
    Some(())
}
