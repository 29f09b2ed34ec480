//! The credentials that cluster.yaml accepts: keys of nodes, keys and permissions of operators, and
//! invitations. An older text must not bring back one that was revoked.
//!
//! ```text
//! accepted by the new text − accepted by the present one = added
//! added ∩ accepted by any earlier one                    = readmitted
//! ```
//!
//! Only `quorate invite` adds an invitation, so one that a whole text adds is always readmitted. The
//! same holds for an operator's password and one-time link.

use std::collections::BTreeSet;

use quorate_protocol::membership::{Member, Membership};
use quorate_protocol::types::Pin;

use super::cluster::ClusterDocument;
use super::error::ConfigError;
use super::operators::{Operator, Permission};
use super::pending_members::Invite;
use super::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue};

/// How much of a key's fingerprint identifies it among the revoked ones.
const FINGERPRINT_DIGITS: usize = 16;
const STORAGE_DIGITS: usize = 8;

/// The credentials of one document.
#[derive(Debug)]
pub struct Credentials {
    members: Membership,
    operators: Vec<Operator>,
    invites: Vec<Invite>,
}

/// A revoked credential in a new text.
#[derive(Debug)]
pub struct Readmission {
    /// Which one, for people.
    pub what: String,
    /// Whether it only raises the permission of a key that is still accepted.
    pub is_permission: bool,
    /// The edits that keep it revoked.
    edits: Vec<YamlEdit>,
}

impl Credentials {
    /// Reads them from a cluster.yaml.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        ClusterDocument::committed(text).map(|document| Self::of(&document))
    }

    pub fn of(ClusterDocument { config, operators, pending, .. }: &ClusterDocument) -> Self {
        let members = config.members.clone();
        let invites = pending.invites.clone();
        Self { members, operators: operators.clone(), invites }
    }

    /// One id for each key of a node, and one for each permission that an operator's key has.
    pub fn ids(&self) -> BTreeSet<String> {
        let nodes = self.members.all().flat_map(node_ids);
        nodes.chain(self.operators.iter().flat_map(operator_ids)).collect()
    }

    /// What these credentials would readmit if they replaced `present`. `revoked` are the ids that
    /// the cluster has recorded, and `earlier` the texts of earlier revisions.
    pub fn readmissions<'a>(
        &self,
        present: &Self,
        revoked: &[String],
        earlier: impl Iterator<Item = &'a str>,
    ) -> Vec<Readmission> {
        let added = &self.ids() - &present.ids();
        let mut readmitted: BTreeSet<String> =
            revoked.iter().filter(|id| added.contains(*id)).cloned().collect();
        for text in earlier {
            let mut open = added.difference(&readmitted);
            if open.any(|id| text.contains(&id[..FINGERPRINT_DIGITS])) {
                // It has the fingerprint: if it cannot be read, assume that it accepted the key.
                let accepted = Self::parse(text).map_or_else(|_| added.clone(), |it| it.ids());
                readmitted.extend(&added & &accepted);
            }
        }
        let is_readmitted = |id: String| readmitted.contains(&id);
        let nodes = self.members.all().filter(|member| node_ids(member).any(is_readmitted));
        let mut found: Vec<_> = nodes.map(|member| present.restore_node(member)).collect();
        // From the end, so that a removal does not change the indices of the others.
        for (index, operator) in self.operators.iter().enumerate().rev() {
            if operator_ids(operator).any(is_readmitted) {
                found.push(present.restore_operator(operator, index));
            } else {
                found.extend(present.restore_login(operator));
            }
        }
        for (index, invite) in self.invites.iter().enumerate().rev() {
            let is_same = |it: &Invite| (&it.id, it.secret) == (&invite.id, invite.secret);
            if !present.invites.iter().any(is_same) {
                let edits = vec![YamlEdit::RemoveItem("invites", index)];
                found.push(Readmission {
                    what: format!("invitation {}", invite.id),
                    is_permission: false,
                    edits,
                });
            }
        }
        found
    }

    /// Gives the node `old` the keys that it has here, or removes it.
    fn restore_node(&self, old: &Member) -> Readmission {
        let id = &old.id;
        let Some(member) = self.members.find(id) else {
            let edits = vec![YamlEdit::RemoveNode(id.clone())];
            return Readmission { what: format!("node {id}"), is_permission: false, edits };
        };
        let set = |key, text| YamlEdit::of_node(id, key, Some(YamlValue::Text(text)));
        let next_key = match member.next_pin {
            Some(pin) => set("next_key", format!("SHA256:{pin}")),
            None => YamlEdit::of_node(id, "next_key", None),
        };
        let key = set("key", format!("SHA256:{}", member.pin));
        let edits = vec![key, set("storage", member.storage.to_string()), next_key];
        Readmission {
            what: format!("a former key or disk of node {id}"),
            is_permission: false,
            edits,
        }
    }

    /// Gives the operator `old` the password and link that it has here, if it has others.
    fn restore_login(&self, old: &Operator) -> Option<Readmission> {
        let present = self.operators.iter().find(|it| it.name == old.name).cloned();
        let present = present.unwrap_or_else(|| Operator::without_key(old.name.clone()));
        let is_other = old.password.is_some() && old.password != present.password
            || old.link.is_some() && old.link != present.link;
        is_other.then(|| Readmission {
            what: format!("a former password or link of operator {}", old.name),
            is_permission: false,
            edits: present.login_edits(),
        })
    }

    /// Gives the operator `old` the key and permission that it has here, or removes it.
    fn restore_operator(&self, old: &Operator, index: usize) -> Readmission {
        let present = self.operators.iter().find(|operator| operator.name == old.name);
        let what = match present {
            None => format!("operator {}", old.name),
            Some(it) if it.pin != old.pin => format!("a former key of operator {}", old.name),
            Some(_) => format!("the permission {} of operator {}", old.permission.word(), old.name),
        };
        let is_same = |it: &Operator| it.pin == old.pin && self.restore_login(old).is_none();
        let removal = YamlEdit::RemoveItem("operators", index);
        let edits = [removal].into_iter().chain(present.map(Operator::addition)).collect();
        Readmission { what, is_permission: present.is_some_and(is_same), edits }
    }
}

/// `text` without what it would readmit.
pub fn keep_revoked(text: &str, found: &[Readmission]) -> Result<String, YamlEditError> {
    let edits: Vec<YamlEdit> = found.iter().flat_map(|it| it.edits.clone()).collect();
    yaml_edit::write(text, &edits)
}

/// `operator anna and invitation 3f9a1c2e`.
pub fn describe(found: &[Readmission]) -> String {
    super::names::listed(&found.iter().map(|it| it.what.as_str()).collect::<Vec<_>>())
}

fn node_ids(member: &Member) -> impl Iterator<Item = String> {
    // With another disk it is a new member, such as after `init --renew`: no older text has that.
    let right = format!("node {}", &member.storage.to_string()[..STORAGE_DIGITS]);
    member.pins().map(move |pin| id(pin, &right))
}

fn operator_ids(operator: &Operator) -> impl Iterator<Item = String> {
    let included = Permission::ALL.into_iter().filter(|it| *it <= operator.permission);
    included.map(|permission| id(operator.pin, permission.word()))
}

fn id(pin: Pin, right: &str) -> String {
    format!("{} {right}", &pin.to_string()[..FINGERPRINT_DIGITS])
}
