//! Pending members in cluster.yaml: open invitations, and observers that wait for promotion.
//!
//! ```yaml
//! invites:
//!   - {id: "3f9a1c2e", role: voter, until: "2026-11-22T03:00:00Z", secret: "SHA256:…"}
//! nodes:
//!   - {id: "delta", address: "10.0.0.4:9901", role: observer, becomes: voter, key: …, storage: …}
//! ```
//!
//! An invitation for several nodes has one entry for each node name, and all these entries have the
//! same secret. The join token contains the id of one of the entries.

use std::time::Duration;

use humantime::format_rfc3339_seconds;
use quorate_protocol::membership::MemberRole;
use quorate_protocol::types::{Hash, NodeId};

use super::cluster::{NAME, PEER_ADDRESS, ROLE};
use super::error::ConfigError;
use super::keys::{Mapping, Type, choice, entries, keys, text};
use super::reader::Field;
use super::yaml_edit::{YamlEdit, YamlValue};
use super::{names, time};

/// The maximum number of invitations that may be open at the same time (H39).
pub const INVITES_MAX: usize = 32;

/// How long an invitation is valid by default.
pub const INVITE_TTL: Duration = Duration::from_hours(1);
/// The expiry of the invitations for the nodes of `--peers`. Such a node must be able to join after
/// an outage of any length, and even if the founder's clock was not set yet.
pub const NEVER: &str = "9999-12-31T00:00:00Z";

/// The value of `approval` which means that an operator must approve the node's key.
const MANUAL: &str = "manual";

const INVITE_HINT: &str = "`quorate invite` writes these lines: do not write them by hand";

pub(super) const INVITES: Type<Vec<Invite>> = entries(&MAPPING, INVITES_MAX).parsed_by(invites);
pub(super) const APPROVAL: Type<bool> = choice![MANUAL => true].without("no approval is needed");

/// The type of an expiry time. The time is normalized to RFC 3339 in UTC, so that times can be
/// compared as text.
pub(super) const UNTIL: Type<String> = text("a time", until);
pub(super) const SECRET_HASH: Type<Hash> = text("SHA256: and 64 digits of 0-9 a-f", secret);

const MAPPING: Mapping = Mapping::new("invites", &[Invite::KEYS]);

keys! {
    /// An open invitation. `until` is RFC 3339 in UTC with whole seconds, so that it sorts as text.
    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct Invite {
        /// The public id of the invitation.
        pub id: String = text("8 digits of 0-9 a-f", id).required(INVITE_HINT),
        /// The role of the node that joins with it.
        pub role: MemberRole = ROLE.or("voter"),
        /// When it expires.
        pub until: String = UNTIL.required(INVITE_HINT),
        /// The hash of the token's secret.
        pub secret: Hash = SECRET_HASH.required(INVITE_HINT),
        /// The name that the node must use.
        pub name: Option<NodeId> = NAME.without("any name"),
        /// The address at which the voters dial the node, if it cannot dial them.
        pub address: Option<String> = PEER_ADDRESS.without("the node dials a member"),
        /// An operator must approve the node's key before it is promoted from observer.
        pub is_manual as "approval": bool = APPROVAL.or_empty(),
    }
}

impl Invite {
    /// Returns whether the invitation has expired at `now`, which must have the same format as
    /// `until`.
    pub fn is_over(&self, now: &str) -> bool {
        self.until.as_str() <= now
    }

    /// Returns the edits that add one copy of this invitation for each of `names`, with consecutive
    /// ids. If `names` is empty, the invitation is added once, unchanged.
    pub fn additions(&self, names: &[NodeId]) -> Vec<YamlEdit> {
        let first_id =
            u32::from_str_radix(&self.id, 16).expect("an id has eight hexadecimal digits");
        if names.is_empty() {
            return vec![self.addition()];
        }

        let mut edits = Vec::new();
        for (offset, name) in (0_u32..).zip(names) {
            let id = format!("{:08x}", first_id.wrapping_add(offset));
            let invite = Self { id, name: Some(name.clone()), ..self.clone() };
            edits.push(invite.addition());
        }
        edits
    }

    /// Returns the edit that adds this invitation to cluster.yaml.
    pub fn addition(&self) -> YamlEdit {
        let text = |key: &str, text: String| (key.to_owned(), YamlValue::Text(text));
        let word = |key: &str, word: &str| (key.to_owned(), YamlValue::Word(word.to_owned()));

        let mut entries =
            vec![text("id", self.id.clone()), word("role", names::of_role(self.role))];
        if let Some(name) = &self.name {
            entries.push(text("name", name.to_string()));
        }
        if let Some(address) = &self.address {
            entries.push(text("address", address.clone()));
        }
        if self.is_manual {
            entries.push(word("approval", MANUAL));
        }
        entries.push(text("until", self.until.clone()));
        entries.push(text("secret", format!("SHA256:{}", self.secret)));

        YamlEdit::AddItem("invites", YamlValue::Table(entries))
    }
}

/// Parses a comma-separated list of the names of nodes to invite, and drops duplicates.
pub fn parse_names(text: &str) -> Result<Vec<NodeId>, String> {
    let mut names = Vec::new();
    for word in text.split(',').map(str::trim) {
        let name = parse_name(word)?;
        if !names.contains(&name) {
            names.push(name);
        }
    }
    Ok(names)
}

fn parse_name(word: &str) -> Result<NodeId, String> {
    NodeId::new(word).ok_or_else(|| {
        let rule = "1 to 64 characters of A-Z a-z 0-9 . _ -";
        format!("`{}` is not a valid node name: {rule}", word.escape_debug())
    })
}

/// An observer that waits for promotion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PendingMember {
    pub id: NodeId,
    /// The role that the observer gets when it is promoted.
    pub becomes: MemberRole,
    /// Whether the node's key has been approved, or needs no approval.
    pub is_approved: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PendingMembers {
    /// The open invitations, in file order.
    pub invites: Vec<Invite>,
    /// The observers that wait for promotion, in file order.
    pub newcomers: Vec<PendingMember>,
}

impl PendingMembers {
    /// Returns the edits that remove all invitations that have expired at `now`, and also the
    /// invitation with the id `revoked`. The edits go from the last entry to the first, so that a
    /// removal does not shift the indices of the remaining edits.
    pub fn removals(&self, revoked: &str, now: &str) -> Vec<YamlEdit> {
        // An invitation for several nodes is stored as several entries with the same secret. Look
        // up the secret of the revoked entry, so that the other entries of that invitation are
        // removed too.
        let revoked_entry = self.invites.iter().find(|invite| invite.id == revoked);
        let revoked_secret = revoked_entry.map(|invite| invite.secret);

        let mut edits = Vec::new();
        for (index, invite) in self.invites.iter().enumerate().rev() {
            if invite.is_over(now) || Some(invite.secret) == revoked_secret {
                edits.push(YamlEdit::RemoveItem("invites", index));
            }
        }
        edits
    }
}

/// Parses the list `invites`. Fails if it is too long, or if two entries have the same id.
fn invites(list: &Field<'_>) -> Result<Vec<Invite>, ConfigError> {
    let items = list.items()?;
    if items.len() > INVITES_MAX {
        let message =
            format!("{} invitations are open, but at most {INVITES_MAX} may be", items.len());
        return Err(items[INVITES_MAX].problem(message).hint("remove those that are not needed"));
    }

    let mut found: Vec<Invite> = Vec::new();
    for item in &items {
        let next = Invite::read(&item.table(&MAPPING)?)?;
        if found.iter().any(|earlier| earlier.id == next.id) {
            return Err(item.problem(format!("invitation {} is listed twice", next.id)));
        }
        found.push(next);
    }
    Ok(found)
}

fn id(field: &Field<'_>) -> Result<String, ConfigError> {
    let id = field.hex().ok().filter(|id| is_id(id)).map(str::to_owned);
    id.ok_or_else(|| field.expected("8 digits of 0-9 a-f, in quotes").hint(INVITE_HINT))
}

fn until(field: &Field<'_>) -> Result<String, ConfigError> {
    let expected = "a time like \"2026-11-22T03:00:00Z\"";
    canonical_time(field).ok_or_else(|| field.expected(expected).hint(INVITE_HINT))
}

fn secret(field: &Field<'_>) -> Result<Hash, ConfigError> {
    let hash = field.as_text().and_then(|text| Hash::from_hex(text.strip_prefix("SHA256:")?));
    hash.ok_or_else(|| field.expected("`SHA256:` and 64 digits of 0-9 a-f").hint(INVITE_HINT))
}

/// Parses an expiry time, and returns it in the canonical format, which allows times to be compared
/// as strings. If the file uses another format, the value is marked for rewriting.
fn canonical_time(field: &Field<'_>) -> Option<String> {
    let text = field.as_text()?;
    if is_canonical_time(text) {
        return Some(text.to_owned());
    }

    let canonical = format_rfc3339_seconds(time::parse(text)?).to_string();
    field.respell(YamlValue::Text(canonical.clone()));
    Some(canonical)
}

fn is_id(text: &str) -> bool {
    text.len() == 8 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns whether `text` has the canonical time format, as in `2026-11-22T03:00:00Z`.
fn is_canonical_time(text: &str) -> bool {
    // A `0` stands for any digit. All other characters must match exactly.
    const SHAPE: &[u8] = b"0000-00-00T00:00:00Z";
    let fits = |(byte, shape): (u8, &u8)| match shape {
        b'0' => byte.is_ascii_digit(),
        other => byte == *other,
    };
    text.len() == SHAPE.len() && text.bytes().zip(SHAPE).all(fits)
}
