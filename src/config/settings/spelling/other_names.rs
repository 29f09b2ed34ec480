//! The names that uptime-kuma, gatus, healthchecks.io, curl and keepalived have for our keys, and
//! advice about those of their keys that we lack.

use crate::settings::keys::{Mapping, Shape};

/// The place of a mapping or nothing for all that have the key, a key, and its other names.
const OTHER_NAMES: [(&str, &str, &str); 44] = [
    ("", "http", "url uri https"),
    ("", "ping", "icmp"),
    ("checks", "tls", "ssl"),
    ("", "beat", "cron schedule period heartbeat"),
    ("", "command", "cmd exec script"),
    ("", "unit", "service systemd"),
    ("", "every", "interval"),
    ("", "fails", "fall failure_threshold"),
    ("", "rises", "rise success_threshold"),
    ("", "confirm", "retry_interval"),
    ("", "paused", "pause disabled enabled active"),
    ("", "needs", "depends depends_on"),
    ("", "notify", "contact contacts"),
    ("", "invert", "upside_down"),
    ("", "insecure", "ignore_tls insecure_skip_verify"),
    ("", "ca", "cacert"),
    ("", "redirects", "max_redirects max_redirs"),
    ("", "resolvers", "resolver nameserver nameservers"),
    ("", "headers", "header"),
    ("", "user", "username"),
    ("", "password", "pass"),
    ("", "time_zone", "tz"),
    ("", "email", "mail smtp"),
    ("checks", "body", "data"),
    ("expect", "status", "code status_code accepted_status_codes"),
    ("expect", "body", "keyword contains"),
    ("expect", "matches", "regex"),
    ("expect", "latency", "response_time"),
    ("dns", "type", "record query_type"),
    ("dns", "name", "query_name"),
    ("silences", "from", "start"),
    ("silences", "until", "end to"),
    ("contacts.email", "server", "host hostname"),
    ("contacts.email", "port", "port"),
    ("contacts.telegram", "chat", "chat_id id"),
    ("contacts.telegram", "token", "bot_token"),
    ("contacts.gotify", "server", "url server_url"),
    ("contacts.matrix", "server", "url server_url homeserver"),
    ("contacts.matrix", "room", "room_id"),
    ("contacts.pagerduty", "key", "routing_key integration_key"),
    ("", "address", "addresses ip vip virtual_ipaddress"),
    ("", "interface", "track_interface"),
    ("", "run.unit", "unit"),
    ("", "health.process", "track_process"),
];

/// A key by which the mapping is recognized, keys that it lacks, and what to write instead.
const ADVICE: [(&str, &str, &str); 13] = [
    ("fails", "retries max_retries", "write `fails`, which counts the first failure too"),
    ("", "port", "a port is part of an address, which has only one: HOST:PORT"),
    ("ping", "host hostname target type", "the key of a target is its kind, as in `ping: HOST`"),
    ("ping", "conditions", "write `expect`; `quorate import` converts the conditions of gatus"),
    ("needs", "alerts", "name contacts with `notify`"),
    ("otherwise", "default", "add the contact to the top-level `notify`, or use --default"),
    ("run", "priority state nopreempt", "all services follow one master: see `election`"),
    ("run", "systemd openrc runit service", "a unit of any init system is `run.unit`"),
    ("run", ENVIRONMENT_KEYS, ENVIRONMENT_ADVICE),
    ("start", ENVIRONMENT_KEYS, ENVIRONMENT_ADVICE),
    ("failback", PREFERENCE_KEYS, PREFERENCE_ADVICE),
    ("election", PREFERENCE_KEYS, PREFERENCE_ADVICE),
    (
        "run",
        "http url tcp process",
        "write it in `check` for the master, or `health` for all nodes",
    ),
];

const PREFERENCE_KEYS: &str = "prefer preferred preference master leader primary priority";
const PREFERENCE_ADVICE: &str = "to prefer a node, run `quorate set election.policy=priority \
                                 election.failback=2m` and `quorate node set NAME priority=150`";

const ENVIRONMENT_KEYS: &str = "env environment cwd dir directory workdir working_directory";
const ENVIRONMENT_ADVICE: &str =
    "set variables and the directory in a script that starts the program: see leader-election.md";

/// The dotted key of `mapping` that `name` stands for. Keys of `expect`, and of the value of its
/// `kind`, may be written beside these.
pub(in crate::settings) fn usual(
    mapping: &Mapping,
    kind: Option<&str>,
    name: &str,
) -> Option<String> {
    let inner = |owner: &str| Some(format!("{owner}.{}", own(mapping.get(owner)?.mapping?, name)?));
    own(mapping, name).map(str::to_owned).or_else(|| inner(kind?)).or_else(|| inner("expect"))
}

/// The value for the usual key, if `name` says more than that key.
pub(in crate::settings) fn usual_value(name: &str, text: &str) -> Option<String> {
    if is_among(name, "enabled active") {
        let is_off = is_among(text, "false no off 0");
        return (is_off || is_among(text, "true yes on 1")).then(|| is_off.to_string());
    }
    let lacks_scheme = is_among(name, "https") && !text.is_empty() && !text.contains("://");
    lacks_scheme.then(|| format!("https://{}", text.trim()))
}

/// Why `mapping` cannot have the key `name`, if that is known.
pub(in crate::settings) fn advice(mapping: &Mapping, name: &str) -> Option<String> {
    let applies = |key: &str| mapping.has(key) || key.is_empty() && !mapping.kinds.is_empty();
    let row = ADVICE.iter().find(|(key, names, _)| applies(key) && is_among(name, names));
    if let Some((.., advice)) = row {
        return Some((*advice).to_owned());
    }
    if mapping.kinds.is_empty() {
        return advice_on_nested_key(mapping, name);
    }
    let usual = usual(mapping, None, name)?;
    Some(format!("it stands for `{usual}`, which is set too"))
}

/// Where a key belongs that was written one level too high, such as `failback` beside `election`.
fn advice_on_nested_key(mapping: &Mapping, name: &str) -> Option<String> {
    let mut paths = Vec::new();
    for owner in mapping.keys() {
        // The key of a check or a node has no path without the name of that entry.
        let has_entries = matches!(owner.shape, Shape::Entries(_));
        if !has_entries && owner.mapping.is_some_and(|nested| nested.has(name)) {
            paths.push(format!("`{}.{name}`", owner.name));
        }
    }

    if paths.is_empty() {
        return None;
    }
    Some(format!("did you mean {}?", paths.join(" or ")))
}

/// Whether `name` stands for the key `usual` in some mapping.
pub(super) fn may_mean(name: &str, usual: &str) -> bool {
    is_among(name, usual)
        || OTHER_NAMES.iter().any(|(_, key, names)| key.ends_with(usual) && is_among(name, names))
}

fn own(mapping: &Mapping, name: &str) -> Option<&'static str> {
    let applies = |place: &str, key: &str| match place {
        "" => mapping.has(key.split('.').next().unwrap_or(key)),
        _ => place == mapping.place,
    };
    let other = || {
        let mut rows = OTHER_NAMES.iter();
        rows.find(|(place, key, names)| is_among(name, names) && applies(place, key)).map(|it| it.1)
    };
    mapping.declarations().map(|key| key.name).find(|key| is_among(name, key)).or_else(other)
}

/// Ignores case, hyphens and underscores: `ignoreTls` is `ignore_tls`.
fn is_among(word: &str, words: &str) -> bool {
    fn letters(word: &str) -> impl Iterator<Item = u8> {
        word.bytes().filter(|it| !b"-_".contains(it)).map(|it| it.to_ascii_lowercase())
    }
    words.split(' ').any(|other| letters(word).eq(letters(other)))
}
