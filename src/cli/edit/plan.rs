//! Splits a change of cluster.yaml into steps that can each be committed as one edit.
//!
//! One edit can add or remove only one voter. New nodes are therefore first added as observers and
//! then promoted one at a time. After that, departing voters are removed one at a time. The master
//! accepts or rejects each step separately.

use quorate_protocol::membership::{Member, MemberRole, Membership};
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::edited::EditedDocument;
use quorate_settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue};
use quorate_settings::{YamlText, names};

/// One edit within a change of cluster.yaml.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// A description of the step for the user.
    pub title: String,
    /// The complete text of cluster.yaml after this step.
    pub body: String,
}

impl Step {
    /// Returns the step that makes all changes towards `after` at once.
    pub(crate) fn whole(after: &ClusterDocument) -> Self {
        Self { title: "cluster.yaml is updated".to_owned(), body: after.text().to_owned() }
    }
}

/// Returns the steps that turn the text `before` into the text `after`. Each change to the set of
/// voters gets its own step. The last step also contains all other changes.
///
/// # Errors
/// Fails if the text for an intermediate step cannot be generated.
pub fn steps(
    before: &ClusterDocument,
    after: &ClusterDocument,
) -> Result<Vec<Step>, YamlEditError> {
    let moves = Moves::between(&before.config.members, &after.config.members);

    let removals_first = [&moves.leave, &moves.enter, &moves.promote, &moves.renew];
    let additions_first = [&moves.enter, &moves.promote, &moves.leave, &moves.renew];
    // Normally new voters are added before old ones are removed. That order fails if a new member
    // reuses the name, address or key of a removed one. In that case, do the removals first.
    steps_for(before, after, &additions_first)
        .or_else(|_| steps_for(before, after, &removals_first))
}

/// Describes the number of voters, the quorum and the tolerated failures, before and after a
/// change.
pub fn describe_quorum_change(before: &Membership, after: &Membership) -> String {
    let describe = |members: &Membership| {
        let count = members.voters().count();
        let need = members.majority();
        let tolerance = match count.saturating_sub(need) {
            0 => "tolerates no failure".to_owned(),
            1 => "tolerates 1 failure".to_owned(),
            losses => format!("tolerates any {losses} failures"),
        };
        let voters = if count == 1 { "voter" } else { "voters" };
        format!("{count} {voters}, quorum {need}, {tolerance}")
    };

    format!("{} -> {}", describe(before), describe(after))
}

/// Returns whether a voter is added or removed, or gets a different key or storage id.
pub(crate) fn changes_voters(before: &Membership, after: &Membership) -> bool {
    !Moves::between(before, after).all().is_empty()
}

/// A membership change that is small enough for a single edit.
enum Move {
    /// Adds these future voters as observers, so that all nodes know them before they vote.
    Enter(Vec<Member>),
    /// Promotes an observer to the given role.
    Promote(NodeId, MemberRole),
    /// Removes a voter.
    Remove(NodeId),
    /// Demotes a voter to an observer, and sets its key and storage id to those of the given
    /// member.
    Demote(Member),
}

/// All the moves that lead from one membership to another. A move is a change that fits into one
/// edit. The moves are grouped by kind, so that the groups can be reordered.
#[derive(Default)]
struct Moves {
    /// The moves that add future voters to the cluster, at first as observers.
    enter: Vec<Move>,
    /// The promotions of nodes that had no vote before.
    promote: Vec<Move>,
    /// The removals and demotions of voters.
    leave: Vec<Move>,
    /// Replacing a voter's key or storage id takes two moves. The move in `leave` demotes the voter
    /// to an observer, and the move in this list promotes it again.
    renew: Vec<Move>,
}

impl Moves {
    fn between(old: &Membership, new: &Membership) -> Self {
        // A voter counts as the same only if its name, its disk and its key all match.
        let has_same_voter = |members: &Membership, member: &Member| {
            let same = members.voter(&member.id, member.storage);
            same.is_some_and(|same| same.pins().any(|pin| pin == member.pin))
        };

        // Find the voters that the change adds.
        let mut moves = Self::default();
        let mut newcomers = Vec::new();
        for member in new.voters().filter(|member| !has_same_voter(old, member)) {
            let promotion = Move::Promote(member.id.clone(), member.role);
            let existing = old.find(&member.id);
            // The node is already a voter, but gets a new key or storage id.
            if existing.is_some_and(Member::votes) {
                moves.renew.push(promotion);
                continue;
            }

            // An observer that already has the right key and storage id only needs to be promoted.
            let is_ready = |existing: &Member| {
                (existing.storage, existing.pin) == (member.storage, member.pin)
            };
            if !existing.is_some_and(is_ready) {
                newcomers.push(member.clone());
            }
            moves.promote.push(promotion);
        }

        if !newcomers.is_empty() {
            moves.enter.push(Move::Enter(newcomers));
        }

        // Find the voters that have to leave: those that are removed or demoted, and those that get
        // a new key or storage id.
        for member in old.voters().filter(|member| !has_same_voter(new, member)) {
            moves.leave.push(match new.find(&member.id) {
                None => Move::Remove(member.id.clone()),
                Some(after) => Move::Demote(after.clone()),
            });
        }

        moves
    }

    fn all(&self) -> Vec<&Move> {
        [&self.enter, &self.promote, &self.leave, &self.renew].into_iter().flatten().collect()
    }
}

impl Move {
    fn title(&self) -> String {
        match self {
            Self::Enter(members) => {
                let names: Vec<_> = members.iter().map(|member| member.id.as_str()).collect();
                let verb =
                    if members.len() == 1 { "joins as an observer" } else { "join as observers" };
                format!("{} {verb}", names.join(", "))
            }
            Self::Promote(id, MemberRole::Witness) => format!("{id} becomes a witness"),
            Self::Promote(id, MemberRole::Voter | MemberRole::Observer) => {
                format!("{id} becomes a voter")
            }
            Self::Remove(id) => format!("{id} is removed"),
            Self::Demote(member) => format!("{} becomes an observer", member.id),
        }
    }

    /// Returns the YAML edits that make this membership change in the text `before`. The entries of
    /// new nodes are copied from `after`, the final text.
    fn edits(&self, before: &YamlText, after: &YamlText) -> Result<Vec<YamlEdit>, YamlEditError> {
        let role = |id: &NodeId, role: MemberRole| {
            YamlEdit::of_node(id, "role", Some(YamlValue::Word(names::of_role(role).to_owned())))
        };

        Ok(match self {
            Self::Enter(members) => {
                let mut edits = Vec::new();
                for member in members {
                    // If cluster.yaml already lists the node, update its key and storage id.
                    // Otherwise add its entry.
                    if yaml_edit::node_in(before, &member.id).is_ok() {
                        edits.extend(identity_edits(member));
                    } else {
                        let line = yaml_edit::node_in(after, &member.id)?;
                        edits.push(YamlEdit::AddItem("nodes", line));
                    }
                    edits.push(role(&member.id, MemberRole::Observer));
                }
                edits
            }
            Self::Promote(id, to) => {
                // Also delete the keys that describe the pending promotion of an invited node.
                let clear_pending =
                    ["becomes", "approval"].map(|key| YamlEdit::of_node(id, key, None));
                clear_pending.into_iter().chain([role(id, *to)]).collect()
            }
            Self::Remove(id) => vec![YamlEdit::RemoveNode(id.clone())],
            Self::Demote(member) => {
                let mut edits = identity_edits(member);
                edits.push(role(&member.id, MemberRole::Observer));
                edits
            }
        })
    }
}

/// Returns the edits that set a node's key and storage id to those of `member`.
fn identity_edits(member: &Member) -> Vec<YamlEdit> {
    let set = |key, text: String| YamlEdit::of_node(&member.id, key, Some(YamlValue::Text(text)));
    vec![set("key", format!("SHA256:{}", member.pin)), set("storage", member.storage.to_string())]
}

/// Returns one step for each of the `moves`, in the given order. The last step always produces the
/// text `after`.
fn steps_for(
    before: &ClusterDocument,
    after: &ClusterDocument,
    moves: &[&Vec<Move>],
) -> Result<Vec<Step>, YamlEditError> {
    let moves: Vec<&Move> = moves.iter().copied().flatten().collect();
    let Some((last, earlier)) = moves.split_last() else { return Ok(vec![Step::whole(after)]) };

    let mut steps = Vec::new();
    let mut previous = None;
    for next_move in earlier {
        let document = previous.as_ref().unwrap_or(before);
        let edits = next_move.edits(&document.source, &after.source)?;
        let next = EditedDocument::of_keys(document, &edits)?.document;
        steps.push(Step { title: next_move.title(), body: next.text().to_owned() });
        previous = Some(next);
    }

    steps.push(Step { title: last.title(), ..Step::whole(after) });
    Ok(steps)
}
