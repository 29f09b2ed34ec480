//! Tests that the table of configuration keys agrees with the parsers.
//!
//! The table documents each key of node.yaml, cluster.yaml and the service files: its valid values,
//! its default, and whether it is required. For each key, the tests build a minimal YAML file that
//! contains the key (see `minimal_files`), and parse that file.
//!
//! A `Mapping` is a YAML mapping within a file, and its `place` is its heading in the manual (empty
//! for the top level). `Key::takes` describes the valid values of a key. `Key::without` describes
//! its default, and is `None` for a required key.
//!
//! contrib/doc/configuration.md is generated from the same table. To update it, run
//! `UPDATE_DOCUMENTS=1 cargo test spec::keys`.

mod minimal_files;

use quorate_cli::help;
use quorate_cli::terminal::width::wrapped;
use quorate_monitor::settings::FullSections;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::keys::{File, Key, Mapping, VALUES, files};
use quorate_settings::node::{self, NodeSettings};
use quorate_settings::operators::Operator;
use quorate_settings::service::{self, Service};
use quorate_settings::{ConfigError, duration};

use self::minimal_files::{file_text, minimal_entries, set};
use crate::support::generated::assert_written;

/// The indices of two files in the result of `files()`.
const NODE_YAML: usize = 0;
const CLUSTER_YAML: usize = 1;

/// The parsed settings of one file, in a form that can be compared.
#[derive(PartialEq, Debug)]
enum Parsed {
    Node(Box<NodeSettings>),
    /// The core settings in their `Debug` form, the operators, and the monitoring sections.
    Cluster(String, Vec<Operator>, Box<FullSections>),
    Service(Box<Service>),
}

/// Parses `text` with the parser for `file`. Values that depend on the exact text are cleared, so
/// two texts with the same meaning give equal results.
fn parse_file(file: &File, text: &str) -> Result<Parsed, ConfigError> {
    match file.name {
        "node.yaml" => node::parse(text, file.name).map(Box::new).map(Parsed::Node),
        // The digest is computed from the text, so it is cleared for the comparison.
        "services/NAME.yaml" => service::parse("web", text, file.name)
            .map(|service| Parsed::Service(Box::new(Service { digest: String::new(), ..service }))),
        _ => ClusterDocument::parse(text, file.name).map(|document| {
            let mut sections = FullSections::of(&document).clone();
            // The fingerprints in `definitions` are computed from the text and only serve to detect
            // renames, so they are cleared for the comparison.
            if let Some(monitoring) = &mut sections.monitoring {
                std::sync::Arc::make_mut(monitoring).config.definitions = Default::default();
            }

            let ClusterDocument {
                config, pending, operators, forced, stopped_services, zones, ..
            } = document;
            let core = format!("{:?}", (config, pending, forced, stopped_services, zones));
            Parsed::Cluster(core, operators, Box::new(sections))
        }),
    }
}

/// Builds a minimal file in which `key` is set to `value`, and parses it.
fn parse_with_value(
    file: &File,
    mapping: &Mapping,
    key: &Key,
    value: &str,
) -> Result<Parsed, ConfigError> {
    let mut entries = minimal_entries(mapping, key.name);

    // `dead_after` is valid only if `heartbeat` and `stop` are short enough, so these two are set
    // to match.
    if mapping.place == "timing"
        && key.name == "dead_after"
        && let Ok(span) = duration::parse(value)
    {
        let heartbeat = duration::show(span / 8);
        entries = vec![("heartbeat", heartbeat), ("stop", "20ms".to_owned())];
    }

    parse_file(file, &file_text(file, mapping, &set(entries, key.name, value.to_owned())))
}

/// Iterates over all keys of the table, each with its file and its mapping.
fn each_key() -> impl Iterator<Item = (&'static File, &'static Mapping, &'static Key)> {
    let mut all = Vec::new();
    for file in files() {
        for mapping in file.mappings() {
            for key in mapping.keys() {
                all.push((file, mapping, key));
            }
        }
    }
    all.into_iter()
}

/// Returns the parts of `text` that are enclosed in backticks.
fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Returns the default of `key`, if the description of the default begins with a literal value in
/// backticks.
fn default_of(key: &Key) -> Option<String> {
    Some(key.without()?.strip_prefix('`')?.split('`').next()?.to_owned())
}

#[test]
fn the_parsers_reject_a_value_of_the_wrong_type_for_every_key_of_the_table() {
    for (file, mapping, key) in each_key() {
        let place = mapping.place;
        // No key accepts a list of lists of mappings.
        parse_with_value(file, mapping, key, "[[{}]]").expect_err(&format!("{place}.{}", key.name));
    }
}

#[test]
fn every_value_that_the_table_names_is_accepted() {
    let mut values = 0;
    for (file, mapping, key) in each_key() {
        for value in code_spans(&key.takes()) {
            parse_with_value(file, mapping, key, value)
                .unwrap_or_else(|why| panic!("{}: {why}", key.name));
            values += 1;
        }
    }

    // Check that enough values were found. A change of wording in the key descriptions could
    // otherwise leave this test with nothing to check.
    assert!(values > 40, "{values}");
}

/// Values that test the limits of a documented range.
struct RangeLimits {
    /// The minimum and the maximum.
    ends: [String; 2],
    /// The values just below the minimum and just above the maximum.
    beyond: [String; 2],
}

/// Finds a range such as "1 to 10" or "1s to 1h" in `takes`, the description of a key's values.
fn range(takes: &str) -> Option<RangeLimits> {
    let (before, after) = takes.split_once(" to ")?;
    let least = before.split(' ').next_back()?;
    let most = after.split([' ', ',']).next()?;

    let is_number = |word: &str| word.starts_with(|c: char| c.is_ascii_digit());
    if !is_number(least) || !is_number(most) {
        return None;
    }

    let ends = [least, most].map(str::to_owned);
    let beyond = match (least.parse::<i64>(), most.parse::<i64>()) {
        (Ok(least), Ok(most)) => [(least - 1).to_string(), (most + 1).to_string()],
        // The limits are durations.
        _ => {
            let nanoseconds = |word| duration::parse(word).unwrap().as_nanos();
            [nanoseconds(least) - 1, nanoseconds(most) + 1].map(|span| format!("{span}ns"))
        }
    };

    Some(RangeLimits { ends, beyond })
}

#[test]
fn every_documented_range_accepts_its_limits_and_rejects_values_beyond_them() {
    let mut ranges = 0;
    for (file, mapping, key) in each_key() {
        let Some(RangeLimits { ends, beyond }) = range(&key.takes()) else { continue };
        ranges += 1;

        for value in ends {
            parse_with_value(file, mapping, key, &value)
                .unwrap_or_else(|why| panic!("{}: {why}", key.name));
        }

        for value in beyond {
            let error =
                parse_with_value(file, mapping, key, &value).expect_err(key.name).to_string();
            assert!(error.contains(key.name), "{}: {value}: {error}", key.name);
        }
    }

    assert!(ranges >= 8, "{ranges}");
}

#[test]
fn setting_a_key_to_its_documented_default_changes_nothing() {
    let mut defaults = 0;
    for (file, mapping, key) in each_key() {
        let Some(default) = &default_of(key) else { continue };
        let entries = minimal_entries(mapping, key.name);
        let without = parse_file(file, &file_text(file, mapping, &entries)).unwrap();
        let with = parse_with_value(file, mapping, key, default).unwrap();

        if key.name == "dead_after" {
            // Skip `dead_after`. To set it, `parse_with_value` also changes `heartbeat` and `stop`,
            // so `with` would differ from `without`. The default of `dead_after` is tested after
            // the loop.
            continue;
        }
        assert_eq!(with, without, "{}.{}: {default}", mapping.place, key.name);
        defaults += 1;
    }
    assert!(defaults >= 25, "{defaults}");

    // Set the timing keys of cluster.yaml to their defaults, all at once.
    let file = files()[CLUSTER_YAML];
    let top_level = file.top;
    let timing = top_level.get("timing").unwrap().mapping.unwrap();
    let timing_defaults = ["preset", "heartbeat", "dead_after", "stop", "drift"].map(|name| {
        let key = timing.get(name).unwrap();
        (key.name, default_of(key).unwrap())
    });

    let all = parse_file(file, &file_text(file, timing, &timing_defaults)).unwrap();
    assert_eq!(
        all,
        parse_file(file, &file_text(file, top_level, &minimal_entries(top_level, ""))).unwrap()
    );
}

#[test]
fn a_key_is_required_exactly_if_the_table_says_so() {
    for (file, mapping, key) in each_key() {
        let mut entries = minimal_entries(mapping, "");
        entries.retain(|(name, _)| *name != key.name);
        let parsed = parse_file(file, &file_text(file, mapping, &entries));

        // Each of these mappings needs one key out of several alternatives, so the manual calls
        // every alternative optional. The list names the alternative that the minimal file uses.
        // Removing that key makes the file invalid.
        let is_chosen = [
            ("checks", "http"),
            ("process", "name"),
            ("health and check", "http"),
            ("silences", "daily"),
            ("contacts", "slack"),
            ("heartbeat", "url"),
        ]
        .contains(&(mapping.place, key.name));
        let is_required = key.without().is_none() || is_chosen;
        assert_eq!(parsed.is_err(), is_required, "{}.{}: {parsed:?}", mapping.place, key.name);
    }
}

#[test]
fn the_example_files_are_valid_and_the_commands_that_the_table_names_exist() {
    for file in files() {
        parse_file(file, file.example).unwrap_or_else(|why| panic!("{why}\n{}", file.example));
    }

    // Collect the `quorate` commands from all descriptions in the table.
    let key_texts = each_key().flat_map(|(.., key)| {
        [key.takes(), key.without().unwrap_or_default(), key.means.to_owned()]
    });
    let mapping_texts = each_key().map(|(_, mapping, _)| mapping.about);
    let file_texts = files().into_iter().map(|file| file.about).chain([VALUES]);
    let all: Vec<String> =
        key_texts.chain(mapping_texts.chain(file_texts).map(str::to_owned)).collect();
    let commands: Vec<&str> = all
        .iter()
        .flat_map(|text| code_spans(text))
        .filter_map(|code| code.strip_prefix("quorate "))
        .collect();
    assert!(commands.len() > 10, "{commands:?}");

    for command in commands {
        let words: Vec<&str> = command.split(' ').collect();
        // The name of a command has one or two words, and arguments may follow it.
        let is_known = |count: usize| {
            let name = words[..count.min(words.len())].join(" ");
            help::explain(&name).is_some()
        };
        assert!(is_known(1) || is_known(2), "{command}");
    }
}

#[test]
fn the_documented_default_http_address_is_the_one_that_the_node_uses() {
    let default = files()[NODE_YAML].top.get("http").unwrap().without().unwrap();
    assert!(default.starts_with(quorate_settings::http::HTTP_DEFAULT));
}

/// Wraps `text` to the line width of the Markdown page.
fn prose(text: &str) -> String {
    wrapped(text, 116).join("\n")
}

/// Renders the whole of contrib/doc/configuration.md.
fn page() -> String {
    let mut page = format!(
        "# Every key of the settings files\n\nThis page and `quorate man 5` are generated from the \
         declarations that the parser uses.\n\n{}\n",
        prose(VALUES)
    );

    // Several files use the same mappings, such as `expect`. Each section appears only once.
    let mut sections = Vec::new();
    for file @ File { name, about, example, .. } in files() {
        page += &format!("\n## {name}\n\n{}\n\n```yaml\n{example}```\n", prose(about));
        for mapping in file.mappings() {
            let section = mapping_section(mapping);
            if !sections.contains(&section) {
                page += &section;
                sections.push(section);
            }
        }
    }

    page
}

/// Renders the heading, the description and the keys of `mapping`.
fn mapping_section(mapping: &Mapping) -> String {
    let mut text = String::new();
    if !mapping.place.is_empty() {
        text += &format!("\n### `{}`\n", mapping.place.replace(" and ", "` and `"));
    }
    if !mapping.about.is_empty() {
        text += &format!("\n{}\n", prose(mapping.about));
    }

    // The probes of a service share most keys with the checks of cluster.yaml. Those keys are only
    // named, below the table.
    let mut shared_names = Vec::new();
    text += "\n| key | value | default | meaning |\n|---|---|---|---|\n";
    for key in mapping.keys() {
        if mapping.place == "health and check" && is_same_in_checks(key) {
            shared_names.push(format!("`{}`", key.name));
        } else {
            text += &key_row(key);
        }
    }

    if !shared_names.is_empty() {
        let names = shared_names.join(", ");
        let sentence = format!("These keys are the same as in `checks` of cluster.yaml: {names}.");
        text += &format!("\n{}\n", prose(&sentence));
    }

    text
}

/// Returns whether the checks of cluster.yaml have a key with the same table row as `key`.
fn is_same_in_checks(key: &Key) -> bool {
    let checks = files()[CLUSTER_YAML].top.get("checks").unwrap().mapping.unwrap();
    checks.get(key.name).is_some_and(|other| key_row(other) == key_row(key))
}

/// Renders `key` as a row of a Markdown table.
fn key_row(key: &Key) -> String {
    let without = key.without().unwrap_or("**required**".into());
    format!("| `{}` | {} | {without} | {} |\n", key.name, key.takes(), key.means)
}

#[test]
fn configuration_md_is_up_to_date_with_the_table_of_keys() {
    assert_written("contrib/doc/configuration.md", &page());
}
