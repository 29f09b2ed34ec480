//! Generates contrib/doc/quorate.schema.json with schemars. The doc comments of the types become
//! the descriptions in the schema.
//!
//! `UPDATE_DOCUMENTS=1 cargo test --features schema --test schema` writes the file.

use quorate_monitor::formats;
use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use serde_json::{Map, Value, json};
use test_common::generated::assert_written;
use test_common::schema::FILE;

/// Suffixes of field names, each with the unit that is added to the field's description.
const UNITS: [(&str, &str); 4] = [
    ("_ms", "milliseconds"),
    ("_us", "microseconds"),
    ("_ppm", "parts per million"),
    ("_bytes", "bytes"),
];

#[test]
fn the_schema_file_matches_the_types_of_the_program() {
    let schema = schema();
    let text = to_text(&schema);
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), schema);
    assert_written(FILE, &text);
}

/// Builds the JSON schema of all outputs.
fn schema() -> Value {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();

    // List only the top-level outputs. schemars adds the types of their fields by itself.
    let outputs = [
        generator.subschema_for::<quorate_wire::control::StatusReport>(),
        generator.subschema_for::<quorate_wire::control::EventReport>(),
        generator.subschema_for::<quorate_wire::history::ReignReport>(),
        generator.subschema_for::<quorate_wire::document_archive::RevisionReport>(),
        generator.subschema_for::<quorate_wire::control::DocumentReport>(),
        generator.subschema_for::<quorate_wire::control::CodeReport>(),
        generator.subschema_for::<quorate_cli::commands::explain::WhoReport>(),
        generator.subschema_for::<quorate_cli::commands::node::NodesReport>(),
        generator.subschema_for::<quorate_cli::commands::doctor::DoctorReport>(),
        generator.subschema_for::<quorate_cli::commands::config::ArithmeticReport>(),
        generator.subschema_for::<quorate_cli::commands::config::PresetsReport>(),
        generator.subschema_for::<quorate_cli::commands::config::OriginReport>(),
        generator.subschema_for::<quorate_cli::commands::services::ServicesReport>(),
        generator.subschema_for::<quorate_wire::control::InviteReport>(),
        generator.subschema_for::<quorate_wire::operator::OperatorReport>(),
        generator.subschema_for::<quorate_wire::control::KeyReport>(),
        generator.subschema_for::<quorate_wire::jobs::JobsReport>(),
        generator.subschema_for::<quorate_wire::web::WebReport>(),
        generator.subschema_for::<quorate_monitor::commands::contacts::ContactReport>(),
        generator.subschema_for::<quorate_monitor::commands::pages::PageReport>(),
        generator.subschema_for::<formats::ChecksReport>(),
        generator.subschema_for::<formats::CheckDetailReport>(),
        generator.subschema_for::<formats::ProbesReport>(),
        generator.subschema_for::<formats::IncidentsReport>(),
        generator.subschema_for::<formats::UptimesReport>(),
        generator.subschema_for::<formats::ActionReport>(),
        generator.subschema_for::<quorate_wire::control::EditReport>(),
        generator.subschema_for::<quorate_wire::control::HandoverReport>(),
        generator.subschema_for::<quorate_wire::pages::ClusterReport>(),
        generator.subschema_for::<quorate_wire::pages::PastReport>(),
        generator.subschema_for::<quorate_wire::pages::ConfigReport>(),
        generator.subschema_for::<quorate_wire::pages::VerdictReport>(),
        generator.subschema_for::<quorate_wire::pages::LaterReport>(),
        generator.subschema_for::<formats::UptimeSeriesReport>(),
        generator.subschema_for::<formats::PublicStatusReport>(),
        generator.subschema_for::<quorate_node::hooks::context::HookInput>(),
        generator.subschema_for::<quorate_system::logger::LogLine>(),
    ];

    // Publish each definition under its name without the suffix `Report`.
    let mut definitions = Map::new();
    for (name, definition) in generator.take_definitions(false) {
        assert!(definition["description"].is_string(), "{name} has no comment");
        // If two types have the same name, schemars appends a number to the second one.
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

/// Removes the suffix `Report` from the name of a definition, or from a `$ref` to it.
fn public_name(name: &str) -> &str {
    name.trim_suffix("Report")
}

/// Prepares one subschema for publication: removes implementation details, converts doc comments to
/// plain descriptions, and adds units to numeric fields.
fn normalize(schema: &mut Schema) {
    let Some(keywords) = schema.as_object_mut() else { return };

    // Remove integer widths, defaults and `additionalProperties: false`. They describe this release
    // only, and are not part of the stable interface.
    keywords.retain(|keyword, value| {
        let is_closed = keyword == "additionalProperties" && *value == false;
        !is_closed && !["format", "maximum", "default"].contains(&keyword.as_str())
    });

    if let Some(Value::String(reference)) = keywords.get_mut("$ref") {
        *reference = public_name(reference).to_owned();
    }
    if let Some(Value::String(text)) = keywords.get_mut("description") {
        // Join the lines of the doc comment, and turn rustdoc links into plain code spans.
        *text = text.replace('\n', " ").replace("[`", "`").replace("`]", "`");
    }

    // An object with a single property is an enum variant. The variant's description covers that
    // property, so the property needs none of its own.
    let is_variant = keywords
        .get("properties")
        .and_then(Value::as_object)
        .is_some_and(|properties| properties.len() == 1);
    if is_variant {
        return;
    }

    let properties = keywords.get_mut("properties").and_then(Value::as_object_mut);
    for (name, field) in properties.into_iter().flatten() {
        // The field `schema` is the version of the output format.
        if name == "schema" {
            *field = json!({ "const": 1, "description": "Always 1." });
        }

        let text = field["description"].as_str().unwrap_or_else(|| panic!("{name} has no comment"));
        // The type may be nested, as in an `Option`, so search the field's whole JSON text.
        let is_number = field.to_string().contains("\"integer\"");
        let unit = UNITS.iter().find(|(suffix, _)| name.ends_with(suffix));
        if is_number && let Some((_, unit)) = unit {
            field["description"] = format!("{text} In {unit}.").into();
        }
    }
}

/// Formats the schema as JSON text, with one line for each field.
fn to_text(schema: &Value) -> String {
    /// Objects at this nesting depth are written on a single line.
    const DEPTH: usize = 4;

    /// Appends `value`, which is nested `depth` levels deep, to `text`.
    fn append(text: &mut String, value: &Value, depth: usize) {
        let entries = if depth < DEPTH { value.as_object() } else { None };
        let Some(entries) = entries else {
            text.push_str(&value.to_string());
            return;
        };

        text.push('{');
        for (at, (name, value)) in entries.iter().enumerate() {
            text.push_str(if at > 0 { ",\n" } else { "\n" });
            text.push_str(&format!("{}{}: ", "  ".repeat(depth + 1), json!(name)));
            append(text, value, depth + 1);
        }
        text.push_str(&format!("\n{}}}", "  ".repeat(depth)));
    }

    let mut text = String::new();
    append(&mut text, schema, 0);
    text + "\n"
}
