//! Queries that commands run on the parsed monitoring settings: lists of names, and warnings about
//! likely mistakes.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use quorate_alerting::config::NAME_BYTES_MAX;
use quorate_protocol::text::{Name, one_line};
use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::entries;
use quorate_settings::{names, suggest, time};

use super::Monitoring;
use super::silences::WindowTime;

pub(crate) use quorate_settings::suggest::meant;

/// A function that lists one kind of name, such as `check_names`.
pub(crate) type NameList = fn(Option<&Monitoring>) -> Vec<&str>;

/// Returns the names of the checks, in the order in which cluster.yaml lists them.
pub fn check_names(settings: Option<&Monitoring>) -> Vec<&str> {
    settings.map_or_else(Vec::new, |all| all.checks.iter().map(|it| &*it.name).collect())
}

/// Returns the names of the contacts, in the order in which cluster.yaml lists them.
pub fn contact_names(settings: Option<&Monitoring>) -> Vec<&str> {
    settings.map_or_else(Vec::new, |all| all.contacts.iter().map(|it| &*it.name).collect())
}

/// Returns the names of the voters and witnesses.
pub(crate) fn voter_names(settings: Option<&Monitoring>) -> Vec<&str> {
    settings.iter().flat_map(|all| &all.config.watch.voters).map(|name| &**name).collect()
}

/// Returns the names of all groups of checks, without duplicates.
pub(crate) fn group_names(settings: Option<&Monitoring>) -> Vec<&str> {
    let mut groups = Vec::new();
    for group in settings.iter().flat_map(|all| &all.checks).filter_map(|it| it.group.as_deref()) {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    groups
}

/// Returns the contacts in the top-level `notify` key of `tree`, the parsed cluster.yaml.
pub(crate) fn default_contacts(tree: &YamlNode) -> Vec<String> {
    entries::named(tree, "notify").into_iter().map(|(name, _)| name.to_owned()).collect()
}

/// Returns the error message for a `name` that is not among the `known` names. `noun` is `check` or
/// `contact`.
pub(crate) fn unknown_name(noun: &str, name: &str, known: &[&str]) -> String {
    let name = one_line(name, NAME_BYTES_MAX);
    let hint = match suggest::nearest(&name, known.iter().copied()) {
        Some(meant) => format!("did you mean `{meant}`?"),
        None if known.is_empty() => format!("add one with quorate {noun} add"),
        None => format!("it has {}", names::abridged(known, known.len())),
    };
    format!("cluster.yaml has no {noun} `{name}`; {hint}")
}

/// Returns warnings about settings that are valid but probably unintended, such as a maintenance
/// window that has ended before `now_ms`.
pub fn warnings(settings: Option<&Monitoring>, now_ms: u64) -> Vec<String> {
    let Some(all) = settings else { return Vec::new() };
    let lists = [
        ("check", check_names(settings)),
        ("contact", contact_names(settings)),
        ("group", group_names(settings)),
    ];

    let mut warnings = Vec::new();
    for (noun, names) in lists {
        // The names so far, by their lower-case form.
        let mut seen = BTreeMap::<String, String>::new();
        for name in names {
            match seen.insert(name.to_lowercase(), name.to_owned()) {
                Some(other) => warnings.push(format!(
                    "the {noun}s `{other}` and `{name}` differ only in case: use one of these \
                     names, or another one"
                )),
                // A check's name appears in URL paths, for example in the URL of its badge. The
                // names `.` and `..` do not work there, because browsers and curl remove such path
                // segments (RFC 3986, 5.2.4).
                None if noun == "check" && [".", ".."].contains(&name) => warnings.push(format!(
                    "no URL can name the check `{name}`, as its beats and badges need: choose \
                     another name"
                )),
                None => {}
            }
        }
    }

    for window in &all.silences {
        if let WindowTime::Once(_, until) = window.time
            && until.0 <= now_ms
        {
            let end = time::show(UNIX_EPOCH + Duration::from_millis(until.0));
            warnings.push(format!("the window until {end} is in the past: check its date"));
        }
    }
    warnings
}

/// Returns the summary of the monitoring settings that `quorate config check` prints.
pub(crate) fn note(settings: &Monitoring) -> String {
    let checks = names::count(settings.checks.len(), "check");
    let contacts = names::count(settings.contacts.len(), "contact");
    format!("monitoring: {checks}, {contacts}")
}

/// Returns a warning, with advice, if some checks would alert no contact.
pub(crate) fn warning(settings: &Monitoring) -> Option<String> {
    let why = without_contacts(settings)?;
    let default = "use quorate contact add --default for the checks that lack this key";
    Some(format!("{why}; set `notify`, or {default}"))
}

/// Returns a message that lists the unpaused checks that have no active contact, or `None` if there
/// are no such checks.
pub(crate) fn without_contacts(settings: &Monitoring) -> Option<String> {
    let config = &settings.config;
    let is_active = |name: &Name| config.contacts.get(name).is_some_and(|it| !it.is_paused);
    let mut checks = check_names(Some(settings));
    checks.retain(|name| {
        config.checks.get(*name).is_some_and(|it| !it.is_paused && !it.notify.iter().any(is_active))
    });

    let listed = || names::abridged(&checks, checks.len());
    (!checks.is_empty()).then(|| format!("no contact is alerted about {}", listed()))
}
