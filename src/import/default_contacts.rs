//! The choice of default contacts when an import adds contacts to a cluster that has none. Without
//! a default contact, a lost node and a check that is added later would alert nobody.

use std::cmp::Reverse;

use quorate_client::input::invalid;
use quorate_monitor::settings::fragment::Merged;
use quorate_monitor::settings::{self, Monitoring};
use quorate_settings::yaml;
use quorate_settings::yaml_edit::{self, YamlEdit, YamlValue, entries};
use quorate_system::failure::{Exit, Failure};

/// Makes some of the new contacts in `merged` default contacts, unless there already is one.
/// Returns a note for the user if there was none.
///
/// `marked` lists the converted contacts that the source marks as its defaults, and is `None` if it
/// marks none. No other contact replaces a marked one, because it may belong to a customer.
pub(super) fn add(
    merged: &mut Merged,
    marked: Option<&[String]>,
) -> Result<Option<String>, Failure> {
    let Some(settings) = settings::parse(&merged.text).map_err(invalid)? else { return Ok(None) };
    if merged.contacts.is_empty() || !settings.config.watch.notify.is_empty() {
        return Ok(None);
    }

    let chosen: Vec<&str> = match marked {
        Some(marked) => {
            merged.contacts.iter().filter(|it| marked.contains(it)).map(|it| &**it).collect()
        }
        None => Vec::from_iter(most_alerted(&settings, &merged.contacts)),
    };
    if chosen.is_empty() {
        let note = "there is no default contact, so a lost node alerts nobody; choose one: \
                    quorate contact set NAME --default";
        return Ok(Some(note.to_owned()));
    }

    let mut edits = exclusions(merged, &settings, &chosen)?;
    for name in &chosen {
        edits.push(YamlEdit::PutEntry("notify", YamlValue::Word((*name).to_owned())));
    }
    merged.text = yaml_edit::write(&merged.text, &edits)
        .map_err(|error| Failure::new(Exit::No, format!("{error}; or add --no-default")))?;

    Ok(Some(format!(
        "there was no default contact, so the alerts about nodes, and about checks without contacts \
         of their own, go to `{}`; --no-default declines that",
        chosen.join("`, `")
    )))
}

/// Returns the first of the `contacts` that get the alerts of the most checks. A paused contact is
/// never chosen.
fn most_alerted<'a>(settings: &Monitoring, contacts: &'a [String]) -> Option<&'a str> {
    let config = &settings.config;
    let check_count = |name: &str| {
        config.checks.values().filter(|check| check.notify.iter().any(|it| **it == *name)).count()
    };

    let active = contacts.iter().map(String::as_str).filter(|it| !config.contacts[*it].is_paused);
    active.min_by_key(|name| Reverse(check_count(name)))
}

/// Returns the edits that keep the `chosen` contacts from the existing checks whose `notify` is
/// relative to the default contacts, as `[+phone]` is.
fn exclusions(
    merged: &Merged,
    settings: &Monitoring,
    chosen: &[&str],
) -> Result<Vec<YamlEdit>, Failure> {
    let tree = yaml::read(&merged.text, "cluster.yaml").map_err(invalid)?;

    let mut edits = Vec::new();
    for (name, check) in entries::named(&tree, "checks") {
        let items: Vec<_> = entries::named(check, "notify").into_iter().map(|(it, _)| it).collect();
        // An item that is not the name of a contact has a sign.
        let is_relative = items.iter().any(|it| !settings.config.contacts.contains_key(*it));
        if !is_relative || merged.checks.iter().any(|new| new == name) {
            continue;
        }

        let excluded = chosen.iter().map(|contact| format!("-{contact}"));
        let list = items.into_iter().map(str::to_owned).chain(excluded).map(YamlValue::Word);
        edits
            .push(YamlEdit::at(&["checks", name, "notify"], Some(YamlValue::List(list.collect()))));
    }
    Ok(edits)
}
