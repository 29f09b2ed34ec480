//! Builds the smallest valid settings file that contains a given key.
//!
//! This takes three steps:
//! 1. `minimal_entries` returns the other entries that the key's mapping needs.
//! 2. `set` adds the key.
//! 3. `file_text` embeds the mapping in a complete file.
//!
//! If a new mapping has required keys, add a case to `minimal_entries`. If it is not the direct
//! value of a top-level key, add a case to `file_text`.

use quorate_monitor::settings::CHECK;
use quorate_settings::keys::{File, Mapping};

/// The entries of a YAML mapping, each as its key and the YAML text of its value.
type Entries = Vec<(&'static str, String)>;

/// A 16-byte value in hexadecimal, for ids and keys.
const HEX: &str = "00112233445566778899aabbccddeeff";

/// Returns the required keys of an entry of `nodes`. `id` must be one hexadecimal digit, because it
/// is repeated to form the key and the storage id.
fn member(id: &str) -> Entries {
    let digits = id.repeat(32);
    vec![
        ("id", id.to_owned()),
        ("address", format!("{id}.example.net:9901")),
        ("key", format!("\"SHA256:{digits}{digits}\"")),
        ("storage", format!("\"{digits}\"")),
    ]
}

/// Returns a node entry that can always become master. It keeps cluster.yaml valid whatever a test
/// sets for the other node.
fn bravo() -> Entries {
    [member("b"), vec![("in_sync", "true".to_owned())]].concat()
}

/// Returns the minimal entries that `mapping` needs in order to be valid when `key` is set in it.
/// With an empty `key`, returns the smallest valid mapping.
///
/// A mapping is identified by its `place`, the heading in the manual. Where several share a place,
/// they are told apart by a key that only one of them has.
pub(super) fn minimal_entries(mapping: &Mapping, key: &str) -> Entries {
    match (mapping.place, key) {
        // The top level of node.yaml.
        ("", _) if mapping.has("listen") => vec![("id", "alpha".to_owned())],
        // The top level of a service file, which is recognized by its key `on_fail`.
        ("", _) if mapping.has("on_fail") => {
            vec![("address", "192.0.2.10".to_owned()), ("interface", "eth0".to_owned())]
        }
        // A step of a service needs a `unit`, a `command`, or both `start` and `stop`. If the key
        // under test is `unit` or `command`, nothing else is needed.
        ("run and backup", "unit" | "command") => Vec::new(),
        (
            "run and backup",
            "dir" | "env" | "env_file" | "log" | "signal" | "signal_to" | "recycles",
        ) => {
            vec![("command", "[/bin/true]".to_owned())]
        }
        ("run and backup", _) => {
            ["start", "stop", "check"].map(|key| (key, "[/bin/true]".to_owned())).into()
        }
        ("health and check", "resident") => vec![("command", "[/bin/true]".to_owned())],
        // The probe of a service has the keys of a check, except `name`.
        ("health and check", _) => {
            let entries = minimal_entries(&CHECK, key).into_iter();
            entries.filter(|(name, _)| *name != "name").collect()
        }
        // The top level of cluster.yaml.
        ("", _) => vec![
            ("cluster", "shop".to_owned()),
            ("id", format!("\"{HEX}\"")),
            ("nodes", flow(&[flow_map(&bravo())])),
        ],
        ("health" | "position", _) => vec![("command", "[/bin/true]".to_owned())],
        // These two keys are valid only for an observer that is to become a voter.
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
        // An entry of `checks` in cluster.yaml. The key `name` tells it apart from the `checks`
        // section of node.yaml.
        ("checks", _) if mapping.has("name") => minimal_check(key),
        ("contacts", _) => vec![("name", "a".to_owned()), ("slack", "http://a".to_owned())],
        ("pages", _) => vec![("name", "a".to_owned()), ("group", "a".to_owned())],
        ("heartbeat", _) => vec![("url", "http://a".to_owned())],
        (place, _) if place.starts_with("contacts.") => minimal_provider(mapping),
        ("dns" | "process", _) => vec![("name", "a".to_owned())],
        ("silences", "" | "checks") => vec![("daily", "01:00-02:00".to_owned())],
        _ => Vec::new(),
    }
}

/// Returns the minimal entries of a check in which `key` may be set. Many keys are valid only for
/// one kind of check (such as TCP or ping), so the kind is chosen to suit `key`.
fn minimal_check(key: &str) -> Entries {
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
        // Each of these keys itself selects the kind of the check. The caller adds the key, so only
        // a name is needed here.
        "ping" | "tls" | "dns" | "process" | "unit" => {
            return vec![("name", "a".to_owned())];
        }
        _ => ("http", "http://a"),
    };
    vec![("name", "a".to_owned()), (kind, target.to_owned())]
}

/// Returns the required keys of a contact's provider, such as `contacts.email`, with valid values.
fn minimal_provider(mapping: &Mapping) -> Entries {
    let value = |key| match key {
        "to" => "a@b",
        // Only the mail provider has the key `to`. Its `server` is a host and a port, not a URL.
        "server" if mapping.has("to") => "a:25",
        "room" => "\"!a\"",
        _ => "http://a/b",
    };

    let required = mapping.keys().into_iter().filter(|key| key.without().is_none());
    required.map(|key| (key.name, value(key.name).to_owned())).collect()
}

/// Formats `items` as a YAML flow sequence: `[a, b]`.
fn flow(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

/// Formats `entries` as a YAML flow mapping: `{a: 1, b: 2}`.
fn flow_map(entries: &[(&str, String)]) -> String {
    let entries: Vec<_> = entries.iter().map(|(key, value)| format!("{key}: {value}")).collect();
    format!("{{{}}}", entries.join(", "))
}

/// Returns the text of a complete file in which `mapping` has the given `entries`.
///
/// The function recurses outwards: it embeds the entries in the enclosing mapping, until it reaches
/// the top level.
pub(super) fn file_text(
    file: &File,
    mapping: &Mapping,
    entries: &[(&'static str, String)],
) -> String {
    let top_level = file.top;
    // Find the top-level key under which the mapping belongs, and that key's YAML value.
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
        // These three mappings are nested inside a check. `checks` declares the keys of that check.
        // A service file declares them under its top-level key `check`. For cluster.yaml, they are
        // in `CHECK`.
        place @ ("expect" | "dns" | "process") => {
            let checks = top_level.get("check").and_then(|key| key.mapping).unwrap_or(&CHECK);
            // Embed this mapping in a minimal check. `minimal_entries` chooses a kind of check in
            // which `key` is valid. Normally `key` is the mapping's own name, but an entry `loss`
            // needs a ping check.
            let key = if entries.iter().any(|(key, _)| *key == "loss") { "loss" } else { place };
            return file_text(
                file,
                checks,
                &set(minimal_entries(checks, key), place, flow_map(entries)),
            );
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

    file_text(file, top_level, &set(minimal_entries(top_level, place), place, value))
}

/// Returns `entries` with `key` set to `value`. An existing entry for `key` is replaced.
pub(super) fn set(entries: Entries, key: &'static str, value: String) -> Entries {
    let others = entries.into_iter().filter(|(name, _)| *name != key);
    others.chain([(key, value)]).collect()
}
