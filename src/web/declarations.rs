//! The declarations of the keys of cluster.yaml as JSON, from which the page generates its forms.

use quorate_config::settings::keys::{Key, KeyDefault, Mapping, Secrecy, Shape, ValueType, files};
use serde_json::{Map, Value, json};

/// Every mapping, by its place.
pub(super) fn of_cluster() -> String {
    let file = files()
        .into_iter()
        .find(|file| file.name == "cluster.yaml")
        .expect("it is a settings file");
    let mut all = Map::new();
    for it in file.mappings() {
        all.insert(it.place.to_owned(), mapping(it));
    }
    Value::Object(all).to_string()
}

fn mapping(mapping: &Mapping) -> Value {
    let kinds = mapping.kinds.iter();
    json!({
        "about": mapping.about,
        "shorthand": mapping.shorthand,
        "keys": keys(mapping.groups),
        "kinds": kinds.map(|it| json!({"key": key(&it.key), "options": keys(it.options)})).collect::<Value>(),
    })
}

fn keys(groups: &[&[Key]]) -> Value {
    groups.iter().copied().flatten().map(key).collect()
}

fn key(key: &Key) -> Value {
    let value = match key.value {
        ValueType::Switch => "switch",
        ValueType::Whole(..) => "whole",
        ValueType::Duration(..) => "duration",
        ValueType::Choice => "choice",
        ValueType::Text => "text",
        ValueType::Verbatim => "verbatim",
        ValueType::Scalar => "scalar",
        ValueType::Command => "command",
        ValueType::Mapping => "mapping",
    };
    let shape = match key.shape {
        Shape::One => "one",
        Shape::List => "list",
        Shape::OneOrMore => "one-or-more",
        Shape::Entries(_) => "entries",
        Shape::Pairs => "pairs",
    };
    json!({
        "name": key.name,
        "means": key.means,
        "takes": key.takes(),
        "type": value,
        "shape": shape,
        "words": key.words,
        "required": matches!(key.default, KeyDefault::Required(_)),
        "default": key.without(),
        "secret": key.secrecy == Secrecy::Whole,
        "mapping": key.mapping.map(|it| it.place),
    })
}
