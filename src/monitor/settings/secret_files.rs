//! The files that hold secrets of checks, contacts and the heartbeat. cluster.yaml refers to such a
//! file as `{file: PATH}`. This module finds the references, and determines which node needs which
//! file.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use quorate_protocol::membership::Membership;
use quorate_protocol::text::Name;
use quorate_settings::spans::Step;
use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::entries;

use super::Monitoring;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct SecretFile {
    pub(crate) owner: SecretOwner,
    pub(crate) path: PathBuf,
}

/// The entry of cluster.yaml that refers to a secret file.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum SecretOwner {
    Check(Name),
    Contact(Name),
    Heartbeat,
}

impl fmt::Display for SecretOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Check(name) => write!(f, "check {name}"),
            Self::Contact(name) => write!(f, "contact {name}"),
            Self::Heartbeat => f.write_str("the heartbeat"),
        }
    }
}

impl Monitoring {
    /// Returns the secret files that `node` needs. Each file is listed once, with the first entry
    /// that refers to it.
    pub(crate) fn files_needed_by(&self, node: &str, members: &Membership) -> Vec<&SecretFile> {
        // Every voter needs the files of the contacts and the heartbeat, because any voter may have
        // to send alerts.
        let may_send = members.voters().any(|member| member.id.as_str() == node);
        // Whether `node` runs a check that is probed from `nodes`. An empty list means a `beat`
        // check, which waits for a job's report. Any node may receive that report and must verify
        // its token, so such a check runs on every node.
        let runs_on_node =
            |nodes: &[Name]| nodes.is_empty() || nodes.iter().any(|it| **it == *node);

        self.secret_files_of(|owner| match owner {
            SecretOwner::Check(name) => self
                .config
                .checks
                .get(name)
                .is_some_and(|it| !it.is_paused && runs_on_node(&it.nodes)),
            SecretOwner::Contact(name) => {
                may_send && self.config.contacts.get(name).is_some_and(|it| !it.is_paused)
            }
            SecretOwner::Heartbeat => may_send,
        })
    }

    /// Returns the secret files that `entry` refers to, without duplicates.
    pub(crate) fn files_named_by(&self, entry: &SecretOwner) -> Vec<&Path> {
        self.secret_files_of(|owner| owner == entry).into_iter().map(|it| &*it.path).collect()
    }

    /// Returns the secret files of the entries for which `is_wanted` returns true, without
    /// duplicates.
    pub(crate) fn secret_files_of(
        &self,
        is_wanted: impl Fn(&SecretOwner) -> bool,
    ) -> Vec<&SecretFile> {
        let mut seen = BTreeSet::new();
        let wanted = self.secret_files.iter().filter(|file| is_wanted(&file.owner));
        wanted.filter(|file| seen.insert(file.path.as_os_str())).collect()
    }
}

/// Returns all references to secret files in `tree`, the YAML tree of a whole cluster.yaml.
pub(super) fn read(tree: &YamlNode) -> Vec<SecretFile> {
    let mut found = Vec::new();
    for (name, entry) in entries::named(tree, "checks") {
        collect(entry, &SecretOwner::Check(name.into()), &mut found);
    }
    for (name, entry) in entries::named(tree, "contacts") {
        collect(entry, &SecretOwner::Contact(name.into()), &mut found);
    }
    if let Some(entry) = tree.at(&[Step::Key("heartbeat".into())]) {
        collect(entry, &SecretOwner::Heartbeat, &mut found);
    }
    found
}

/// Adds every `{file: PATH}` in `value` and in its nested mappings to `found`.
fn collect(value: &YamlNode, owner: &SecretOwner, found: &mut Vec<SecretFile>) {
    let YamlNode::Table(entries) = value else { return };
    match entries.as_slice() {
        [(key, YamlNode::Text(path))] if key == "file" && path.starts_with('/') => {
            found.push(SecretFile { owner: owner.clone(), path: path.into() });
        }
        _ => entries.iter().for_each(|(_, value)| collect(value, owner, found)),
    }
}
