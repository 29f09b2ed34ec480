//! Applies many changes to a text at once, so that it is not parsed again after each of them.

use std::collections::BTreeSet;

use quorate_protocol::sorting::SortOn;

use super::{
    TextChange, UNUSUAL, YamlEdit, YamlEditError, YamlValue, apply, apply_edit, entries, verified,
};
use crate::YamlText;
use crate::spans::Step;
use crate::yaml::YamlNode;

/// Applies `edits` to `text` in order. An error comes with the index of the edit that has failed.
pub(super) fn apply_all(
    text: &YamlText,
    edits: &[YamlEdit],
) -> Result<YamlText, (usize, YamlEditError)> {
    match edits {
        [] => return Ok(text.clone()),
        [edit] => return apply_edit(text, edit).map_err(|error| (0, error)),
        _ => {}
    }
    if let Some(edited) = apply_together(text, edits) {
        return Ok(edited);
    }

    let (first, second) = edits.split_at(edits.len() / 2);
    apply_all(&apply_all(text, first)?, second)
        .map_err(|(index, error)| (first.len() + index, error))
}

/// Applies `edits` in one pass, if each makes a single change to a different named entry, as those
/// of a bulk action do. The order of such edits does not matter.
pub(super) fn apply_together(text: &YamlText, edits: &[YamlEdit]) -> Option<YamlText> {
    let names_entry = |list: &str, name: &str| {
        entries::position(text.tree(), list, &YamlNode::Text(name.to_owned())).is_some()
    };
    let mut edited_entries = BTreeSet::new();
    let mut changes = Vec::new();
    for edit in edits {
        let YamlEdit::At(path, value) = edit else { return None };
        let [list, name, keys @ ..] = path.as_slice() else { return None };

        let is_rename = keys.first().is_some_and(|key| key == "name" || key == "id");
        let is_single = !is_rename && !matches!(value, Some(YamlValue::Table(_)));
        if !is_single || !names_entry(list, name) || !edited_entries.insert((list, name)) {
            return None;
        }
        changes.extend(TextChange::of(text.tree(), edit).ok()?);
    }

    let (edited, applied) = apply_independent(text, &changes).ok()?;
    (applied == changes.len()).then_some(edited)
}

/// Applies those of `changes` that do not interfere with each other. Returns the new text, and how
/// many were applied. The caller must compute the others again.
pub(super) fn apply_independent(
    text: &YamlText,
    changes: &[TextChange],
) -> Result<(YamlText, usize), YamlEditError> {
    let spans = text.spans().ok_or(UNUSUAL)?;
    let mut edits: Vec<(apply::Edit, &TextChange)> = Vec::new();
    for change in changes {
        let earlier = edits.iter().filter(|(_, other)| other.path() == change.path()).count();
        if earlier == 0 || leaves_an_item(text.tree(), change, earlier) {
            edits.push((apply::edit(&spans, change)?, change));
        }
    }
    edits.sort_on(|(edit, _)| edit.place.start);

    let mut after = spans.text.to_owned();
    let mut expected = text.tree().clone();
    let mut applied = 0;
    // The offset at which the most recently applied edit starts.
    let mut edited_from = after.len();
    // Apply the edits from the end, so that offsets and list indices stay valid. An edit that
    // overlaps another one is left out.
    for (edit, change) in edits.into_iter().rev() {
        if edit.place.end <= edited_from {
            edited_from = edit.place.start;
            after.replace_range(edit.place, &edit.text);
            change.apply_to(&mut expected);
            applied += 1;
        }
    }
    Ok((verified(&after, &expected)?, applied))
}

/// Returns whether `change` removes an entry from a top-level list that still has an entry
/// afterwards, if `earlier` other entries are removed too.
fn leaves_an_item(tree: &YamlNode, change: &TextChange, earlier: usize) -> bool {
    let TextChange::Remove(path, _) = change else { return false };
    let [Step::Key(list)] = path.as_slice() else { return false };
    matches!(tree.get(list), Some(YamlNode::List(items)) if items.len() > earlier + 1)
}
