//! Translates a `Change` into edits of the text of cluster.yaml.
//!
//! A change is translated only once, because the translation may read standard input. Each retry
//! applies the same edits to the latest committed text.

use std::path::Path;

use quorate_client::input::{self, invalid};
use quorate_protocol::membership::{ClusterConfig, MemberRole, Membership};
use quorate_protocol::types::NodeId;
use quorate_settings::names;
use quorate_settings::paths::ResolvedPath;
use quorate_settings::yaml_edit::{self, YamlEdit, YamlValue};
use quorate_system::failure::Failure;

use super::{Change, NewNode};
use crate::edit::overrides;

/// Translates `change` into edits of the YAML text. `config` is the committed configuration.
pub(super) fn translate(
    socket: &ResolvedPath,
    config: &ClusterConfig,
    change: &Change,
) -> Result<Vec<YamlEdit>, Failure> {
    Ok(match change {
        Change::Add(NewNode::Line(line)) => add_node_edits(&config.members, line.clone()),
        Change::Add(NewNode::Printed) => {
            let text = input::read(Path::new("-"))?;
            let line = yaml_edit::node_of(&text, "standard input").map_err(invalid)?;
            add_node_edits(
                &config.members,
                line.or_with("role", names::of_role(MemberRole::Observer)),
            )
        }
        Change::Remove(id) => vec![YamlEdit::RemoveNode(id.clone())],
        Change::Promote(id) => role_edits(id, MemberRole::Voter),
        Change::Demote(id) => role_edits(id, MemberRole::Observer),
        Change::Set(id, keys) => {
            let set = |(key, value): &(&'static str, Option<YamlValue>)| {
                YamlEdit::of_node(id, key, value.clone())
            };
            let sets_role = keys.iter().any(|(key, _)| *key == "role");

            let mut edits = Vec::new();
            if sets_role {
                edits.extend(cancel_promotion(id));
            }
            edits.extend(keys.iter().map(set));
            edits
        }
        Change::Standby(id, span) => {
            // `entry` is `None` if the node is already on standby as requested. Nothing is edited
            // then.
            let entry = overrides::entry(socket, config, Some(id), *span, false)?;
            entry.map(|it| YamlEdit::of_node(id, "standby", Some(it))).into_iter().collect()
        }
        Change::Online(id) => vec![YamlEdit::of_node(id, "standby", None)],
        Change::MaintenanceOn(span) | Change::Suspend(span) => {
            let stops = matches!(change, Change::Suspend(_));
            let entry = overrides::entry(socket, config, None, *span, stops)?;
            entry.map(|it| YamlEdit::at(&["maintenance"], Some(it))).into_iter().collect()
        }
        Change::Entries(edits) => edits.clone(),
        Change::MaintenanceOff => vec![YamlEdit::at(&["maintenance"], None)],
    })
}

/// Returns the edits that give the node `id` the `role`.
fn role_edits(id: &NodeId, role: MemberRole) -> Vec<YamlEdit> {
    let word = YamlValue::Word(names::of_role(role).to_owned());
    let mut edits = Vec::from(cancel_promotion(id));
    edits.push(YamlEdit::of_node(id, "role", Some(word)));
    edits
}

/// An invited node can have a pending promotion, which is stored in the keys `becomes` and
/// `approval`. Returns the edits that cancel it. Every explicit change of role includes these
/// edits.
fn cancel_promotion(id: &NodeId) -> [YamlEdit; 2] {
    ["becomes", "approval"].map(|key| YamlEdit::of_node(id, key, None))
}

/// Returns the edit that adds `line` to the list of nodes. Returns no edit if cluster.yaml already
/// lists a node with the same name, key and storage id.
fn add_node_edits(members: &Membership, line: YamlValue) -> Vec<YamlEdit> {
    let YamlValue::Table(entries) = &line else {
        return vec![YamlEdit::AddItem("nodes", line)];
    };

    // Tests whether the new entry sets the key `wanted` to `text`.
    let has = |wanted: &str, text: &str| {
        entries.iter().any(|(key, value)| match value {
            YamlValue::Text(value) | YamlValue::Word(value) => key == wanted && value == text,
            YamlValue::Whole(_)
            | YamlValue::Switch(_)
            | YamlValue::Table(_)
            | YamlValue::List(_) => false,
        })
    };

    let is_listed = members.all().any(|member| {
        has("id", member.id.as_str())
            && has("key", &format!("SHA256:{}", member.pin))
            && has("storage", &member.storage.to_string())
    });

    if is_listed { Vec::new() } else { vec![YamlEdit::AddItem("nodes", line)] }
}
