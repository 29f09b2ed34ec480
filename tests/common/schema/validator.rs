//! Validates JSON values against a definition in the schema, and records which fields occurred.
//! Validation is strict: a field that the schema does not describe is an error.
//!
//! Only the JSON Schema keywords that our schema uses are supported. Any other keyword is an error.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

/// The JSON Schema keywords that the validator understands.
const SUPPORTED_KEYWORDS: [&str; 12] = [
    "description",
    "type",
    "minimum",
    "const",
    "enum",
    "properties",
    "required",
    "items",
    "additionalProperties",
    "anyOf",
    "oneOf",
    "$ref",
];

/// Validates values, and accumulates the errors and the fields that occurred in them.
#[derive(Debug)]
pub struct Validator<'a> {
    definitions: &'a Map<String, Value>,
    /// The validation errors. Each message includes the path of the offending value.
    pub wrong: Vec<String>,
    /// The fields that occurred with a value other than null, each as `Definition.field`.
    pub seen: BTreeSet<String>,
}

impl<'a> Validator<'a> {
    /// Creates a validator for the definitions in `schema`.
    pub fn by(schema: &'a Value) -> Self {
        let definitions = schema["$defs"].as_object().expect("a schema has definitions");
        Self { definitions, wrong: Vec::new(), seen: BTreeSet::new() }
    }

    /// Validates `value` against the named definition, and appends any errors to `self.wrong`.
    pub fn validate(&mut self, definition: &str, value: &Value) {
        match self.definitions.get(definition) {
            Some(rules) => self.validate_value(rules, value, definition, definition),
            None => self.wrong.push(format!("there is no definition of {definition}")),
        }
    }

    /// Validates `value` against the subschema `rules`.
    ///
    /// `owner` is the name of the definition that contains `rules`. `place` is the path of the
    /// value, for error messages.
    fn validate_value(&mut self, rules: &'a Value, value: &Value, owner: &str, place: &str) {
        let mut report = |what: String| self.wrong.push(format!("{place}: {what}"));
        let rules = rules.as_object().expect("rules are an object");

        if let Some(rule) = rules.keys().find(|rule| !SUPPORTED_KEYWORDS.contains(&rule.as_str())) {
            report(format!("nobody here knows the rule {rule}"));
        }

        // Check the keywords that constrain the value itself.
        if let Some(kinds) = rules.get("type")
            && !has_type(kinds, value)
        {
            report(format!("{value} is not {kinds}"));
            return;
        }
        // The only minimum in our schema is 0.
        if rules.get("minimum").is_some() && !value.is_null() && !value.is_u64() {
            report(format!("{value} is below 0"));
        }
        if rules.get("const").is_some_and(|only| only != value) {
            report(format!("{value} is not {}", rules["const"]));
        }
        let allowed = rules.get("enum").and_then(Value::as_array);
        if allowed.is_some_and(|allowed| !allowed.contains(value)) {
            report(format!("{value} is none of {allowed:?}"));
        }

        // Follow the keywords that lead to other subschemas.
        if let Some(name) = rules.get("$ref").and_then(Value::as_str) {
            let name = name.strip_prefix("#/$defs/").expect("references stay here").to_owned();
            match self.definitions.get(&name) {
                Some(rules) => self.validate_value(rules, value, &name, place),
                None => self.wrong.push(format!("{place}: there is no definition of {name}")),
            }
        }

        let choices = ["anyOf", "oneOf"].iter().find_map(|keyword| rules.get(*keyword)?.as_array());
        if let Some(choices) = choices {
            self.validate_alternatives(choices, value, owner, place);
        }

        if let (Some(items), Some(values)) = (rules.get("items"), value.as_array()) {
            for (index, value) in values.iter().enumerate() {
                self.validate_value(items, value, owner, &format!("{place}[{index}]"));
            }
        }
        if let Some(values) = value.as_object() {
            self.validate_object(rules, values, owner, place);
        }
    }

    /// Validates the fields of an object: each must be described, and none that is required may be
    /// missing.
    fn validate_object(
        &mut self,
        rules: &'a Map<String, Value>,
        values: &Map<String, Value>,
        owner: &str,
        place: &str,
    ) {
        let properties = rules.get("properties").and_then(Value::as_object);
        let additional = rules.get("additionalProperties");
        if properties.is_none() && additional.is_none() {
            return; // The fields are described by a `$ref`, `anyOf` or `oneOf` instead.
        }

        for (name, value) in values {
            let inside = format!("{place}.{name}");
            match (properties.and_then(|all| all.get(name)), additional) {
                (Some(rules), _) => {
                    if !value.is_null() {
                        self.seen.insert(format!("{owner}.{name}"));
                    }
                    self.validate_value(rules, value, owner, &inside);
                }
                (None, Some(rules)) => self.validate_value(rules, value, owner, &inside),
                (None, None) => self.wrong.push(format!("{inside} is not described")),
            }
        }

        let required = rules.get("required").and_then(Value::as_array).into_iter().flatten();
        for name in required.filter_map(Value::as_str) {
            if !values.contains_key(name) {
                self.wrong.push(format!("{place}.{name} is missing"));
            }
        }
    }

    /// Validates an `anyOf` or `oneOf`: at least one of `choices` must match the whole value.
    fn validate_alternatives(
        &mut self,
        choices: &'a [Value],
        value: &Value,
        owner: &str,
        place: &str,
    ) {
        let mut complaints = Vec::new();
        for rules in choices {
            // Try each alternative with a new validator, so that one that fails adds nothing to
            // `self.wrong` or `self.seen`.
            let mut trial = Validator {
                definitions: self.definitions,
                wrong: Vec::new(),
                seen: BTreeSet::new(),
            };

            trial.validate_value(rules, value, owner, place);
            if trial.wrong.is_empty() {
                self.seen.append(&mut trial.seen);
                return;
            }
            complaints.append(&mut trial.wrong);
        }

        self.wrong.push(format!("{place} is no choice: {}", complaints.join("; ")));
    }
}

/// Returns whether `value` has the JSON type `kinds`, which is a type name or an array of
/// alternatives.
fn has_type(kinds: &Value, value: &Value) -> bool {
    let is_kind = |kind: &Value| match kind.as_str() {
        Some("null") => value.is_null(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_u64() || value.is_i64(),
        Some("string") => value.is_string(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        Some(_) | None => false,
    };

    kinds.as_array().map_or_else(|| is_kind(kinds), |kinds| kinds.iter().any(is_kind))
}
