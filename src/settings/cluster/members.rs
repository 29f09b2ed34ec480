//! Parses the `nodes` list of cluster.yaml, and builds the errors for an invalid list.
//!
//! Several functions take the parameters `lines` and `members`, which always have the same order.
//! `lines[i]` is the YAML entry from which `members[i]` was read, and supplies the position for an
//! error about that member.

use quorate_protocol::membership::{Member, MemberRole, Membership, MembershipError, VOTERS_MAX};
use quorate_protocol::types::Pin;

use super::{MEMBER, MemberKeys, NODES};
use crate::error::ConfigError;
use crate::pending_members::PendingMember;
use crate::reader::{Field, Table};

/// Parses the `nodes` list. Returns the members, and the observers that wait for promotion.
/// `needs_freshest` is the value of `election.require_freshest`.
pub(super) fn membership(
    table: &Table<'_>,
    needs_freshest: bool,
) -> Result<(Membership, Vec<PendingMember>), ConfigError> {
    let nodes = table.required(&NODES)?;
    let items = nodes.items().map_err(|problem| {
        problem.hint("below `nodes:`, write one line `  - {id: ..., address: ...}` for each node")
    })?;
    let lines = items.iter().map(|item| item.table(&MEMBER)).collect::<Result<Vec<_>, _>>()?;

    let mut members = Vec::new();
    let mut newcomers = Vec::new();
    for line in &lines {
        let keys = MemberKeys::read(line)?;
        newcomers.extend(keys.newcomer(line)?);
        members.push(keys.member(needs_freshest));
    }

    refuse_shared_addresses(&lines, &members)?;
    let membership = Membership::new(members.clone()).map_err(|error| match error {
        MembershipError::SameName(index) => {
            duplicate_error(&lines, &members, index, "id", |a, b| a.id == b.id)
                .hint("ids must be unique: rename or remove one")
        }
        MembershipError::SameKey(index) => duplicate_key_error(&lines, &members, index)
            .hint("keys must be unique: was a machine cloned, or a line copied?"),
        MembershipError::SameStorage(index) => {
            duplicate_error(&lines, &members, index, "storage", |a, b| a.storage == b.storage)
                .hint("storage ids must be unique: was a machine cloned, or a line copied?")
        }
        MembershipError::NobodyMayLead if needs_freshest => nodes
            .problem("no voter here has complete data (`require_freshest: true`)")
            .hint("add `in_sync: true` to the line of each node whose data is complete"),
        MembershipError::NobodyMayLead => nodes
            .problem("no node here can be master")
            .hint("list at least one voter; three tolerate the failure of one"),
        MembershipError::TooManyVoters => too_many_voters_error(&nodes, &items, &members),
    })?;

    Ok((membership, newcomers))
}

impl MemberKeys {
    fn member(self, needs_freshest: bool) -> Member {
        Member {
            id: self.id,
            address: self.address.into(),
            role: self.role,
            priority: self.priority,
            pin: self.key,
            next_pin: self.next_key,
            storage: self.storage,
            // Without `require_freshest`, every node counts as having complete data.
            is_in_sync: self.in_sync || !needs_freshest,
            standby: self.standby,
        }
    }

    /// Returns the pending promotion of this node, if its entry has the key `becomes`. That key
    /// names the role to which an observer will be promoted. `line` is the node's entry in
    /// cluster.yaml, and is used to locate errors.
    fn newcomer(&self, line: &Table<'_>) -> Result<Option<PendingMember>, ConfigError> {
        let Some(becomes) = self.becomes else {
            if self.approval {
                let message = "`approval` is valid only with `becomes`";
                return Err(line.problem_with("approval", message));
            }
            return Ok(None);
        };

        if self.role != MemberRole::Observer {
            let problem = line.problem_with("becomes", "only an observer can have `becomes`");
            return Err(problem.hint("remove `becomes`, or write `role: observer`"));
        }

        // A node has the key `approval` only while it waits for an operator's approval. So a node
        // without that key counts as approved.
        Ok(Some(PendingMember { id: self.id.clone(), becomes, is_approved: !self.approval }))
    }
}

/// Builds the error for a list with more than `VOTERS_MAX` voters. `items` are the entries of
/// `nodes`, in the same order as `members`. The error points at the first voter above the limit.
fn too_many_voters_error(
    nodes: &Field<'_>,
    items: &[Field<'_>],
    members: &[Member],
) -> ConfigError {
    let votes = members.iter().filter(|member| member.votes()).count();
    let message = format!("{votes} nodes vote, but at most {VOTERS_MAX} may");

    let mut voters = items.iter().zip(members).filter(|(_, member)| member.votes());
    let problem = match voters.nth(VOTERS_MAX) {
        Some((item, _)) => item.problem(message),
        None => nodes.problem(message),
    };
    problem.hint("remove some: five voters already tolerate the failure of any two")
}

/// Fails if two nodes have the same address, because only one of them could be reached (H67).
fn refuse_shared_addresses(lines: &[Table<'_>], members: &[Member]) -> Result<(), ConfigError> {
    let same = |a: &Member, b: &Member| a.address.eq_ignore_ascii_case(&b.address);
    for (index, member) in members.iter().enumerate() {
        if members[..index].iter().any(|earlier| same(earlier, member)) {
            let problem = duplicate_error(lines, members, index, "address", same);
            return Err(problem.hint("addresses must be unique"));
        }
    }
    Ok(())
}

/// Builds the error for a duplicate key fingerprint. The member at `index` either shares a key with
/// an earlier member, or has the same value for `key` and `next_key`.
fn duplicate_key_error(lines: &[Table<'_>], members: &[Member], index: usize) -> ConfigError {
    let is_next_key = |pin: Pin| members[index].next_pin == Some(pin);
    if is_next_key(members[index].pin) {
        return lines[index].problem(format!("node {} has the same key twice", index + 1));
    }

    // Point the error at the YAML key that holds the shared fingerprint.
    let is_next_key_shared = members[..index].iter().any(|earlier| earlier.pins().any(is_next_key));
    let key = if is_next_key_shared { "next_key" } else { "key" };
    duplicate_error(lines, members, index, key, |a, b| {
        a.pins().any(|pin| b.pins().any(|other| other == pin))
    })
}

/// Builds the error for the member at `index`, whose value for the YAML key `key` duplicates that
/// of an earlier member. `same` compares that value of two members.
fn duplicate_error(
    lines: &[Table<'_>],
    members: &[Member],
    index: usize,
    key: &str,
    same: impl Fn(&Member, &Member) -> bool,
) -> ConfigError {
    let earlier = members[..index].iter().position(|member| same(member, &members[index]));
    let as_earlier = earlier.map_or_else(String::new, |first| {
        format!(" as node {} (`{}`)", first + 1, members[first].id)
    });
    lines[index].problem_with(key, format!("node {} has the same `{key}`{as_earlier}", index + 1))
}
