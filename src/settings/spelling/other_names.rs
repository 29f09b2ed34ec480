//! Maps the key names of uptime-kuma, gatus, healthchecks.io, curl and keepalived to quorate's
//! keys. For their keys that have no equivalent, it provides advice to show in the error message.

use crate::keys::{Mapping, Shape};

/// The other names of one key.
struct Aliases {
    /// The name of the mapping in which the aliases apply, as in `Mapping::place`. If it is empty,
    /// they apply in every mapping that declares `key`.
    place: &'static str,
    /// The canonical name of the key. A dotted name such as `run.unit` refers to a key of a nested
    /// mapping.
    key: &'static str,
    /// The other names, separated by spaces.
    names: &'static str,
}

const OTHER_NAMES: [Aliases; 44] = [
    Aliases { place: "", key: "http", names: "url uri https" },
    Aliases { place: "", key: "ping", names: "icmp" },
    Aliases { place: "checks", key: "tls", names: "ssl" },
    Aliases { place: "", key: "beat", names: "cron schedule period heartbeat" },
    Aliases { place: "", key: "command", names: "cmd exec script" },
    Aliases { place: "", key: "unit", names: "service systemd" },
    Aliases { place: "", key: "every", names: "interval" },
    Aliases { place: "", key: "fails", names: "fall failure_threshold" },
    Aliases { place: "", key: "rises", names: "rise success_threshold" },
    Aliases { place: "", key: "confirm", names: "retry_interval" },
    Aliases { place: "", key: "paused", names: "pause disabled enabled active" },
    Aliases { place: "", key: "needs", names: "depends depends_on" },
    Aliases { place: "", key: "notify", names: "contact contacts" },
    Aliases { place: "", key: "invert", names: "upside_down" },
    Aliases { place: "", key: "insecure", names: "ignore_tls insecure_skip_verify" },
    Aliases { place: "", key: "ca", names: "cacert" },
    Aliases { place: "", key: "redirects", names: "max_redirects max_redirs" },
    Aliases { place: "", key: "resolvers", names: "resolver nameserver nameservers" },
    Aliases { place: "", key: "headers", names: "header" },
    Aliases { place: "", key: "user", names: "username" },
    Aliases { place: "", key: "password", names: "pass" },
    Aliases { place: "", key: "time_zone", names: "tz" },
    Aliases { place: "", key: "email", names: "mail smtp" },
    Aliases { place: "checks", key: "body", names: "data" },
    Aliases { place: "expect", key: "status", names: "code status_code accepted_status_codes" },
    Aliases { place: "expect", key: "body", names: "keyword contains" },
    Aliases { place: "expect", key: "matches", names: "regex" },
    Aliases { place: "expect", key: "latency", names: "response_time" },
    Aliases { place: "dns", key: "type", names: "record query_type" },
    Aliases { place: "dns", key: "name", names: "query_name" },
    Aliases { place: "silences", key: "from", names: "start" },
    Aliases { place: "silences", key: "until", names: "end to" },
    Aliases { place: "contacts.email", key: "server", names: "host hostname" },
    Aliases { place: "contacts.email", key: "port", names: "port" },
    Aliases { place: "contacts.telegram", key: "chat", names: "chat_id id" },
    Aliases { place: "contacts.telegram", key: "token", names: "bot_token" },
    Aliases { place: "contacts.gotify", key: "server", names: "url server_url" },
    Aliases { place: "contacts.matrix", key: "server", names: "url server_url homeserver" },
    Aliases { place: "contacts.matrix", key: "room", names: "room_id" },
    Aliases { place: "contacts.pagerduty", key: "key", names: "routing_key integration_key" },
    Aliases { place: "", key: "address", names: "addresses ip vip virtual_ipaddress" },
    Aliases { place: "", key: "interface", names: "track_interface" },
    Aliases { place: "", key: "run.unit", names: "unit" },
    Aliases { place: "", key: "health.process", names: "track_process" },
];

/// What the error message recommends for keys that a mapping does not support.
struct Advice {
    /// The advice applies in every mapping that declares a key with this name. If the name is
    /// empty, the advice applies in every mapping that has kinds, such as a check or a contact.
    beside: &'static str,
    /// The unsupported keys, separated by spaces.
    names: &'static str,
    text: &'static str,
}

const ADVICE: [Advice; 13] = [
    Advice {
        beside: "fails",
        names: "retries max_retries",
        text: "write `fails`, which counts the first failure too",
    },
    Advice {
        beside: "",
        names: "port",
        text: "a port is part of an address, which has only one: HOST:PORT",
    },
    Advice {
        beside: "ping",
        names: "host hostname target type",
        text: "the key of a target is its kind, as in `ping: HOST`",
    },
    Advice {
        beside: "ping",
        names: "conditions",
        text: "write `expect`; `quorate import` converts the conditions of gatus",
    },
    Advice { beside: "needs", names: "alerts", text: "name contacts with `notify`" },
    Advice {
        beside: "otherwise",
        names: "default",
        text: "add the contact to the top-level `notify`, or use --default",
    },
    Advice {
        beside: "run",
        names: "priority state nopreempt",
        text: "all services follow one master: see `election`",
    },
    Advice {
        beside: "run",
        names: "systemd openrc runit service",
        text: "a unit of any init system is `run.unit`",
    },
    Advice { beside: "run", names: ENVIRONMENT_KEYS, text: ENVIRONMENT_ADVICE },
    Advice { beside: "start", names: ENVIRONMENT_KEYS, text: ENVIRONMENT_ADVICE },
    Advice { beside: "failback", names: PREFERENCE_KEYS, text: PREFERENCE_ADVICE },
    Advice { beside: "election", names: PREFERENCE_KEYS, text: PREFERENCE_ADVICE },
    Advice {
        beside: "run",
        names: "http url tcp process",
        text: "write it in `check` for the master, or `health` for all nodes",
    },
];

const PREFERENCE_KEYS: &str = "prefer preferred preference master leader primary priority";
const PREFERENCE_ADVICE: &str = "to prefer a node, run `quorate set election.policy=priority \
                                 election.failback=2m` and `quorate node set NAME priority=150`";

const ENVIRONMENT_KEYS: &str = "env environment cwd dir directory workdir working_directory";
const ENVIRONMENT_ADVICE: &str =
    "a step with `command` has the keys `env`, `env_file` and `dir`, as in `run.dir`";

/// Returns the canonical name of the key that the user wrote as `name` in `mapping`. The result can
/// be a dotted path, such as `expect.status` for `status`.
///
/// `kind` is the kind of check or contact, such as `dns`. The search includes the keys nested under
/// the key of that name, and those nested under `expect`.
pub(crate) fn usual(mapping: &Mapping, kind: Option<&str>, name: &str) -> Option<String> {
    let nested_in =
        |owner: &str| Some(format!("{owner}.{}", direct_key(mapping.get(owner)?.mapping?, name)?));
    direct_key(mapping, name)
        .map(str::to_owned)
        .or_else(|| nested_in(kind?))
        .or_else(|| nested_in("expect"))
}

/// Converts `text`, the value of the alias `name`, to the value that the canonical key needs.
/// Returns `None` if no conversion is needed.
///
/// For example, `enabled: false` becomes `paused: true`, and the value of `https: HOST` gets the
/// scheme `https://`.
pub(crate) fn usual_value(name: &str, text: &str) -> Option<String> {
    if is_among(name, "enabled active") {
        // `enabled` and `active` are the opposite of the canonical key `paused`, so invert the
        // value.
        if is_among(text, "false no off 0") {
            return Some(true.to_string());
        }
        if is_among(text, "true yes on 1") {
            return Some(false.to_string());
        }
        return None;
    }

    let lacks_scheme = is_among(name, "https") && !text.is_empty() && !text.contains("://");
    lacks_scheme.then(|| format!("https://{}", text.trim()))
}

/// Returns advice for the unknown key `name` in `mapping`, if there is any.
pub(crate) fn advice(mapping: &Mapping, name: &str) -> Option<String> {
    let applies = |key: &str| mapping.has(key) || (key.is_empty() && !mapping.kinds.is_empty());
    let row = ADVICE.iter().find(|row| applies(row.beside) && is_among(name, row.names));
    if let Some(row) = row {
        return Some(row.text.to_owned());
    }

    if mapping.kinds.is_empty() {
        return advice_on_nested_key(mapping, name);
    }

    // Check whether `name` is an alias of a valid key. An alias is normally renamed before parsing,
    // and is left alone only if the canonical key is set too. So an alias that is still here
    // duplicates that key.
    let usual = usual(mapping, None, name)?;
    Some(format!("it stands for `{usual}`, which is set too"))
}

/// Suggests the correct path for a key that was written one level too high, such as
/// `election.failback` for a top-level `failback`.
fn advice_on_nested_key(mapping: &Mapping, name: &str) -> Option<String> {
    let mut paths = Vec::new();
    for owner in mapping.keys() {
        // Skip lists such as `checks`: a path into them would need the name of an entry.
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

/// Returns whether `name` stands for the canonical key `usual` in any mapping.
pub(super) fn is_alias_of(name: &str, usual: &str) -> bool {
    is_among(name, usual)
        || OTHER_NAMES.iter().any(|row| row.key.ends_with(usual) && is_among(name, row.names))
}

/// Returns the canonical key for `name`, considering only the keys and aliases of `mapping` itself.
fn direct_key(mapping: &Mapping, name: &str) -> Option<&'static str> {
    if let Some(key) = mapping.declarations().find(|key| is_among(name, key.name)) {
        return Some(key.name);
    }

    // `row.place` names the mapping in which the alias is valid. If it is empty, the alias is valid
    // in every mapping that declares `row.key`. For a dotted key such as `run.unit`, only the first
    // part, `run`, must be declared.
    let applies = |row: &Aliases| match row.place {
        "" => mapping.has(row.key.split('.').next().unwrap_or(row.key)),
        place => place == mapping.place,
    };
    let row = OTHER_NAMES.iter().find(|row| is_among(name, row.names) && applies(row))?;
    Some(row.key)
}

/// Returns whether `word` is one of the space-separated `words`. Case, hyphens and underscores are
/// ignored, so `ignoreTls` matches `ignore_tls`.
fn is_among(word: &str, words: &str) -> bool {
    fn letters(word: &str) -> impl Iterator<Item = u8> {
        word.bytes().filter(|byte| !b"-_".contains(byte)).map(|byte| byte.to_ascii_lowercase())
    }
    words.split(' ').any(|other| letters(word).eq(letters(other)))
}
