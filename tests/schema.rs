//! Generates contrib/doc/quorate.schema.json with schemars. The comments of the types are its
//! descriptions.
//!
//! `UPDATE_DOCUMENTS=1 cargo test --features schema --test schema` writes the file.

use quorate_config::wire;
use quorate_monitor::formats;
use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use serde_json::{Map, Value, json};
use test_common::generated::assert_written;
use test_common::schema::FILE;

/// The unit that the end of a field's name stands for.
const UNITS: [(&str, &str); 4] = [
    ("_ms", "milliseconds"),
    ("_us", "microseconds"),
    ("_ppm", "parts per million"),
    ("_bytes", "bytes"),
];

#[test]
fn the_schema_is_what_the_program_declares() {
    let schema = schema();
    let text = text(&schema);
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), schema);
    assert_written(FILE, &text);
}

fn schema() -> Value {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
    // Every whole output; the types of their fields follow from these.
    let outputs = [
        generator.subschema_for::<wire::control::StatusReport>(),
        generator.subschema_for::<wire::control::EventReport>(),
        generator.subschema_for::<wire::history::ReignReport>(),
        generator.subschema_for::<wire::document_archive::RevisionReport>(),
        generator.subschema_for::<wire::control::DocumentReport>(),
        generator.subschema_for::<wire::control::CodeReport>(),
        generator.subschema_for::<quorate_cli::commands::explain::WhoReport>(),
        generator.subschema_for::<quorate_cli::commands::node::NodesReport>(),
        generator.subschema_for::<quorate_cli::commands::doctor::DoctorReport>(),
        generator.subschema_for::<quorate_cli::commands::config::ArithmeticReport>(),
        generator.subschema_for::<quorate_cli::commands::config::PresetsReport>(),
        generator.subschema_for::<quorate_cli::commands::config::OriginReport>(),
        generator.subschema_for::<quorate_cli::commands::services::ServicesReport>(),
        generator.subschema_for::<wire::control::InviteReport>(),
        generator.subschema_for::<wire::operator::OperatorReport>(),
        generator.subschema_for::<wire::control::KeyReport>(),
        generator.subschema_for::<wire::jobs::JobsReport>(),
        generator.subschema_for::<wire::web::WebReport>(),
        generator.subschema_for::<quorate_monitor::commands::contacts::ContactReport>(),
        generator.subschema_for::<quorate_monitor::commands::pages::PageReport>(),
        generator.subschema_for::<formats::ChecksReport>(),
        generator.subschema_for::<formats::CheckDetailReport>(),
        generator.subschema_for::<formats::ProbesReport>(),
        generator.subschema_for::<formats::IncidentsReport>(),
        generator.subschema_for::<formats::UptimesReport>(),
        generator.subschema_for::<formats::ActionReport>(),
        generator.subschema_for::<wire::control::EditReport>(),
        generator.subschema_for::<wire::control::HandoverReport>(),
        generator.subschema_for::<wire::pages::ClusterReport>(),
        generator.subschema_for::<wire::pages::PastReport>(),
        generator.subschema_for::<wire::pages::ConfigReport>(),
        generator.subschema_for::<wire::pages::VerdictReport>(),
        generator.subschema_for::<wire::pages::LaterReport>(),
        generator.subschema_for::<formats::UptimeSeriesReport>(),
        generator.subschema_for::<formats::PublicStatusReport>(),
        generator.subschema_for::<quorate_node::hooks::context::HookInput>(),
        generator.subschema_for::<quorate_node::events::logger::LogLine>(),
    ];
    let mut definitions = Map::new();
    for (name, definition) in generator.take_definitions(false) {
        assert!(definition["description"].is_string(), "{name} has no comment");
        // schemars numbers the second type of a name.
        assert!(!name.ends_with(char::is_numeric), "two types are named like {name}");
        let earlier = definitions.insert(public_name(&name).to_owned(), definition);
        assert!(earlier.is_none(), "two types are named like {name}");
    }
    let mut schema = schemars::json_schema!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "The JSON of quorate",
        "description": "One definition for each output of `--json`, HTTP response, hook input \
                        and log line; contrib/doc/http.md lists which is which.",
        "anyOf": (outputs.to_vec()),
        "$defs": definitions,
    });
    RecursiveTransform(normalize).transform(&mut schema);
    schema.into()
}

/// The name of a definition, or a reference to it.
fn public_name(name: &str) -> &str {
    name.strip_suffix("Report").unwrap_or(name)
}

fn normalize(schema: &mut Schema) {
    let Some(rules) = schema.as_object_mut() else { return };
    // Integer widths, defaults and closed objects are details of this release, not promises.
    rules.retain(|rule, value| {
        let is_closed = rule == "additionalProperties" && *value == false;
        !is_closed && !["format", "maximum", "default"].contains(&rule.as_str())
    });
    if let Some(Value::String(reference)) = rules.get_mut("$ref") {
        *reference = public_name(reference).to_owned();
    }
    if let Some(Value::String(text)) = rules.get_mut("description") {
        *text = text.replace('\n', " ").replace("[`", "`").replace("`]", "`");
    }
    // The only property of an enum's variant is described by the variant.
    let is_variant =
        rules.get("properties").and_then(Value::as_object).is_some_and(|it| it.len() == 1);
    let properties = rules.get_mut("properties").and_then(Value::as_object_mut);
    for (name, field) in properties.into_iter().flatten().filter(|_| !is_variant) {
        if name == "schema" {
            *field = json!({ "const": 1, "description": "Always 1." });
        }
        let text = field["description"].as_str().unwrap_or_else(|| panic!("{name} has no comment"));
        let is_number = field.to_string().contains("\"integer\"");
        if let Some((_, unit)) = UNITS.iter().find(|(end, _)| is_number && name.ends_with(end)) {
            field["description"] = format!("{text} In {unit}.").into();
        }
    }
}

/// The schema as text, with one line for each field.
fn text(schema: &Value) -> String {
    /// Below this a value is one line.
    const DEPTH: usize = 4;
    fn put(text: &mut String, value: &Value, depth: usize) {
        match value.as_object().filter(|_| depth < DEPTH) {
            None => text.push_str(&value.to_string()),
            Some(entries) => {
                text.push('{');
                for (at, (name, value)) in entries.iter().enumerate() {
                    text.push_str(if at > 0 { ",\n" } else { "\n" });
                    text.push_str(&format!("{}{}: ", "  ".repeat(depth + 1), json!(name)));
                    put(text, value, depth + 1);
                }
                text.push_str(&format!("\n{}}}", "  ".repeat(depth)));
            }
        }
    }
    let mut text = String::new();
    put(&mut text, schema, 0);
    text + "\n"
}
