//! Detection of revoked credentials that an edit of cluster.yaml would bring back.
//!
//! cluster.yaml holds the keys of nodes, the keys and permissions of operators, and invitations. An
//! older copy of the file may still contain a credential that has since been revoked. Applying that
//! copy must not "readmit" the credential:
//!
//! ```text
//! added      = credentials in the new text, but not in the current text
//! readmitted = those of `added` that were in any earlier revision
//! ```
//!
//! New invitations are created only by `quorate invite`, never by replacing the whole file. Any
//! invitation that a replacement adds must therefore be an old one, and counts as readmitted. The
//! same rule applies to an operator's password and one-time link.
//!
//! Keys are compared by their *credential id*. It consists of the start of the key's fingerprint,
//! followed by one right that the key grants, such as `admin`.

use std::collections::BTreeSet;

use quorate_protocol::membership::{Member, Membership};
use quorate_protocol::types::Pin;

use super::cluster::ClusterDocument;
use super::error::ConfigError;
use super::operators::{Operator, Permission};
use super::pending_members::Invite;
use super::yaml_edit::{YamlEdit, YamlValue};

/// The number of leading digits of a key's fingerprint that go into a credential id.
const FINGERPRINT_DIGITS: usize = 16;
/// The number of leading digits of a node's storage id that go into a credential id.
const STORAGE_DIGITS: usize = 8;

/// The credentials that one revision of cluster.yaml accepts.
#[derive(Debug)]
pub struct Credentials {
    members: Membership,
    operators: Vec<Operator>,
    invites: Vec<Invite>,
}

/// A revoked credential that a new cluster.yaml would accept again.
#[derive(Debug)]
pub struct Readmission {
    /// A description of the credential for messages, such as "operator anna".
    pub what: String,
    /// Whether the new file restores only a permission of an operator, such as `admin`. The
    /// operator's key was not revoked in that case.
    pub is_permission: bool,
    /// The edits that take the credential out of the new cluster.yaml, so that it stays revoked.
    edits: Vec<YamlEdit>,
}

impl Credentials {
    /// Parses the credentials from the text of a cluster.yaml.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        ClusterDocument::committed(text).map(|document| Self::of(&document))
    }

    pub fn of(ClusterDocument { config, operators, pending, .. }: &ClusterDocument) -> Self {
        let members = config.members.clone();
        let invites = pending.invites.clone();
        Self { members, operators: operators.clone(), invites }
    }

    /// Returns the ids of these credentials: one for each key of a node, and one for each
    /// permission that an operator's key has.
    pub fn ids(&self) -> BTreeSet<String> {
        let nodes = self.members.all().flat_map(node_ids);
        nodes.chain(self.operators.iter().flat_map(operator_ids)).collect()
    }

    /// Returns the revoked credentials that a new cluster.yaml would make valid again. `self` holds
    /// the credentials of the new file, and `present` those of the current file.
    ///
    /// `revoked` holds the credential ids that the cluster has recorded as revoked. `earlier`
    /// yields the texts of earlier revisions of cluster.yaml.
    pub fn readmissions<'a>(
        &self,
        present: &Self,
        revoked: &[String],
        earlier: impl Iterator<Item = &'a str>,
    ) -> Vec<Readmission> {
        let readmitted = self.readmitted_ids(present, revoked, earlier);

        let is_readmitted = |id: String| readmitted.contains(&id);
        let nodes = self.members.all().filter(|member| node_ids(member).any(is_readmitted));
        let mut found: Vec<_> = nodes.map(|member| present.readmission_of_node(member)).collect();

        // Iterate in reverse, so that removing an entry does not shift the indices of the entries
        // that are still to be edited.
        for (index, operator) in self.operators.iter().enumerate().rev() {
            if operator_ids(operator).any(is_readmitted) {
                found.push(present.readmission_of_operator(operator, index));
            } else {
                found.extend(present.readmission_of_login(operator));
            }
        }

        // New invitations are created only by `quorate invite`, never by replacing the file. So an
        // invitation that the new file adds must come from an older copy. Treat it as revoked.
        for (index, invite) in self.invites.iter().enumerate().rev() {
            let is_same = |it: &Invite| it.id == invite.id && it.secret == invite.secret;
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

    /// Returns the ids of the revoked credentials that a new cluster.yaml would make valid again.
    /// `self` holds the credentials of the new file, and `present` those of the current file.
    ///
    /// An id that the new file adds counts as revoked if it is listed in `revoked`. It also counts
    /// as revoked if one of the `earlier` revisions contained it, because it must have been removed
    /// since.
    fn readmitted_ids<'a>(
        &self,
        present: &Self,
        revoked: &[String],
        earlier: impl Iterator<Item = &'a str>,
    ) -> BTreeSet<String> {
        let added = &self.ids() - &present.ids();
        let mut readmitted: BTreeSet<String> =
            revoked.iter().filter(|id| added.contains(*id)).cloned().collect();

        for text in earlier {
            // Parsing is slow, so skip an earlier revision whose text mentions none of the added
            // credentials that are still undecided. Each credential id begins with a key
            // fingerprint, which can be searched for in the text.
            let mut undecided = added.difference(&readmitted);
            if undecided.any(|id| text.contains(&id[..FINGERPRINT_DIGITS])) {
                // If this earlier revision cannot be parsed, it is unknown which credentials it
                // contained. To be safe, treat every id in `added` as a revoked credential that is
                // coming back.
                let accepted = Self::parse(text).map_or_else(|_| added.clone(), |it| it.ids());
                readmitted.extend(&added & &accepted);
            }
        }

        readmitted
    }

    /// Builds the `Readmission` for a node whose key was revoked. `proposed` is the node's entry in
    /// a new cluster.yaml, and `self` holds the credentials of the current file.
    ///
    /// The returned edits reset the node's keys and storage id to their current values. If the
    /// current file does not list the node, they remove it.
    fn readmission_of_node(&self, proposed: &Member) -> Readmission {
        let id = &proposed.id;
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

    /// Checks whether a new cluster.yaml changes an operator's password or one-time link.
    /// `proposed` is the operator's entry in the new file, and `self` holds the current
    /// credentials.
    ///
    /// The new value might be an old one that was revoked. So any new value results in a
    /// `Readmission`, whose edits put the current values back.
    fn readmission_of_login(&self, proposed: &Operator) -> Option<Readmission> {
        let present = self.operators.iter().find(|it| it.name == proposed.name).cloned();
        let present = present.unwrap_or_else(|| Operator::without_key(proposed.name.clone()));

        // Only setting a different password or link is suspect, because the value might be an old
        // one that was revoked. Keeping or removing the current value is always allowed.
        let sets_password = proposed.password.is_some() && proposed.password != present.password;
        let sets_link = proposed.link.is_some() && proposed.link != present.link;
        if !sets_password && !sets_link {
            return None;
        }

        Some(Readmission {
            what: format!("a former password or link of operator {}", proposed.name),
            is_permission: false,
            edits: present.login_edits(),
        })
    }

    /// Builds the `Readmission` for an operator whose key or permission was revoked. `proposed` is
    /// the operator's entry in a new cluster.yaml, at `index` in the list `operators`. `self` holds
    /// the current credentials.
    ///
    /// The returned edits restore the operator's current entry. If the current file does not list
    /// the operator, they remove the entry.
    fn readmission_of_operator(&self, proposed: &Operator, index: usize) -> Readmission {
        let present = self.operators.iter().find(|operator| operator.name == proposed.name);
        let what = match present {
            None => format!("operator {}", proposed.name),
            Some(it) if it.pin != proposed.pin => {
                format!("a former key of operator {}", proposed.name)
            }
            Some(_) => format!(
                "the permission {} of operator {}",
                proposed.permission.word(),
                proposed.name
            ),
        };

        // Set `is_permission` if the new entry restores nothing but a revoked permission. That is
        // the case if the operator's key, password and one-time link are the same as in the current
        // entry.
        let has_same_login =
            |it: &Operator| it.pin == proposed.pin && self.readmission_of_login(proposed).is_none();
        let removal = YamlEdit::RemoveItem("operators", index);
        let edits = [removal].into_iter().chain(present.map(Operator::addition)).collect();
        Readmission { what, is_permission: present.is_some_and(has_same_login), edits }
    }
}

/// Returns the edits that keep a cluster.yaml from bringing back the revoked credentials in `found`.
pub fn edits_to_keep_revoked(found: &[Readmission]) -> Vec<YamlEdit> {
    found.iter().flat_map(|it| it.edits.clone()).collect()
}

/// Lists the readmitted credentials for a message, as in `operator anna and invitation 3f9a1c2e`.
pub fn describe(found: &[Readmission]) -> String {
    super::names::listed(&found.iter().map(|it| it.what.as_str()).collect::<Vec<_>>())
}

/// Returns a credential id for each key of `member`.
fn node_ids(member: &Member) -> impl Iterator<Item = String> {
    // A node's credential ids include its storage id, which identifies its state on disk. A revoked
    // node that is set up afresh, for example with `init --renew`, gets a new storage id. Its
    // credential ids then differ from the revoked ones, so it can join again.
    let right = format!("node {}", &member.storage.to_string()[..STORAGE_DIGITS]);
    member.pins().map(move |pin| id(pin, &right))
}

/// Returns the operator's credential ids: one for its permission, and one for each lower
/// permission, since a permission includes the lower ones.
fn operator_ids(operator: &Operator) -> impl Iterator<Item = String> {
    let included = Permission::ALL.into_iter().filter(|it| *it <= operator.permission);
    included.map(|permission| id(operator.pin, permission.word()))
}

/// Builds a credential id from the first digits of the key fingerprint `pin`, followed by `right`.
/// `right` names what the key is allowed to do, such as `admin`.
fn id(pin: Pin, right: &str) -> String {
    format!("{} {right}", &pin.to_string()[..FINGERPRINT_DIGITS])
}
