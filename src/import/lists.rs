//! Keeps the valid items of a list that the parser refuses as a whole.

use quorate_config::settings::yaml_edit::YamlValue;

/// Longest list that is searched. Each item costs one run of the parser.
const ITEMS_MAX: usize = 64;

/// A value in which one list has lost items.
pub(super) struct Thinned {
    pub(super) value: YamlValue,
    /// The key of that list.
    pub(super) key: String,
    /// Each lost item with the reason.
    pub(super) lost: Vec<String>,
}

/// `value` of `key` without the items for which `objection` refuses it. None if no list at any depth
/// is the cause, or if no item would be left.
pub(super) fn thinned(
    key: &str,
    value: &YamlValue,
    objection: &dyn Fn(YamlValue) -> Option<String>,
) -> Option<Thinned> {
    if let YamlValue::Table(entries) = value {
        return entries.iter().enumerate().take(ITEMS_MAX).find_map(|(index, (key, inner))| {
            let with = |inner| {
                let mut entries = entries.clone();
                entries[index].1 = inner;
                YamlValue::Table(entries)
            };
            let found = thinned(key, inner, &|inner| objection(with(inner)))?;
            Some(Thinned { value: with(found.value), ..found })
        });
    }
    let YamlValue::List(items) = value else { return None };
    (items.len() <= ITEMS_MAX).then_some(())?;
    let mut kept = Vec::new();
    let mut lost = Vec::new();
    for item in items {
        kept.push(item.clone());
        if let Some(why) = objection(YamlValue::List(kept.clone())) {
            kept.pop();
            lost.push(format!("{} of `{key}` ({why})", item.to_yaml()));
        }
    }
    (!kept.is_empty() && !lost.is_empty()).then(|| Thinned {
        value: YamlValue::List(kept),
        key: key.to_owned(),
        lost,
    })
}
