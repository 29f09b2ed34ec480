//! Finds what an edit of cluster.yaml does to maintenance, standbys and service stops.
//!
//! Another operator may rely on them, and a file from version control has those of its own time.

use quorate_protocol::membership::Override;
use quorate_protocol::types::NodeId;

use crate::cluster::ClusterDocument;

#[derive(Debug)]
pub struct OverrideChange {
    pub effect: OverrideEffect,
    /// The override as messages name it, such as "the standby of alpha".
    pub name: String,
    pub before: PresentOverride,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OverrideEffect {
    Ends,
    Shortens,
    /// The new text has an override, or a stricter one, as a command writes it. So the text is
    /// probably from a time when that override was in force.
    Revives,
    /// The new text has an override, or a stricter one, that somebody has written by hand.
    Begins,
}

/// What cluster.yaml has in the place of an override before the edit.
#[derive(Debug)]
pub enum PresentOverride {
    Maintenance(Option<Override>),
    Standby(NodeId, Option<Override>),
    StoppedService(String),
    RunningService(String),
}

impl OverrideChange {
    /// Describes the change, to follow the words "this edit".
    pub fn predicate(&self) -> String {
        let verb = match self.effect {
            OverrideEffect::Ends => "ends",
            OverrideEffect::Shortens => "shortens",
            OverrideEffect::Revives => "brings back",
            OverrideEffect::Begins => "begins",
        };
        format!("{verb} {}", self.name)
    }

    /// Returns whether services that a maintenance has stopped would start sooner.
    pub fn lifts_stop(&self) -> bool {
        matches!(&self.before, PresentOverride::Maintenance(Some(entry)) if entry.stops)
            && matches!(self.effect, OverrideEffect::Ends | OverrideEffect::Shortens)
    }
}

pub fn override_changes(old: &ClusterDocument, new: &ClusterDocument) -> Vec<OverrideChange> {
    let mut changes = Vec::new();

    let present = old.config.maintenance.as_ref();
    if let Some((effect, entry)) = compare(present, new.config.maintenance.as_ref()) {
        let stop = if entry.stops { "the stop of all services for" } else { "the" };
        let name = format!("{stop} maintenance{}", attribution(entry));
        let before = PresentOverride::Maintenance(present.cloned());
        changes.push(OverrideChange { effect, name, before });
    }

    // The standby of a node that the edit adds or removes is part of that change.
    for member in old.config.members.all() {
        if let Some(remaining) = new.config.members.find(&member.id)
            && let Some((effect, entry)) =
                compare(member.standby.as_ref(), remaining.standby.as_ref())
        {
            let name = format!("the standby of {}{}", member.id, attribution(entry));
            let before = PresentOverride::Standby(member.id.clone(), member.standby.clone());
            changes.push(OverrideChange { effect, name, before });
        }
    }

    for service in old.stopped_services.symmetric_difference(&new.stopped_services) {
        let (effect, before) = if old.stopped_services.contains(service) {
            (OverrideEffect::Ends, PresentOverride::StoppedService(service.clone()))
        } else {
            (OverrideEffect::Revives, PresentOverride::RunningService(service.clone()))
        };
        let name = format!("the stop of service {service}");
        changes.push(OverrideChange { effect, name, before });
    }
    changes
}

/// Returns what replacing `old` by `new` does, and to which of the two. Returns `None` if both
/// restrict the same.
fn compare<'a>(
    old: Option<&'a Override>,
    new: Option<&'a Override>,
) -> Option<(OverrideEffect, &'a Override)> {
    // cluster.yaml stores whole seconds.
    let end = |entry: &Override| entry.until.map_or(u64::MAX, |millis| millis / 1000);
    let addition = |entry: &'a Override| match entry.since {
        Some(_) => (OverrideEffect::Revives, entry),
        None => (OverrideEffect::Begins, entry),
    };

    match (old, new) {
        (None, None) => None,
        (Some(old), None) => Some((OverrideEffect::Ends, old)),
        (None, Some(new)) => Some(addition(new)),
        (Some(old), Some(new)) if old.stops && !new.stops => Some((OverrideEffect::Ends, old)),
        (Some(old), Some(new)) if end(new) < end(old) => Some((OverrideEffect::Shortens, old)),
        (Some(old), Some(new)) => {
            (new.stops != old.stops || end(new) > end(old)).then(|| addition(new))
        }
    }
}

fn attribution(entry: &Override) -> String {
    if entry.by.is_empty() {
        String::new()
    } else {
        format!(", set by {}", entry.by.escape_debug())
    }
}
