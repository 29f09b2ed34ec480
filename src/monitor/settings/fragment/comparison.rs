//! Compares the entries of a fragment with the entries of cluster.yaml.

use quorate_settings::yaml::YamlNode;

use super::pairs;
use crate::settings::definition::NOT_IDENTIFYING;

/// Returns the keys that have different values in two mappings, or that only one of them has.
pub(super) fn differing_keys<'a>(one: &'a YamlNode, other: &'a YamlNode) -> Vec<&'a str> {
    let mut keys = Vec::new();
    for (key, _) in pairs(one) {
        let is_equal = match (one.get(key), other.get(key)) {
            (Some(value), Some(other_value)) => is_same(value, other_value),
            _ => false,
        };
        if !is_equal {
            keys.push(key.as_str());
        }
    }

    for (key, _) in pairs(other) {
        if one.get(key).is_none() {
            keys.push(key.as_str());
        }
    }
    keys
}

/// Returns whether two entries are the same apart from a rename (M16). `wanted` is from the file
/// being merged, and `present` is from cluster.yaml. They are the same in two cases:
///
/// - The `was` key (former name) of `present` holds the name of `wanted`.
/// - All their keys are equal, except those in `NOT_IDENTIFYING`. This case does not apply to a
///   `beat` check without a token, because two unrelated checks of that kind can have identical
///   settings.
pub(super) fn is_renamed(wanted: &YamlNode, present: &YamlNode) -> bool {
    if present.get("was").is_some_and(|was| Some(was) == wanted.get("name")) {
        return true;
    }

    let is_beat_without_token = wanted.get("beat").is_some() && wanted.get("token").is_none();
    !is_beat_without_token && is_within(wanted, present) && is_within(present, wanted)
}

/// Returns whether every identifying key of `one` is also in `other`, with the same value. All keys
/// are identifying except those in `NOT_IDENTIFYING`.
fn is_within(one: &YamlNode, other: &YamlNode) -> bool {
    pairs(one).iter().all(|(key, value)| {
        NOT_IDENTIFYING.contains(&key.as_str())
            || other.get(key).is_some_and(|it| is_same(value, it))
    })
}

/// Returns whether two values are equal, ignoring the order of keys and any quotes around numbers.
pub(super) fn is_same(one: &YamlNode, other: &YamlNode) -> bool {
    match (one, other) {
        (YamlNode::Table(own), YamlNode::Table(others)) => {
            let is_there =
                |(key, it): &(String, _)| other.get(key).is_some_and(|to| is_same(it, to));
            own.len() == others.len() && own.iter().all(is_there)
        }
        (YamlNode::List(own), YamlNode::List(others)) => {
            own.len() == others.len() && own.iter().zip(others).all(|(it, to)| is_same(it, to))
        }
        (YamlNode::Whole(number), YamlNode::Text(text))
        | (YamlNode::Text(text), YamlNode::Whole(number)) => number.to_string() == *text,
        _ => one == other,
    }
}
