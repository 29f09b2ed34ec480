//! Salvages a list that the parser of cluster.yaml rejects, by dropping only its invalid items.

use quorate_settings::yaml_edit::YamlValue;

/// The maximum number of items in a list that is searched for invalid items. The search runs the
/// parser once for each item, so longer lists are not searched.
const ITEMS_MAX: usize = 64;

/// A YAML value after the invalid items were removed from one list in it.
pub(super) struct SalvagedValue {
    pub(super) value: YamlValue,
    /// The key of the list from which items were removed.
    pub(super) key: String,
    /// A description of each removed item, with the parser's error message.
    pub(super) lost: Vec<String>,
}

/// Removes the invalid items from a list. `value` is the value of the YAML key `key`, and is either
/// the list itself or a mapping that contains the list at any depth.
///
/// `parse_error` is called with modified copies of `value`, and returns an error message if the
/// copy is invalid.
///
/// Returns `None` if `value` is invalid for some other reason than its list items, or if no item
/// would remain.
pub(super) fn without_invalid_items(
    key: &str,
    value: &YamlValue,
    parse_error: &dyn Fn(YamlValue) -> Option<String>,
) -> Option<SalvagedValue> {
    // If the value is a mapping, search each of its values for the invalid list. To validate a
    // shortened list, put it back into the mapping, and parse the whole mapping.
    if let YamlValue::Table(entries) = value {
        return entries.iter().enumerate().take(ITEMS_MAX).find_map(|(index, (key, inner))| {
            let replaced_by = |replacement| {
                let mut entries = entries.clone();
                let (_, slot) = &mut entries[index];
                *slot = replacement;
                YamlValue::Table(entries)
            };
            let found =
                without_invalid_items(key, inner, &|inner| parse_error(replaced_by(inner)))?;
            Some(SalvagedValue { value: replaced_by(found.value), ..found })
        });
    }

    let YamlValue::List(items) = value else { return None };
    if items.len() > ITEMS_MAX {
        return None;
    }

    // Add the items one at a time, and drop each one that causes an error.
    let mut kept = Vec::new();
    let mut lost = Vec::new();
    for item in items {
        kept.push(item.clone());
        if let Some(why) = parse_error(YamlValue::List(kept.clone())) {
            kept.pop();
            lost.push(format!("{} of `{key}` ({why})", item.to_yaml()));
        }
    }

    if kept.is_empty() || lost.is_empty() {
        return None;
    }
    Some(SalvagedValue { value: YamlValue::List(kept), key: key.to_owned(), lost })
}
