//! The table of configuration keys agrees with the parsers.
//!
//! contrib/doc/configuration.md is generated from it: `UPDATE_DOCUMENTS=1 cargo test
//! spec::keys`.

use quorate_cli::help;
use quorate_cli::terminal::width::wrapped;
use quorate_config::settings::cluster::ClusterDocument;
use quorate_config::settings::keys::{File, Key, Mapping, VALUES, files};
use quorate_config::settings::node::{self, NodeSettings};
use quorate_config::settings::operators::Operator;
use quorate_config::settings::service::{self, Service};
use quorate_config::settings::{ConfigError, duration};
use quorate_monitor::settings::{CHECK, FullSections};

use crate::support::generated::assert_written;

#[derive(PartialEq, Debug)]
enum Parsed {
    Node(Box<NodeSettings>),
    Cluster(String, Vec<Operator>, Box<FullSections>),
    Service(Box<Service>),
}

fn read(file: &File, text: &str) -> Result<Parsed, ConfigError> {
    match file.name {
        "node.yaml" => node::parse(text, file.name).map(Box::new).map(Parsed::Node),
        // The digest follows the text.
        "services/NAME.yaml" => service::parse("web", text, file.name)
            .map(|service| Parsed::Service(Box::new(Service { digest: String::new(), ..service }))),
        _ => ClusterDocument::parse(text, file.name).map(|document| {
            let mut sections = FullSections::of(&document).clone();
            // Fingerprints follow the text, and only serve to recognize a rename.
            sections.monitoring.iter_mut().for_each(|it| {
                std::sync::Arc::make_mut(it).config.definitions = Default::default()
            });
            // The requirement is left out: an older release refuses a new key, whatever its value.
            let ClusterDocument {
                config, pending, operators, forced, stopped_services, zones, ..
            } = document;
            let core = format!("{:?}", (config, pending, forced, stopped_services, zones));
            Parsed::Cluster(core, operators, Box::new(sections))
        }),
    }
}

const HEX: &str = "00112233445566778899aabbccddeeff";

/// An entry of `nodes`.
fn member(id: &str) -> Vec<(&'static str, String)> {
    let digits = id.repeat(32);
    vec![
        ("id", id.to_owned()),
        ("address", format!("{id}.example.net:9901")),
        ("key", format!("\"SHA256:{digits}{digits}\"")),
        ("storage", format!("\"{digits}\"")),
    ]
}

/// One that may lead whatever else is parsed.
fn bravo() -> Vec<(&'static str, String)> {
    [member("b"), vec![("in_sync", "true".to_owned())]].concat()
}

/// The least that stands beside `key` in its mapping.
fn beside(mapping: &Mapping, key: &str) -> Vec<(&'static str, String)> {
    match (mapping.place, key) {
        ("", _) if mapping.has("listen") => vec![("id", "alpha".to_owned())],
        ("", _) if mapping.has("on_fail") => {
            vec![("address", "192.0.2.10".to_owned()), ("interface", "eth0".to_owned())]
        }
        ("run and backup", "unit" | "command") => Vec::new(),
        ("run and backup", _) => {
            ["start", "stop"].map(|key| (key, "[/bin/true]".to_owned())).into()
        }
        ("health and check", _) => {
            let entries = beside(&CHECK, key).into_iter();
            entries.filter(|(name, _)| *name != "name").collect()
        }
        ("", _) => vec![
            ("cluster", "shop".to_owned()),
            ("id", format!("\"{HEX}\"")),
            ("nodes", flow(&[flow_map(&bravo())])),
        ],
        ("health" | "position", _) => vec![("command", "[/bin/true]".to_owned())],
        ("nodes", "becomes" | "approval") => {
            let role = [("role", "observer".to_owned()), ("becomes", "voter".to_owned())];
            [member("a"), role.to_vec()].concat()
        }
        ("nodes", _) => member("a"),
        ("operators", _) => {
            vec![("name", "anna".to_owned()), ("key", format!("\"SHA256:{HEX}{HEX}\""))]
        }
        ("invites", _) => vec![
            ("id", "\"3f9a1c2e\"".to_owned()),
            ("until", "\"2026-11-22T03:00:00Z\"".to_owned()),
            ("secret", format!("\"SHA256:{HEX}{HEX}\"")),
        ],
        ("checks", _) if mapping.has("name") => {
            let (kind, target) = match key {
                "tcp" | "send" | "starttls" => ("tcp", "a:1"),
                "command" | "warning" | "unknown" => ("command", "[/bin/true]"),
                "beat" | "grace" | "max_run" | "scheduler" | "token" => ("beat", "1h"),
                "loss" => ("ping", "a"),
                "domain" | "rdap" => ("domain", "a.test"),
                "udp" | "hex" => {
                    let entries = [("name", "a"), ("udp", "a:1"), ("send", "ab")];
                    return entries.map(|(key, value)| (key, value.to_owned())).into();
                }
                "ping" | "tls" | "dns" | "process" | "unit" => {
                    return vec![("name", "a".to_owned())];
                }
                _ => ("http", "http://a"),
            };
            vec![("name", "a".to_owned()), (kind, target.to_owned())]
        }
        ("contacts", _) => vec![("name", "a".to_owned()), ("slack", "http://a".to_owned())],
        ("pages", _) => vec![("name", "a".to_owned()), ("group", "a".to_owned())],
        ("heartbeat", _) => vec![("url", "http://a".to_owned())],
        (place, _) if place.starts_with("contacts.") => {
            let value = |key| match key {
                "to" => "a@b",
                "server" if mapping.has("to") => "a:25",
                "room" => "\"!a\"",
                _ => "http://a/b",
            };
            let needed = mapping.keys().into_iter().filter(|key| key.without().is_none());
            needed.map(|key| (key.name, value(key.name).to_owned())).collect()
        }
        ("dns" | "process", _) => vec![("name", "a".to_owned())],
        ("silences", "" | "checks") => vec![("daily", "01:00-02:00".to_owned())],
        _ => Vec::new(),
    }
}

fn flow(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

fn flow_map(entries: &[(&str, String)]) -> String {
    let entries: Vec<_> = entries.iter().map(|(key, value)| format!("{key}: {value}")).collect();
    format!("{{{}}}", entries.join(", "))
}

/// A whole file whose `mapping` has these entries.
fn text(file: &File, mapping: &Mapping, entries: &[(&'static str, String)]) -> String {
    let whole = file.top;
    let (place, value) = match mapping.place {
        "" => {
            return entries.iter().map(|(key, value)| format!("{key}: {value}\n")).collect();
        }
        "nodes" => ("nodes", flow(&[flow_map(&bravo()), flow_map(entries)])),
        place @ ("invites" | "operators" | "silences" | "contacts" | "pages") => {
            (place, flow(&[flow_map(entries)]))
        }
        "checks" if mapping.has("name") => ("checks", flow(&[flow_map(entries)])),
        "run and backup" => ("run", flow_map(entries)),
        "health and check" => ("check", flow_map(entries)),
        place @ ("expect" | "dns" | "process") => {
            let checks = whole.get("check").and_then(|key| key.mapping).unwrap_or(&CHECK);
            let key = if entries.iter().any(|(key, _)| *key == "loss") { "loss" } else { place };
            return text(file, checks, &set(beside(checks, key), place, flow_map(entries)));
        }
        "contacts.webhook.recovery" => {
            let webhook = format!("{{url: http://a/b, recovery: {}}}", flow_map(entries));
            ("contacts", format!("[{{name: a, webhook: {webhook}}}]"))
        }
        place if place.starts_with("contacts.") => {
            let kind = place.trim_start_matches("contacts.");
            ("contacts", format!("[{{name: a, {kind}: {}}}]", flow_map(entries)))
        }
        "maintenance and standby" => ("maintenance", flow_map(entries)),
        place => (place, flow_map(entries)),
    };
    text(file, whole, &set(beside(whole, place), place, value))
}

/// The entries with that one instead of the one of its name.
fn set(
    entries: Vec<(&'static str, String)>,
    key: &'static str,
    value: String,
) -> Vec<(&'static str, String)> {
    let others = entries.into_iter().filter(|(name, _)| *name != key);
    others.chain([(key, value)]).collect()
}

/// A whole file that says `value` for `key`.
fn with_value(
    file: &File,
    mapping: &Mapping,
    key: &Key,
    value: &str,
) -> Result<Parsed, ConfigError> {
    let mut entries = beside(mapping, key.name);
    // Times have to fit together.
    if let (("timing", "dead_after"), Ok(span)) =
        ((mapping.place, key.name), duration::parse(value))
    {
        let heartbeat = duration::show(span / 8);
        entries = vec![("heartbeat", heartbeat), ("stop", "20ms".to_owned())];
    }
    read(file, &text(file, mapping, &set(entries, key.name, value.to_owned())))
}

fn each_key() -> impl Iterator<Item = (&'static File, &'static Mapping, &'static Key)> {
    files().into_iter().flat_map(|file| {
        let keys =
            |mapping: &'static Mapping| mapping.keys().into_iter().map(move |key| (mapping, key));
        file.mappings().into_iter().flat_map(keys).map(move |(m, key)| (file, m, key))
    })
}

/// What stands between backticks.
fn code(words: &str) -> impl Iterator<Item = &str> {
    words.split('`').skip(1).step_by(2)
}

/// The default of a key, if its description begins with a literal value.
fn default_of(key: &Key) -> Option<String> {
    Some(key.without()?.strip_prefix('`')?.split('`').next()?.to_owned())
}

#[test]
fn every_key_of_the_table_is_read() {
    for (file, mapping, key) in each_key() {
        let place = mapping.place;
        with_value(file, mapping, key, "[[{}]]").expect_err(&format!("{place}.{}", key.name));
    }
}

#[test]
fn every_value_that_the_table_names_is_taken() {
    let mut values = 0;
    for (file, mapping, key) in each_key() {
        for value in code(&key.takes()) {
            with_value(file, mapping, key, value)
                .unwrap_or_else(|why| panic!("{}: {why}", key.name));
            values += 1;
        }
    }
    assert!(values > 40, "{values}");
}

/// The ends of the range in `takes`, and what is just beyond them.
fn range(takes: &str) -> Option<([String; 2], [String; 2])> {
    let (before, after) = takes.split_once(" to ")?;
    let least = before.split(' ').next_back()?;
    let most = after.split([' ', ',']).next()?;
    let is_number = |word: &str| word.starts_with(|c: char| c.is_ascii_digit());
    if !is_number(least) || !is_number(most) {
        return None;
    }
    let ends = [least, most].map(str::to_owned);
    let [below, above] = match (least.parse::<i64>(), most.parse::<i64>()) {
        (Ok(least), Ok(most)) => [(least - 1).to_string(), (most + 1).to_string()],
        _ => {
            let nanoseconds = |word| duration::parse(word).unwrap().as_nanos();
            [nanoseconds(least) - 1, nanoseconds(most) + 1].map(|span| format!("{span}ns"))
        }
    };
    Some((ends, [below, above]))
}

#[test]
fn a_range_of_the_table_is_taken_up_to_its_ends_and_no_further() {
    let mut ranges = 0;
    for (file, mapping, key) in each_key() {
        let Some((ends, beyond)) = range(&key.takes()) else { continue };
        ranges += 1;
        for value in ends {
            with_value(file, mapping, key, &value)
                .unwrap_or_else(|why| panic!("{}: {why}", key.name));
        }
        for value in beyond {
            let refused = with_value(file, mapping, key, &value).expect_err(key.name).to_string();
            assert!(refused.contains(key.name), "{}: {value}: {refused}", key.name);
        }
    }
    assert!(ranges >= 8, "{ranges}");
}

#[test]
fn writing_a_default_of_the_table_down_changes_nothing() {
    let mut defaults = 0;
    for (file, mapping, key) in each_key() {
        let Some(default) = &default_of(key) else { continue };
        let entries = beside(mapping, key.name);
        let without = read(file, &text(file, mapping, &entries)).unwrap();
        let with = with_value(file, mapping, key, default).unwrap();
        if key.name == "dead_after" {
            continue; // It stands in the next assertion, beside the times it needs.
        }
        assert_eq!(with, without, "{}.{}: {default}", mapping.place, key.name);
        defaults += 1;
    }
    assert!(defaults >= 25, "{defaults}");
    let [whole, timing] = [files()[1].top, files()[1].top.get("timing").unwrap().mapping.unwrap()];
    let file = files()[1];
    let spans = ["preset", "heartbeat", "dead_after", "stop", "drift"].map(|name| {
        let key = timing.get(name).unwrap();
        (key.name, default_of(key).unwrap())
    });
    let all = read(file, &text(file, timing, &spans)).unwrap();
    assert_eq!(all, read(file, &text(file, whole, &beside(whole, ""))).unwrap());
}

#[test]
fn what_the_table_calls_needed_is_needed_and_nothing_else_is() {
    for (file, mapping, key) in each_key() {
        let mut entries = beside(mapping, "");
        entries.retain(|(name, _)| *name != key.name);
        let parsed = read(file, &text(file, mapping, &entries));
        // One of several keys is needed there, and `beside` has chosen this one.
        let is_chosen = [
            ("checks", "http"),
            ("process", "name"),
            ("health and check", "http"),
            ("silences", "daily"),
            ("contacts", "slack"),
            ("heartbeat", "url"),
        ]
        .contains(&(mapping.place, key.name));
        let is_needed = key.without().is_none() || is_chosen;
        assert_eq!(parsed.is_err(), is_needed, "{}.{}: {parsed:?}", mapping.place, key.name);
    }
}

#[test]
fn the_examples_of_all_files_are_valid_and_the_commands_that_the_table_names_exist() {
    for file in files() {
        read(file, file.example).unwrap_or_else(|why| panic!("{why}\n{}", file.example));
    }
    let keys = each_key().flat_map(|(.., key)| {
        [key.takes(), key.without().unwrap_or_default(), key.means.to_owned()]
    });
    let mappings = each_key().map(|(_, mapping, _)| mapping.about);
    let files = files().into_iter().map(|file| file.about).chain([VALUES]);
    let all: Vec<String> = keys.chain(mappings.chain(files).map(str::to_owned)).collect();
    let commands: Vec<&str> = all
        .iter()
        .flat_map(|words| code(words))
        .filter_map(|code| code.strip_prefix("quorate "))
        .collect();
    assert!(commands.len() > 10, "{commands:?}");
    for command in commands {
        let words: Vec<&str> = command.split(' ').collect();
        let is_known = |count: usize| {
            let name = words[..count.min(words.len())].join(" ");
            help::explain(&name).is_some()
        };
        assert!(is_known(1) || is_known(2), "{command}");
    }
}

#[test]
fn what_an_address_is_without_a_key_is_what_the_node_uses() {
    let default = files()[0].top.get("http").unwrap().without().unwrap();
    assert!(default.starts_with(quorate_config::settings::http::HTTP_DEFAULT));
}

/// A paragraph of the page.
fn prose(words: &str) -> String {
    wrapped(words, 116).join("\n")
}

/// contrib/doc/configuration.md.
fn page() -> String {
    let mut page = format!(
        "# Every key of the settings files\n\nThis page and `quorate man 5` are generated from the \
         declarations that the parser uses.\n\n{}\n",
        prose(VALUES)
    );
    for file @ File { name, about, example, .. } in files() {
        page += &format!("\n## {name}\n\n{}\n\n```yaml\n{example}```\n", prose(about));
        for mapping @ Mapping { place, about, .. } in file.mappings() {
            page += &match *place {
                "" => String::new(),
                place => format!("\n### `{}`\n", place.replace(" and ", "` and `")),
            };
            page += &if about.is_empty() { String::new() } else { format!("\n{}\n", prose(about)) };
            page += "\n| key | value | default | meaning |\n|---|---|---|---|\n";
            for key @ Key { name, means, .. } in mapping.keys() {
                let (takes, without) =
                    (key.takes(), key.without().unwrap_or("**required**".into()));
                page += &format!("| `{name}` | {takes} | {without} | {means} |\n");
            }
        }
    }
    page
}

#[test]
fn the_configuration_page_is_the_table_of_keys() {
    assert_written("contrib/doc/configuration.md", &page());
}
