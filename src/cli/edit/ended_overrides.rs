//! Finds the maintenance, standbys and service stops that an edit of cluster.yaml ends or shortens.
//!
//! Another operator may rely on them, and a file from version control does not contain them.

use quorate_protocol::membership::Override;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::service::STOPPED_KEY;
use quorate_settings::yaml_edit::{self, YamlEdit, YamlValue};
use quorate_system::failure::{Exit, Failure};

use crate::edit::overrides::to_yaml;
use crate::input::invalid;
use crate::terminal::console::Console;

/// Warns of each override in the cluster.yaml `present` that `text` ends or shortens.
pub(crate) fn warn(present: &str, text: &str, console: &mut Console<'_>) -> Result<(), Failure> {
    for EndedOverride { verb, name, .. } in find(present, text)? {
        console.note(&format!("warning: this edit {verb} {name}"));
    }
    Ok(())
}

/// Returns `text` with the overrides of the cluster.yaml `present` that it would end or shorten.
pub(crate) fn keep(
    present: &str,
    text: String,
    console: &mut Console<'_>,
) -> Result<String, Failure> {
    let mut edits = Vec::new();
    for EndedOverride { name, restoration, .. } in find(present, &text)? {
        console.note(&format!("note: keeping {name}"));
        edits.push(restoration);
    }

    if edits.is_empty() {
        return Ok(text);
    }
    yaml_edit::write(&text, &edits)
        .map_err(|error| Failure::new(Exit::No, format!("nothing was changed: {error}")))
}

struct EndedOverride {
    /// What the edit does to the override: "ends" or "shortens".
    verb: &'static str,
    /// The override as messages name it, such as "the standby of alpha".
    name: String,
    /// The edit that puts the override back.
    restoration: YamlEdit,
}

fn find(present: &str, text: &str) -> Result<Vec<EndedOverride>, Failure> {
    let old = ClusterDocument::committed(present).map_err(invalid)?;
    let new = ClusterDocument::committed(text).map_err(invalid)?;
    let mut ended = Vec::new();

    if let Some(entry) = &old.config.maintenance
        && let Some(verb) = verb_for(entry, new.config.maintenance.as_ref())
    {
        let stop = if entry.stops { "the stop of all services for" } else { "the" };
        let name = format!("{stop} maintenance{}", attribution(entry));
        let restoration = YamlEdit::at(&["maintenance"], Some(to_yaml(entry)));
        ended.push(EndedOverride { verb, name, restoration });
    }

    // A node that the edit removes cannot become master, so its standby does not matter.
    for member in old.config.members.all() {
        if let Some(entry) = &member.standby
            && let Some(remaining) = new.config.members.find(&member.id)
            && let Some(verb) = verb_for(entry, remaining.standby.as_ref())
        {
            let name = format!("the standby of {}{}", member.id, attribution(entry));
            let restoration = YamlEdit::of_node(&member.id, "standby", Some(to_yaml(entry)));
            ended.push(EndedOverride { verb, name, restoration });
        }
    }

    for service in old.stopped_services.difference(&new.stopped_services) {
        let name = format!("the stop of service {service}");
        let restoration = YamlEdit::PutEntry(STOPPED_KEY, YamlValue::Word(service.clone()));
        ended.push(EndedOverride { verb: "ends", name, restoration });
    }
    Ok(ended)
}

/// Returns what replacing `old` by `new` does, or `None` if `new` restricts at least as much.
fn verb_for(old: &Override, new: Option<&Override>) -> Option<&'static str> {
    // `to_yaml` writes whole seconds.
    let end = |entry: &Override| entry.until.map_or(u64::MAX, |millis| millis / 1000);
    match new {
        None => Some("ends"),
        Some(new) if old.stops && !new.stops => Some("ends"),
        Some(new) if end(new) < end(old) => Some("shortens"),
        Some(_) => None,
    }
}

fn attribution(entry: &Override) -> String {
    if entry.by.is_empty() {
        String::new()
    } else {
        format!(", set by {}", entry.by.escape_debug())
    }
}
