//! `--keep-overrides`: gives a text the maintenance, standbys and service stops that are in force.

use quorate_settings::cluster::ClusterDocument;
use quorate_settings::review::{OverrideChange, OverrideEffect, PresentOverride, override_changes};
use quorate_settings::service::STOPPED_KEY;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};

use crate::edit::overrides::to_yaml;
use crate::terminal::console::Console;

/// Returns the edits that give `new` the overrides of `present`, and no others.
pub(crate) fn edits_to_keep(
    present: &ClusterDocument,
    new: &ClusterDocument,
    console: &mut Console<'_>,
) -> Vec<YamlEdit> {
    let mut edits = Vec::new();
    for OverrideChange { effect, name, before } in override_changes(present, new) {
        let verb = match effect {
            OverrideEffect::Ends | OverrideEffect::Shortens => "keeping",
            OverrideEffect::Revives | OverrideEffect::Begins => "leaving out",
        };
        console.note(&format!("note: {verb} {name}"));

        edits.push(match before {
            PresentOverride::Maintenance(entry) => {
                YamlEdit::at(&["maintenance"], entry.as_ref().map(to_yaml))
            }
            PresentOverride::Standby(node, entry) => {
                YamlEdit::of_node(&node, "standby", entry.as_ref().map(to_yaml))
            }
            PresentOverride::StoppedService(service) => {
                YamlEdit::PutEntry(STOPPED_KEY, YamlValue::Word(service))
            }
            PresentOverride::RunningService(service) => YamlEdit::RemoveEntry(STOPPED_KEY, service),
        });
    }
    edits
}
