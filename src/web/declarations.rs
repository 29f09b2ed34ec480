//! Describes the keys of cluster.yaml as JSON. The script of the web page generates its forms from
//! this description.

use quorate_monitor::settings::checks;
use quorate_probe::settings::probes;
use quorate_settings::keys::{Key, KeyDefault, Kind, Mapping, Secrecy, Shape, ValueType, files};
use serde_json::{Map, Value, json};

/// Returns a JSON object that describes every YAML mapping in cluster.yaml, indexed by the
/// mapping's path in the file.
pub(super) fn of_cluster() -> String {
    let file = files()
        .into_iter()
        .find(|file| file.name == "cluster.yaml")
        .expect("it is a settings file");

    let mut all = Map::new();
    for declared in file.mappings() {
        all.insert(declared.place.to_owned(), mapping(declared));
    }
    Value::Object(all).to_string()
}

fn mapping(mapping: &Mapping) -> Value {
    json!({
        "about": mapping.about,
        "shorthand": mapping.shorthand,
        "keys": keys(mapping.groups),
        "kinds": mapping.kinds.iter().map(kind).collect::<Value>(),
    })
}

/// Describes one variant of a mapping, such as an `http` check: the key that selects the variant,
/// and the options that it accepts.
fn kind(kind: &Kind) -> Value {
    json!({
        "key": key(&kind.key),
        "options": keys(kind.options),
        "excluded": checks::keys_excluded_by(kind.key.name),
        "conditions": probes::conditions_of(kind.key.name),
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
        "label": key.form.label,
        "help": key.form.help,
        "target": key.form.target,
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
