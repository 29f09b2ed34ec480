//! Steps that turn one cluster.yaml into another. An edit can add or remove only one voter, so new
//! nodes are added as observers, then promoted, and then others are removed. The master decides
//! about each step.

use quorate_config::settings::cluster;
use quorate_config::settings::names;
use quorate_config::settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue};
use quorate_protocol::membership::{Member, MemberRole, Membership};
use quorate_protocol::types::NodeId;

/// Name of the text in messages.
const FILE: &str = "cluster.yaml";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// What it does, for the user.
    pub title: String,
    /// The whole document after it.
    pub body: String,
}

/// The steps from `before` to `after`. Changes of voters get a step each, unless there is only one;
/// the last step includes all other changes.
///
/// # Errors
/// The steps cannot be written.
pub fn steps(before: &str, after: &str) -> Result<Vec<Step>, YamlEditError> {
    let read = |body: &str| cluster::parse_agreed(body, FILE).map_err(YamlEditError::Wrong);
    let [old, new] = [read(before)?.members, read(after)?.members];
    let moves = Moves::between(&old, &new);
    let room_first = [&moves.leave, &moves.enter, &moves.promote, &moves.renew];
    let votes_first = [&moves.enter, &moves.promote, &moves.leave, &moves.renew];
    // If a new member needs the entry, address or key of one that is removed, the removal comes
    // first.
    written(before, after, &votes_first).or_else(|_| written(before, after, &room_first))
}

/// The quorum and the tolerated failures, before and after the change.
pub fn arithmetic(before: &Membership, after: &Membership) -> String {
    let words = |members: &Membership| {
        let [count, need] = [members.voters().count(), members.majority()];
        let survived = match count.saturating_sub(need) {
            0 => "tolerates no failure".to_owned(),
            1 => "tolerates 1 failure".to_owned(),
            losses => format!("tolerates any {losses} failures"),
        };
        let voters = if count == 1 { "voter" } else { "voters" };
        format!("{count} {voters}, quorum {need}, {survived}")
    };
    format!("{} -> {}", words(before), words(after))
}

/// Whether some node gets, loses or changes its vote.
pub(crate) fn changes_voters(before: &Membership, after: &Membership) -> bool {
    !Moves::between(before, after).all().is_empty()
}

/// A change that fits into one edit.
enum Move {
    /// Add these as observers, so that all nodes know them.
    Enter(Vec<Member>),
    /// Promote this observer.
    Promote(NodeId, MemberRole),
    /// Remove this voter.
    Remove(NodeId),
    /// Demote this voter to an observer, possibly with another key and disk.
    Demote(Member),
}

#[derive(Default)]
struct Moves {
    enter: Vec<Move>,
    promote: Vec<Move>,
    leave: Vec<Move>,
    /// Voters that return with another key or disk.
    renew: Vec<Move>,
}

impl Moves {
    fn between(old: &Membership, new: &Membership) -> Self {
        let keeps = |members: &Membership, member: &Member| {
            let same = members.voter(&member.id, member.storage);
            same.is_some_and(|same| same.pins().any(|pin| pin == member.pin))
        };
        let mut moves = Self::default();
        let mut newcomers = Vec::new();
        for member in new.voters().filter(|member| !keeps(old, member)) {
            let promotion = Move::Promote(member.id.clone(), member.role);
            let known = old.find(&member.id);
            if known.is_some_and(Member::votes) {
                moves.renew.push(promotion);
                continue;
            }
            let is_ready =
                |known: &Member| (known.storage, known.pin) == (member.storage, member.pin);
            if !known.is_some_and(is_ready) {
                newcomers.push(member.clone());
            }
            moves.promote.push(promotion);
        }
        if !newcomers.is_empty() {
            moves.enter.push(Move::Enter(newcomers));
        }
        for member in old.voters().filter(|member| !keeps(new, member)) {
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

    /// The edits for this move. `after` has the entries of new nodes.
    fn edits(&self, before: &str, after: &str) -> Result<Vec<YamlEdit>, YamlEditError> {
        let role = |id: &NodeId, role: MemberRole| {
            YamlEdit::of_node(id, "role", Some(YamlValue::Word(names::of_role(role).to_owned())))
        };
        Ok(match self {
            Self::Enter(members) => {
                let mut edits = Vec::new();
                for member in members {
                    if yaml_edit::node_in(before, &member.id).is_ok() {
                        edits.extend(renewed(member));
                    } else {
                        let line = yaml_edit::node_in(after, &member.id)?;
                        edits.push(YamlEdit::AddItem("nodes", line));
                    }
                    edits.push(role(&member.id, MemberRole::Observer));
                }
                edits
            }
            Self::Promote(id, to) => {
                let over = ["becomes", "approval"].map(|key| YamlEdit::of_node(id, key, None));
                over.into_iter().chain([role(id, *to)]).collect()
            }
            Self::Remove(id) => vec![YamlEdit::RemoveNode(id.clone())],
            Self::Demote(member) => {
                let mut edits = renewed(member);
                edits.push(role(&member.id, MemberRole::Observer));
                edits
            }
        })
    }
}

/// Edits that set the key and the disk of a node.
fn renewed(member: &Member) -> Vec<YamlEdit> {
    let set = |key, text: String| YamlEdit::of_node(&member.id, key, Some(YamlValue::Text(text)));
    vec![set("key", format!("SHA256:{}", member.pin)), set("storage", member.storage.to_string())]
}

/// The steps for `moves`, in this order.
fn written(before: &str, after: &str, moves: &[&Vec<Move>]) -> Result<Vec<Step>, YamlEditError> {
    let mut steps = Vec::new();
    let mut body = before.to_owned();
    let moves: Vec<&Move> = moves.iter().copied().flatten().collect();
    for (index, one) in moves.iter().enumerate() {
        let is_last = index + 1 == moves.len();
        body = if is_last {
            after.to_owned()
        } else {
            yaml_edit::write(&body, &one.edits(&body, after)?)?
        };
        steps.push(Step { title: one.title(), body: body.clone() });
    }
    if steps.is_empty() {
        steps.push(Step { title: "cluster.yaml is updated".to_owned(), body: after.to_owned() });
    }
    Ok(steps)
}
