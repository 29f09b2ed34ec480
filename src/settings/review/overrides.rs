//! Finds the maintenance, standbys and service stops that an edit of cluster.yaml ends or shortens.
//!
//! Another operator may rely on them, and a file from version control does not contain them.

use quorate_protocol::membership::Override;
use quorate_protocol::types::NodeId;

use crate::cluster::ClusterDocument;

#[derive(Debug)]
pub struct EndedOverride {
    /// What the edit does to the override: "ends" or "shortens".
    pub verb: &'static str,
    /// The override as messages name it, such as "the standby of alpha".
    pub name: String,
    pub kind: OverrideKind,
}

/// An override as it is before the edit.
#[derive(Debug)]
pub enum OverrideKind {
    Maintenance(Override),
    Standby(NodeId, Override),
    StoppedService(String),
}

pub fn ended_overrides(old: &ClusterDocument, new: &ClusterDocument) -> Vec<EndedOverride> {
    let mut ended = Vec::new();

    if let Some(entry) = &old.config.maintenance
        && let Some(verb) = verb_for(entry, new.config.maintenance.as_ref())
    {
        let stop = if entry.stops { "the stop of all services for" } else { "the" };
        let name = format!("{stop} maintenance{}", attribution(entry));
        ended.push(EndedOverride { verb, name, kind: OverrideKind::Maintenance(entry.clone()) });
    }

    // A node that the edit removes cannot become master, so its standby does not matter.
    for member in old.config.members.all() {
        if let Some(entry) = &member.standby
            && let Some(remaining) = new.config.members.find(&member.id)
            && let Some(verb) = verb_for(entry, remaining.standby.as_ref())
        {
            let name = format!("the standby of {}{}", member.id, attribution(entry));
            let kind = OverrideKind::Standby(member.id.clone(), entry.clone());
            ended.push(EndedOverride { verb, name, kind });
        }
    }

    for service in old.stopped_services.difference(&new.stopped_services) {
        let name = format!("the stop of service {service}");
        let kind = OverrideKind::StoppedService(service.clone());
        ended.push(EndedOverride { verb: "ends", name, kind });
    }
    ended
}

/// Returns what replacing `old` by `new` does, or `None` if `new` restricts at least as much.
fn verb_for(old: &Override, new: Option<&Override>) -> Option<&'static str> {
    // cluster.yaml stores whole seconds.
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
