//! Lets a form address each key of a mapping that cluster.yaml has in its short form. For example,
//! the path `webhook.url` leads to the value of `webhook: URL`. Two operators who change different
//! keys of that mapping then do not conflict.

use std::collections::BTreeMap;

use super::{YamlEdit, YamlValue, declaration, resolve, value_at};
use crate::merge::is_long;
use crate::yaml::YamlNode;

/// Only a key of a list's entry has a short form, as in `contacts.ops.webhook`.
const DEPTH: usize = 3;

/// Returns the path at which `tree` has the value of `path`.
pub(super) fn stored_path(tree: &YamlNode, mut path: Vec<String>) -> Vec<String> {
    if let Some((owner, [key])) = path.split_at_checked(DEPTH)
        && short_form(tree, owner).is_some_and(|(shorthand, _)| shorthand == key)
    {
        path.pop();
    }
    path
}

/// Returns edits of `tree` that have the effect of `edits`, each with the index of its original.
pub(super) fn adapted(tree: &YamlNode, edits: Vec<YamlEdit>) -> Vec<(usize, YamlEdit)> {
    let mut edit_counts = BTreeMap::<Vec<String>, usize>::new();
    for owner in edits.iter().filter_map(owner_of) {
        *edit_counts.entry(owner.to_vec()).or_default() += 1;
    }

    let mut adapted = Vec::new();
    for (index, mut edit) in edits.into_iter().enumerate() {
        // Only the first edit within a key finds its count, so a short form is expanded once.
        if let Some((path, count)) = owner_of(&edit).and_then(|it| edit_counts.remove_entry(it))
            && let Some((shorthand, value)) = short_form(tree, &path)
        {
            // The short form of `expect` has several meanings. `2xx`, for example, is a status.
            if let YamlEdit::At(edited, _) = &mut edit
                && edited[DEPTH..] == [shorthand]
                && count == 1
                && path[DEPTH - 1] != "expect"
            {
                edited.pop();
            } else {
                let long_form = YamlValue::Table(vec![(shorthand.to_owned(), value)]);
                adapted.push((index, YamlEdit::At(path, Some(long_form))));
            }
        }
        adapted.push((index, edit));
    }
    adapted
}

/// Returns the path of the key of an entry within which `edit` changes something.
fn owner_of(edit: &YamlEdit) -> Option<&[String]> {
    let YamlEdit::At(path, _) = edit else { return None };
    (path.len() > DEPTH).then(|| &path[..DEPTH])
}

/// If the value at `path` is a short form, returns the key that it stands for, and that value.
fn short_form(tree: &YamlNode, path: &[String]) -> Option<(&'static str, YamlValue)> {
    let shorthand = declaration(&resolve(tree, path).ok()?)?.mapping?.shorthand?;
    let value = value_at(tree, path).filter(|value| !is_long(value))?;
    Some((shorthand, YamlValue::of(value)?.without_needless_quotes()))
}
