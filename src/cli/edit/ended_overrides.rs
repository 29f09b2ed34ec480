//! `apply --keep-overrides`: puts back the maintenance, standbys and service stops that a text lacks.

use quorate_settings::cluster::ClusterDocument;
use quorate_settings::review::{EndedOverride, OverrideKind, ended_overrides};
use quorate_settings::service::STOPPED_KEY;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};

use crate::edit::overrides::to_yaml;
use crate::terminal::console::Console;

/// Returns the edits that give `new` the overrides of `present` which it would end or shorten.
pub(crate) fn edits_to_keep(
    present: &ClusterDocument,
    new: &ClusterDocument,
    console: &mut Console<'_>,
) -> Vec<YamlEdit> {
    let mut edits = Vec::new();
    for EndedOverride { name, kind, .. } in ended_overrides(present, new) {
        console.note(&format!("note: keeping {name}"));
        edits.push(match kind {
            OverrideKind::Maintenance(entry) => {
                YamlEdit::at(&["maintenance"], Some(to_yaml(&entry)))
            }
            OverrideKind::Standby(node, entry) => {
                YamlEdit::of_node(&node, "standby", Some(to_yaml(&entry)))
            }
            OverrideKind::StoppedService(service) => {
                YamlEdit::PutEntry(STOPPED_KEY, YamlValue::Word(service))
            }
        });
    }
    edits
}
