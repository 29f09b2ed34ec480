//! Copies list items from one YAML text to another, together with their comments. If the list is
//! edited as text, the result is parsed again and compared with the expected list.

use quorate_settings::YamlText;
use quorate_settings::spans::{Spans, Step};
use quorate_settings::yaml::{self, YamlNode};
use quorate_settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue, entries};

use super::{FILE, UNUSUAL};

/// Copies the items with the indices `new` from the `list` in `source` to the end of the same list
/// in `text`. Returns the edited text.
pub(super) fn appended(
    text: &str,
    list: &str,
    source: &Spans<'_>,
    new: &[usize],
) -> Result<String, YamlEditError> {
    if new.is_empty() {
        return Ok(text.to_owned());
    }

    let parsed = YamlText::read(text, FILE)?;
    let spans = parsed.spans().ok_or(UNUSUAL)?;
    let path = [Step::Key(list.to_owned())];

    // Compute the list that must result, so that the text edit can be verified.
    let mut expected: Vec<_> =
        entries::named(parsed.tree(), list).into_iter().map(|(_, entry)| entry.clone()).collect();
    let offered = entries::named(source.tree, list);
    for index in new {
        let (_, entry) = offered[*index];
        expected.push(entry.clone());
    }
    let expected = YamlNode::List(expected);

    // If the whole file is in flow style (like JSON), lines cannot simply be appended. Instead,
    // replace the list by `expected`, which holds both the old and the new items.
    let with_list = |value| {
        yaml_edit::apply_edit(&parsed, &YamlEdit::at(&[list], value))
            .map(|it| it.text().to_string())
    };
    if spans.is_flow(&[]) == Some(true) {
        return with_list(Some(YamlValue::of(&expected).ok_or(UNUSUAL)?));
    }

    let (old_items, list_end) = item_texts(&spans, list)?;
    let (offered_items, _) = item_texts(source, list)?;
    let mut items: Vec<&str> = new.iter().map(|index| &*offered_items[*index]).collect();

    // Split the text at the place where the new items go. `edited` gets the text before that place,
    // and `rest` the text after it. `indent` is the indentation for the new items.
    let (mut edited, indent, rest) = match list_end {
        Some(ListEnd { offset, indent }) => (text[..offset].to_owned(), indent, &text[offset..]),
        None if spans.value(&path).is_some_and(|range| text[range].contains(" #")) => {
            return Err(YamlEditError::ByHand("a list in brackets has a comment"));
        }
        None => {
            // The list is missing, or is written in flow style (`[a, b]`). Remove it, and write all
            // of its items in block style at the end of the file.
            items.splice(..0, old_items.iter().map(String::as_str));
            (format!("{}\n{list}:\n", with_list(None)?.trim_end()), 2, "")
        }
    };

    if !edited.ends_with('\n') {
        edited.push('\n');
    }
    for line in items.iter().flat_map(|item| item.lines()) {
        if !line.is_empty() {
            edited += &" ".repeat(indent);
        }
        edited += line;
        edited.push('\n');
    }
    edited += rest;

    let actual = yaml::read(&edited, FILE).map_err(YamlEditError::Wrong)?;
    if actual.get(list) == Some(&expected) { Ok(edited) } else { Err(UNUSUAL) }
}

/// The end of a list in block style.
#[derive(Clone, Copy)]
struct ListEnd {
    /// The offset at which the last item ends.
    offset: usize,
    /// The indentation of the last item's dash.
    indent: usize,
}

/// Returns the source text of each item of `list`, unindented so that its dash is in the first
/// column. Also returns where the list ends, which is `None` for a list that is empty or written in
/// brackets.
///
/// An item's text includes the comments above the item. A comment below the item is included if it
/// is indented further than the item's dash.
fn item_texts(
    spans: &Spans<'_>,
    list: &str,
) -> Result<(Vec<String>, Option<ListEnd>), YamlEditError> {
    let text = spans.text;
    let key = Step::Key(list.to_owned());
    let line_end = |at: usize| text[at..].find('\n').map_or(text.len(), |length| at + length + 1);
    let indent_of = |line: &str| line.len() - line.trim_start_matches(' ').len();

    let mut items = Vec::new();
    let mut last: Option<ListEnd> = None;
    for index in 0..entries::named(spans.tree, list).len() {
        let value = spans.value(&[key.clone(), Step::Item(index)]).ok_or(UNUSUAL)?;
        if spans.is_flow(std::slice::from_ref(&key)) == Some(true) {
            // Convert an item of a flow-style list (`[a, b]`) to block style.
            items.push(format!("- {}", text[value].replace('\n', "\n  ")));
            continue;
        }

        // An item starts where the previous item ends. The first item starts on the line after the
        // key.
        let start = match last {
            Some(previous) => previous.offset,
            None => line_end(spans.colon_end(std::slice::from_ref(&key)).ok_or(UNUSUAL)?),
        };
        let mut end = line_end(value.end);
        let dash = text[start..].lines().find(|line| line.trim_start().starts_with('-'));
        let indent = indent_of(dash.ok_or(UNUSUAL)?);

        // Include the indented comments below the item.
        while indent_of(&text[end..]) > indent
            && text[end..].trim_start_matches(' ').starts_with('#')
        {
            end = line_end(end);
        }

        let lines = text[start..end].split_inclusive('\n');
        items.push(lines.map(|line| &line[indent_of(line).min(indent)..]).collect());
        last = Some(ListEnd { offset: end, indent });
    }
    Ok((items, last))
}
